"""What time alone changes: how long after its moment each change is told, and what updates of other things cost meanwhile.

Prints figures; asserts only that every sensor was told once, and none before its moment.
"""

from __future__ import annotations

import asyncio
import json
import os
from datetime import UTC, datetime, timedelta
from statistics import median

import httpx
import pytest
import websockets
from support.benchmarks import Table, quantile
from support.running import RunningBroker
from support.wrk import load

SENSORS = int(os.environ.get("TRIPLEWIRE_SENSORS", "10000"))
WITHIN_S = float(os.environ.get("TRIPLEWIRE_WITHIN_S", "60"))
LEAD_S = 15.0
MANY = 100_000
TURNS = 15
OTHER = 'return string.format("INSERT DATA { <urn:other%d> <urn:value> 1 }", math.random(1, 1e15))'
SEEN = "http://example.org/seen"
SILENT = "FILTER(?t < NOW() - 'PT5M'^^xsd:duration)"
pytestmark = pytest.mark.timeout(900)


def insert(broker, times):
    """Say when each sensor was seen."""
    lines = [
        f"<urn:s{number}> <{SEEN}> '{time_.isoformat()}'^^xsd:dateTime ."
        for number, time_ in enumerate(times)
    ]
    for start in range(0, len(lines), 10_000):
        text = f"INSERT DATA {{ {' '.join(lines[start : start + 10_000])} }}"
        httpx.post(f"{broker.http}/update", data={"update": text}, timeout=60).raise_for_status()


def rows(message):
    return json.loads(message)["notification"]["addedResults"]["results"]["bindings"]


async def delays(broker, queries):
    """Seconds from each sensor's moment to its notification."""
    found = {}
    async with websockets.connect(broker.ws, compression=None, max_size=None) as socket:
        for query in queries:
            await socket.send(json.dumps({"subscribe": {"sparql": query}}))
            assert not rows(await socket.recv())
        start = datetime.now(UTC) + timedelta(seconds=LEAD_S - 300)
        times = [start + timedelta(seconds=number * WITHIN_S / SENSORS) for number in range(SENSORS)]
        await asyncio.to_thread(insert, broker, times)
        while len(found) < len(times):
            told = await asyncio.wait_for(socket.recv(), WITHIN_S + 60)
            now = datetime.now(UTC)
            for row in rows(told):
                number = int(row["s"]["value"].removeprefix("urn:s"))
                assert number not in found, "it was told twice"
                found[number] = (now - times[number]).total_seconds() - 300
    assert min(found.values()) > 0
    return list(found.values())


@pytest.fixture(scope="module")
def table():
    found = Table(
        f"{SENSORS:,} sensors fall silent within {WITHIN_S:g} s", "subscriptions", "p50 ms", "p99 ms", "most"
    )
    yield found
    found.print()


@pytest.mark.parametrize("subscriptions", [1, SENSORS])
async def test_each_sensor_at_its_moment(subscriptions, table):
    """In one subscription, or each in one of its own."""
    broker = RunningBroker.start("--set", "log.level=WARNING")
    try:
        queries = [f"SELECT ?s {{ ?s <{SEEN}> ?t {SILENT} }}"]
        if subscriptions > 1:
            one = "SELECT ('urn:s{0}' AS ?s) {{ <urn:s{0}> <{1}> ?t {2} }}"
            queries = [one.format(number, SEEN, SILENT) for number in range(SENSORS)]
        found = await delays(broker, queries)
        table.add(f"{subscriptions:,}", *(quantile(found, share) * 1e3 for share in (0.5, 0.99, 1)))
    finally:
        broker.stop()


async def test_updates_of_other_things():
    """Two brokers with very many sensors, one with a subscription over them; in turns, so that both see the same machine.

    The first turn stands apart: a subscription starts a reader process, and after that the system copies each page of
    memory once, when it is first written.
    """
    times = [datetime.now(UTC) + timedelta(seconds=3600 + number / 100) for number in range(MANY)]
    watched, other = brokers = [RunningBroker.start("--set", "log.level=WARNING") for _ in range(2)]
    try:
        for broker in brokers:
            insert(broker, times)
        async with websockets.connect(
            watched.ws, compression=None, max_size=None, ping_interval=None
        ) as socket:
            await socket.send(
                json.dumps({"subscribe": {"sparql": f"SELECT ?s {{ ?s <{SEEN}> ?t {SILENT} }}"}})
            )
            await socket.recv()
            turns = [
                [
                    (await asyncio.to_thread(load, broker.http, "update", OTHER, 1, seed)).median_us
                    for broker in (watched, other)
                ]
                for seed in range(TURNS)
            ]
            assert httpx.get(f"{watched.http}/units").json()["units"], "the subscription has ended"
    finally:
        for broker in brokers:
            broker.stop()
    found = Table(f"an update, {MANY:,} sensors, us", "turns", "with a subscription", "without", "ratio")
    for name, some in (("the first", turns[:1]), ("median of all", turns)):
        with_it, without = map(median, zip(*some, strict=True))
        found.add(name, with_it, without, median(one / other for one, other in some))
    found.print()
