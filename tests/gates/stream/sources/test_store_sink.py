"""Tests for storing the RDF of a stream's events in a graph."""

from __future__ import annotations

import asyncio
import random
import threading

import httpx
import pytest
from support.loop_control import run_ready_tasks
from support.running import RunningBroker
from support.scheduling import SchedulerHarness
from support.stepped import item
from support.streams import history_ids, open_memory_stream, run_background_task
from support.waiting import until, wait_until

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import EndpointUnavailable, EngineError, Overloaded, StoreError
from triplewire.broker.model import UpdateResult
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.gap_markers import MissingEvents, create_gap_marker
from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.sources.checkpoint import ReaderCheckpoint
from triplewire.gates.stream.sources.copy_state import CopyState
from triplewire.gates.stream.sources.store_sink import (
    MAX_EVENTS_BEFORE_FIRST_RDF,
    MAX_UNSTORED_EVENTS,
    StoreSink,
)
from triplewire.gates.stream.stream import open_stream

GRAPH = "urn:graph"


class FakeWriter:
    """A store that records writes, blocks while `gate` is clear, and raises the errors in `failures`."""

    def __init__(self):
        self.texts = []
        self.failures = []
        self.gate = asyncio.Event()
        self.gate.set()

    async def submit(self, request, *, bulk=False):
        await self.gate.wait()
        if self.failures:
            raise self.failures.pop(0)
        self.texts.append(request)
        return UpdateResult()


def store_sink(writes, **settings):
    return StoreSink(open_memory_stream(**settings), GRAPH, writes, 100)


def copying_sink(writes):
    stream = open_memory_stream(store_graph=GRAPH)
    return StoreSink(stream, GRAPH, writes, 100, published_stream_ids=["local"], copy_state=CopyState(stream.config))


async def test_rdf_events_are_stored_in_graph_and_others_are_skipped():
    broker = SchedulerHarness()
    feed = store_sink(broker.scheduler)
    try:
        async with run_background_task(feed.run()):
            await feed.publish(
                [
                    item("e1", b"<urn:a> <urn:p> 1 . _:x <urn:p> 2 ."),
                    item("e2", b'_:x <urn:p> "3" .', syntax="application/n-triples; charset=utf-8"),
                    item("e3", b'{"@id": "urn:b", "urn:p": 4}', syntax="application/ld+json"),
                    item("e4", b"hello", syntax="text/plain"),
                    item("e5", b"<urn:a> <urn:p>"),
                ],
                "us",
            )
            await until(lambda: feed.stored_event_count == 3 and not feed.unstored_event_count)
        rows = await broker.whole(f"SELECT ?s ?o {{ GRAPH <{GRAPH}> {{ ?s <urn:p> ?o }} }}")
        assert len(rows) == 4
        assert len({row[0] for row in rows}) == 4
        assert (feed.failed_event_count, len(feed.history)) == (1, 5)
        assert "e5" in feed.problem
    finally:
        await broker.scheduler.close()


async def test_events_are_stored_in_batched_updates():
    writes = FakeWriter()
    feed = store_sink(writes)
    await feed.publish([item(f"e{n}", b"<urn:a> <urn:p> %d ." % n) for n in range(150)], "us")
    async with run_background_task(feed.run()):
        await until(lambda: not feed.unstored_event_count)
    assert (len(writes.texts), feed.stored_event_count) == (2, 150)
    assert [line.split()[2][:3] for line in writes.texts[1].triples.splitlines()][:2] == ['"10', '"10']
    assert {(write.graph, write.operation.name) for write in writes.texts} == {(GRAPH, "MERGE")}


async def test_publisher_gets_503_while_too_many_events_wait_to_be_stored():
    writes = FakeWriter()
    writes.gate.clear()
    feed = store_sink(writes, history_items=3000)
    async with run_background_task(feed.run()):
        await feed.publish([item(f"e{n}") for n in range(MAX_UNSTORED_EVENTS)], "us")
        with pytest.raises(Overloaded, match="wait to be stored") as refused:
            await feed.publish([item("late")], "us")
        assert refused.value.status == 503
        assert feed.history.find_entry_by_event_id("late") is None
        writes.gate.set()
        await until(lambda: not feed.unstored_event_count)
        await feed.publish([item("late")], "us")
        await until(lambda: feed.stored_event_count == MAX_UNSTORED_EVENTS + 1)


