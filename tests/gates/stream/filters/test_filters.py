"""Tests for filters that are given as URL parameters."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.stepped import item

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestError
from triplewire.gates.stream.filters.filters import FILTER_PARAMETER_NAMES, parse_filter
from triplewire.gates.stream.filters.parsed_event import ParsedEvent

LIMITS = LimitsConfig()
BODY = b"<urn:a> <http://www.w3.org/ns/sosa/hasSimpleResult> 21 ."
ITEM = item("e", BODY, source_id="s1", application_id="app", event_type="alarm")


def passes(*pairs, of=ITEM):
    return parse_filter(pairs, LIMITS).accepts_event(ParsedEvent(of))


@pytest.mark.parametrize(
    ("pairs", "expected"),
    [
        ([("source", "s1")], True),
        ([("source", "s2")], False),
        ([("source", "s2"), ("source", "s1")], True),
        ([("application", "app")], True),
        ([("application", "ap")], False),
        ([("event-type", "alarm"), ("event-type", "fire")], True),
        ([("event-type", "fire")], False),
        ([("source", "s1"), ("event-type", "fire")], False),
        ([("source", "s1"), ("event-type", "alarm")], True),
        ([("vocabulary", "http://www.w3.org/ns/sosa/")], True),
        ([("vocabulary", "http://www.w3.org/ns/ssn/")], False),
        ([("vocabulary", "urn:x"), ("vocabulary", "urn:")], True),
        ([("triple", "* * *")], True),
        ([("triple", "<urn:b> * *"), ("triple", "<urn:a> * *")], True),
        ([("ask", "ASK { ?s ?p ?o FILTER(?o > 20) }")], True),
        ([("ask", "ASK { ?s ?p ?o FILTER(?o > 30) }")], False),
        ([("triple", "* * *"), ("ask", "ASK { ?s ?p ?o FILTER(?o > 30) }")], False),
        ([("last-seen", "x"), ("source", "")], True),
    ],
)
def test_event_passes_only_if_it_matches_one_value_of_each_given_filter_parameter(pairs, expected):
    assert passes(*pairs) is expected


def test_event_without_the_filtered_header_does_not_pass():
    bare = item("e", b"", syntax="text/plain")
    assert not passes(("application", "app"), of=bare)
    assert not passes(("event-type", "alarm"), of=bare)
    assert not passes(("vocabulary", "urn:"), of=bare)


def test_empty_filter_passes_every_event():
    assert not parse_filter([("past-events-limit", "5")], LIMITS)
    assert passes()


@given(
    st.lists(st.sampled_from([("source", "a"), ("source", "b"), ("event-type", "x=&y"), ("vocabulary", "urn:")])),
    st.randoms(),
)
def test_filter_key_ignores_order_and_repetition(pairs, random):
    other = [*pairs, *pairs]
    random.shuffle(other)
    assert parse_filter(pairs, LIMITS).canonical_query_string == parse_filter(other, LIMITS).canonical_query_string


def test_different_filters_have_different_canonical_query_strings():
    keys = {
        parse_filter(pairs, LIMITS).canonical_query_string
        for pairs in (
            [("source", "a&event-type=b")],
            [("source", "a"), ("event-type", "b")],
            [("source", "a")],
            [],
        )
    }
    assert len(keys) == 4


@pytest.mark.parametrize(
    "pairs",
    [
        [("source", str(number)) for number in range(33)],
        [("source", "x" * 5000)],
        [("triple", "nonsense")],
        [("ask", "SELECT * { }")],
    ],
)
def test_invalid_or_oversized_filter_is_rejected(pairs):
    with pytest.raises(RequestError):
        parse_filter(pairs, LIMITS)


def test_module_docstring_lists_every_filter():
    from triplewire.gates.stream.filters import filters

    assert all(f"{name}=" in filters.__doc__ for name in FILTER_PARAMETER_NAMES)
