"""Queries whose answers would change if the planner did not check that a rewrite is safe.

Each query runs with many random figures, so that the planner takes every choice that it is allowed.
"""

import random
from collections import Counter

import pytest
from pyoxigraph import NamedNode, QuerySolutions, Store, Variable
from support.join_plans import invent, translate, translate_without_plan

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph

PREFIX = "PREFIX : <urn:> "
PLAN_COUNT = 30
DATA = """
    :a :p :b, :c ; :q :b ; :n 1 ; :name "x"@en . :b :p :c ; :n 2 . :c :n 1.0 ; :r :a .
    :a :says <<( :a :p :b )>>, <<( :b :p :c )>> . :b :in :c {| :since 1 |} .
    GRAPH :g { :a :p :b . :b :p :c } GRAPH :h { :a :p :b . :a :n 1 }
"""
QUERIES = {
    # Queries that are not planned
    "short CONSTRUCT": "CONSTRUCT WHERE { ?s :p ?o . ?o :n ?n }",
    "own LATERAL": "SELECT * { ?s :n ?n LATERAL { SELECT ?s ?o { ?s :p ?o } ORDER BY ?o LIMIT 1 } ?o :n ?m }",
    "annotation": "SELECT ?s ?t { ?s :in ?o {| :since ?t |} . ?o :n ?n }",
    "blank node in two groups": "SELECT ?s { ?s :p _:x OPTIONAL { _:x :n ?n } }",
    "star without columns": "SELECT * { :a :p [ :n [] ] }",
    "DESCRIBE with a star": "DESCRIBE * { ?s :q [ :n 2 ] }",
    "triple term": "SELECT * { ?x :says <<( ?s :p ?o )>> . ?o :n ?n }",
    # Elements that must not see the rows before them
    "MINUS": "SELECT * { ?s :n 1 { ?t :n ?n MINUS { ?s :p ?o } } }",
    "LIMIT": "SELECT * { ?s :n ?n OPTIONAL { SELECT ?s ?o { ?s :p ?o } ORDER BY ?s ?o LIMIT 1 } }",
    "BIND of an outer variable": "SELECT * { ?s :n ?n { ?s :p ?o BIND(1 AS ?n) } }",
    "VALUES of an outer variable": "SELECT * { ?s :n ?n OPTIONAL { ?s :p ?o VALUES ?n { 1 } } }",
    "BIND that reads an outer variable": "SELECT * { ?s :n ?n OPTIONAL { ?s :p ?o BIND(?n AS ?m) } }",
    "OPTIONAL that binds an outer variable": "SELECT * { ?s :n ?n { ?s :p ?o OPTIONAL { ?o :n ?n } } }",
    "FILTER that reads an outer variable": "SELECT * { ?s :n ?n { ?s :p ?o FILTER(!BOUND(?n)) } }",
    "FILTER in a deeper group": "SELECT * { ?s :n ?n OPTIONAL { { ?s :p ?o FILTER(!BOUND(?n)) } } }",
    "empty path at an absent constant": "SELECT * { VALUES ?c { :absent } :absent :p* ?c }",
    "that path in an OPTIONAL": "SELECT * { VALUES ?c { :absent } OPTIONAL { :absent :p* ?c BIND(1 AS ?m) } }",
    "that path in another graph": "SELECT * { ?s :n 2 GRAPH :h { :absent :p* ?c . :a :n ?n } }",
    "repeated path in any graph": "SELECT * { VALUES (?s ?o) { (:a :c) } GRAPH ?g { ?s (:p|:q)+ ?o } }",
    "negated path": "SELECT * { ?s :q ?o . ?s !:n ?o }",
    "alternative with a blank node": "SELECT * { { SELECT DISTINCT * { ?s :p|:q [ :n ?n ] } } ?s :n [] }",
    # Seeds
    "equal numbers": "SELECT * { ?s :n ?n FILTER(?n = 1) }",
    "equal typed strings": "SELECT * { ?s :n ?n FILTER(?n = '1.0'^^<http://www.w3.org/2001/XMLSchema#decimal>) }",
    "list with a variable": "SELECT * { ?s :p ?o ; :q ?x FILTER(?o IN (:c, ?x)) }",
    "list with a repeated constant": "SELECT * { ?s :p ?o FILTER(?s IN (:a, :a)) }",
    "variable of one branch": "SELECT * { { ?s :p ?o } UNION { ?t :n 2 } FILTER(?s = :a) }",
    "variable of an empty path": "SELECT * { :absent :p* ?o . ?s :n 2 FILTER(?o = :absent) }",
    "VALUES after an OPTIONAL": "SELECT * { ?s :n [] OPTIONAL { ?s :p ?o } VALUES (?s ?o) { (:b :b) (:c :a) } }",
    "VALUES after a MINUS": "SELECT * { ?s :n [] MINUS { ?o :q [] } VALUES (?s ?o) { (:b :a) } }",
    "trailing VALUES after a FILTER": "SELECT * { ?s :n ?n FILTER(!BOUND(?w)) } VALUES (?s ?w) { (:a 1) }",
    "trailing VALUES after grouping": "SELECT (COUNT(*) AS ?count) { ?s :p ?o . ?o :n ?n } VALUES ?s { :a }",
    "trailing VALUES after a merge": "SELECT * FROM :g FROM :h { ?s :p ?o } VALUES ?s { :a :a }",
    # Operands of later runs
    "pattern after a BIND that reads it": "SELECT * { ?s :n ?n BIND(BOUND(?o) AS ?b) ?s :q ?o }",
    "pattern after an OPTIONAL that binds it": "SELECT * { ?s :n ?n OPTIONAL { ?s :r ?o } ?o :p ?s }",
    "pattern after a MINUS": "SELECT * { ?s :n ?n MINUS { ?o :n 2 } ?s :q ?o }",
    "pattern after UNDEF": "SELECT * { VALUES ?o { UNDEF } ?s :n ?n BIND(BOUND(?o) AS ?b) ?s :q ?o }",
    "UNION with repeated rows": "SELECT * { ?s :n ?n BIND(1 AS ?b) { ?s :q :b } UNION { ?s :p :b } }",
    # Conditions
    "test of a failed BIND": "SELECT * { ?s :q ?o BIND(?o + 1 AS ?n) ?t :n ?n . ?u :p ?w FILTER(?n > 1) }",
    "constant after a BIND that reads it": "SELECT * { ?s :n ?n BIND(?m AS ?b) BIND(1 AS ?m) FILTER(?n > ?m) }",
    "hash join after a BIND": "SELECT * { BIND(1 AS ?m) ?s :n ?n ; :p ?o . ?t :p ?o ; :n ?k FILTER(?n > ?m) }",
    # Negation
    "negated variable used later": "SELECT * { ?s :n [] OPTIONAL { ?s :p ?o } ?o :r [] FILTER(!BOUND(?o)) }",
    "negated variable of an inner OPTIONAL": (
        "SELECT ?s { ?s :n [] OPTIONAL { ?s :p ?o OPTIONAL { ?o :r ?x } } FILTER(!BOUND(?x)) }"
    ),
    "negation with an inner EXISTS": (
        "SELECT ?s { ?s :n [] OPTIONAL { ?s :p ?o FILTER EXISTS { ?o :r ?z } } ?z :n 2 FILTER(!BOUND(?o)) }"
    ),
    "negated variable bound before": "SELECT ?s { ?s :n [] OPTIONAL { ?s :p ?o } FILTER(!BOUND(?s)) }",
    "negation in any graph": "SELECT ?g ?s { GRAPH ?g { ?s :p ?o OPTIONAL { ?s :n ?n } FILTER(!BOUND(?n)) } }",
    # Variables for blank nodes, and merged graphs
    "DISTINCT over a blank node": "SELECT * { { SELECT DISTINCT * { ?s :p [ :n [] ] } } }",
    "merged graphs": "SELECT * FROM :g FROM :h { VALUES ?s { :a :a } ?s :p/:p ?o }",
}


