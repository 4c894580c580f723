"""A mistake in a query or an update reaches its author, by every protocol, client and command."""

from __future__ import annotations

import json
import logging
import re
from urllib.parse import unquote

import httpx
import pytest
from support.cli_running import run_cli_process
from support.node_client import run_in_node
from support.reloading import write_settings
from support.running import RunningBroker
from support.subscriber import Subscriber

from triplewire.clients import connect
from triplewire.clients.cli import run

pytestmark = pytest.mark.slow

WHERE = "{ ?t <urn:owner> ?p { ?t <urn:needs> ?k FILTER NOT EXISTS { ?p <urn:knows> ?k } } UNION { ?t <urn:b> ?k } }"
QUERY = f"SELECT ?t {WHERE}"
UPDATE = f"INSERT {{ ?t <urn:flagged> true }} WHERE {WHERE}"
SPELLING = "?t <urn:owner> ?p"
CROSS_PRODUCT = "SELECT * { ?a <urn:owner> ?b . ?c <urn:needs> ?d FILTER(?a != ?c) }"
MISPLACED = "SELECT ?s (COUNT(*) AS ?n) { ?s <urn:v> ?v BIND(SUM(?v) AS ?sum) } GROUP BY ?s"


def post(broker, operation, text, **headers):
    headers |= {"Content-Type": f"application/sparql-{operation}"}
    return httpx.post(f"{broker.http}/{operation}", content=text, headers=headers)


def read_warning(response):
    return unquote(response.raise_for_status().headers.get("Triplewire-Warning", ""))


# The first headers select the fast paths, and the others the general ones.
@pytest.mark.parametrize("headers", [{"Accept": "application/json"}, {"Accept": "text/csv", "Priority": "u=7"}])
def test_response_has_the_warning_about_a_mistake_and_no_other(broker, headers):
    for _ in range(2):
        assert SPELLING in read_warning(post(broker, "query", QUERY, **headers))
        assert SPELLING in read_warning(post(broker, "update", UPDATE, **headers))
        assert not read_warning(post(broker, "query", CROSS_PRODUCT, **headers))


def test_bundle_has_each_warning_once(broker):
    updates = [{"update": text} for text in (UPDATE, "INSERT DATA {}", UPDATE)]
    assert read_warning(httpx.post(f"{broker.http}/update", json={"updates": updates})).count(SPELLING) == 1


def test_only_the_first_notification_has_the_warning(empty_broker):
    with Subscriber(empty_broker.ws) as subscriber:
        assert "warning" not in subscriber.exchange({"subscribe": {"sparql": CROSS_PRODUCT}})["notification"]
        assert SPELLING in subscriber.exchange({"subscribe": {"sparql": QUERY}})["notification"]["warning"]
        post(empty_broker, "update", "INSERT DATA { <urn:t> <urn:owner> <urn:p> ; <urn:b> 1 }")
        assert "warning" not in subscriber.hear()["notification"]
    with httpx.stream(
        "GET", f"{empty_broker.http}/subscribe", params={"query": QUERY}, headers={"Accept": "text/event-stream"}
    ) as events:
        data = next(line for line in events.iter_lines() if line.startswith("data: "))
    assert SPELLING in json.loads(data.removeprefix("data: "))["notification"]["warning"]


def test_misplaced_aggregate_is_refused_before_anything_changes(empty_broker):
    post(empty_broker, "update", "INSERT DATA { <urn:s> <urn:v> 1 }")
    update = f"INSERT {{ ?s <urn:n> ?n }} WHERE {{ {MISPLACED} }}"
    for response in (post(empty_broker, "query", MISPLACED), post(empty_broker, "update", update)):
        assert response.status_code == 400
        assert "HAVING" in response.text
    with Subscriber(empty_broker.ws) as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": MISPLACED}})["status_code"] == 400
    assert post(empty_broker, "query", "ASK { ?s <urn:n> ?n }").json()["boolean"] is False


@pytest.mark.parametrize("method", ["query", "update", "follow"])
def test_python_client_logs_a_warning_once(broker, caplog, method):
    with caplog.at_level(logging.WARNING, "triplewire.clients"), connect(broker.http) as client:
        for number in range(2):
            result = getattr(client, method)(f"{UPDATE if method == 'update' else QUERY} # {number}")
            if method == "follow":
                next(result)
            client.query("ASK { FILTER(LANG('a') = 'EN') }")
    assert caplog.text.count(SPELLING) == 1


def test_javascript_client_logs_a_warning_once(broker):
    source = """
      const logged = [];
      console.warn = text => logged.push(text);
      const subscribe = client => new Promise(resolve => client.subscribe(QUERY, resolve));
      const query = async client => ({ warning: (await client.query(QUERY)) && SPELLING });
      for (const request of [query, client => client.update(UPDATE), subscribe]) {
        const client = new Triplewire(BROKER);
        for (let round = 0; round < 2; round++) assert((await request(client)).warning.includes(SPELLING));
        assert.deepEqual(logged.splice(0).map(text => text.includes(SPELLING)), [true]);
        await client.close();
      }
    """
    run_in_node(source, BROKER=broker.http, QUERY=QUERY, UPDATE=UPDATE, SPELLING=SPELLING)


def test_commands_print_a_warning_once(broker, capsys):
    for command, text in (("query", QUERY), ("update", UPDATE)):
        assert run([command, "--url", broker.http, text]) == 0
        assert capsys.readouterr().err.count(SPELLING) == 1
    with run_cli_process("subscribe", "--url", broker.http, QUERY) as process:
        process.stdout.readline()
    assert process.errors.count(SPELLING) == 1


def test_check_names_each_section_with_a_mistake(tmp_path, capsys):
    alarm = f"SELECT ?t ?k {WHERE}"
    sections = {
        "alarms": {"a": {"query": alarm, "key": "t", "when": "?k > 1"}},
        "history": {"a": {"query": alarm, "key": ["t"], "value": "k"}},
        "inputs": {"a": {"receive": True, "update": UPDATE}},
        "outputs": {"a": {"url": "http://127.0.0.1:1/", "query": QUERY}},
        "streams": {"a": {"kind": "subscription", "query": QUERY}},
        "summaries": {"a": {"query": f"CONSTRUCT {{ ?t <urn:k> ?k }} {WHERE}", "every_s": 3600}},
        "triggers": {"a": {"update": UPDATE}},
        "updates": {"a": {"update": UPDATE}, "given": {"update": UPDATE, "types": {"p": "iri"}}},
    }
    sections["inputs"]["given"] = {"receive": True, "update": UPDATE, "types": {"p": "iri"}}
    write_settings(tmp_path / "broker.toml", sections)

    assert run(["check", str(tmp_path / "broker.toml"), "--data", str(tmp_path / "data")]) == 2

    lines = [line for line in capsys.readouterr().err.splitlines() if SPELLING in line]
    assert sorted(re.search(r"(\w+\.\w+)\.(query|update):", line)[1] for line in lines) == [
        f"{table}.a" for table in sections
    ]


def test_remote_store_judges_its_own_dialect(oxigraph):
    broker = RunningBroker.start(
        f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}", memory=False
    )
    try:
        assert not read_warning(post(broker, "query", "ASK { FILTER(LANG('a') = 'EN') }"))
    finally:
        broker.stop()
