"""Reordering joins with LATERAL preserves the results, and starts from the bound variables."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Store
from support import query_strategies, sparql_strategies
from support.examples import examples
from support.stores import EX, PROLOGUE

from triplewire.broker.model import Query
from triplewire.broker.sparql.lookups.planner import rewrite_for_given_variables, rewrite_for_lookups
from triplewire.broker.sparql.lookups.rarest_constant import choose_candidates
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_query
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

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


def normal_spelling(text):
    return SparqlTextRewriter(parse_query(text)).text()


def ordered(text):
    """Return the query with its lookups, or the same text if nothing is rewritten."""
    parsed = parse_query(text)
    rewriter = SparqlTextRewriter(parsed)
    rewrite_for_lookups(parsed, rewriter, merges_graphs=False)
    rewritten = choose_candidates(rewriter.text())
    return rewritten if rewritten != SparqlTextRewriter(parsed).text() else text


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
        results = store.query(text)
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
def test_lookups_preserve_the_results(text, seed):
    reordered = ordered(text)
    if reordered != text and "LIMIT" not in text and is_deterministic(text):
        store = random_store(random.Random(seed))
        assert evaluate(store, reordered) == evaluate(store, text)


@RELAXED
@given(texts, seeds)
def test_restrictable_query_without_given_values_has_the_same_results(text, seed):
    draw = random.Random(seed)
    store = random_store(draw)
    plain = evaluate(store, text)
    if plain is None or "LIMIT" in text or "CONSTRUCT" in text:
        return
    names = [name for name in ("s", "v", "n", "o", "r") if draw.random() < 0.5]
    rewritten = rewrite_for_given_variables(parse_query(text), names)
    assert rewritten is None or evaluate(store, rewritten.sparql) == plain


@pytest.mark.parametrize(
    ("text", "found"),
    [
        (
            "SELECT ?s { ?s :p ?t FILTER NOT EXISTS { ?o :q ?u ; :p ?s FILTER(?u > ?t) } }",
            "SELECT ?s { ?s :p ?t FILTER NOT EXISTS {  ?o :p ?s . LATERAL { ?o :q ?u } FILTER(?u > ?t) } }",
        ),
        (
            "SELECT ?s { ?s :p ?t OPTIONAL { ?o :p ?s } FILTER(!BOUND(?o)) }",
            "SELECT ?s { ?s :p ?t  FILTER NOT EXISTS  { ?o :p ?s }   }",
        ),
        ("SELECT * { ?s :p ?t OPTIONAL { ?o :p ?s } FILTER(!BOUND(?o)) }", None),
        ("SELECT ?s { ?s :p ?t OPTIONAL { ?o :p ?s } FILTER(!BOUND(?o)) ?o :q ?t }", None),
        ("SELECT ?s { ?s :p ?t FILTER EXISTS { ?s :q ?u } }", None),
        ("SELECT ?s { ?s :p ?t FILTER EXISTS { ?s :p _:b . ?t :q _:b } OPTIONAL { ?s :r _:b } }", None),
        ("SELECT ?s { ?s :p ?t LATERAL { ?s :q ?u } FILTER EXISTS { ?s :q ?u ; :p ?t } }", None),
    ],
)
def test_exists_patterns_are_reordered_to_start_from_bound_variables_only_where_safe(text, found):
    assert ordered(PROLOGUE + text) == (PROLOGUE + text if found is None else normal_spelling(PROLOGUE + found))
