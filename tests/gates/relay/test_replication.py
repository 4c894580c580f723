"""Tests of the feed that sends a stream's events to the overlay and stores the overlay's events."""

from __future__ import annotations

import asyncio
import threading

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.carriers import FakeCarrier, InProcessOverlay
from support.examples import examples
from support.stepped import item
from support.streams import history_ids, open_memory_stream, run_background_task
from support.waiting import until

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import Forbidden, Overloaded, StoreError
from triplewire.broker.wire.gap_markers import MissingEvents, parse_gap_marker
from triplewire.broker.wire.items import STREAM_FINISHED_COMMAND, Item, create_command_event
from triplewire.gates.relay.replication import ReplicatedStreamFeed
from triplewire.gates.stream.replay import file
from triplewire.gates.stream.sources import publishing as joined
from triplewire.gates.stream.sources.reader import ReplayReader
from triplewire.gates.stream.stream import open_stream

RETRY_DELAY_S = 0.002


def ids(items):
    return [each.event_id for each in items]


@pytest.fixture
async def carrier():
    return FakeCarrier()


@pytest.fixture
async def feed(carrier):
    made = ReplicatedStreamFeed(open_memory_stream(), carrier, RETRY_DELAY_S)
    yield made
    await made.close()


async def test_published_events_are_replicated_except_duplicates_and_those_that_looped_back(feed, carrier):
    receipt = await feed.publish([item("a"), item("b"), item("a")], "us")
    assert receipt == (2, 1, 0, 2)
    assert carrier.carried == [entry.event for entry in feed.history]
    assert all(each.aggregator_ids == (feed.source_id,) and each.timestamp for each in carrier.carried)
    looped = item("c", aggregator_ids=(feed.source_id,))
    assert await feed.publish([item("b"), looped, item("d")], "us") == (1, 1, 1, 3)
    assert ids(carrier.carried) == ["a", "b", "d"]
    assert feed.event_counts.carried == 3


async def test_events_beyond_the_history_size_are_all_sent(carrier):
    feed = ReplicatedStreamFeed(open_memory_stream(history_items=2), carrier)
    names = [f"e{number}" for number in range(50)]
    await feed.publish([item(name) for name in names], "us")
    assert ids(carrier.carried) == names
    await feed.close()


async def test_publish_waits_for_replication_but_local_consumers_get_the_event_at_once(feed, carrier):
    carrier.hold = asyncio.Event()
    heard = []
    feed.add_batch_listener(heard.append)
    publishing = asyncio.create_task(feed.publish([item("a")], "us"))
    await until(lambda: heard)
    assert not publishing.done()
    # Like a publisher that retries after a broken connection.
    again = asyncio.create_task(feed.publish([item("a")], "us"))
    await asyncio.sleep(0.01)
    assert not again.done()
    carrier.hold.set()
    assert (await publishing).accepted_event_count == (await again).duplicate_event_count == 1
    assert ids(carrier.carried) == ["a"]


async def test_nothing_is_stored_if_the_replicator_refuses(feed, carrier):
    carrier.refuses = Forbidden("the tracker gave no certificate")
    with pytest.raises(Forbidden, match="certificate"):
        await feed.publish([item("a")], "us")
    assert history_ids(feed) == []
    carrier.refuses = None
    assert (await feed.publish([item("a")], "us")).accepted_event_count == 1


async def test_events_that_the_stream_refuses_are_not_sent(feed, carrier):
    with pytest.raises(Forbidden):
        await feed.publish([item("a"), create_command_event(STREAM_FINISHED_COMMAND, "end")], "us")
    assert carrier.carried == history_ids(feed) == []


async def test_unsent_events_are_retried_and_block_new_ones_meanwhile(feed, carrier):
    carrier.fails = [Overloaded("the disk is full")] + [Overloaded("still")] * 4
    with pytest.raises(Overloaded, match="disk is full"):
        await feed.publish([item("a"), item("b")], "us")
    assert (history_ids(feed), feed.unsent_event_count) == (["a", "b"], 2)
    with pytest.raises(Overloaded, match="2 events"):
        await feed.publish([item("a"), item("c")], "us")
    assert history_ids(feed) == ["a", "b"]
    await until(lambda: not feed.unsent_event_count)
    assert (await feed.publish([item("a"), item("c")], "us")) == (1, 1, 0, 3)
    assert ids(carrier.carried) == ["a", "b", "c"]


