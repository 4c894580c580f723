"""Constraint checks on a canal network, shaped like the Train Benchmark: long joins, negation and inequalities."""

from __future__ import annotations

from .workload import Workload, replace, toggle

QUERIES = {
    "dry_reaches": "SELECT ?reach ?depth { ?reach a :Reach ; :depth ?depth FILTER(?depth <= 0) }",
    "locks_without_gauge": """SELECT ?lock {
        ?lock a :Lock FILTER NOT EXISTS { ?lock :gauge ?gauge . ?gauge a :Gauge } }""",
    "unlisted_gauges": """SELECT ?passage ?step ?lock ?gauge {
        ?passage a :Passage ; :step ?step . ?step a :Step ; :operates ?lock .
        ?lock a :Lock ; :gauge ?gauge . ?gauge a :Gauge FILTER NOT EXISTS { ?passage :consults ?gauge } }""",
    "locks_at_wrong_level": """SELECT ?light ?passage ?lock ?planned ?actual {
        ?passage a :Passage ; :open true ; :startsAt ?light ; :step ?step . ?light a :Light ; :shows :green .
        ?step a :Step ; :operates ?lock ; :plannedLevel ?planned . ?lock a :Lock ; :level ?actual
        FILTER(?planned != ?actual) }""",
    "six_reaches_on_one_gauge": """SELECT ?gauge ?a ?b ?c ?d ?e ?f { ?gauge a :Gauge .
        ?a a :Reach ; :gauge ?gauge ; :flowsTo ?b . ?b a :Reach ; :gauge ?gauge ; :flowsTo ?c .
        ?c a :Reach ; :gauge ?gauge ; :flowsTo ?d . ?d a :Reach ; :gauge ?gauge ; :flowsTo ?e .
        ?e a :Reach ; :gauge ?gauge ; :flowsTo ?f . ?f a :Reach ; :gauge ?gauge }""",
    "missing_lights": """SELECT ?light ?upper ?lower ?from ?to {
        ?upper a :Passage ; :endsAt ?light ; :consults ?upperGauge . ?upperGauge a :Gauge .
        ?from :gauge ?upperGauge ; :flowsTo ?to . ?to :gauge ?lowerGauge . ?lowerGauge a :Gauge .
        ?lower a :Passage ; :consults ?lowerGauge
        FILTER(?upper != ?lower) FILTER NOT EXISTS { ?lower :startsAt ?light } }""",
}


class Canals(Workload):
    """Chain of passages with four locks each. Updates break and repair the constraints."""

    update_kind_count = 6

    def __init__(self, triple_count: int) -> None:
        self._passage_count = triple_count // 140
        super().__init__("canals", QUERIES)

    def generate_statements(self):
        for passage in range(self._passage_count):
            yield f":passage{passage} a :Passage ; :open true ; :endsAt :light{passage + 1}"
            yield f":light{passage} a :Light ; :shows :green"
            if passage % 12 != 5:
                yield f":passage{passage} :startsAt :light{passage}"
            for lock in range(4 * passage, 4 * passage + 4):
                yield from self._generate_lock(passage, lock)

    def _generate_lock(self, passage, lock):
        yield f":passage{passage} :step :step{lock} . :gauge{lock} a :Gauge"
        yield f":step{lock} a :Step ; :operates :lock{lock} ; :plannedLevel :high"
        yield f":lock{lock} a :Lock ; :level {':high' if lock % 15 else ':low'} ; :flowsTo :reach{lock}_0"
        if lock % 20 != 1:
            yield f":lock{lock} :gauge :gauge{lock}"
        if lock % 24 != 2:
            yield f":passage{passage} :consults :gauge{lock}"
        for index in range(6):
            successor = f":reach{lock}_{index + 1}" if index < 5 else f":lock{lock + 1}"
            yield f":reach{lock}_{index} a :Reach ; :depth {self.random.randrange(-9, 300)} ; :flowsTo {successor}"
            if index or lock % 16 == 0:
                yield f":reach{lock}_{index} :gauge :gauge{lock}"

    def generate_round(self, number):
        passage = (1 + number // 2 * 11) % self._passage_count
        lock = 4 * passage
        yield replace(f":reach{lock}_2", ":depth", 120 if number % 2 else 0)
        yield toggle(number, f":lock{lock + 2} :gauge :gauge{lock + 2}")
        yield toggle(number, f":passage{passage} :consults :gauge{lock + 3}")
        yield replace(f":lock{lock}", ":level", ":high" if number % 2 else ":low")
        yield toggle(number + 1, f":reach{lock + 1}_0 :gauge :gauge{lock + 1}")
        yield toggle(number, f":passage{passage} :startsAt :light{passage}")
