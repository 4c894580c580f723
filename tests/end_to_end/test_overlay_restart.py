"""A broker with a persistent overlay stream is killed, and restarts later than `relay.backfill_s`."""

from __future__ import annotations

import contextlib
import itertools
import struct
import time

import httpx
import pytest
from support.running import RunningBroker
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import wait_until

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.gap_markers import parse_gap_marker
from triplewire.clients.streams import StreamPublisher, new_item

pytestmark = pytest.mark.slow

RELAY_OPTIONS = [
    f"--set=relay.{setting}" for setting in ("backfill_s=0.5", "on_demand=true", "linger_s=300", "dial_s=30")
]


def read_history(broker):
    """Return the event bodies in the broker's history, with a gap marker for missing events."""
    url = f"{broker.streams}/news/long-polling"
    response = httpx.get(url, params={"last-seen": "none"})
    items = [item for item in EventReader().feed(response.content) if item.command is None]
    return [parse_gap_marker(item) or item.body.decode() for item in items]


class OverlayCluster:
    """Tracker, two relays, and a broker that persists the stream. Events are published at the first relay."""

    def __init__(self, stack, folder, *settings):
        self._stack = stack
        self._settings = settings
        self._data = folder / "data"
        self.tracker = RunningTracker.start("--set", "tracker.collect_s=0")
        stack.callback(self.tracker.stop)
        self.relays = [self.start_relay(name) for name in ("r1", "r2")]
        self.broker = None
        self._publisher = stack.enter_context(StreamPublisher(f"{self.relays[0].streams}/news"))

    def start_relay(self, name):
        relay = RunningRelay.start("--tracker", self.tracker.http, *RELAY_OPTIONS, *self._settings, "--node", name)
        self._stack.callback(lambda: relay.process.poll() is None and relay.stop())
        return relay

    def start(self):
        overlay = (f"relay.trackers={self.tracker.http}", "relay.port=0", "relay.node=broker")
        stream = ("streams.news.overlay=true", "streams.news.keep=true", "streams.news.store_graph=urn:news")
        options = [part for setting in (*overlay, *stream) for part in ("--set", setting)]
        self.broker = RunningBroker.start(
            "--data", str(self._data), *options, *RELAY_OPTIONS, *self._settings, memory=False
        )
        self._stack.callback(lambda broker: broker.process.poll() is None and broker.stop(), self.broker)

    def publish(self, text):
        self._publisher.publish(new_item("urn:test", "text/plain", text.encode()))

    def wait_until_connected(self):
        """Publish until an event reaches the broker."""
        for number in itertools.count():
            assert number < 600
            self.publish(f"hello{number}")
            with contextlib.suppress(httpx.HTTPError):
                if read_history(self.broker):
                    break
            time.sleep(0.1)

    def kill_broker(self):
        """Kill the broker once its checkpoint file covers the whole history."""
        checkpoints, count = self._data / "streams" / "news.places", len(read_history(self.broker))
        wait_until(lambda: checkpoints.exists() and struct.unpack_from("<4sQ", checkpoints.read_bytes())[1] == count)
        self.broker.process.kill()
        self.broker.stop()


@pytest.fixture
def start_cluster(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda *settings: OverlayCluster(stack, tmp_path, *settings)


def test_restarted_broker_recovers_from_relays_all_events_published_while_it_was_down(start_cluster):
    cluster = start_cluster("--set", "relay.kept_s=300")
    cluster.start()
    cluster.wait_until_connected()
    cluster.publish("before")
    wait_until(lambda: "before" in read_history(cluster.broker))

    cluster.kill_broker()
    texts = [f"meanwhile{number}" for number in range(50)]
    for text in texts:
        cluster.publish(text)
    time.sleep(1.0)  # longer than relay.backfill_s, so only the broker's checkpoint makes it ask for these
    cluster.start()
    wait_until(lambda: texts[-1] in read_history(cluster.broker))
    bodies = read_history(cluster.broker)
    assert bodies[bodies.index("before") :] == ["before", *texts]
    assert len({*bodies}) == len(bodies)


def test_restarted_broker_records_a_gap_for_missed_events_that_no_relay_still_has(start_cluster):
    cluster = start_cluster("--set", "relay.kept_s=1", "--set", "relay.gap_tries=2")
    cluster.start()
    cluster.wait_until_connected()
    cluster.publish("before")
    wait_until(lambda: "before" in read_history(cluster.broker))
    before = read_history(cluster.broker)

    cluster.kill_broker()
    for number in range(20):
        cluster.publish(f"lost{number}")
    time.sleep(2.5)  # longer than relay.kept_s
    cluster.start()
    # A relay retains the last event of a chain longer, which proves that there were earlier events.
    wait_until(lambda: "lost19" in read_history(cluster.broker))
    marker = read_history(cluster.broker)[-2]
    assert marker.last - marker.first == 18
    cluster.publish("after")
    wait_until(lambda: "after" in read_history(cluster.broker))
    assert read_history(cluster.broker) == [*before, marker, "lost19", "after"]