async def test_replication_retry_asks_for_permission_to_publish_again_and_sends_the_event(feed, carrier):
    """The node may have dropped its chain while the store was slow."""
    forgets, publish, ready = True, carrier.publish_events, carrier.wait_until_allowed_to_publish

    async def forgetful(stream, items):
        if forgets:
            raise Overloaded("who publishes?")
        await publish(stream, items)

    async def reminded(stream):
        nonlocal forgets
        await ready(stream)
        forgets = bool(not feed.unsent_event_count)

    carrier.publish_events, carrier.wait_until_allowed_to_publish = forgetful, reminded
    with pytest.raises(Overloaded, match="who publishes"):
        await feed.publish([item("a")], "us")
    await until(lambda: not feed.unsent_event_count)
    assert ids(carrier.carried) == ["a"]


async def test_unexpected_replicator_error_loses_no_event(feed, carrier, caplog):
    carrier.fails = [ValueError("a bug")]
    with pytest.raises(Exception, match="could not be sent"):
        await feed.publish([item("a")], "us")
    await until(lambda: not feed.unsent_event_count)
    assert ids(carrier.carried) == ["a"]
    assert "a bug" in caplog.text


async def test_events_of_a_cancelled_publish_are_still_sent(feed, carrier):
    carrier.hold = asyncio.Event()
    publishing = asyncio.create_task(feed.publish([item("a")], "us"))
    await until(lambda: history_ids(feed))
    publishing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await publishing
    carrier.hold.set()
    await until(lambda: feed.event_counts.carried)
    assert ids(carrier.carried) == ["a"]


async def test_events_of_a_publish_that_is_cancelled_during_their_sync_are_still_sent(tmp_path, carrier, monkeypatch):
    stream = open_stream("s", StreamConfig(keep=True), asyncio.get_running_loop(), folder=tmp_path, syncs_events=True)
    feed = ReplicatedStreamFeed(stream, carrier)
    is_syncing, may_finish = threading.Event(), threading.Event()
    monkeypatch.setattr(file, "fsync_descriptor", lambda _: (is_syncing.set(), may_finish.wait()))
    publishing = asyncio.create_task(feed.publish([item("a")], "us"))
    await until(is_syncing.is_set)
    publishing.cancel()
    await asyncio.wait([publishing])
    may_finish.set()
    await feed.publish([item("b")], "us")
    assert ids(carrier.carried) == ["a", "b"]
    stream.close()
    await feed.close()


async def test_event_stored_by_an_earlier_process_is_sent_once_when_republished(tmp_path, carrier):
    loop = asyncio.get_running_loop()
    config = StreamConfig(keep=True)
    before = open_stream("events", config, loop, folder=tmp_path)
    before.accept_events([item("a"), item("b")], "us")
    before.close()
    feed = ReplicatedStreamFeed(open_stream("events", config, loop, folder=tmp_path), carrier)
    assert await feed.publish([item("a"), item("c")], "us") == (1, 1, 0, 3)
    assert sorted(ids(carrier.carried)) == ["a", "c"]
    assert (await feed.publish([item("a"), item("c")], "us")).duplicate_event_count == 2
    assert len(carrier.carried) == 2
    feed.history.close()
    await feed.close()


async def test_received_events_are_stored_and_not_sent_back(feed, carrier):
    theirs = [item("a", aggregator_ids=("far",), timestamp="2026-01-01T00:00:00Z"), item("b")]
    await feed.accept_events(theirs, "sensor-1")
    await feed.publish([item("c"), item("a")], "us")
    await feed.accept_events([item("c"), item("d")], "")
    assert history_ids(feed) == ["a", "b", "c", "d"]
    assert next(iter(feed.history)).event.aggregator_ids == ("far", feed.source_id)
    assert ids(carrier.carried) == ["c"]
    assert feed.event_counts.came == 4


