"""Tests of the stream clients, and of the doubles of Ztreamy's clients, against a real broker."""

from __future__ import annotations

import asyncio
import dataclasses
import threading
import time
import uuid
from itertools import count, islice

import pytest
from support.running import RunningBroker
from support.strict_consumer import LineConsumer, LineJsonConsumer, StrictConsumer

from triplewire.broker.errors import BrokerRefused
from triplewire.clients import cli
from triplewire.clients.commands.streams.mirror import copy_events
from triplewire.clients.streams import (
    AsyncContinuousPublisher,
    AsyncStreamConsumer,
    AsyncStreamPublisher,
    ContinuousPublisher,
    Item,
    StreamConsumer,
    StreamPublisher,
    StreamSettings,
)

STREAMS = """
[streams.events]
kind = "publish"

[streams.copy]
kind = "publish"

[streams.short]
kind = "publish"
history_items = 3
"""
QUICK = StreamSettings(backoff_first_s=0.01, backoff_longest_s=0.2)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    config = tmp_path_factory.mktemp("streams") / "broker.toml"
    config.write_text(STREAMS)
    running = RunningBroker.start("--config", str(config))
    yield running
    assert running.stop() == 0


@pytest.fixture
def url(broker):
    return f"{broker.streams.rstrip('/')}/events"


@pytest.fixture
def item(request):
    """Return a factory of events whose source is unique to the test, because all tests share one history."""
    source = f"{abs(hash(request.node.nodeid)):x}"

    def made(number: int, **fields) -> Item:
        return Item(f"{source}-{number}", source, "text/turtle", b"<a:a> <a:b> %d ." % number, **fields)

    made.source = source
    return made


def last_id(url):
    """Publish a marker event and return its ID, so that the test can consume from there."""
    mark = Item(str(uuid.uuid4()), "mark", "text/plain")
    with StreamPublisher(url) as publisher:
        publisher.publish(mark)
    return mark.event_id


def ids(items):
    return [item.event_id for item in items]


@pytest.mark.slow
@pytest.mark.parametrize("access", ["", "/stream", "/compressed", "/priority"])
@pytest.mark.parametrize("options", [{}, {"as_json": True}, {"compressed": True}])
def test_published_events_arrive_unchanged_in_every_format(url, item, access, options):
    mark = last_id(url)
    items = [dataclasses.replace(item(n), event_id=f"{mark}-{n}", headers=(("X-É", "ü"),)) for n in range(20)]
    with StreamPublisher(url, settings=QUICK, **options) as publisher:
        publisher.publish(*items[:10])
        with StreamConsumer(url + access, settings=QUICK, last_seen=mark) as consumer:
            delivered = []
            for each in consumer:
                delivered.append(each)
                if len(delivered) == 10:
                    publisher.publish(*items[10:])
                if len(delivered) == 20:
                    break

    assert ids(delivered) == ids(items)
    assert [(each.body, each.headers) for each in delivered] == [(each.body, each.headers) for each in items]


async def test_continuous_publisher_delivers_events_once_and_in_order(url, item):
    mark = last_id(url)
    async with AsyncStreamConsumer(url, settings=QUICK, last_seen=mark) as consumer:

        async def follow():
            delivered = []
            async for each in consumer:
                delivered.append(each)
                if len(delivered) == 200:
                    return delivered
            return delivered

        following = asyncio.create_task(follow())
        async with AsyncContinuousPublisher(url, settings=QUICK) as publisher:
            for number in range(200):
                await publisher.publish(item(number))
            await publisher.flush(30)
            assert publisher.unanswered == 0
        async with asyncio.timeout(30):
            delivered = await following
    assert ids(delivered) == [item(number).event_id for number in range(200)]


def test_republished_events_are_delivered_once(url, item):
    mark = last_id(url)
    with StreamPublisher(url, settings=QUICK) as publisher:
        publisher.publish(item(1), item(2))
        publisher.publish(item(1), item(2), item(3))
    with StreamConsumer(url, settings=QUICK, last_seen=mark) as consumer:
        delivered = list(islice(consumer, 3))
    assert ids(delivered) == ids([item(1), item(2), item(3)])