@pytest.fixture(scope="module")
def store():
    store = Store()
    store.update(f"{PREFIX} INSERT DATA {{ {DATA} }}")
    return store


def evaluate(store, text, **options):
    try:
        results = run_translated_query(store, text, options)
    except SyntaxError:
        return "refused"
    return Counter(map(tuple, results) if isinstance(results, QuerySolutions) else results)


def list_plans(query, **options):
    rng = random.Random(1)
    return {translate(PREFIX + query, invent(rng), **options) for _ in range(PLAN_COUNT)}


@pytest.mark.slow
@pytest.mark.parametrize("name", QUERIES)
def test_every_plan_has_the_answer_of_the_unplanned_query(store, name):
    merges_graphs = "FROM" in QUERIES[name]
    expected = evaluate(store, translate_without_plan(PREFIX + QUERIES[name], merges_graphs=merges_graphs))
    for plan in list_plans(QUERIES[name], merges_graphs=merges_graphs):
        assert evaluate(store, plan) == expected, plan


@pytest.mark.parametrize(
    ("where", "count"),
    [
        ("?s :p ?o { ?s :n [] BIND(UUID() AS ?u) }", 2),
        ("?s :n 2 BIND(UUID() AS ?u) VALUES (?s ?w) { (:b 1) (:b 2) }", 1),
        ("?s :q [] BIND(UUID() AS ?u) ?s :p ?o", 1),
        ("?s :n [] BIND(STRUUID() AS ?u) FILTER(?u > '')", 3),
    ],
)
def test_random_value_is_drawn_once_for_each_solution_of_its_own_group(store, where, count):
    for plan in list_plans(f"SELECT DISTINCT ?u {{ {where} }}"):
        assert evaluate(store, plan).total() == count, plan


