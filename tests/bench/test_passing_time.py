"""Delay of notifications that only the passing of time causes, and the cost for unrelated updates."""

from __future__ import annotations

import asyncio
import json
import os
import time
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from socket import create_connection
from statistics import median

import httpx
import pytest
import websockets
from support.benchmarks import BenchmarkTable, quantile
from support.running import RunningBroker
from support.subscriber import Subscriber

SENSORS = int(os.environ.get("TRIPLEWIRE_SENSORS", "10000"))
WITHIN_S = float(os.environ.get("TRIPLEWIRE_WITHIN_S", "60"))
LEAD_S = 15.0
MANY_SENSORS = 100_000
UPDATES, TURN = 40_000, 50
HEAD = (
    b"POST /update HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/sparql-update\r\nContent-Length: %d\r\n\r\n"
)
SEEN = "http://example.org/seen"
SILENT = "FILTER(?t < NOW() - 'PT5M'^^xsd:duration)"
pytestmark = pytest.mark.timeout(900)


def insert(broker, times):
    """Insert the time at which each sensor was last seen."""
    lines = [f"<urn:s{number}> <{SEEN}> '{time_.isoformat()}'^^xsd:dateTime ." for number, time_ in enumerate(times)]
    for start in range(0, len(lines), 10_000):
        text = f"INSERT DATA {{ {' '.join(lines[start : start + 10_000])} }}"
        httpx.post(f"{broker.http}/update", data={"update": text}, timeout=60).raise_for_status()


def rows(message):
    return json.loads(message)["notification"]["addedResults"]["results"]["bindings"]


async def delays(broker, queries):
    """Return the seconds from each sensor's due time to its notification."""
    results = {}
    async with websockets.connect(broker.ws, compression=None, max_size=None) as socket:
        for query in queries:
            await socket.send(json.dumps({"subscribe": {"sparql": query}}))
            assert not rows(await socket.recv())
        start = datetime.now(UTC) + timedelta(seconds=LEAD_S - 300)
        times = [start + timedelta(seconds=number * WITHIN_S / SENSORS) for number in range(SENSORS)]
        await asyncio.to_thread(insert, broker, times)
        while len(results) < len(times):
            message = await asyncio.wait_for(socket.recv(), WITHIN_S + 60)
            now = datetime.now(UTC)
            for row in rows(message):
                number = int(row["s"]["value"].removeprefix("urn:s"))
                assert number not in results, "notified twice"
                results[number] = (now - times[number]).total_seconds() - 300
    assert min(results.values()) > 0
    return list(results.values())


@pytest.fixture(scope="module")
def table():
    results = BenchmarkTable(
        f"{SENSORS:,} sensors fall silent within {WITHIN_S:g} s", "subscriptions", "p50 ms", "p99 ms", "most"
    )
    yield results
    results.print()


@pytest.mark.parametrize("subscriptions", [1, SENSORS])
async def test_reports_delay_of_notifications_caused_only_by_now_advancing(subscriptions, table):
    broker = RunningBroker.start("--set", "log.level=WARNING")
    try:
        queries = [f"SELECT ?s {{ ?s <{SEEN}> ?t {SILENT} }}"]
        if subscriptions > 1:
            template = "SELECT ('urn:s{0}' AS ?s) {{ <urn:s{0}> <{1}> ?t {2} }}"
            queries = [template.format(number, SEEN, SILENT) for number in range(SENSORS)]
        results = await delays(broker, queries)
        table.add(f"{subscriptions:,}", *(quantile(results, share) * 1e3 for share in (0.5, 0.99, 1)))
    finally:
        broker.stop()


def time_updates(connection, numbers):
    """Yield the microseconds of each update, sent over a raw socket."""
    for number in numbers:
        body = b"INSERT DATA { <urn:other%d> <urn:value> 1 }" % number
        request = HEAD % len(body) + body
        started_at = time.perf_counter()
        connection.sendall(request)
        response = connection.recv(4096)
        yield (time.perf_counter() - started_at) * 1e6
        assert response.startswith(b"HTTP/1.1 200") and response.endswith(b"}}")


def test_reports_latency_that_a_subscription_using_now_adds_to_unrelated_updates():
    """One broker has a timed subscription. Two have none, and their ratio shows the noise.

    They alternate every few milliseconds, since a machine's speed varies within seconds. The first updates are reported
    separately: a subscription forks a reader process, after which each written page is copied once.
    """
    times = [datetime.now(UTC) + timedelta(seconds=3600 + number / 100) for number in range(MANY_SENSORS)]
    with ExitStack() as stack:
        brokers = []
        for _ in range(3):
            brokers.append(broker := RunningBroker.start("--set", "log.level=WARNING"))
            stack.callback(broker.stop)
            insert(broker, times)
        subscriber = stack.enter_context(Subscriber(brokers[0].ws))
        subscriber.say({"subscribe": {"sparql": f"SELECT ?s {{ ?s <{SEEN}> ?t {SILENT} }}"}})
        assert "notification" in subscriber.hear(60)
        urls = [httpx.URL(broker.http) for broker in brokers]
        durations = {stack.enter_context(create_connection((url.host, url.port))): [] for url in urls}
        for first in range(0, UPDATES, TURN):
            for connection, each in durations.items():
                each.extend(time_updates(connection, range(first, first + TURN)))
        assert httpx.get(f"{brokers[0].http}/subscriptions").json()["subscriptions"], "the subscription has ended"
    results = BenchmarkTable(
        f"an update, {MANY_SENSORS:,} sensors, us", "median of", "with one", "without", "ratio", "noise"
    )
    for count in (UPDATES // 20, UPDATES):
        with_it, without, again = (median(each[:count]) for each in durations.values())
        results.add(f"the first {count:,}", with_it, without, with_it / without, again / without)
    results.print()
