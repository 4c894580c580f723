"""`BNODE(text)` is a new node for each solution and each request."""

from __future__ import annotations

import pytest
from support.automation import AutomatedBroker
from support.stores import PROLOGUE, ask, embedded

from triplewire.broker.model import Update


@pytest.mark.parametrize("text", ["addr", "a b", "x/y", ""])
@pytest.mark.parametrize("before", ["", "INSERT DATA { [] :y 1 } ; "], ids=["alone", "second operation"])
def test_each_update_gets_its_own_node(text, before):
    store = embedded()
    for number in (1, 2):
        insert = f'INSERT {{ :n{number} :addr ?b . ?b :zip {number} }} WHERE {{ BIND(BNODE("{text}") AS ?b) }}'
        store.apply_update(Update(f"{PROLOGUE} {before} {insert}"))
    assert ask(store, "SELECT ?z { ?o :addr/:zip ?z }") == ["1", "2"]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT (BNODE('x') AS ?a) (BNODE(?x) AS ?b) (BNODE('y') AS ?c) { VALUES ?x { 'x' 'x' } }",
        "SELECT (BNODE('x') AS ?a) (BNODE(?x) AS ?b) (BNODE('y') AS ?c) { SELECT * { VALUES ?x { 'x' 'x' } } }",
        "SELECT (BNODE('x') AS ?a) (BNODE('x') AS ?b) (BNODE('y') AS ?c) { VALUES ?x { 1 2 2 } } GROUP BY ?x",
        "SELECT * { { SELECT (1 AS ?a) { VALUES ?x { 1 } } OFFSET 1 } UNION { { {} UNION {} } "
        "BIND(BNODE('x') AS ?a) FILTER(true) BIND(BNODE('x') AS ?b) BIND(BNODE('y') AS ?c) } }",
    ],
)
def test_node_is_the_same_only_for_the_same_text_in_the_same_solution(query):
    first, second = map(str.split, ask(embedded(), query))
    assert [len(first), first[0], second[0]] == [3, first[1], second[1]]
    assert len({*first, *second} - {"-"}) == 4


@pytest.mark.parametrize("argument", ["1", ":iri", "'a'@en", "?unbound"])
def test_argument_must_be_a_string_without_a_language(argument):
    assert ask(embedded(), f"SELECT (BNODE({argument}) AS ?b) {{}}") == ["-"]


def test_each_run_of_a_trigger_gets_its_own_node():
    trigger = "INSERT { ?s :addr ?b } WHERE { ?s a :House BIND(BNODE('addr') AS ?b) }"
    with AutomatedBroker(triggers={"address": {"update": trigger}}) as broker:
        broker.update("INSERT DATA { :a a :House . :b a :House }")
        broker.update("INSERT DATA { :c a :House }")
        broker.advance()
        assert broker.select("SELECT (COUNT(DISTINCT ?b) AS ?n) { ?s :addr ?b }") == ["3"]
