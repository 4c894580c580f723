"""Binding a list of values to one forced variable."""

from __future__ import annotations

import pyoxigraph as ox
import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.forced_bindings import bind
from triplewire.jsap.terms import UNDEF, ForcedBinding

DECLARED = {"v": ForcedBinding("uri"), "w": ForcedBinding("literal", 1)}
DATA = "INSERT DATA {<urn:a> <urn:p> 1, 2 . <urn:b> <urn:p> 3 . <urn:c> <urn:p> 4 . <urn:a> <urn:q> <urn:b>}"


def _bind_list(text, *values, w=None):
    return bind(text, DECLARED, {"v": list(values), "w": w}, {})


def _query_rows(text):
    """Evaluate a query on a small store, and return the values of its sorted rows."""
    store = ox.Store()
    store.update(DATA)
    return sorted(tuple(node.value if node else None for node in row) for row in store.query(text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT ?v ?o {?v <urn:p> ?o}", [("urn:a", "1"), ("urn:a", "2"), ("urn:b", "3")]),
        ("SELECT ?o WHERE {?v <urn:p> ?o} ORDER BY ?v", [("1",), ("2",), ("3",)]),
        ("SELECT ?v (COUNT(?o) AS ?n) {?v <urn:p> ?o} GROUP BY ?v", [("urn:a", "2"), ("urn:b", "1")]),
        ("SELECT ?o {OPTIONAL {?v <urn:p> ?o} FILTER BOUND(?v)}", [("1",), ("2",), ("3",)]),
        ("SELECT ?o {{SELECT ?o {?v <urn:p> ?o}}}", [("1",), ("2",), ("3",)]),
        ("SELECT ?o {SELECT ?o {?v <urn:p> ?o}}", [("1",), ("2",), ("3",)]),
        (
            "SELECT ?v ?n {{SELECT ?v (COUNT(*) AS ?n) {?v <urn:p> ?o} GROUP BY ?v}}",
            [("urn:a", "2"), ("urn:b", "1")],
        ),
        ("SELECT ?v ?x {{SELECT * {?v <urn:p> ?o}} ?v <urn:q> ?x}", [("urn:a", "urn:b"), ("urn:a", "urn:b")]),
        ("SELECT ?v ?o {SELECT ?v ?o {?v <urn:p> ?o}}", [("urn:a", "1"), ("urn:a", "2"), ("urn:b", "3")]),
        ("SELECT ?o {VALUES ?s {?v} ?s <urn:p> ?o}", [("1",), ("2",), ("3",)]),
        ("SELECT ?o {?x <urn:p> ?o} VALUES ?o {4}", [("4",)]),
    ],
)
def test_select_with_a_list_bound_to_a_variable_returns_rows_matching_any_element(text, expected):
    assert _query_rows(_bind_list(text, "urn:a", "urn:b")) == expected


def test_binding_a_list_inserts_a_values_block_at_the_start_of_the_where_clause():
    bound = _bind_list("SELECT ?v WHERE {?v ?p ?o} LIMIT 1", "urn:a", "<b>")
    assert bound == "SELECT ?v WHERE { VALUES ?v { <urn:a> <b> } ?v ?p ?o} LIMIT 1"


@pytest.mark.parametrize(
    "text",
    [
        "CONSTRUCT {?v <urn:r> ?o} WHERE {?v <urn:p> ?o}",
        "CONSTRUCT WHERE {?v <urn:p> ?o}",
        "DESCRIBE ?v",
        "DESCRIBE ?v {?v <urn:p> ?o}",
    ],
)
def test_construct_and_describe_return_triples_for_every_iri_in_a_bound_list(text):
    store = ox.Store()
    store.update(DATA)
    triples = list(store.query(_bind_list(text, "urn:a", "urn:b")))
    assert {triple.subject.value for triple in triples} == {"urn:a", "urn:b"}


