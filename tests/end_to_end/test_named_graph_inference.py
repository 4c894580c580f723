"""Inference in named graphs through whole brokers: who may read its results, and takeovers on Kafka."""

from __future__ import annotations

import httpx
import pytest
from support.following import rows, update
from support.mounted import mounted_broker
from support.secured import SecuredBroker
from support.sharing import SharedDatasetCluster
from support.waiting import wait_until

pytestmark = pytest.mark.slow

DATA = """INSERT DATA { <urn:C> rdfs:subClassOf <urn:D>
    GRAPH <urn:g:open> { <urn:open> a <urn:C> } GRAPH <urn:g:secret> { <urn:secret> a <urn:C> } }"""
SOURCES = ["urn:g:open", "urn:g:secret"]
DATASET = " ".join(f"FROM NAMED <{graph}> FROM NAMED <urn:triplewire:inferred:{graph}>" for graph in SOURCES)
GRAPHS = f"SELECT ?g {DATASET} {{ GRAPH ?g {{ ?s a <urn:D> }} }} ORDER BY ?g"
READABLE = ["urn:g:open", "urn:triplewire:inferred:urn:g:open"]
LISTED = '["urn:g:open", "urn:triplewire:inferred:urn:g:secret"]'
PERMISSIONS = f"""
[clients.all]
scopes = ["update"]
write = ["*"]
[clients.some]
scopes = ["query"]
read = {LISTED}
"""
HOST = f"""
from fastapi import FastAPI
from triplewire.broker.asgi import Grant, create_app

broker = create_app(
    authorize=lambda _: Grant("some", read={LISTED}, write="*"),
    inference__rules=["rdfs-plus"],
    inference__graphs=["urn:g:*"],
    inference__reveals=["default"],
)
app = FastAPI(lifespan=broker.lifespan)
app.mount("/tw", broker)
"""


def read_graphs(response):
    return [row["g"]["value"] for row in response.raise_for_status().json()["results"]["bindings"]]


def test_token_reads_a_graph_of_inferred_triples_exactly_if_it_reads_the_source(tmp_path):
    settings = ("inference.rules=rdfs-plus", "inference.graphs=urn:g:*", "inference.reveals=default")
    with SecuredBroker(tmp_path, *settings, permissions=PERMISSIONS) as broker:
        broker.update(DATA).raise_for_status()
        http, headers = broker.http, broker.headers("some")
        assert read_graphs(http.get("/query", params={"query": GRAPHS}, headers=headers)) == READABLE
        dump = http.get("/rdf-graph-store", headers=headers | {"Accept": "application/n-quads"}).text
        assert len(dump.splitlines()) == 3
        assert "secret" not in dump


def test_grant_reads_a_graph_of_inferred_triples_exactly_if_it_reads_the_source(tmp_path):
    with mounted_broker(tmp_path, source=HOST) as url, httpx.Client(base_url=url) as http:
        http.post("/update", data={"update": DATA}).raise_for_status()
        assert read_graphs(http.get("/query", params={"query": GRAPHS})) == READABLE


@pytest.mark.timeout(300)
def test_each_new_writer_applies_its_own_list_of_graphs(kafka):
    cluster = SharedDatasetCluster(kafka, "inference.rules=rdfs-plus", "inference.graphs=urn:g:secret")
    try:
        writer = cluster.start()
        update(cluster.writer(), DATA)
        for setting, graphs in (("inference.graphs=urn:g:open", READABLE), ("inference.rules=", [])):
            cluster.settings.append(f"--set={setting}")
            successor = cluster.start()
            cluster.kill(writer)
            writer = successor
            cluster.writer()
            wait_until(lambda writer=writer, graphs=graphs: rows(writer, GRAPHS) == graphs)
            update(writer, DATA)
            assert rows(writer, GRAPHS) == graphs
    finally:
        cluster.stop()
