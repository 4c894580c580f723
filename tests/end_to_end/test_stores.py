"""A broker process behaves the same with memory, disk and remote stores."""

from __future__ import annotations

import json

import httpx
import pytest
import websockets
from support.running import RunningBroker, free_port
from support.stub_endpoint import StubEndpoint

pytestmark = pytest.mark.slow
EX = "PREFIX ex: <http://example.org/> "


@pytest.fixture(params=["memory", "disk", "remote", "remote by form"])
def any_broker(request, tmp_path, oxigraph):
    """Empty broker for each kind of store."""
    arguments = []
    if request.param == "disk":
        arguments = ["--data", str(tmp_path / "data")]
    elif request.param.startswith("remote"):
        httpx.post(oxigraph.update, content="DROP ALL", headers={"Content-Type": "application/sparql-update"})
        arguments = [
            f"--set=store.query_endpoint={oxigraph.query}",
            f"--set=store.update_endpoint={oxigraph.update}",
        ]
        if request.param.endswith("form"):
            methods = ("--set=store.query_method=GET", "--set=store.update_method=URL_ENCODED_POST")
            arguments += methods
    running = RunningBroker.start(*arguments, memory=not arguments)
    yield running
    assert running.stop() == 0


def update(broker, text, **graphs):
    response = httpx.post(f"{broker.http}/update", data={"update": EX + text, **graphs})
    assert response.status_code == 200, response.text


def query_rows(broker, text):
    response = httpx.get(f"{broker.http}/query", params={"query": EX + text})
    assert response.status_code == 200, response.text
    return response.json()["results"]["bindings"]


async def test_every_store_supports_subscriptions_updates_and_graph_store_protocol(any_broker):
    async with websockets.connect(any_broker.ws) as socket:
        query = EX + "SELECT ?s ?o { GRAPH ?g { ?s ex:p ?o } }"
        await socket.send(json.dumps({"subscribe": {"sparql": query, "alias": "all"}}))
        first = json.loads(await socket.recv())["notification"]
        assert first["addedResults"]["results"]["bindings"] == []
        update(any_broker, "INSERT DATA { GRAPH ex:g { ex:a ex:p 1, 'zwei'@de, <relative> } }")
        notification = json.loads(await socket.recv())["notification"]
        assert notification["sequence"] == 1
        assert len(notification["addedResults"]["results"]["bindings"]) == 3
        graph = {"graph": "http://example.org/h"}
        turtle = {"Content-Type": "text/turtle"}
        store = f"{any_broker.http}/rdf-graph-store"
        body = "@prefix ex: <http://example.org/> . ex:b ex:p [ ex:q 2 ] ."
        assert httpx.put(store, params=graph, content=body, headers=turtle).status_code == 201
        notification = json.loads(await socket.recv())["notification"]
        assert notification["addedResults"]["results"]["bindings"][0]["o"]["type"] == "bnode"
        assert httpx.delete(store, params=graph).status_code == 204
        notification = json.loads(await socket.recv())["notification"]
        assert len(notification["removedResults"]["results"]["bindings"]) == 1
        assert httpx.get(store, params=graph).status_code == 404
        wrong = httpx.post(f"{any_broker.http}/update", data={"update": "INSERT DATA {"})
        assert (wrong.status_code, wrong.json()["error"]) == (400, "parsing failed")
    assert len(query_rows(any_broker, "SELECT ?o { GRAPH ex:g { ex:a ex:p ?o } }")) == 3


def test_every_store_applies_default_graph_uri_and_using_graph_uri_parameters(any_broker):
    update(any_broker, "INSERT DATA { GRAPH ex:g { ex:a ex:p 1 } }")
    using = {"using-graph-uri": "http://example.org/g"}
    update(any_broker, "INSERT { ex:a ex:copy ?o } WHERE { ?s ex:p ?o }", **using)
    assert len(query_rows(any_broker, "SELECT ?o { ex:a ex:copy ?o }")) == 1
    response = httpx.get(
        f"{any_broker.http}/query",
        params={"query": EX + "SELECT ?o { ?s ex:p ?o }", "default-graph-uri": "http://example.org/g"},
    )
    assert len(response.json()["results"]["bindings"]) == 1


