"""The requests that a remote store sends to its endpoint, and the conversion of the responses."""

from __future__ import annotations

import json
from urllib.parse import parse_qsl, urlsplit

import pyoxigraph
import pytest
from pyoxigraph import Literal
from support.stores import EX, PROLOGUE, MemoryResultSink, ask, fill, remote, serialize_query_results

from triplewire.broker.errors import BrokerError, MalformedRequest, RequestError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query, QueryForm, Update
from triplewire.broker.remote_store.store import translate_graph_write_to_sparql
from triplewire.broker.wire.media import (
    CSV_RESULTS_FORMAT,
    JSON_RESULTS_FORMAT,
    N_TRIPLES,
    RDF_XML,
    TSV_RESULTS_FORMAT,
    TURTLE,
    XML_RESULTS_FORMAT,
)

SELECT = Query("SELECT ?x { ?s ?p ?x }")
CONSTRUCT = Query("CONSTRUCT WHERE { ?s ?p ?o }")
INSERT = Update("INSERT DATA { <a> <b> 1 }")
EMPTY_RESULTS = {"head": {"vars": []}, "results": {"bindings": []}}


# --- requests ---


@pytest.mark.parametrize("method", ["GET", "POST", "URL_ENCODED_POST"])
def test_query_is_sent_with_base_prefixes_and_graph_parameters_by_get_or_post(stub, method):
    store = remote(f"{stub.url}/q?key=1", f"{stub.url}/u", query_method=method)
    text = "SELECT ?x { ?s ?p 'é&=+%20' }"
    store.evaluate(Query(text, ("http://x/g", "http://x/g?a=1&b"), ("http://x/h",)))
    store.close()
    ((verb, path, headers, body),) = stub.asked
    pairs = parse_qsl(urlsplit(path).query, keep_blank_values=True)
    if method == "URL_ENCODED_POST":
        assert headers["Content-Type"] == "application/x-www-form-urlencoded"
        pairs += parse_qsl(body, keep_blank_values=True)
    elif method == "POST":
        assert headers["Content-Type"].startswith("application/sparql-query")
        pairs.append(("query", body))
    assert verb == ("GET" if method == "GET" else "POST")
    assert headers["Accept"] == "application/sparql-results+json"
    assert [value for name, value in pairs if name == "default-graph-uri"] == [
        "http://x/g",
        "http://x/g?a=1&b",
    ]
    assert [value for name, value in pairs if name == "named-graph-uri"] == ["http://x/h"]
    (sent,) = [value for name, value in pairs if name == "query"]
    assert sent.startswith("BASE <http://localhost/> PREFIX rdf: <")
    assert sent.endswith(text)
    assert "\n" not in sent


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_query_parameters_of_the_endpoint_url_are_preserved(stub, method):
    store = remote(f"{stub.url}/q?key=1", f"{stub.url}/u", query_method=method)
    store.evaluate(SELECT)
    store.close()
    assert ("key", "1") in parse_qsl(urlsplit(stub.asked[0][1]).query)


@pytest.mark.parametrize("method", ["POST", "URL_ENCODED_POST"])
def test_update_is_sent_with_its_using_graph_parameters_by_direct_or_form_post(stub, method):
    store = remote(f"{stub.url}/q", f"{stub.url}/u", update_method=method)
    assert store.apply_update(Update("DELETE WHERE { ?s ?p 'ü&' }", ("http://x/g",), ("http://x/h",))) is None
    store.close()
    ((verb, path, _, body),) = stub.asked
    pairs = parse_qsl(urlsplit(path).query) + (parse_qsl(body) if method == "URL_ENCODED_POST" else [("update", body)])
    assert verb == "POST"
    assert urlsplit(path).path == "/u"
    assert dict(pairs)["update"].endswith("DELETE WHERE { ?s ?p 'ü&' }")
    assert dict(pairs)["using-graph-uri"] == "http://x/g"
    assert dict(pairs)["using-named-graph-uri"] == "http://x/h"


@pytest.mark.parametrize("query_method", ["GET", "POST", "URL_ENCODED_POST"])
@pytest.mark.parametrize("update_method", ["POST", "URL_ENCODED_POST"])
def test_real_oxigraph_server_accepts_the_requests_sent_by_get_direct_post_and_form_post(
    oxigraph, query_method, update_method
):
    store = fill(remote(oxigraph.query, oxigraph.update, query_method=query_method, update_method=update_method))
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :é :q 'ü+&%20' }}"))
    assert ask(store, "SELECT ?s ?o { ?s :q ?o }") == [f"{EX}é ü+&%20"]
    assert ask(store, "SELECT ?o { ?s :p ?o }", default_graphs=(f"{EX}g", f"{EX}h")) == ["1", "1", "2"]
    store.close()


