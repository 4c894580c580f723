"""A market of vacation homes, shaped like the Berlin SPARQL Benchmark: 12 queries that browse, then 8 that analyze."""

from __future__ import annotations

from .workload import Workload, delete_resource, format_date, format_time, insert, replace

QUERIES = {
    "search": """SELECT DISTINCT ?home ?name {
        ?home rdfs:label ?name ; a :Style0 ; :amenity :amenity0, :amenity1 ; :area ?area FILTER(?area > 60)
        } ORDER BY ?name LIMIT 10""",
    "home_details": """SELECT ?name ?summary ?ownerName ?amenityName ?area ?altitude ?rules ?garden ?pets ?view {
        :home0 rdfs:label ?name ; :summary ?summary ; :owner ?owner ; :listedBy ?owner ; :amenity ?amenity ;
            :area ?area ; :altitude ?altitude ; :rules ?rules .
        ?owner rdfs:label ?ownerName . ?amenity rdfs:label ?amenityName
        OPTIONAL { :home0 :garden ?garden } OPTIONAL { :home0 :pets ?pets } OPTIONAL { :home0 :view ?view } }""",
    "search_excluding": """SELECT ?home ?name {
        ?home rdfs:label ?name ; a :Style0 ; :amenity :amenity0 ; :area ?area ; :altitude ?altitude
        FILTER(?area > 60) FILTER(?altitude < 1500)
        OPTIONAL { ?home :amenity :amenity9 ; rdfs:label ?excluded } FILTER(!BOUND(?excluded))
        } ORDER BY ?name LIMIT 10""",
    "search_either": """SELECT DISTINCT ?home ?name ?rules {
        { ?home rdfs:label ?name ; a :Style0 ; :amenity :amenity0, :amenity1 ; :rules ?rules ; :area ?area
          FILTER(?area > 60) }
        UNION
        { ?home rdfs:label ?name ; a :Style0 ; :amenity :amenity0, :amenity2 ; :rules ?rules ; :altitude ?altitude
          FILTER(?altitude > 300) }
        } ORDER BY ?name OFFSET 5 LIMIT 10""",
    "similar_homes": """SELECT DISTINCT ?home ?name {
        :home0 :amenity ?amenity ; :area ?ownArea ; :altitude ?ownAltitude .
        ?home rdfs:label ?name ; :amenity ?amenity ; :area ?area ; :altitude ?altitude FILTER(?home != :home0)
        FILTER(?area > ?ownArea - 40 && ?area < ?ownArea + 40)
        FILTER(?altitude > ?ownAltitude - 500 && ?altitude < ?ownAltitude + 500)
        } ORDER BY ?name LIMIT 5""",
    "name_matches": 'SELECT ?home ?name { ?home a :Home ; rdfs:label ?name FILTER REGEX(?name, "^Al+der") }',
    "quotes_and_reviews": f"""SELECT ?name ?quote ?rent ?agencyName ?review ?headline ?guestName ?comfort ?quiet {{
        :home0 rdfs:label ?name
        OPTIONAL {{ ?quote :rents :home0 ; :rent ?rent ; :agency ?agency ; :expires ?expiry .
            ?agency rdfs:label ?agencyName ; :region :region0 FILTER(?expiry > {format_date(10)}) }}
        OPTIONAL {{ ?review :about :home0 ; :guest ?guest ; :headline ?headline . ?guest :name ?guestName
            OPTIONAL {{ ?review :comfort ?comfort }} OPTIONAL {{ ?review :quiet ?quiet }} }} }}""",
    "latest_reviews": """SELECT ?headline ?text ?time ?guestName ?comfort ?quiet ?tidiness ?location {
        ?review :about :home0 ; :headline ?headline ; :text ?text ; :written ?time ; :guest ?guest .
        ?guest :name ?guestName FILTER LANGMATCHES(LANG(?text), "en")
        OPTIONAL { ?review :comfort ?comfort } OPTIONAL { ?review :quiet ?quiet }
        OPTIONAL { ?review :tidiness ?tidiness } OPTIONAL { ?review :location ?location }
        } ORDER BY DESC(?time) LIMIT 20""",
    "describe_guest": "DESCRIBE ?guest { :review0 :guest ?guest }",
    "cheapest_quotes": f"""SELECT DISTINCT ?quote ?rent {{
        ?quote :rents :home0 ; :agency ?agency ; :minNights ?nights ; :rent ?rent ; :expires ?expiry .
        ?agency :region :region0 FILTER(?nights <= 5) FILTER(?expiry > {format_date(10)})
        }} ORDER BY xsd:double(STR(?rent)) ?quote LIMIT 10""",
    "quote_links": "SELECT ?link ?target ?source { { :quote0 ?link ?target } UNION { ?source ?link :quote0 } }",
    "export_quote": """CONSTRUCT {
        :quote0 :item ?home ; :itemName ?name ; :seller ?agencyName ; :sellerRegion ?region ; :amount ?rent ;
            :quantity ?nights ; :until ?expiry
        } { :quote0 :rents ?home ; :agency ?agency ; :rent ?rent ; :minNights ?nights ; :expires ?expiry .
        ?home rdfs:label ?name . ?agency rdfs:label ?agencyName ; :region ?region }""",
    "most_reviewed_styles": """SELECT ?style ?reviews { { SELECT ?style (COUNT(?review) AS ?reviews) {
        ?style a :Style . ?home a ?style ; :owner ?owner . ?owner :region :region0 .
        ?review :about ?home ; :guest ?guest . ?guest :region :region1 } GROUP BY ?style }
        } ORDER BY DESC(?reviews) ?style LIMIT 10""",
    "most_shared_amenities": """SELECT ?home ?shared { ?home a :Home FILTER(?home != :home0)
        { SELECT ?home (COUNT(?other) AS ?shared) {
            :home0 :amenity ?own . ?home :amenity ?other FILTER(?own = ?other) } GROUP BY ?home }
        } ORDER BY DESC(?shared) ?home LIMIT 10""",
    "trending_homes": f"""SELECT ?home (xsd:float(?recent) / ?earlier AS ?growth) {{
        {{ SELECT ?home (COUNT(?review) AS ?recent) {{ ?review :about ?home ; :written ?time
            FILTER(?time >= {format_time(-100)} && ?time < {format_time(900)}) }} GROUP BY ?home }}
        {{ SELECT ?home (COUNT(?review) AS ?earlier) {{ ?review :about ?home ; :written ?time
            FILTER(?time >= {format_time(-1100)} && ?time < {format_time(-100)}) }}
            GROUP BY ?home HAVING(COUNT(?review) > 0) }}
        }} ORDER BY DESC(xsd:float(?recent) / ?earlier) ?home LIMIT 10""",
    "amenity_premiums": """SELECT ?amenity (?rentWith / ?rentWithout AS ?premium) {
        { SELECT ?amenity (AVG(xsd:float(STR(?rent))) AS ?rentWith) {
            ?home a :Style0 ; :amenity ?amenity . ?quote :rents ?home ; :rent ?rent } GROUP BY ?amenity }
        { SELECT ?amenity (AVG(xsd:float(STR(?rent))) AS ?rentWithout) {
            { SELECT DISTINCT ?amenity { ?any a :Style0 ; :amenity ?amenity } }
            ?home a :Style0 . ?quote :rents ?home ; :rent ?rent
            FILTER NOT EXISTS { ?home :amenity ?amenity } } GROUP BY ?amenity }
        } ORDER BY DESC(?rentWith / ?rentWithout) ?amenity LIMIT 10""",
    "regional_favorites": """SELECT ?region ?home ?reviews ?meanRent {
        { SELECT ?region (MAX(?count) AS ?most) { { SELECT ?region ?home (COUNT(?review) AS ?count) {
            ?home a :Style0 . ?review :about ?home ; :guest/:region ?region } GROUP BY ?region ?home }
            } GROUP BY ?region }
        { SELECT ?home (AVG(xsd:float(STR(?rent))) AS ?meanRent) {
            ?home a :Style0 . ?quote :rents ?home ; :rent ?rent } GROUP BY ?home }
        { SELECT ?region ?home (COUNT(?review) AS ?reviews) {
            ?home a :Style0 . ?review :about ?home ; :guest/:region ?region } GROUP BY ?region ?home }
        FILTER(?reviews = ?most) } ORDER BY DESC(?reviews) ?region ?home""",
    "generous_guests": """SELECT ?guest (AVG(xsd:float(?stars)) AS ?guestMean) {
        { SELECT (AVG(xsd:float(?stars)) AS ?overallMean) { ?home :owner :owner0 . ?review :about ?home
            { ?review :comfort ?stars } UNION { ?review :quiet ?stars } UNION { ?review :tidiness ?stars } } }
        ?home :owner :owner0 . ?review :about ?home ; :guest ?guest
        { ?review :comfort ?stars } UNION { ?review :quiet ?stars } UNION { ?review :tidiness ?stars }
        } GROUP BY ?guest HAVING(AVG(xsd:float(?stars)) > MIN(?overallMean) * 1.2)""",
    "popular_but_not_offered": """SELECT ?home {
        { SELECT ?home { { SELECT ?home (COUNT(?quote) AS ?quotes) { ?home a :Style0 . ?quote :rents ?home }
            GROUP BY ?home } } ORDER BY DESC(?quotes) ?home LIMIT 1000 }
        FILTER NOT EXISTS { ?local :rents ?home ; :agency ?agency . ?agency :region ?region
            FILTER(?region = :region3) } }""",
    "discount_agencies": """SELECT ?agency (xsd:float(?cheap) / ?all AS ?share) {
        { SELECT ?agency (COUNT(?quote) AS ?cheap) {
            ?home a :Style0 . ?quote :rents ?home ; :agency ?agency ; :rent ?rent
            { SELECT ?home (AVG(xsd:float(STR(?otherRent))) AS ?meanRent) {
                ?home a :Style0 . ?other :rents ?home ; :rent ?otherRent } GROUP BY ?home }
            FILTER(xsd:float(STR(?rent)) < ?meanRent) } GROUP BY ?agency }
        { SELECT ?agency (COUNT(?quote) AS ?all) { ?home a :Style0 . ?quote :rents ?home ; :agency ?agency }
            GROUP BY ?agency }
        } ORDER BY DESC(xsd:float(?cheap) / ?all) ?agency LIMIT 10""",
}
_AGENCY_COUNT = 16
_AMENITY_COUNT = 24
_STYLE_COUNT = 12


