"""Tests of the tracker's subscription to the registry in a real broker process."""

from __future__ import annotations

import asyncio
from pathlib import Path

import httpx
import pytest
from support.running import RunningBroker, free_port
from support.secured import SecuredBroker
from support.waiting import until

from triplewire.broker.config import PathsConfig
from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import ConfigError
from triplewire.gates.relay.tracker import registry as registry_module
from triplewire.gates.relay.tracker.registry import REGISTRY_FILE_NAME, StreamRegistry
from triplewire.gates.relay.tracker.registry_entries import RegisteredStream

EXAMPLE = Path(__file__).parents[4] / "conf" / "relays" / "registry.ttl"
GRAPH = "urn:triplewire:registry"
PREFIXES = "PREFIX tw: <urn:triplewire:> PREFIX dct: <http://purl.org/dc/terms/> "
PERMISSIONS = f"""
[clients.keeper]
scopes = ["query", "update"]
read = ["{GRAPH}"]
write = ["{GRAPH}"]

[clients.writer]
scopes = ["query", "update"]
read = ["*"]
write = ["urn:other"]

[clients.tracker]
scopes = ["subscribe"]
read = ["{GRAPH}"]

[clients.stranger]
scopes = ["subscribe"]
"""


@pytest.fixture(autouse=True)
def _wait_for_first_reading(monkeypatch):
    """Let the registry wait for its first results even on a busy machine."""
    monkeypatch.setattr(registry_module, "_FIRST_READ_TIMEOUT_S", 30.0)


def make_registry(url, **settings):
    return StreamRegistry(TrackerConfig(registry=url, **settings), PathsConfig())


async def run_update(broker, text):
    """Send an update to a broker without security."""
    async with httpx.AsyncClient() as http:
        (await http.post(f"{broker.http}/update", data={"update": PREFIXES + text})).raise_for_status()


def stream(name, *publishers):
    """Return the triples that register a stream with the given publishers."""
    names = ", ".join(f'"{publisher}"' for publisher in publishers)
    return f'<urn:s:{name}> dct:identifier "{name}" ; tw:mayPublish {names} .'


async def test_without_a_registry_everything_is_allowed():
    registry = StreamRegistry(TrackerConfig(), PathsConfig())
    async with registry.keep_subscribed():
        assert registry.is_loaded
        assert registry.get_entry("s") is None
        assert registry.allows_stream("s")
        assert registry.may_publish("s", "anybody")
        assert (registry.get_tracker_urls("s"), registry.get_neighbors_per_node("s")) == ((), 0)


@pytest.mark.parametrize("url", ["broker.example", "ftp://broker.example", "http://"])
def test_invalid_registry_url_is_a_config_error(url):
    with pytest.raises(ConfigError, match=r"tracker\.registry: "):
        make_registry(url)


def test_invalid_registry_graph_is_a_config_error():
    with pytest.raises(ConfigError, match=r"tracker\.registry"):
        make_registry("http://localhost:8000", registry_graph="no iri")


async def test_example_registry_parses_without_problems(fresh_broker):
    async with httpx.AsyncClient(timeout=30) as http:
        url = f"{fresh_broker.http}/rdf-graph-store?graph={GRAPH}"
        headers = {"Content-Type": "text/turtle"}
        answer = await http.post(url, content=EXAMPLE.read_bytes(), headers=headers)
        assert answer.status_code == 201, answer.text
    registry = make_registry(fresh_broker.http + "/")
    async with registry.keep_subscribed():
        bridges = frozenset({"bridge-north", "bridge-south"})
        at = ("http://tracker-1.example.org:8003", "http://tracker-2.example.org:8003")
        assert registry.get_entry("traffic") == RegisteredStream("traffic", "Traffic over the bridges", bridges, at, 4)
        assert registry.get_entry("news") == RegisteredStream("news", "News", None)
        assert (registry.get_tracker_urls("traffic"), registry.get_neighbors_per_node("traffic")) == (at, 4)
        assert registry.validation_problems == []
        assert registry.health()["streams"] == 2


