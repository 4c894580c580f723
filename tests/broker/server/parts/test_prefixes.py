"""Reloads that add, change and remove prefixes."""

from __future__ import annotations

import json
from contextlib import closing

import httpx
import pytest
from support.following import rows
from support.subscriber import Subscriber
from support.value_histories import EX, read_values, set_value, update
from support.waiting import wait_until

from triplewire.clients import cli

WITH_NEW = {"prefixes": {"": EX, "new": EX}}
QUERY = "SELECT ?v { new:a new:value ?v }"
INSERT = "INSERT DATA { new:a new:value 1 }"
REPLACE = "DELETE { new:a new:value ?v } INSERT { new:a new:value 2 } WHERE { new:a new:value ?v }"


def send(broker, path, **form):
    return httpx.post(f"{broker.http}{path}", data=form)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("kind", ["memory", pytest.param("disk", marks=pytest.mark.slow), "remote"])
def test_added_prefix_is_known_to_requests_that_failed_before(reloadable, tmp_path, kind):
    store = {"data": str(tmp_path / "data"), "engine": "disk"} if kind == "disk" else {}
    if kind == "remote":
        endpoint = reloadable().http
        store = {"query_endpoint": f"{endpoint}/query", "update_endpoint": f"{endpoint}/update"}
    broker = reloadable(store=store)
    requests = [
        *((path, {"query": QUERY}) for path in ("/query", "/explain/patterns")),
        ("/query", {"query": f"{QUERY} ORDER BY ?v"}),
        ("/explain/removals", {"update": REPLACE}),
        *(("/update", {"update": text}) for text in (REPLACE, INSERT)),
    ]
    assert {send(broker, path, **form).status_code for path, form in requests} == {400}
    send(broker, "/explain", query=QUERY)
    report = broker.reload(store=store, sparql=WITH_NEW)
    assert (report["added"], report["needs_restart"]) == (["sparql.prefixes.new"], [])
    assert {send(broker, path, **form).status_code for path, form in requests} == {200}
    assert f"{EX}value" in send(broker, "/explain", query=QUERY).text
    with closing(Subscriber(f"{broker.http.replace('http', 'ws')}/subscribe")) as subscriber:
        subscriber.subscribe(QUERY)
        update(broker, REPLACE)
        messages = []
        wait_until(lambda: messages.extend(subscriber.all_so_far()) or messages)
        assert messages[0]["notification"]["addedResults"]["results"]["bindings"][0]["v"]["value"] == "2"


@pytest.mark.slow
def test_sections_can_use_a_prefix_from_the_same_reload(reloadable, tmp_path):
    (tmp_path / "rules.rq").write_text("CONSTRUCT { ?s new:inferred ?v } WHERE { ?s new:value ?v }")
    query = "SELECT * { ?s new:value ?v }"
    sections = {
        "sparql": WITH_NEW,
        "history": {"values": {"query": query, "key": "s", "value": "v"}},
        "inference": {"rules": [str(tmp_path / "rules.rq")]},
        "triggers": {"copy": {"update": "INSERT { ?s new:copy ?v } WHERE { ?s new:inferred ?v }"}},
        "inputs": {"a": {"receive": True, "update": REPLACE}},
    }
    broker = reloadable("--data", tmp_path / "data")
    set_value(broker, "a", 1)
    broker.write(**sections)
    assert broker.run_command("--dry-run").exit_code == 0
    broker.reload(**sections)
    send(broker, "/inputs/a").raise_for_status()
    wait_until(lambda: "2" in rows(broker, "SELECT ?v { :a :copy ?v }"))
    assert (read_values(broker), broker.health()["status"]) == ([("a", "1"), ("a", "2")], "ok")
    assert httpx.get(f"{broker.http}/history").json()["histories"][0]["query"] == query


def test_refused_reload_adds_no_prefix(reloadable):
    broker = reloadable()
    update(broker, "INSERT DATA { :a a :A . :A rdfs:subClassOf :B, :C }")
    broker.refuse(sparql=WITH_NEW, inference={"rules": ["rdfs-plus"], "max_triples": 1})
    assert "sparql.prefixes.ex:" in broker.refuse(sparql={"prefixes": WITH_NEW["prefixes"] | {"ex:": EX}})
    assert send(broker, "/query", query=QUERY).status_code == 400


def test_changed_and_removed_prefixes_wait_for_a_restart(reloadable):
    broker = reloadable(sparql=WITH_NEW)
    set_value(broker, "a", 1)
    report = broker.reload(sparql={"prefixes": {"new": "urn:other:", "more": EX}})
    assert sorted(report["needs_restart"]) == ["sparql.prefixes.", "sparql.prefixes.new"]
    assert list(rows(broker, "SELECT ?v { new:a :value ?v ; more:value ?v }")) == ["1"]


@pytest.mark.slow
def test_commands_know_an_added_prefix(reloadable, tmp_path, capsys):
    broker = reloadable()
    path = tmp_path / "office.json"
    path.write_text(json.dumps({"tiles": [{"sparql": QUERY}]}))
    commands = [["explain", QUERY], ["dashboards", "store", str(path)]]
    assert [cli.run([*command, "--url", broker.http]) for command in commands] == [1, 1]
    broker.reload(sparql=WITH_NEW)
    assert [cli.run([*command, "--url", broker.http]) for command in commands] == [0, 0]
    assert f"affected by <{EX}a> <{EX}value> ?v" in capsys.readouterr().out