def test_invalid_requests_never_reach_the_endpoint(stub, stub_store):
    with pytest.raises(MalformedRequest, match="a query is expected here; this is an update"):
        stub_store.evaluate(Query(INSERT.sparql))
    with pytest.raises(MalformedRequest, match="an update is expected here"):
        stub_store.apply_update(Update(SELECT.sparql))
    for text in ("ASK { SERVICE <http://x/> {} }", "ASK {" + "{" * 500 + "}" * 500 + "}"):
        with pytest.raises(RequestError):
            stub_store.evaluate(Query(text))
    assert stub.asked == []


# --- formats ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("format_", [JSON_RESULTS_FORMAT, XML_RESULTS_FORMAT, CSV_RESULTS_FORMAT, TSV_RESULTS_FORMAT])
def test_json_results_are_converted_to_every_requested_format(stub, stub_store, format_):
    sink = MemoryResultSink()
    stub_store.write_query_results(SELECT, lambda _: format_, sink)
    assert stub.asked[0][2]["Accept"] == f"{format_.media_type}, application/sparql-results+json;q=0.5"
    assert (sink.form, sink.format) == (QueryForm.SELECT, format_)
    if format_ is CSV_RESULTS_FORMAT:
        assert sink.getvalue().split() == [b"x", b"1"]
    else:
        solutions = pyoxigraph.parse_query_results(sink.getvalue(), format=format_.oxigraph_format)
        assert [row["x"] for row in solutions] == [Literal("1")]


def test_rdf_xml_results_may_have_a_byte_order_mark(stub, stub_store):
    namespaces = 'xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:x="http://x/"'
    document = f'\ufeff<?xml version="1.0"?><rdf:RDF {namespaces}><x:A rdf:about="urn:a"/></rdf:RDF>'
    stub.answer = (200, "application/rdf+xml", document)
    assert len(stub_store.evaluate(CONSTRUCT).rows) == 1


@pytest.mark.parametrize("format_", [N_TRIPLES, TURTLE, RDF_XML])
def test_ntriples_results_are_converted_to_every_requested_format(stub, stub_store, format_):
    stub.answer = (200, "application/n-triples", "<urn:a> <http://x/b> _:c .\n" * 2)
    sink = serialize_query_results(stub_store, CONSTRUCT.sparql, format_)
    assert {quad.subject.value for quad in pyoxigraph.parse(sink.getvalue(), format=format_.oxigraph_format)} == {
        "urn:a"
    }
    assert len(stub_store.evaluate(CONSTRUCT).rows) == 1, "each triple once"


@pytest.mark.parametrize(
    ("kind", "text", "format_"),
    [
        ("Text/CSV; charset=utf-8", "as it is", CSV_RESULTS_FORMAT),
        ("application/json", "{}", JSON_RESULTS_FORMAT),
        ("text/xml", "<x/>", XML_RESULTS_FORMAT),
    ],
)
def test_response_in_the_requested_format_is_forwarded_unchanged(stub, stub_store, kind, text, format_):
    stub.answer = (200, kind, text)
    assert serialize_query_results(stub_store, SELECT.sparql, format_).getvalue() == text.encode()


@pytest.mark.parametrize(
    ("answer", "there"),
    [({"head": {}, "boolean": True}, True), ({"head": {}, "boolean": False}, False), (EMPTY_RESULTS, False)],
)
def test_has_graph_sends_an_ask_that_also_finds_empty_graphs(stub, stub_store, answer, there):
    stub.answer = (200, "application/sparql-results+json", json.dumps(answer))
    assert stub_store.has_graph("http://x/g") is there
    assert "GRAPH <http://x/g> {}" in stub.asked[0][3]


def test_unacceptable_format_fails_before_contacting_the_endpoint(stub, stub_store):

    def choose(_):
        raise BrokerError("none")

    with pytest.raises(BrokerError, match="none"):
        stub_store.write_query_results(SELECT, choose, MemoryResultSink())
    assert stub.asked == []


def test_graph_store_put_is_translated_into_drop_create_and_insert_data():
    write = GraphStoreWrite(GraphStoreOperation.REPLACE, "http://x/g", "<a> <b> <c> .")
    assert translate_graph_write_to_sparql(write, graph_exists=True) == (
        "DROP SILENT GRAPH <http://x/g> ; CREATE SILENT GRAPH <http://x/g> ; "
        "INSERT DATA { GRAPH <http://x/g> { <a> <b> <c> . } }"
    )
