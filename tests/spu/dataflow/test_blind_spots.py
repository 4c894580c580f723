"""A plan skips the writes that it cannot notice, and its results still equal a new evaluation."""

from __future__ import annotations

from random import Random
from unittest import mock

import pytest
from support.clocked import SECOND, START, ManualClockCore, time_literal

from triplewire.broker.model.alarm_terms import RuleTerms
from triplewire.spu.dataflow.program import Program

PENDING = RuleTerms.from_name("warm").pending_for
RECENT = 'FILTER(?t > NOW() - "PT10S"^^xsd:duration)'
SILENT = f"SELECT ?s {{ ?s a :Sensor FILTER NOT EXISTS {{ ?s :reading/:at ?t {RECENT} }} }}"
WAITING = f"SELECT * {{ ?alarm {PENDING} ?s . ?s :reading/:at ?t }}"
QUERIES = [
    SILENT,
    WAITING,
    f"SELECT ?r {{ ?r :at ?t {RECENT} }}",
    f"SELECT ?t {{ ?r :at ?t {RECENT} }}",
    f"SELECT ?g ?r {{ GRAPH ?g {{ ?r :at ?t }} {RECENT} }}",
    f"SELECT ?p {{ ?r ?p ?t {RECENT} }}",
    f"SELECT ?r {{ ?r :at ?t . ?other :at ?t {RECENT} }}",
    f"SELECT ?r {{ ?r :at ?t {RECENT} FILTER(?t > {time_literal(30)}) }}",
    f'SELECT ?r {{ ?r :at ?t {RECENT} FILTER(?t <= NOW() - "PT4S"^^xsd:duration) }}',
    'SELECT ?r { ?r :at ?t FILTER(?t = NOW() - "PT4S"^^xsd:duration) }',
    f"SELECT ?r {{ ?r :at ?t {RECENT} FILTER NOT EXISTS {{ ?r :seen ?t }} }}",
    f"SELECT (COUNT(DISTINCT ?t) AS ?n) {{ ?r :at ?t {RECENT} }}",
    f"SELECT ?s (COUNT(*) AS ?n) {{ ?s :reading ?r . ?r :at ?t {RECENT} }} GROUP BY ?s",
    f"SELECT ?s ?r {{ ?s a :Sensor OPTIONAL {{ ?s :reading ?r . ?r :at ?t {RECENT} }} }}",
    f"SELECT * {{ ?s :reading/:at ?t FILTER NOT EXISTS {{ ?alarm {PENDING} ?s }} }}",
    f"SELECT * {{ ?s :reading/:at ?t OPTIONAL {{ ?alarm {PENDING} ?s }} }}",
    f"SELECT * {{ {{ ?alarm {PENDING} ?s }} UNION {{ ?s :at ?t }} }}",
    f"SELECT * {{ ?alarm {PENDING} ?s FILTER NOT EXISTS {{ ?s :reading ?r }} }}",
]


def generate_operation(rng, now_s):
    sensor = rng.choice([":a", ":b"])
    reading = rng.choice([":x", ":y"])
    time = rng.choice([time_literal(now_s - rng.randint(0, 14))] * 9 + ['"2027-01-15T08:00:00"^^xsd:dateTime'])
    triple = rng.choice([f"{sensor} :reading {reading}", f":alarm {PENDING} {sensor}"])
    replacement = f"DELETE WHERE {{ {reading} :at ?t }} ; INSERT DATA {{ {reading} :at {time} }}"
    return rng.choice(
        [
            *[replacement] * 6,
            f"DELETE WHERE {{ GRAPH ?g {{ :x :at ?t }} }} ; INSERT DATA {{ GRAPH {sensor} {{ :x :at {time} }} }}",
            f"DELETE WHERE {{ :x :at ?t }} ; INSERT DATA {{ :y :at {time} }}",
            f"INSERT DATA {{ {reading} :at {time} }}",
            f"INSERT {{ {reading} :seen ?t }} WHERE {{ {reading} :at ?t }}",
            *[f"INSERT DATA {{ {triple} }}"] * 2,
            f"DELETE DATA {{ {triple} }}",
            f"DELETE WHERE {{ :alarm {PENDING} ?s }}",
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 12))])
def test_results_equal_a_new_evaluation_after_each_write(seed):
    rng = Random(seed)
    core = ManualClockCore(union_default_graph=seed % 3 == 2)
    core.update("INSERT DATA { :a a :Sensor . :b a :Sensor }")
    views = [core.subscribe(query) for query in QUERIES]
    for now_s in range(100):
        core.pass_to(START + now_s * SECOND)
        core.update(" ; ".join(generate_operation(rng, now_s) for _ in range(rng.choice([1, 1, 2]))))
        for view in views:
            assert view.bag == core.fresh(view.query), view.query.sparql


@pytest.mark.parametrize("query", [SILENT, WAITING])
def test_newer_time_runs_no_rule_of_a_plan_that_cannot_notice_it(query):
    core = ManualClockCore()
    core.update(f"INSERT DATA {{ :a a :Sensor ; :reading :x . :x :at {time_literal(-2)} }}")
    core.subscribe(query)
    with mock.patch.object(Program, "propagate", autospec=True, side_effect=Program.propagate) as propagate:
        core.update(f"DELETE WHERE {{ :x :at ?t }} ; INSERT DATA {{ :x :at {time_literal(-1)} }}")
    assert not propagate.called


@pytest.mark.parametrize("order", [list, reversed])
def test_window_gains_an_event_while_no_alarm_is_pending(order):
    core = ManualClockCore()
    core.update(f"INSERT DATA {{ :x :at {time_literal(-20)} }}")
    view = core.subscribe(f"SELECT ?s {{ ?alarm {PENDING} ?s FILTER NOT EXISTS {{ ?s :reading/:at ?t {RECENT} }} }}")
    new_time = f"DELETE WHERE {{ :x :at ?t }} ; INSERT DATA {{ :x :at {time_literal(0)} }}"
    for update in order(["INSERT DATA { :a :reading :x }", new_time]):
        core.update(update)
    core.update(f"INSERT DATA {{ :alarm {PENDING} :a }}")
    assert not view.bag
