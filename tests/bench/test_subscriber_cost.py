"""CPU time to admit a subscriber and to deliver a notification to it, for each transport, beside nginx with nchan.

All subscribers follow one query. nchan gets the broker's notification as an opaque message. All servers run at the same
time and take turns, so that a busy machine affects them alike. Every client decodes and checks what it receives.
"""

from __future__ import annotations

import json
import os
import random
import socket
import statistics
from contextlib import ExitStack
from urllib.parse import quote, urlsplit

import httpx
from bench.fanout.peers.nginx import Nginx
from bench.fanout.peers.peer import PLAIN
from bench.fanout.processes import BUILD, cpu_s, raise_open_file_limit, resident_kb
from support.benchmarks import BenchmarkTable
from support.requirements import missing
from support.running import RunningBroker
from websockets.client import ClientProtocol
from websockets.extensions.permessage_deflate import enable_client_permessage_deflate
from websockets.uri import parse_uri

SUBSCRIBERS = int(os.environ.get("TRIPLEWIRE_SOCKETS", "2000"))
UPDATES = int(os.environ.get("TRIPLEWIRE_BENCH_ROUNDS", "15"))
SUBSCRIBERS_AT_ONCE = 100
ROW_COUNTS = (1, 20)
TRANSPORTS = ("WebSocket", "permessage-deflate", "server-sent events")
PREFIX = "PREFIX : <http://example.org/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"
QUERY = f"{PREFIX} SELECT ?sensor ?value ?time {{ ?sensor :value ?value ; :time ?time }}"


class WebSocketClient:
    """A blocking client whose connection is opened in steps, so that many can connect at once."""

    def __init__(self, port, *, is_compressed):
        self._extensions = enable_client_permessage_deflate(None) if is_compressed else None
        self._protocol = ClientProtocol(parse_uri(f"ws://127.0.0.1:{port}/subscribe"), extensions=self._extensions)
        self.socket = socket.create_connection(("127.0.0.1", port), 120)
        self._protocol.send_request(self._protocol.connect())
        self._flush()

    def finish_handshake(self):
        assert self._receive_event().status_code == 101
        assert bool(self._protocol.extensions) == bool(self._extensions)

    def subscribe(self):
        self._protocol.send_text(json.dumps({"subscribe": {"sparql": QUERY, "resume": {}}}).encode())
        self._flush()

    def receive(self):
        frames = [self._receive_event()]
        while not frames[-1].fin:
            frames.append(self._receive_event())
        return b"".join(frame.data for frame in frames)

    def _flush(self):
        self.socket.sendall(b"".join(self._protocol.data_to_send()))

    def _receive_event(self):
        while not self._protocol.events:
            data = self.socket.recv(1 << 16)
            assert data, "the server has closed the connection"
            self._protocol.receive_data(data)
        return self._protocol.events.pop(0)


