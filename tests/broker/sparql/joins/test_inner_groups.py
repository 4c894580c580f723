"""Joins through EXISTS, MINUS and sub-SELECTs keep the results with each method, and the data chooses the method."""

from __future__ import annotations

from collections import Counter
from random import Random
from unittest.mock import Mock

import pytest
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Store
from support.join_plans import create_supply, invent, measure, translate, translate_without_plan
from support.stores import EX

from triplewire.broker.sparql.expressions.evaluation import run_translated_query

PREFIX = f"PREFIX : <{EX}> "
GRAPHS = [NamedNode(f"{EX}g"), NamedNode(f"{EX}h")]
VARIABLES = ["?a", "?b", "?c", "?d"]
# The text by which a translation shows each method.
METHODS = {
    "EXISTS as an operand": "FILTER ( true )",
    "EXISTS as an early test": "LATERAL { FILTER EXISTS",
    "EXISTS as a flag": "?triplewire_exists",
    "MINUS by lookups": "LATERAL { FILTER NOT EXISTS",
    "sub-SELECT by lookups": "LATERAL { { SELECT ?",
    "backward search": "( ( ^",
}


def draw_store(rng):
    nodes = [NamedNode(f"{EX}n{number}") for number in range(4)]
    store = Store()
    for graph in (DefaultGraph(), *GRAPHS):
        for _ in range(rng.choice([6, 12, 20])):
            predicate = NamedNode(EX + rng.choice("pqr"))
            store.add(Quad(rng.choice(nodes), predicate, rng.choice([*nodes, *nodes, Literal(1)]), graph))
    return store


def draw_triple(rng):
    subject, object_ = rng.sample([*VARIABLES, *VARIABLES[:2], ":n0"], 2)
    return f"{subject} {rng.choice([':p', ':p', ':q', ':q', ':r', ':p+', ':q*', '(:p|:r)+', ':p/:q'])} {object_} ."


def draw_select(rng, body):
    first, second = rng.sample(VARIABLES[:3], 2)
    total = rng.choice(["?total", "?total", "?d"]) if "?d" not in body else "?total"
    forms = [
        f"SELECT * {body}",
        f"SELECT {first} {second} {body}",
        f"SELECT DISTINCT {first} {body}",
        f"SELECT {first} (COUNT(*) AS {total}) {body} GROUP BY {first}",
        f"SELECT {first} {second} {body} GROUP BY {first} {second} HAVING(COUNT(*) > 1)",
        f"SELECT {first} (COUNT(*) AS {total}) {body} GROUP BY {first} {second}",
        f"SELECT (COUNT(*) AS {total}) {body}",
        f"SELECT {first} {body} ORDER BY {first} LIMIT 2",
    ]
    return f"{{ {rng.choice(forms)} }}"


def draw_group(rng, depth):
    """Draw a group whose parts share few variables, so that they often hide them or leave them unbound."""
    parts = [draw_triple(rng) for _ in range(rng.choice([1, 1, 2]))]
    for _ in range(rng.choice([1, 1, 2]) if depth else rng.choice([0, 0, 0, 1])):
        first, second = rng.sample(VARIABLES, 2)
        forms = [
            f"FILTER({first} != {second})",
            f"FILTER(!BOUND({first}))",
            f"OPTIONAL {{ {draw_triple(rng)} }}",
            f"VALUES {first} {{ {rng.choice([':n1', ':n0 :n1 :n1', ':n2 UNDEF', ':absent :n3'])} }}",
        ]
        if depth:
            inner, other = (draw_group(rng, rng.randrange(depth)) for _ in range(2))
            forms += 3 * [f"FILTER EXISTS {inner}", f"MINUS {inner}", draw_select(rng, inner)]
            forms += [
                f"FILTER NOT EXISTS {inner}",
                f"FILTER({first} != :n1 && EXISTS {inner} && EXISTS {other})",
                f"FILTER(EXISTS {inner} || {first} = :n1)",
                f"MINUS {draw_select(rng, inner)}",
                f"OPTIONAL {draw_select(rng, inner)}",
                f"OPTIONAL {inner}",
                f"{inner} UNION {other}",
                f"GRAPH {rng.choice([':g', '?g', '?g'])} {inner}",
            ]
        parts.insert(rng.choice([len(parts), rng.randint(0, len(parts))]), rng.choice(forms))
    return f"{{ {' '.join(parts)} }}"


def evaluate(store, text, options):
    return Counter(map(tuple, run_translated_query(store, text, options)))


def compare_plans(rng, query_count):
    """Compare the plans of random queries with no plan. Return how often each method was and was not chosen."""
    choices = Counter()
    for _ in range(query_count):
        store = draw_store(rng)
        group = draw_group(rng, rng.choice([1, 1, 2]))
        text = f"{PREFIX} SELECT ?a ?b ?c ?d ?g ?total {rng.choice([group, group, f'{{ GRAPH ?g {group} }}'])}"
        merges = rng.random() < 0.2
        options = {"default_graph": GRAPHS, "named_graphs": GRAPHS} if merges else {}
        expected = evaluate(store, translate_without_plan(text, merges_graphs=merges), options)
        # A LIMIT that no result reaches still changes the plan.
        limits = ["", "", "", f" LIMIT {expected.total() + 1}"]
        plans = [translate(text + limit, invent(rng), merges_graphs=merges) for limit in limits]
        for plan in plans:
            assert evaluate(store, plan, options) == expected, (text, merges, plan)
        choices.update(name for name, mark in METHODS.items() if len({mark in plan for plan in plans}) == 2)
    return choices


