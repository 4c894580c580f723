"""The descriptions of how queries are evaluated, as `/explain` shows them."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.requirements import JSAP_DATA
from support.stores import PROLOGUE

from triplewire.broker.model import Query
from triplewire.jsap import Profile
from triplewire.jsap.check_entries import make_sample_binding_values
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import describe_evaluation
from triplewire.spu.units.choice import choose_spu
from triplewire.spu.units.naive import NaiveSpu

EXPECTED_EXPLANATIONS = Path(__file__).with_name("explanations.txt")
PROFILES = ("chat", "explorer", "irrigation", "notifications", "qudt.org", "sepatest", "wikidata.federation")


def describe(text):
    return describe_evaluation(analyze_query(Query(PROLOGUE + text)), analyze_query)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("SELECT * { ?s :p ?o }", "one pattern, no query needed"),
        ("SELECT * { ?s :p ?o ; :q ?x }", "joined from the change outwards, no query needed"),
        ("ASK { ?s :p ?o ; :q ?x }", "joined from the change outwards, no query needed"),
        (
            "SELECT * { ?s :p ?o OPTIONAL { ?s :q ?x } }",
            "evaluated per changed ?o ?s; evaluated per changed ?s",
        ),
        (
            "SELECT ?s (AVG(?o) AS ?a) { ?s :p ?o } GROUP BY ?s",
            "aggregates per ?s are updated from the changed solutions: one pattern",
        ),
        (
            "SELECT (SUM(?o) AS ?a) { ?s :p ?o }",
            "aggregates are updated from the changed solutions: one pattern",
        ),
        (
            "SELECT * { ?s :p ?o { SELECT ?s (MAX(?x) AS ?m) { ?s :q ?x } GROUP BY ?s } }",
            "rows are stored by ?s",
        ),
        (
            "SELECT ?s { ?s :p ?t FILTER(?t < NOW()) }",
            "one pattern, no query needed; changes with time when NOW() is ?t",
        ),
        (
            "SELECT ?s { ?s :p ?t FILTER(?t < NOW() || ?s = :a) }",
            "evaluated per changed ?s ?t; changes with time",
        ),
        ("CONSTRUCT { ?s :r ?o } { ?s :p ?o }", "the CONSTRUCT template is filled"),
        ("SELECT * { ?s :p ?o } LIMIT 3", "full: LIMIT or OFFSET"),
        (
            "SELECT * { { ?s :p ?o } UNION { ?x :q ?y } }",
            "full: all rows are evaluated after a change of any quad with predicate",
        ),
        (
            "SELECT * { ?s :p <urn:x> }",
            "one pattern, no query needed; shared by queries that differ only in <urn:x>",
        ),
        (
            "SELECT * { ?s :p ?o FILTER(?o > 3) }",
            "one pattern, no query needed; shared by queries that differ only in ?o > ",
        ),
        ("SELECT nonsense", "full: not understood"),
    ],
)
def test_query_explanation_names_the_evaluation_method_or_the_reason_for_full_evaluation(text, words):
    assert describe(text).startswith(words)


def explain_profiles(folder):
    for name in PROFILES:
        profile = Profile.load(folder / f"{name}.jsap")
        for query_id, entry in profile.queries.items():
            query = profile.query(query_id, make_sample_binding_values(entry, profile.namespaces))
            yield f"{name} {query_id.rpartition('/')[2]}: {describe_evaluation(analyze_query(query), analyze_query)}"


@pytest.mark.needs_data("jsap")
def test_explanations_of_sepa_application_queries_match_the_recorded_file():
    assert EXPECTED_EXPLANATIONS.read_text(encoding="utf-8").splitlines() == list(explain_profiles(JSAP_DATA))


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("SELECT * { ?s :p ?o ; :q ?x }", "joined"),
        ("ASK { ?s :p 'x' }", "joined"),
        ("SELECT * { ?s :p ?o OPTIONAL { ?s :q ?x } }", "keyed"),
        ("SELECT (COUNT(*) AS ?n) { ?s :p ?o }", "counted"),
        ("SELECT ?s (MIN(?o) AS ?least) { ?s :p ?o } GROUP BY ?s", "grouped"),
        ("CONSTRUCT { ?s :r ?o } WHERE { ?s :p ?o }", "constructed"),
        ("SELECT * { ?s :p ?o } LIMIT 1", "whole"),
    ],
)
def test_each_kind_of_query_is_labeled_with_the_name_of_its_evaluation_strategy(text, word):
    analysis = analyze_query(Query(PROLOGUE + text))
    choice = choose_spu(analysis, analyze_query, 1000)
    unit = choice.spu if choice is not None else NaiveSpu(analysis.query)
    assert unit.evaluation_strategy.value == word
