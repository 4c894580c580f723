"""The cost of an event when each consumer has a filter of its own, compared with Mosquitto with a topic for each.

Each event is for one consumer, and is published when the previous one has arrived, so no work is shared by a batch. The
servers take turns, which exposes them to the same load from other programs. Consumers connect to a full history.

    TRIPLEWIRE_FILTERS   number of consumers; 10000
    TRIPLEWIRE_KINDS     list of source, compressed, vocabulary, triple, ask; source
    TRIPLEWIRE_WORKERS   processes that serve consumers; 1
"""

from __future__ import annotations

import os
import socket
from contextlib import ExitStack
from random import Random
from urllib.parse import quote
from uuid import uuid4

import pytest
from bench.fanout.framings import mqtt_packet
from bench.fanout.handshakes import HANDSHAKES
from bench.fanout.peers import MODES, PEERS
from bench.fanout.processes import BUILD, cpu_s, raise_open_file_limit, resident_kb
from support.benchmarks import BenchmarkTable

from triplewire.broker.wire.items import Item, encode_event

CONSUMERS = int(os.environ.get("TRIPLEWIRE_FILTERS", "10000"))
KINDS = os.environ.get("TRIPLEWIRE_KINDS", "source").split(",")
WORKERS = int(os.environ.get("TRIPLEWIRE_WORKERS", "1"))
PATHS = {
    "unfiltered": "stream",
    "source": "stream?source=d%d",
    "compressed": "compressed?source=d%d",
    "vocabulary": "stream?vocabulary=urn:d%d/",
    "triple": "stream?triple=<urn:d%d/> <urn:value> *",
    "ask": "stream?ask=ASK { <urn:d%d/> <urn:value> ?v FILTER(?v > 0) }",
}
ROUNDS, EVENTS_PER_ROUND, HISTORY_EVENTS = 10, 300, 2048

pytestmark = pytest.mark.timeout(600)


def build_event(device):
    return Item(str(uuid4()), f"d{device}", "text/turtle", b"<urn:d%d/> <urn:value> 21.5 ." % device)


class Fleet:
    """A server with a publisher, and a consumer for each device. A refused consumer raises an exception."""

    def __init__(self, stack, kind, count):
        self._stack, self._kind, self._rng = stack, kind, Random(1)
        peer = PEERS["mosquitto" if kind == "mosquitto" else "triplewire"](MODES["plain"], WORKERS)
        self._address = peer.start()
        stack.callback(peer.stop)
        self.connect_publisher()
        self._publish([build_event(self._rng.randrange(count)) for _ in range(HISTORY_EVENTS)])
        pids = self._address.pids
        memory_before, cpu_before = resident_kb(pids), cpu_s(pids)
        self._consumers = [self._subscribe(device) for device in range(count)]
        self.kb_per_consumer = (resident_kb(pids) - memory_before) / count
        self.us_per_connect = (cpu_s(pids) - cpu_before) / count * 1e6

    def connect_publisher(self):
        self._publisher = self._subscribe(-1)[0] if self._kind == "mosquitto" else self._connect()

    def cpu_s(self):
        return cpu_s(self._address.pids)

    def deliver_events(self):
        for _ in range(EVENTS_PER_ROUND):
            device = self._rng.randrange(len(self._consumers))
            event, (connection, framing), received = build_event(device), self._consumers[device], b""
            self._publish([event])
            while event.event_id.encode() not in received:
                received += b"".join(framing.feed(receive(connection)))
            # A worker may also send events of the history, if the consumer connected before their batch.
            assert received.count(b"<urn:value>") == received.count(event.body)

    def _connect(self):
        connection = self._stack.enter_context(socket.create_connection((self._address.host, self._address.port), 30))
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def _subscribe(self, device):
        if self._kind == "mosquitto":
            handshake = HANDSHAKES["mqtt"](f"d{device}")
        else:
            path = quote(PATHS[self._kind].replace("%d", str(device)), safe="?=")
            handshake = HANDSHAKES["deflate" if self._kind == "compressed" else "http"](f"/events/{path}")
        connection = self._connect()
        connection.sendall(next(handshake))
        try:
            while True:
                connection.sendall(handshake.send(receive(connection)))
        except StopIteration as finished:
            finished.value.framing.feed(finished.value.rest)
            return connection, finished.value.framing

    def _publish(self, events):
        body = b"".join(map(encode_event, events))
        if self._kind == "mosquitto":
            topic = events[0].source_id.encode() if len(events) == 1 else b"history"
            self._publisher.sendall(mqtt_packet(0x30, len(topic).to_bytes(2, "big") + topic + body))
            return
        self._publisher.sendall(
            b"POST /events/publish HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/ztreamy-event\r\n"
            b"Content-Length: %d\r\n\r\n%b" % (len(body), body)
        )
        assert receive(self._publisher).startswith(b"HTTP/1.1 200")


def receive(connection):
    data = connection.recv(65536)
    assert data, "the server closed the connection"
    return data


def measure(kind):
    """Return the CPU time per event with 20 and with many consumers, and the cost of each of the many."""
    with ExitStack() as stack:
        fleets = [Fleet(stack, kind, count) for count in (20, CONSUMERS)]
        for fleet in fleets:
            fleet.connect_publisher()  # The first connection may have been idle for too long.
        before = [fleet.cpu_s() for fleet in fleets]
        for fleet in fleets * ROUNDS:
            fleet.deliver_events()
        few_us, many_us = (
            (fleet.cpu_s() - start) / (ROUNDS * EVENTS_PER_ROUND) * 1e6
            for fleet, start in zip(fleets, before, strict=True)
        )
        return few_us, many_us, fleets[1].kb_per_consumer, fleets[1].us_per_connect


def test_cost_of_an_event_does_not_grow_with_the_number_of_filters():
    raise_open_file_limit()
    BUILD.mkdir(parents=True, exist_ok=True)
    headings = ("kind", "us/event, 20", f"us/event, {CONSUMERS}", "ratio", "KB each", "us/connect")
    table, ratios = BenchmarkTable("a filter for each consumer", *headings), {}
    if missing := PEERS["mosquitto"].missing():
        print(missing)
    for kind in KINDS if missing else [*KINDS, "mosquitto"]:
        few_us, many_us, *consumer_cost = measure(kind)
        ratios[kind] = many_us / few_us
        table.add(kind, few_us, many_us, ratios[kind], *consumer_cost)
    with ExitStack() as stack:
        fleet = Fleet(stack, "unfiltered", CONSUMERS)
        table.add("unfiltered", None, None, None, fleet.kb_per_consumer, fleet.us_per_connect)
    table.print()
    assert max(ratios[kind] for kind in KINDS) <= 1.5, ratios