async def test_registry_changes_apply_at_once_and_notify_listeners(fresh_broker):
    registry = make_registry(fresh_broker.http, unregistered="refuse")
    observed_permissions = []
    async with registry.keep_subscribed():
        assert registry.is_loaded
        end = registry.add_change_listener(lambda: observed_permissions.append(registry.may_publish("s", "a")))
        assert not registry.allows_stream("s")
        assert not registry.may_publish("s", "a")
        await run_update(fresh_broker, f"INSERT DATA {{ GRAPH <{GRAPH}> {{ {stream('s', 'a', 'b')} }} }}")
        await until(lambda: registry.allows_stream("s"))
        assert registry.may_publish("s", "a")
        assert not registry.may_publish("s", "c")
        await run_update(fresh_broker, f"DELETE DATA {{ GRAPH <{GRAPH}> {{ <urn:s:s> tw:mayPublish 'a' }} }}")
        await until(lambda: not registry.may_publish("s", "a"))
        assert registry.may_publish("s", "b")
        assert observed_permissions == [True, False]
        end()
        await run_update(fresh_broker, f"DROP GRAPH <{GRAPH}>")
        await until(lambda: not registry.allows_stream("s"))
        assert observed_permissions == [True, False]


async def test_replacing_a_streams_tracker_list_notifies_listeners_only_of_the_complete_new_list(
    fresh_broker,
):
    registry = make_registry(fresh_broker.http)
    seen = []
    async with registry.keep_subscribed():
        registry.add_change_listener(lambda: seen.append(registry.get_tracker_urls("s")))
        given = f"{stream('s', '*')} <urn:s:s> tw:tracker (<http://a> <http://b>)"
        await run_update(fresh_broker, f"INSERT DATA {{ GRAPH <{GRAPH}> {{ {given} }} }}")
        await until(lambda: seen)
        await run_update(
            fresh_broker,
            "PREFIX rdf: <http://www.w3.org/1999/02/22-rdf-syntax-ns#> "
            f"WITH <{GRAPH}> DELETE {{ ?s tw:tracker ?head . ?node rdf:first ?url ; rdf:rest ?rest }} "
            'WHERE { ?s dct:identifier "s" ; tw:tracker ?head . '
            "?head rdf:rest* ?node . ?node rdf:first ?url ; rdf:rest ?rest } ; "
            f"INSERT DATA {{ GRAPH <{GRAPH}> {{ <urn:s:s> tw:tracker (<http://b> <http://a> <http://c>) }} }}",
        )
        await until(lambda: len(seen) > 1)
        assert seen == [("http://a", "http://b"), ("http://b", "http://a", "http://c")]
        assert registry.validation_problems == []


@pytest.mark.slow
async def test_last_loaded_registry_stays_in_force_while_the_broker_is_down(tmp_path):
    port = free_port()
    arguments = ("--http-port", str(port), "--data", str(tmp_path / "data"))
    broker = RunningBroker.start(*arguments, memory=False)
    registry = make_registry(f"http://127.0.0.1:{port}", unregistered="refuse")
    await run_update(broker, f"INSERT DATA {{ GRAPH <{GRAPH}> {{ {stream('s', 'a')} }} }}")
    async with registry.keep_subscribed():
        assert registry.may_publish("s", "a")
        await asyncio.to_thread(broker.stop)
        await until(lambda: registry.last_error)
        assert registry.may_publish("s", "a")
        assert registry.is_loaded
        broker = await asyncio.to_thread(lambda: RunningBroker.start(*arguments, memory=False))
        try:
            await run_update(broker, f"DELETE WHERE {{ GRAPH <{GRAPH}> {{ ?s tw:mayPublish ?o }} }}")
            await until(lambda: not registry.may_publish("s", "a"))
            assert registry.allows_stream("s")
            assert registry.last_error == ""
        finally:
            await asyncio.to_thread(broker.stop)


@pytest.mark.slow
async def test_no_client_may_publish_before_the_registry_is_read(monkeypatch):
    monkeypatch.setattr("triplewire.gates.relay.tracker.registry._FIRST_READ_TIMEOUT_S", 0.05)
    port = free_port()
    registry = make_registry(f"http://127.0.0.1:{port}")
    async with registry.keep_subscribed():
        assert not registry.is_loaded
        assert registry.allows_stream("s")
        assert not registry.may_publish("s", "a")
        await until(lambda: registry.health()["trouble"])
        broker = await asyncio.to_thread(lambda: RunningBroker.start("--http-port", str(port)))
        try:
            await until(lambda: registry.is_loaded)
            assert registry.may_publish("s", "a")
        finally:
            await asyncio.to_thread(broker.stop)


