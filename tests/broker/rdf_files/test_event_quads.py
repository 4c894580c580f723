"""Tests for extracting quads and IRIs from event bodies."""

from __future__ import annotations

import pytest
from pyoxigraph import RdfFormat

from triplewire.broker.rdf_files.event_quads import iter_iris, parse_body_quads


def test_iris_extracted_from_a_quad_include_those_in_datatypes_and_triple_terms():
    text = b'<urn:s> <urn:p> <<( <urn:a> <urn:b> "1"^^<urn:t> )>> .'
    (quad,) = parse_body_quads(text, RdfFormat.TURTLE)
    assert set(iter_iris(quad)) == {"urn:s", "urn:p", "urn:a", "urn:b", "urn:t"}


def test_relative_iris_resolve_against_localhost():
    (quad,) = parse_body_quads(b"<s> <p> 1 .", RdfFormat.TURTLE)
    assert quad.subject.value == "http://localhost/s"


@pytest.mark.parametrize(
    ("body", "format_"),
    [
        (b"<urn:s> <urn:p> .", RdfFormat.TURTLE),
        (b"\xff", RdfFormat.TURTLE),
        (b"[" * 200 + b"]" * 200, RdfFormat.JSON_LD),
        (b"<a><b></a>", RdfFormat.RDF_XML),
    ],
)
def test_malformed_or_too_deeply_nested_event_body_yields_no_quads(body, format_):
    assert parse_body_quads(body, format_) == ()
