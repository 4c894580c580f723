"""Numbered events pass every kind of joint between streams, while the servers are restarted and killed.

::

    two publishers -> plant: news -> relays -> office: mirror -> filter -> store_graph
                        |              |                           |
                       join         consumer                    consumer
                        |
                    store_graph, consumer

Each burst is larger than the replay buffers of the join, the mirror and the filter. The buffer of `news` holds all
events, so the graphs must have each exactly once. A consumer of a small buffer may instead be told of a gap.
TRIPLEWIRE_SEED selects another sequence of faults.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
from functools import partial

import pytest
from support.numbered_readings import format_overrides
from support.running import RunningBroker, free_port
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.streams import run_background_task
from support.value_histories import HTTP
from support.waiting import until, wait_until

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.streams import (
    AsyncContinuousPublisher,
    AsyncStreamConsumer,
    AsyncStreamPublisher,
    Item,
    StreamSettings,
)

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SEED = int(os.environ.get("TRIPLEWIRE_SEED", "1"))
SMALL_BUFFER = {"keep": "true", "history_items": 200}
BURST_SIZES = range(300, 1200)
PUBLISHERS = ("continuous", "plain")
SETTINGS = StreamSettings(backoff_longest_s=1.0)
GAP = None


class Server:
    """A program that can be restarted on the same stream port."""

    def __init__(self, program_class, *arguments, **options):
        self._start = partial(program_class.start, *arguments, "--stream-port", str(free_port()), **options)
        self.running = self._start()

    def restart(self, *, kill):
        if kill:
            self.running.kill()
        else:
            assert self.running.stop(90) == 0
        self.running = self._start()


def start_broker(folder, streams, *settings):
    arguments = [f"--set={setting}" for setting in (*format_overrides("streams", streams), *settings)]
    return Server(RunningBroker, "--data", str(folder), *arguments, memory=False)


@pytest.fixture
def tracker():
    running = RunningTracker.start("--set", "tracker.collect_s=0")
    yield running
    running.kill()


@pytest.fixture
def servers(tracker, tmp_path):
    by_name = {}
    stored = SMALL_BUFFER | {"store_graph": "urn:g"}
    try:
        streams = {"news": {"overlay": "true", "keep": "true"}, "all": {"kind": "join", "of": "news", **stored}}
        overlay = (f"relay.trackers={tracker.http}", f"relay.port={free_port()}", "relay.node=plant")
        by_name["plant"] = start_broker(tmp_path / "plant", streams, *overlay)
        for name in ("relay-1", "relay-2"):
            by_name[name] = Server(RunningRelay, "--tracker", tracker.http, "--node", name)
        streams = {
            "copy": {"kind": "relay", "url": f"{by_name['relay-1'].running.streams}/news", **SMALL_BUFFER},
            "readings": {"kind": "filter", "of": "copy", "only": "event-type=reading", **stored},
        }
        by_name["office"] = start_broker(tmp_path / "office", streams)
        yield by_name
    finally:
        for server in by_name.values():
            server.running.kill()


def create_event(publisher, number):
    body = f'[] <urn:publisher> "{publisher}" ; <urn:n> {number} .'.encode()
    return Item(f"{publisher}-{number}", publisher, "text/turtle", body, event_type="reading")


async def publish_until_accepted(publisher, events):
    while True:
        try:
            return await publisher.publish(*events)
        except ConnectionLost:
            pass
        except BrokerRefused as error:
            if error.status < 500:
                raise
        await asyncio.sleep(0.1)


async def consume(url, received):
    """Append each event of a stream to `received` as its publisher and number, and `GAP` for each reported gap."""
    options = {"settings": SETTINGS, "last_seen": "none", "on_gap": lambda _: received.append(GAP)}
    async with AsyncStreamConsumer(url, **options) as consumer:
        async for event in consumer:
            received.append((event.source_id, int(event.event_id.rpartition("-")[2])))


def check_once_in_order_or_told(received):
    last_numbers = dict.fromkeys(PUBLISHERS, -1)
    told_publishers = set()
    for entry in received:
        if entry is GAP:
            told_publishers = set(PUBLISHERS)
            continue
        publisher, number = entry
        assert number > last_numbers[publisher]
        assert number == last_numbers[publisher] + 1 or publisher in told_publishers
        last_numbers[publisher] = number
        told_publishers.discard(publisher)


def read_graph(broker):
    query = "SELECT ?publisher ?n { GRAPH <urn:g> { ?s <urn:publisher> ?publisher ; <urn:n> ?n } }"
    rows = HTTP.get(f"{broker.http}/query", params={"query": query}).json()["results"]["bindings"]
    return sorted((row["publisher"]["value"], int(row["n"]["value"])) for row in rows)


def wait_for_graph(server, expected):
    """Wait until a broker's graph has all expected events, and check that it has each only once."""

    def find_missing():
        return sorted({*expected} - {*read_graph(server.running)})

    wait_until(lambda: not find_missing(), message=lambda: f"{find_missing()[:20]} {server.running.log[-3000:]}")
    assert read_graph(server.running) == expected


async def test_each_event_arrives_once_and_in_order_through_restarts_and_kills(servers, tracker, tmp_path):
    rng = random.Random(SEED)
    plant, office = servers["plant"], servers["office"]
    faults = [(name, kill) for name in servers for kill in (False, True)] + [("plant", True), ("office", True)]
    rng.shuffle(faults)
    urls = {
        "tracker": f"{tracker.http}/consume/news",
        "relay": f"{servers['relay-2'].running.streams}/news",
        "join": f"{plant.running.streams}/all",
        "filter": f"{office.running.streams}/readings",
    }
    received = {name: [] for name in urls}
    count = 0

    async with contextlib.AsyncExitStack() as stack:
        url = f"{plant.running.streams}/news"
        continuous = await stack.enter_async_context(AsyncContinuousPublisher(url, settings=SETTINGS))
        plain = await stack.enter_async_context(AsyncStreamPublisher(url, settings=SETTINGS))

        async def publish(size):
            nonlocal count
            numbers = range(count, count + size)
            count += size
            await continuous.publish(*(create_event("continuous", number) for number in numbers))
            await publish_until_accepted(plain, [create_event("plain", number) for number in numbers])

        def have_last_events():
            return all({(each, count - 1) for each in PUBLISHERS} <= {*events} for events in received.values())

        for name, consumer_url in urls.items():
            await stack.enter_async_context(run_background_task(consume(consumer_url, received[name])))
        await until((tmp_path / "office/streams/copy.seen").exists)  # the mirror has connected
        await publish(1)
        await until(have_last_events)
        for name, kill in faults:
            burst = asyncio.create_task(publish(rng.choice(BURST_SIZES)))
            await asyncio.sleep(rng.uniform(0.0, 0.4))
            await asyncio.to_thread(servers[name].restart, kill=kill)
            await burst
        await continuous.flush(120)
        expected = sorted((publisher, number) for publisher in PUBLISHERS for number in range(count))
        for server in plant, office:
            await asyncio.to_thread(wait_for_graph, server, expected)
        await publish(1)  # after any gap, so that every consumer gets it
        await until(have_last_events)

    for name, events in received.items():
        check_once_in_order_or_told(events)
        print(f"{name}: {len(events) - events.count(GAP)} of {2 * count} events, {events.count(GAP)} gaps")
    for name in ("tracker", "relay"):
        assert len(received[name]) - received[name].count(GAP) == 2 * count
