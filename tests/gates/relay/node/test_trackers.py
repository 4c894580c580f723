"""Tests of a node's sessions with several trackers: failover, failback, aliases and bad responses."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress

import httpx
import pytest
from support.overlay import STREAM, LocalOverlay, items, neighbors_of, tracker
from support.resilience import soon
from support.waiting import until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.errors import ProtocolError, Unauthorized
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.node import (
    tracker_client,
)
from triplewire.gates.relay.node import (
    trackers as tracked,
)
from triplewire.gates.relay.node.tracker_client import TrackerClient
from triplewire.gates.relay.node.trackers import TrackerSessions
from triplewire.gates.relay.protocol.statuses import (
    NodeStatus,
    NodeStreamStatus,
    StreamInstructions,
    TrackerInstructions,
)
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]

DEAD_TRACKER_URL = "http://127.0.0.1:9"
_JOINED_STATUS = NodeStreamStatus(consumers=1)


def make_status(node, instance, streams):
    """Return a status in which the node has joined the given streams."""
    return NodeStatus(
        node=node,
        instance=instance,
        links_at="ws://127.0.0.1:1/links",
        capacity=1,
        streams=dict.fromkeys(streams, _JOINED_STATUS),
    )


class RecordingNode:
    """A stand-in for the node that records the instructions that it receives."""

    def __init__(self):
        self.received_instructions: list[tuple[str, str, StreamInstructions]] = []
        self.tracked: TrackerSessions

    def build_status_report(self, streams):
        return make_status("a", "i", streams)

    def apply_stream_instructions(self, stream, epoch, instructions, _status):
        self.received_instructions.append((stream, epoch, instructions))


def make_sessions(*trackers, **settings):
    """Return tracker sessions for the given URLs, with their counters and their recording node."""
    node, counters = RecordingNode(), RelayNodeCounters()
    sessions = TrackerSessions("a", RelayConfig(trackers=trackers, **settings), node, counters)
    node.tracked = sessions
    return sessions, counters, node


async def fetch_members(url, stream=STREAM):
    """Return the sorted IDs of a stream's nodes according to a tracker."""
    async with httpx.AsyncClient() as http:
        response = await http.get(f"{url}/topology/{stream}")
        return sorted(response.json()["nodes"]) if response.is_success else []


async def wait_for_any_member(url, stream):
    """Wait until a tracker has at least one node in the stream."""
    await soon(lambda: fetch_members(url, stream))


