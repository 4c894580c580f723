"""Serialization of Python values as SPARQL terms."""

from __future__ import annotations

from datetime import date, datetime
from decimal import Decimal
from enum import StrEnum

import numpy as np
import pyoxigraph as ox
import pytest
import rdflib

from triplewire.broker.errors import ProfileError
from triplewire.jsap.terms import UNDEF, ForcedBinding, expand_iri, format_term, validate_iri
from triplewire.jsap.values import Iri, Text

XSD = "http://www.w3.org/2001/XMLSchema#"
NAMESPACES = {"xsd": XSD, "ex": "http://example.org/#", "": "urn:empty:", "http": "urn:odd:"}

LITERAL = ForcedBinding()
URI = ForcedBinding("uri")
BNODE = ForcedBinding("bnode")


class _Word(StrEnum):
    HELLO = "hello"


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("Ciao!", '"Ciao!"'),
        ("", '""'),
        ("UNDEF", '"UNDEF"'),
        ('a "quoted" \\ word', '"a \\"quoted\\" \\\\ word"'),
        ("it's", '"it\'s"'),
        ("a\nb\r\tc", '"a\\nb\\r\\tc"'),
        ("\0\x1f\x7f\x85", '"\\u0000\\u001F\\u007F\\u0085"'),
        ("ვაიმეე 😀", '"ვაიმეე 😀"'),
        (_Word.HELLO, '"hello"'),
        (5, f'"5"^^<{XSD}integer>'),
        (True, f'"true"^^<{XSD}boolean>'),
        (1.5, f'"1.5"^^<{XSD}double>'),
        (Decimal("1.50"), f'"1.50"^^<{XSD}decimal>'),
        (ox.Literal("x", language="en"), '"x"@en'),
        (ox.Literal("x", language="ar", direction=ox.BaseDirection.RTL), '"x"@ar--rtl'),
        (ox.Literal("5", datatype=ox.NamedNode(XSD + "byte")), f'"5"^^<{XSD}byte>'),
        (ox.Literal("x"), '"x"'),
        (ox.NamedNode("urn:a"), "<urn:a>"),
        (ox.BlankNode("b1"), "_:b1"),
        (UNDEF, "UNDEF"),
    ],
)
def test_strings_become_escaped_literals_and_numbers_and_booleans_typed_literals(value, expected):
    assert format_term(value, LITERAL, NAMESPACES) == expected


@pytest.mark.parametrize(
    ("declared", "value", "expected"),
    [
        (ForcedBinding(datatype="xsd:integer"), "5", f'"5"^^<{XSD}integer>'),
        (ForcedBinding(datatype=f"<{XSD}date>"), "2024-01-01", f'"2024-01-01"^^<{XSD}date>'),
        (ForcedBinding(datatype=f"{XSD}date"), "2024-01-01", f'"2024-01-01"^^<{XSD}date>'),
        (ForcedBinding(datatype="ex:own"), "x", '"x"^^<http://example.org/#own>'),
        (ForcedBinding(datatype="xsd:string"), "x", '"x"'),
        (ForcedBinding(datatype="xsd:decimal"), 123.45, f'"123.45"^^<{XSD}decimal>'),
        (ForcedBinding(datatype="xsd:boolean"), False, f'"false"^^<{XSD}boolean>'),
        (ForcedBinding(language="en-GB"), "x", '"x"@en-gb'),
        (ForcedBinding("typed-literal", datatype="xsd:int"), "5", f'"5"^^<{XSD}int>'),
        (URI, "http://a/b?c#d", "<http://a/b?c#d>"),
        (URI, "mailto:a@b", "<mailto:a@b>"),
        (URI, "urn:a:b", "<urn:a:b>"),
        (URI, "hello", "<hello>"),
        (URI, "<hello>", "<hello>"),
        (URI, "<ex:x>", "<ex:x>"),
        (URI, "ex:x", "<http://example.org/#x>"),
        (URI, r"ex:x\,y", "<http://example.org/#x,y>"),
        (URI, ":x", "<urn:empty:x>"),
        (URI, "http:x", "<urn:odd:x>"),
        (URI, "http://x", "<http://x>"),
        (URI, "UNDEF", "UNDEF"),
        (BNODE, "_:x", "_:x"),
        (BNODE, "x.y", "_:x.y"),
    ],
)
def test_value_gets_the_declared_type_datatype_and_language(declared, value, expected):
    assert format_term(value, declared, NAMESPACES) == expected


