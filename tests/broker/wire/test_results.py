"""Tests for the Results JSON codec of notifications, compared with Oxigraph's parser and writer."""

from __future__ import annotations

import json
import tracemalloc
from collections import Counter
from contextlib import suppress

import pyoxigraph
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyoxigraph import BaseDirection, BlankNode, Literal, NamedNode, QueryResultsFormat, Triple
from support.examples import examples

from triplewire.broker.errors import ProtocolError
from triplewire.broker.model import Bindings, BindingsDelta
from triplewire.broker.sparql.sort_keys import SORT_COLUMN_PREFIX
from triplewire.broker.wire.results import (
    MAX_CACHED_TERMS,
    decode_added_and_removed_rows,
    decode_bindings,
    decode_term,
    encode_added_and_removed_rows,
    encode_rows,
    encode_term,
    parse_results,
)

XSD = "http://www.w3.org/2001/XMLSchema#"
IRI = {"type": "uri", "value": "http://x/"}

texts = st.text() | st.sampled_from(['"', "\\", "\x00", "\x1f\x7f\x80", "\u2028", "\U0001f600", "\r\n\t", "ქართული"])
iris = st.text("abz09-_~%é\U00010400/", max_size=8).map(
    lambda tail: NamedNode("http://example.org/" + tail.replace("%", "%41"))
)
blank_nodes = st.from_regex(r"[A-Za-z][A-Za-z0-9]{0,8}", fullmatch=True).map(BlankNode)
datatypes = st.sampled_from([f"{XSD}integer", f"{XSD}decimal", f"{XSD}string", "urn:x:own"]).map(NamedNode)
literals = st.one_of(
    texts.map(Literal),
    st.builds(lambda text, tag: Literal(text, language=tag), texts, st.sampled_from(["en", "de-at", "ka"])),
    st.builds(
        lambda text, way: Literal(text, language="ar", direction=way),
        texts,
        st.sampled_from([BaseDirection.LTR, BaseDirection.RTL]),
    ),
    st.builds(lambda text, kind: Literal(text, datatype=kind), texts, datatypes),
)
simple_terms = st.one_of(iris, blank_nodes, literals)
terms = st.recursive(
    simple_terms, lambda inner: st.builds(Triple, st.one_of(iris, blank_nodes), iris, inner), max_leaves=3
)
VARS = ("a", "b", "ç")
row_lists = st.lists(st.tuples(*[st.none() | terms] * len(VARS)), max_size=5)
json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(st.characters()),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(
                [
                    "head",
                    "vars",
                    "results",
                    "bindings",
                    "boolean",
                    "x",
                    "type",
                    "value",
                    "xml:lang",
                    "datatype",
                    "its:dir",
                ]
            ),
            inner | st.sampled_from(["uri", "literal", "bnode", "triple", "x", ["x"], "http://x/", "\ud800"]),
            max_size=4,
        )
    ),
    max_leaves=12,
)


@given(row_lists)
def test_rows_round_trip_through_results_json(rows):
    assert parse_results(encode_rows(VARS, rows)) == Bindings(VARS, tuple(rows))
    assert parse_results(encode_rows(VARS, rows).encode()).rows == tuple(rows)


@given(row_lists)
def test_encoding_agrees_with_oxigraph_parser_and_writer(rows):
    text = encode_rows(VARS, rows)
    read = pyoxigraph.parse_query_results(text, format=QueryResultsFormat.JSON)
    assert [variable.value for variable in read.variables] == list(VARS)
    assert [tuple(solution) for solution in read] == rows
    again = pyoxigraph.parse_query_results(text, format=QueryResultsFormat.JSON)
    assert json.loads(again.serialize(format=QueryResultsFormat.JSON)) == json.loads(text)


@given(row_lists, row_lists)
def test_delta_round_trips_with_multiplicities(added, removed):
    delta = BindingsDelta.between(VARS, Counter(removed), Counter(added))
    assert decode_added_and_removed_rows(json.loads(b"{%b}" % encode_added_and_removed_rows(delta))) == delta