def test_random_filter_runs_as_often_as_without_a_plan(store):
    def count_calls(text):
        calls = []
        evaluate(store, text, custom_functions={NamedNode("urn:call"): lambda *terms: calls.append(terms) or terms[0]})
        return len(calls)

    query = "SELECT * { ?s :q ?o . ?s :n ?n FILTER(:call(RAND(), ?s)) }"
    assert {count_calls(plan) for plan in list_plans(query)} == {count_calls(translate_without_plan(PREFIX + query))}


def test_rows_keep_the_order_of_a_sub_select(store):
    for direction, expected in (("ASC", "abc"), ("DESC", "cba")):
        query = f"SELECT ?s {{ ?s :n ?n {{ SELECT ?s {{ ?s :n [] }} ORDER BY {direction}(?s) LIMIT 9 }} }}"
        for plan in list_plans(query):
            assert "".join(row["s"].value[-1] for row in run_translated_query(store, plan)) == expected, plan


@pytest.mark.parametrize(
    "where",
    [
        "?s :p ?o",
        "?s :p ?o VALUES ?s { :a :b }",
        ":a :p* ?s",
        "BIND(:a AS ?s) ?s :p ?o",
        "{ ?s :n ?n } UNION { ?s :q ?n } OPTIONAL { ?s :p ?o } MINUS { ?s :r [] }",
        "?s :n ?n LATERAL { ?s :p ?o VALUES ?x { 1 } }",
    ],
)
def test_given_variable_restricts_the_rows_in_the_way_that_the_translation_asks_for(store, where):
    query = f"{PREFIX} SELECT ?s ?o {{ {where} }}"
    subject = NamedNode("urn:a")
    expected = Counter(row for row in evaluate(store, translate_without_plan(query)).elements() if row[0] == subject)
    translated = translate_query_for_oxigraph(query, Prologue.get_cached(), given=frozenset("s"))
    if translated.accepts_values_block:
        rows = evaluate(store, translated.build_text(values=f"VALUES ?s {{ {subject} }}"))
    else:
        rows = evaluate(store, translated.build_text(), substitutions={Variable("s"): subject})
    assert rows == expected != Counter()


def test_short_construct_has_no_place_for_a_values_block():
    query = f"{PREFIX} CONSTRUCT WHERE {{ ?s :p ?o }}"
    assert not translate_query_for_oxigraph(query, Prologue.get_cached(), given=frozenset("s")).accepts_values_block