def test_resumed_consumer_reports_gap_only_if_broker_no_longer_has_the_missed_events(broker, item, tmp_path):
    short = f"{broker.streams.rstrip('/')}/short"
    gaps = []

    def follow(count):
        options = {"state": tmp_path / "seen", "on_gap": gaps.append, "last_seen": "none"}
        with StreamConsumer(short, settings=QUICK, **options) as consumer:
            delivered = list(islice(consumer, count))
            consumer.done()
        return [each.body for each in delivered]

    with StreamPublisher(short, settings=QUICK) as publisher:
        publisher.publish(item(1), item(2))
        assert len(follow(2)) == 2
        publisher.publish(item(3))
        assert follow(1) == [item(3).body]
        assert gaps == []
        publisher.publish(*map(item, range(4, 9)))
        assert follow(3) == [item(number).body for number in (6, 7, 8)]

    assert [(gap.last_seen, gap.first.event_type) for gap in gaps] == [(item(3).event_id, "Triplewire-History-Gap")]


def test_unknown_stream_is_refused_for_consumer_and_publisher(broker):
    nowhere = f"{broker.streams.rstrip('/')}/nowhere"
    with StreamConsumer(nowhere) as consumer, pytest.raises(BrokerRefused):
        next(iter(consumer))
    with StreamPublisher(nowhere) as publisher, pytest.raises(BrokerRefused):
        publisher.publish(Item("e", "s", "text/plain"))


@pytest.mark.parametrize(
    "arguments",
    [
        ["--filter", "event-type=T"],
        ["--filter", 'triple=* <a:b> "1"^^<http://www.w3.org/2001/XMLSchema#integer>'],
        ["--filter", "ask=ASK { ?s <a:b> 1 }", "--filter", "event-type=T"],
        ["--filter", "event-type=T", "--filter-here"],
    ],
)
def test_client_and_server_filters_select_same_event(url, item, capsysbinary, arguments):
    mark = last_id(url)
    with StreamPublisher(url, settings=QUICK) as publisher:
        publisher.publish(item(0), item(1, event_type="T"), item(2))
    source = ["--filter", f"source={item.source}", "--last-seen", mark, "--count", "1", "--format", "bodies"]

    assert cli.run(["consume", *arguments, *source, url]) == 0
    assert capsysbinary.readouterr().out == item(1).body + b"\n"


async def test_copy_events_republishes_events_of_one_stream_to_another(url, item):
    copy = url.removesuffix("events") + "copy"
    consumer = AsyncStreamConsumer(f"{url}/priority", settings=QUICK, compressed=False)
    publisher = AsyncStreamPublisher(copy, settings=QUICK)
    task = asyncio.create_task(copy_events(consumer, publisher, QUICK, print))
    try:
        async with AsyncStreamConsumer(copy, settings=QUICK) as follower, AsyncStreamPublisher(url) as first:
            received = asyncio.create_task(anext(follower.batches()))
            published = []
            async with asyncio.timeout(30):
                while not received.done():  # Events published before both consumers connect do not arrive.
                    published.append(item(len(published)))
                    await first.publish(published[-1])
                    await asyncio.wait({received}, timeout=0.05)
            assert ids(received.result())[0] in ids(published)
    finally:
        await consumer.close()
        await task
        await publisher.close()


@pytest.mark.parametrize(
    ("kind", "target"),
    [
        (StrictConsumer, "/stream"),
        (StrictConsumer, "/compressed"),
        (StrictConsumer, "/priority"),
        (LineJsonConsumer, "/stream?last-seen="),
        (LineJsonConsumer, "/compressed?last-seen="),
        (LineConsumer, "/stream"),
    ],
)
def test_emulated_third_party_ztreamy_clients_receive_all_published_events(url, item, kind, target):
    mark = last_id(url)
    with kind(url + target) as consumer, StreamPublisher(url, settings=QUICK) as publisher:
        consumer.reached(lambda: consumer.requests)
        for number in range(10):
            publisher.publish(dataclasses.replace(item(number), event_id=f"{mark}-{number}"))
        consumer.reached(lambda: consumer.items and consumer.items[-1].event_id == f"{mark}-9")
    ours = [each for each in consumer.items if each.event_id.startswith(f"{mark}-")]

    assert [each.body for each in ours] == [item(number).body for number in range(10)]
    assert consumer.deaths == []