def test_json_of_added_and_removed_rows_is_encoded_once_and_then_reused():
    delta = BindingsDelta(("x",), Counter([(Literal("1"),)]), Counter())
    first, kept = encode_added_and_removed_rows(delta), delta.encoded
    assert encode_added_and_removed_rows(delta) is first
    assert delta.encoded is kept
    assert kept == [first]


@pytest.mark.parametrize(
    ("term", "text"),
    [
        (NamedNode("http://x/é"), '{"type":"uri","value":"http://x/é"}'),
        (BlankNode("b0"), '{"type":"bnode","value":"b0"}'),
        (Literal('a"\\\n\x00\x7fß'), '{"type":"literal","value":"a\\"\\\\\\n\\u0000\x7fß"}'),
        (Literal("x", language="en"), '{"type":"literal","value":"x","xml:lang":"en"}'),
        (
            Literal("x", language="he", direction=BaseDirection.RTL),
            '{"type":"literal","value":"x","xml:lang":"he","its:dir":"rtl"}',
        ),
        (Literal(7), f'{{"type":"literal","value":"7","datatype":"{XSD}integer"}}'),
        (
            Triple(NamedNode("urn:s"), NamedNode("urn:p"), Literal("o")),
            '{"type":"triple","value":{"subject":{"type":"uri","value":"urn:s"},'
            '"predicate":{"type":"uri","value":"urn:p"},"object":{"type":"literal","value":"o"}}}',
        ),
    ],
)
def test_each_kind_of_rdf_term_is_encoded_as_in_sparql_results_json(term, text):
    assert encode_term(term) == text
    assert decode_term(json.loads(text)) == term


def test_legacy_typed_literal_is_decoded():
    """SPARQL 1.0 used this type name."""
    assert decode_term({"type": "typed-literal", "value": "7", "datatype": f"{XSD}integer"}) == Literal(7)


def test_empty_results_still_have_head_and_bindings():
    assert encode_rows(("x", "y"), []) == '{"head":{"vars":["x","y"]},"results":{"bindings":[]}}'
    assert encode_rows((), [(), ()]) == '{"head":{"vars":[]},"results":{"bindings":[{},{}]}}'


@pytest.mark.parametrize("value", [True, False])
def test_ask_result_decodes_to_one_boolean_row(value):
    assert decode_bindings({"head": {}, "boolean": value}) == Bindings(("boolean",), ((Literal(value),),))


@settings(max_examples=examples(300))
@given(json_values)
def test_arbitrary_json_gives_rows_or_protocol_error(value):
    for read in (
        decode_bindings,
        decode_term,
        lambda found: decode_added_and_removed_rows({"addedResults": found, "removedResults": {}}),
    ):
        with suppress(ProtocolError):
            read(value)


@given(st.binary() | st.text(st.characters()))
def test_arbitrary_bytes_give_rows_or_protocol_error(data):
    with suppress(ProtocolError):
        parse_results(data)


@pytest.mark.parametrize(
    "document",
    [
        [],
        None,
        {},
        {"head": {}},
        {"head": None, "results": {"bindings": []}},
        {"head": {"vars": 1}, "results": {"bindings": []}},
        {"head": {"vars": ["x"]}, "results": []},
        {"head": {"vars": ["x"]}, "results": {"bindings": 1}},
        {"head": {"vars": ["x"]}, "results": {"bindings": [1]}},
        {"head": {"vars": ["x"]}, "results": {"bindings": ["x"]}},
        {"head": {"vars": ["x"]}, "results": {"bindings": [{"x": None}]}},
        {"head": {"vars": ["x"]}, "results": {"bindings": [{"x": {"type": "uri", "value": "urn:\ud800"}}]}},
        {"head": {"vars": ["x"]}, "results": {"bindings": [{"x": {"type": ["uri"], "value": "http://x/"}}]}},
        {"head": {"vars": ["x"]}, "results": {"bindings": [{"x": {"type": "literal", "value": None}}]}},
        {
            "head": {"vars": ["x"]},
            "results": {"bindings": [{"x": {"type": "literal", "value": "", "xml:lang": "?"}}]},
        },
        {
            "head": {"vars": ["x"]},
            "results": {"bindings": [{"x": {"type": "literal", "value": "", "xml:lang": "en", "its:dir": "up"}}]},
        },
        {
            "head": {"vars": ["x"]},
            "results": {
                "bindings": [
                    {
                        "x": {
                            "type": "triple",
                            "value": {
                                "subject": {"type": "literal", "value": ""},
                                "predicate": IRI,
                                "object": IRI,
                            },
                        }
                    }
                ]
            },
        },
    ],
)
def test_malformed_results_raise_protocol_error(document):
    with pytest.raises(ProtocolError):
        decode_bindings(document)