async def test_publishing_is_refused_once_unstored_events_fill_half_of_a_small_history():
    writes = FakeWriter()
    writes.gate.clear()
    feed = store_sink(writes, history_items=10)
    async with run_background_task(feed.run()):
        for number in range(5):
            await feed.publish([item(f"e{number}")], "us")
        with pytest.raises(Overloaded):
            await feed.publish([item("e5")], "us")


@pytest.mark.parametrize(
    "bounds",
    [{"history_items": 50}, {"history_bytes": 2_000}, {"history_bytes": 10}, {"history_s": 0.001}],
)
async def test_unstored_events_are_not_evicted(bounds):
    writes = FakeWriter()
    writes.gate.clear()
    feed = store_sink(writes, **bounds)
    async with run_background_task(feed.run()):
        await feed.publish([item(f"e{n}", b"<urn:a> <urn:p> %d ." % n) for n in range(500)], "us")
        await run_ready_tasks()
        assert len(feed.history) == 500
        writes.gate.set()
        await until(lambda: not feed.unstored_event_count)
    reported = [int(line.split('"')[1]) for write in writes.texts for line in write.triples.splitlines()]
    assert reported == list(range(500))
    assert feed.stored_event_count == 500
    assert len(feed.history) <= 50
    assert not feed.history.exceeds_size_limits


async def test_publisher_is_refused_while_history_exceeds_byte_limit():
    writes = FakeWriter()
    writes.gate.clear()
    feed = store_sink(writes, history_bytes=10_000)
    large = b"<urn:a> <urn:p> <urn:%s> ." % (b"x" * 6_000)
    async with run_background_task(feed.run()):
        for number in range(2):
            await feed.publish([item(f"e{number}", large)], "us")
        with pytest.raises(Overloaded, match=r"2 events .* wait to be stored"):
            await feed.publish([item("e2", large)], "us")
        writes.gate.set()
        await until(lambda: not feed.unstored_event_count)
        await feed.publish([item("e2", large)], "us")
        await until(lambda: feed.stored_event_count == 3)


async def test_removal_is_applied_with_the_following_addition_even_while_the_broker_stops():
    broker = SchedulerHarness()
    feed = copying_sink(broker.scheduler)
    try:
        broker.scheduler.write_admission.stop()
        await feed.publish(
            [
                item("s#0", b"<urn:a> <urn:p> 1 .", event_type="first"),
                item("s#1-removed", b"<urn:a> <urn:p> 1 .", event_type="removed"),
                item("s#1", b'<urn:a> <urn:p> "} \\\\u0041" .', event_type="added"),
            ],
            "us",
        )
        async with run_background_task(feed.run()):
            await until(lambda: not feed.unstored_event_count)
        rows = await broker.whole(f"SELECT ?o {{ GRAPH <{GRAPH}> {{ ?s <urn:p> ?o }} }}")
        assert [value.value for (value,) in rows] == ["} \\u0041"]
    finally:
        await broker.scheduler.close()


FIRST = item("s#0", event_type="first")
ADDED = item("s#1", event_type="added")
GAP = create_gap_marker(MissingEvents("*", "", 1, 2), "source")


@pytest.mark.parametrize(
    ("events", "is_exact"),
    [
        ([FIRST, ADDED], True),
        ([GAP, FIRST, ADDED], True),
        ([], False),
        ([ADDED], False),
        ([FIRST, GAP, ADDED], False),
        ([FIRST, item("other#1", event_type="added")], False),
        ([FIRST, item("s#1", b"<urn:a> <urn:p>", event_type="added")], False),
        ([item("s#0", event_type="first", aggregator_ids=("local",))], False),
    ],
)
async def test_copy_is_a_problem_unless_it_has_all_events_of_one_subscription(events, is_exact):
    feed = copying_sink(FakeWriter())
    await feed.publish(events, "us")
    async with run_background_task(feed.run()):
        await until(lambda: not feed.unstored_event_count)
    assert bool(feed.copy_state.problem) is not is_exact


async def test_copy_is_a_problem_after_the_store_has_refused_a_change():
    writes = FakeWriter()
    feed = copying_sink(writes)
    async with run_background_task(feed.run()):
        await feed.publish([FIRST], "us")
        await until(lambda: not feed.copy_state.problem)
        writes.failures = [EngineError("no")]
        await feed.publish([ADDED], "us")
        await until(lambda: feed.copy_state.problem)


