"""CPU time to admit a subscriber and to deliver a notification to it, for each transport, beside nginx with nchan.

All subscribers follow one query. nchan gets the broker's notification as an opaque message. All servers run at the same
time and take turns, so that a busy machine affects them alike. Every client decodes and checks what it receives.

The tests without nchan also measure a baseline (see `measured_broker.py`).
"""

from __future__ import annotations

import itertools
import json
import os
import random
import re
import socket
import statistics
from contextlib import ExitStack, closing
from urllib.parse import quote, urlsplit

import httpx
import pytest
from bench.fanout.peers.nginx import Nginx
from bench.fanout.peers.peer import PLAIN
from bench.fanout.processes import BUILD, cpu_s, raise_open_file_limit, resident_kb
from bench.measured_broker import MeasuredBroker, list_executables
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
PAGES = 1000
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

    def __init__(self, port, last_event_id=None):
        self.socket = socket.create_connection(("127.0.0.1", port), 120)
        headers = f"Host: 127.0.0.1:{port}\r\nAccept: text/event-stream\r\n"
        if last_event_id is not None:
            headers += f"Last-Event-ID: {last_event_id}\r\n"
        self.socket.sendall(f"GET /subscribe?query={quote(QUERY)} HTTP/1.1\r\n{headers}\r\n".encode())
        self._lines = self.socket.makefile("rb")
        self.last_event_id = last_event_id

    def finish_handshake(self):
        assert self._lines.readline().startswith(b"HTTP/1.1 200")

    def subscribe(self):
        """Do nothing, because the request has the query."""

    def receive(self):
        return next(line for line in self._lines if line.startswith(b"data: "))[len(b"data: ") : -1]

    def close(self):
        self._lines.close()
        self.socket.close()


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


def start_broker(stack, transport, executable=None):
    settings = ("--set=websocket.ping_interval_s=0", "--set=http.event_ping_s=3600")
    broker = RunningBroker.start(*settings, executable=executable)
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


def test_reports_cost_of_a_further_subscriber():
    raise_open_file_limit()
    table = BenchmarkTable("CPU us for a further subscriber", "transport", "broker", "median", "of the last broker")
    for transport in TRANSPORTS:
        with ExitStack() as stack:
            servers = {name: start_broker(stack, transport, path) for name, path in list_executables().items()}
            for _ in range(PAGES // SUBSCRIBERS_AT_ONCE):
                for server in servers.values():
                    server.admit(stack)
        medians = [statistics.median(server.admission_us) for server in servers.values()]
        for name, median in zip(servers, medians, strict=True):
            table.add(transport, name, median, f"{median / medians[-1]:.2f}")
    table.print()


class Pages:
    """Pages with an `EventSource` each. The broker takes a closed one for a lost connection."""

    def __init__(self, broker, row_count):
        self._broker = broker
        self._row_count = row_count
        self._minutes = itertools.count()
        self._last_event_ids = []
        self._clients = []
        self.update()

    def open(self):
        """Open all pages, or resume the closed ones. Return the CPU time in ms."""
        started_at = self._broker.read_cpu_ms_when_idle()
        last_event_ids = self._last_event_ids or [None] * PAGES
        for start in range(0, PAGES, SUBSCRIBERS_AT_ONCE):
            port = urlsplit(self._broker.url).port
            clients = [EventClient(port, each) for each in last_event_ids[start : start + SUBSCRIBERS_AT_ONCE]]
            self._receive(clients)
            assert all(client.last_event_id.endswith("#0") != bool(self._last_event_ids) for client in clients)
            self._clients += clients
        return self._broker.read_cpu_ms_when_idle() - started_at

    def close(self, count):
        for _ in range(count):
            client = self._clients.pop()
            client.close()
            self._last_event_ids.append(client.last_event_id)

    def update(self):
        """Replace the rows, and return the CPU time in ms."""
        started_at = self._broker.read_cpu_ms_when_idle()
        self._broker.update(build_update(self._row_count, next(self._minutes)))
        self._receive(self._clients)
        return self._broker.read_cpu_ms_when_idle() - started_at

    def _receive(self, clients):
        for client in reversed(clients):
            head = re.search(rb'"spuid":"(.*?)","sequence":(\d+)', client.receive())
            client.last_event_id = b"#".join(head.groups()).decode()


@pytest.mark.parametrize("row_count", [1, 100])
def test_reports_cost_of_an_update_with_closed_pages(row_count):
    raise_open_file_limit()
    table = BenchmarkTable(
        f"{PAGES:,} pages with one query, which are closed in 5 groups between updates",
        *("rows", "broker", "CPU ms while open", "while closed", "ratio", "MB while closed", "CPU ms to resume all"),
    )
    for name, path in list_executables().items():
        with closing(MeasuredBroker(name, path, ["--memory", "--set=limits.resume_s=300"])) as broker:
            pages = Pages(broker, row_count)
            pages.open()
            open_ms = statistics.median(pages.update() for _ in range(5))
            memory_mb = broker.read_resident_mb()
            for _ in range(5):
                pages.close(PAGES // 5)
                pages.update()
            closed_ms = statistics.median(pages.update() for _ in range(5))
            memory_mb = broker.read_resident_mb() - memory_mb
            ratio = f"{closed_ms / open_ms:.2f}"
            table.add(row_count, broker.name, open_ms, closed_ms, ratio, memory_mb, pages.open())
            pages.close(PAGES)
    table.print()