@pytest.mark.parametrize(
    ("declared", "value", "expected"),
    [
        (LITERAL, {"type": "uri", "value": "ex:x"}, "<http://example.org/#x>"),
        (URI, {"type": "literal", "value": "x"}, '"x"'),
        (LITERAL, {"type": "bnode", "value": "b0"}, "_:b0"),
        (LITERAL, {"type": "literal", "value": "x", "xml:lang": "de"}, '"x"@de'),
        (ForcedBinding(datatype="xsd:int"), {"value": "5"}, f'"5"^^<{XSD}int>'),
        (ForcedBinding(datatype="xsd:int"), {"value": 5}, f'"5"^^<{XSD}int>'),
        (ForcedBinding(datatype="xsd:int"), {"value": "5", "datatype": "xsd:byte"}, f'"5"^^<{XSD}byte>'),
        (ForcedBinding(datatype="xsd:int"), {"value": "5", "language": "en"}, '"5"@en'),
        (ForcedBinding(datatype="xsd:int"), {"type": "uri", "value": "urn:a"}, "<urn:a>"),
        (ForcedBinding(language="en"), {"value": "5", "datatype": "xsd:int"}, f'"5"^^<{XSD}int>'),
    ],
)
def test_value_given_as_sparql_json_term_overrides_the_type_declared_by_the_binding(declared, value, expected):
    assert format_term(value, declared, NAMESPACES) == expected


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (rdflib.Literal(21.5), f'"21.5"^^<{XSD}double>'),
        (rdflib.Literal("ciao", lang="it"), '"ciao"@it'),
        (rdflib.Literal("ciao"), '"ciao"'),
        (rdflib.URIRef("http://x/y"), "<http://x/y>"),
        (rdflib.BNode("b1"), "_:b1"),
        (np.int64(3), f'"3"^^<{XSD}integer>'),
        (np.float32(0.1), f'"0.1"^^<{XSD}double>'),
        (np.float64(0.1), f'"0.1"^^<{XSD}double>'),
        (np.bool_(True), f'"true"^^<{XSD}boolean>'),
        (np.datetime64("2026-12-24T10:00"), f'"2026-12-24T10:00:00"^^<{XSD}dateTime>'),
        (Iri("http://x/y"), "<http://x/y>"),
        (Text("ciao", "it"), '"ciao"@it'),
    ],
)
@pytest.mark.parametrize("declared", [LITERAL, URI])
def test_rdflib_terms_and_numpy_scalars_keep_their_type(value, expected, declared):
    if declared is URI and isinstance(value, np.generic):
        with pytest.raises(ProfileError, match="expected a string"):
            format_term(value, declared, NAMESPACES)
    else:
        assert format_term(value, declared, NAMESPACES) == expected


@pytest.mark.parametrize(
    ("declared", "value", "reason"),
    [
        (LITERAL, "\ud800", "surrogates"),
        (LITERAL, None, "cannot be bound"),
        (LITERAL, [1], "cannot be bound"),
        (
            LITERAL,
            ox.Triple(ox.NamedNode("urn:a"), ox.NamedNode("urn:a"), ox.NamedNode("urn:a")),
            "cannot be bound",
        ),
        (LITERAL, object(), "cannot be bound"),
        (LITERAL, {"type": "literal"}, '"value"'),
        (LITERAL, {"value": {"value": "x"}}, '"value"'),
        (LITERAL, {"value": "x", "datatype": 5}, "expected a string as datatype"),
        (LITERAL, {"value": "x", "type": "resource"}, "'resource' is not a type"),
        (ForcedBinding("resource"), "x", "'resource' is not a type; expected one of literal"),
        (ForcedBinding(language="not a tag"), "x", "subtag"),
        (ForcedBinding(language="en", datatype="xsd:int"), "x", "not both"),
        (ForcedBinding(language="en"), 5, "not both"),
        (
            ForcedBinding(datatype="http://www.w3.org/1999/02/22-rdf-syntax-ns#langString"),
            "x",
            "needs a language",
        ),
        (ForcedBinding(datatype="a b"), "x", "not an IRI"),
        (ForcedBinding(datatype="xsd:double"), 10**400, "too large"),
        (URI, "", "empty"),
        (URI, "http://a b", "not an IRI: it has ' '"),
        (URI, "http://a>", "not an IRI: it has '>'"),
        (URI, "<a><b>", "not an IRI"),
        (URI, "a\\u003Eb", "not an IRI"),
        (URI, "http://[x", "not an IRI"),
        (URI, "1:b", "not an IRI"),
        (URI, "_:b", "not an IRI"),
        (URI, "\ud800", "surrogates"),
        (URI, 5, "expected a string for the type uri"),
        (BNODE, "", "not the label"),
        (BNODE, "a b", "not the label"),
        (BNODE, "_:a .", "not the label"),
        (BNODE, "_:a.", "not the label"),
        (BNODE, "_:a#", "not the label"),
        (BNODE, "\U00010000", "in a label"),
        (ForcedBinding(datatype="xsd:decimal"), "21,5", "'21,5' is not an xsd:decimal"),
        (ForcedBinding(datatype="xsd:decimal"), "warm", "'warm' is not an xsd:decimal"),
        (ForcedBinding(datatype="xsd:dateTime"), date(2026, 12, 24), "'2026-12-24' is not an xsd:dateTime"),
        (ForcedBinding(datatype="xsd:dateTimeStamp"), datetime(2026, 12, 24, 10), "needs a time zone"),  # noqa: DTZ001
        (LITERAL, rdflib.Variable("x"), "cannot be bound"),
    ],
)
def test_invalid_value_error_has_path_and_reason(declared, value, reason):
    with pytest.raises(ProfileError, match=reason) as raised:
        format_term(value, declared, NAMESPACES, "queries.Q.forcedBindings.x")
    assert raised.value.path == "queries.Q.forcedBindings.x"


def test_binding_without_default_is_required():
    assert ForcedBinding("literal").is_required
    assert ForcedBinding("uri", "").is_required
    assert ForcedBinding("bnode", "").is_required
    assert not ForcedBinding("literal", "").is_required
    assert not ForcedBinding("literal", value=False).is_required


def test_prefixed_iri_is_expanded_brackets_are_stripped_and_invalid_iri_is_rejected():
    assert expand_iri("ex:a", NAMESPACES) == "http://example.org/#a"
    assert expand_iri("<ex:a>", NAMESPACES) == "ex:a"
    assert expand_iri("<>", NAMESPACES) == ""
    assert validate_iri("../a?b#c") == "../a?b#c"
    with pytest.raises(ValueError, match="percent-encoded"):
        validate_iri("a{b}")
