"""Classification of variables by their syntactic role and scope."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.jsap.variable_scan import VariableRole, scan_variables


def _roles_of(text, name="v"):
    return [use.role for use in scan_variables(text).uses if use.name == name]


@pytest.mark.parametrize(
    ("text", "places"),
    [
        ("SELECT ?v { ?v ?p ?o }", [VariableRole.PROJECTED, VariableRole.TERM]),
        ("SELECT DISTINCT $v FROM ?v { }", [VariableRole.PROJECTED, VariableRole.TERM]),
        ("select reduced ?v where { }", [VariableRole.PROJECTED]),
        ("SELECT (COUNT(?v) AS ?n) ?v { }", [VariableRole.TERM, VariableRole.PROJECTED]),
        ("SELECT (1 AS ?v) { BIND(2 AS ?v) }", [VariableRole.ASSIGNED, VariableRole.ASSIGNED]),
        ("SELECT * { } GROUP BY ?v (STR(?v)) HAVING (?v > 1)", [VariableRole.CONDITION, VariableRole.TERM, VariableRole.TERM]),
        ("SELECT * { } GROUP BY (1 AS ?v) ORDER BY ?v DESC(?v) ?v LIMIT 1", [
            VariableRole.ASSIGNED, VariableRole.CONDITION, VariableRole.TERM, VariableRole.CONDITION]),
        ("SELECT * { } ORDER BY EXISTS { ?v ?p ?o } ?v", [VariableRole.TERM, VariableRole.CONDITION]),
        ("SELECT * { FILTER(!BOUND(?v) && bound ( ?v )) }", [VariableRole.BOUND, VariableRole.BOUND]),
        ("SELECT * { FILTER(STR(?v) = 'BOUND(?v)') } # ?v", [VariableRole.TERM]),
        ("SELECT * { VALUES ?v { ?v UNDEF } ?v ?p ?o }", [VariableRole.ASSIGNED, VariableRole.DATA, VariableRole.TERM]),
        ("SELECT * { VALUES (?x ?v) { (?v 1) } } VALUES ?v { }", [VariableRole.ASSIGNED, VariableRole.DATA, VariableRole.ASSIGNED]),
        ("SELECT * { { SELECT ?v { ?v ?p ?o } GROUP BY ?v } ?v ?p ?o }", [
            VariableRole.PROJECTED, VariableRole.TERM, VariableRole.CONDITION, VariableRole.TERM]),
        ("INSERT { ?v ?p ?o } WHERE { GRAPH ?v { ?vv ?p 'v' } }", [VariableRole.TERM, VariableRole.TERM]),
        ("DESCRIBE ?v", [VariableRole.TERM]),
        ("SELECT * { } ORDER BY ?v LIMIT ?v offset ?v", [VariableRole.CONDITION, VariableRole.COUNT, VariableRole.COUNT]),
        ("ASK { FILTER(?v IN (?v, STR(?v), ?v + 1, IF(1, ?v, 2), ?v) && 1 not in (?v)) }", [
            VariableRole.TERM, VariableRole.IN_LIST, VariableRole.TERM, VariableRole.TERM, VariableRole.TERM, VariableRole.IN_LIST, VariableRole.NOT_IN_LIST]),
        ("CONSTRUCT { ?v ?p ?o } WHERE { ?v ?p ?o }", [VariableRole.TERM, VariableRole.TERM]),
        ("DROP GRAPH ?v ; WITH ?v DELETE { } USING ?v WHERE { }", [VariableRole.TERM] * 3),
    ],
)  # fmt: skip
def test_each_variable_use_gets_its_syntactic_role(text, places):
    assert _roles_of(text) == places


def test_each_subselect_has_its_own_scope():
    text = "SELECT ?a { { SELECT ?b (COUNT(*) AS ?n) { ?b ?p ?o } GROUP BY ?b } { SELECT * { ?c ?p ?o } } }"
    outer, grouped, all_ = scan_variables(text).scopes
    assert (outer.query_form, outer.depth, outer.projected, outer.projects_expressions) == (
        "SELECT",
        0,
        ["a"],
        False,
    )
    assert (grouped.depth, grouped.projected, grouped.projects_expressions) == (2, ["b"], True)
    assert (all_.projects_all, all_.projected) == (True, [])
    assert {use.name: use.scope_index for use in scan_variables(text).uses} == {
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
def test_scope_records_the_braces_of_its_where_group(text, group):
    reading = scan_variables(text)
    scope = reading.scopes[0]
    if group is None:
        assert scope.opening_brace is None
    else:
        opening, closing = reading.tokens[scope.opening_brace], reading.tokens[scope.closing_brace]
        assert text[opening.end : closing.start].strip() == group


def test_construct_template_is_recorded_except_in_the_short_form():
    assert scan_variables("CONSTRUCT { ?s ?p ?o } { ?s ?p ?o }").scopes[0].template_brace == 1
    assert scan_variables("CONSTRUCT WHERE { ?s ?p ?o }").scopes[0].template_brace is None


@given(
    st.text()
    | st.lists(
        st.sampled_from(
            ["SELECT", "?v", "{", "}", "(", ")", "AS", "VALUES", "GROUP", "BY", "ORDER", "FROM", ",", "*"]
        )
    ).map(" ".join)
)
def test_scan_finds_all_variables_in_arbitrary_text(text):
    reading = scan_variables(text)
    assert [reading.tokens[use.token_index].text[1:] for use in reading.uses] == [
        token.text[1:] for token in reading.tokens if token.kind == "variable"
    ]
