"""A query has a warning if, and only if, the counted work for an update grows with the data."""

from __future__ import annotations

import pytest
from support.counting_core import CountingCore
from support.growth import GROWTH, count_work, observation, toggle
from support.plans import plan_text

from triplewire.spu.dataflow.cost_warnings import find_cost_warnings

MAXIMUM = "{ SELECT ?s (MAX(?u) AS ?last) { ?p :by ?s ; :at ?u } GROUP BY ?s }"
LATER = "?p :by ?s ; :at ?u FILTER(?u > ?t)"
CHEAP_QUERIES = [
    "SELECT * { ?s :in ?r ; :value ?v FILTER(?v > 2) }",
    "SELECT * { ?s a :Sensor ; :in ?r ; :value ?v . ?r :label ?l ; :limit ?m FILTER(?v > ?m) }",
    "SELECT * { ?s a/:sub* :Device ; :value ?v OPTIONAL { ?s :in ?r OPTIONAL { ?r :label ?l } } }",
    "SELECT * { ?s :in :r0 ; :value ?v . :r0 :label ?l }",
    "SELECT * { :s0 :value ?v . :s1 :value ?w FILTER(?v > ?w) }",
    "SELECT * { :s0 ?p ?o }",
    "SELECT * { VALUES ?s { :s0 :s1 } ?s :value ?v ; :in ?r }",
    "SELECT * { ?s :value ?v FILTER(?s IN (:s0, :s1)) }",
    "SELECT * { { ?s :value ?v } UNION { ?r :limit ?v } }",
    "SELECT * { ?s a :Sensor MINUS { ?s :value 1 } FILTER NOT EXISTS { ?s :in/:label 'none' } }",
    "SELECT * { ?s :value ?v BIND(?v * 2 AS ?double) ?s :in ?r }",
    "SELECT * { ?a :next ?b ; :value ?v . ?b :value ?w FILTER(?v > ?w) }",
    "SELECT * { ?a :next ?b ; a :Sensor ; :value ?v . ?b a :Sensor ; :value ?w FILTER(?v > ?w) }",
    "SELECT * { ?a a :Sensor ; :in ?r ; :value ?v . ?b a :Setpoint ; :in ?r ; :value ?w FILTER(?v > ?w) }",
    "SELECT * { :r0 :partOf* ?r . ?s :in ?r ; a/:sub* :Device ; :value ?v }",
    "SELECT * { :s0 (:next|^:next)+ ?x }",
    "SELECT * { :r0 :partOf?/:label? ?x }",
    "SELECT * { ?asset :tag ?id . ?s :id ?id ; :value ?v }",
    "SELECT ?r (SUM(?v) AS ?sum) { ?s :in ?r ; :value ?v } GROUP BY ?r",
    "SELECT * { { SELECT ?r (SUM(?v) AS ?n) { ?s :in ?r ; :value ?v } GROUP BY ?r } ?r :limit ?m FILTER(?n > ?m) }",
    "SELECT * { { SELECT (COUNT(*) AS ?n) { ?s :value ?v } } { SELECT (COUNT(*) AS ?m) { ?r :label ?l } } }",
    "SELECT * { { SELECT (MAX(?v) AS ?most) { ?x :value ?v } } ?s :value ?most }",
    "SELECT * { ?s :value ?most { SELECT (MAX(?v) AS ?most) { ?x :value ?v } } }",
    "SELECT * { { SELECT ?s { ?s :value ?v } ORDER BY DESC(?v) LIMIT 3 } ?s :in ?r }",
    f"SELECT * {{ {MAXIMUM} ?o :by ?s ; :at ?last ; :v ?v }}",
    f"SELECT * {{ ?o :by ?s ; :at ?last ; :v ?v {MAXIMUM} }}",
    "SELECT DISTINCT ?r { ?s :in ?r }",
    "ASK { ?s :value ?v FILTER(?v > 1000) }",
    "CONSTRUCT { ?r :has ?v } { ?s :in ?r ; :value ?v }",
    "DESCRIBE :s0",
]
GROWING_QUERIES = [
    ("cross_product", "?s :value ?v . ?r :label ?l"),
    ("cross_product", "?a a :Sensor . ?b a :Sensor"),
    ("cross_product", "?s :value ?v FILTER NOT EXISTS { ?x a :Alarm }"),
    ("cross_product", "?s :value ?v OPTIONAL { ?x a :Alarm }"),
    ("global_aggregate", "{ SELECT (SUM(?w) AS ?sum) { ?x :value ?w } } ?s :value ?v FILTER(?v * 2 > ?sum)"),
    ("global_aggregate", "{ SELECT (MAX(?w) AS ?most) { ?x :value ?w } } ?s :value ?v FILTER(?v = ?most)"),
    ("filter_join", "?s :value ?v . ?r :limit ?m FILTER(?v > ?m + 5000)"),
    ("filter_join", "?s :value ?v . :r0 :limit ?m FILTER(?v > ?m + 5000)"),
    ("filter_join", "?s :value ?v FILTER NOT EXISTS { ?x :value ?w FILTER(?w > ?v) }"),
    ("filter_equality", "?asset :tag ?tag . ?s :id ?id FILTER(?tag = ?id)"),
    ("filter_equality", "?asset :tag ?tag OPTIONAL { ?s :id ?id FILTER(STR(?tag) = STR(?id)) }"),
    ("computed_join", "?asset :tag ?tag BIND(STR(?tag) AS ?id) ?s :id ?id"),
    ("optional_join", "?s a :Sensor OPTIONAL { ?s :in ?r } ?r :label ?l"),
    ("group_aggregate", f"{MAXIMUM} ?o :by ?s ; :at ?t FILTER(?t = ?last)"),
    ("group_comparison", f"?o :by ?s ; :at ?t FILTER NOT EXISTS {{ {LATER} }}"),
    ("group_comparison", f"?o :by ?s ; :at ?t OPTIONAL {{ {LATER} }} FILTER(!BOUND(?p))"),
    ("group_comparison", f"?o :by ?s ; :at ?t MINUS {{ ?o :by ?s ; :at ?t . {LATER} }}"),
    ("open_path", "?a :next+ ?b"),
    ("open_path", "?a :in ?room ; (:next|^:next)+ ?b"),
    ("open_path", "?a :in/:next* ?b . ?s :id ?b"),
]


