"""The work of planned queries, beside that of Oxigraph's own plans, on data with common and rare values.

Oxigraph's command reports how many rows each operator of a plan has produced. Their sum is the work.
"""

import json
import math
import random
import subprocess
import sys
from pathlib import Path

import pytest
from pyoxigraph import RdfFormat, Store
from support.join_plans import create_supply, measure, translate, translate_without_plan

from triplewire.broker.sparql.joins.figures import Figures
from triplewire.broker.sparql.tables import fill_in_tables, format_placeholder

PREFIX = "PREFIX : <urn:> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
DEVICES, ROOMS, FLOORS = 200, 50, 10
READINGS = 200
# For each predicate: the kinds of its subjects and objects, the number of objects, and whether a few are most common.
PREDICATES = {
    "a": ("device", "class", 6, True),
    ":unit": ("device", "unit", 3, True),
    ":vendor": ("device", "vendor", 40, True),
    ":state": ("device", "state", 4, True),
    ":in": ("device", "room", ROOMS, False),
    ":feeds": ("device", "device", DEVICES, False),
    ":on": ("room", "floor", FLOORS, False),
    ":use": ("room", "use", 5, True),
}
SUBJECT_COUNTS = {"device": DEVICES, "room": ROOMS}
# The work that any plan may take, such as one scan of a predicate.
SMALL_WORK = 200


class Site:
    """A building in a store on disk, where Oxigraph's command can read it."""

    def __init__(self, folder):
        rng = random.Random(1)
        lines = [
            f":{subject}{number} {predicate} :{kind}{draw_object(rng, count, is_skewed)} ."
            for predicate, (subject, kind, count, is_skewed) in PREDICATES.items()
            for number in range(SUBJECT_COUNTS[subject])
        ]
        lines += map(describe_reading, range(READINGS))
        self._folder = folder
        self._store = Store(folder / "original")
        self._store.load(PREFIX + "\n".join(lines), RdfFormat.TURTLE)
        self._store.backup(folder / "store")  # a copy, whose files no compaction replaces while the command reads them
        self._supply = create_supply(self._store)

    def count_work(self, text):
        """Return the work of a translated query, and its results."""
        explanation = self._folder / "plan.json"
        command = [Path(sys.executable).with_name("oxigraph"), "query", "--location", self._folder / "store"]
        command += ["--query", text, "--results-format", "tsv", "--stats", "--explain-file", explanation]
        output = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
        return sum_rows(json.loads(explanation.read_text())["plan"]), sorted(output.splitlines())

    def count_planned_work(self, where, tables=()):
        query = f"{PREFIX} SELECT (COUNT(*) AS ?n) {{ {where} }}"
        return self.count_work(fill_in_tables(translate(query, measure(self._supply)), tables))[0]

    def compare(self, where, *, has_figures=True):
        """Return the work of the planned query and of the unplanned one."""
        query = f"{PREFIX} SELECT (COUNT(*) AS ?n) {{ {where} }}"
        planned_work, planned_rows = self.count_work(translate(query, measure(self._supply) if has_figures else None))
        own_work, own_rows = self.count_work(translate_without_plan(query))
        assert planned_rows == own_rows, where
        return planned_work, own_work


def describe_reading(number):
    time = f"'2020-01-01T{number // 60:02}:{number % 60:02}:00Z'^^xsd:dateTime"
    return f":reading{number} :by :device{number % DEVICES} ; :value {number} ; :at {time} ; :note 'note {number}!' ."


def draw_object(rng, count, is_skewed):
    return rng.choices(range(count), [1 / (rank + 1) ** 2 if is_skewed else 1 for rank in range(count)])[0]


def sum_rows(operator):
    return operator["number of results"] + sum(map(sum_rows, operator["children"]))


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return Site(tmp_path_factory.mktemp("site"))


def draw_join(rng):
    """Draw two devices in one room or on one floor, with further patterns about them, in a random form and order."""
    first, second = ["?d0 :in ?room0 ."], ["?d1 :in ?room0 ."]
    if rng.random() < 0.3:
        first.append("?room0 :on ?floor .")
        second = ["?d1 :in ?room1 .", "?room1 :on ?floor ."]
    before, after = [], []
    for predicate in rng.sample(["a", ":unit", ":vendor", ":state", ":feeds"], rng.randint(1, 3)):
        _, kind, count, _ = PREDICATES[predicate]
        constant = f":{kind}{rng.choice([0, 0, 1, count - 1])}"
        term = rng.choice([constant, f"?{kind}", f"?{kind}"])
        if term != constant and rng.random() < 0.6:
            sources = [f"VALUES {term} {{ {constant} }}", f"BIND({constant} AS {term})", f"FILTER({term} = {constant})"]
            source = rng.choice(sources)
            (after if "FILTER" in source else before).append(source)
        first.append(f"?d0 {predicate} {term} .")
        if rng.random() < 0.7:
            second.append(f"?d1 {predicate} {term} .")
    rng.shuffle(first)
    rng.shuffle(second)
    form = rng.choice(["#", "#", "OPTIONAL { # }", "FILTER NOT EXISTS { # }", "{ # } UNION { ?d1 :feeds ?d0 }"])
    return " ".join([*before, *first, form.replace("#", " ".join(second)), *after])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(15))