@pytest.mark.parametrize("member", ["addedResults", "removedResults"])
def test_notification_without_added_or_removed_results_raises_protocol_error(member):
    empty = {"addedResults": {}, "removedResults": {}}
    assert not decode_added_and_removed_rows(empty)
    with pytest.raises(ProtocolError, match=member):
        decode_added_and_removed_rows({name: side for name, side in empty.items() if name != member})


@pytest.mark.parametrize("text", ["[" * 100_000, '{"head":' * 100_000])
def test_extreme_nesting_raises_protocol_error(text):
    with pytest.raises(ProtocolError):
        parse_results(text)


@settings(max_examples=examples(100), deadline=None)
@given(row_lists, row_lists)
def test_delta_with_cached_terms_is_encoded_like_plain_rows(added_rows, removed_rows):
    added, removed = Counter(added_rows + added_rows[:2]), Counter(removed_rows)
    expected = (
        f'"addedResults":{encode_rows(VARS, added.elements())},"removedResults":{encode_rows(VARS, removed.elements())}'
    )
    for _ in range(2):
        assert encode_added_and_removed_rows(BindingsDelta(VARS, added, removed)).decode() == expected


@pytest.mark.parametrize("last_variable", ["y", f"{SORT_COLUMN_PREFIX}0_desc"])
@pytest.mark.parametrize(("added_count", "removed_count"), [(0, 300), (300, 0), (256, 129)])
def test_large_delta_is_encoded_like_a_small_one(monkeypatch, last_variable, added_count, removed_count):
    def encode():
        added = Counter({(Literal(f"é{number}"), Literal(number)): 1 + number % 2 for number in range(added_count)})
        removed = Counter((None, Literal(number)) for number in range(removed_count))
        return encode_added_and_removed_rows(BindingsDelta(("x", last_variable), added, removed))

    in_pieces = encode()
    monkeypatch.setattr("triplewire.broker.wire.results.MAX_ROWS_FOR_TERM_CACHE", 1000)
    assert in_pieces == encode()


def test_term_cache_distinguishes_terms_with_the_same_text_or_value():
    integer = NamedNode(f"{XSD}integer")
    similar_terms = [NamedNode("a:b"), Literal("a:b"), BlankNode("b"), Literal("b"), Literal("b", language="ar")]
    similar_terms += [Literal("b", language="ar", direction=way) for way in (BaseDirection.LTR, BaseDirection.RTL)]
    similar_terms += [Literal("1"), Literal("1", datatype=integer), Literal("01", datatype=integer)]
    for term in similar_terms:
        delta = BindingsDelta(("x",), Counter([(term,)]), Counter())
        assert encode_term(term) in encode_added_and_removed_rows(delta).decode()


@pytest.mark.slow
@pytest.mark.parametrize(("count", "length"), [(4 * MAX_CACHED_TERMS, 200), (100, 100_000)])
def test_term_cache_retains_little_memory(count, length):
    tracemalloc.start()
    try:
        for number in range(count):
            row = (Literal(str(number).zfill(length)),)
            encode_added_and_removed_rows(BindingsDelta(("x",), Counter([row]), Counter()))
        retained_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert retained_bytes < 5_000_000
