"""Tests for the `triple=` filter."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.stepped import item

from triplewire.broker.errors import MalformedRequest
from triplewire.gates.stream.filters.filters import parse_triple_filter
from triplewire.gates.stream.filters.parsed_event import ParsedEvent

BODY = b"""
<urn:a> <urn:p> <urn:b> . <urn:b> <urn:same> <urn:b> . <urn:a> a <urn:T> .
<urn:a> <urn:says> "hello"@en , "21"^^<http://www.w3.org/2001/XMLSchema#integer> , "a \\"quote\\"" .
_:x <urn:p> <urn:c> .
"""


@pytest.mark.parametrize(
    ("pattern", "passes"),
    [
        ("* * *", True),
        ("?s ?p ?o", True),
        ("<urn:a> <urn:p> <urn:b>", True),
        ("<urn:a> <urn:p> <urn:c>", False),
        ("<urn:a> * <urn:b>", True),
        ("* <urn:none> *", False),
        ("* a <urn:T>", True),
        ("?x ?p ?x", True),
        ("?x <urn:p> ?x", False),
        ("?x ?x *", False),
        ('* <urn:says> "hello"@en', True),
        ('* <urn:says> "hello"', False),
        ('* * "21"^^<http://www.w3.org/2001/XMLSchema#integer>', True),
        ('* * "a \\"quote\\""', True),
        ("  <urn:a>\t<urn:p>  <urn:b> ", True),
        ("* <urn:p> <urn:c>", True),
    ],
)
def test_event_passes_if_any_triple_matches_pattern(pattern, passes):
    assert parse_triple_filter(pattern).accepts_event(ParsedEvent(item("e", BODY))) is passes


def test_event_without_rdf_fails_triple_filter():
    assert not parse_triple_filter("* * *").accepts_event(ParsedEvent(item("e", b"x", syntax="text/plain")))


@pytest.mark.parametrize(
    "pattern",
    [
        "",
        "*",
        "* *",
        "* * * *",
        "<urn:a> <urn:b>",
        "a b c",
        "<no iri> * *",
        "<relative> * *",
        '* * "open',
        "* * 21",
        "_:x * *",
        '* * "x"^^<y>',
    ],
)
def test_malformed_triple_pattern_is_rejected(pattern):
    with pytest.raises(MalformedRequest, match="triple"):
        parse_triple_filter(pattern)


@given(st.text(max_size=60) | st.text('<>urn:a*? "\\@^t1_', max_size=40))
def test_arbitrary_text_gives_pattern_or_malformed_request(text):
    try:
        pattern = parse_triple_filter(text)
    except MalformedRequest:
        return
    assert pattern.accepts_event(ParsedEvent(item("e", BODY))) in {True, False}
