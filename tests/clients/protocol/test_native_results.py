"""Oxigraph's parser of results gives the rows of the general one, or declines."""

import json
from random import Random

import pytest

from triplewire.broker.wire.results import parse_results
from triplewire.clients.protocol.flows import HttpReply, parse_query_response
from triplewire.clients.protocol.native_results import parse_results_natively

XSD = "http://www.w3.org/2001/XMLSchema#"
IRI = {"type": "uri", "value": "http://example.org/é"}
TERMS = [
    IRI,
    {"type": "bnode", "value": "0a"},
    {"type": "literal", "value": 'a "b"\n\0😀'},
    {"type": "literal", "value": "a", "xml:lang": "en-US"},
    {"type": "literal", "value": "a", "xml:lang": "ar", "its:dir": "rtl"},
    {"type": "literal", "value": "007", "datatype": f"{XSD}int"},
    {"type": "typed-literal", "value": "1.50", "datatype": f"{XSD}decimal"},
    {"type": "literal", "value": "no number", "datatype": f"{XSD}double"},
]
UNUSUAL_TERMS = [
    {"type": "uri", "value": "http://example.org/?filter[year]=1"},
    {"type": "bnode", "value": "nodeID://b1"},
    {"type": "literal", "value": "a", "xml:lang": "en_US"},
    {"type": "triple", "value": {"subject": IRI, "predicate": IRI, "object": IRI}},
    {"type": "literal", "value": "x" * 17_000_000},
]


def encode(rows):
    return json.dumps({"head": {"vars": [*"abc"]}, "results": {"bindings": rows}}, separators=(",", ":")).encode()


def draw_rows(seed):
    rng = Random(seed)
    return [{name: rng.choice(TERMS) for name in rng.sample("abc", rng.randint(0, 3))} for _ in range(50)]


@pytest.mark.parametrize("seed", range(5))
def test_rows_equal_those_of_the_general_parser(seed):
    body = encode(draw_rows(seed))
    assert parse_results_natively(body) == parse_results(body)
    assert parse_results_natively(body[:-2]) is None


@pytest.mark.parametrize("index", range(len(UNUSUAL_TERMS)))
def test_unusual_terms_are_still_read(index):
    body = encode([*draw_rows(0), {"b": UNUSUAL_TERMS[index]}])
    reply = HttpReply(200, {"content-type": "application/sparql-results+json"}, body)
    assert parse_query_response(reply) == parse_results(body)


@pytest.mark.parametrize("name", [b"object", rb"\u006fbject"])
def test_deep_triple_term_does_not_crash_the_process(name):
    body = encode([{"a": IRI}]).replace(b'{"type"', b'{"value":{"%b":' % name * 200_000 + b'{"type"')
    assert parse_results_natively(body) is None