def test_ask_is_true_only_if_some_element_of_the_bound_list_matches():
    store = ox.Store()
    store.update(DATA)
    assert store.query(_bind_list("ASK {?v <urn:p> 3}", "urn:a", "urn:b"))
    assert not store.query(_bind_list("ASK {?v <urn:p> 4}", "urn:a", "urn:b"))


def test_select_with_an_empty_list_bound_to_a_variable_returns_no_rows():
    assert _query_rows(_bind_list("SELECT ?v {?v <urn:p> ?o}")) == []


def test_select_with_a_one_iri_list_bound_to_its_subject_returns_only_rows_with_that_iri():
    assert _query_rows(_bind_list("SELECT ?v ?o {?v <urn:p> ?o}", "urn:c")) == [("urn:c", "4")]


def test_undef_in_a_list_matches_any_value():
    assert len(_query_rows(_bind_list("SELECT ?v {?v <urn:p> ?o}", UNDEF))) == 4


def test_lists_bound_to_two_variables_match_any_combination_of_their_elements():
    bound = _bind_list("SELECT ?v ?w {?v <urn:p> ?w}", "urn:a", "urn:b", w=[1, 3])
    assert _query_rows(bound) == [("urn:a", "1"), ("urn:b", "3")]
    assert _query_rows(_bind_list("SELECT ?v ?w {?v <urn:p> ?w}", "urn:a", "urn:b", w=3)) == [("urn:b", "3")]


def test_list_for_an_unused_variable_adds_no_values_block():
    assert _bind_list("SELECT * {?s ?p ?o}", "urn:a", "urn:b") == "SELECT * {?s ?p ?o}"


def test_list_in_an_update_pattern_is_rejected_but_allowed_in_values_data():
    with pytest.raises(ProfileError, match="v: an update takes one value at a time"):
        _bind_list("DELETE WHERE {?v ?p ?o}", "urn:a", "urn:b")
    store = ox.Store()
    store.update(DATA)
    store.update(_bind_list("DELETE {?s ?p ?o} WHERE {VALUES ?s {?v} ?s ?p ?o}", "urn:a", "urn:b"))
    assert {quad.subject.value for quad in store} == {"urn:c"}


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?v {?v <urn:q> ?x {SELECT ?o {?v <urn:p> ?o}}}",
        "SELECT * {{SELECT ?o {?v <urn:p> ?o}} {SELECT ?x {?v <urn:q> ?x}}}",
    ],
)
def test_list_is_rejected_if_a_subselect_hides_the_variable(text):
    """The subselect has a separate variable, so no VALUES block could keep both equal."""
    with pytest.raises(ProfileError, match="can take only one value"):
        _bind_list(text, "urn:a", "urn:b")


def test_blank_node_in_a_list_is_rejected():
    with pytest.raises(ProfileError, match="a blank node can't be one of several values"):
        bind("ASK {?v ?p ?o}", {"v": ForcedBinding("bnode")}, {"v": ["_:a", "_:b"]}, {})


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?v ?o {?v <urn:p> ?o}",
        "SELECT DISTINCT ?v {?v <urn:p> ?o}",
        "SELECT ?v (SUM(?o) AS ?n) {?v <urn:p> ?o} GROUP BY ?v HAVING (SUM(?o) > 2)",
        "SELECT ?o {{?v <urn:p> ?o} UNION {?v <urn:q> ?o}} ORDER BY ?v",
        "SELECT ?v ?o {?x <urn:p> ?o FILTER(?x = ?v)}",
        "SELECT ?v ?n {{SELECT ?v (COUNT(*) AS ?n) {?v <urn:p> ?o} GROUP BY ?v}}",
        "SELECT ?v ?x ?o {?v <urn:q> ?x OPTIONAL {?x <urn:p> ?o}}",
    ],
)
@pytest.mark.parametrize("value", ["urn:a", "urn:b", "urn:none"])
def test_single_value_and_one_element_list_give_the_same_rows(text, value):
    in_its_place = bind(text, DECLARED, {"v": value}, {})
    assert in_its_place != _bind_list(text, value)
    assert _query_rows(in_its_place) == _query_rows(_bind_list(text, value))
