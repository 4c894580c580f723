"""Classification of variables by their syntactic role and scope."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.jsap.variable_scan import VariableRole, scan_variables


def _roles_of(text, name="v"):
    return [use.role for use in scan_variables(text).variable_uses if use.name == name]


@pytest.mark.parametrize(
    ("text", "places"),
    [
        ("SELECT ?v { ?v ?p ?o }", [VariableRole.PROJECTED, VariableRole.ORDINARY_TERM]),
        ("SELECT DISTINCT $v FROM ?v { }", [VariableRole.PROJECTED, VariableRole.ORDINARY_TERM]),
        ("select reduced ?v where { }", [VariableRole.PROJECTED]),
        ("SELECT (COUNT(?v) AS ?n) ?v { }", [VariableRole.ORDINARY_TERM, VariableRole.PROJECTED]),
        ("SELECT (1 AS ?v) { BIND(2 AS ?v) }", [VariableRole.AS_OR_VALUES_TARGET, VariableRole.AS_OR_VALUES_TARGET]),
        (
            "SELECT * { } GROUP BY ?v (STR(?v)) HAVING (?v > 1)",
            [VariableRole.GROUP_OR_ORDER_KEY, VariableRole.ORDINARY_TERM, VariableRole.ORDINARY_TERM],
        ),
        (
            "SELECT * { } GROUP BY (1 AS ?v) ORDER BY ?v DESC(?v) ?v LIMIT 1",
            [
                VariableRole.AS_OR_VALUES_TARGET,
                VariableRole.GROUP_OR_ORDER_KEY,
                VariableRole.ORDINARY_TERM,
                VariableRole.GROUP_OR_ORDER_KEY,
            ],
        ),
        ("SELECT * { } ORDER BY EXISTS { ?v ?p ?o } ?v", [VariableRole.ORDINARY_TERM, VariableRole.GROUP_OR_ORDER_KEY]),
        ("SELECT * { FILTER(!BOUND(?v) && bound ( ?v )) }", [VariableRole.BOUND_ARGUMENT, VariableRole.BOUND_ARGUMENT]),
        ("SELECT * { FILTER(STR(?v) = 'BOUND(?v)') } # ?v", [VariableRole.ORDINARY_TERM]),
        (
            "SELECT * { VALUES ?v { ?v UNDEF } ?v ?p ?o }",
            [VariableRole.AS_OR_VALUES_TARGET, VariableRole.IN_VALUES_DATA, VariableRole.ORDINARY_TERM],
        ),
        (
            "SELECT * { VALUES (?x ?v) { (?v 1) } } VALUES ?v { }",
            [VariableRole.AS_OR_VALUES_TARGET, VariableRole.IN_VALUES_DATA, VariableRole.AS_OR_VALUES_TARGET],
        ),
        (
            "SELECT * { { SELECT ?v { ?v ?p ?o } GROUP BY ?v } ?v ?p ?o }",
            [
                VariableRole.PROJECTED,
                VariableRole.ORDINARY_TERM,
                VariableRole.GROUP_OR_ORDER_KEY,
                VariableRole.ORDINARY_TERM,
            ],
        ),
        (
            "INSERT { ?v ?p ?o } WHERE { GRAPH ?v { ?vv ?p 'v' } }",
            [VariableRole.ORDINARY_TERM, VariableRole.ORDINARY_TERM],
        ),
        ("DESCRIBE ?v", [VariableRole.ORDINARY_TERM]),
        (
            "SELECT * { } ORDER BY ?v LIMIT ?v offset ?v",
            [VariableRole.GROUP_OR_ORDER_KEY, VariableRole.LIMIT_OR_OFFSET, VariableRole.LIMIT_OR_OFFSET],
        ),
        (
            "ASK { FILTER(?v IN (?v, STR(?v), ?v + 1, IF(1, ?v, 2), ?v) && 1 not in (?v)) }",
            [
                VariableRole.ORDINARY_TERM,
                VariableRole.IN_LIST,
                VariableRole.ORDINARY_TERM,
                VariableRole.ORDINARY_TERM,
                VariableRole.ORDINARY_TERM,
                VariableRole.IN_LIST,
                VariableRole.NOT_IN_LIST,
            ],
        ),
        ("CONSTRUCT { ?v ?p ?o } WHERE { ?v ?p ?o }", [VariableRole.ORDINARY_TERM, VariableRole.ORDINARY_TERM]),
        ("DROP GRAPH ?v ; WITH ?v DELETE { } USING ?v WHERE { }", [VariableRole.ORDINARY_TERM] * 3),
    ],
)
def test_each_variable_occurrence_is_classified_by_role_such_as_projection_or_sort_key(text, places):
    assert _roles_of(text) == places


def test_each_subselect_has_its_own_scope():
    text = "SELECT ?a { { SELECT ?b (COUNT(*) AS ?n) { ?b ?p ?o } GROUP BY ?b } { SELECT * { ?c ?p ?o } } }"
    outer, grouped, all_ = scan_variables(text).scopes
    assert (outer.query_form, outer.brace_depth, outer.projected_variables, outer.projects_expressions) == (
        "SELECT",
        0,
        ["a"],
        False,
    )
    assert (grouped.brace_depth, grouped.projected_variables, grouped.projects_expressions) == (
        2,
        ["b"],
        True,
    )
    assert (all_.projects_all, all_.projected_variables) == (True, [])
    assert {use.name: use.scope_index for use in scan_variables(text).variable_uses} == {
        "a": 0,
        "b": 1,
        "n": 1,
        "p": 2,
        "o": 2,
        "c": 2,
    }


@pytest.mark.parametrize(
    ("text", "group"),
    [
        ("SELECT * { a }", "a"),
        ("ASK WHERE { a { b } }", "a { b }"),
        ("CONSTRUCT { t } FROM <g> WHERE { a }", "a"),
        ("CONSTRUCT WHERE { a }", "a"),
        ("DESCRIBE ?x { a }", "a"),
        ("DESCRIBE <x>", None),
        ("INSERT { a } WHERE { b }", None),
        ("SELECT * { } VALUES ?x { 1 }", ""),
    ],
)
def test_scan_locates_the_braces_of_the_where_clause_in_queries_that_have_one(text, group):
    reading = scan_variables(text)
    scope = reading.scopes[0]
    if group is None:
        assert scope.where_opening_token_index is None
    else:
        opening, closing = (
            reading.tokens[scope.where_opening_token_index],
            reading.tokens[scope.where_closing_token_index],
        )
        assert text[opening.end_offset : closing.start_offset].strip() == group


def test_scan_locates_the_construct_template_and_finds_none_in_construct_where():
    assert scan_variables("CONSTRUCT { ?s ?p ?o } { ?s ?p ?o }").scopes[0].construct_template_token_index == 1
    assert scan_variables("CONSTRUCT WHERE { ?s ?p ?o }").scopes[0].construct_template_token_index is None


@given(
    st.text()
    | st.lists(
        st.sampled_from(["SELECT", "?v", "{", "}", "(", ")", "AS", "VALUES", "GROUP", "BY", "ORDER", "FROM", ",", "*"])
    ).map(" ".join)
)
def test_scan_finds_all_variables_in_arbitrary_text(text):
    reading = scan_variables(text)
    assert [reading.tokens[use.token_index].text[1:] for use in reading.variable_uses] == [
        token.text[1:] for token in reading.tokens if token.kind == "variable"
    ]