async def test_received_events_that_would_break_consumers_are_dropped(feed):
    bad = Item("bad", "s", "application/json", b"{")
    await feed.accept_events(
        [item("a"), bad, create_command_event(STREAM_FINISHED_COMMAND, "end"), item("b")], "sensor-1"
    )
    assert history_ids(feed) == ["a", "b"]
    assert feed.event_counts.unfit == 1


async def test_event_from_another_node_is_stored_once_the_store_is_no_longer_overloaded(carrier):
    inner = open_memory_stream()
    refusals = iter([Overloaded("behind"), Overloaded("behind")])
    publish = inner.publish

    async def slow(items, publisher):
        for error in refusals:
            raise error
        return await publish(items, publisher)

    inner.publish = slow
    feed = ReplicatedStreamFeed(inner, carrier)
    await asyncio.wait_for(feed.accept_events([item("a")], "them"), 30)
    assert history_ids(feed) == ["a"]
    await feed.close()


async def test_received_events_wait_while_the_disk_is_full(tmp_path, carrier, monkeypatch):
    inner = open_stream("events", StreamConfig(keep=True), asyncio.get_running_loop(), folder=tmp_path)
    feed = ReplicatedStreamFeed(inner, carrier)
    append = file.ReplayFile.append

    def full(*_):
        raise StoreError("there is no room")

    monkeypatch.setattr(joined, "_STORE_ERROR_RETRY_S", 0.001)
    monkeypatch.setattr(file.ReplayFile, "append", full)
    taking = asyncio.create_task(feed.accept_events([item("a"), item("b")], "them"))
    await until(lambda: inner.history.last_persistence_error)
    with pytest.raises(StoreError):
        await feed.publish([item("mine")], "us")
    assert not taking.done()
    monkeypatch.setattr(file.ReplayFile, "append", append)
    await asyncio.wait_for(taking, 30)
    assert (history_ids(feed), inner.history.last_persistence_error) == (["a", "b"], "")
    inner.close()
    await feed.close()


async def test_stream_is_unavailable_while_received_events_cannot_be_stored(tmp_path, carrier, monkeypatch):
    loop = asyncio.get_running_loop()
    inner = open_stream("events", StreamConfig(keep=True), loop, folder=tmp_path)
    feed = ReplicatedStreamFeed(inner, carrier, store_timeout_s=5.0)
    clock, now = loop.time, 0.0
    monkeypatch.setattr(loop, "time", lambda: clock() + now)
    append = file.ReplayFile.append

    def full(*_):
        raise StoreError("there is no room")

    monkeypatch.setattr(joined, "_STORE_ERROR_RETRY_S", 0.001)
    monkeypatch.setattr(file.ReplayFile, "append", full)
    taking = asyncio.create_task(feed.accept_events([item("a")], "them"))
    await until(lambda: inner.history.last_persistence_error)
    assert feed.is_available()
    now += 6.0
    assert not feed.is_available()
    monkeypatch.setattr(file.ReplayFile, "append", append)
    await taking
    assert feed.is_available()
    with monkeypatch.context() as broken:
        broken.setattr(file.ReplayFile, "append", full)
        with pytest.raises(StoreError):
            await feed.publish([item("mine")], "us")
    now += 6.0
    assert inner.history.last_persistence_error
    assert feed.is_available(), "no received event is waiting"
    inner.close()
    await feed.close()


async def test_lost_events_notice_is_stored_once_in_order_and_not_replicated(feed, carrier):
    await feed.accept_events([item("a")], "sensor-1")
    await feed.report_lost_events("00112233445566ff", "sensor-1", 4, 9)
    await feed.report_lost_events("00112233445566ff", "sensor-1", 4, 9)
    await feed.accept_events([item("b")], "sensor-1")
    marker = [entry.event for entry in feed.history][1]
    assert history_ids(feed) == ["a", marker.event_id, "b"]
    assert parse_gap_marker(marker) == MissingEvents("00112233445566ff", "sensor-1", 4, 9)
    assert marker.source_id == feed.source_id
    assert carrier.carried == []


