"""Overhead of the broker over a remote store: updates sent directly to `oxigraph serve`, and through the broker.

`as SEPA` is the broker without routing, which evaluates every query again after each update.
"""

from __future__ import annotations

import json
import os
import statistics
import time

import httpx
import pytest
import websockets
from support.benchmarks import BenchmarkTable
from support.running import RunningBroker, RunningOxigraph

UPDATES = int(os.environ.get("TRIPLEWIRE_REMOTE_UPDATES", "500"))
WARM_UP = 50
TIME_LIMIT_S = 15.0  # per measurement; slow cases run fewer updates
HEADERS = {"Content-Type": "application/sparql-update"}
PREFIX = "PREFIX : <http://example.org/> "
KINDS = {
    "INSERT DATA": "INSERT DATA {{ :s{sensor} :value{place} {number} }}",
    "DELETE/INSERT WHERE": "DELETE {{ :s{sensor} :latest{place} ?o }} INSERT {{ :s{sensor} :latest{place} {number} }} "
    "WHERE {{ OPTIONAL {{ :s{sensor} :latest{place} ?o }} }}",
    "by its name": "DELETE {{ ?s :latest{place} ?o }} INSERT {{ ?s :latest{place} {number} }} "
    "WHERE {{ ?s :name 'sensor {sensor}' OPTIONAL {{ ?s :latest{place} ?o }} }}",
}
COUNTS = [0, 1, 1000]


async def subscribe_all(socket, count, place):
    """Subscribe to `count` queries, each for a different sensor."""
    for number in range(count):
        query = f"{PREFIX} SELECT ?o {{ {{ :s{number} :value{place} ?o }} UNION {{ :s{number} :latest{place} ?o }} }}"
        await socket.send(json.dumps({"subscribe": {"sparql": query, "alias": str(number)}}))
        assert "notification" in json.loads(await socket.recv())


async def update(client, url, text):
    """Send an update and return its latency in milliseconds."""
    started_at = time.perf_counter()
    response = await client.post(url, content=PREFIX + text, headers=HEADERS)
    elapsed_s = time.perf_counter() - started_at
    assert response.is_success, response.text
    return elapsed_s * 1000


async def measure_alternating(kind, count, endpoint, broker, socket):
    """Alternate direct and brokered updates on one dataset, and return both medians in milliseconds."""
    direct, through = [], []
    end = time.monotonic() + TIME_LIMIT_S
    async with httpx.AsyncClient() as client:
        for number in range(WARM_UP + UPDATES):
            sensor = number * 7919 % max(count, 1)
            text = KINDS[kind].format(sensor=sensor, number=number, place="x")
            direct.append(await update(client, endpoint.update, text))
            text = KINDS[kind].format(sensor=sensor, number=number, place="")
            through.append(await update(client, f"{broker.http}/update", text))
            if count:
                notification = json.loads(await socket.recv())["notification"]
                rows = notification["addedResults"]["results"]["bindings"]
                assert [row["o"]["value"] for row in rows] == [str(number)]
            if time.monotonic() > end:
                break
    warm = min(WARM_UP, len(direct) // 2)
    return statistics.median(direct[warm:]), statistics.median(through[warm:])


@pytest.mark.parametrize("routing", [True, False], ids=["routed", "as SEPA"])
async def test_reports_latency_that_the_broker_adds_to_updates_of_a_remote_sparql_store(routing):
    table = BenchmarkTable(
        (
            f"an update over a remote endpoint, {'routed' if routing else 'as SEPA'}: ms, "
            "medians of updates that take turns"
        ),
        "update",
        "subscriptions",
        "straight",
        "through the broker",
        "more",
        "ratio",
    )
    for count in COUNTS:
        for kind in KINDS:
            endpoint = RunningOxigraph.start()
            names = " . ".join(f":s{number} :name 'sensor {number}'" for number in range(max(count, 1)))
            httpx.post(endpoint.update, content=f"{PREFIX} INSERT DATA {{ {names} }}", headers=HEADERS)
            broker = RunningBroker.start(
                "--set=log.level=WARNING",
                "--set=limits.subscriptions_per_socket=100000",
                f"--set=store.endpoint_routing={str(routing).lower()}",
                f"--set=store.query_endpoint={endpoint.query}",
                f"--set=store.update_endpoint={endpoint.update}",
                memory=False,
            )
            try:
                async with websockets.connect(broker.ws) as socket:
                    await subscribe_all(socket, count, "")
                    direct, through = await measure_alternating(kind, count, endpoint, broker, socket)
                    table.add(kind, count, direct, through, through - direct, through / direct)
            finally:
                broker.stop()
                endpoint.stop()
    table.print()
