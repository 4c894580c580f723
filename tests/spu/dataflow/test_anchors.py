"""A write skips the plans whose constants it cannot reach, and their results still equal a new evaluation."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.background_evaluation import CoreWithFakeClock
from support.clocked import PROLOGUE, SECOND, START, ManualClockCore, time_literal
from support.stores import EX

from triplewire.broker.model import QuadDelta, Query, Update

READING = "?r :kind :a ; :value ?v"
RECENT = 'FILTER(?t > NOW() - "PT10S"^^xsd:duration)'
PATTERNS = [
    READING,
    f"?s :reading ?r . {READING}",
    "?s :site :a ; :reading ?r . ?r :value ?v",
    ":a :has ?s . ?s :reading ?r . ?r :value ?v",
    f"{READING} ; :site :b",
    f"?s :reading ?r OPTIONAL {{ {READING} }}",
    "?r :value ?v OPTIONAL { ?r :kind :a }",
    "?r :kind :a OPTIONAL { ?r :value ?v OPTIONAL { ?s :reading ?r } }",
    "?r :value ?v FILTER NOT EXISTS { ?r :kind :a }",
    "?r :kind :a FILTER NOT EXISTS { ?s :reading ?r . ?s :value ?v }",
    "?r :kind :a FILTER EXISTS { ?s :reading ?other }",
    f"?s :reading ?r MINUS {{ {READING} }}",
    "?r :value ?v { ?r :kind :a } UNION { ?s :reading ?r }",
    "?r :kind :a { ?r :value ?v } UNION { ?s :reading ?other }",
    f"{READING} . ?other :value ?v",
    "?r :kind :a { SELECT DISTINCT ?v { ?r :value ?v } }",
    "?r :kind :a { SELECT ?r (COUNT(*) AS ?n) { ?s :reading ?r } GROUP BY ?r }",
    f"{{ SELECT (SUM(?v) AS ?sum) {{ {READING} }} }}",
    "?r :kind :a ; ?p ?v",
    "?s :site :a ; :reading+ ?r . ?r :value ?v",
    f"GRAPH ?g {{ {READING} }}",
    "?r :kind :a GRAPH :g { ?r :value ?v }",
    "?r :value ?v GRAPH :g { ?r :kind :a }",
    f"?r :kind :a ; :at ?t {RECENT}",
    f"{READING} ; :at ?t {RECENT}",
    f"?s :site :a FILTER NOT EXISTS {{ ?s :reading ?r . ?r :at ?t {RECENT} }}",
    f"?r :kind :a ; :site :b ; :at ?t {RECENT}",
    f"?s :site :a ; :reading ?r . ?r :kind :a ; :at ?t {RECENT}",
]


def generate_triple(rng, now_s):
    node, other = rng.choices([":x", ":y", ":z"], k=2)
    constant = rng.choice([":a", ":a", ":b"])
    triple = rng.choice(
        [
            f"{node} :kind {constant}",
            f"{node} :site {constant}",
            f"{constant} :has {node}",
            f"{node} :reading {other}",
            f"{node} :value {rng.randint(1, 2)}",
            f"{node} :at {time_literal(now_s - rng.randint(0, 8))}",
        ]
    )
    return f"GRAPH :g {{ {triple} }}" if rng.random() < 0.15 else f"{triple} ."


def generate_update(rng, now_s):
    """Return an update that often changes a link to a constant together with a value, or one of them alone."""
    operations = []
    for _ in range(rng.choice([1, 1, 2, 4])):
        if rng.random() < 0.6:
            operations.append(f"INSERT DATA {{ {generate_triple(rng, now_s)} }}")
        else:
            node, predicate = (
                rng.choice([":x", ":y", ":z"]),
                rng.choice([":kind", ":site", ":reading", ":value", ":at"]),
            )
            pattern = rng.choice([f"{node} {predicate} ?o"] * 6 + [f"?s :has {node}", f"GRAPH :g {{ {node} ?p ?o }}"])
            operations.append(f"DELETE WHERE {{ {pattern} }}")
    return " ; ".join(operations)


def generate_query(rng, pattern):
    """Return a query of the pattern's plan. A second constant in one plan leaves that plan without the anchor."""
    if rng.random() < 0.15:
        pattern = pattern.replace(":a ", ":b ")
    return f"SELECT * {{ {pattern} }}"


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 12))])
def test_results_equal_a_new_evaluation_after_each_write(seed):
    rng = Random(seed)
    core = ManualClockCore(union_default_graph=seed % 3 == 2)
    views = [core.subscribe(f"SELECT * {{ {pattern} }}") for pattern in PATTERNS]
    for now_s in range(70):
        if rng.random() < 0.1:
            views.append(core.subscribe(generate_query(rng, rng.choice(PATTERNS))))
        core.pass_to(START + now_s * SECOND)
        core.update(generate_update(rng, now_s))
        for view in views:
            assert view.bag == core.fresh(view.query), view.query.sparql


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 12))])
def test_results_equal_a_new_evaluation_if_they_are_loaded_beside_the_writes(seed):
    with closing(CoreWithFakeClock(seed)) as core:
        rng = core.rng
        patterns = [pattern for pattern in PATTERNS if "NOW" not in pattern]
        for _ in range(15):
            for pattern in rng.sample(patterns, 3):
                core.subscribe(Query(f"{PROLOGUE} SELECT (COUNT(*) AS ?count) {{ {pattern} }}"))
            for _ in range(10):
                core.take(Update(PROLOGUE + generate_update(rng, 0)))
            core.check()
            while core.results_by_spuid:
                core.unsubscribe()
        core.check_state_is_freed()


