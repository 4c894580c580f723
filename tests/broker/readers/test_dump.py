"""Oxigraph's dump as the response of the Graph Store, compared with the query that it replaces.

A dump is only N-Quads, so a request for TriG takes the general path.
"""

from __future__ import annotations

import io
from random import Random

import httpx
import pytest
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, Store, parse, serialize
from support.examples import examples
from support.random_quads import GRAPHS, generate_quads
from support.running import RunningBroker
from support.secured import SecuredBroker

from triplewire.broker.readers.dump import write_dump

STORE = "/rdf-graph-store"
INFERENCE = ("inference.rules=rdfs-plus", "inference.graphs=*", "inference.reveals=default")
SELECTIONS = ("", "default", "urn:triplewire:inferred", *(graph[1:-1] for graph in GRAPHS[1:]))
SCHEMA = b"<http://e/p> <http://www.w3.org/2000/01/rdf-schema#subPropertyOf> <http://e/inferred> .\n"


def put_random_dataset(http, seed, headers=None):
    dump = SCHEMA + serialize(generate_quads(Random(seed), 80), format=RdfFormat.N_QUADS)
    response = http.put(STORE, content=dump, headers={"Content-Type": "application/n-quads", **(headers or {})})
    assert response.status_code == 204, response.text


def compare_paths(http, headers=None):
    """Request each selection on both paths, assert that they agree, and return the graphs that were received."""
    graphs = set()
    for parameters in ({}, *({"export": selection} for selection in SELECTIONS)):
        results = []
        for format_ in (RdfFormat.N_QUADS, RdfFormat.TRIG):
            response = http.get(STORE, params=parameters, headers={"Accept": format_.media_type, **(headers or {})})
            quads = list(parse(response.content, format_)) if response.is_success else []
            graphs.update(str(quad.graph_name) for quad in quads)
            results.append((response.status_code, sorted(map(str, quads))))
        assert results[0] == results[1], parameters
    return graphs


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        INFERENCE,
        ("store.engine=disk", *INFERENCE),
        ("scheduler.reader_isolation=thread", *INFERENCE),
        ("sparql.union_default_graph=true",),
    ],
    ids=["memory", "disk", "threads", "union"],
)
def test_dump_has_the_quads_of_the_query(tmp_path, settings):
    broker = RunningBroker.start(f"--data={tmp_path}/data", *(f"--set={each}" for each in settings), memory=False)
    try:
        with httpx.Client(base_url=broker.http) as http:
            for seed in range(examples(40) // 5):
                put_random_dataset(http, seed)
                assert set(GRAPHS[1:]) <= compare_paths(http)
    finally:
        broker.stop()


@pytest.mark.slow
@pytest.mark.parametrize("isolation", ["process", "thread"])
def test_dump_has_only_the_graphs_that_the_client_may_read(tmp_path, isolation):
    with SecuredBroker(tmp_path, f"scheduler.reader_isolation={isolation}", *INFERENCE) as broker:
        put_random_dataset(broker.http, 1, broker.headers())
        graphs = compare_paths(broker.http, broker.headers("some"))
    assert graphs == {"<http://localhost/g>", "<urn:triplewire:inferred:http://localhost/g>"}


@pytest.mark.slow
@pytest.mark.parametrize("isolation", ["process", "thread"])
def test_dump_that_exceeds_the_limit_on_results_is_cut_off(isolation):
    broker = RunningBroker.start(f"--set=scheduler.reader_isolation={isolation}", "--set=limits.result_bytes=300000")
    triples = "".join(f"<a:s> <a:p> '{number:01000}' .\n" for number in range(500))
    try:
        with httpx.Client(base_url=broker.http) as http:
            assert http.put(f"{STORE}?default", content=triples, headers={"Content-Type": "text/turtle"}).is_success
            with pytest.raises(httpx.TransportError):
                http.get(STORE)
            assert http.get(f"{STORE}?export").text.count("\n") == 500
    finally:
        broker.stop()


class BytewiseStore:
    """A store that writes its dumps one byte at a time. Oxigraph does not promise where it splits them."""

    def __init__(self, store):
        self._store = store

    def dump(self, file, format_, from_graph):
        for byte in self._store.dump(format=format_, from_graph=from_graph):
            file.write(bytes([byte]))


def test_graph_name_is_added_wherever_oxigraph_splits_its_output():
    graph = NamedNode("a:g")
    store = Store()
    store.extend(Quad(graph, graph, Literal(text), graph) for text in ("..", " .\n"))
    file = io.BytesIO()
    write_dump(BytewiseStore(store), frozenset({"a:g", "a:missing"}), file)
    assert sorted(file.getvalue().splitlines()) == sorted(store.dump(format=RdfFormat.N_QUADS).splitlines())
