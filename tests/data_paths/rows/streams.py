"""Mirrors, derived streams and `store_graph`. The numbers are published as events.

A derived stream has no peer of its own. A filter and a join therefore store their events in a remote store, whose
faults hold them up, and a subscription reads the graph that a mirror fills.
"""

from __future__ import annotations

import time
from urllib.parse import urlsplit

from support.numbered_readings import format_overrides
from support.running import RunningOxigraph
from support.value_histories import HTTP
from support.waiting import wait_until

from data_paths.row import TIMEOUT_S, CannotOccur, Row
from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import Item, encode_event
from triplewire.broker.wire.subscribe import decode_broker_message
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.persistent import PersistentReplayBuffer
from triplewire.gates.stream.sources.store_sink import MAX_EVENTS_BEFORE_FIRST_RDF

NUMBERS_QUERY = "SELECT ?n { GRAPH <urn:g> { ?s <urn:n> ?n } }"
PEER_HISTORY_ITEMS = 8


def create_event(number, syntax="text/turtle", predicate="<urn:n>"):
    return Item(f"e{number}", "test", syntax, f"[] {predicate} {number} .".encode())


def publish(broker, events):
    """Publish events to the stream `events`, and return the response."""
    headers = {"Content-Type": "application/ztreamy-event"}
    return HTTP.post(f"{broker.streams}/events/publish", content=b"".join(map(encode_event, events)), headers=headers)


def read_replay_buffer(broker, name):
    response = HTTP.get(f"{broker.streams}/{name}/long-polling?non-blocking=1&past-events-limit=1000")
    return EventReader().feed(response.content)


def keep_on_simulated_disk(site, streams):
    """Return the settings of streams. On a simulated disk, all but subscriptions are persistent."""
    if site.disk is not None:
        for stream in streams.values():
            stream["keep"] = stream.get("kind") != "subscription"
    return format_overrides("streams", streams)


class Mirror(Row):
    first_sync = "*/data/streams/copy.items"
    covers = (("stream", "relay"),)
    part = "streams"

    def __init__(self, site):
        super().__init__(site)
        self.link = site.link_to(self.start_peer())

    def start_peer(self):
        """Start the broker that has the original stream, and return its stream port."""
        settings = {"events": {"keep": "true", "history_items": PEER_HISTORY_ITEMS}}
        self.peer = self.site.start_broker(*format_overrides("streams", settings), data="peer")
        return urlsplit(self.peer.streams).port

    def describe_streams(self):
        return {"copy": {"kind": "relay", "url": f"http://{self.link.address}/events"}}

    def start(self):
        self.broker = self.site.start_broker(*keep_on_simulated_disk(self.site, self.describe_streams()))

    def wait_until_connected(self):
        wait_until((self.site.folder / "data/streams/copy.seen").exists)

    def send_before_first_contact(self):
        """Send nothing, because a new mirror starts with the events that follow its first connection."""

    def send(self, numbers):
        publish(self.peer, map(create_event, numbers)).raise_for_status()

    def read(self):
        events = read_replay_buffer(self.broker, "copy")
        return [int(event.event_id[1:]) for event in events if event.syntax == "text/turtle"]

    def send_invalid(self, count):
        """Put events into the peer's replay buffer that only another kind of server would have accepted."""
        self.link.cut()
        self.peer.stop()
        history = PersistentReplayBuffer("events", StreamConfig(), self.site.folder / "peer/streams/events.items")
        for number in self.take_numbers(count):
            event = create_event(number, syntax="application/json")
            history.add([StreamEntry(history.last_event_number + 1, event, time.time())])
        history.close()
        self.link.peer_port = self.start_peer()
        self.link.restore()

    def refuses_one(self):
        self.start_working()
        self.send_invalid(1)
        self.send_more()
        self.expect_loss("copy", "e4", "JSON")

    def lost_position(self):
        self.start_working()
        self.link.cut()
        self.send(self.take_numbers())
        self.send_more(PEER_HISTORY_ITEMS)
        self.link.restore()
        self.expect_loss("copy", "e3")

    def no_effect(self):
        self.start_working()
        self.send_invalid(3)
        self.expect_loss("copy", "e6", "JSON")


