"""Incrementally maintained COUNT gives the same results as full evaluation."""

from __future__ import annotations

from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.accumulated_results import assert_changes_match_results
from support.examples import examples
from support.plans import find_label
from support.sparql_strategies import PROLOGUE

from triplewire.broker.config import SparqlConfig
from triplewire.spu.analysis.analysis import analyze_query

SPARQL = SparqlConfig()
ANALYSE = partial(analyze_query, base_iri=SPARQL.base_iri, prefixes=SPARQL.prefixes)
SHAPES = [
    "SELECT (COUNT(*) AS ?n) {{ ?m :to {who} }}",
    "SELECT (COUNT(?m) AS ?n) (COUNT( * ) AS ?all) {{ ?m :to {who} ; :text ?t }}",
    "SELECT ?w (COUNT(*) AS ?n) {{ ?m :to ?w }} GROUP BY ?w ORDER BY ?n",
    "SELECT ?w (COUNT(?t) AS ?n) {{ ?m :to ?w ; :text ?t . ?w :knows {who} }} GROUP BY ?w",
    "SELECT (COUNT(*) AS ?n) {{ ?m :to ?w OPTIONAL {{ ?m :text ?t }} }}",
    "SELECT (count(?m) as ?n) {{ {{ ?m :to ?w }} UNION {{ ?m :text ?t }} }}",
    "SELECT (COUNT(*) AS ?n) {{ GRAPH ?g {{ ?m :to ?w }} }}",
    "SELECT (COUNT(?t) AS ?n) {{ ?m :to ?w OPTIONAL {{ ?m :text ?t }} }}",
    "SELECT (COUNT(*) AS ?n) {{ ?m :to ?w }} GROUP BY ?w",
    "SELECT ?t (COUNT(*) AS ?n) {{ ?m :to ?w OPTIONAL {{ ?m :text ?t }} }} GROUP BY ?t",
    "SELECT (COUNT(*) AS ?n) {{ ?m :to ?w FILTER NOT EXISTS {{ ?m :text ?t }} }}",
    "SELECT (COUNT(?m) + 1 AS ?n) {{ ?m :to ?w }}",
    "SELECT ?w (COUNT(*) AS ?n) {{ ?m :to ?w }} GROUP BY ?w HAVING (COUNT(*) > 1)",
    "SELECT DISTINCT (COUNT(*) AS ?n) {{ ?m :to ?w }} GROUP BY ?m",
]
people = st.sampled_from(
    ["<http://example.org/a>", "<http://example.org/b>"]
)  # full IRIs, so that they become parameters
cases = st.builds(lambda shape, who: PROLOGUE + shape.format(who=who), st.sampled_from(SHAPES), people)
triples = st.one_of(
    st.builds(":m{} :to {}".format, st.integers(0, 4), people),
    st.builds(":m{} :text 'x{}'".format, st.integers(0, 4), st.integers(0, 2)),
    st.builds("{} :knows {}".format, people, people),
)
blocks = st.lists(triples, min_size=1, max_size=6).map(" . ".join)
changes = st.one_of(
    blocks.map("INSERT DATA {{ {} }}".format),
    blocks.map("INSERT DATA {{ GRAPH :g {{ {} }} }}".format),
    blocks.map("DELETE DATA {{ {} }}".format),
    st.just("DELETE WHERE { ?m :text ?t }"),
    people.map(lambda who: f"DELETE {{ ?m :to ?w }} INSERT {{ ?m :to {who} }} WHERE {{ ?m :to ?w }}"),
    st.just("DROP SILENT GRAPH :g"),
)


@pytest.mark.slow
@settings(max_examples=examples(250), deadline=None, suppress_health_check=list(HealthCheck))
@given(blocks, st.lists(cases, min_size=1, max_size=6), st.lists(changes, min_size=1, max_size=8))
def test_count_notifications_add_up_as_groups_appear_and_disappear(data, texts, updates):
    assert_changes_match_results(ANALYSE, data, texts, updates)


@pytest.mark.parametrize("shape", SHAPES)
def test_plain_count_query_is_maintained_by_incremental_counting(shape):
    assert find_label(shape.format(who="<urn:a>")) == "counted"
