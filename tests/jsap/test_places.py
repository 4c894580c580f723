"""Classification of variables by their syntactic role and scope."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.jsap.places import Place, read


def _roles_of(text, name="v"):
    return [use.place for use in read(text).uses if use.name == name]


@pytest.mark.parametrize(
    ("text", "places"),
    [
        ("SELECT ?v { ?v ?p ?o }", [Place.PROJECTED, Place.TERM]),
        ("SELECT DISTINCT $v FROM ?v { }", [Place.PROJECTED, Place.TERM]),
        ("select reduced ?v where { }", [Place.PROJECTED]),
        ("SELECT (COUNT(?v) AS ?n) ?v { }", [Place.TERM, Place.PROJECTED]),
        ("SELECT (1 AS ?v) { BIND(2 AS ?v) }", [Place.ASSIGNED, Place.ASSIGNED]),
        ("SELECT * { } GROUP BY ?v (STR(?v)) HAVING (?v > 1)", [Place.CONDITION, Place.TERM, Place.TERM]),
        ("SELECT * { } GROUP BY (1 AS ?v) ORDER BY ?v DESC(?v) ?v LIMIT 1", [
            Place.ASSIGNED, Place.CONDITION, Place.TERM, Place.CONDITION]),
        ("SELECT * { } ORDER BY EXISTS { ?v ?p ?o } ?v", [Place.TERM, Place.CONDITION]),
        ("SELECT * { FILTER(!BOUND(?v) && bound ( ?v )) }", [Place.BOUND, Place.BOUND]),
        ("SELECT * { FILTER(STR(?v) = 'BOUND(?v)') } # ?v", [Place.TERM]),
        ("SELECT * { VALUES ?v { ?v UNDEF } ?v ?p ?o }", [Place.ASSIGNED, Place.DATA, Place.TERM]),
        ("SELECT * { VALUES (?x ?v) { (?v 1) } } VALUES ?v { }", [Place.ASSIGNED, Place.DATA, Place.ASSIGNED]),
        ("SELECT * { { SELECT ?v { ?v ?p ?o } GROUP BY ?v } ?v ?p ?o }", [
            Place.PROJECTED, Place.TERM, Place.CONDITION, Place.TERM]),
        ("INSERT { ?v ?p ?o } WHERE { GRAPH ?v { ?vv ?p 'v' } }", [Place.TERM, Place.TERM]),
        ("DESCRIBE ?v", [Place.TERM]),
        ("SELECT * { } ORDER BY ?v LIMIT ?v offset ?v", [Place.CONDITION, Place.COUNT, Place.COUNT]),
        ("ASK { FILTER(?v IN (?v, STR(?v), ?v + 1, IF(1, ?v, 2), ?v) && 1 not in (?v)) }", [
            Place.TERM, Place.IN_LIST, Place.TERM, Place.TERM, Place.TERM, Place.IN_LIST, Place.NOT_IN_LIST]),
        ("CONSTRUCT { ?v ?p ?o } WHERE { ?v ?p ?o }", [Place.TERM, Place.TERM]),
        ("DROP GRAPH ?v ; WITH ?v DELETE { } USING ?v WHERE { }", [Place.TERM] * 3),
    ],
)  # fmt: skip
def test_each_variable_use_gets_its_syntactic_role(text, places):
    assert _roles_of(text) == places


def test_each_subselect_has_its_own_scope():
    text = "SELECT ?a { { SELECT ?b (COUNT(*) AS ?n) { ?b ?p ?o } GROUP BY ?b } { SELECT * { ?c ?p ?o } } }"
    outer, grouped, all_ = read(text).scopes
    assert (outer.form, outer.depth, outer.projected, outer.projects_expressions) == (
        "SELECT",
        0,
        ["a"],
        False,
    )
    assert (grouped.depth, grouped.projected, grouped.projects_expressions) == (2, ["b"], True)
    assert (all_.projects_all, all_.projected) == (True, [])
    assert {use.name: use.scope for use in read(text).uses} == {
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
    reading = read(text)
    scope = reading.scopes[0]
    if group is None:
        assert scope.opening is None
    else:
        opening, closing = reading.tokens[scope.opening], reading.tokens[scope.closing]
        assert text[opening.end : closing.start].strip() == group


def test_construct_template_is_recorded_except_in_the_short_form():
    assert read("CONSTRUCT { ?s ?p ?o } { ?s ?p ?o }").scopes[0].template == 1
    assert read("CONSTRUCT WHERE { ?s ?p ?o }").scopes[0].template is None


@given(
    st.text()
    | st.lists(
        st.sampled_from(
            ["SELECT", "?v", "{", "}", "(", ")", "AS", "VALUES", "GROUP", "BY", "ORDER", "FROM", ",", "*"]
        )
    ).map(" ".join)
)
def test_scan_finds_all_variables_in_arbitrary_text(text):
    reading = read(text)
    assert [reading.tokens[use.at].text[1:] for use in reading.uses] == [
        token.text[1:] for token in reading.tokens if token.kind == "variable"
    ]
