"""A music catalog, shaped like SP2Bench: large results, variable predicates, and joins that are written as filters."""

from __future__ import annotations

from .workload import Workload, delete_resource, insert, replace, toggle

QUERIES = {
    "album_year": 'SELECT ?year { ?album a :Album ; :title "Album 0" ; :year ?year }',
    "tracks_with_property": "SELECT ?track { ?track a :StudioTrack ; ?property ?value FILTER(?property = :tempo) }",
    "studio_and_live": """SELECT DISTINCT ?artist ?name {
        ?studio a :StudioTrack ; :performer ?artist . ?live a :LiveTrack ; :performer ?artist .
          ?artist :name ?name }""",
    "collaborators": """SELECT DISTINCT ?name { ?star a :Artist ; :name "Artist 0"
        { ?track :performer ?star, ?partner . ?otherTrack :performer ?partner, ?indirect . ?indirect :name ?name
          FILTER(?partner != ?star && ?otherTrack != ?track && ?indirect != ?star && ?indirect != ?partner) }
        UNION
        { ?track :performer ?star, ?partner . ?partner :name ?name FILTER(?partner != ?star) } }""",
    "artist_properties": """SELECT DISTINCT ?property {
        { ?artist a :Artist . ?source ?property ?artist } UNION { ?artist a :Artist ; ?property ?target } }""",
    "links_to_artist": "SELECT ?source ?property { ?source ?property :artist0 }",
    "second_page": "SELECT ?code { ?track :code ?code } ORDER BY ?code OFFSET 50 LIMIT 10",
    "live_track_details": """SELECT * {
        ?track a :LiveTrack ; :performer ?artist ; :venue ?venue ; :title ?title ; :album ?album ; :code ?code ;
            :seconds ?seconds ; :file ?file ; :year ?year OPTIONAL { ?track :tempo ?tempo } } ORDER BY ?year""",
    "pairs_on_an_album": """SELECT DISTINCT ?firstName ?secondName {
        ?firstTrack a :StudioTrack ; :album ?album ; :performer ?first . ?first :name ?firstName .
        ?secondTrack a :StudioTrack ; :album ?album ; :performer ?second . ?second :name ?secondName
        FILTER(?firstName < ?secondName) }""",
    "studio_and_live_by_name": """SELECT DISTINCT ?artist ?name {
        ?studio a :StudioTrack ; :performer ?artist . ?artist :name ?name .
        ?live a :LiveTrack ; :performer ?liveArtist . ?liveArtist :name ?liveName FILTER(?name = ?liveName) }""",
}


class Music(Workload):
    """Albums of eight tracks with one to three performers each. A tenth of the tracks are live."""

    update_kind_count = 6

    def __init__(self, triple_count: int) -> None:
        self._track_count = triple_count // 11
        self._artist_count = self._track_count // 2
        super().__init__("music", QUERIES)

    def generate_statements(self):
        for artist in range(self._artist_count):
            yield f':artist{artist} a :Artist ; :name "Artist {artist}"'
        for album in range(self._track_count // 8 + 1):
            yield f':album{album} a :Album ; :title "Album {album}" ; :year {1960 + album % 60}'
        for track in range(self._track_count):
            lead = 0 if track < 10 else self.random.randrange(self._artist_count)
            yield self._format_track(track, lead, is_live=track % 10 == 0)

    def generate_round(self, number):
        track, artists = self._track_count + 2 * number, self._artist_count
        yield insert(self._format_track(track, self.pick_target(number, artists), is_live=False))
        yield insert(
            f':artist{artists + number} a :Artist ; :name "Artist {artists + number}"',
            self._format_track(track + 1, artists + number, is_live=True),
        )
        yield replace(f":album{self.pick_target(number, self._track_count // 8)}", ":year", 1900 + number)
        yield replace(f":artist{self.random.randrange(1, artists)}", ":name", f'"Alias {number}"')
        yield toggle(number + 1, f":album{number // 2} :producer :artist{number // 2}")
        yield delete_resource(f":track{self.random.randrange(self._track_count)}")

    def _format_track(self, track, lead, is_live):
        performers = [lead, *self.random.sample(range(self._artist_count), self.random.choice([0, 0, 1, 2]))]
        kind = f':LiveTrack ; :venue "Hall {track % 7}"' if is_live else ":StudioTrack"
        tempo = f"; :tempo {self.random.randrange(60, 180)}" if track % 4 else ""
        return (
            f':track{track} a {kind} ; :title "Track {track}" ; :album :album{track // 8} ; :file :file{track} ; '
            f':code "{track % 5}-{9_999_999 - track}" ; :seconds {self.random.randrange(90, 600)} ; '
            f":year {1960 + track // 8 % 60} ; :performer {', '.join(f':artist{n}' for n in performers)} {tempo}"
        )