async def wait_for_members(url, expected, within_s=60.0):
    """Wait until a tracker has exactly the expected nodes in the stream."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + within_s
    while (members := await fetch_members(url)) != expected:
        assert clock() < deadline, f"{members}"
        await asyncio.sleep(0.05)


async def test_dead_first_tracker_is_skipped():
    async with tracker() as url, LocalOverlay(DEAD_TRACKER_URL, url) as overlay:
        await overlay.grow(3)
        assert overlay.nodes["n00"].health()["tracker"] == url
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)


async def test_stream_fails_over_and_back_without_changing_its_links(monkeypatch):
    monkeypatch.setattr(tracked, "_FAILOVER_AFTER_S", 0.5)
    monkeypatch.setattr(tracked, "_FAILBACK_INTERVAL_S", 0.5)
    monkeypatch.setattr(tracked, "_FAILBACK_OVERLAP_MARGIN_S", 1.0)
    async with tracker(improve_s=100.0) as second, LocalOverlay() as overlay:
        async with tracker(improve_s=100.0) as first:
            port = int(first.rpartition(":")[2])
            overlay.trackers = (first, second)
            await overlay.grow(4)
            before = {name: set(neighbors_of(node)) for name, node in overlay.nodes.items()}
            assert await fetch_members(second) == []
        await wait_for_members(second, ["n00", "n01", "n02", "n03"])
        assert {name: set(neighbors_of(node)) for name, node in overlay.nodes.items()} == before
        opened = {name: node.counters.links_opened for name, node in overlay.nodes.items()}
        await overlay.add("n04")
        await overlay.linked()
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)
        await overlay.nodes["n00"].publish_events(STREAM, items(10))
        await until(lambda: len(overlay.sinks["n04"].ids) == 10)
        async with tracker(port=port, improve_s=100.0, collect_s=1.0):
            await wait_for_members(first, ["n00", "n01", "n02", "n03", "n04"])
            await wait_for_members(second, [])
            await asyncio.sleep(1.5)
            await overlay.linked()
            await overlay.nodes["n04"].wait_until_allowed_to_publish(STREAM)
            await overlay.nodes["n04"].publish_events(STREAM, items(10))
            await until(lambda: len(overlay.sinks["n00"].ids) == 10)
        for name, count in opened.items():
            assert overlay.nodes[name].counters.links_opened <= count + 1


async def test_stream_moves_to_the_tracker_that_the_registry_names(monkeypatch):
    async with tracker() as home, tracker() as other:

        async def trackers_of(_, stream):
            return [other] if stream == "special" else []

        monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
        sessions, _, node = make_sessions(home)
        sessions.start()
        sessions.join_stream("special")
        sessions.join_stream("plain")
        await until(lambda: {stream for stream, _, _ in node.received_instructions} == {"special", "plain"})
        async with httpx.AsyncClient() as http:
            for _ in range(100):
                at_home = (await http.get(f"{home}/topology/special")).status_code
                there = (await http.get(f"{other}/topology/special")).status_code
                if (at_home, there) == (404, 200):
                    break
                await asyncio.sleep(0.05)
            assert (at_home, there) == (404, 200)
            assert (await http.get(f"{home}/topology/plain")).status_code == 200
        await sessions.close()


async def test_tracker_lookup_is_retried_until_it_succeeds(monkeypatch):
    """A node that stayed with the wrong tracker would be in a separate overlay."""
    asked = []
    async with tracker() as home, tracker() as other:

        async def trackers_of(_, stream):
            asked.append(stream)
            if asked.count("special") < 3:
                raise httpx.ReadTimeout("busy")
            return [other]

        monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
        monkeypatch.setattr(tracked, "_FIRST_LOOKUP_RETRY_DELAY_S", 0.01)
        sessions, _, _ = make_sessions(home)
        sessions.start()
        sessions.join_stream("special")
        await wait_for_any_member(other, "special")
        sessions.join_stream("left")
        sessions.leave_stream("left")
        await sessions.close()
        assert asked.count("special") == 3
        assert asked.count("left") == 0


async def test_stream_switches_trackers_whenever_its_tracker_list_in_the_registry_changes(monkeypatch):
    monkeypatch.setattr(tracked, "_FAILBACK_INTERVAL_S", 0.3)
    monkeypatch.setattr(tracked, "_FAILBACK_OVERLAP_MARGIN_S", 0.3)
    registered = []

    async def trackers_of(_, stream):
        return list(registered) if stream == STREAM else []

    monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
    async with tracker() as home, tracker() as second, tracker() as third, LocalOverlay(home) as overlay:
        await overlay.grow(3)
        names = sorted(overlay.nodes)
        neighbours = {name: set(neighbors_of(node)) for name, node in overlay.nodes.items()}
        before = home
        for there, listed in (
            (second, [second, third]),
            (third, [third, second]),
            (second, [DEAD_TRACKER_URL, second]),
        ):
            registered[:] = listed
            await wait_for_members(there, names)
            await wait_for_members(before, [])
            before = there
        registered.clear()
        await wait_for_members(home, names)
        await wait_for_members(second, [])
        assert {name: set(neighbors_of(node)) for name, node in overlay.nodes.items()} == neighbours
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)
        await overlay.nodes["n00"].publish_events(STREAM, items(1))
        await until(lambda: len(overlay.sinks["n02"].ids) == 1)


async def test_stream_stays_with_its_tracker_when_a_registry_lookup_fails(monkeypatch):
    monkeypatch.setattr(tracked, "_FAILBACK_INTERVAL_S", 0.1)
    asked = []
    async with tracker() as home, tracker() as other:

        async def trackers_of(_, stream):
            asked.append(stream)
            if len(asked) > 1:
                raise ProtocolError("503")
            return [other]

        monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
        sessions, _, _ = make_sessions(home)
        sessions.start()
        sessions.join_stream("special")
        await wait_for_any_member(other, "special")
        await until(lambda: len(asked) > 5)
        assert sessions._tracker_url_by_stream == {"special": other}
        await sessions.close()


async def test_stream_stays_with_its_tracker_when_a_fallback_tracker_has_no_registry(monkeypatch):
    monkeypatch.setattr(tracked, "_FAILOVER_AFTER_S", 0.3)
    monkeypatch.setattr(tracked, "_FAILBACK_INTERVAL_S", 0.3)
    asked = []
    async with tracker() as second, tracker() as other:
        async with tracker() as first:

            async def trackers_of(sessions, _):
                asked.append(sessions.url)
                return [other] if sessions.url == first else []

            monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
            sessions, _, _ = make_sessions(first, second)
            sessions.start()
            sessions.join_stream("special")
            await wait_for_any_member(other, "special")
        await until(lambda: asked.count(second) > 3)
        assert sessions._tracker_url_by_stream == {"special": other}
        await sessions.close()


async def test_return_to_preferred_trackers_makes_no_lookups_while_the_default_tracker_is_down(monkeypatch):
    asked = []

    async def trackers_of(_, stream):
        asked.append(stream)
        return []

    monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
    sessions, _, _ = make_sessions(DEAD_TRACKER_URL)
    sessions.start()
    for number in range(20):
        sessions.join_stream(f"s{number}")
    await until(lambda: len(sessions._registry_trackers_by_stream) == 20)
    asked.clear()
    await sessions._fail_back_to_preferred_trackers()
    assert not asked
    await sessions.close()


async def test_tracker_with_two_urls_gets_only_one_session(monkeypatch):
    """Two sessions would overwrite each other's statuses."""
    async with tracker(heartbeat_s=0.5) as url:
        alias = url.replace("127.0.0.1", "localhost")

        async def trackers_of(*_):
            return [f"{alias}/"]

        monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
        sessions, counted, node = make_sessions(url)
        sessions.start()
        sessions.join_stream(STREAM)
        await until(lambda: alias in sessions._clients_by_url)
        await until(lambda: len(node.received_instructions) > 3)
        await wait_for_members(url, ["a"])
        assert sessions._tracker_url_by_stream == {STREAM: url}
        assert not sessions._clients_by_url[alias].is_running
        assert not counted.instructions_ignored
        # A session that is started under the alias by accident sends no status.
        sessions._move_stream_to_tracker(STREAM, alias)
        await until(lambda: sessions._tracker_url_by_stream == {STREAM: url})
        assert sessions._clients_by_url[alias].answering_since is None
        await sessions.close()
        async with httpx.AsyncClient() as http:
            figures = (await http.get(f"{url}/metrics")).text
        assert "triplewire_tracker_joins_total 1.0" in figures