RESULT_FORMATS = ["text/csv", "application/sparql-results+xml", "application/sparql-results+json"]


def test_every_store_serves_every_result_format(any_broker):
    update(any_broker, "INSERT DATA { ex:a ex:p 1 }")
    for accept in RESULT_FORMATS:
        response = httpx.get(
            f"{any_broker.http}/query", params={"query": "SELECT ?o { ?s ?p ?o }"}, headers={"Accept": accept}
        )
        assert response.headers["content-type"].startswith(accept)
        assert "1" in response.text
    triples = httpx.get(
        f"{any_broker.http}/query",
        params={"query": "CONSTRUCT WHERE { ?s ?p ?o }"},
        headers={"Accept": "application/ld+json"},
    )
    assert triples.json()


@pytest.mark.parametrize(("routing", "evaluations"), [("true", 1), ("false", 20)])
async def test_routing_reevaluates_only_the_affected_query_at_a_remote_store(routing, evaluations):
    stub = StubEndpoint()
    broker = RunningBroker.start(
        f"--set=store.query_endpoint={stub.url}/query",
        f"--set=store.update_endpoint={stub.url}/update",
        f"--set=store.endpoint_routing={routing}",
        memory=False,
    )
    try:
        async with websockets.connect(broker.ws) as socket:
            for number in range(20):
                query = f"{EX} SELECT ?x {{ ex:s{number} ex:p ?x }}"
                await socket.send(json.dumps({"subscribe": {"sparql": query, "alias": str(number)}}))
                await socket.recv()
            stub.asked.clear()
            stub.answer = (200, stub.answer[1], stub.answer[2].replace('"1"', '"2"'))
            response = httpx.post(
                f"{broker.http}/update?quads", data={"update": f"{EX} INSERT DATA {{ ex:s7 ex:p 2 }}"}
            )
            assert response.status_code == 200
            assert "quads" not in response.json(), "a remote store cannot report the exact delta"
            notification, *_ = [json.loads(await socket.recv())["notification"] for _ in range(evaluations)]
        assert [path for _, path, *_ in stub.asked].count("/update") == 1
        assert [path for _, path, *_ in stub.asked].count("/query") == evaluations
        assert (notification["alias"], notification["sequence"]) == ("7" if routing == "true" else "0", 1)
    finally:
        broker.stop()
        stub.close()


def test_acknowledged_updates_survive_stop_and_kill(tmp_path):
    for way in ("stop", "kill"):
        broker = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
        try:
            update(broker, f"INSERT DATA {{ ex:a ex:way '{way}' }}")
        finally:
            getattr(broker, way)()
    broker = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
    try:
        assert len(query_rows(broker, "SELECT ?o { ex:a ex:way ?o }")) == 2
    finally:
        broker.stop()


def test_unreachable_remote_store_gives_502():
    url = f"http://127.0.0.1:{free_port()}"
    settings = (f"--set=store.query_endpoint={url}/query", f"--set=store.update_endpoint={url}/update")
    broker = RunningBroker.start(*settings)
    try:
        response = httpx.get(f"{broker.http}/query", params={"query": "ASK {}"})
        assert response.status_code == 502
        assert response.json()["error_description"]
        assert httpx.get(f"{broker.http}/health").status_code == 200
    finally:
        broker.stop()


def test_second_broker_on_a_data_directory_fails_to_start(tmp_path):
    broker = RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
    try:
        with pytest.raises(RuntimeError, match="in use"):
            RunningBroker.start("--data", str(tmp_path / "data"), memory=False)
    finally:
        broker.stop()
