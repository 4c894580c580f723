"""Property tests against injection: every value becomes exactly one term, or is rejected."""

from __future__ import annotations

import pyoxigraph as ox
from hypothesis import assume, example, given
from hypothesis import strategies as st

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import tokens
from triplewire.jsap.forced_bindings import bind
from triplewire.jsap.terms import ForcedBinding, format_term

BASE = "http://localhost/"
NAMESPACES = {"ex": "http://example.org/#", "xsd": "http://www.w3.org/2001/XMLSchema#"}
LITERAL = {"v": ForcedBinding("literal")}
URI = {"v": ForcedBinding("uri")}
BNODE = {"v": ForcedBinding("bnode")}

# Texts built from fragments that could break out of a term.
injection_attempts = st.lists(
    st.sampled_from(
        ['"', "'", '"""', "\\", "\n", "\r", "\0", "}", "{", ">", "<", "?v", "$x", "#", ";", ".", ")", "\\u0022", "@en",
         "^^", " ", "ex:", "urn:a", "_:b", "😀", "%", "DROP ALL", "\u2028", "\ufffe", "\ud7ff", "http://"]
    )
).map("".join)  # fmt: skip
any_text = st.text() | injection_attempts
text_without_surrogates = any_text.filter(
    lambda value: not any("\ud800" <= character <= "\udfff" for character in value)
)


@given(text_without_surrogates)
@example('" . ?s ?p ?o } ; DROP ALL #')
@example("'''")
@example("\\")
def test_any_string_is_selected_as_the_same_literal(value):
    text = bind("SELECT (?v AS ?r) {}", LITERAL, {"v": value}, NAMESPACES)
    assert [list(row) for row in ox.Store().query(text)] == [[ox.Literal(value)]]


@given(text_without_surrogates)
def test_any_string_is_stored_as_the_same_literal(value):
    store = ox.Store()
    store.update(bind("INSERT DATA {<urn:s> <urn:p> ?v}", LITERAL, {"v": value}, NAMESPACES))
    assert [quad.object for quad in store] == [ox.Literal(value)]


@given(text_without_surrogates, st.sampled_from(["en", "de-AT", "x-own"]))
def test_any_string_keeps_its_value_with_a_language_tag(value, language):
    text = bind("SELECT (?v AS ?r) {}", {"v": ForcedBinding(language=language)}, {"v": value}, NAMESPACES)
    assert [row[0] for row in ox.Store().query(text)] == [ox.Literal(value, language=language)]


@given(st.text(alphabet=st.characters(categories=["Cs", "Lu"])))
def test_only_strings_with_a_lone_surrogate_are_rejected(value):
    try:
        format_term(value, ForcedBinding(), NAMESPACES)
    except ProfileError:
        assert any("\ud800" <= character <= "\udfff" for character in value)
    else:
        value.encode()


@given(any_text)
@example("urn:a> . <urn:b")
@example("a\\u003Eb")
@example("//[")
def test_uri_value_becomes_one_iri_or_is_rejected(value):
    assume(value != "UNDEF")
    template = "SELECT (?v AS ?r) WHERE { FILTER(?v = ?v) }"
    try:
        text = bind(template, URI, {"v": value}, NAMESPACES)
    except ProfileError:
        return
    actual, expected = list(tokens(text)), list(tokens(template.replace("?v", "<urn:v>")))
    assert [token.kind for token in actual] == [token.kind for token in expected]
    assert [token.text for token in actual if token.kind != "iri"] == [
        token.text for token in expected if token.kind != "iri"
    ]
    rows = [list(row) for row in ox.Store().query(text, base_iri=BASE)]
    assert [[type(node) for node in row] for row in rows] == [[ox.NamedNode]]


@given(any_text)
def test_bnode_value_becomes_one_blank_node_or_is_rejected(value):
    try:
        text = bind("INSERT DATA {?v <urn:p> <urn:o>}", BNODE, {"v": value}, NAMESPACES)
    except ProfileError:
        return
    store = ox.Store()
    store.update(text)
    assert [type(quad.subject) for quad in store] == [ox.BlankNode]


@given(any_text)
def test_caller_datatype_becomes_one_iri_or_is_rejected(value):
    try:
        text = bind("SELECT (?v AS ?r) {}", LITERAL, {"v": {"value": "x", "datatype": value}}, NAMESPACES)
    except ProfileError:
        return
    rows = [row[0] for row in ox.Store().query(text, base_iri=BASE)]
    assert [node.value for node in rows] == ["x"]


@given(any_text)
def test_caller_language_becomes_one_tag_or_is_rejected(value):
    try:
        text = bind("SELECT (?v AS ?r) {}", LITERAL, {"v": {"value": "x", "language": value}}, NAMESPACES)
    except ProfileError:
        return
    assert [row[0].language for row in ox.Store().query(text)] == [value.lower() or None]
