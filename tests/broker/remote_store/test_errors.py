"""A remote endpoint that is down, returns errors, breaks off, or sends invalid responses."""

from __future__ import annotations

import threading

import pytest
from support.stores import MemoryResultSink, remote

from triplewire.broker.errors import EndpointError, RequestError, StoreError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query, Update
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT, JSON_RESULTS_FORMAT, TURTLE

SELECT = Query("SELECT ?x { ?s ?p ?x }")
CONSTRUCT = Query("CONSTRUCT WHERE { ?s ?p ?o }")
INSERT = Update("INSERT DATA { <a> <b> 1 }")


OPERATIONS = {
    "evaluate": lambda store: store.evaluate(SELECT),
    "answer": lambda store: store.write_query_results(SELECT, lambda _: JSON_RESULTS_FORMAT, MemoryResultSink()),
    "apply": lambda store: store.apply_update(INSERT),
    "has_graph": lambda store: store.has_graph("http://x/g"),
    "write_graph": lambda store: store.write_graph(GraphStoreWrite(GraphStoreOperation.REPLACE, None)),
}


def test_invalid_endpoint_url_raises_store_error_at_startup():
    with pytest.raises(StoreError, match="endpoint URL"):
        remote("http://[::1/query", "http://127.0.0.1:9/u")


@pytest.mark.parametrize("operation", OPERATIONS)
def test_unreachable_endpoint_gives_status_502(operation):
    store = remote("http://127.0.0.1:9/q", "http://127.0.0.1:9/u")
    with pytest.raises(EndpointError, match="can't be reached") as caught:
        OPERATIONS[operation](store)
    assert (caught.value.status, caught.value.code) == (502, "sparql11_endpoint")
    store.close()


@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("status", [302, 401, 404, 408, 500, 503])
def test_endpoint_error_is_reported_with_its_status_and_a_shortened_body(stub, stub_store, operation, status):
    stub.answer = (status, "text/plain", "no, because " + "x" * 10_000)
    with pytest.raises(EndpointError, match=f"answered {status}: no, because") as caught:
        OPERATIONS[operation](stub_store)
    assert len(caught.value.description) < 600


@pytest.mark.parametrize("operation", OPERATIONS)
def test_endpoint_status_400_becomes_a_parsing_error_for_the_client(stub, stub_store, operation):
    stub.answer = (400, "text/plain", "error at 1:2")
    with pytest.raises(RequestError, match="Parsing failed: error at 1:2") as caught:
        OPERATIONS[operation](stub_store)
    assert (caught.value.status, caught.value.code) == (400, "parsing failed")


GARBAGE = [
    "",
    "garbage",
    "<html>",
    "[]",
    "null",
    '{"head":{}}',
    b"\xff\xfe",
    '{"head":{"vars":["x"]},"results":',
]


@pytest.mark.parametrize("text", GARBAGE)
@pytest.mark.parametrize("kind", ["application/sparql-results+json", "text/html"])
def test_unparsable_select_results_raise_endpoint_error(stub, stub_store, kind, text):
    stub.answer = (200, kind, text)
    with pytest.raises(EndpointError, match="cannot parse"):
        stub_store.evaluate(SELECT)
    with pytest.raises(EndpointError, match="cannot parse"):
        stub_store.write_query_results(SELECT, lambda _: CSV_RESULTS_FORMAT, MemoryResultSink())


@pytest.mark.parametrize("text", ["garbage", "<a> <b>", b"\xff\xfe"])
def test_unparsable_triples_raise_endpoint_error_on_conversion(stub, stub_store, text):
    stub.answer = (200, "application/n-triples", text)
    with pytest.raises(EndpointError, match="cannot parse"):
        stub_store.write_query_results(CONSTRUCT, lambda _: TURTLE, MemoryResultSink())


def test_html_response_to_construct_raises_endpoint_error(stub, stub_store):
    stub.answer = (200, "text/html", "<html>")
    with pytest.raises(EndpointError):
        stub_store.evaluate(CONSTRUCT)


@pytest.mark.parametrize("operation", ["evaluate", "apply"])
def test_lone_surrogates_are_rejected_before_sending(stub_store, operation):
    with pytest.raises(RequestError):
        stub_store.evaluate(Query("ASK { ?s ?p '\ud800' }")) if operation == "evaluate" else stub_store.apply_update(
            Update("INSERT DATA { <a> <b> '\ud800' }")
        )


@pytest.mark.parametrize("format_", [JSON_RESULTS_FORMAT, CSV_RESULTS_FORMAT])
def test_streamed_response_that_breaks_off_raises_endpoint_error(stub, stub_store, format_):
    stub.missing = 100
    with pytest.raises(EndpointError, match=r"interrupted|truncated"):
        stub_store.write_query_results(SELECT, lambda _: format_, MemoryResultSink())


@pytest.mark.parametrize("operation", ["evaluate", "has_graph"])
def test_buffered_response_that_breaks_off_raises_endpoint_error(stub, stub_store, operation):
    stub.missing = 100
    with pytest.raises(EndpointError):
        OPERATIONS[operation](stub_store)


def test_silent_endpoint_times_out_after_the_configured_time(stub):
    release = threading.Event()
    stub.server.RequestHandlerClass.handle_any = lambda _: release.wait(60)
    stub.server.RequestHandlerClass.do_POST = stub.server.RequestHandlerClass.handle_any
    store = remote(stub.url, stub.url, endpoint_timeout_s=0.2)
    with pytest.raises(EndpointError, match="Timeout"):
        store.evaluate(SELECT)
    release.set()
    store.close()