def test_loading_query_learns_of_a_value_that_has_changed_while_it_had_no_link():
    with closing(CoreWithFakeClock(0)) as core:
        core.steps = 10**6
        core.take(Update(f"{PROLOGUE} INSERT DATA {{ :x :kind :a ; :value 1 }}"))
        core.timeout_probability = 1
        core.subscribe(Query(f"{PROLOGUE} SELECT (SUM(?v) AS ?sum) {{ {READING} }}"))
        assert core.pending_subscribes
        core.timeout_probability = 0
        for text in ("DELETE DATA { :x :kind :a }", "INSERT DATA { :x :value 2 }", "INSERT DATA { :x :kind :a }"):
            core.take(Update(PROLOGUE + text))
        core.check()


def test_time_that_was_written_before_its_link_expires():
    core = ManualClockCore()
    view = core.subscribe(f"SELECT * {{ ?s :site :a ; :reading ?r . ?r :at ?t {RECENT} }}")
    core.update(f"INSERT DATA {{ :x :reading :y . :y :at {time_literal(0)} }}")
    core.update("INSERT DATA { :x :site :a }")
    assert len(view.bag) == 1
    core.pass_to(START + 11 * SECOND)
    assert not view.bag


@pytest.mark.parametrize(
    "pattern",
    [
        "?r :kind :k{0} ; :value ?v ; :own{0} ?o",
        "?s :kind :k{0} ; :reading ?r . ?r :value ?v ; :own{0} ?o",
        "?r :unit :celsius ; :kind :k{0} ; :value ?v ; :own{0} ?o",
        "?r :kind :k{0} FILTER NOT EXISTS {{ ?r :value ?v ; :own{0} ?o }}",
    ],
)
def test_value_runs_only_the_plan_of_its_kind(pattern):
    core = ManualClockCore()
    core.update("INSERT DATA { :x :kind :k0 ; :unit :celsius ; :reading :x }")
    for number in range(10):
        core.subscribe(f"SELECT * {{ {pattern.format(number)} }}")
    groups = core.subscriptions.find_affected_query_groups(None)
    delta = QuadDelta({Quad(NamedNode(f"{EX}x"), NamedNode(f"{EX}value"), Literal(1))}, set())
    assert len(groups) == 10
    assert core.subscriptions.find_affected_query_groups(delta, core.store) == groups[:1]


def test_window_has_an_event_that_was_linked_before_its_sensor_had_the_constant():
    core = ManualClockCore()
    view = core.subscribe(f"SELECT * {{ ?s :site :a FILTER NOT EXISTS {{ ?s :reading ?r . ?r :at ?t {RECENT} }} }}")
    for triple in (f":y :at {time_literal(0)}", ":x :reading :y", ":x :site :a"):
        core.update(f"INSERT DATA {{ {triple} }}")
    assert not view.bag


def test_clock_learns_of_an_earlier_time_from_a_link_that_misses_the_anchor():
    core = ManualClockCore()
    core.update(f"INSERT DATA {{ :x :at {time_literal(0)} }}")
    is_old = 'FILTER(?t < NOW() - "PT10S"^^xsd:duration)'
    views = [core.subscribe(f"SELECT * {{ ?r :by {name} ; :kind :a ; :at ?t {is_old} }}") for name in (":s1", ":s2")]
    for triple in (":x :by :s1", ":x :kind :a"):
        core.update(f"INSERT DATA {{ {triple} }}")
    core.pass_to(START + 11 * SECOND)
    assert [len(view.bag) for view in views] == [1, 0]
