"""Prefixed names of graphs in a running broker: the warnings, and a reload that declares a prefix."""

from __future__ import annotations

import json
import os
import re

import pytest
from support.following import rows, update
from support.secured import SecuredBroker
from support.waiting import wait_until
from support.webhooks import WebhookServer

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.server.settings.checking import check_settings

EX = "http://example.org/"
DECLARED = {"prefixes": {"ex": EX}}
SHAPES = "PREFIX sh: <http://www.w3.org/ns/shacl#> [] sh:targetSubjectsOf <urn:p> ; sh:class <urn:C> ."
INSERT = "INSERT DATA { GRAPH :site { <urn:s> <urn:p> 'here' } }"


def list_warnings(**sections):
    return check_settings(build_section(Config, sections)).warnings


def test_only_an_undeclared_prefix_is_refused():
    streams = {"a": {"store_graph": "ex:a"}, "b": {"store_graph": "exx:b"}, "c": {"store_graph": "<exx:c>"}}
    with pytest.raises(InvalidSetting, match=r"streams\.b\.store_graph"):
        list_warnings(sparql=DECLARED, streams=streams)


@pytest.mark.parametrize(("name", "count"), [("ex:site", 1), ("exx:site", 1), ("<ex:site>", 0), (f"{EX}site", 0)])
def test_permission_that_a_prefix_can_widen_is_a_warning(tmp_path, name, count):
    (tmp_path / "permissions.toml").write_text(f'clients.ann = {{ scopes = ["query"], read = ["{name}"] }}')
    security = {"enabled": True, "directory": str(tmp_path), "permissions": str(tmp_path / "permissions.toml")}
    warnings = list_warnings(sparql=DECLARED, security=security | {"tokens_without_tls": True})
    assert ["clients.ann.read" in warning for warning in warnings] == [True] * count


def test_reload_applies_a_new_prefix_to_the_sections_that_use_it(reloadable, tmp_path):
    (tmp_path / "shapes.ttl").write_text(SHAPES)
    (tmp_path / "rules.rq").write_text("CONSTRUCT { ?s <urn:q> ?o } WHERE { ?s <urn:p> ?o }")
    webhook = WebhookServer().start()
    sections = {
        "validation": {"shapes": [str(tmp_path / "shapes.ttl")], "graphs": ["ex:site"]},
        "inference": {"rules": [str(tmp_path / "rules.rq")], "graphs": ["ex:site"]},
        "outputs": {"a": {"url": webhook.url, "query": "SELECT ?o { ?s <urn:p> ?o }", "default_graphs": ["ex:site"]}},
        "streams": {"events": {"store_graph": "ex:events"}},
    }
    try:
        broker = reloadable(sparql={}, **json.loads(re.sub(r'"(ex:\w+)"', r'"<\1>"', json.dumps(sections))))
        update(broker, INSERT)
        broker.write(sparql=DECLARED, **sections)
        broker.run_command()
        report = broker.health()["last_reload"]
        assert sorted(report["changed"]) == ["inference", "outputs.a", "validation"]
        assert report["needs_restart"] == ["streams.events.store_graph"]
        assert broker.health()["validation"]["violations"] == 1
        assert rows(broker.running, "SELECT ?o { GRAPH :site { ?s <urn:q> ?o } }") == ["here"]
        webhook.wait_for(lambda: any(b"here" in request.body for request in webhook.came))
    finally:
        webhook.stop()


@pytest.mark.slow
def test_start_applies_a_new_prefix_to_stored_data(reloadable, tmp_path):
    (tmp_path / "rules.rq").write_text("CONSTRUCT { ?s <urn:q> ?o } WHERE { ?s <urn:p> ?o }")
    inference = {"rules": [str(tmp_path / "rules.rq")], "graphs": ["ex:site"]}
    broker = reloadable("--data", tmp_path / "data", sparql={}, inference=inference | {"graphs": ["<ex:site>"]})
    update(broker, INSERT)
    broker.running.stop()
    broker.write(sparql=DECLARED, inference=inference)
    broker.start()
    assert rows(broker.running, "SELECT ?o { GRAPH :site { ?s <urn:q> ?o } }") == ["here"]


@pytest.mark.slow
def test_broker_warns_when_a_graph_with_the_unexpanded_name_appears(reloadable):
    streams = {"a": {"store_graph": "ex:a"}, "b": {"store_graph": "ex:b"}}
    broker = reloadable(sparql=DECLARED, streams=streams)
    update(broker, "INSERT DATA { GRAPH <ex:b> { <urn:s> <urn:p> 1 } }")

    def list_logged():
        return [line for line in broker.running.log.splitlines() if "WARNING" in line and "store_graph" in line]

    (warning,) = wait_until(list_logged)
    assert "streams.b.store_graph" in warning
    assert broker.health()["status"] == "ok"


@pytest.mark.slow
def test_reload_applies_a_new_prefix_to_the_permissions(tmp_path):
    permissions = """
        clients.admin = { scopes = ["admin", "update"], read = ["*"], write = ["*"] }
        clients.ann = { scopes = ["query"], read = ["ex:site"] }"""
    settings = tmp_path / "broker.toml"
    settings.write_text("")
    with SecuredBroker(tmp_path, permissions=permissions, config=settings) as broker:
        admin, ann = broker.headers("admin"), broker.headers("ann")
        broker.http.post("/update", data={"update": f"PREFIX : <{EX}> {INSERT}"}, headers=admin).raise_for_status()

        def can_read():
            return (
                "here"
                in broker.http.post("/query", data={"query": "SELECT * { GRAPH ?g { ?s ?p ?o } }"}, headers=ann).text
            )

        assert not can_read()
        settings.write_text(f'sparql.prefixes.ex = "{EX}"')
        os.utime(settings, (0, 0))
        (warning,) = broker.http.post("/reload", headers=admin).json()["warnings"]
        assert "clients.ann.read" in warning
        assert can_read()


@pytest.mark.slow
def test_default_graph_of_a_remote_store_can_have_a_prefix(reloadable, oxigraph):
    store = {"query_endpoint": oxigraph.query, "update_endpoint": oxigraph.update, "endpoint_default_graph": "ex:site"}
    broker = reloadable(sparql=DECLARED, store=store)
    update(broker, INSERT)
    assert rows(broker.running, "SELECT ?o { ?s ?p ?o }") == ["here"]