@pytest.mark.slow
async def test_stored_registry_is_used_after_a_restart_without_the_broker(tmp_path, monkeypatch):
    port = free_port()
    settings = {"data": str(tmp_path / "tracker"), "unregistered": "refuse"}
    broker = RunningBroker.start("--http-port", str(port))
    try:
        await run_update(broker, f"INSERT DATA {{ GRAPH <{GRAPH}> {{ {stream('s', 'a')} }} }}")
        first = make_registry(f"http://127.0.0.1:{port}", **settings)
        async with first.keep_subscribed():
            assert first.received_version_count == 1
            await run_update(broker, f"INSERT DATA {{ GRAPH <{GRAPH}> {{ <urn:s:s> tw:mayPublish 'b' }} }}")
            path = tmp_path / "tracker" / REGISTRY_FILE_NAME
            await until(lambda: path.exists() and '"b"' in path.read_text())
    finally:
        await asyncio.to_thread(broker.stop)
    monkeypatch.setattr("triplewire.gates.relay.tracker.registry._FIRST_READ_TIMEOUT_S", 0.05)
    again = make_registry(f"http://127.0.0.1:{port}", **settings)
    async with again.keep_subscribed():
        assert (again.is_loaded, again.received_version_count) == (True, 0)
        assert again.may_publish("s", "b")
        assert not again.may_publish("s", "c")
        assert not again.allows_stream("other")


@pytest.mark.slow
async def test_only_clients_with_write_access_can_change_the_registry(tmp_path):
    with SecuredBroker(tmp_path, permissions=PERMISSIONS) as broker:
        insert = f"{PREFIXES} INSERT DATA {{ GRAPH <{GRAPH}> {{ {stream('s', 'sensor')} }} }}"
        assert broker.update(insert, broker.headers("keeper")).status_code == 200
        registry = make_registry(
            broker.running.https,
            identity="tracker",
            credentials=str(tmp_path / "credentials.json"),
            ca=str(broker.authority.ca),
            unregistered="refuse",
        )
        async with registry.keep_subscribed():
            assert registry.may_publish("s", "sensor")
            assert not registry.may_publish("s", "writer")
            attack = insert.replace("sensor", "writer")
            answer = broker.update(attack, broker.headers("writer"))
            assert (answer.status_code, answer.json()["error"]) == (403, "forbidden")
            store = f"/rdf-graph-store?graph={GRAPH}"
            answer = broker.http.delete(store, headers=broker.headers("writer"))
            assert answer.status_code == 403
            remove = insert.replace("INSERT", "DELETE")
            assert broker.update(remove, broker.headers("keeper")).status_code == 200
            await until(lambda: not registry.may_publish("s", "sensor") and registry.get_entry("s") is None)
            readings = registry.received_version_count
        assert readings == 2


@pytest.mark.slow
async def test_registry_that_the_tracker_may_not_read_looks_empty(tmp_path):
    with SecuredBroker(tmp_path, permissions=PERMISSIONS) as broker:
        insert = f"{PREFIXES} INSERT DATA {{ GRAPH <{GRAPH}> {{ {stream('s', 'sensor')} }} }}"
        assert broker.update(insert, broker.headers("keeper")).status_code == 200
        settings = {"credentials": str(tmp_path / "credentials.json"), "ca": str(broker.authority.ca)}
        registry = make_registry(broker.running.https, identity="stranger", unregistered="refuse", **settings)
        async with registry.keep_subscribed():
            assert registry.get_entry("s") is None
            assert not registry.allows_stream("s")


@pytest.mark.slow
async def test_unexpected_error_is_logged_and_the_subscription_restarts(fresh_broker, monkeypatch, caplog):
    registry = make_registry(fresh_broker.http)
    monkeypatch.setattr("triplewire.gates.relay.tracker.registry._FIRST_RETRY_DELAY_S", 0.05)
    true, fails = registry_module.parse_registry, []

    def read(triples):
        if len(fails) < 2:
            fails.append(registry.last_error)
            raise ZeroDivisionError
        return true(triples)

    monkeypatch.setattr(registry_module, "parse_registry", read)
    await run_update(fresh_broker, f"INSERT DATA {{ GRAPH <{GRAPH}> {{ {stream('s', 'a')} }} }}")
    async with registry.keep_subscribed():
        await until(lambda: registry.may_publish("s", "a"))
    assert len(fails) == 2
    assert "ZeroDivisionError" in fails[1]
    assert "ZeroDivisionError" in caplog.text