@pytest.mark.slow
def test_consumer_reconnects_to_restarted_broker_and_reports_gap(item):
    first = RunningBroker.start()
    port = first.streams.rstrip("/").rpartition(":")[2]
    url = f"{first.streams.rstrip('/')}/events"
    gaps, delivered = [], []
    consumer = StreamConsumer(url, settings=QUICK, on_gap=gaps.append)
    thread = threading.Thread(target=lambda: delivered.extend(consumer))
    try:
        thread.start()
        with StreamPublisher(url, settings=QUICK) as publisher, StrictConsumer(f"{url}/stream") as strict:
            strict.reached(lambda: strict.requests)
            for number in count(10):
                publisher.publish(item(number))
                time.sleep(0.02)
                if len(delivered) >= 2:  # The consumer has connected too.
                    break
        first.kill()
        second = RunningBroker.start("--stream-port", port)
        try:
            with StreamPublisher(url, settings=QUICK) as publisher, StrictConsumer(f"{url}/stream") as strict:
                publisher.publish(item(7))
                strict.reached(lambda: delivered[-1].event_id == item(7).event_id)
        finally:
            consumer.close()
            thread.join(30)
            second.stop()
    finally:
        consumer.close()

    assert len(ids(delivered)) == len(set(ids(delivered)))
    assert [gap.first.event_type for gap in gaps] == ["Triplewire-History-Gap"]


@pytest.mark.slow
def test_clients_lose_no_events_when_workers_are_killed(item):
    broker = RunningBroker.start("--stream-workers", "2")
    url = f"{broker.streams.rstrip('/')}/events"
    gaps, lost = [], []
    consumers = [StreamConsumer(url, settings=QUICK, on_gap=gaps.append, on_disconnect=lost.append) for _ in range(6)]
    delivered = [[] for _ in consumers]
    threads = [
        threading.Thread(target=into.extend, args=[consumer])
        for into, consumer in zip(delivered, consumers, strict=True)
    ]
    try:
        for thread in threads:
            thread.start()
        with (
            ContinuousPublisher(url, settings=QUICK) as publisher,
            StrictConsumer(f"{url}/stream") as strict,
        ):
            for number in count():  # Until every consumer has an event to resume from.
                publisher.publish(item(number))
                publisher.flush(30)
                if all(delivered) and strict.items:
                    break
                time.sleep(0.02)
            first = [int(items[0].event_id.rpartition("-")[2]) for items in (*delivered, strict.items)]
            workers = broker.list_children("triplewire.gates.stream.workers.worker")
            for later in range(number + 1, number + 301):
                publisher.publish(item(later))
                if later in {number + 100, number + 200}:
                    workers.pop().kill()
                time.sleep(0.002)
            publisher.flush(30)
            last = item(later).event_id
            strict.reached(
                lambda: all(items[-1].event_id == last for items in (*delivered, strict.items)), timeout_s=20
            )
    finally:
        for consumer in consumers:
            consumer.close()
        for thread in threads:
            thread.join(30)
        broker.stop()

    for begin, items in zip(first, (*delivered, strict.items), strict=True):
        assert ids(items) == [item(each).event_id for each in range(begin, later + 1)]
    assert gaps == []
    assert len(lost) >= len(consumers), "both workers were killed"
    assert (strict.deaths, strict.gave_up) == ([], None)


def test_publisher_returns_the_number_of_duplicates(url):
    first, second = (Item(str(uuid.uuid4()), "device", "text/plain", b"") for _ in range(2))
    with StreamPublisher(url, settings=StreamSettings(post_items=1)) as publisher:
        assert publisher.publish(first) == 0
        assert publisher.publish(first, second, second) == 2


@pytest.mark.parametrize(("seen", "gap_count"), [(0, 1), (1, 0)])
def test_consumer_with_one_evicted_id_reports_a_gap_only_if_it_missed_events(broker, seen, gap_count):
    url, gaps = f"{broker.streams.rstrip('/')}/short", []
    events = [Item(str(uuid.uuid4()), "device", "text/plain", b"") for _ in range(5)]
    with StreamPublisher(url) as publisher:
        publisher.publish(*events)
    with StreamConsumer(url, last_seen=events[seen].event_id, on_gap=gaps.append) as consumer:
        assert next(iter(consumer)).event_id == events[2].event_id
    assert len(gaps) == gap_count
