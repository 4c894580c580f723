"""Latency and CPU cost of one change for thousands of subscribers of one query.

The clients run in a separate process, which counts frames and reads only their sequence numbers.
"""

from __future__ import annotations

import asyncio
import base64
import json
import os
import re
import time
from urllib.parse import urlsplit

import psutil
import pytest
from support.benchmarks import BenchmarkTable, call_in_subprocess, quantile
from support.running import RunningBroker

SOCKETS = int(os.environ.get("TRIPLEWIRE_SOCKETS", "500"))
SUBSCRIPTIONS_PER_SOCKET = 10
SUBSCRIBERS = SOCKETS * SUBSCRIPTIONS_PER_SOCKET
UPDATES = 20
QUERY = "SELECT ?s ?v { ?s <http://example.org/value> ?v }"
_SEQUENCE = re.compile(rb'"sequence":(\d+)')
_MASK = b"\0\0\0\0"


class NotificationCounter:
    """Count of the notifications that all connections have received for the current update."""

    def __init__(self):
        self.received = 0
        self.bytes = 0
        self.expected = SUBSCRIBERS
        self.sequence = 0
        self.all_received = asyncio.Event()

    def record(self, head):
        assert int(_SEQUENCE.search(head)[1]) == self.sequence, head
        self.received += 1
        if self.received == self.expected:
            self.all_received.set()

    async def wait_for_all(self, sequence):
        """Wait until every subscriber has the notification with this sequence number."""
        await asyncio.wait_for(self.all_received.wait(), 120)
        assert self.received == self.expected and self.sequence == sequence

    def expect(self, sequence):
        self.received, self.sequence = 0, sequence
        self.all_received.clear()


class Listener(asyncio.Protocol):
    """A WebSocket connection with several subscriptions; whole frames are counted, not decoded."""

    def __init__(self, crowd, host):
        self.crowd = crowd
        self.host = host
        self.buffer = b""
        self.is_open = False

    def connection_made(self, transport):
        self.transport = transport
        key = base64.b64encode(os.urandom(16)).decode()
        transport.write(
            f"GET /subscribe HTTP/1.1\r\nHost: {self.host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Sec-WebSocket-Key: {key}\r\nSec-WebSocket-Version: 13\r\n\r\n".encode()
        )

    def data_received(self, data):
        self.crowd.bytes += len(data)
        data = self.buffer + data if self.buffer else data
        if not self.is_open:
            head, end, data = data.partition(b"\r\n\r\n")
            if not end:
                self.buffer = head
                return
            assert head.startswith(b"HTTP/1.1 101"), head
            self.is_open = True
            for _ in range(SUBSCRIPTIONS_PER_SOCKET):
                self.send_frame(json.dumps({"subscribe": {"sparql": QUERY}}).encode())
        self.buffer = self.count(data)

    def send_frame(self, payload):
        assert len(payload) < 126
        self.transport.write(bytes([0x81, 0x80 | len(payload)]) + _MASK + payload)

    def count(self, data):
        """Count the complete frames, and return the remaining bytes."""
        at, end = 0, len(data)
        while end - at >= 2:
            size, body = data[at + 1], at + 2
            if size >= 126:
                body += 2 if size == 126 else 8
                if end < body:
                    break
                size = int.from_bytes(data[at + 2 : body], "big")
            if end - body < size:
                break
            if data[at] == 0x81:
                self.crowd.record(data[body : body + 150])
            at = body + size
        return data[at:]


async def listen(http, ws, pid, rows):
    """Return each update's time to its last notification, the broker's CPU time, and the bytes per notification."""
    loop = asyncio.get_running_loop()
    crowd, address = NotificationCounter(), urlsplit(ws)
    connections = []
    for _ in range(SOCKETS):
        connection = await loop.create_connection(
            lambda: Listener(crowd, address.netloc), address.hostname, address.port
        )
        connections.append(connection[0])
    await crowd.wait_for_all(0)
    web = urlsplit(http)
    reader, writer = await asyncio.open_connection(web.hostname, web.port)
    broker = psutil.Process(pid)
    durations = []
    for number in range(UPDATES + 1):
        triples = " . ".join(
            f"<http://example.org/s{number}_{row}> <http://example.org/value> {row}" for row in range(rows)
        )
        body = f"INSERT DATA {{ {triples} }}".encode()
        head = (
            f"POST /update HTTP/1.1\r\nHost: {web.netloc}\r\nContent-Type: application/sparql-update\r\n"
            f"Content-Length: {len(body)}\r\n\r\n"
        )
        if number == 1:  # the first warms up
            cpu, crowd.bytes = cpu_seconds(broker), 0
        crowd.expect(number + 1)
        started_at = time.perf_counter()
        writer.write(head.encode() + body)
        await crowd.wait_for_all(number + 1)
        durations.append(time.perf_counter() - started_at)
        response = await reader.readuntil(b"\r\n\r\n")
        assert response.startswith(b"HTTP/1.1 200"), response
        await reader.readexactly(int(re.search(rb"content-length: (\d+)", response, re.IGNORECASE)[1]))
    cpu = cpu_seconds(broker) - cpu
    writer.close()
    for transport in connections:
        transport.abort()
    return durations[1:], cpu, crowd.bytes / UPDATES / SUBSCRIBERS


def cpu_seconds(process):
    """Return the CPU seconds that a process has used."""
    times = process.cpu_times()
    return times.user + times.system


def crowd(*arguments):
    """Run the clients. This is the entry point of their process."""
    return asyncio.run(listen(*arguments))


@pytest.fixture(scope="module")
def table():
    results = BenchmarkTable(
        f"one change for {SUBSCRIBERS:,} subscribers of one query on {SOCKETS:,} sockets, {UPDATES} updates",
        *("rows a change", "bytes each", "until the last has it, p50 ms", "most ms", "notifications/s"),
        "CPU us a notification",
    )
    yield results
    results.print()


@pytest.mark.parametrize("rows", [1, 100])
def test_reports_time_until_an_update_reaches_the_last_of_thousands_of_subscribers(rows, table):
    broker = RunningBroker.start("--set", "log.level=WARNING")
    try:
        durations, cpu, size = call_in_subprocess(crowd, broker.http, broker.ws, broker.process.pid, rows)
        p50 = quantile(durations, 0.5)
        each = cpu / UPDATES / SUBSCRIBERS * 1e6
        table.add(rows, size, p50 * 1e3, max(durations) * 1e3, SUBSCRIBERS / p50, f"{each:.1f}")
    finally:
        broker.stop()
