"""`inference.hide_derived` through whole brokers, and the warnings of a broker without it."""

from __future__ import annotations

import httpx
import pytest
from support.following import PREFIX, rows, update
from support.reloading import ReloadableBroker
from support.secured import SecuredBroker
from support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.promise]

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
    return httpx.get(f"{broker.http}/rdf-graph-store?graph=urn:g", headers=NTRIPLES, timeout=30).raise_for_status()


def put_graph(broker, text, tag="*"):
    url = f"{broker.http}/rdf-graph-store?graph=urn:g"
    return httpx.put(url, content=text, headers=NTRIPLES | {"If-Match": tag}, timeout=30)


def list_warning_kinds(broker, query):
    response = httpx.post(f"{broker.http}/explain", data={"query": PREFIX + query}, timeout=30)
    return [warning["kind"] for warning in response.raise_for_status().json()["warnings"]]


def test_edited_document_replaces_its_consequences_and_its_tag_guards_the_put(start):
    broker = start(inference=INFERENCE | {"hide_derived": True})
    update(broker, DATA)
    document = get_graph(broker)
    assert put_graph(broker, document.text.replace("old", "new"), document.headers["ETag"]).status_code == 204
    assert rows(broker, "SELECT ?s { GRAPH ?g { ?d <urn:subject> ?s } }") == ["urn:new"]
    assert list_warning_kinds(broker, GRAPHS) == []

    document = get_graph(broker)
    update(broker, "INSERT DATA { GRAPH <urn:g> { <urn:d> <urn:subject> <urn:new> } }")
    assert put_graph(broker, document.text, document.headers["ETag"]).status_code == 412
    assert put_graph(broker, document.text).status_code == 204

    for parameters in ({}, {"export": ""}):
        url = f"{broker.http}/rdf-graph-store"
        dump = httpx.get(url, params=parameters, headers={"Accept": "application/trig"}, timeout=30)
        assert "<urn:triplewire:inferred:urn:g>" in dump.text


def test_client_that_may_not_read_the_graph_of_inferred_triples_gets_only_asserted_ones(tmp_path):
    permissions = '[clients.all]\nscopes = ["query", "update"]\nread = ["default"]\nwrite = ["default"]\n'
    settings = "inference.rules=rdfs-plus", "inference.hide_derived=true"
    with SecuredBroker(tmp_path, *settings, permissions=permissions) as broker:
        broker.update("INSERT DATA { <urn:C> rdfs:subClassOf <urn:D> . <urn:x> a <urn:C> }").raise_for_status()
        url, headers = "/rdf-graph-store?default", broker.headers() | NTRIPLES
        document = broker.http.get(url, headers=headers)
        assert len(document.text.splitlines()) == 2
        response = broker.http.put(url, content=document.text, headers=headers | {"If-Match": document.headers["ETag"]})
        assert response.status_code == 204


def test_broker_without_the_setting_warns_of_asserted_consequences_and_of_variable_graphs(start):
    broker = start()
    update(broker, DATA)
    assert list_warning_kinds(broker, GRAPHS) == []
    broker.reload(inference=INFERENCE)
    assert list_warning_kinds(broker, GRAPHS) == ["inferred_graphs"]
    assert list_warning_kinds(broker, GRAPHS.replace("GRAPH ?g", "GRAPH <urn:g>")) == []
    for count in (1, 3000):  # a large document takes another path
        text = "".join(f"<urn:d{number}> <urn:theme> <urn:t{count}> .\n" for number in range(count))
        assert "Triplewire-Warning" not in put_graph(broker, text).raise_for_status().headers
        assert "inference.hide_derived" in put_graph(broker, get_graph(broker).text).headers["Triplewire-Warning"]


def test_setting_takes_effect_with_a_restart_for_triggers_summaries_and_histories(start):
    history = {"graphs": {"query": "SELECT ?g ?s { GRAPH ?g { ?d <urn:subject> ?s } }", "key": ["g"], "value": "s"}}
    broker = start(inference=INFERENCE, history=history)
    update(broker, DATA)
    sections = {"inference": INFERENCE | {"hide_derived": True}, "history": history}
    broker.write(**sections)
    broker.run_command()
    assert broker.health()["last_reload"]["needs_restart"] == ["inference.hide_derived"]
    assert len(rows(broker, GRAPHS)) == 2
    broker.running.stop()

    where = "WHERE { GRAPH ?g { ?d <urn:subject> ?s } }"
    broker = start(
        **sections,
        triggers={"list": {"update": f"INSERT {{ :list :has ?g }} {where}"}},
        summaries={"list": {"query": f"CONSTRUCT {{ :list :has ?g }} {where}"}},
    )
    assert rows(broker, GRAPHS) == ["urn:g"]
    for query in ("SELECT ?g { :list :has ?g }", "SELECT ?g FROM <urn:triplewire:summary:list> { :list :has ?g }"):
        wait_until(lambda query=query: rows(broker, query))
        assert rows(broker, query) == ["urn:g"]
    update(broker, "INSERT DATA { GRAPH <urn:g> { <urn:e> <urn:theme> <urn:new> } }")
    points = httpx.get(f"{broker.http}/history/graphs", headers={"Accept": "text/csv"}, timeout=30).text
    last_values = {key: value for key, _, value in (line.split(",") for line in points.splitlines()[1:])}
    assert last_values == {"urn:g": "urn:new", "urn:triplewire:inferred:urn:g": ""}
