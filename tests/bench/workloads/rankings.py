"""Rankings and aggregates over meter readings.

The number of meters grows with the data, so rankings of meters have more and more groups. There are always four sites,
so aggregates by site have larger and larger groups. A sort key that stands alone has no ties.
"""

from __future__ import annotations

from .workload import Workload, delete_resource, format_date, format_time, insert, replace

QUERIES = {
    "limit_10": "SELECT ?r ?t { ?r :time ?t } ORDER BY DESC(?t) LIMIT 10",
    "limit_100": "SELECT ?r ?t { ?r :time ?t } ORDER BY DESC(?t) LIMIT 100",
    "limit_300": "SELECT ?r ?t { ?r :time ?t } ORDER BY DESC(?t) LIMIT 300",
    "oldest_first": "SELECT ?r ?t { ?r :time ?t } ORDER BY ?t LIMIT 10",
    "two_keys": "SELECT ?r ?t { ?r :time ?t } ORDER BY DESC(?t) ?r LIMIT 10",
    "three_keys": "SELECT ?r ?v { ?r :site ?s ; :level ?v } ORDER BY ?s DESC(?v) ?r LIMIT 10",
    "expression": "SELECT ?r ?v { ?r :level ?v } ORDER BY DESC(ABS(?v - 100)) ?r LIMIT 10",
    "offset": "SELECT ?r ?t { ?r :time ?t } ORDER BY DESC(?t) OFFSET 50 LIMIT 10",
    "distinct": "SELECT DISTINCT ?v { ?r :level ?v } ORDER BY DESC(?v) LIMIT 10",
    "distinct_by_hidden_key": "SELECT DISTINCT ?m { ?r :meter ?m ; :time ?t } ORDER BY DESC(?t) LIMIT 10",
    "dates": "SELECT ?r ?d { ?r :day ?d } ORDER BY DESC(?d) LIMIT 10",
    "nanosecond_times": "SELECT ?r ?t { ?r :exactTime ?t } ORDER BY DESC(?t) LIMIT 10",
    "language_strings": "SELECT ?r ?n { ?r :note ?n } ORDER BY DESC(?n) LIMIT 10",
    "top_groups_by_count": """SELECT ?m (COUNT(*) AS ?n) { ?r :meter ?m }
        GROUP BY ?m ORDER BY DESC(?n) ?m LIMIT 10""",
    "top_groups_by_mean": """SELECT ?m (AVG(?v) AS ?mean) { ?r :meter ?m ; :level ?v }
        GROUP BY ?m ORDER BY DESC(?mean) ?m LIMIT 10""",
    "count_distinct": "SELECT (COUNT(DISTINCT ?v) AS ?n) { ?r :level ?v }",
    "count_distinct_by_site": "SELECT ?s (COUNT(DISTINCT ?v) AS ?n) { ?r :site ?s ; :level ?v } GROUP BY ?s",
    "sum_of_doubles": "SELECT (SUM(?e) AS ?sum) { ?r :energy ?e }",
    "sum_of_doubles_by_site": "SELECT ?s (SUM(?e) AS ?sum) { ?r :site ?s ; :energy ?e } GROUP BY ?s",
    "sum_of_floats": "SELECT (SUM(?f) AS ?sum) { ?r :flow ?f }",
    "min_date": "SELECT (MIN(?d) AS ?first) { ?r :day ?d }",
    "max_date": "SELECT (MAX(?d) AS ?last) { ?r :day ?d }",
    "date_range_by_site": """SELECT ?s (MIN(?d) AS ?first) (MAX(?d) AS ?last) { ?r :site ?s ; :day ?d }
        GROUP BY ?s""",
}


class Rankings(Workload):
    """Sliding window of readings with nine triples each. Updates change both ends of the rankings at any size."""

    update_kind_count = 5

    def __init__(self, reading_count: int) -> None:
        self._reading_count = reading_count
        super().__init__("rankings", QUERIES)

    def generate_statements(self):
        for reading in range(self._reading_count):
            yield self._format_reading(reading, meter=reading // 10, level=self.random.randrange(1000))

    def generate_round(self, number):
        reading = self._reading_count + 2 * number
        yield insert(self._format_reading(reading, meter=number % 12, level=self.random.randrange(1000)))
        yield insert(self._format_reading(reading + 1, meter=number % 7, level=9000 + number))
        yield replace(f":reading{reading}", ":level", 5000 + number)
        yield delete_resource(f":reading{reading + 1}")
        yield delete_resource(f":reading{number}")

    def _format_reading(self, reading, meter, level):
        # Flows are multiples of 1/4, so that their sum in single precision does not depend on the order.
        return (
            f":reading{reading} :meter :meter{meter} ; :site :site{meter % 4} ; :level {level} ; "
            f":time {format_time(reading)} ; :exactTime {format_time(0, f'.{reading:08}1')} ; "
            f':day {format_date(reading)} ; :note "Reading {reading:07}"@en ; '
            f':energy {self.random.uniform(1, 50):.2f}e0 ; :flow "{self.random.randrange(1, 40) / 4}"^^xsd:float'
        )