async def test_node_registers_at_the_new_url_of_a_tracker_that_moved_with_its_signing_key(monkeypatch, tmp_path):
    monkeypatch.setattr(tracked, "_FAILBACK_INTERVAL_S", 0.3)
    registered = []

    async def trackers_of(*_):
        return list(registered)

    monkeypatch.setattr(TrackerClient, "fetch_tracker_urls_for_stream", trackers_of)
    async with tracker() as home:
        async with tracker(data=str(tmp_path)) as first:
            registered.append(first)
            sessions, _, _ = make_sessions(home)
            sessions.start()
            sessions.join_stream(STREAM)
            await wait_for_members(first, ["a"])
        async with tracker(data=str(tmp_path)) as second:
            registered[:] = [second]
            await wait_for_members(second, ["a"])
            assert sessions.trusted_public_keys.find_other_tracker_urls(second) == [first]
            await sessions.close()


async def test_failure_in_one_stream_does_not_block_instructions_for_others(caplog):
    sessions, _, node = make_sessions("http://a")
    fine = node.apply_stream_instructions

    def fails(stream, *more):
        if stream == "one":
            raise KeyError("a bug")
        fine(stream, *more)

    node.apply_stream_instructions = fails
    sessions._tracker_url_by_stream |= dict.fromkeys(("one", "two"), "http://a")
    streams = {"one": StreamInstructions(1), "two": StreamInstructions(2)}
    sessions.apply_tracker_instructions("http://a", TrackerInstructions("e", 3.0, streams), None)
    assert [stream for stream, _, _ in node.received_instructions] == ["two"]
    assert "a bug" in caplog.text
    await sessions.close()


async def test_node_keeps_reporting_to_its_tracker_after_an_unexpected_error(caplog):
    async with tracker() as url:
        sessions, _, node = make_sessions(url)
        fine, node.build_status_report = node.build_status_report, lambda _: {}["a bug"]
        sessions.start()
        sessions.join_stream(STREAM)
        await until(lambda: "a bug" in sessions.get_last_error(STREAM)[0])
        node.build_status_report = fine
        await until(lambda: bool(node.received_instructions))
        assert "KeyError" in caplog.text
        await sessions.close()


