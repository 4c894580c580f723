"""The query index finds every query that a write can affect, and few others."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad
from support.examples import examples
from support.plans import is_affected_by
from support.sparql_strategies import PROLOGUE, queries

from triplewire.broker.model import PossibleDatasetChanges, QuadDelta, QuadPattern, Query
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.query_index import AffectedQueryIndex

EX = "http://example.org/"
NODES = [NamedNode(f"{EX}{name}") for name in "abcpqrghs"] + [NamedNode(f"{EX}{number}") for number in range(3)]
quads = st.builds(
    Quad,
    st.sampled_from(NODES),
    st.sampled_from(NODES),
    st.sampled_from([*NODES, Literal("1"), Literal("x")]),
    st.none() | st.sampled_from(NODES),
)
graphs = st.frozensets(st.sampled_from(NODES), max_size=2)
deltas = st.builds(QuadDelta, st.frozensets(quads, max_size=3), st.frozensets(quads, max_size=3), graphs, graphs)


@pytest.mark.slow
@settings(max_examples=examples(200), deadline=None)
@given(st.lists(queries, min_size=1, max_size=8), deltas, st.data())
def test_index_finds_every_affected_query_and_no_removed_one(texts, delta, data):
    analyses = [analyze_query(Query(PROLOGUE + text)) for text in texts]
    index: AffectedQueryIndex[int] = AffectedQueryIndex()
    for key, analysis in enumerate(analyses):
        index.add(key, analysis)
    removed_keys = data.draw(st.sets(st.sampled_from(range(len(texts)))))
    for key in removed_keys:
        index.remove(key, analyses[key])
    expected = {
        key for key, analysis in enumerate(analyses) if key not in removed_keys and is_affected_by(analysis, delta)
    }
    found_keys = set(index.find_affected_queries(delta))
    assert expected <= found_keys <= set(range(len(texts))) - removed_keys
    for key in set(range(len(texts))) - removed_keys:
        index.remove(key, analyses[key])
    assert not index.find_affected_queries(delta)


@pytest.mark.slow
@settings(max_examples=examples(200), deadline=None)
@given(st.lists(queries, min_size=1, max_size=8), deltas, st.data())
def test_candidates_find_at_least_the_queries_of_the_exact_delta(texts, delta, data):
    index: AffectedQueryIndex[int] = AffectedQueryIndex()
    for key, text in enumerate(texts):
        index.add(key, analyze_query(Query(PROLOGUE + text)))
    masks = st.tuples(*[st.booleans()] * 4)
    patterns = set()
    for quad in (*delta.inserted, *delta.deleted):
        terms = (quad.subject, quad.predicate, quad.object, quad.graph_name)
        known = data.draw(masks)
        patterns.add(QuadPattern(*(term if is_known else None for term, is_known in zip(terms, known, strict=True))))
    candidates = PossibleDatasetChanges(frozenset(patterns), delta.created_graphs | delta.dropped_graphs)
    assert set(index.find_affected_queries(delta)) <= set(index.find_affected_queries(candidates))


def test_change_with_wildcards_finds_only_the_queries_that_match_its_known_terms():
    index: AffectedQueryIndex[str] = AffectedQueryIndex()
    for name in ("value", "room"):
        for sensor in range(3):
            index.add(f"{name} {sensor}", analyze_query(Query(f"SELECT * {{ <urn:{sensor}> <urn:{name}> ?o }}")))
    index.add("graphs", analyze_query(Query("SELECT ?g { GRAPH ?g {} }")))
    value = NamedNode("urn:value")
    any_sensor = PossibleDatasetChanges(frozenset({QuadPattern(None, value, None, DefaultGraph())}))
    assert list(index.find_affected_queries(any_sensor)) == ["value 0", "value 1", "value 2"]
    one = PossibleDatasetChanges(frozenset({QuadPattern(NamedNode("urn:1"), None, None, DefaultGraph())}))
    assert list(index.find_affected_queries(one)) == ["value 1", "room 1"]
    assert list(index.find_affected_queries(PossibleDatasetChanges(frozenset(), frozenset({NamedNode("urn:g")})))) == [
        "graphs"
    ]


def test_delta_affects_only_queries_with_matching_constants():
    index: AffectedQueryIndex[int] = AffectedQueryIndex()
    for key in range(100):
        index.add(key, analyze_query(Query(f"SELECT * {{ <urn:{key}> <urn:p> ?o . ?o <urn:q> ?x }}")))
    quad = Quad(NamedNode("urn:7"), NamedNode("urn:p"), Literal("1"))
    assert list(index.find_affected_queries(QuadDelta(frozenset({quad}), frozenset()))) == [7]
    other = Quad(NamedNode("urn:7"), NamedNode("urn:r"), Literal("1"))
    assert not index.find_affected_queries(QuadDelta(frozenset({other}), frozenset()))
    shared = Quad(NamedNode("urn:x"), NamedNode("urn:q"), Literal("1"))
    assert len(index.find_affected_queries(QuadDelta(frozenset(), frozenset({shared})))) == 100


def test_query_with_rand_is_affected_by_every_write():
    index: AffectedQueryIndex[str] = AffectedQueryIndex()
    index.add("any", analyze_query(Query("SELECT (RAND() AS ?t) { <urn:a> <urn:b> ?o }")))
    index.add("graphs", analyze_query(Query("SELECT ?g { GRAPH ?g {} }")))
    quad = Quad(NamedNode("urn:x"), NamedNode("urn:y"), Literal("1"))
    assert list(index.find_affected_queries(QuadDelta(frozenset({quad}), frozenset()))) == ["any"]
    created = QuadDelta(frozenset(), frozenset(), frozenset({NamedNode("urn:g")}))
    assert set(index.find_affected_queries(created)) == {"any", "graphs"}
