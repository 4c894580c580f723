"""Tests of parsing the registry's RDF, including invalid statements."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, RdfFormat

from triplewire.gates.relay.tracker.registry_entries import (
    RDF_NIL,
    REGISTRY_PREDICATES,
    TW_TRACKER_PREDICATE,
    RegisteredStream,
    parse_registry,
    rows_to_triples,
)

PREFIXES = (
    "@prefix tw: <urn:triplewire:> . @prefix dct: <http://purl.org/dc/terms/> . "
    "@prefix rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#> . "
)
ONE, TWO = "http://one.example:8003", "https://two.example"


def parse_turtle(turtle):
    """Return the registry entries and problems of a Turtle text."""
    quads = pyoxigraph.parse(PREFIXES + turtle, format=RdfFormat.TURTLE)
    return parse_registry([(quad.subject, quad.predicate, quad.object) for quad in quads])


def test_entry_has_title_publishers_ordered_trackers_and_degree():
    streams, problems = parse_turtle(
        f'<urn:s> dct:identifier "traffic" ; dct:title "Traffic"@en ; tw:mayPublish "a", "b" ;'
        f" tw:tracker ( <{TWO}/> <{ONE}> ) ; tw:degree 6 ."
    )

    assert streams == {"traffic": RegisteredStream("traffic", "Traffic", frozenset("ab"), (TWO, ONE), 6)}
    assert problems == []


def test_stream_listing_no_publishers_allows_none_and_a_wildcard_allows_all():
    streams, _ = parse_turtle(
        '<urn:a> dct:identifier "closed" . <urn:b> dct:identifier "open" ; tw:mayPublish "*", "a" .'
    )

    assert streams["closed"].allowed_publisher_ids == frozenset()
    assert streams["open"].allowed_publisher_ids is None


def test_resource_without_an_identifier_is_ignored():
    assert parse_turtle('<urn:a> dct:title "A document" ; dct:creator <urn:b> .') == ({}, [])


@pytest.mark.parametrize(
    "line",
    [
        "tw:tracker <http://one.example>",
        "tw:tracker ( <ftp://one.example> )",
        'tw:tracker ( "http://one.example" )',
        "tw:tracker ( <http://one.example?x=1> )",
        "tw:tracker ( <http:///path> )",
        "tw:tracker ( <http://one.example> ), ( <http://two.example> )",
        "tw:tracker _:a . _:a rdf:first <http://one.example> ; rdf:rest _:a",
        "tw:tracker _:a . _:a rdf:first <http://one.example>",
        "tw:tracker _:a . _:a rdf:first <http://one.example>, <http://two.example> ; rdf:rest rdf:nil",
        "tw:tracker ( " + " ".join(f"<http://t{n}.example>" for n in range(17)) + " )",
        "tw:degree 1",
        "tw:degree 33",
        "tw:degree 4, 6",
        'tw:degree "four"',
        "tw:degree <urn:four>",
        'tw:degree "\u0664"',
    ],
)
def test_invalid_tracker_list_or_degree_is_reported_and_ignored(line):
    streams, problems = parse_turtle(f'<urn:s> dct:identifier "s" ; tw:mayPublish "a" ; {line} .')

    assert streams == {"s": RegisteredStream("s", allowed_publisher_ids=frozenset("a"))}
    assert len(problems) == 1
    assert "'s'" in problems[0]


@pytest.mark.parametrize("text", ["<urn:a>", '""', f'"{"x" * 257}"'])
def test_invalid_publisher_name_is_reported_and_ignored(text):
    streams, problems = parse_turtle(f'<urn:s> dct:identifier "s" ; tw:mayPublish {text} .')

    assert streams == {"s": RegisteredStream("s")}
    assert len(problems) == 1


def test_stream_described_twice_is_reported_and_allows_no_publishers():
    streams, problems = parse_turtle(
        '<urn:a> dct:identifier "s" ; tw:mayPublish "*" . <urn:b> dct:identifier "s" ; tw:mayPublish "b" .'
    )

    assert streams == {"s": RegisteredStream("s")}
    assert "twice" in problems[0]


def test_resource_with_two_identifiers_is_ignored():
    streams, problems = parse_turtle('<urn:a> dct:identifier "s", "t" ; tw:mayPublish "*" .')

    assert streams == {}
    assert "more than one" in problems[0]


def test_repeated_tracker_is_listed_once():
    streams, _ = parse_turtle(f'<urn:a> dct:identifier "s" ; tw:tracker ( <{ONE}> <{TWO}> <{ONE}/> ) .')

    assert streams["s"].tracker_urls == (ONE, TWO)


def test_rows_that_are_not_triples_are_dropped():
    good = {"s": BlankNode("a"), "p": RDF_NIL, "o": Literal("x")}
    assert rows_to_triples(
        [
            good,
            {"s": Literal("x"), "p": RDF_NIL, "o": RDF_NIL},
            {"p": RDF_NIL, "o": RDF_NIL},
            {"s": RDF_NIL, "p": RDF_NIL},
        ]
    ) == [(BlankNode("a"), RDF_NIL, Literal("x"))]


_NODES = st.sampled_from([BlankNode("a"), BlankNode("b"), RDF_NIL, NamedNode("urn:s"), NamedNode(ONE)])
_TERMS = _NODES | st.sampled_from([Literal("s"), Literal("*"), Literal("4"), Literal("")])


@given(st.lists(st.tuples(_NODES, st.sampled_from(REGISTRY_PREDICATES), _TERMS), max_size=40), st.randoms())
def test_arbitrary_triples_parse_the_same_in_any_order(triples, rng):
    streams, problems = parse_registry(triples)
    rng.shuffle(triples)
    again, others = parse_registry(triples)

    assert (streams, sorted(problems)) == (again, sorted(others))
    names = {o.value for _, p, o in triples if p == REGISTRY_PREDICATES[0] and isinstance(o, Literal)}
    assert streams.keys() <= names
    for stream in streams.values():
        assert len(set(stream.tracker_urls)) == len(stream.tracker_urls) <= 16


def test_stream_with_two_tracker_lists_is_reported_as_invalid_even_if_one_is_empty():
    stream = NamedNode("urn:s")
    lists = [(stream, TW_TRACKER_PREDICATE, head) for head in (RDF_NIL, BlankNode("a"))]
    _, (problem,) = parse_registry([(stream, REGISTRY_PREDICATES[0], Literal("s")), *lists])
    assert "must be one list" in problem
