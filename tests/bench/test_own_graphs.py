"""The processor time of an update if each user may read only their own graph, beside that under equal rights.

Two brokers have the same data, users and subscriptions, and send the same notifications. They get their updates in
short alternating rounds, so that other load affects both alike. The target is a ratio of at most 1.5.
"""

from __future__ import annotations

import asyncio
import json
import os
import statistics
import time
from contextlib import AsyncExitStack

import httpx
import pytest
from support.benchmarks import BenchmarkTable
from support.secured import PERMISSIONS, SecuredBroker
from websockets.asyncio.client import connect

USERS = int(os.environ.get("TRIPLEWIRE_USERS", "300"))
ROUNDS = int(os.environ.get("TRIPLEWIRE_RUNS", "15"))
UPDATES_PER_ROUND = 10
BOOKINGS_PER_USER = 10
PRIVATE_TRIPLES_PER_BOOKING = 10
PREFIX = "PREFIX : <urn:x:> "
SHARED_QUERIES = (
    "SELECT * { ?booking :of ?item ; :at ?at } ORDER BY DESC(?at) LIMIT 20",
    "SELECT ?item (COUNT(*) AS ?n) { ?booking :of ?item } GROUP BY ?item",
)
OWN_QUERY = "SELECT ?at ?purpose {{ ?booking :by <{me}> ; :at ?at GRAPH {graph} {{ ?booking :purpose ?purpose }} }}"


def name_user(number):
    return f"urn:triplewire:user:client:u{number % USERS}"


def describe_booking(number):
    """Return the shared and the private triples of a booking."""
    booking, me = f":b{number}", f"<{name_user(number)}>"
    notes = ", ".join(map(str, range(PRIVATE_TRIPLES_PER_BOOKING - 1)))
    return (
        f"{booking} :of :i{number % 20} ; :at {number} ; :by {me} . "
        f"GRAPH {me} {{ {booking} :purpose {number} ; :note {notes} }}"
    )


def describe_purpose(number):
    old_number = number % (USERS * BOOKINGS_PER_USER)
    return f"GRAPH <{name_user(old_number)}> {{ :b{old_number} :purpose {number} }}"


def describe_time(number):
    return f":b{number % (USERS * BOOKINGS_PER_USER)} :at -{number}"


DESCRIBERS = {
    "a booking, which all see": describe_booking,
    "a shared value, which one sees": describe_time,
    "a private value": describe_purpose,
}


class SubscribedBroker:
    """A broker with the bookings, and a socket with three subscriptions for each user."""

    async def start(self, stack, directory, readable_graphs, graph_pattern):
        directory.mkdir()
        permissions = f'{PERMISSIONS}[groups.staff]\nscopes = ["subscribe"]\nread = {json.dumps(readable_graphs)}\n'
        permissions += "".join(f'[clients.u{number}]\ngroups = ["staff"]\n' for number in range(USERS))
        secured = stack.enter_context(SecuredBroker(directory, "log.level=WARNING", permissions=permissions))
        self._clock = (~secured.running.process.pid << 3) | 2  # Linux's clock for the processor time of a process
        client = httpx.AsyncClient(base_url=secured.running.http, headers=secured.headers(), timeout=60)
        self._http = await stack.enter_async_context(client)
        await self._insert(" ".join(map(describe_booking, range(USERS * BOOKINGS_PER_USER))))
        self.notification_count = self._expected_count = 0
        tokens = [secured.token(f"u{number}") for number in range(USERS)]
        for number, token in enumerate(tokens):
            url = f"{secured.running.http.replace('http', 'ws', 1)}/subscribe"
            socket = await stack.enter_async_context(connect(url, ping_interval=None, proxy=None))
            me = name_user(number)
            for query in (*SHARED_QUERIES, OWN_QUERY.format(me=me, graph=graph_pattern.format(me=me))):
                await socket.send(
                    json.dumps({"subscribe": {"sparql": PREFIX + query, "authorization": f"Bearer {token}"}})
                )
                assert "notification" in json.loads(await socket.recv())
            stack.callback(asyncio.create_task(self._count_notifications(socket)).cancel)
        return self

    async def measure_ms(self, blocks):
        """Insert each block, wait for its notifications, and return the broker's processor time for each."""
        started_at = time.clock_gettime(self._clock)
        for block in blocks:
            self._expected_count += await self._insert(block)
            async with asyncio.timeout(60):
                while self.notification_count < self._expected_count:
                    await asyncio.sleep(0.002)
        return (time.clock_gettime(self._clock) - started_at) / len(blocks) * 1000

    async def _insert(self, block):
        response = await self._http.post("/update?quads=count", data={"update": f"{PREFIX}INSERT DATA {{ {block} }}"})
        return response.raise_for_status().json()["notifications"]

    async def _count_notifications(self, socket):
        async for _ in socket:
            self.notification_count += 1


@pytest.mark.parametrize("graph_pattern", ["<{me}>", "?g"])
async def test_reports_cost_of_an_update_relative_to_equal_rights(tmp_path, graph_pattern):
    title = f"{USERS} users with GRAPH {graph_pattern}: processor time of the broker, ms"
    table = BenchmarkTable(title, "update", "equal rights", "own graphs", "ratio")
    async with AsyncExitStack() as stack:
        equal = await SubscribedBroker().start(stack, tmp_path / "equal", ["*"], graph_pattern)
        own = await SubscribedBroker().start(stack, tmp_path / "own", ["default", "self"], graph_pattern)
        numbers = iter(range(USERS * 1000, USERS * 2000))
        for name, describe in DESCRIBERS.items():
            rounds = []
            for _ in range(ROUNDS):
                blocks = [describe(next(numbers)) for _ in range(UPDATES_PER_ROUND)]
                rounds.append([await broker.measure_ms(blocks) for broker in (equal, own)])
            medians = (statistics.median(times) for times in zip(*rounds, strict=True))
            table.add(name, *medians, statistics.median(own_ms / equal_ms for equal_ms, own_ms in rounds))
        assert own.notification_count == equal.notification_count > 0
    table.print()
