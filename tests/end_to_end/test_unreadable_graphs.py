"""An unreadable graph affects no response about streams, histories or derived graphs.

Two real brokers get the same requests from a client that may write every graph, but read only one. At one of them,
another client also changes a hidden graph. An anonymous caller may read the same graph as the first client.
`tests/broker/test_rights_properties.py` does the same for the core.
"""

from __future__ import annotations

import json
import random
import re
from contextlib import ExitStack

import httpx
import pytest
from support.secured import PERMISSIONS, SecuredBroker
from support.validation import SENSOR_SHAPE, write_shapes
from support.waiting import wait_until

pytestmark = pytest.mark.slow

PREFIX = "PREFIX : <http://example.org/> PREFIX rdfs: <http://www.w3.org/2000/01/rdf-schema#> "
CLIENT = """
[clients.limited]
scopes = ["query", "update", "subscribe"]
read = ["urn:mine"]
write = ["*"]

[anonymous]
scopes = ["query", "subscribe"]
read = ["urn:mine"]
"""
GRAPHS_BY_NAME = {"mine": "<urn:mine>", "hidden": "<urn:hidden>", "any": "?g"}
DERIVED_GRAPHS = [f"urn:triplewire:{kind}:urn:{name}" for kind in ("inferred", "report") for name in ("mine", "hidden")]
TRIPLES = [":a a :Sensor", ":a a :Device", ":b a :Sensor", ":Sensor rdfs:subClassOf :Device", ":a :v 1", ":b :v 2"]
DERIVED_GRAPH_UPDATES = [
    *["CREATE GRAPH <{0}>", "CREATE SILENT GRAPH <{0}>", "DROP GRAPH <{0}>", "CLEAR GRAPH <{0}>"],
    *["ADD <urn:mine> TO <{0}>", "ADD <{0}> TO <urn:copy>", "COPY <urn:mine> TO <{0}>"],
    *["INSERT DATA {{ GRAPH <{0}> {{ {1} }} }}", "DELETE DATA {{ GRAPH <{0}> {{ {1} }} }}"],
    "INSERT {{ GRAPH <{0}> {{ {1} }} }} WHERE {{}}",
    "INSERT {{ GRAPH <urn:mine> {{ :seen :v 3 }} }} WHERE {{ GRAPH <{0}> {{ ?s ?p ?o }} }}",
]
VARYING_TEXT = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z?|_:\w+|sepa://subscription/[\w-]+")


def start_broker(stack, directory):
    directory.mkdir()
    settings = [
        f"store.data={directory / 'data'}",
        *("inference.rules=rdfs-plus", "inference.graphs=urn:mine,urn:hidden"),
        *(f"validation.shapes={write_shapes(directory, SENSOR_SHAPE)}", "validation.graphs=urn:mine,urn:hidden"),
    ]
    for name, graph in GRAPHS_BY_NAME.items():
        query = f"SELECT ?s ?v {{ GRAPH {graph} {{ ?s <http://example.org/v> ?v }} }}"
        settings += f"history.{name}.query={query}", f"history.{name}.key=s", f"history.{name}.value=v"
        settings += f"streams.{name}.kind=subscription", f"streams.{name}.query={query}"
        settings += f"streams.{name}-copy.kind=join", f"streams.{name}-copy.of={name}"
    secured = stack.enter_context(SecuredBroker(directory, *settings, permissions=PERMISSIONS + CLIENT))
    secured.http.headers.update(secured.headers("limited"))
    return secured


def summarize(response):
    return response.status_code, sorted(VARYING_TEXT.sub("", response.text).splitlines())


def read_stream(secured, name):
    url = f"{secured.running.streams}/{name}/long-polling?past-events-limit=1000&non-blocking=1"
    response = secured.http.get(url, headers={"Accept": "application/json"})
    if response.status_code != httpx.codes.OK:
        return summarize(response)
    # A join starts after its input's initial results, or just before them.
    return [
        VARYING_TEXT.sub("", json.dumps(event["Body"])) for event in response.json() if event["Event-Type"] != "first"
    ]


