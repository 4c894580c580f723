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
from support.examples import slow_after
from support.join_plans import create_supply, measure, translate, translate_without_plan

from triplewire.broker.sparql.joins.figures import Figures

PREFIX = "PREFIX : <urn:> "
DEVICES, ROOMS, FLOORS = 200, 50, 10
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

    def compare(self, where, *, has_figures=True):
        """Return the work of the planned query and of the unplanned one."""
        query = f"{PREFIX} SELECT (COUNT(*) AS ?n) {{ {where} }}"
        planned_work, planned_rows = self.count_work(translate(query, measure(self._supply) if has_figures else None))
        own_work, own_rows = self.count_work(translate_without_plan(query))
        assert planned_rows == own_rows, where
        return planned_work, own_work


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


@pytest.mark.parametrize("seed", slow_after(1, range(15)))
def test_random_joins_take_less_work_in_the_mean_and_never_much_more(site, seed):
    rng = random.Random(seed)
    ratios = []
    for where in [draw_join(rng) for _ in range(8)]:
        planned_work, own_work = site.compare(where)
        assert planned_work <= 5 * own_work + SMALL_WORK, where  # the count omits the comparisons of hash joins
        ratios.append((planned_work + SMALL_WORK) / (own_work + SMALL_WORK))
    assert math.prod(ratios) < 1


@pytest.mark.parametrize("seed", slow_after(1, range(8)))
def test_random_joins_without_figures_take_no_more_work_than_in_oxigraph(site, seed):
    rng = random.Random(seed)
    for where in [draw_join(rng) for _ in range(6)]:
        planned_work, own_work = site.compare(where, has_figures=False)
        # Inside EXISTS, a chain passes each row through one more operator for each pattern.
        assert planned_work <= (2 if "EXISTS" in where else 1) * own_work, where


@pytest.mark.quick_cases(3)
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


def test_variable_of_one_branch_of_a_union_is_not_taken_as_bound(site):
    union = "{ ?t :in ?other ; :vendor :vendor0 . ?other :on ?floor } UNION { ?t :feeds ?s }"
    planned_work, _ = site.compare(f"?s :vendor :vendor0 ; :in ?room . ?room :on ?floor {union}")
    assert planned_work < 100 * DEVICES


def test_cross_product_too_large_to_estimate_still_gets_a_plan():
    patterns = " ".join(f"?a{number} <urn:p> ?b{number} ." for number in range(30))
    query = f"SELECT * {{ {patterns} BIND(STR(?a0) AS ?x) OPTIONAL {{ ?x <urn:p> ?y }} }} LIMIT 1"
    translated = translate(query, lambda request: (Figures(1e15),) * len(request.patterns))
    assert translated != translate_without_plan(query)