async def test_consumer_count_changes_are_reported_to_the_relay_node_until_the_stream_closes(feed, carrier):
    feed.adjust_consumer_count(1)
    feed.adjust_consumer_count(1)
    feed.adjust_consumer_count(-2)

    async def read():
        async for _ in ReplayReader(feed).iter_entry_batches(10):
            pass

    async with run_background_task(read()):
        assert feed.consumer_count == 1
    assert [count for _, count in carrier.consumer_counts] == [1, 2, 0, 1, 0]
    await feed.close()
    feed.adjust_consumer_count(-1)
    assert len(carrier.consumer_counts) == 5
    assert carrier.dropped == ["events"]


async def test_close_waits_until_accepted_events_are_sent(carrier):
    inner = open_memory_stream()
    feed = ReplicatedStreamFeed(inner, carrier)
    publishing = asyncio.create_task(feed.publish([item("a")], "us"))
    await until(lambda: history_ids(feed))
    inner.close()
    await feed.close()
    assert ids(carrier.carried) == ["a"]
    assert (await publishing).accepted_event_count == 1


FAULTS = st.sampled_from([None, None, None, "refused", "lost", "abandoned"])
ROUNDS = st.lists(st.lists(st.tuples(st.integers(0, 2), st.integers(1, 3), FAULTS), min_size=1, max_size=4), max_size=6)


@given(rounds=ROUNDS, history=st.sampled_from([100, 2048]))
@settings(max_examples=examples(60))
def test_every_event_reaches_all_nodes_once_despite_failures(rounds, history):
    asyncio.run(_check_exactly_once(rounds, history))


async def _check_exactly_once(rounds, history):
    overlay = InProcessOverlay()
    carriers = [overlay.node() for _ in range(3)]
    feeds = [
        ReplicatedStreamFeed(open_memory_stream(history_items=history), round_, RETRY_DELAY_S) for round_ in carriers
    ]
    received_by_node = [[] for _ in feeds]
    for feed, received_ids in zip(feeds, received_by_node, strict=True):
        feed.add_batch_listener(
            lambda batch, received_ids=received_ids: received_ids.extend(ids(entry.event for entry in batch.entries))
        )
    sent = {node: [] for node in range(3)}
    faulty = set()
    for round_ in rounds:
        tasks = []
        for node, count, fault in round_:
            begin = sum(map(len, sent.values()))
            names = [f"e{begin + number}" for number in range(count)]
            sent[node] += names
            if fault is not None:
                faulty.add(node)
            tasks.append(_publish_with_fault(fault, carriers[node], feeds[node], names))
        await asyncio.gather(*tasks)
    await until(lambda: not any(feed.unsent_event_count for feed in feeds))
    everything = {name for names in sent.values() for name in names}
    await until(lambda: all(everything <= set(received_ids) for received_ids in received_by_node))
    await asyncio.sleep(RETRY_DELAY_S)
    for received_ids in received_by_node:
        assert set(received_ids) == everything
        assert len(received_ids) == len(everything)
        for node in set(sent) - faulty:
            assert [name for name in received_ids if name in sent[node]] == sent[node]
    for feed in feeds:
        await feed.close()


async def _publish_with_fault(fault, carrier, feed, names):
    """Inject a fault, and then retry publishing until it succeeds."""
    items = [item(name) for name in names]
    if fault == "refused":
        carrier.refuses = Overloaded("no tracker")
    elif fault == "lost":
        carrier.fails.append(Overloaded("lost"))
    elif fault == "abandoned":
        publishing = asyncio.create_task(feed.publish(items, "us"))
        await asyncio.sleep(0)
        publishing.cancel()
        await asyncio.gather(publishing, return_exceptions=True)
    while True:
        try:
            await feed.publish(items, "us")
        except Overloaded:
            carrier.refuses = None
            await asyncio.sleep(RETRY_DELAY_S)
        else:
            return
