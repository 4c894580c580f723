"""The latency of an ordinary client while others attack the broker or stop reading. Prints figures.

TRIPLEWIRE_HOSTILE_S is the length of each measurement.
"""

from __future__ import annotations

import asyncio
import os
import time

import pytest
from stress.attacks import ATTACKS, SETTINGS, attacking
from stress.peers import BrokerProcess, Listener, Publisher, raise_open_file_limit
from stress.test_stalled_readers import VALUES, StalledSubscriber, replace
from support.benchmarks import BenchmarkTable, quantile
from support.running import RunningBroker

SECONDS = float(os.environ.get("TRIPLEWIRE_HOSTILE_S", "10"))
COUNTS = ATTACKS | {"idle": 10_000}
STALLED_READERS = 100

pytestmark = pytest.mark.timeout(SECONDS * 3 + 180)


@pytest.fixture(scope="module")
def table():
    table = BenchmarkTable(
        "an update and a query beside hostile clients",
        "clients",
        "median ms before",
        "during",
        "p99 ms before",
        "during",
        "more MB",
    )
    yield table
    table.print()


@pytest.fixture
def broker():
    raise_open_file_limit(max(COUNTS.values()) + 500)
    settings = (*SETTINGS, "websocket.ping_interval_s=0", "limits.send_queue_messages=100", "limits.send_s=600")
    running = RunningBroker.start(*(f"--set={setting}" for setting in settings))
    yield running
    running.stop()


async def measure(publisher, seconds=SECONDS):
    """Send updates, each followed by a query, and return the seconds that each pair took."""
    latencies = []
    deadline = time.perf_counter() + seconds
    while (started := time.perf_counter()) < deadline:
        await publisher.update(replace(len(latencies)))
        await publisher.rows("SELECT ?v { <urn:s0> <urn:v> ?v }")
        latencies.append(time.perf_counter() - started)
        await asyncio.sleep(0.002)
    return latencies


def add_row(table, name, before, during, growth):
    figures = [quantile(run, share) * 1000 for share in (0.5, 0.99) for run in (before, during)]
    table.add(name, *figures, growth / 1e6)


@pytest.mark.parametrize("kind", COUNTS)
async def test_reports_latency_of_an_ordinary_client_before_and_during_an_attack(broker, table, kind):
    process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        await measure(publisher, 1)  # warm up
        before, rss = await measure(publisher), process.rss
        with attacking(broker, kind, COUNTS[kind]):
            during = await measure(publisher)
            add_row(table, f"{COUNTS[kind]} {kind}", before, during, process.rss - rss)


async def test_reports_request_latency_while_100_subscribers_stop_reading(broker, table):
    process = BrokerProcess(broker)
    async with Publisher(broker) as publisher, await Listener.open(broker.ws) as listener:
        await listener.subscribe(VALUES)
        await measure(publisher, 1)  # warm up
        before, rss = await measure(publisher), process.rss
        sleepers = [await StalledSubscriber.open_stream_for_node(broker.ws) for _ in range(STALLED_READERS)]
        during = await measure(publisher)
        add_row(table, f"{STALLED_READERS} stalled readers", before, during, process.rss - rss)
        await asyncio.gather(*(sleeper.close() for sleeper in sleepers))
