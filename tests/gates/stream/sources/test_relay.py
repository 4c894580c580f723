"""Tests for mirroring a stream of another server, over real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from dataclasses import replace

import pytest
from support.fake_tracker import FakeTracker
from support.running import RunningBroker
from support.simulated_disk import SimulatedDisk
from support.stepped import item
from support.streams import history_ids, open_memory_stream, run_background_task
from support.waiting import until

from triplewire.broker.config import LimitsConfig, PathsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.wire.gap_markers import MissingEvents, create_gap_marker, parse_gap_marker
from triplewire.broker.wire.items import create_command_event
from triplewire.clients.streams.last_seen import LastSeenPositionFile
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.sources.relay import RemoteStreamSource, upstream_url
from triplewire.gates.stream.stream import format_timestamp


@contextlib.asynccontextmanager
async def served(*streams, port=0):
    """Serve the given streams, and yield the base URL and the server."""
    server = StreamServer(
        {stream.name: stream for stream in streams},
        AllowAllAuthority(),
        LimitsConfig(),
        StreamGateConfig(port=port),
    )
    (port,) = await server.start()
    try:
        yield f"http://127.0.0.1:{port}", server
    finally:
        await server.close()


def relay_of(url, **settings):
    stream = open_memory_stream("relay", kind="relay", url=url, **settings)
    return stream, RemoteStreamSource(stream, PathsConfig())


async def test_relay_mirrors_events_and_commands_with_their_ids():
    upstream = open_memory_stream("events")
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        async with run_background_task(relay.run()):
            await until(lambda: server.consumer_count)
            upstream.accept_events([item("e1", event_type="T")], "us")
            upstream.accept_events([create_command_event("Event-Source-Started", "c1"), item("e2")], "us")
            await until(lambda: len(local.history) == 3)
    entries = local.history.select_events_to_replay("?").entries
    assert [entry.event.event_id for entry in entries] == ["e1", "c1", "e2"]
    assert entries[0].event.aggregator_ids == (upstream.source_id, local.source_id)
    assert (entries[0].event.event_type, entries[0].event.body) == ("T", b"<a> <b> <c> .")
    assert entries[0].event.timestamp == upstream.history.select_events_to_replay("?").entries[0].event.timestamp


async def test_relay_loses_no_events_when_upstream_restarts():
    upstream = open_memory_stream("events")
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        task = asyncio.create_task(relay.run())
        await until(lambda: server.consumer_count)
        upstream.accept_events([item("e1"), item("e2")], "us")
        await until(lambda: len(local.history) == 2)
    upstream.accept_events([item("e3")], "us")
    async with served(upstream, port=int(url.rpartition(":")[2])) as (_, server):
        await until(lambda: len(local.history) == 3)
        upstream.accept_events([item("e4")], "us")
        await until(lambda: len(local.history) == 4)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
    assert history_ids(local) == ["e1", "e2", "e3", "e4"]
    assert (relay.upstream_gap_count, local.event_counters.duplicates) == (0, 0)
    assert relay.connection_count == 2


async def test_relay_resumes_after_last_event_in_its_history():
    upstream = open_memory_stream("events")
    upstream.accept_events([item("e1"), item("e2"), item("e3")], "us")
    async with served(upstream) as (url, _):
        local, relay = relay_of(f"{url}/events")
        local.accept_events([item("e1")], "us")
        async with run_background_task(relay.run()):
            await until(lambda: len(local.history) == 3)
    assert history_ids(local) == ["e1", "e2", "e3"]


@pytest.mark.slow
@pytest.mark.parametrize("earlier_ids", [[], ["e1"]])
async def test_relay_without_keep_continues_from_its_position_file(tmp_path, earlier_ids):
    upstream = open_memory_stream("events")
    upstream.accept_events([item("old")], "us")
    path = tmp_path / "relay.seen"
    async with served(upstream) as (url, _):
        local, _ = relay_of(f"{url}/events")
        async with run_background_task(RemoteStreamSource(local, PathsConfig(), path).run()):
            await until(path.exists)
            upstream.accept_events([item(event_id) for event_id in earlier_ids], "us")
            await until(lambda: history_ids(local) == earlier_ids)
        upstream.accept_events([item("e2"), item("e3")], "us")
        restarted, _ = relay_of(f"{url}/events")
        async with run_background_task(RemoteStreamSource(restarted, PathsConfig(), path).run()):
            await until(lambda: "e3" in history_ids(restarted))
    assert history_ids(restarted) == ["e2", "e3"]


@pytest.mark.slow
async def test_position_file_survives_a_power_loss(tmp_path):
    disk = SimulatedDisk(tmp_path)
    file = LastSeenPositionFile(tmp_path / "data" / "streams" / "mirror.seen")
    upstream = open_memory_stream("events")
    async with served(upstream) as (url, _):
        settings = "--set=streams.mirror.kind=relay", f"--set=streams.mirror.url={url}/events"
        broker = await asyncio.to_thread(
            RunningBroker.start, f"--data={tmp_path / 'data'}", *settings, env=disk.env, memory=False
        )
        try:
            await until(file.path.exists)
            for event_id in ("e1", "e2"):  # once the file has the second, the write of the first is complete
                upstream.accept_events([item(event_id)], "us")
                await until(lambda event_id=event_id: file.read().last_event_id == event_id)
        finally:
            broker.kill()
    disk.lose_power("data")
    assert file.read().last_event_id in {"e1", "e2"}


async def test_upstream_notice_of_lost_events_is_forwarded_and_logged(caplog):
    upstream = open_memory_stream("events")
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        async with run_background_task(relay.run()):
            await until(lambda: server.consumer_count)
            upstream.accept_events(
                [item("e1"), create_gap_marker(MissingEvents("00ff", "us", 3, 4), "there"), item("e2")], "us"
            )
            await until(lambda: len(local.history) == 3)
    assert history_ids(local) == ["e1", "gap-00ff-3-4", "e2"]
    assert relay.upstream_gap_count == 1
    assert "(chain='00ff', publisher='us', first=3, last=4)" in caplog.text


async def test_relay_using_a_discovery_server_also_requests_events_before_its_last_seen_one():
    upstream = open_memory_stream("events")
    upstream.accept_events([item("e0"), item("other"), item("e1")], "us")
    async with served(upstream) as (url, _):
        with FakeTracker({"r1": url}) as tracker:
            local, relay = relay_of(f"{tracker.url}?source=src-1")
            local.accept_events(
                [item("e0"), item("e1"), create_gap_marker(MissingEvents("00ff", "us", 3, 4), "there")], "us"
            )
            async with run_background_task(relay.run()):
                await until(lambda: len(local.history) == 4)
            assert tracker.asked[0] == {"source": "src-1", "overlap": "10", "last-seen": "e0"}
    assert history_ids(local)[-1] == "other"
    assert (relay.upstream_gap_count, local.event_counters.duplicates) == (0, 0), (
        "the consumer itself drops the last two events"
    )


async def test_relay_requests_no_more_seconds_of_past_events_than_its_own_history_covers():
    now = time.time()
    entries = [StreamEntry(n + 1, item(f"e{n}"), now - 10.0 + n / 100) for n in range(1000)]
    upstream = open_memory_stream("events")
    upstream.history.restore_entries(entries, 1000)
    async with served(upstream) as (url, _):
        with FakeTracker({"r1": url}) as tracker:
            local, relay = relay_of(tracker.url, history_items=400)
            local.history.add(entries[:998])
            async with run_background_task(relay.run()):
                await until(lambda: "e999" in history_ids(local))
            assert tracker.asked[0] == {"overlap": "2.99", "last-seen": "e996"}
    assert history_ids(local)[-4:] == ["e996", "e997", "e998", "e999"]
    assert local.event_counters.taken == 2


async def test_two_relays_that_mirror_each_other_accept_each_event_only_once():
    async with contextlib.AsyncExitStack() as stack:
        # Each stream needs the other's port, which is known only after its server starts.
        one = open_memory_stream("one", kind="relay", history_items=1)
        url_one, server_one = await stack.enter_async_context(served(one))
        two = open_memory_stream("two", kind="relay", url=f"{url_one}/one", history_items=1)
        url_two, server_two = await stack.enter_async_context(served(two))
        object.__setattr__(one.config, "url", f"{url_two}/two")
        for stream in (one, two):
            await stack.enter_async_context(run_background_task(RemoteStreamSource(stream, PathsConfig()).run()))
        await until(lambda: server_one.consumer_count and server_two.consumer_count)
        for number in range(5):
            one.accept_events([item(f"e{number}")], "us")
        await until(lambda: history_ids(two) == ["e4"])
        await until(lambda: one.event_counters.loops >= 5)
        assert (one.event_counters.taken, two.event_counters.taken) == (5, 5)
        assert one.event_counters.loops == 5


async def test_relay_hops_add_no_batching_delay():
    first = open_memory_stream("first", window_s=3600.0, max_window_s=3600.0)
    async with served(first) as (url, at_first):
        second, one = relay_of(f"{url}/first", window_s=3600.0, max_window_s=3600.0)
        async with served(second) as (next_url, at_second), run_background_task(one.run()):
            third, two = relay_of(f"{next_url}/relay")
            async with run_background_task(two.run()):
                await until(lambda: at_first.consumer_count and at_second.consumer_count)
                first.accept_events([item("warm")], "us")
                await until(lambda: history_ids(third) == ["warm"])
                first.accept_events([item("e1")], "us")
                await until(lambda: "e1" in history_ids(third))
                assert len(third.history.select_events_to_replay("?").entries[1].event.aggregator_ids) == 3


@pytest.mark.parametrize("url", ["http://127.0.0.1:9/events", "{}/none"])
async def test_unavailable_upstream_is_retried_and_reported(url):
    async with served(open_memory_stream("events")) as (base, _):
        _, relay = relay_of(url.format(base))
        async with run_background_task(relay.run()) as task:
            await until(lambda: relay.last_error)
            assert not task.done()


async def test_relay_inserts_a_lost_events_notice_if_upstream_evicted_events_it_had_not_received():
    started_at = time.time()
    upstream = open_memory_stream("events", history_items=2)
    async with served(upstream) as (url, server):
        local, relay = relay_of(f"{url}/events")
        async with run_background_task(relay.run()):
            await until(lambda: server.consumer_count)
            upstream.accept_events([item("e1"), item("e2")], "us")
            await until(lambda: len(local.history) == 2)
            for connection in tuple(server._consumers._groups_by_feed_and_endpoint.values()):
                connection.abort_all_connections()
            upstream.accept_events([item(f"x{number}") for number in range(9)], "us")
            await until(lambda: len(local.history) == 5)
            assert relay.upstream_gap_count == 1
    marker = local.history.select_events_to_replay("e2").entries[0].event
    assert history_ids(local) == ["e1", "e2", marker.event_id, "x7", "x8"]
    missing = parse_gap_marker(marker)
    assert (missing.chain, missing.publisher) == ("*", "")
    assert missing.first <= time.time()
    assert missing.last >= math.floor(started_at)


@pytest.mark.parametrize("waited_s", [0, 600])
async def test_lost_events_notice_after_restart_starts_at_the_time_of_the_last_received_event(waited_s):
    started_at = time.time()
    upstream = open_memory_stream("events", history_items=2)
    upstream.accept_events([item(f"x{number}") for number in range(9)], "us")
    async with served(upstream) as (url, _):
        local, relay = relay_of(f"{url}/events")
        published_at = time.time() - waited_s
        local.accept_events([item("e1"), replace(item("e2"), timestamp=format_timestamp(published_at))], "us")
        async with run_background_task(relay.run()):
            await until(lambda: "x8" in history_ids(local))
    assert relay.upstream_gap_count == 1
    assert history_ids(local)[3:] == ["x7", "x8"]
    missing = parse_gap_marker([*local.history][2].event)
    assert missing.first == math.floor(published_at)
    assert missing.last >= math.floor(started_at)


def test_invalid_upstream_url_raises_config_error():
    with pytest.raises(ConfigError, match=r"streams\.r\.url"):
        upstream_url("r", StreamConfig(kind="relay", url="ftp://x/events"))


@pytest.mark.parametrize("given", ["events", "events/", "events/stream", "events/compressed", "events/priority"])
def test_any_stream_url_resolves_to_priority_endpoint(given):
    settings = StreamConfig(kind="relay", url=f"https://x:1/there/{given}")
    assert upstream_url("r", settings) == "https://x:1/there/events/priority"
