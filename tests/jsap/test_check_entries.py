"""Validation of the forced bindings, prefixes and syntax of queries and updates."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.syntax_errors import key_phrase

from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.values.namespaces import STANDARD_PREFIXES
from triplewire.jsap.check_entries import check_query_or_update, map_offset_to_unedited_text
from triplewire.jsap.entries import read_query_or_update

NAMESPACES = {**STANDARD_PREFIXES, "ex": "http://example.org/#"}


def _problems(sparql, bindings=None, *, is_update=False):
    parsed_entry = read_query_or_update("E", {"sparql": sparql, "forcedBindings": bindings or {}}, "E")
    return [
        key_phrase(str(problem)) for problem in check_query_or_update(parsed_entry, NAMESPACES, is_update=is_update)
    ]


@pytest.mark.parametrize(
    ("binding", "expected"),
    [
        ({"type": "uri"}, []),
        ({"type": "bnode"}, []),
        ({"type": "literal"}, []),
        ({"type": "literal", "language": "en"}, []),
        ({"type": "literal", "datatype": "xsd:dateTime"}, []),
        ({"type": "literal", "datatype": "ex:own", "value": "x"}, []),
        ({"type": "literal", "datatype": "xsd:decimal", "value": 1.5}, []),
        (
            {"type": "URI"},
            ["error: E.forcedBindings.v.type: 'URI' is not a type; expected one of literal, typed-literal, uri, bnode"],
        ),
        (
            {"type": "literal", "datatype": "xsd:DateTime"},
            ["warning: E.forcedBindings.v.datatype: XSD has no datatype DateTime; did you mean xsd:dateTime?"],
        ),
        (
            {"type": "literal", "datatype": "xsd:integr"},
            ["warning: E.forcedBindings.v.datatype: XSD has no datatype integr; did you mean integer or int?"],
        ),
        (
            {"type": "literal", "datatype": "xds:integer"},
            [
                (
                    "warning: E.forcedBindings.v.datatype: xds is not a declared prefix; 'xds:integer' is treated as "
                    "a full IRI"
                )
            ],
        ),
        (
            {"type": "literal", "datatype": "xsd:dateTime", "value": "00:00"},
            ["warning: E.forcedBindings.v.value: '00:00' is not a value of xsd:dateTime"],
        ),
        (
            {"type": "literal", "datatype": "xsd:integer", "value": ""},
            ["warning: E.forcedBindings.v.value: '' is not a value of xsd:integer"],
        ),
        (
            {"type": "uri", "value": "exx:a"},
            ["warning: E.forcedBindings.v.value: exx is not a declared prefix; 'exx:a' is treated as a full IRI"],
        ),
        (
            {"type": "uri", "value": "a b"},
            ["error: E.forcedBindings.v.value: 'a b' is not an IRI: it has ' '; write it percent-encoded"],
        ),
        (
            {"type": "literal", "language": "not-a_tag"},
            ["error: E.forcedBindings.v.value: A subtag fails to parse, it does not match any other subtags"],
        ),
        (
            {"type": "literal", "datatype": "a b"},
            ["error: E.forcedBindings.v.value: 'a b' is not an IRI: it has ' '; write it percent-encoded"],
        ),
    ],
)
def test_bad_type_datatype_language_or_default_of_a_binding_gets_an_error_or_warning(binding, expected):
    assert _problems("INSERT {<urn:s> <urn:p> ?v} WHERE {}", {"v": binding}, is_update=True) == expected


@pytest.mark.parametrize(
    "value", ["urn:a", "mailto:a@b", "http://a", "ex:a", "relative", "MQTT://b", "<foo:bar>", "own://x"]
)
def test_uri_scheme_is_not_reported_as_an_undeclared_prefix(value):
    assert _problems("ASK {?v ?p ?o}", {"v": {"type": "uri", "value": value}}) == []


def test_each_invalid_value_in_a_bindings_default_list_is_reported():
    values = ["ok", 5, {"type": "uri", "value": "urn:a"}]
    assert _problems("ASK {?s ?p ?v}", {"v": {"type": "literal", "value": values}}) == []
    assert _problems(
        "ASK {?s ?p ?v}", {"v": {"type": "literal", "value": [*values, {}], "datatype": "xsd:integer"}}
    ) == [
        "warning: E.forcedBindings.v.value: 'ok' is not a value of xsd:integer",
        'error: E.forcedBindings.v.value: expected a member "value" with a string, number or boolean',
    ]


def test_unused_or_invalid_binding_name_is_reported():
    assert _problems("ASK {?sender ?p ?o}", {"sendr": {"type": "uri"}, "a-b": {"type": "uri"}}) == [
        "warning: E.forcedBindings.sendr: ?sendr does not occur in the text; did you mean sender?",
        "error: E.forcedBindings.a-b: 'a-b' is not the name of a variable",
    ]


def test_undeclared_prefix_is_reported_once_at_its_first_use():
    assert _problems("SELECT *\n{?s exx:p foo:q, exx:r . ?s }") == [
        "error: E.sparql, line 2, column 5: the prefix exx: is not declared; did you mean ex?",
        "error: E.sparql, line 2, column 11: the prefix foo: is not declared",
        "error: E.sparql, line 2, column 29: expected",
    ]
    assert _problems("PREFIX foo: <urn:foo> ASK {?s foo:p ex:q, xsd:int}") == []


@pytest.mark.parametrize(
    ("sparql", "is_update", "expected"),
    [
        ("INSERT DATA {<a> <b> <c>}", False, ["error: E.sparql: this is an update; it belongs under updates"]),
        ("SELECT * {?s ?p ?o}", True, ["error: E.sparql: this is a query; it belongs under queries"]),
        ("", False, ["error: E.sparql: the SPARQL text contains no query"]),
        ("PREFIX a: <b> # c", True, ["error: E.sparql: the SPARQL text contains no update"]),
        ("...", False, ["error: E.sparql: the SPARQL text contains no query"]),
        ("INSERT DATA {<a> <b> ?c, ?d}", True, [
            "error: E.sparql, line 1, column 22: cannot have variables: ?c"]),
    ],
)  # fmt: skip
def test_misplaced_or_empty_query_or_update_is_an_error(sparql, is_update, expected):
    assert _problems(sparql, is_update=is_update) == expected


def test_syntax_error_position_refers_to_the_text_before_values_are_substituted():
    bindings = {"v": {"type": "uri", "value": "http://example.org/a/long/one"}, "n": {"type": "bnode"}}
    assert _problems("SELECT ?v {?v ex:p ?o\n. ?v ex:q}", bindings) == [
        "warning: E.forcedBindings.n: ?n does not occur in the text",
        "error: E.sparql, line 2, column 10: expected",
    ]
    assert _problems("SELECT * {?s ex:p ?o FILTER(sameTerm(?n, ?o))}", {"n": {"type": "bnode"}}) == [
        "error: E.forcedBindings.n: SPARQL can't name a blank node: _:sample would match any term; give the node an "
        "IRI, or find it by its properties"
    ]


def test_binding_for_a_variable_that_bind_as_assigns_is_an_error():
    (problem,) = _problems("SELECT * {BIND(1 AS ?v)}", {"v": {"type": "literal", "value": "x"}})
    assert problem == "error: E.forcedBindings.v: ?v can't be bound: the SPARQL text assigns it with AS or VALUES"


@given(
    st.text(alphabet="abc", max_size=8),
    st.lists(st.tuples(st.integers(0, 2), st.integers(0, 2), st.text(max_size=3)), max_size=3),
)
def test_offsets_in_edited_text_map_back_to_the_source(text, steps):
    edits, position = [], 0
    for skip, length, replacement in steps:
        start, end = position + skip, position + skip + length
        if end <= len(text):
            edits.append((start, end, replacement))
            position = end
    unchanged_offsets = [
        index for index in range(len(text)) if not any(start <= index < end for start, end, _ in edits)
    ]
    marked = replace_text_spans(text, [(start, end, "#" * len(replacement)) for start, end, replacement in edits])
    source_offsets = [
        map_offset_to_unedited_text(edits, offset) for offset, character in enumerate(marked) if character != "#"
    ]
    assert source_offsets == unchanged_offsets