class Rentals(Workload):
    """Homes with about eight quotes and five reviews each."""

    update_kind_count = 10

    def __init__(self, triple_count: int) -> None:
        self._home_count = self._guest_count = triple_count // 112
        super().__init__("rentals", QUERIES)

    def generate_statements(self):
        for style in range(_STYLE_COUNT):
            yield f":Style{style} a :Style"
        for amenity in range(_AMENITY_COUNT):
            yield f':amenity{amenity} rdfs:label "Amenity {amenity}"'
        for agency in range(_AGENCY_COUNT):
            yield f':agency{agency} rdfs:label "Agency {agency}" ; :region :region{agency % 4}'
        for owner in range(self._home_count // 20 + 1):
            yield f':owner{owner} rdfs:label "Owner {owner}" ; :region :region{owner % 4}'
        for guest in range(self._guest_count):
            yield f':guest{guest} a :Guest ; :name "Guest {guest}" ; :region :region{guest % 4}'
        for home in range(self._home_count):
            yield self._format_home(home, style=home % _STYLE_COUNT)
        for quote in range(8 * self._home_count):
            yield self._format_quote(quote, home=quote // 8)
        for review in range(5 * self._home_count):
            yield self._format_review(review, home=review % self._home_count)

    def generate_round(self, number):
        homes, new_home = self._home_count, self._home_count + number
        yield insert(
            self._format_home(new_home, style=self.pick_target(number, _STYLE_COUNT)),
            self._format_quote(9 * homes + 2 * number, new_home),
        )
        yield insert(self._format_quote(9 * homes + 2 * number + 1, self.pick_target(number, homes)))
        yield insert(self._format_review(5 * homes + number, self.pick_target(number, homes)))
        yield replace(f":quote{self.pick_target(number, 8 * homes)}", ":rent", self._format_rent())
        yield replace(f":quote{self.random.randrange(8 * homes)}", ":expires", format_date(60 + number))
        yield replace(f":home{self.pick_target(number, homes)}", ":area", self.random.randrange(30, 200))
        yield replace(f":guest{self.pick_target(number, self._guest_count)}", ":region", f":region{number % 3}")
        yield insert(f":home{self.random.randrange(homes)} :amenity :amenity{number % _AMENITY_COUNT}")
        yield delete_resource(f":quote{self.random.randrange(1, 8 * homes)}")
        yield delete_resource(f":review{self.random.randrange(1, 5 * homes)}")

    def _format_home(self, home, style):
        amenities = [number for number in range(3) if self.random.random() < 0.85]
        amenities += self.random.sample(range(3, _AMENITY_COUNT), 4)
        name = self.random.choice(["Alder", "Birch", "Cedar", "Larch"])
        owner = f":owner{home % self._home_count // 20}"
        return (
            f':home{home} a :Home, :Style{style} ; rdfs:label "{name} {home}" ; :summary "Summary {home}" ; '
            f':owner {owner} ; :listedBy {owner} ; :rules "Rules {home}" ; '
            f":area {self.random.randrange(30, 200)} ; :altitude {self.random.randrange(2000)} ; "
            f"{self.random.choice([':garden', ':pets', ':view'])} true ; "
            f":amenity {', '.join(f':amenity{number}' for number in amenities)}"
        )

    def _format_rent(self):
        # Whole numbers keep sums of floats exact, so that rankings do not depend on the order of additions.
        return f'"{self.random.randrange(40, 400)}"^^:euros'

    def _format_quote(self, quote, home):
        agency = self.random.randrange(0, _AGENCY_COUNT, 2 if home == 0 else 1)
        return (
            f":quote{quote} a :Quote ; :rents :home{home} ; :agency :agency{agency} ; :rent {self._format_rent()} ; "
            f":minNights {self.random.randrange(1, 7)} ; :expires {format_date(self.random.randrange(90))}"
        )

    def _format_review(self, review, home):
        guest = self.random.randrange(self._guest_count) if review else 0
        aspects = self.random.sample([":comfort", ":quiet", ":tidiness", ":location"], 3)
        return (
            f':review{review} a :Review ; :about :home{home} ; :guest :guest{guest} ; :headline "Stay {review}" ; '
            f':text "Text {review}"@{self.random.choice(["en", "en-GB", "it"])} ; '
            f":written {format_time(review - 5 * self._home_count)} ; "
        ) + " ; ".join(f"{aspect} {self.random.randrange(1, 11)}" for aspect in aspects)
