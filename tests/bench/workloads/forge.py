"""A software forge, shaped like LDBC's interactive social network workload: 7 short queries, then 7 rankings.

Resources are found by a literal identifier, and a contact between two users is a resource that is read in both
directions.
"""

from __future__ import annotations

from .workload import Workload, delete_resource, format_date, format_time, insert, replace

_CONTACT = "((:contact/:with)|^(:contact/:with))"
_USER = "?user a :User ; :userId 0 ."
_WITHIN_TWO_STEPS = f"""{{ SELECT DISTINCT ?peer {{
    {_USER} ?user {_CONTACT}|({_CONTACT}/{_CONTACT}) ?peer FILTER(?peer != ?user) }} }}"""

QUERIES = {
    "profile": f"""SELECT ?login ?name ?born ?editor ?officeId {{
        {_USER} ?user :login ?login ; :name ?name ; :born ?born ; :editor ?editor ; :office ?office .
        ?office :officeId ?officeId }}""",
    "own_latest_notes": f"""SELECT ?id ?content ?time ?ticketId ?login {{
        {{ SELECT ?note ?id ?time {{ {_USER} ?note :author ?user ; :created ?time ; :noteId ?id }}
            ORDER BY DESC(?time) ?id LIMIT 10 }}
        ?note :body|:attachment ?content ; :answers* ?ticket .
        ?ticket a :Ticket ; :noteId ?ticketId ; :author/:login ?login }} ORDER BY DESC(?time) ?id""",
    "contacts": f"""SELECT ?id ?login ?name ?since {{ {_USER}
        {{ ?user :contact ?link . ?link :with ?peer }} UNION {{ ?peer :contact ?link . ?link :with ?user }}
        ?link :since ?since . ?peer :userId ?id ; :login ?login ; :name ?name }} ORDER BY DESC(?since) ?id""",
    "note_content": """SELECT ?time (COALESCE(?body, ?file) AS ?content) { ?note :noteId 0 ; :created ?time
        OPTIONAL { ?note :body ?body } OPTIONAL { ?note :attachment ?file } }""",
    "note_author": """SELECT ?id ?login ?name {
        ?note :noteId 0 ; :author ?user . ?user :userId ?id ; :login ?login ; :name ?name }""",
    "project_of_note": """SELECT ?title ?login ?name { ?note :noteId 1
        OPTIONAL { ?note :answers* ?root . ?root a :Ticket } BIND(COALESCE(?root, ?note) AS ?ticket)
        ?project :tracks ?ticket ; :title ?title ; :maintainer ?user . ?user :login ?login ; :name ?name }""",
    "answers": f"""SELECT ?id ?body ?time ?login ?isContact {{
        ?note :noteId 0 ; :author ?user .
        ?answer :answers ?note ; :noteId ?id ; :body ?body ; :created ?time ; :author ?peer . ?peer :login ?login
        BIND(EXISTS {{ ?user {_CONTACT} ?peer }} AS ?isContact) }} ORDER BY DESC(?time) ?id""",
    "feed": f"""SELECT ?login ?name ?id ?content ?time {{
        {_USER} ?user {_CONTACT} ?peer . ?peer :login ?login ; :name ?name .
        ?note a ?kind ; :author ?peer ; :noteId ?id ; :body|:attachment ?content ; :created ?time
        FILTER(?kind IN (:Ticket, :Answer) && ?time <= {format_time(5000)}) }} ORDER BY DESC(?time) ?id LIMIT 20""",
    "new_topics": f"""SELECT ?label (COUNT(DISTINCT ?ticket) AS ?tickets) {{
        {_USER} ?user {_CONTACT} ?peer . ?ticket a :Ticket ; :author ?peer ; :topic ?topic ; :created ?time .
        ?topic rdfs:label ?label
        BIND({format_time(1000)} AS ?end) BIND(?end - "P1D"^^xsd:duration AS ?start)
        FILTER(?time >= ?start && ?time < ?end)
        MINUS {{ {_USER} ?user {_CONTACT} ?other .
            ?older :author ?other ; :topic ?topic ; :created ?oldTime
              FILTER(?oldTime < {format_time(1000 - 24 * 60)}) }}
        }} GROUP BY ?label ORDER BY DESC(?tickets) ?label LIMIT 10""",
    "newly_joined_projects": f"""SELECT ?title (COUNT(?ticket) AS ?tickets) {{ {_WITHIN_TWO_STEPS}
        ?seat :member ?peer ; :since ?since . ?project :seat ?seat ; :title ?title FILTER(?since > {format_time(-500)})
        OPTIONAL {{ ?ticket :author ?peer . ?project :tracks ?ticket }}
        }} GROUP BY ?project ?title ORDER BY DESC(?tickets) ?project LIMIT 20""",
    "inbox": f"""SELECT ?login ?name ?time ?id ?body {{ {_USER} ?note :author ?user .
        ?answer a :Answer ; :answers ?note ; :noteId ?id ; :body ?body ; :created ?time ; :author ?peer .
        ?peer :login ?login ; :name ?name }} ORDER BY DESC(?time) ?id LIMIT 20""",
    "wider_feed": f"""SELECT ?login ?name ?id ?content ?time {{ {_WITHIN_TWO_STEPS}
        ?peer :login ?login ; :name ?name .
        ?note :author ?peer ; :noteId ?id ; :body|:attachment ?content ; :created ?time
        FILTER(?time < {format_time(5000)}) }} ORDER BY DESC(?time) ?id LIMIT 20""",
    "suggested_contacts": f"""SELECT ?login ?office (SUM(?points) AS ?score) {{
        {{ SELECT DISTINCT ?user ?peer {{ {_USER} ?user {_CONTACT}/{_CONTACT} ?peer
            FILTER(?peer != ?user) FILTER NOT EXISTS {{ ?user {_CONTACT} ?peer }} }} }}
        ?peer :login ?login ; :office ?office ; :born ?born
        FILTER((MONTH(?born) = 6 && DAY(?born) >= 15) || MONTH(?born) > 6)
        OPTIONAL {{ ?ticket :author ?peer ; a :Ticket }}
        BIND(IF(!BOUND(?ticket), 0, IF(EXISTS {{ ?ticket :topic ?topic . ?user :watches ?topic }}, 1, -1)) AS ?points)
        }} GROUP BY ?login ?office ORDER BY DESC(?score) ?login LIMIT 10""",
    # The order within GROUP_CONCAT is undefined, so only its length can be compared.
    "helpful_contacts": f"""SELECT ?login (STRLEN(GROUP_CONCAT(DISTINCT ?label)) AS ?labelChars)
        (COUNT(DISTINCT ?answer) AS ?answers) {{ {_USER} ?user {_CONTACT} ?peer . ?peer :login ?login .
        ?answer :author ?peer ; :answers ?ticket . ?ticket a :Ticket ; :topic ?topic .
        ?topic rdfs:label ?label ; a ?area . ?area rdfs:subClassOf* ?field . ?field rdfs:label "Area 1"
        }} GROUP BY ?login ORDER BY DESC(?answers) ?login LIMIT 20""",
}
_TOPIC_COUNT = 60


