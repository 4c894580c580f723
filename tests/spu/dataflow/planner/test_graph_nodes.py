"""A path of length zero needs no evaluation where another part of the query binds one of its ends."""

from __future__ import annotations

from random import Random

import pytest
from support.counting_core import CountingCore
from support.examples import examples
from support.plans import find_label

TERMS = [":n0", ":n1", ":n2", ":q"]
QUADS = [
    template.format(f"{subject} {predicate} {object_}")
    for template in ("{}", "{}", "GRAPH :g {{ {} }}")
    for subject in TERMS
    for predicate in (":p", ":q")
    for object_ in (*TERMS, "1")
]


@pytest.mark.slow
@pytest.mark.parametrize(
    "outer",
    [
        "?a :q ?b",
        "?b ?a ?z",
        "VALUES (?a ?b) { (:n0 :n0) (:n1 :n2) (:absent :absent) (1 1) }",
        "VALUES ?a { :n0 }",
        "GRAPH :g { ?a :q ?b }",
        "{ ?a :q ?b } UNION { ?b :p ?a }",
        "{ ?a :q ?b } UNION { :n1 :q* ?a }",
        "?a :q ?z OPTIONAL { ?z :q ?b }",
    ],
)
@pytest.mark.parametrize(
    "inner",
    [
        "FILTER NOT EXISTS { ?a :p* ?b }",
        "FILTER EXISTS { { ?c :p? ?a } UNION { ?a :p*/:q* ?c } FILTER(?c != :n2) }",
        "OPTIONAL { ?a :p* ?c }",
        "MINUS { ?b :p* ?a }",
        "{ ?a :p* ?c } UNION { ?c :q :n0 }",
        "BIND(1 AS ?one) ?c :q? ?d . ?d :p* ?a",
    ],
)
def test_path_with_a_bound_end_matches_only_nodes_of_the_graph(outer, inner):
    text = f"SELECT * {{ {outer} {inner} }}"
    assert find_label(text) == "keyed"
    rng, core = Random(text), CountingCore()
    core.subscribe(text)
    for _ in range(examples(100)):
        deleted, inserted = (" . ".join(rng.sample(QUADS, rng.randrange(limit))) for limit in (60, 5))
        core.update(f"DELETE DATA {{ {deleted} }} ; INSERT DATA {{ {inserted} }}")
        core.assert_results_are_current()


@pytest.mark.parametrize(
    "where",
    [
        "?a :p* ?b",
        "?x :q ?y FILTER EXISTS { ?a :p* ?b }",
        "?x :q ?y OPTIONAL { ?y :q ?a } FILTER EXISTS { ?a :p* ?b }",
        "?a :q ?y { ?x :q ?z OPTIONAL { ?a :p* ?b } }",
        "?a :q ?y { SELECT ?b { ?a :p* ?b } }",
    ],
)
def test_path_that_can_match_every_node_is_fully_evaluated(where):
    assert find_label(f"SELECT * {{ {where} }}") == "whole"


def test_path_between_nodes_of_the_outer_row_ignores_other_predicates():
    core = CountingCore([":a :q :b"])
    core.subscribe("SELECT * { ?a :q ?b FILTER NOT EXISTS { ?a :p* ?b } }")
    core.update("INSERT DATA { :c :other :d }")
    assert core.store.lookups == 0
    assert core.count_changes("INSERT DATA { :a :p :b }") == (0, 1)
