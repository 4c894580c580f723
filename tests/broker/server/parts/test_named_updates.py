"""Reloads that add, change and remove named updates."""

from __future__ import annotations

import httpx
from support.following import rows


def define(predicate):
    return {"set": {"update": f"INSERT DATA {{ :a :{predicate} ?v }}", "types": {"v": "xsd:integer"}}}


def test_reload_adds_changes_and_removes_an_update(reloadable):
    broker = reloadable()

    def run(value):
        return httpx.post(f"{broker.http}/updates/set", json={"v": value}, headers={"Idempotency-Key": str(value)})

    assert run(1).status_code == 404
    assert broker.reload(updates=define("p"))["added"] == ["updates.set"]
    assert run(1).status_code == 200
    assert "updates.set" in broker.refuse(updates=define("p ?unbound ;"))
    assert broker.reload(updates=define("q"))["changed"] == ["updates.set"]
    assert run(1).json()["replayed"]
    assert run(2).status_code == 200
    assert broker.reload()["removed"] == ["updates.set"]
    assert run(3).status_code == 404
    assert [row[-3:] for row in rows(broker, "SELECT ?p ?v { ?s ?p ?v }")] == ["p,1", "q,2"]
