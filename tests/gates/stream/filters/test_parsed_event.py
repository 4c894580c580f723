"""Tests for the lazy parsing of event bodies for filters."""

from __future__ import annotations

import pytest
from pyoxigraph import NamedNode
from support.stepped import item

from triplewire.gates.stream.filters import parsed_event
from triplewire.gates.stream.filters.parsed_event import ParsedEvent, rdf_format


@pytest.mark.parametrize(
    ("syntax", "body"),
    [
        ("text/turtle", b"<urn:a> <urn:b> <urn:c> ."),
        ("text/turtle; charset=utf-8", b"<urn:a> <urn:b> <urn:c> ."),
        ("Text/Turtle", b"<urn:a> <urn:b> <urn:c> ."),
        ("application/n-triples", b"<urn:a> <urn:b> <urn:c> ."),
        ("text/n3", b"<urn:a> <urn:b> <urn:c> ."),
        ("application/ld+json", b'{"@id": "urn:a", "urn:b": {"@id": "urn:c"}}'),
        (
            "application/rdf+xml",
            b'<r:RDF xmlns:r="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:u="urn:">'
            b'<r:Description r:about="urn:a"><u:b r:resource="urn:c"/></r:Description></r:RDF>',
        ),
        ("application/trig", b"<urn:g> { <urn:a> <urn:b> <urn:c> }"),
        ("application/n-quads", b"<urn:a> <urn:b> <urn:c> <urn:g> ."),
    ],
)
def test_event_body_in_any_rdf_syntax_is_parsed_into_the_same_triple(syntax, body):
    event = ParsedEvent(item("e", body, syntax=syntax))
    assert [quad.predicate for quad in event.quads] == [NamedNode("urn:b")]
    assert event.iris == {"urn:a", "urn:b", "urn:c"}
    assert bool(event.body_as_rdf_store.query("ASK { <urn:a> <urn:b> <urn:c> }"))


def test_iris_collected_from_an_event_body_include_the_datatypes_of_literals():
    assert "urn:celsius" in ParsedEvent(item("e", b'<urn:a> <urn:b> "21"^^<urn:celsius> .')).iris


@pytest.mark.parametrize(
    ("syntax", "body"),
    [
        ("text/plain", b"<urn:a> <urn:b> <urn:c> ."),
        ("application/json", b'{"@id": "urn:a"}'),
        ("ztreamy-command", b"Test-Connection"),
        ("text/turtle", b"<urn:a> <urn:b>"),
        ("text/turtle", b"\xff\xfe"),
        ("application/ld+json", b"[" * 5000),
        ("application/rdf+xml", b"<a>" * 500),
        ("text/turtle", b"@prefix : <urn:" + b"x" * 300_000 + b"> . :a :b :c" + b", :c" * 100_000 + b" ."),
    ],
    ids=lambda value: str(value)[:20],
)
def test_non_rdf_malformed_or_exploding_body_has_no_quads(syntax, body):
    event = ParsedEvent(item("e", body, syntax=syntax))
    assert (event.quads, event.iris) == ((), frozenset())


def test_body_is_parsed_lazily_and_once(monkeypatch):
    parsed = []
    monkeypatch.setattr(parsed_event, "_parse_body", lambda each: parsed.append(each) or [])
    event = ParsedEvent(item("e"))
    assert parsed == []
    assert (event.quads, event.iris, len(event.body_as_rdf_store)) == ((), frozenset(), 0)
    assert len(parsed) == 1


def test_rdf_format_lookup_ignores_media_type_parameters_and_gives_none_for_non_rdf():
    assert rdf_format("image/png") is None
    assert rdf_format("text/n3;x=y") is not None