@pytest.mark.parametrize("seed", range(2))
def test_random_plans_keep_the_results(seed):
    compare_plans(Random(seed), 15)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2, 6))
def test_each_method_keeps_the_results_whether_it_is_chosen_or_not(seed):
    assert compare_plans(Random(seed), 400).keys() == METHODS.keys()


@pytest.fixture(scope="module")
def figures():
    """The figures of a hierarchy with second parents and sensors, and of a network with cycles."""
    rng = Random(0)
    lines = [f":n{node} :partOf :n{node // 8} . :n{node // 8} :hasPart :n{node} ." for node in range(1, 3000)]
    lines += [f":n{node} :partOf :n{node // 8 + 1} ." for node in range(90, 3000, 3)]
    lines += [f":s{number} :in :n{2000 + number // 3} ; :value {number} ." for number in range(3000)]
    lines += [f":a{node} :needs :a{rng.randrange(300)}, :a{rng.randrange(300)} ." for node in range(300)]
    store = Store()
    store.load(PREFIX + "\n".join(lines), RdfFormat.TURTLE)
    return measure(create_supply(store))


def plan(figures, query):
    return translate(PREFIX + query, figures).replace(f"<{EX}", ":").replace(">", "")


@pytest.mark.parametrize(
    "test",
    ["EXISTS { ?s :in :n2001 }", "(?v != 0 && EXISTS { ?s :in ?r . ?r :partOf+ :n251 FILTER(?r != :n2009) })"],
)
def test_exists_with_few_solutions_starts_the_join(figures, test):
    text = plan(figures, f"SELECT * {{ ?s :value ?v FILTER {test} }}")
    assert text.index(":in") < text.index(":value")


@pytest.mark.parametrize(
    "inner",
    [
        "FILTER EXISTS { ?s :value ?v }",
        "MINUS { ?s :value ?v }",
        "{ SELECT ?s (MAX(?v) AS ?max) { ?s :value ?v } GROUP BY ?s }",
        "OPTIONAL { SELECT DISTINCT ?s ?v { ?s :value ?v } }",
    ],
)
def test_large_inner_group_is_looked_up_for_few_rows(figures, inner):
    text = plan(figures, f"SELECT * {{ ?s :in :n2001 {inner} }}")
    assert text.index(":in") < text.index(":value")
    assert "MINUS" not in text  # which also marks each hash join


@pytest.mark.parametrize(
    "inner",
    [
        "MINUS { ?s :in ?r }",
        "{ SELECT ?s (COUNT(*) AS ?n) { ?s :in ?r } GROUP BY ?s HAVING(COUNT(*) > 1) }",
        "OPTIONAL { SELECT ?s (COUNT(*) AS ?n) { ?s :in ?r } GROUP BY ?s }",
    ],
)
def test_inner_group_is_evaluated_once_if_lookups_would_read_all_of_it(figures, inner):
    text = plan(figures, f"SELECT * {{ ?s :value ?v {inner} }}")
    assert "?s :in ?r" in text
    assert "LATERAL" not in text.replace("LATERAL { ?s :value", "")


def test_groups_that_having_keeps_start_the_join(figures):
    patterns = "?s :value ?v ; :in ?r . ?r :partOf ?a . ?a :partOf ?b . ?b :partOf ?c"
    groups = "SELECT ?s { ?s :value ?w ; :in ?room } GROUP BY ?s HAVING(SUM(?w) > 2990)"
    text = plan(figures, f"SELECT * {{ {patterns} {{ {groups} }} }}")
    assert text.index("HAVING") < text.index(":partOf")


def test_small_minus_is_evaluated_once_for_many_rows(figures):
    assert "MINUS" in plan(figures, "SELECT * { ?s :value ?v MINUS { ?s :in ?r . ?r :partOf+ :n251 } }")


@pytest.mark.parametrize(
    ("query", "search"),
    [
        ("ASK { :s1 :in ?r . ?r :partOf* :n0 }", "LATERAL { ?r ( :partOf * ) :n0"),
        ("SELECT * { ?s :in :n2001 ; (:in|:partOf)+ :n0 }", "LATERAL { ?s ( ( :in | :partOf ) + ) :n0"),
        ("ASK { :s1 :in ?r . :n0 :hasPart+ ?r }", "LATERAL { ?r ( ( ^ :hasPart ) + ) :n0"),
        ("SELECT * { ?s :in ?r . ?r :partOf+ :n251 }", "?r ( :partOf + ) :n251 . LATERAL { ?s :in ?r"),
        ("ASK { ?a :needs ?b . ?b :needs+ ?a }", "?a :needs ?b . LATERAL {"),
        ("SELECT * { ?a :needs ?b . ?b :needs+ ?c } LIMIT 10", "?a :needs ?b . LATERAL {"),
        ("SELECT DISTINCT ?c { ?a :needs ?b . ?b :needs+ ?c } LIMIT 1", "?a :needs ?b . LATERAL {"),
    ],
)
def test_path_is_searched_from_the_end_that_reaches_less(figures, query, search):
    assert search in plan(figures, query)


@pytest.mark.parametrize("pattern", [":a1 :needs+ ?b", "?a :needs* :a1"])
def test_single_search_needs_no_figures(pattern):
    figures = Mock(return_value=None)
    plan(figures, f"SELECT * {{ {pattern} }}")
    figures.assert_not_called()


def test_only_a_small_limit_replaces_one_large_search_with_many_small_ones(figures):
    query = "SELECT * { ?s :in ?r FILTER NOT EXISTS { ?r :partOf+ :n3 } } LIMIT "
    assert "NOT EXISTS" in plan(figures, query + "3")
    assert "NOT EXISTS" not in plan(figures, query + "30000")