class EventClient:
    """A client of server-sent events, with the methods of `WebSocketClient`. Each chunk has whole lines."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), 120)
        headers = f"Host: 127.0.0.1:{port}\r\nAccept: text/event-stream\r\n"
        self.socket.sendall(f"GET /subscribe?query={quote(QUERY)} HTTP/1.1\r\n{headers}\r\n".encode())
        self._lines = self.socket.makefile("rb")

    def finish_handshake(self):
        assert self._lines.readline().startswith(b"HTTP/1.1 200")

    def subscribe(self):
        """Do nothing, because the request has the query."""

    def receive(self):
        return next(line for line in self._lines if line.startswith(b"data: "))[len(b"data: ") : -1]


class MeasuredServer:
    """A server with the subscribers of one transport, and its CPU time in microseconds for each subscriber."""

    def __init__(self, name, transport, port, pids):
        self.name = name
        self.transport = transport
        self.port = port
        self.pids = pids
        self.clients = []
        self.admission_us = []
        self.delivery_us = {row_count: [] for row_count in ROW_COUNTS}
        self.memory_before_kb = resident_kb(pids)

    def admit(self, stack):
        """Connect a group of subscribers."""
        started_at = cpu_s(self.pids)
        clients = [self._connect() for _ in range(SUBSCRIBERS_AT_ONCE)]
        for client in clients:
            stack.callback(client.socket.close)
            client.finish_handshake()
        if self.name == "Triplewire":
            for client in clients:
                client.subscribe()
            for client in clients:
                client.receive()
        self.admission_us.append((cpu_s(self.pids) - started_at) / len(clients) * 1e6)
        self.clients += clients

    def deliver(self, row_count, path, body):
        """Post a request that notifies all subscribers, and return the notification of one."""
        started_at = cpu_s(self.pids)
        headers = {"Content-Type": "application/sparql-update"}
        httpx.post(f"http://127.0.0.1:{self.port}{path}", content=body, headers=headers, timeout=120).raise_for_status()
        # Waiting for the last subscriber first keeps the clients from competing with the server for a core.
        notifications = [client.receive() for client in reversed(self.clients)]
        self.delivery_us[row_count].append((cpu_s(self.pids) - started_at) / len(self.clients) * 1e6)
        assert len({text[text.index(b'"addedResults"') :] for text in notifications}) == 1
        assert len(json.loads(notifications[0])["notification"]["addedResults"]["results"]["bindings"]) == row_count
        return notifications[0]

    def _connect(self):
        if self.transport == "server-sent events":
            return EventClient(self.port)
        return WebSocketClient(self.port, is_compressed=self.transport == "permessage-deflate")


def start_broker(stack, transport):
    broker = RunningBroker.start("--set", "websocket.ping_interval_s=0", "--set", "http.event_ping_s=3600")
    stack.callback(broker.stop)
    return MeasuredServer("Triplewire", transport, urlsplit(broker.http).port, [broker.process.pid])


def start_nchan(stack, transport):
    nginx = Nginx(PLAIN)
    stack.callback(nginx.stop)
    address = nginx.start()
    return MeasuredServer("nchan", transport, address.port, address.pids)


def build_update(row_count, minute):
    """Return an update that replaces the value and the time of `row_count` sensors."""
    rng = random.Random(minute)
    time = f'"2027-01-02T{minute // 60:02}:{minute % 60:02}:00Z"^^xsd:dateTime'
    rows = " ".join(f"(:sensor{n} {rng.randrange(150, 300)}.{rng.randrange(1, 10)})" for n in range(row_count))
    return f"""{PREFIX} DELETE {{ ?s :value ?old ; :time ?then }} INSERT {{ ?s :value ?new ; :time {time} }}
        WHERE {{ VALUES (?s ?new) {{ {rows} }} OPTIONAL {{ ?s :value ?old ; :time ?then }} }}"""


def test_reports_cost_of_a_subscriber_for_each_transport_beside_nchan():
    if reason := Nginx.missing():
        missing(reason)
    raise_open_file_limit()
    BUILD.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        brokers = [start_broker(stack, transport) for transport in TRANSPORTS]
        peers = [start_nchan(stack, transport) for transport in TRANSPORTS]
        for _ in range(SUBSCRIBERS // SUBSCRIBERS_AT_ONCE):
            for server in brokers + peers:
                server.admit(stack)
        sizes = {}
        for minute, row_count in enumerate(sorted(ROW_COUNTS * UPDATES)):
            for broker, peer in zip(brokers, peers, strict=True):
                notification = broker.deliver(row_count, "/update", build_update(row_count, minute))
                path = "/publish-compressed" if peer.transport == "permessage-deflate" else "/publish"
                peer.deliver(row_count, path, notification)
                sizes[row_count] = len(notification)
        print_costs(brokers + peers, sizes)


def print_costs(servers, sizes):
    table = BenchmarkTable(
        f"{SUBSCRIBERS:,} subscribers of one query, median of {UPDATES} updates",
        "server",
        "transport",
        *(f"CPU us for {size / 1000:.1f} kB" for size in sizes.values()),
        "CPU us to subscribe",
        "KB a subscriber",
    )
    for server in servers:
        deliveries = (f"{statistics.median(times):.1f}" for times in server.delivery_us.values())
        memory_kb = (resident_kb(server.pids) - server.memory_before_kb) / len(server.clients)
        table.add(server.name, server.transport, *deliveries, statistics.median(server.admission_us), memory_kb)
    table.print()
