"""Truncated responses of an endpoint are errors, and complete ones are parsed by their content type."""

from __future__ import annotations

import json

import pytest
from pyoxigraph import Literal
from support.stores import MemoryResultSink

from triplewire.broker.errors import EndpointError
from triplewire.broker.model import Query
from triplewire.broker.wire.media import (
    CSV_RESULTS_FORMAT,
    JSON_RESULTS_FORMAT,
    N_TRIPLES,
    TSV_RESULTS_FORMAT,
    TURTLE,
    XML_RESULTS_FORMAT,
)

SELECT = Query("SELECT ?x { ?s ?p ?x }")
ASK = Query("ASK {}")
CONSTRUCT = Query("CONSTRUCT WHERE { ?s ?p ?o }")
JSON_RESULTS_TYPE = "application/sparql-results+json"


@pytest.mark.parametrize(
    ("status", "header", "why"),
    [
        (200, "X-SPARQL-MaxRows", "10000 rows at most: see ResultSetMaxRows"),
        (206, "X-SQL-State", "206, its time ran out"),
    ],
)
def test_partial_results_from_virtuoso_are_an_error(stub, stub_store, status, header, why):
    """Subscribers would be told that the missing rows were removed."""
    stub.answer = (status, *stub.answer[1:])
    stub.headers = {header: "10000"}
    with pytest.raises(EndpointError, match=why):
        stub_store.evaluate(SELECT)
    with pytest.raises(EndpointError, match=why):
        stub_store.write_query_results(SELECT, lambda _: JSON_RESULTS_FORMAT, MemoryResultSink())


FUSEKI_TIMEOUT_TRAILER = (
    "\n##  Query cancelled due to timeout during execution   ##\n##  ****          Incomplete results           "
    "****   ##\n"
)


@pytest.mark.parametrize(
    ("kind", "text", "format_"),
    [
        ("text/csv", f"x\r\n1\r\n{FUSEKI_TIMEOUT_TRAILER}", CSV_RESULTS_FORMAT),
        ("text/tab-separated-values", f"?x\n1\n{FUSEKI_TIMEOUT_TRAILER}", TSV_RESULTS_FORMAT),
        (
            JSON_RESULTS_TYPE,
            '{"head":{"vars":["x"]},"results":{"bindings":[{"x":{"type":"literal","value":"1"',
            JSON_RESULTS_FORMAT,
        ),
        (
            JSON_RESULTS_TYPE,
            f'{{"head":{{"vars":["x"]}},"results":{{"bindings":[{{}}{FUSEKI_TIMEOUT_TRAILER}',
            JSON_RESULTS_FORMAT,
        ),
        ("application/sparql-results+xml", "<sparql><head/><results><result", XML_RESULTS_FORMAT),
        ("application/n-triples", f"<urn:a> <urn:b> <urn:c> .{FUSEKI_TIMEOUT_TRAILER}", N_TRIPLES),
        (JSON_RESULTS_TYPE, '{"head":{"vars":["x"]},"results":{"bindings":[', CSV_RESULTS_FORMAT),
    ],
)
def test_endpoint_response_that_ends_midway_raises_endpoint_error(stub, stub_store, kind, text, format_):
    """Fuseki sends status 200 first, and reports a timeout only at the end of the body."""
    stub.answer = (200, kind, text)
    query = CONSTRUCT if format_ is N_TRIPLES else SELECT
    with pytest.raises(EndpointError, match=r"interrupted|truncated|cannot parse"):
        stub_store.write_query_results(query, lambda _: format_, MemoryResultSink())


@pytest.mark.parametrize("rows", [0, 1])
@pytest.mark.parametrize("format_", [JSON_RESULTS_FORMAT, XML_RESULTS_FORMAT, CSV_RESULTS_FORMAT])
def test_select_style_ask_result_of_virtuoso_becomes_a_boolean(stub, stub_store, rows, format_):
    true_row = {
        "__ASK_RETVAL": {
            "type": "typed-literal",
            "datatype": "http://www.w3.org/2001/XMLSchema#integer",
            "value": "1",
        }
    }
    document = {"head": {"link": [], "vars": ["__ASK_RETVAL"]}, "results": {"bindings": [true_row] * rows}}
    stub.answer = (200, JSON_RESULTS_TYPE, json.dumps(document))
    assert stub_store.evaluate(ASK).rows == ((Literal(bool(rows)),),)
    assert stub_store.has_graph("http://x/g") is bool(rows)
    sink = MemoryResultSink()
    stub_store.write_query_results(ASK, lambda _: format_, sink)
    assert (b"true" if rows else b"false") in sink.getvalue()


def test_turtle_response_is_parsed_although_ntriples_was_requested(stub, stub_store):
    """QLever always sends Turtle."""
    stub.answer = (200, "text/turtle", "@prefix x: <http://x/> . x:a x:b 1, 2 .")
    assert len(stub_store.evaluate(CONSTRUCT).rows) == 2
    sink = MemoryResultSink()
    stub_store.write_query_results(CONSTRUCT, lambda _: N_TRIPLES, sink)
    assert len(sink.getvalue().splitlines()) == 2
    sink = MemoryResultSink()
    stub_store.write_query_results(CONSTRUCT, lambda _: TURTLE, sink)
    assert sink.getvalue() == stub.answer[2].encode()


def test_xml_results_are_parsed_although_json_was_requested(stub, stub_store):
    xml = (
        '<?xml version="1.0"?><sparql xmlns="http://www.w3.org/2005/sparql-results#"><head><variable name="x"/></head>'
        '<results><result><binding name="x"><literal>1</literal></binding></result></results></sparql>'
    )
    stub.answer = (200, "application/sparql-results+xml", xml)
    assert stub_store.evaluate(SELECT).rows == ((Literal("1"),),)
    sink = MemoryResultSink()
    stub_store.write_query_results(SELECT, lambda _: JSON_RESULTS_FORMAT, sink)
    assert json.loads(sink.getvalue())["results"]["bindings"] == [{"x": {"type": "literal", "value": "1"}}]