def query_histories(http):
    """Return the responses to queries that read each history, with and without a pattern that narrows the keys."""
    responses = []
    for name in GRAPHS_BY_NAME:
        for pattern in ("", "GRAPH ?g { ?s a :Sensor }", "GRAPH <urn:hidden> { ?s :v [] }"):
            clause = f"SERVICE h:{name} {{ [] h:key ?s ; h:value ?v }}"
            query = f"{PREFIX} PREFIX h: <urn:triplewire:history:> SELECT * {{ {pattern} {clause} }}"
            response = http.post("/query", data={"query": query}, headers={"Accept": "text/csv"})
            assert response.status_code == (200 if name == "mine" else 400)
            responses.append(summarize(response))
    return responses


def observe(secured):
    """Return what the client can read of all streams, histories and derived graphs."""
    http = secured.http
    views = {"streams": [dataset["dct:title"] for dataset in http.get("/streams").json()["dcat:dataset"]]}
    views["histories"] = summarize(http.get("/history"))
    views["clauses"] = query_histories(http)
    for name in GRAPHS_BY_NAME:
        views[f"history {name}"] = summarize(http.get(f"/history/{name}", headers={"Accept": "text/csv"}))
        views[f"stream {name}"] = [read_stream(secured, stream) for stream in (name, f"{name}-copy")]
    for graph in DERIVED_GRAPHS:
        query = {"query": f"SELECT ?p (COUNT(*) AS ?n) {{ GRAPH <{graph}> {{ ?s ?p ?o }} }} GROUP BY ?p"}
        views[graph] = (
            summarize(http.post("/query", data=query, headers={"Accept": "text/csv"})),
            http.get("/rdf-graph-store", params={"graph": graph}).status_code,
        )
    return views


def observe_anonymously(secured):
    """Return what a caller without a login can read of all graphs and histories."""
    query = "SELECT ?g ?p (COUNT(*) AS ?n) { GRAPH ?g { ?s ?p ?o } } GROUP BY ?g ?p"
    paths = ["/history", *(f"/history/{name}?format=csv" for name in GRAPHS_BY_NAME), "/streams", "/health"]
    paths += (f"/rdf-graph-store?graph={graph}" for graph in DERIVED_GRAPHS if "hidden" in graph)
    with httpx.Client(base_url=secured.running.http) as http:
        views = {path: summarize(http.get(path)) for path in paths}
        views["clauses"] = query_histories(http)
        views["graphs"] = summarize(http.post("/query", data={"query": query}, headers={"Accept": "text/csv"}))
    return views


def draw_data_update(draw, graph):
    verb = draw.choice(["INSERT", "INSERT", "DELETE"])
    return f"{PREFIX}{verb} DATA {{ GRAPH <{graph}> {{ {' . '.join(draw.sample(TRIPLES, 3))} }} }}"


@pytest.mark.parametrize("seed", [1, 2])
def test_client_cannot_distinguish_brokers_that_differ_in_an_unreadable_graph(tmp_path, seed):
    draw = random.Random(seed)
    with ExitStack() as stack:
        brokers = one, other = [start_broker(stack, tmp_path / name) for name in ("one", "other")]
        for _ in range(8):
            other.update(draw_data_update(draw, "urn:hidden")).raise_for_status()
            updates = [draw_data_update(draw, "urn:mine")]
            updates += (
                PREFIX + template.format(draw.choice(DERIVED_GRAPHS), draw.choice(TRIPLES))
                for template in DERIVED_GRAPH_UPDATES
            )
            for update in updates:
                first, second = (summarize(broker.http.post("/update", data={"update": update})) for broker in brokers)
                assert first == second, update
            put = {"params": {"graph": draw.choice(DERIVED_GRAPHS)}, "headers": {"Content-Type": "text/turtle"}}
            assert summarize(one.http.put("/rdf-graph-store", **put)) == summarize(
                other.http.put("/rdf-graph-store", **put)
            )
            wait_until(lambda: observe(one) == observe(other))  # streams and histories follow a moment later
            wait_until(lambda: observe_anonymously(one) == observe_anonymously(other))
        public_views = observe_anonymously(one)
        assert public_views["graphs"][0] == public_views["/history/mine?format=csv"][0] == httpx.codes.OK
        views = observe(one)
        assert views["streams"] == ["events", "mine", "mine-copy"]
        assert all(views["stream mine"])
        assert views["history mine"][0] == views["urn:triplewire:report:urn:mine"][1] == httpx.codes.OK
