"""Tests for mirroring a stream of another server, over real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from dataclasses import replace

import pytest
from support.fake_tracker import FakeTracker
from support.stepped import item
from support.streams import kept, opened, running, until

from triplewire.broker.config import LimitsConfig, PathsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.security.authority import OpenAuthority
from triplewire.broker.wire.gap_items import Missing, gap_item, missing_of
from triplewire.broker.wire.items import command_item
from triplewire.gates.stream.entry import Entry
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.sources.relay import Relay, followed
from triplewire.gates.stream.stream import timestamp


@contextlib.asynccontextmanager
async def served(*streams, port=0):
    """Serve the given streams, and yield the base URL and the server."""
    server = StreamServer(
        {stream.name: stream for stream in streams},
        OpenAuthority(),
        LimitsConfig(),
        StreamGateConfig(port=port),
    )
    (port,) = await server.start()
    try:
        yield f"http://127.0.0.1:{port}", server
    finally:
        await server.close()


def relay_of(url, **settings):
    stream = opened("relay", kind="relay", url=url, **settings)
    return stream, Relay(stream, PathsConfig())


async def test_relay_mirrors_events_and_commands_with_their_ids():
    upstream = opened("events")
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        async with running(relay.run()):
            await until(lambda: server.consumers)
            upstream.take([item("e1", event_type="T")], "us")
            upstream.take([command_item("Event-Source-Started", "c1"), item("e2")], "us")
            await until(lambda: len(local.history) == 3)
    entries = local.history.replay("?").entries
    assert [entry.item.event_id for entry in entries] == ["e1", "c1", "e2"]
    assert entries[0].item.aggregator_ids == (upstream.source_id, local.source_id)
    assert (entries[0].item.event_type, entries[0].item.body) == ("T", b"<a> <b> <c> .")
    assert entries[0].item.timestamp == upstream.history.replay("?").entries[0].item.timestamp


async def test_relay_loses_no_events_when_upstream_restarts():
    upstream = opened("events")
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        task = asyncio.create_task(relay.run())
        await until(lambda: server.consumers)
        upstream.take([item("e1"), item("e2")], "us")
        await until(lambda: len(local.history) == 2)
    upstream.take([item("e3")], "us")
    async with served(upstream, port=int(url.rpartition(":")[2])) as (_, server):
        await until(lambda: len(local.history) == 3)
        upstream.take([item("e4")], "us")
        await until(lambda: len(local.history) == 4)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
    assert kept(local) == ["e1", "e2", "e3", "e4"]
    assert (relay.gaps, local.counts.duplicates) == (0, 0)
    assert relay.tries == 2


async def test_relay_resumes_after_last_event_in_its_history():
    upstream = opened("events")
    upstream.take([item("e1"), item("e2"), item("e3")], "us")
    async with served(upstream) as (url, _):
        local, relay = relay_of(f"{url}/events")
        local.take([item("e1")], "us")
        async with running(relay.run()):
            await until(lambda: len(local.history) == 3)
    assert kept(local) == ["e1", "e2", "e3"]


async def test_upstream_gap_marker_is_forwarded_and_logged(caplog):
    upstream = opened("events")
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        async with running(relay.run()):
            await until(lambda: server.consumers)
            upstream.take([item("e1"), gap_item(Missing("00ff", "us", 3, 4), "there"), item("e2")], "us")
            await until(lambda: len(local.history) == 3)
    assert kept(local) == ["e1", "gap-00ff-3-4", "e2"]
    assert relay.gaps == 1
    assert "(chain='00ff', publisher='us', first=3, last=4)" in caplog.text


async def test_relay_behind_tracker_requests_overlap():
    upstream = opened("events")
    upstream.take([item("e0"), item("other"), item("e1")], "us")
    async with served(upstream) as (url, _):
        with FakeTracker({"r1": url}) as tracker:
            local, relay = relay_of(f"{tracker.url}?source=src-1")
            local.take([item("e0"), item("e1"), gap_item(Missing("00ff", "us", 3, 4), "there")], "us")
            async with running(relay.run()):
                await until(lambda: len(local.history) == 4)
            assert tracker.asked[0] == {"source": "src-1", "overlap": "10", "last-seen": "e0"}
    assert kept(local)[-1] == "other"
    assert (relay.gaps, local.counts.duplicates) == (0, 0), "the consumer itself drops the last two events"


async def test_overlap_is_limited_to_span_of_local_history():
    now = time.time()
    entries = [Entry(n + 1, item(f"e{n}"), now - 10.0 + n / 100) for n in range(1000)]
    upstream = opened("events")
    upstream.history.restore(entries, 1000)
    async with served(upstream) as (url, _):
        with FakeTracker({"r1": url}) as tracker:
            local, relay = relay_of(tracker.url, history_items=400)
            local.history.add(entries[:998])
            async with running(relay.run()):
                await until(lambda: "e999" in kept(local))
            assert tracker.asked[0] == {"overlap": "2.99", "last-seen": "e996"}
    assert kept(local)[-4:] == ["e996", "e997", "e998", "e999"]
    assert local.counts.taken == 2


async def test_cyclic_relays_do_not_loop_events():
    async with contextlib.AsyncExitStack() as stack:
        # Each stream needs the other's port, which is known only after its server starts.
        one = opened("one", kind="relay", history_items=1)
        url_one, server_one = await stack.enter_async_context(served(one))
        two = opened("two", kind="relay", url=f"{url_one}/one", history_items=1)
        url_two, server_two = await stack.enter_async_context(served(two))
        object.__setattr__(one.config, "url", f"{url_two}/two")
        for stream in (one, two):
            await stack.enter_async_context(running(Relay(stream, PathsConfig()).run()))
        await until(lambda: server_one.consumers and server_two.consumers)
        for number in range(5):
            one.take([item(f"e{number}")], "us")
        await until(lambda: kept(two) == ["e4"])
        await until(lambda: one.counts.loops >= 5)
        assert (one.counts.taken, two.counts.taken) == (5, 5)
        assert one.counts.loops == 5


async def test_relay_hops_add_no_batching_delay():
    first = opened("first", window_s=3600.0, window_most_s=3600.0)
    async with served(first) as (url, at_first):
        second, one = relay_of(f"{url}/first", window_s=3600.0, window_most_s=3600.0)
        async with served(second) as (next_url, at_second), running(one.run()):
            third, two = relay_of(f"{next_url}/relay")
            async with running(two.run()):
                await until(lambda: at_first.consumers and at_second.consumers)
                first.take([item("warm")], "us")
                await until(lambda: kept(third) == ["warm"])
                first.take([item("e1")], "us")
                await until(lambda: "e1" in kept(third))
                assert len(third.history.replay("?").entries[1].item.aggregator_ids) == 3


@pytest.mark.parametrize("url", ["http://127.0.0.1:9/events", "{}/none"])
async def test_unavailable_upstream_is_retried_and_reported(url):
    async with served(opened("events")) as (base, _):
        _, relay = relay_of(url.format(base))
        async with running(relay.run()) as task:
            await until(lambda: relay.trouble)
            assert not task.done()


async def test_gap_marker_is_inserted_if_upstream_evicted_events():
    started_at = time.time()
    upstream = opened("events", history_items=2)
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        async with running(relay.run()):
            await until(lambda: server.consumers)
            upstream.take([item("e1"), item("e2")], "us")
            await until(lambda: len(local.history) == 2)
            for connection in tuple(server._readers.values()):
                connection.cut()
            upstream.take([item(f"x{number}") for number in range(9)], "us")
            await until(lambda: len(local.history) == 5)
            assert relay.gaps == 1
    marker = local.history.replay("e2").entries[0].item
    assert kept(local) == ["e1", "e2", marker.event_id, "x7", "x8"]
    missing = missing_of(marker)
    assert (missing.chain, missing.publisher) == ("*", "")
    assert missing.first <= time.time()
    assert missing.last >= math.floor(started_at)


@pytest.mark.parametrize("waited_s", [0, 600])
async def test_gap_marker_after_restart_starts_at_last_publication_time(waited_s):
    started_at = time.time()
    upstream = opened("events", history_items=2)
    upstream.take([item(f"x{number}") for number in range(9)], "us")
    async with served(upstream) as (url, _):
        local, relay = relay_of(f"{url}/events")
        published_at = time.time() - waited_s
        local.take([item("e1"), replace(item("e2"), timestamp=timestamp(published_at))], "us")
        async with running(relay.run()):
            await until(lambda: "x8" in kept(local))
    assert relay.gaps == 1
    assert kept(local)[3:] == ["x7", "x8"]
    missing = missing_of([*local.history][2].item)
    assert missing.first == math.floor(published_at)
    assert missing.last >= math.floor(started_at)


def test_invalid_upstream_url_raises_config_error():
    with pytest.raises(ConfigError, match=r"streams\.r\.url"):
        followed("r", StreamConfig(kind="relay", url="ftp://x/events"))


@pytest.mark.parametrize(
    "given", ["events", "events/", "events/stream", "events/compressed", "events/priority"]
)
def test_any_stream_url_resolves_to_priority_endpoint(given):
    settings = StreamConfig(kind="relay", url=f"https://x:1/there/{given}")
    assert followed("r", settings) == "https://x:1/there/events/priority"
