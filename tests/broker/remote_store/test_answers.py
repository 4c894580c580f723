"""Answers that are not whole are errors, and others are read by the type that they have."""

from __future__ import annotations

import json

import pytest
from pyoxigraph import Literal
from support.stores import File

from triplewire.broker.errors import EndpointError
from triplewire.broker.model import Query
from triplewire.broker.wire.media import CSV, JSON, N_TRIPLES, TSV, TURTLE, XML

SELECT = Query("SELECT ?x { ?s ?p ?x }")
ASK = Query("ASK {}")
CONSTRUCT = Query("CONSTRUCT WHERE { ?s ?p ?o }")
RESULTS = "application/sparql-results+json"


@pytest.mark.parametrize(
    ("status", "header", "why"),
    [
        (200, "X-SPARQL-MaxRows", "10000 rows at most: see ResultSetMaxRows"),
        (206, "X-SQL-State", "206, its time ran out"),
    ],
)
def test_a_part_of_the_results_is_not_taken_for_all_of_them(stub, stub_store, status, header, why):
    """Virtuoso has two limits that shorten an answer: what is missing would be told as removed."""
    stub.answer = (status, *stub.answer[1:])
    stub.headers = {header: "10000"}
    with pytest.raises(EndpointError, match=why):
        stub_store.evaluate(SELECT)
    with pytest.raises(EndpointError, match=why):
        stub_store.answer(SELECT, lambda _: JSON, File())


FUSEKI = "\n##  Query cancelled due to timeout during execution   ##\n##  ****          Incomplete results           ****   ##\n"


@pytest.mark.parametrize(
    ("kind", "text", "format_"),
    [
        ("text/csv", f"x\r\n1\r\n{FUSEKI}", CSV),
        ("text/tab-separated-values", f"?x\n1\n{FUSEKI}", TSV),
        (RESULTS, '{"head":{"vars":["x"]},"results":{"bindings":[{"x":{"type":"literal","value":"1"', JSON),
        (RESULTS, f'{{"head":{{"vars":["x"]}},"results":{{"bindings":[{{}}{FUSEKI}', JSON),
        ("application/sparql-results+xml", "<sparql><head/><results><result", XML),
        ("application/n-triples", f"<urn:a> <urn:b> <urn:c> .{FUSEKI}", N_TRIPLES),
        (RESULTS, '{"head":{"vars":["x"]},"results":{"bindings":[', CSV),
    ],
)
def test_an_answer_that_ends_in_the_middle_is_an_error(stub, stub_store, kind, text, format_):
    """Fuseki says 200 before it knows, and writes at the end that it has given up."""
    stub.answer = (200, kind, text)
    query = CONSTRUCT if format_ is N_TRIPLES else SELECT
    with pytest.raises(EndpointError, match=r"broke off|can.t be read"):
        stub_store.answer(query, lambda _: format_, File())


@pytest.mark.parametrize("rows", [0, 1])
@pytest.mark.parametrize("format_", [JSON, XML, CSV])
def test_virtuosos_ask_is_an_ask(stub, stub_store, rows, format_):
    """It answers with a SELECT's results: a row for yes, none for no."""
    one = {
        "__ASK_RETVAL": {
            "type": "typed-literal",
            "datatype": "http://www.w3.org/2001/XMLSchema#integer",
            "value": "1",
        }
    }
    found = {"head": {"link": [], "vars": ["__ASK_RETVAL"]}, "results": {"bindings": [one] * rows}}
    stub.answer = (200, RESULTS, json.dumps(found))
    assert stub_store.evaluate(ASK).rows == ((Literal(bool(rows)),),)
    assert stub_store.has_graph("http://x/g") is bool(rows)
    sink = File()
    stub_store.answer(ASK, lambda _: format_, sink)
    assert (b"true" if rows else b"false") in sink.getvalue()


def test_triples_are_read_by_their_type(stub, stub_store):
    """QLever sends Turtle, whatever is asked for."""
    stub.answer = (200, "text/turtle", "@prefix x: <http://x/> . x:a x:b 1, 2 .")
    assert len(stub_store.evaluate(CONSTRUCT).rows) == 2
    sink = File()
    stub_store.answer(CONSTRUCT, lambda _: N_TRIPLES, sink)
    assert len(sink.getvalue().splitlines()) == 2
    sink = File()
    stub_store.answer(CONSTRUCT, lambda _: TURTLE, sink)
    assert sink.getvalue() == stub.answer[2].encode()


def test_rows_are_read_by_their_type(stub, stub_store):
    """An endpoint may know XML only."""
    xml = (
        '<?xml version="1.0"?><sparql xmlns="http://www.w3.org/2005/sparql-results#"><head><variable name="x"/></head>'
        '<results><result><binding name="x"><literal>1</literal></binding></result></results></sparql>'
    )
    stub.answer = (200, "application/sparql-results+xml", xml)
    assert stub_store.evaluate(SELECT).rows == ((Literal("1"),),)
    sink = File()
    stub_store.answer(SELECT, lambda _: JSON, sink)
    assert json.loads(sink.getvalue())["results"]["bindings"] == [{"x": {"type": "literal", "value": "1"}}]