def test_random_joins_take_less_work_in_the_mean_and_never_much_more(site, seed):
    rng = random.Random(seed)
    ratios = []
    for where in [draw_join(rng) for _ in range(8)]:
        planned_work, own_work = site.compare(where)
        assert planned_work <= 5 * own_work + SMALL_WORK, where  # the count omits the comparisons of hash joins
        ratios.append((planned_work + SMALL_WORK) / (own_work + SMALL_WORK))
    assert math.prod(ratios) < 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_random_joins_without_figures_take_no_more_work_than_in_oxigraph(site, seed):
    rng = random.Random(seed)
    for where in [draw_join(rng) for _ in range(6)]:
        planned_work, own_work = site.compare(where, has_figures=False)
        # Inside EXISTS, a chain passes each row through one more operator for each pattern.
        assert planned_work <= (2 if "EXISTS" in where else 1) * own_work, where


@pytest.mark.slow
@pytest.mark.parametrize(
    "where",
    [
        "VALUES ?kind { :class0 :class1 } ?room :on [] OPTIONAL { ?s a ?kind ; :in ?room }",
        "?room :on [] OPTIONAL { VALUES ?kind { :class0 :class1 } ?s a ?kind ; :in ?room }",
        "?s a ?kind ; :in ?room . ?t a ?kind ; :in ?room FILTER(?kind = :class0)",
        "?s :unit ?u ; :in ?room . ?t :unit ?u ; :in ?room",
        "?s :unit ?u ; :in ?room FILTER NOT EXISTS { ?t :unit ?u ; :in ?room FILTER(?t != ?s) }",
        "BIND(:state0 AS ?a) BIND(:state1 AS ?b) ?s :state ?a ; :in ?room . ?t :state ?b ; :in ?room",
        "?s :unit ?u ; :in ?room OPTIONAL { ?t :unit ?u ; :in ?room ; :state :state3 } FILTER(!BOUND(?t))",
        "?room :on [] { ?s :in ?room ; a :class0 BIND(1 AS ?n) } UNION { ?s :in ?room ; a :class1 BIND(2 AS ?n) }",
        "?s :in ?room OPTIONAL { ?room :on* ?top . ?other :on ?top ; :use :use4 }",
        "?s :unit ?u OPTIONAL { ?t :unit ?u ; :vendor :vendor39 { SELECT ?t { ?t :in :room7 } } }",
    ],
)
def test_work_is_linear_where_a_wrong_order_is_quadratic(site, where):
    planned_work, _ = site.compare(where)
    assert planned_work < 40 * DEVICES