def describe_sensor(number, value):
    return (
        f":s{number} a :Sensor ; :in :r{number // 2} ; :value {value} ; :id 'S{number}' . :a{number} :tag 'S{number}'"
    )


def measure_growth(text):
    """Return the factor by which the work for an update grows with the numbers of sensors and observations."""
    work = []
    for size in (4, 4 * GROWTH):
        sensors = (describe_sensor(number, number) for number in range(size))
        rooms = (f":r{number} :label 'R{number}' ; :limit 3 ; :partOf :site" for number in range(size // 2))
        chain = (f":s{number} :next :s{number + 1}" for number in range(size - 1))
        history = (observation(0, minute) for minute in range(size))
        core = CountingCore([":Sensor :sub :Device", *sensors, *rooms, *chain, *history])
        core.subscribe(text)
        updates = toggle(
            describe_sensor(1000, 1000),
            ":s0 :value 2000",
            ":r0 :label 'new' ; :limit 9",
            f":s{size - 1} :next :end",
            ":alarm a :Alarm",
            observation(0, size),
        )
        for update in updates:  # operators load some of their state on first use
            core.update(update)
        work.append(count_work(core, updates))
    return work[1] / work[0]


def list_kinds(text):
    return [warning.kind for warning in find_cost_warnings(plan_text(text))]


@pytest.mark.slow
@pytest.mark.parametrize("where", ["?s :in ?r . ?r :partOf+ ?whole", "?s a ?c FILTER NOT EXISTS { ?c :sub* ?s }"])
def test_path_without_roots_has_a_warning_but_does_not_grow_in_a_hierarchy(where):
    text = f"SELECT * {{ {where} }}"
    assert list_kinds(text) == ["open_path"]
    assert measure_growth(text) <= 2


@pytest.mark.slow
@pytest.mark.parametrize("text", CHEAP_QUERIES)
def test_query_without_a_warning_does_not_grow(text):
    assert list_kinds(text) == []
    assert measure_growth(text) <= 2


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "where"), GROWING_QUERIES)
def test_query_with_a_warning_grows(kind, where):
    text = f"SELECT * {{ {where} }}"
    assert list_kinds(text) == [kind]
    assert measure_growth(text) > 3


def test_warning_names_the_patterns_of_the_rule_that_has_it():
    text = "SELECT (COUNT(*) AS ?n) { ?sensor <urn:value> ?v . ?room <urn:label> ?l }"
    (warning,) = find_cost_warnings(plan_text(text))
    assert "?sensor <urn:value> ?v" in warning.message
    assert "?room <urn:label> ?l" in warning.message