async def test_events_wait_for_a_failing_store():
    writes = FakeWriter()
    writes.failures = [StoreError("the disk is full"), EndpointUnavailable("no response")]
    feed = store_sink(writes)
    await feed.publish([item("e1")], "us")
    async with run_background_task(feed.run()):
        await until(lambda: not feed.unstored_event_count)
    assert (feed.stored_event_count, feed.failed_event_count, feed.problem) == (1, 0, "")


async def test_stream_without_any_rdf_is_a_problem_until_its_first_rdf_event():
    feed = store_sink(FakeWriter())
    async with run_background_task(feed.run()):
        await feed.publish([item(f"e{n}", syntax="text/plain") for n in range(MAX_EVENTS_BEFORE_FIRST_RDF)], "us")
        await until(lambda: "text/plain" in feed.problem)
        await feed.publish([item("rdf"), item("text", syntax="text/plain")], "us")
        await until(lambda: not feed.unstored_event_count)
    assert not feed.problem


async def test_retry_after_a_restart_of_a_stream_without_keep_stores_the_same_triples():
    writes = FakeWriter()
    for _ in range(2):
        feed = store_sink(writes)
        await feed.publish([item("e1", b"[] <urn:p> 1 ."), item("e2", b"[] <urn:p> 1 .")], "us")
        async with run_background_task(feed.run()):
            await until(lambda feed=feed: not feed.unstored_event_count)
    first, second = (write.triples for write in writes.texts)
    assert first == second
    assert len({line for line in first.splitlines() if line.startswith("<urn:uuid:")}) == 2


async def test_write_to_an_overloaded_store_is_retried_and_an_event_it_rejects_is_skipped():
    writes = FakeWriter()
    feed = store_sink(writes)
    writes.failures = [Overloaded("later"), EngineError("no"), EngineError("not the first")]
    await feed.publish([item("e1", b"<urn:a> <urn:p> 1 ."), item("e2", b"<urn:a> <urn:p> 2 .")], "us")
    async with run_background_task(feed.run()):
        await until(lambda: not feed.unstored_event_count)
    assert (feed.stored_event_count, feed.failed_event_count, len(writes.texts)) == (1, 1, 1)
    assert history_ids(feed) == ["e1", "e2"]


async def test_large_event_is_stored_completely():
    writes = FakeWriter()
    feed = store_sink(writes)
    body = b"".join(b"<urn:a> <urn:p> %d .\n" % number for number in range(2000))
    await feed.publish([item("e1", body)], "us")
    async with run_background_task(feed.run()):
        await until(lambda: feed.stored_event_count == 1)
    assert writes.texts[0].triples.count("\n") == 2000


async def test_storing_task_ends_after_writing_the_last_event_of_a_closed_stream():
    writes = FakeWriter()
    feed = store_sink(writes)
    task = asyncio.create_task(feed.run())
    await feed.publish([item("e1")], "us")
    feed._wrapped_feed.close()
    await asyncio.wait_for(task, 30)
    assert feed.stored_event_count == 1


class PersistentSink:
    """A persistent stream with a store sink and checkpoint in `folder`, as the hub creates them."""

    def __init__(self, folder, writes, **settings):
        config = StreamConfig(keep=True, **settings)
        self.stream = open_stream("events", config, asyncio.get_running_loop(), folder=folder, heartbeat_after_s=0)
        last = self.stream.history.last_event_number
        self.mark = ReaderCheckpoint(folder / "events.stored", f"{self.stream.source_id} {GRAPH}", last)
        self.feed = StoreSink(self.stream, GRAPH, writes, 100, self.mark)

    async def stores(self, count):
        """Run the sink until it has stored `count` events and has no backlog."""
        async with run_background_task(self.feed.run()):
            await until(lambda: self.feed.stored_event_count == count and not self.feed.unstored_event_count)

    def die(self):
        """Simulate a crash by closing the files without storing anything more."""
        self.stream.history.close()
        self.mark.close()


def body(number):
    """Return an event body with its own blank node."""
    return b"<urn:%d> <urn:p> [ <urn:v> %d ] ." % (number, number)


async def test_events_left_unstored_by_a_crash_are_stored_exactly_once_after_restart(tmp_path):
    writes = FakeWriter()
    before = PersistentSink(tmp_path, writes)
    await before.feed.publish([item("e1", body(1))], "us")
    await before.stores(1)
    async with run_background_task(before.feed.run()):
        writes.gate.clear()
        await before.feed.publish([item(f"e{n}", body(n)) for n in (2, 3)], "us")
        await run_ready_tasks()
    before.die()
    for stored_then in (2, 0):
        after = PersistentSink(tmp_path, writes)
        writes.gate.set()
        assert after.feed.unstored_event_count == stored_then
        await after.stores(stored_then)
        after.die()
    assert [write.triples.count("<urn:p>") for write in writes.texts] == [1, 2]


