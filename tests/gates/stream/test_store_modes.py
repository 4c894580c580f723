"""The checks of `store_mode`, and a mirror's copy across restarts and gaps."""

from __future__ import annotations

from contextlib import ExitStack

import httpx
import pytest
from support.reloading import ReloadableBroker, write_settings
from support.running import RunningBroker, free_port
from support.value_histories import update
from support.waiting import wait_until

from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError
from triplewire.broker.server.settings.checking import check_settings

CONSTRUCT = {"kind": "subscription", "query": "CONSTRUCT WHERE { ?s <urn:v> ?v }"}
SELECT = {"kind": "subscription", "query": "SELECT * { ?s <urn:v> ?v }"}
MIRROR = {"kind": "relay", "url": "http://127.0.0.1:9/changes"}
JOIN = {"kind": "join", "of": ["events", "changes"]}
FILTER = {"kind": "filter", "of": ["changes"], "only": ["event-type=first", "event-type=added"]}
STORED = {"store_graph": "urn:ex:g"}
COPY = STORED | {"store_mode": "copy"}


@pytest.fixture
def check(tmp_path):
    def check_streams(**streams):
        sections = {
            "sparql": {"prefixes": {"ex": "urn:ex:"}},
            "store": {"data": str(tmp_path / "data")},
            "streams": {"changes": CONSTRUCT, **streams},
        }
        write_settings(tmp_path / "broker.toml", sections)
        return check_settings(load(tmp_path / "broker.toml", environment={})).warnings

    return check_streams


@pytest.mark.parametrize("stream", [CONSTRUCT, MIRROR, JOIN, FILTER | {"only": ["vocabulary=urn:"]}])
def test_stream_with_removals_gets_a_warning_until_it_has_a_mode(check, stream):
    (warning,) = check(a=stream | STORED)
    assert "streams.a.store_mode" in warning
    assert not check(a=stream | STORED | {"store_mode": "add"})


@pytest.mark.parametrize("stream", [{}, SELECT, FILTER, JOIN | {"of": ["events"]}])
def test_stream_without_removals_gets_no_warning(check, stream):
    assert not check(a=stream | STORED)


@pytest.mark.parametrize(
    ("streams", "setting"),
    [
        *[({"a": stream | COPY}, "store_mode") for stream in ({}, SELECT, JOIN, FILTER)],
        ({"a": CONSTRUCT | {"store_mode": "copy"}}, "store_graph"),
        ({"a": CONSTRUCT | COPY, "b": {"store_graph": "ex:g"}}, "store_graph"),
        ({"a": MIRROR | COPY}, "keep"),
    ],
)
def test_copy_that_cannot_be_exact_is_refused(check, streams, setting):
    with pytest.raises(ConfigError, match=rf"streams\.a\.{setting}"):
        check(**streams)


@pytest.mark.parametrize(
    ("query", "warning_count"),
    [
        ("CONSTRUCT { ?s <urn:v> ?v } { GRAPH ?g { ?s <urn:v> ?v } }", 1),
        ("CONSTRUCT { ?s ?p ?v } FROM ex:g { ?s ?p ?v }", 1),
        ("CONSTRUCT { ?s <urn:w> ?v } { GRAPH ?g { ?s <urn:v> ?v } }", 0),
        ("CONSTRUCT WHERE { ?s ?p ?v }", 0),
    ],
)
def test_copy_that_its_query_can_match_gets_a_warning(check, query, warning_count):
    assert len(check(a=CONSTRUCT | COPY | {"query": query})) == warning_count


@pytest.mark.slow
def test_copy_that_its_query_can_match_is_a_problem(tmp_path):
    write_settings(
        tmp_path / "broker.toml", {"sparql": {"union_default_graph": True}, "streams": {"a": CONSTRUCT | COPY}}
    )
    broker = RunningBroker.start("--config", str(tmp_path / "broker.toml"))
    try:
        wait_until(lambda: "streams.a.query" in httpx.get(f"{broker.http}/health").text)
    finally:
        broker.stop()


@pytest.mark.slow
def test_copy_of_a_mirror_is_exact_or_a_problem(tmp_path):
    def set_value(value):
        update(source, f"CLEAR DEFAULT ; INSERT DATA {{ <urn:s> <urn:v> {value} }}")

    def read_copy():
        parameters = {"query": "SELECT ?v { GRAPH <urn:ex:g> { ?s ?p ?v } }", "format": "csv"}
        return httpx.get(f"{mirror.http}/query", params=parameters).text.split()[1:]

    def stop(broker):
        broker.running.stop()

    def restart(broker):
        broker.running.stop()
        broker.start()

    port = free_port()
    with ExitStack() as stack:
        streams = {"changes": CONSTRUCT | {"history_items": 4}}
        source = ReloadableBroker(tmp_path / "source.toml", "--stream-port", port, streams=streams)
        stack.callback(stop, source)
        set_value(1)
        streams = {"copy": COPY | {"kind": "relay", "url": f"http://127.0.0.1:{port}/changes", "keep": True}}
        mirror = ReloadableBroker(tmp_path / "mirror.toml", "--data", tmp_path / "data", streams=streams)
        stack.callback(stop, mirror)
        wait_until(lambda: read_copy() == ["1"])
        restart(mirror)
        set_value(2)
        wait_until(lambda: read_copy() == ["2"] and mirror.health()["status"] == "ok")

        mirror.running.stop()
        for value in range(3, 10):
            set_value(value)
        mirror.start()
        wait_until(lambda: "9" in read_copy())
        restart(mirror)
        assert "<urn:ex:g>" in mirror.health()["problems"]["streams"]["reason"]

        restart(source)
        set_value(10)
        wait_until(lambda: read_copy() == ["10"])
        restart(mirror)  # which ends the report of the gap at once
        assert mirror.health()["status"] == "ok"
