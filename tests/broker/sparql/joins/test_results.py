"""Every plan gives the results of the unplanned query. Random figures make the planner try all of them."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Store
from support import query_strategies, sparql_strategies
from support.examples import examples
from support.join_plans import invent, translate, translate_without_plan
from support.stores import EX

from triplewire.broker.model import Query
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

pytestmark = pytest.mark.slow

RELAXED = settings(max_examples=examples(1500), deadline=None, suppress_health_check=list(HealthCheck))
EXISTING = (
    "FILTER NOT EXISTS {{ {} }}",
    "FILTER EXISTS {{ {} }}",
    "BIND(EXISTS {{ {} }} AS ?there)",
    "OPTIONAL {{ ?s :next ?n FILTER NOT EXISTS {{ {} }} }}",
    "MINUS {{ ?s :value ?w FILTER EXISTS {{ {} }} }}",
)
inner = query_strategies.patterns(1)
existing = st.builds(
    lambda outer, form, pattern: f"SELECT * {{ {outer} {form.format(pattern)} }}",
    query_strategies.basics,
    st.sampled_from(EXISTING),
    st.one_of(inner, st.lists(query_strategies.basics, min_size=2, max_size=3).map(" . ".join)),
)


# What has no such thing; in some of these the OPTIONAL has to stay, as others name what it binds.
absent = st.builds(
    "SELECT {} {{ {} {} OPTIONAL {{ {} {} }} {} FILTER(!BOUND({})) {} }}".format,
    st.sampled_from(["?s ?v", "?s ?v", "?s ?v", "?s ?a", "*", "(COUNT(*) AS ?all)"]),
    query_strategies.basics,
    st.sampled_from(["", "", "FILTER(?v > 1)", "BIND(1 AS ?a)"]),
    st.sampled_from(
        [
            "?a :next ?s",
            "?a :value ?v",
            "?s :next ?a . ?a :value ?b",
            "?s :next ?a ; :value ?b",
            ":a :next ?a",
        ]
    ),
    st.sampled_from(["", "FILTER(?b > ?v)", "FILTER(?v > 1)", "OPTIONAL { ?s :in ?b }"]),
    st.sampled_from(["", "", "", "?s :in ?b .", "OPTIONAL { ?s :in ?a }", "FILTER(?s != :a)"]),
    st.sampled_from(["?a", "?a", "?b", "?s"]),
    st.sampled_from(["", "", "?s :next ?n"]),
)


def is_deterministic(text):
    """Return whether a query gives the same results twice, unlike a template that creates blank nodes."""
    return StableBlankNodeConstruct.from_query(Query(text)) is None


texts = st.one_of(
    existing.map(query_strategies.PROLOGUE.__add__),
    absent.map(query_strategies.PROLOGUE.__add__),
    query_strategies.queries.map(lambda query: query.sparql),
    query_strategies.aggregates.map(lambda query: query.sparql),
    sparql_strategies.queries,
)
seeds = st.integers(0, 2**32)


def all_candidate_quads():
    """Return quads that the generated queries can match."""
    store = Store()
    store.update(f"{query_strategies.PROLOGUE} INSERT DATA {{ {query_strategies.FULL} }}")
    nodes = [NamedNode(EX + name) for name in ("a", "b", "c", "kitchen")] + [BlankNode("m")]
    ends = [*nodes, Literal(1), Literal(2), Literal("x")]
    graphs = [DefaultGraph(), DefaultGraph(), NamedNode(f"{EX}g")]
    names = ("next", "in", "value", "p", "q", "r")
    return [
        *(list(store) * 4),
        *(Quad(s, NamedNode(EX + p), o, g) for s in nodes for p in names for o in ends for g in graphs),
    ]


EVERYTHING = all_candidate_quads()


def evaluate(store, text):
    """Return the rows of a query regardless of column order, or None if Oxigraph rejects the query."""
    try:
        results = run_translated_query(store, text)
        if hasattr(results, "variables"):
            names = sorted(results.variables, key=str)
            return names, Counter(tuple(row[name] for name in names) for row in results)
        return bool(results) if not hasattr(results, "__iter__") else Counter(results)
    except (SyntaxError, RuntimeError, ValueError):
        return None


def random_store(draw):
    """Draw a store with a subset of the candidate quads."""
    store = Store()
    store.extend(draw.sample(EVERYTHING, draw.choice([5, 20, 60, 150])))
    return store


@RELAXED
@given(texts, seeds)
def test_plans_preserve_the_results(text, seed):
    if "LIMIT" in text or not is_deterministic(text):
        return
    draw = random.Random(seed)
    store = random_store(draw)
    expected = evaluate(store, translate_without_plan(text))
    for find_figures in (None, invent(draw), invent(draw)):
        assert evaluate(store, translate(text, find_figures)) == expected


@RELAXED
@given(texts, seeds)
def test_plan_for_given_variables_has_the_same_results_without_their_values(text, seed):
    draw = random.Random(seed)
    store = random_store(draw)
    expected = evaluate(store, translate_without_plan(text))
    if expected is None or "LIMIT" in text or "CONSTRUCT" in text:
        return
    names = frozenset(name for name in ("s", "v", "n", "o", "r") if draw.random() < 0.5)
    for find_figures in (None, invent(draw)):
        assert evaluate(store, translate(text, find_figures, given=names)) == expected