class SubscriptionStream(Mirror):
    covers = (("stream", "subscription"),)
    refuses_one = no_effect = CannotOccur("The broker builds the events itself, and each one enters the stream.")
    lost_position = CannotOccur("Each subscription starts with the complete results.")

    def describe_streams(self):
        streams = super().describe_streams()
        streams["copy"]["store_graph"] = "urn:g"
        return streams | {"changes": {"kind": "subscription", "query": NUMBERS_QUERY}}

    def read(self):
        deltas = [decode_broker_message(event.body).delta for event in read_replay_buffer(self.broker, "changes")]
        return [int(number.value) for delta in deltas for (number,) in delta.added.elements()]


class StoredStream(Row):
    covers = (("stream", "publish"),)
    part = "streams"
    outage_cause = "SPARQL endpoint"
    first_sync = "*/events.items"
    lost_position = CannotOccur(
        "The replay buffer retains each event until it is stored, and the store has no position."
    )

    def __init__(self, site):
        super().__init__(site)
        self.store = RunningOxigraph.start()
        site.callback(self.store.stop)
        self.link = site.link_to(urlsplit(self.store.url).port)
        self.query_url = self.store.query

    def describe_streams(self):
        return {"events": {"store_graph": "urn:g"}}

    def start(self):
        streams = keep_on_simulated_disk(self.site, self.describe_streams())
        if self.site.disk is not None:  # A data directory excludes a remote store.
            self.broker = self.site.start_broker(*streams)
            self.query_url = f"{self.broker.http}/query"
            return
        self.broker = self.site.start_broker(
            f"store.query_endpoint=http://{self.link.address}/query",
            f"store.update_endpoint=http://{self.link.address}/update",
            f"store.endpoint_timeout_s={TIMEOUT_S}",
            *streams,
            data=None,
        )

    def restart_after_power_loss(self):
        """Each stream must still have the last event, and not only the store."""
        super().restart_after_power_loss()
        for name in self.describe_streams():
            assert f"e{self.expected[-1]}" in [event.event_id for event in read_replay_buffer(self.broker, name)]

    def send(self, numbers):
        publish(self.broker, map(create_event, numbers)).raise_for_status()

    def read(self):
        response = HTTP.get(self.query_url, params={"query": NUMBERS_QUERY}, headers={"Accept": "text/csv"})
        return [int(line) for line in response.text.split()[1:]]

    def send_unreadable(self):
        (number,) = self.take_numbers(1)
        return publish(self.broker, [create_event(number, predicate="undeclared:n")])

    def refuses_one(self):
        self.start_working()
        assert self.send_unreadable().status_code == 400
        self.expect_recovery()

    def no_effect(self):
        self.start()
        events = [create_event(number, "text/plain") for number in self.take_numbers(MAX_EVENTS_BEFORE_FIRST_RDF)]
        publish(self.broker, events).raise_for_status()
        self.expect_problem("text/plain")
        self.expect_recovery()


class JoinStream(StoredStream):
    covers = (("stream", "join"),)

    def describe_streams(self):
        """Return the streams' settings, with replay buffers that every request exceeds."""
        return {
            "events": {"history_items": 2},
            "derived": {"kind": "join", "of": "events", "history_items": 2, "store_graph": "urn:g"},
        }

    def refuses_one(self):
        self.start_working()
        self.send_unreadable().raise_for_status()
        self.expect_loss("derived", "e4", "line 1")


class FilterStream(JoinStream):
    covers = (("stream", "filter"),)

    def describe_streams(self):
        streams = super().describe_streams()
        streams["derived"] |= {"kind": "filter", "only": "source=test"}
        return streams