async def test_unstored_events_beyond_the_history_limit_are_all_stored_after_restart(tmp_path):
    writes = FakeWriter()
    before = PersistentSink(tmp_path, writes, history_items=10)
    await before.feed.publish([item("e0", body(0))], "us")
    await before.stores(1)
    await before.feed.publish([item(f"e{n}", body(n)) for n in range(1, 100)], "us")
    before.die()
    after = PersistentSink(tmp_path, writes, history_items=10)
    assert after.feed.unstored_event_count == 99
    await after.stores(99)
    assert len(after.stream.history) == 10
    after.die()


async def test_storing_events_again_does_not_duplicate_blank_nodes(tmp_path):
    broker = SchedulerHarness()
    try:
        for _ in range(3):
            kept_one = PersistentSink(tmp_path, broker.scheduler)
            if not kept_one.stream.history.last_event_number:
                await kept_one.feed.publish([item(f"e{n}", body(n)) for n in range(5)], "us")
            await kept_one.stores(5)
            kept_one.die()
            (tmp_path / "events.stored").unlink()
        rows = await broker.whole(f"SELECT ?s ?v {{ GRAPH <{GRAPH}> {{ ?s <urn:p> [ <urn:v> ?v ] }} }}")
        assert len(rows) == 5
    finally:
        await broker.scheduler.close()


async def test_event_left_unstored_by_an_overloaded_store_at_shutdown_is_stored_after_restart(tmp_path):
    writes = FakeWriter()
    writes.failures = [Overloaded("later")] * 1000
    before = PersistentSink(tmp_path, writes)
    await before.feed.publish([item("e1", body(1))], "us")
    task = asyncio.create_task(before.feed.run())
    await run_ready_tasks()
    before.stream.close()
    await asyncio.wait_for(task, 30)
    assert (before.feed.stored_event_count, before.feed.unstored_event_count) == (0, 1)
    writes.failures = []
    after = PersistentSink(tmp_path, writes)
    await after.stores(1)
    after.die()


def publish_until_killed(broker, first):
    """Publish numbered events until the broker is killed at a random time, and return the next number."""
    killer = threading.Timer(random.Random(first).uniform(0.2, 0.6), broker.kill)
    number = first
    with httpx.Client(trust_env=False) as client:
        try:
            while True:
                items = b"".join(encode_event(item(str(n), body(n))) for n in range(number, number + 5))
                headers = {"Content-Type": "application/ztreamy-event"}
                answer = client.post(f"{broker.streams}/events/publish", content=items, headers=headers)
                if answer.status_code == 503:  # The store's backlog is full.
                    continue
                assert answer.status_code == 200
                number += 5
                if number == first + 25:
                    killer.start()
        except httpx.HTTPError:
            killer.join()
            return number + 5  # The last five may or may not have been accepted.


@pytest.mark.slow
def test_sigkill_neither_loses_nor_duplicates_stored_events(tmp_path):
    arguments = [
        "--data",
        str(tmp_path),
        *("--set", "streams.events.keep=true"),
        "--set",
        "log.level=WARNING",
    ]
    arguments += [
        *("--set", f"streams.events.store_graph={GRAPH}"),
        "--set",
        "streams.events.history_items=100000",
    ]
    number = 0
    for _ in range(2):
        broker = RunningBroker.start(*arguments, memory=False)
        number = publish_until_killed(broker, number)
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        with httpx.Client(base_url=broker.http, trust_env=False) as client:
            wait_until(lambda: not client.get("/health").json()["streams"]["store_behind"])
            health = client.get("/health").json()["streams"]
            query = f"SELECT ?s ?v {{ GRAPH <{GRAPH}> {{ ?s <urn:p> ?node . ?node <urn:v> ?v }} }}"
            results = client.get("/query", params={"query": query}).json()["results"]["bindings"]
            limits = {"past-events-limit": 100000, "non-blocking": 1}
            kept_items = client.get(f"{broker.streams}/events/long-polling", params=limits).content
        ids = sorted(int(each.event_id) for each in EventReader().feed(kept_items))
        assert sorted(int(row["v"]["value"]) for row in results) == ids
        assert len(ids) == len(set(ids)) == health["kept"] > 20
    finally:
        broker.stop()
