"""Seeded tests against a model: a consumer gets each event once and in order, or gets a gap notice at once.

A restart without `keep` always counts as a gap, because no one knows what the lost history had.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from dataclasses import dataclass, field
from itertools import count

import httpx
import pytest
from support.running import free_port
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import until

from triplewire.broker.config import LimitsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.stream import open_stream
from triplewire.gates.stream.workers.workers import StreamWorkerPool

from .gap_consumers import GAP, EventSource, LongPoller, Mirror, PythonConsumer, WebSocket

BUFFER_EVENTS = 6
KINDS = (PythonConsumer, EventSource, WebSocket, LongPoller)


@dataclass
class Progress:
    """The model's state of one consumer."""

    next_index: int
    history_number: int
    seen: set = field(default_factory=set)


class World:
    """A real server, and the list of all events that it has ever accepted."""

    def __init__(self, rng, folder, settings, workers):
        self.rng, self.folder = rng, folder
        self.config = StreamConfig(history_items=BUFFER_EVENTS, **settings)
        self.gate = StreamGateConfig(port=free_port(), workers=workers)
        self.url = f"http://127.0.0.1:{self.gate.port}/events"
        self.log = []
        self.history_number = self.history_start = 0
        self.progress = {}
        self.numbers = count()

    async def start(self):
        self.stream = open_stream("events", self.config, asyncio.get_running_loop(), folder=self.folder)
        self.stream.history.evict_entries_over_limits()
        arguments = ({"events": self.stream}, AllowAllAuthority(), LimitsConfig(), self.gate)
        if self.gate.workers:
            self.server = StreamWorkerPool(*arguments, "WARNING")
        else:
            self.server = StreamServer(
                *arguments, get_filtered_feed=FilteredFeedCache(self.gate, LimitsConfig()).get_feed
            )
        await self.server.start()

    async def stop(self):
        self.stream.close()
        await self.server.close()

    async def restart(self):
        await self.stop()
        if not self.config.keep:
            self.history_number += 1
            self.history_start = len(self.log)
        await self.start()

    def create_event(self, event_type=None, event_id=None):
        number = next(self.numbers)
        event_type = event_type or self.rng.choice(["alarm", "reading"])
        return Item(event_id or f"e{number}", "s", "text/plain", b"%d" % number, event_type=event_type, timestamp="t")

    async def publish(self, event):
        is_new = event not in self.log[self.history_start :]
        assert (await self.stream.publish([event], "")).accepted_event_count == is_new
        self.log += [event] * is_new
        await until(lambda: self.stream.last_sent_event_number == self.stream.history.last_event_number)

    async def disturb(self, mirror):
        action = self.rng.choice(["nothing", "few", "few", "many", "restart", "reuse"])
        if action == "restart":
            await self.restart()
        if action == "reuse":  # as a device does that restarts its numbering
            retained = [*self.log[-BUFFER_EVENTS:], *(entry.event for entry in mirror.stream.history)]
            if old_ids := sorted({event.event_id for event in self.log} - {event.event_id for event in retained}):
                await self.publish(self.create_event(event_id=self.rng.choice(old_ids)))
        if self.log and self.rng.random() < 0.5:  # as a publisher does that has got no response
            await self.publish(self.log[-1])
        for _ in range({"few": self.rng.randint(1, 3), "many": self.rng.randint(4, 8)}.get(action, 0)):
            await self.publish(self.create_event())

    def list_events(self, consumer, start):
        return [
            (event.event_id, event.body.decode())
            for event in self.log[start:]
            if consumer.event_type in {None, event.event_type}
        ]

    async def check_visit(self, consumer, *, is_last=False):
        progress = self.progress.setdefault(consumer, Progress(len(self.log), self.history_number))
        buffer_start = max(self.history_start, len(self.log) - BUFFER_EVENTS)
        has_restarted = progress.history_number != self.history_number
        has_gap = has_restarted or progress.next_index < buffer_start
        # A filter may have retained more than the stream, and the server cannot tell what would have passed it.
        is_uncertain = consumer.event_type is not None and buffer_start > self.history_start
        # Only some kinds drop an event that the stream has accepted again after a restart.
        repeated = {event for event in self.list_events(consumer, progress.next_index) if event in progress.seen}

        def drop_repeated(events):
            return [event for event in dict.fromkeys(events) if event not in repeated]

        async with consumer.visit() as received:
            if has_restarted or (has_gap and not is_uncertain):
                await until(lambda: GAP in received, message=f"{consumer} is not told of its gap")
            if is_last or is_uncertain or repeated or self.rng.random() < 0.3:
                await self.publish(self.create_event("alarm"))
            expected = drop_repeated(self.list_events(consumer, max(progress.next_index, buffer_start)))
            await until(lambda: not expected or expected[-1] in received, message=f"{consumer} lacks events")
        events = [event for event in received if event != GAP]
        everything = self.list_events(consumer, progress.next_index)
        assert all(events.count(event) <= everything.count(event) for event in events), consumer
        assert received == [GAP] * (GAP in received) + events, consumer
        if not is_uncertain:
            assert (GAP in received, drop_repeated(events)) == (has_gap, expected), consumer
        elif GAP in received:
            assert events == everything[-len(events) :], consumer
            assert set(expected) <= set(events), consumer
        else:
            assert drop_repeated(events) == drop_repeated(everything), consumer
        self.progress[consumer] = Progress(len(self.log), self.history_number, progress.seen | set(events))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "settings", "workers"),
    [
        (1, {}, 0),
        (2, {"keep": True}, 0),
        (3, {"source_id": "fixed"}, 0),
        (4, {"keep": True, "window_s": 0.005}, 0),
        (5, {}, 2),
        (6, {"keep": True}, 2),
    ],
)
async def test_consumers_get_each_event_or_learn_of_the_gap(tmp_path, seed, settings, workers):
    world = World(random.Random(seed), tmp_path, settings, workers)
    await world.start()
    try:
        async with httpx.AsyncClient(timeout=None, trust_env=False) as http:
            consumers = [kind(world.url, tmp_path, http, only) for kind in KINDS for only in (None, "alarm")]
            mirror = Mirror(world.url, tmp_path, http)
            mirror.count_consumers = lambda: world.server.consumer_count
            consumers.append(mirror)
            for consumer in consumers:
                async with consumer.visit():
                    world.progress[consumer] = Progress(0, 0)
            await world.restart()  # before any consumer has had an event
            for _ in range(10 if workers else 40):
                await world.disturb(mirror)
                for consumer in world.rng.sample(consumers[:-1] if workers else consumers, 3):
                    await until(lambda: consumer is not mirror or not world.server.consumer_count)  # noqa: B023
                    await world.check_visit(consumer)
            for consumer in consumers[:-1]:
                await world.check_visit(consumer, is_last=True)
    finally:
        await world.stop()


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "backfill_s"), [(1, 0.5), (2, 30)])
async def test_consumers_of_a_restarted_relay_get_each_event_or_learn_of_the_gap(tmp_path, seed, backfill_s):
    """One of three relays is killed. It can fetch what it has missed only with the longer `backfill_s`."""
    rng, numbers, port = random.Random(seed), count(), free_port()
    loses_events = backfill_s < 1

    async def start_relay(*arguments):
        options = ("--tracker", tracker.http, "--set", f"relay.backfill_s={backfill_s}", *arguments)
        relay = await asyncio.to_thread(RunningRelay.start, *options)
        stack.callback(relay.stop)
        return relay

    async def publish(relay, name=None):
        name = name or f"e{next(numbers)}"
        event = {"Event-Id": name, "Source-Id": "s", "Syntax": "text/plain", "Body": name}
        while not (await http.post(f"{relay.streams}/news/publish", json=event)).is_success:
            await asyncio.sleep(0.1)
        return name, name

    async def wait_for(event):
        await until(lambda: all(event in consumer.received for consumer in consumers))

    async with contextlib.AsyncExitStack() as stack:
        http = await stack.enter_async_context(httpx.AsyncClient(trust_env=False))
        tracker = await asyncio.to_thread(RunningTracker.start, "--set", "tracker.collect_s=0")
        stack.callback(tracker.stop)
        near, *others = await asyncio.gather(start_relay("--stream-port", str(port)), start_relay(), start_relay())
        consumers = [kind(f"{near.streams}/news", tmp_path, http) for kind in KINDS]
        far = rng.choice(others)
        async with contextlib.AsyncExitStack() as visits:
            for consumer in consumers:
                await visits.enter_async_context(consumer.visit())
            await wait_for(last := await publish(far))
            if loses_events:
                await wait_for(last := await publish(near))
        near.kill()
        missed = [await publish(far) for _ in range(rng.randint(2, 5))]
        await asyncio.sleep(2 * loses_events)  # until the events are too old to be fetched
        near = await start_relay("--stream-port", str(port))
        if loses_events:
            await publish(near, last[0])  # as a publisher does that has got no response
        async with contextlib.AsyncExitStack() as visits:
            await asyncio.gather(*(visits.enter_async_context(consumer.visit()) for consumer in consumers))
            await wait_for(GAP if loses_events else missed[-1])
            await wait_for(end := await publish(far))
        for consumer in consumers:
            if loses_events:
                assert consumer.received in ([GAP, end], [GAP, last, end]), consumer
            else:
                assert consumer.received == [*missed, end], consumer


