"""The descriptions of how queries are evaluated, as `/explain` shows them."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.plans import find_label
from support.requirements import JSAP_DATA
from support.stores import PROLOGUE

from triplewire.broker.model import Query
from triplewire.jsap import Profile
from triplewire.jsap.check_entries import make_sample_binding_values
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import explain_query

EXPECTED_EXPLANATIONS = Path(__file__).with_name("explanations.txt")
PROFILES = ("chat", "explorer", "irrigation", "notifications", "qudt.org", "sepatest", "wikidata.federation")


def describe(text):
    return explain_query(Query(PROLOGUE + text), analyze_query).followed


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("SELECT * { ?s :p ?o }", "one pattern"),
        ("SELECT * { ?s :p ?o ; :q ?x }", "joined from the changed quads"),
        ("ASK { ?s :p ?o ; :q ?x }", "joined from the changed quads"),
        (
            "SELECT * { ?s :p ?o OPTIONAL { ?s :q ?x } }",
            "joined from the changed quads",
        ),
        (
            "SELECT ?s (AVG(?o) AS ?a) { ?s :p ?o } GROUP BY ?s",
            "one pattern; totals are kept for each group",
        ),
        (
            "SELECT (SUM(?o) AS ?a) { ?s :p ?o }",
            "one pattern; totals are kept",
        ),
        (
            "SELECT * { ?s :p ?o { SELECT ?s (MAX(?x) AS ?m) { ?s :q ?x } GROUP BY ?s } }",
            "joined from the changed quads; totals are kept for each group",
        ),
        (
            "SELECT ?s { ?s :p ?t FILTER(?t < NOW()) }",
            "one pattern; changes with time when NOW() is ?t",
        ),
        (
            "SELECT ?s { ?s :p ?t FILTER(?t < NOW() || ?s = :a) }",
            "one pattern; changes with time",
        ),
        ("CONSTRUCT { ?s :r ?o } { ?s :p ?o }", "one pattern; the solutions of each triple are counted"),
        ("SELECT * { ?s :p ?o } LIMIT 3", "one pattern; the chosen rows are kept"),
        ("SELECT (SAMPLE(?o) AS ?x) { ?s :p ?o } GROUP BY ?s", "one pattern; the values are kept for each group"),
        ("SELECT * { { SELECT * { ?s :p ?o } ORDER BY ?o } } LIMIT 3", "full: LIMIT or OFFSET"),
        (
            "SELECT * { { ?s :p ?o } UNION { ?x :q ?y } }",
            "joined from the changed quads",
        ),
        (
            "SELECT * { ?s :p <urn:x> }",
            "one pattern; shared by queries that differ only in <urn:x>",
        ),
        (
            "SELECT * { ?s :p ?o FILTER(?o > 3) }",
            'one pattern; shared by queries that differ only in "3"',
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
            yield f"{name} {query_id.rpartition('/')[2]}: {explain_query(query, analyze_query).followed}"


@pytest.mark.slow
@pytest.mark.needs_data("jsap")
def test_explanations_of_sepa_application_queries_match_the_recorded_file():
    assert EXPECTED_EXPLANATIONS.read_text(encoding="utf-8").splitlines() == list(explain_profiles(JSAP_DATA))


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("SELECT * { ?s :p ?o ; :q ?x }", "joined"),
        ("ASK { ?s :p 'x' }", "counted"),
        ("SELECT * { ?s :p ?o OPTIONAL { ?s :q ?x } }", "keyed"),
        ("SELECT (COUNT(*) AS ?n) { ?s :p ?o }", "counted"),
        ("SELECT ?s (MIN(?o) AS ?least) { ?s :p ?o } GROUP BY ?s", "grouped"),
        ("CONSTRUCT { ?s :r ?o } WHERE { ?s :p ?o }", "constructed"),
        ("SELECT (RAND() AS ?r) { ?s :p ?o }", "whole"),
    ],
)
def test_each_kind_of_query_is_labeled_with_the_name_of_its_evaluation_strategy(text, word):
    assert find_label(text) == word


def test_explanation_shows_the_plan_with_the_names_and_constants_of_the_query():
    text = """SELECT ?room (MAX(?value) AS ?most) {
        ?sensor <urn:in> ?room ; <urn:v> ?value . ?room <urn:partOf>+ <urn:hall>
        FILTER(?value > ?room) FILTER NOT EXISTS { ?sensor <urn:off> "yes" }
    } GROUP BY ?room"""
    plan = [line.strip() for line in explain_query(Query(text), analyze_query).plan]
    assert plan[0].startswith("operator 1")
    assert {
        "?sensor <urn:in> ?room",
        "?sensor <urn:v> ?value",
        "?room <urn:partOf>+ <urn:hall>",
        "if (?value > ?room)",
        '?sensor <urn:off> "yes"',
    } <= set(plan)
    assert plan[-1].endswith("in operator 1")


def test_fully_evaluated_query_has_no_plan():
    assert explain_query(Query("SELECT (RAND() AS ?r) { ?s ?p ?o }"), analyze_query).plan == ()
