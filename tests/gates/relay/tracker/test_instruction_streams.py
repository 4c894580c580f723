"""Tests of the server-sent event streams that push instructions to nodes."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest
from support.simulated_nodes import TrackerSimulation, make_node_status

from triplewire.broker.errors import Conflict, NotFound, ShuttingDown
from triplewire.broker.rights import UNRESTRICTED_ACCESS
from triplewire.gates.relay.protocol.statuses import TrackerInstructions, TrackerMessageLimits
from triplewire.gates.relay.tracker.instruction_streams import NodeInstructionStreams


class FakeAsgiClient:
    """The client side of one instruction stream. The test controls when it reads and when it disconnects."""

    def __init__(self, stream):
        self.sent = []
        self.arrived = asyncio.Event()
        self.reads = asyncio.Event()
        self.reads.set()
        self.hangs_up = asyncio.Event()
        self.aborted = False
        scope = {"type": "http", "extensions": {"triplewire.abort": self.abort}}
        self.task = asyncio.create_task(stream(scope, self.receive, self.send))

    def abort(self):
        self.aborted = True

    async def receive(self):
        await self.hangs_up.wait()
        return {"type": "http.disconnect"}

    async def send(self, message):
        await self.reads.wait()
        self.sent.append(message)
        self.arrived.set()

    async def until(self, count):
        """Wait until `count` ASGI messages have been sent."""
        async with asyncio.timeout(30):
            while len(self.sent) < count:
                self.arrived.clear()
                await self.arrived.wait()

    def bodies(self):
        return [message["body"] for message in self.sent if message["type"] == "http.response.body"]

    def instructions(self):
        return [
            TrackerInstructions.parse(body.removeprefix(b"data: ").strip(), TrackerMessageLimits())
            for body in self.bodies()
            if body.startswith(b"data: ")
        ]


class StreamsHarness:
    def __init__(self, **settings):
        self.world = TrackerSimulation()
        self.world.join("a")
        self.listeners = NodeInstructionStreams(
            self.world.tracking,
            lambda: self.world.now,
            **{"keep_alive_interval_s": 60.0, "send_timeout_s": 60.0, **settings},
        )
        self.opened = []

    def open(self, node="a", instance="1"):
        self.opened.append(FakeAsgiClient(self.listeners.open_stream_for_node(node, instance)))
        return self.opened[-1]


@asynccontextmanager
async def running_harness(**settings):
    harness = StreamsHarness(**settings)
    try:
        yield harness
    finally:
        for listening in harness.opened:
            listening.task.cancel()
        await asyncio.gather(*(listening.task for listening in harness.opened), return_exceptions=True)


async def test_sse_connection_sends_a_node_its_current_neighbors_and_then_each_change():
    async with running_harness() as tracker:
        listening = tracker.open()
        await listening.until(2)
        headers = dict(listening.sent[0]["headers"])
        assert headers[b"content-type"] == b"text/event-stream; charset=utf-8"
        tracker.world.join("b")
        tracker.listeners.wake_streams_of_nodes(["a", "nobody"])
        await listening.until(3)
        found = listening.instructions()
        assert [[one.node for one in each.streams["S"].neighbours] for each in found] == [[], ["b"]]
        assert all(body.endswith(b"\n\n") and body.count(b"\n") == 2 for body in listening.bodies())


async def test_slow_sse_reader_skips_intermediate_neighbor_lists_and_gets_the_newest():
    async with running_harness() as tracker:
        listening = tracker.open()
        await listening.until(2)
        listening.reads.clear()
        for name in "bcde":
            tracker.world.join(name)
            tracker.listeners.wake_streams_of_nodes(["a"])
            await asyncio.sleep(0)
        listening.reads.set()
        await listening.until(3)
        for _ in range(20):
            await asyncio.sleep(0)
        found = listening.instructions()
        assert len(found) <= 3
        assert {one.node for one in found[-1].streams["S"].neighbours} == {"b", "c", "d", "e"}


async def test_node_that_disconnects_is_removed_after_a_timeout():
    async with running_harness() as tracker:
        listening = tracker.open()
        await listening.until(2)
        assert len(tracker.listeners) == 1
        listening.hangs_up.set()
        async with asyncio.timeout(30):
            await listening.task
        assert len(tracker.listeners) == 0
        assert tracker.world.tracking.nodes.get("a").open_instruction_stream_count == 0
        tracker.world.step()
        for _ in range(4):
            tracker.world.step(tracker.world.config.gone_s / 4)
        assert tracker.world.tracking.nodes.get("a") is None


async def test_second_sse_connection_of_a_node_ends_the_first_and_keeps_the_node_registered():
    async with running_harness() as tracker:
        first = tracker.open()
        await first.until(2)
        second = tracker.open()
        await second.until(2)
        async with asyncio.timeout(30):
            await first.task
        assert first.sent[-1] == {"type": "http.response.body", "body": b"", "more_body": False}
        for _ in range(4):
            tracker.world.step(tracker.world.config.gone_s / 4)
        assert tracker.world.tracking.nodes.get("a").open_instruction_stream_count == 1
        tracker.world.join("b")
        tracker.listeners.wake_streams_of_nodes(["a"])
        await second.until(3)
        assert len(tracker.listeners) == 1


async def test_sse_connection_ends_when_its_node_is_removed_or_replaced():
    async with running_harness() as tracker:
        listening = tracker.open()
        await listening.until(2)
        tracker.world.tracking.remove_node("a", tracker.world.now)
        tracker.listeners.wake_streams_of_nodes(["a"])
        async with asyncio.timeout(30):
            await listening.task
        tracker.world.join("a")
        listening = tracker.open()
        await listening.until(2)
        tracker.world.tracking.remove_node("a", tracker.world.now)
        tracker.world.tracking.handle_node_status(make_node_status("a", "2"), UNRESTRICTED_ACCESS, tracker.world.now)
        tracker.listeners.wake_streams_of_nodes(["a"])
        async with asyncio.timeout(30):
            await listening.task
        assert tracker.world.tracking.nodes.get("a").open_instruction_stream_count == 0


async def test_idle_stream_sends_keep_alive_comments():
    async with running_harness(keep_alive_interval_s=0.01) as tracker:
        listening = tracker.open()
        await listening.until(5)
        assert len(listening.instructions()) == 1
        assert set(listening.bodies()[1:]) == {b": still here\n\n"}


async def test_client_that_never_reads_is_aborted():
    async with running_harness(send_timeout_s=0.02) as tracker:
        listening = tracker.open()
        await listening.until(2)
        listening.reads.clear()
        tracker.listeners.wake_streams_of_nodes(["a"])
        async with asyncio.timeout(30):
            await listening.task
        assert listening.aborted
        assert len(tracker.listeners) == 0


async def test_close_ends_all_streams_and_refuses_new_ones():
    async with running_harness() as tracker:
        listening = tracker.open()
        await listening.until(2)
        tracker.listeners.close()
        async with asyncio.timeout(30):
            await listening.task
        with pytest.raises(ShuttingDown):
            tracker.listeners.open_stream_for_node("a", "1")


async def test_opening_an_sse_connection_fails_for_an_unknown_node_or_a_wrong_instance_id():
    async with running_harness() as tracker:
        with pytest.raises(NotFound):
            tracker.listeners.open_stream_for_node("b", "1")
        with pytest.raises(Conflict):
            tracker.listeners.open_stream_for_node("a", "2")
        assert len(tracker.listeners) == 0


async def test_old_sse_connection_ends_even_if_its_removed_node_has_registered_again():
    async with running_harness() as tracker:
        listening = tracker.open()
        await listening.until(2)
        tracker.world.tracking.remove_node("a", tracker.world.now)
        tracker.world.join("a")
        tracker.listeners.wake_streams_of_nodes(["a"])
        await asyncio.wait_for(listening.task, 30)
        other = tracker.open()
        await other.until(2)
        assert tracker.world.tracking.nodes.get("a").open_instruction_stream_count == 1
        other.hangs_up.set()
        await asyncio.wait_for(other.task, 30)
        assert tracker.world.tracking.nodes.get("a").open_instruction_stream_count == 0
        nodes, now = tracker.world.tracking.nodes, tracker.world.now
        assert [nodes.find_dead_nodes(now + past_s) for past_s in (0.0, 0.5, 1.0, 1.5, 2.0)][-1] == ["a"]