@pytest.mark.slow
@pytest.mark.parametrize("workers", [0, 2])
async def test_orderly_restart_of_a_kept_stream_is_no_gap_for_consumers_with_filters(tmp_path, workers):
    world = World(random.Random(0), tmp_path, {"keep": True}, workers)
    await world.start()
    try:
        async with httpx.AsyncClient(timeout=None, trust_env=False) as http:
            kinds = (PythonConsumer, EventSource, WebSocket)
            consumers = [kind(world.url, tmp_path, http, only) for kind in kinds for only in ("alarm", "fault")]
            mirror = Mirror(f"{world.url}/stream?event-type=alarm", tmp_path, http, "alarm")
            mirror.count_consumers = lambda: 1
            consumers.append(mirror)
            for _ in range(2):
                start = len(world.log)
                await world.publish(world.create_event("alarm" if start else "reading"))  # while all are away
                async with contextlib.AsyncExitStack() as visits:
                    for consumer in consumers:
                        await visits.enter_async_context(consumer.visit())
                    await until(lambda: world.server.consumer_count == len(consumers))
                    await world.publish(world.create_event("alarm"))
                    await world.publish(world.create_event("fault"))
                    await until(
                        lambda: all(each.received[-1:] == world.list_events(each, 0)[-1:] for each in consumers)
                    )
                    for _ in range(2 * BUFFER_EVENTS):
                        await world.publish(world.create_event("reading"))
                    await world.restart()
                    await until(lambda: world.server.consumer_count == 3)  # Python's consumers and the mirror return.
                for consumer in consumers:
                    assert consumer.received == world.list_events(consumer, start), consumer
    finally:
        await world.stop()
