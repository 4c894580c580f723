"""Inferred triples stay out of a graph's GET, and `GRAPH ?g` finds each once."""

from __future__ import annotations

import httpx
import pytest
from support.following import rows, update
from support.reloading import ReloadableBroker
from support.secured import SecuredBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow

INFERENCE = {"rules": ["rdfs-plus"], "graphs": ["urn:g"]}
DATA = "INSERT DATA { <urn:theme> rdfs:subPropertyOf <urn:subject> GRAPH <urn:g> { <urn:d> <urn:theme> <urn:old> } }"
GRAPHS = "SELECT ?g { GRAPH ?g { ?d <urn:subject> ?s } }"
NTRIPLES = {"Accept": "application/n-triples", "Content-Type": "application/n-triples"}


@pytest.fixture
def start(tmp_path):
    brokers = []

    def start_broker(**sections):
        brokers.append(ReloadableBroker(tmp_path / "broker.toml", "--data", tmp_path / "data", **sections))
        return brokers[-1]

    yield start_broker
    for broker in brokers:
        broker.running.stop()


def get_graph(broker):
    return httpx.get(f"{broker.http}/rdf-graph-store?graph=urn:g", headers=NTRIPLES).raise_for_status()


def put_graph(broker, text, tag="*"):
    url = f"{broker.http}/rdf-graph-store?graph=urn:g"
    return httpx.put(url, content=text, headers=NTRIPLES | {"If-Match": tag})


def test_edited_document_replaces_its_consequences_and_its_tag_guards_the_put(start):
    broker = start(inference=INFERENCE)
    update(broker, DATA)
    document = get_graph(broker)
    assert put_graph(broker, document.text.replace("old", "new"), document.headers["ETag"]).status_code == 204
    assert rows(broker, "SELECT ?s { GRAPH ?g { ?d <urn:subject> ?s } }") == ["urn:new"]

    document = get_graph(broker)
    update(broker, "INSERT DATA { GRAPH <urn:g> { <urn:d> <urn:subject> <urn:new> } }")
    assert put_graph(broker, document.text, document.headers["ETag"]).status_code == 412
    assert put_graph(broker, document.text).status_code == 204

    for parameters in ({}, {"export": ""}):
        url = f"{broker.http}/rdf-graph-store"
        dump = httpx.get(url, params=parameters, headers={"Accept": "application/trig"})
        assert "<urn:triplewire:inferred:urn:g>" in dump.text


def test_client_that_may_not_read_the_graph_of_inferred_triples_gets_only_asserted_ones(tmp_path):
    permissions = '[clients.all]\nscopes = ["query", "update"]\nread = ["default"]\nwrite = ["default"]\n'
    with SecuredBroker(tmp_path, "inference.rules=rdfs-plus", permissions=permissions) as broker:
        broker.update("INSERT DATA { <urn:C> rdfs:subClassOf <urn:D> . <urn:x> a <urn:C> }").raise_for_status()
        url, headers = "/rdf-graph-store?default", broker.headers() | NTRIPLES
        document = broker.http.get(url, headers=headers)
        assert len(document.text.splitlines()) == 2
        response = broker.http.put(url, content=document.text, headers=headers | {"If-Match": document.headers["ETag"]})
        assert response.status_code == 204


def test_right_that_was_inferred_ends_with_its_reason_in_an_edited_document(start):
    broker = start(inference={"rules": ["rdfs-plus"]})
    update(broker, "INSERT DATA { <urn:Admin> rdfs:subClassOf <urn:MayEnter> . <urn:ann> a <urn:Admin> }")
    url = f"{broker.http}/rdf-graph-store?default"
    lines = httpx.get(url, headers=NTRIPLES).text.splitlines(keepends=True)
    edited = "".join(line for line in lines if not (line.startswith("<urn:ann>") and "<urn:Admin>" in line))
    httpx.put(url, content=edited, headers=NTRIPLES).raise_for_status()
    assert rows(broker, "SELECT ?s { ?s a <urn:MayEnter> }") == []


def test_triggers_summaries_and_histories_find_each_triple_once_after_a_reload_turns_inference_on(start):
    where = "WHERE { GRAPH ?g { ?d <urn:subject> ?s } }"
    sections = {
        "history": {"graphs": {"query": f"SELECT ?g ?s {where}", "key": ["g"], "value": "s"}},
        "triggers": {"list": {"update": f"INSERT {{ :list :has ?g }} {where}"}},
        "summaries": {"list": {"query": f"CONSTRUCT {{ :list :has ?g }} {where}"}},
    }
    broker = start(**sections)
    update(broker, DATA)
    assert rows(broker, GRAPHS) == []
    broker.reload(**sections, inference=INFERENCE)
    assert rows(broker, GRAPHS) == ["urn:g"]
    wait_until(lambda: rows(broker, "SELECT ?g { :list :has ?g }"))
    assert rows(broker, "SELECT ?g { :list :has ?g }") == ["urn:g"]
    update(broker, "INSERT DATA { GRAPH <urn:g> { <urn:e> <urn:theme> <urn:new> } }")
    assert read_last_values(broker) == {"urn:g": "urn:new"}
    broker.running.stop()

    broker = start(**sections, inference=INFERENCE)
    query = "SELECT ?g FROM <urn:triplewire:summary:list> { :list :has ?g }"
    wait_until(lambda: rows(broker, query))
    assert rows(broker, query) == ["urn:g"]


def read_last_values(broker):
    points = httpx.get(f"{broker.http}/history/graphs", headers={"Accept": "text/csv"}).text
    return {key: value for key, _, value in (line.split(",") for line in points.splitlines()[1:])}
