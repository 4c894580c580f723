"""Reloads that add, change and remove named updates."""

from __future__ import annotations

import httpx
import pytest
from starlette.testclient import TestClient
from support.following import rows
from support.reloading import write_settings

from triplewire.broker.asgi import Grant, create_app


def define(predicate):
    return {"set": {"update": f"INSERT DATA {{ <urn:a> <urn:{predicate}> ?v }}", "types": {"v": "xsd:integer"}}}


def test_reload_adds_changes_and_removes_an_update(reloadable):
    broker = reloadable()

    def run(value):
        return httpx.post(f"{broker.http}/updates/set", json={"v": value}, headers={"Idempotency-Key": str(value)})

    assert run(1).status_code == 404
    assert broker.reload(updates=define("p"))["added"] == ["updates.set"]
    assert run(1).status_code == 200
    assert "updates.set" in broker.refuse(updates=define("p> ?unbound ; <urn:q"))
    assert broker.reload(updates=define("q"))["changed"] == ["updates.set"]
    assert run(1).json()["replayed"]
    assert run(2).status_code == 200
    assert broker.reload()["removed"] == ["updates.set"]
    assert run(3).status_code == 404
    assert [row[-3:] for row in rows(broker, "SELECT ?p ?v { ?s ?p ?v }")] == ["p,1", "q,2"]


@pytest.mark.slow
def test_host_application_grants_an_update_on_a_remote_store(reloadable, tmp_path):
    endpoint = reloadable()
    store = {"query_endpoint": f"{endpoint.http}/query", "update_endpoint": f"{endpoint.http}/update"}
    sign = {"update": "INSERT DATA { <urn:list> <urn:signedBy> ?me }", "caller": "me"}
    write_settings(tmp_path / "mounted.toml", {"store": store, "updates": {"sign": sign, **define("p")}})
    broker = create_app(tmp_path / "mounted.toml", authorize=lambda _: Grant("ann b", run="sign"))
    with TestClient(broker) as client:
        assert client.post("/updates/sign", json={}).status_code == 200
        assert client.post("/updates/set", json={"v": 1}).status_code == 403
    assert rows(endpoint, "SELECT ?o { ?s ?p ?o }") == ["urn:triplewire:user:application:ann%20b"]
