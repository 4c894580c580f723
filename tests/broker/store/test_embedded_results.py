"""Graph Store writes and serialized query results, on every kind of store."""

from __future__ import annotations

import gc
import json
import threading

import pyoxigraph
import pytest
from pyoxigraph import BlankNode
from support.stores import DATA, EX, PROLOGUE, MemoryResultSink, ask, serialize_query_results

from triplewire.broker.errors import GraphNotFound, NotAcceptable, RequestTooLarge, strip_tracebacks
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Query, QueryForm, Update
from triplewire.broker.wire.media import (
    GRAPH_FORMATS,
    JSON_RESULTS_FORMAT,
    RESULTS_FORMATS,
    TURTLE,
    formats_for_query,
    negotiate_response_format,
)
from triplewire.broker.wire.results import parse_results

# --- the Graph Store Protocol -----------------------------------------------------------------------------------

TRIPLES = f'_:x <{EX}p> "new" .\n_:x <{EX}q> _:x .\n'


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "graph", "created", "values"),
    [
        (GraphStoreOperation.MERGE, "g", False, ["1", "1", "new"]),
        (GraphStoreOperation.REPLACE, "g", False, ["new"]),
        (GraphStoreOperation.DROP, "g", False, []),
        (GraphStoreOperation.MERGE, "new", True, ["new"]),
        (GraphStoreOperation.REPLACE, "new", True, ["new"]),
        (GraphStoreOperation.MERGE, None, False, ["0", "new"]),
        (GraphStoreOperation.REPLACE, None, False, ["new"]),
        (GraphStoreOperation.DROP, None, False, []),
    ],
)
def test_graph_store_write_changes_only_its_graph_and_reports_whether_it_created_it(
    any_store, edit, graph, created, values
):
    iri = graph and EX + graph
    assert any_store.write_graph(GraphStoreWrite(edit, iri, TRIPLES)) is created
    pattern = "{ ?s :p ?o }"
    stored_values = ask(any_store, f"SELECT ?o {pattern if iri is None else f'{{ GRAPH <{iri}> {pattern} }}'}")
    assert stored_values == values
    assert ask(any_store, "SELECT ?o { GRAPH :h { ?s :p ?o } }") == ["2"]
    if iri:
        assert any_store.has_graph(iri) is (edit is not GraphStoreOperation.DROP)


def test_dataset_write_merges_or_replaces_all_graphs(any_store):
    quads = f'_:x <{EX}p> "new" .\n_:x <{EX}p> "in g" <{EX}g> .\n'
    query = "SELECT ?o { { ?s :p ?o } UNION { GRAPH ?any { ?s :p ?o } } }"
    before = ask(any_store, query)
    assert (
        any_store.write_graph(GraphStoreWrite(GraphStoreOperation.MERGE, None, quads, is_whole_dataset=True)) is False
    )
    assert ask(any_store, query) == sorted([*before, "in g", "new"])
    any_store.write_graph(GraphStoreWrite(GraphStoreOperation.REPLACE, None, quads, is_whole_dataset=True))
    assert ask(any_store, query) == ["in g", "new"]
    assert ask(any_store, "ASK { ?s :p 'new' GRAPH :g { ?s :p 'in g' } }") == ["true"]


def test_dropping_a_missing_graph_fails_and_does_not_create_it(any_store):
    assert not any_store.has_graph(f"{EX}nowhere")
    with pytest.raises(GraphNotFound, match="nowhere"):
        any_store.write_graph(GraphStoreWrite(GraphStoreOperation.DROP, f"{EX}nowhere"))
    assert not any_store.has_graph(f"{EX}nowhere")


def test_empty_put_creates_a_graph_and_delete_removes_it(memory):
    for created in (True, False):
        assert memory.write_graph(GraphStoreWrite(GraphStoreOperation.REPLACE, f"{EX}e")) is created
        assert memory.has_graph(f"{EX}e")
    memory.write_graph(GraphStoreWrite(GraphStoreOperation.DROP, f"{EX}e"))
    assert not memory.has_graph(f"{EX}e")


# --- answers as bytes -------------------------------------------------------------------------------------------


def test_serialized_results_parse_back_in_every_format(any_store):
    for format_ in RESULTS_FORMATS:
        sink = serialize_query_results(any_store, "SELECT ?s ?o { GRAPH :g { ?s :p ?o } }", format_)
        assert sink.format is format_
        assert sink.form is QueryForm.SELECT
        assert sink.getvalue().count(f"{EX}b".encode()) == 1, format_
        if format_.media_type != "text/csv":
            parsed = pyoxigraph.parse_query_results(sink.getvalue(), format=format_.oxigraph_format)
            assert sorted(str(row["s"]) for row in parsed) == [f"<{EX}a>", f"<{EX}b>"], format_
    for format_ in GRAPH_FORMATS:
        sink = serialize_query_results(any_store, "CONSTRUCT { ?s :p ?o } WHERE { GRAPH :g { ?s :p ?o } }", format_)
        assert sink.format is format_
        assert sink.form.returns_triples
        parsed = {quad.triple for quad in pyoxigraph.parse(sink.getvalue(), format=format_.oxigraph_format)}
        assert {triple.subject.value for triple in parsed} == {f"{EX}a", f"{EX}b"}, format_


def test_ask_result_is_serialized_as_a_boolean(any_store):
    sink = serialize_query_results(any_store, "ASK { :a :p 0 }", JSON_RESULTS_FORMAT)
    assert (sink.form, json.loads(sink.getvalue())) == (QueryForm.ASK, {"head": {}, "boolean": True})


def test_blank_node_labels_are_stable_across_queries(memory):
    """Subscriptions compare rows by these labels."""
    memory.apply_update(Update("INSERT DATA { _:x <p> [] }"))
    query = Query("SELECT ?s ?o { ?s ?p ?o }")
    (first,) = memory.evaluate(query).rows
    assert all(isinstance(term, BlankNode) for term in first)
    assert memory.evaluate(query).rows == (first,)
    sink = MemoryResultSink()
    memory.write_query_results(query, lambda _: JSON_RESULTS_FORMAT, sink)
    assert parse_results(sink.getvalue()).rows == (first,)


@pytest.mark.parametrize("text", ["SELECT * { ?s ?p ?o }", "CONSTRUCT WHERE { ?s ?p ?o }", "ASK {}"])
def test_query_refused_with_406_causes_no_cross_thread_cleanup_error_in_oxigraph(memory, capfd, text):
    """Oxigraph's iterators must not be freed by another thread."""
    errors = []

    def read():
        try:
            memory.write_query_results(
                Query(text),
                lambda form: negotiate_response_format("text/html", formats_for_query(form)),
                MemoryResultSink(),
            )
        except NotAcceptable as error:
            errors.append(strip_tracebacks(error))

    thread = threading.Thread(target=read)
    thread.start()
    thread.join()
    assert [error.status for error in errors] == [406]
    errors.clear()
    gc.collect()
    assert capfd.readouterr().err == ""


@pytest.mark.parametrize("text", ["SELECT * { ?s ?p ?o }", "CONSTRUCT WHERE { ?s ?p ?o }"])
def test_error_while_writing_results_aborts_the_query_and_propagates(memory, text):
    memory.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {DATA} }}"))

    class FullSink(MemoryResultSink):
        def write(self, _):
            raise RequestTooLarge("enough")

    with pytest.raises(RequestTooLarge, match="enough"):
        memory.write_query_results(
            Query(text), lambda form: TURTLE if form.returns_triples else JSON_RESULTS_FORMAT, FullSink()
        )