@pytest.mark.parametrize(
    "answer",
    [
        b"Content-Length: 9000000\r\n\r\n" + b" " * 9_000_000,
        b"Content-Type: application/json\r\n\r\n[",
        b"\r\n" + b"[" * 100_000,
    ],
)
async def test_oversized_or_endless_response_counts_as_a_failure(answer, monkeypatch):
    monkeypatch.setattr(tracker_client, "_RESPONSE_DEADLINE_S", 0.5)

    serving = []

    async def serve(reader, writer):
        serving.append(asyncio.current_task())
        with suppress(ConnectionError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n" + answer)
            for _ in range(100 if answer.endswith(b"[") and len(answer) < 1000 else 0):
                await writer.drain()
                writer.write(b" ")
                await asyncio.sleep(0.05)
            await writer.drain()
        writer.close()
        with suppress(ConnectionError):
            await writer.wait_closed()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    sessions, _, node = make_sessions(url)
    sessions.start()
    sessions.join_stream(STREAM)
    await until(lambda: sessions.health()["tracker_trouble"], 5)
    assert not node.received_instructions
    await sessions.close()
    server.close()
    await asyncio.gather(*serving)


async def test_closing_deregisters_the_node_at_once():
    async with tracker() as url:
        sessions, _, node = make_sessions(url)
        sessions.start()
        sessions.join_stream(STREAM)
        await until(lambda: node.received_instructions)
        await wait_for_members(url, ["a"])
        await sessions.close()
        await wait_for_members(url, [], 2)


async def test_leaving_a_stream_is_reported_at_once():
    async with tracker() as url:
        sessions, _, node = make_sessions(url)
        sessions.start()
        sessions.join_stream(STREAM)
        await until(lambda: node.received_instructions)
        sessions.leave_stream(STREAM)
        await wait_for_members(url, [], 2)
        await sessions.close()


async def test_instructions_from_another_tracker_or_an_earlier_tracker_run_are_ignored():
    sessions, counted, node = make_sessions("http://a", "http://b")
    sessions._tracker_url_by_stream[STREAM] = "http://a"
    one = {STREAM: StreamInstructions(1)}
    sessions.apply_tracker_instructions("http://a", TrackerInstructions("e1", 3.0, one), None)
    sessions.apply_tracker_instructions("http://b", TrackerInstructions("e2", 3.0, one), None)
    assert (len(node.received_instructions), counted.instructions_ignored) == (1, 1)
    sessions.apply_tracker_instructions("http://a", TrackerInstructions("e3", 3.0, one), None)
    sessions.apply_tracker_instructions("http://a", TrackerInstructions("e1", 3.0, one), None)
    assert (len(node.received_instructions), counted.instructions_ignored) == (2, 2)
    await sessions.close()


async def test_unknown_signing_key_triggers_one_key_refresh():
    async with tracker() as url:
        sessions, _, _ = make_sessions(DEAD_TRACKER_URL, url)
        async with httpx.AsyncClient() as http:
            jwks = (await http.get(f"{url}/keys")).json()
        stranger = TrackerSigningKey.load_or_create(None)
        token = stranger.sign_link_ticket(STREAM, "a", "b", "e", time.time() + 60)
        asked = []
        original = TrackerClient.fetch_public_keys

        async def keys(self):
            asked.append(self.url)
            return await original(self)

        TrackerClient.fetch_public_keys = keys
        try:
            for _ in range(5):
                with pytest.raises(Unauthorized):
                    await sessions.verify_link_ticket(token)
        finally:
            TrackerClient.fetch_public_keys = original
        assert sorted(asked) == sorted([DEAD_TRACKER_URL, url])
        assert jwks["keys"][0]["kid"] in sessions.trusted_public_keys._public_keys
        await sessions.close()


async def test_key_refresh_does_not_wait_for_dead_trackers(monkeypatch, simulated_time):
    monkeypatch.setattr(tracked, "_MIN_KEY_REFRESH_INTERVAL_S", 0.0)
    monkeypatch.setattr(tracker_client, "_HTTP_TIMEOUT_S", 1.0)

    async def serve(reader, writer):
        with suppress(ConnectionError):
            await reader.read()  # Never answer.
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    dead = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    async with tracker() as url:
        for trackers in ((url, dead), (dead, url)):
            sessions, _, _ = make_sessions(*trackers)
            sessions.start()
            sessions.join_stream(STREAM)
            await until(lambda: sessions._clients_by_url[url].answering_since is not None)  # noqa: B023
            await sessions.refresh_public_keys()
            began = simulated_time.now
            for _ in range(3):
                await sessions.refresh_public_keys()
            assert simulated_time.now - began < tracker_client._HTTP_TIMEOUT_S, trackers
            await sessions.close()
    server.close()


async def test_invalid_tracker_response_is_reported_in_health():

    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n[]")
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    sessions, _, node = make_sessions(url)
    sessions.start()
    sessions.join_stream(STREAM)
    await until(lambda: sessions.health()["tracker_trouble"])
    assert "expected" in sessions.get_last_error(STREAM)[0]
    assert not node.received_instructions
    with pytest.raises(ProtocolError):
        await sessions._clients_by_url[url].fetch_tracker_urls_for_stream(STREAM)
    await sessions.close()
    server.close()
    await server.wait_closed()


async def test_node_id_in_use_is_reported_as_a_temporary_error():
    async with tracker() as url, LocalOverlay(url) as overlay:
        first_node = await overlay.add("n00")
        await until(lambda: first_node.counters.instructions)
        sessions, _, node = make_sessions(url)
        node.build_status_report = lambda streams: make_status("n00", "other", streams)
        sessions.start()
        sessions.join_stream(STREAM)
        await until(lambda: "409" in sessions.get_last_error(STREAM)[0])
        assert not sessions.get_last_error(STREAM)[1]  # The ID may become free soon.
        assert not node.received_instructions
        await sessions.close()