class Forge(Workload):
    """Users with about eight contacts, four tickets and eight answers each. Tickets and answers are both notes."""

    update_kind_count = 10

    def __init__(self, triple_count: int) -> None:
        self._user_count = triple_count // 110
        self._project_count = self._user_count // 4
        self._note_count = 12 * self._user_count
        super().__init__("forge", QUERIES)

    def generate_statements(self):
        users = self._user_count
        for area in range(1, 15):
            yield f':Area{area} rdfs:label "Area {area}" ; rdfs:subClassOf :Area{(area - 1) // 2}'
        for topic in range(_TOPIC_COUNT):
            yield f':topic{topic} a :Area{7 + topic % 8} ; rdfs:label "Topic {topic}"'
        for office in range(8):
            yield f":office{office} :officeId {office}"
        for project in range(self._project_count):
            yield f':project{project} :title "Project {project}" ; :maintainer :user{project}'
        for user in range(users):
            yield self._format_user(user)
            for peer in [(user + 1) % users, *self.random.sample(range(users), 3)]:
                yield self._format_contact(user, peer)
            for project in self.random.sample(range(self._project_count), 3):
                yield self._format_seat(user, project, minute=-self.random.randrange(1000))
        for ticket in range(0, self._note_count, 3):
            yield self._format_ticket(ticket, author=ticket // 3 % users)
            yield self._format_answer(ticket + 1, self.random.randrange(users), ticket)
            yield self._format_answer(ticket + 2, self.random.randrange(users), ticket + ticket % 2)

    def generate_round(self, number):
        users, note = self._user_count, self._note_count + 3 * number
        user = self.pick_target(number, users)
        peer = (user + 1) % users
        yield insert(self._format_user(users + number))
        yield insert(self._format_contact(user, self.random.randrange(users)))
        yield insert(self._format_seat(peer, self.random.randrange(self._project_count), minute=number))
        yield insert(self._format_ticket(note, peer))
        yield insert(self._format_answer(note + 1, user, note))
        yield insert(self._format_answer(note + 2, peer, self.pick_target(number, self._note_count)))
        yield insert(f":user{user} :starred :note{note}")
        yield replace(f":user{user}", ":name", f'"User {user}, revision {number}"')
        yield replace(f":note{self.pick_target(number, self._note_count)}", ":body", f'"Edit {number}"')
        yield delete_resource(f":note{self.random.randrange(2, self._note_count, 3)}")

    def _format_topics(self, count):
        return ", ".join(f":topic{topic}" for topic in self.random.sample(range(_TOPIC_COUNT), count))

    def _format_user(self, user):
        return (
            f':user{user} a :User ; :userId {user} ; :login "user{user}" ; :name "User {user}" ; '
            f':born {format_date(-self.random.randrange(7000, 20000))} ; :editor "Editor {user % 5}" ; '
            f":office :office{user % 8} ; :watches {self._format_topics(4)}"
        )

    def _format_contact(self, user, peer):
        link = f":contact{user}_{peer}"
        return f":user{user} :contact {link} . {link} :with :user{peer} ; :since {format_time(-user - peer)}"

    def _format_seat(self, user, project, minute):
        seat = f":seat{user}_{project}_{minute}"
        return f":project{project} :seat {seat} . {seat} :member :user{user} ; :since {format_time(minute)}"

    def _format_note(self, note, author):
        return f":note{note} :noteId {note} ; :author :user{author} ; :created {format_time(note - self._note_count)}"

    def _format_ticket(self, note, author):
        content = f':attachment "{note}.log"' if note % 5 == 1 else f':body "Ticket {note}"'
        return (
            f"{self._format_note(note, author)} ; a :Ticket ; {content} ; :topic {self._format_topics(2)} . "
            f":project{note // 3 % self._project_count} :tracks :note{note}"
        )

    def _format_answer(self, note, author, parent):
        return f'{self._format_note(note, author)} ; a :Answer ; :body "Answer {note}" ; :answers :note{parent}'