# Pairs each reading with the about 80 devices that have the same vendor as its own.
PEERS = "?r :by ?d . ?d :vendor ?vendor . ?peer :vendor ?vendor ; :in ?room ; :unit ?unit ; :state ?state ."
LATE, MIDNIGHT = "'2020-01-01T03:17:00Z'^^xsd:dateTime", "'2020-01-01T00:00:00Z'^^xsd:dateTime"
# Each pattern has a `#`, a constant for it that keeps a few readings, and one that keeps nearly all.
FILTERED_JOINS = {
    "threshold": (f"?r :value ?x FILTER(?x > #) {PEERS}", "197", "1"),
    "range": (f"{PEERS} ?r :value ?x FILTER(?x >= 5 && ?x < #)", "7", "199"),
    "outside a range": (f"{PEERS} ?r :value ?x FILTER(?x < 1 || ?x > #)", "198", "3"),
    "converted value": (f"?r :value ?x BIND(?x + 273 AS ?y) {PEERS} FILTER(?y > #)", "470", "274"),
    "stored limit": (f"{PEERS} ?r :value ?x . # :value ?max FILTER(?x > ?max)", ":reading197", ":reading1"),
    "time": (f"{PEERS} ?r :at ?t FILTER(?t > #)", LATE, MIDNIGHT),
    "computed time": (
        f"BIND(# - 'PT1M'^^xsd:dayTimeDuration AS ?since) {PEERS} ?r :at ?t FILTER(?t > ?since)",
        LATE,
        MIDNIGHT,
    ),
    "text": (f"{PEERS} ?r :note ?text FILTER(CONTAINS(LCASE(?text), #))", "' 77!'", "'note'"),
    "regular expression": (f"{PEERS} ?r :note ?text FILTER(REGEX(?text, #))", "' 7[78]!'", "'^note'"),
    "word from BIND": (f"{PEERS} ?r :note ?text BIND(# AS ?w) FILTER(CONTAINS(?text, ?w))", "' 77!'", "'note'"),
    "words from VALUES": (
        f"VALUES ?w {{ # 'x' 'y' }} {PEERS} ?r :note ?text FILTER(CONTAINS(?text, ?w))",
        "' 77!'",
        "'note'",
    ),
    "filters at both ends": (f"{PEERS} ?r :value ?x FILTER(?x > # && STR(?room) > 'a')", "197", "1"),
    "inner filter": (f"{{ ?r :value ?x FILTER(?x > #) }} {PEERS}", "197", "1"),
    "around a UNION": (f"{{ {PEERS} ?r :value ?x }} UNION {{ :reading1 :value ?x }} FILTER(?x > #)", "197", "1"),
    "around a sub-SELECT": (f"{{ SELECT ?x ?peer {{ {PEERS} ?r :value ?x }} }} FILTER(?x > #)", "197", "1"),
    "one room": (f"{PEERS} ?d :in :room7 . ?r :value ?x ; :note ?text FILTER(?x > # && ?text > 'a')", "197", "1"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FILTERED_JOINS)
def test_selective_filter_comes_before_the_joins_that_multiply_rows(site, name):
    where, rare, _ = FILTERED_JOINS[name]
    assert site.count_planned_work(where.replace("#", rare)) < 40 * READINGS


@pytest.mark.slow
@pytest.mark.parametrize("name", FILTERED_JOINS)
def test_filter_that_keeps_nearly_all_rows_costs_little_more_than_one_that_the_planner_ignores(site, name):
    where, _, common = FILTERED_JOINS[name]
    where = where.replace("#", common)
    ignored = where.replace("FILTER(", "FILTER COALESCE(")
    assert site.count_planned_work(where) < 3 * site.count_planned_work(ignored)


@pytest.mark.slow
@pytest.mark.parametrize(
    "rest",
    [
        "BIND(?x + 273 AS ?y) ?r :by :device7",
        "OPTIONAL { ?r :note ?text } ?r :by ?d FILTER(?d = :device7)",
        "BIND(?x + 273 AS ?y) ?r :by ?d OPTIONAL { ?d :unit ?unit } ?d :in :room7",
        "MINUS { ?r :value 7 } { ?r :by :device7 } UNION { ?r :by :device8 }",
    ],
)
def test_selective_pattern_of_a_later_run_starts_the_join(site, rest):
    planned_work, _ = site.compare(f"?r :value ?x {rest}")
    assert planned_work < READINGS


def test_patterns_that_multiply_rows_stay_after_a_minus(site):
    where = f"?r :value ?x MINUS {{ ?r :value ?y FILTER(?y != 7) }} {PEERS} ?peer a :class0"
    assert site.count_planned_work(where) < 40 * READINGS


@pytest.mark.slow
def test_variable_of_one_branch_of_a_union_is_not_taken_as_bound(site):
    union = "{ ?t :in ?other ; :vendor :vendor0 . ?other :on ?floor } UNION { ?t :feeds ?s }"
    planned_work, _ = site.compare(f"?s :vendor :vendor0 ; :in ?room . ?room :on ?floor {union}")
    assert planned_work < 100 * DEVICES


def test_cross_product_too_large_to_estimate_still_gets_a_plan():
    patterns = " ".join(f"?a{number} <urn:p> ?b{number} ." for number in range(30))
    query = f"SELECT * {{ {patterns} BIND(STR(?a0) AS ?x) OPTIONAL {{ ?x <urn:p> ?y }} }} LIMIT 1"
    translated = translate(query, lambda request: (Figures(1e15),) * len(request.patterns))
    assert translated != translate_without_plan(query)


@pytest.mark.slow
def test_tables_of_histories_are_joined_through_the_patterns_that_link_their_keys(site):
    days = 5
    rows = " ".join(f"(<urn:device{device}> {day})" for device in range(DEVICES) for day in range(days))
    where = f"?a :in ?room . ?b :in ?room {format_placeholder(0, 'at')} {format_placeholder(1, 'bt')}"
    assert site.count_planned_work(where, [rows, rows]) < days * DEVICES**2 / 4


@pytest.mark.slow
def test_tables_of_histories_are_read_once_in_a_query_without_patterns():
    rows = " ".join(f"({hour} 1)" for hour in range(100_000))  # comparing all pairs would take minutes
    query = f"SELECT (COUNT(*) AS ?n) {{ {format_placeholder(0, 'tv')} {format_placeholder(1, 'tw')} }}"
    (solution,) = Store().query(fill_in_tables(translate(query), [rows, rows]))
    assert solution["n"].value == "100000"
