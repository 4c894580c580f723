"""Tests of stream consumers that a real tracker directs to real relays, while relays and the tracker are killed."""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support import preloaded
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import wait_until

from triplewire.clients.streams import Item, StreamConsumer, StreamPublisher, StreamSettings

pytestmark = pytest.mark.slow

FAST_RECONNECT = StreamSettings(backoff_first_s=0.05, backoff_longest_s=0.5, tracker_s=30)
PUBLISHERS = ("left", "right")


class BackgroundPublishers:
    """Threads that each publish numbered events at their own relay. `numbers` counts the events of each."""

    def __init__(self, relays):
        self.numbers = dict.fromkeys(PUBLISHERS, 0)
        self._stopped = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=pair) for pair in zip(PUBLISHERS, relays, strict=True)]

    def _run(self, name, relay):
        with StreamPublisher(f"{relay.streams}/news") as publisher:
            while not self._stopped.wait(0.01):
                number = self.numbers[name]
                publisher.publish(Item(f"{name}-{number}", name, "text/plain", b"%d" % number))
                self.numbers[name] = number + 1

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self._stopped.set()
        for thread in self._threads:
            thread.join(30)


class BackgroundConsumer:
    """A stream consumer on a thread, with the events, gaps and disconnects that it saw."""

    def __init__(self, url):
        self.items, self.gaps, self.lost = [], [], []
        self._consumer = StreamConsumer(
            url, settings=FAST_RECONNECT, on_gap=self.gaps.append, on_disconnect=self.lost.append
        )
        self._thread = threading.Thread(target=lambda: self.items.extend(self._consumer))
        self._thread.start()

    def close(self):
        self._consumer.close()
        self._thread.join(30)

    def of(self, name):
        """Return the numbers of one publisher's events, in order of arrival."""
        return [int(item.body) for item in tuple(self.items) if item.source_id == name]


@pytest.fixture
def tracker():
    running = RunningTracker.start("--set", "tracker.collect_s=0")
    yield running
    running.stop()


@pytest.fixture
def relays_of(tracker):
    """Provide a function that starts relays with the given names in parallel."""
    started = {}

    def start(nodes):
        def one(node):
            return RunningRelay.start("--tracker", tracker.http, "--node", node)

        with ThreadPoolExecutor() as pool:
            started.update(zip(nodes, pool.map(one, nodes), strict=True))
        return started

    yield start
    for relay in started.values():
        relay.kill()


def test_consumers_lose_no_events_when_relays_and_tracker_are_killed(tracker, relays_of):
    relays = relays_of("abcd")
    url = f"{tracker.http}/consume/news"
    avoid_publishers = "avoid=a&avoid=b"  # so that the consumers use the other relays
    with BackgroundPublishers([relays["a"], relays["b"]]) as publishing:
        wait_until(lambda: all(publishing.numbers.values()))
        consumers = [
            BackgroundConsumer(f"{url}/{way}?{avoid_publishers}") for way in ("compressed", "stream", "priority")
        ]
        try:
            wait_until(lambda: all(consumer.of("left") and consumer.of("right") for consumer in consumers))
            time.sleep(1.5)  # let the consumers advance beyond their starting position
            relays["c"].kill()
            relays["d"].kill()
            wait_until(lambda: all(consumer.lost for consumer in consumers))
            seen = dict(publishing.numbers)
            wait_until(lambda: all(consumer.of(name)[-1] > seen[name] for consumer in consumers for name in PUBLISHERS))
            tracker.process.kill()
            goal = {name: number + 20 for name, number in publishing.numbers.items()}
            wait_until(lambda: all(publishing.numbers[name] >= goal[name] for name in PUBLISHERS))
            publishing.stop()
            wait_until(
                lambda: all(
                    consumer.of(name)[-1] == publishing.numbers[name] - 1
                    for consumer in consumers
                    for name in PUBLISHERS
                )
            )
        finally:
            for consumer in consumers:
                consumer.close()
    for consumer in consumers:
        for name in PUBLISHERS:
            numbers = consumer.of(name)
            assert numbers == list(range(numbers[0], publishing.numbers[name]))
        assert consumer.gaps == []


def test_consumer_returns_to_the_only_relay_after_it_restarts(tracker, relays_of):
    """The consumer avoids that relay by then, but the tracker has no other."""
    relays = relays_of("a")
    consumer = BackgroundConsumer(f"{tracker.http}/consume/news")
    try:
        wait_until(lambda: any(n["consumers"] for n in fetch_nodes(f"{tracker.http}/topology/news").values()))
        with StreamPublisher(f"{relays['a'].streams}/news") as publisher:
            publisher.publish(Item("e1", "s", "text/plain"))
        wait_until(lambda: consumer.items)
        relays["a"].kill()
        wait_until(lambda: consumer.lost)
        with StreamPublisher(f"{relays_of('a')['a'].streams}/news") as publisher:
            publisher.publish(Item("e2", "s", "text/plain"))
        wait_until(lambda: len(consumer.items) == 2)
    finally:
        consumer.close()
    assert [item.event_id for item in consumer.items] == ["e1", "e2"]


def test_consume_command_given_a_tracker_url_prints_events_from_the_relay_it_redirects_to(tracker, relays_of):
    relays = relays_of("a")
    command = [
        sys.executable,
        "-P",
        "-m",
        "triplewire.clients",
        "consume",
        "--format",
        "bodies",
        "--count",
        "3",
    ]
    consume = preloaded.Popen([*command, f"{tracker.http}/consume/news"], stdout=subprocess.PIPE)
    try:
        members = f"{tracker.http}/topology/news"
        wait_until(lambda: any(n["consumers"] for n in fetch_nodes(members).values()))
        with StreamPublisher(f"{relays['a'].streams}/news") as publisher:
            publisher.publish(*(Item(f"e{n}", "s", "text/plain", b"%d" % n) for n in range(3)))
        out, _ = consume.communicate(timeout=30)
    finally:
        consume.kill()
        consume.wait()
    assert out == b"0\n1\n2\n"


def fetch_nodes(url):
    response = httpx.get(url)
    return response.json().get("nodes", {}) if response.status_code == 200 else {}
