"""Choosing a value of a dashboard's variable gives the rows that have this value under "All"."""

from __future__ import annotations

import json
import random

import httpx
import pytest
from browser.actions import post_update
from browser.dashboards import select_values

pytestmark = pytest.mark.slow
DISTRICTS = [
    {"type": "uri", "value": "urn:north"},
    {"type": "uri", "value": "urn:south"},
    {"type": "literal", "value": '" } MINUS { ?d ?p ?o } # $& \\'},
]
MAXIMA = "SELECT ?d (MAX(?v) AS ?max) { ?x :in ?d ; :co2 ?v } GROUP BY ?d"
QUERIES = [
    f"SELECT ?d ?s ?max {{ {{ {MAXIMA} }} ?s :in ?d ; :co2 ?max }}",
    f"SELECT * {{ {MAXIMA} }}",
    "SELECT ?d { SELECT DISTINCT ?d { SELECT $d ?s { ?s :in ?d } } }",
    "SELECT ?d ?d_1 { ?d_1 :in ?d { SELECT ?d { :town :closed ?d } } }",
    "SELECT ?d ?s { ?s :in ?d FILTER(EXISTS { SELECT ?d { :town :closed ?d } }) }",
    "SELECT ?d ?s { ?s :in ?d MINUS { :town :closed ?d } }",
    "SELECT * { ?s :in ?d.minus{?d^:closed?town} }",
    "SELECT ?d ?s { ?s :in ?d MINUS { ?s :in ?d ; :co2 1 } MINUS { [] :closed ?d } }",
    "SELECT ?d ?s { ?s :in ?d MINUS { ?x :in ?d MINUS { :town :closed ?d }}}",
    "SELECT ?d ?s { { ?s :in ?d } MINUS { SELECT ?d { :town :closed ?d } } }",
    "SELECT ?d ?s { ?s :co2 ?v MINUS { :town :closed ?d } ?s :in ?d }",
    "SELECT ?d ?n { SELECT ?d (COUNT(*) AS ?n) { ?s :in ?d MINUS { :town :closed ?d } } GROUP BY ?d }",
]


def bind(call, query, term):
    expression = "it.bindQuery(arguments[0], { range: null, terms: new Map([['d', arguments[1]]]) })"
    return call("dashboards/bindings", expression, f"PREFIX : <urn:> {query}", term)


@pytest.mark.parametrize("seed", range(len(DISTRICTS)))
def test_bound_query_has_the_rows_of_the_chosen_value(call, empty_broker, seed):
    generator = random.Random(seed)
    terms = [f"<{term['value']}>" if term["type"] == "uri" else json.dumps(term["value"]) for term in DISTRICTS]
    schools = " ".join(f":s{n} :in {generator.choice(terms)} ; :co2 {generator.randrange(4)} ." for n in range(15))
    post_update(empty_broker, f"PREFIX : <urn:> INSERT DATA {{ {schools} :town :closed {terms[seed]} }}")
    for query in QUERIES:
        all_rows = select_values(empty_broker, bind(call, query, None))
        assert all_rows, query
        for term in DISTRICTS:
            rows = select_values(empty_broker, bind(call, query, term))
            assert sorted(map(sorted, rows)) == sorted(sorted(row) for row in all_rows if term["value"] in row), query


@pytest.mark.parametrize("query", [QUERIES[0], QUERIES[5], QUERIES[7]])
def test_bound_query_is_evaluated_incrementally(call, broker, query):
    response = httpx.get(f"{broker.http}/explain", params={"query": bind(call, query, DISTRICTS[0])})
    assert not response.json()["followed"].startswith("full")
