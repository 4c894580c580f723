"""Latency of the chat example on loopback, from sending a message to receiving it.

`chat` uses the example's clients. `sockets` uses its profile on raw sockets, which measures little more than
the broker.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from contextlib import AsyncExitStack
from urllib.parse import urlencode, urlsplit

import pytest
import websockets
from pyoxigraph import NamedNode
from support.applications import chat_profile
from support.benchmarks import BenchmarkTable, quantile
from support.following import journal
from support.running import RunningBroker
from support.sparql import Sparql

from triplewire.conf.chat.client import ChatClient
from triplewire.conf.chat.messages import ChatListener

MESSAGES = int(os.environ.get("TRIPLEWIRE_MESSAGES", "1000"))
WARM_UP = 20
ALICE, BOB = (NamedNode(f"http://example.org/chat/user/{name}") for name in ("alice", "bob"))


class TimingListener(ChatListener):
    """Chat listener that records when a message arrives and when it is removed from the store."""

    def __init__(self):
        self.texts = []
        self.received_at = 0.0
        self.removed = asyncio.Event()
        self.errors = []

    def on_message(self, message):
        self.received_at = time.perf_counter()
        self.texts.append(message.text)

    def on_receipt_seen_by_sender(self, _):
        self.removed.set()

    def on_error(self, error):
        self.errors.append(error)


async def by_chat(broker):
    """Return the seconds from sending each message to its delivery, and to its removal from the store."""
    profile, listener = chat_profile(broker), TimingListener()
    delivery_times, completion_times = [], []
    async with ChatClient(profile, "alice") as alice, ChatClient(profile, "bob", listener) as bob:
        for number in range(MESSAGES + WARM_UP):
            listener.removed.clear()
            started_at = time.perf_counter()
            await alice.send_message(bob.user_iri, f"message {number}")
            await asyncio.wait_for(listener.removed.wait(), 10)
            completion_times.append(time.perf_counter() - started_at)
            delivery_times.append(listener.received_at - started_at)
    assert listener.texts == [f"message {number}" for number in range(MESSAGES + WARM_UP)]
    assert not listener.errors
    return delivery_times[WARM_UP:], completion_times[WARM_UP:]


def subscription(profile, receiver):
    query = profile.query("SENT", receiver=receiver)
    return json.dumps({"subscribe": {"sparql": query.sparql, "named-graph-uri": list(query.named_graphs)}})


async def by_sockets(broker):
    """Return the seconds from sending each update to its notification, and to its response."""
    profile = chat_profile(broker)
    web = urlsplit(profile.update_url("SEND"))
    reader, writer = await asyncio.open_connection(web.hostname, web.port)

    async def update(name, **values):
        form = profile.update(name, **values)
        body = urlencode({"update": form.sparql, "using-named-graph-uri": form.using_named_graphs}, doseq=True).encode()
        head = (
            f"POST {web.path} HTTP/1.1\r\nHost: {web.netloc}\r\nContent-Length: {len(body)}\r\n"
            "Content-Type: application/x-www-form-urlencoded\r\n\r\n"
        )
        return head.encode() + body

    async def read_response():
        head = await reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), head
        length = next(line for line in head.split(b"\r\n") if line.lower().startswith(b"content-length"))
        await reader.readexactly(int(length.split(b":")[1]))

    for name in ("alice", "bob"):
        writer.write(await update("REGISTER_USER", userName=name))
        await read_response()
    delivery_times, completion_times = [], []
    async with websockets.connect(profile.subscribe_url("SENT"), compression=None) as socket:
        await socket.send(subscription(profile, BOB))
        await socket.recv()
        for number in range(MESSAGES + WARM_UP):
            request = await update("SEND", sender=ALICE, receiver=BOB, text=f"message {number}")
            started_at = time.perf_counter()
            writer.write(request)
            notification = await socket.recv()
            delivery_times.append(time.perf_counter() - started_at)
            await read_response()
            completion_times.append(time.perf_counter() - started_at)
            (row,) = json.loads(notification)["notification"]["addedResults"]["results"]["bindings"]
            assert row["text"]["value"] == f"message {number}"
    writer.close()
    return delivery_times[WARM_UP:], completion_times[WARM_UP:]


@pytest.fixture(scope="module")
def table():
    results = BenchmarkTable(
        f"the chat, {MESSAGES:,} messages one after the other; ms from sending",
        *("clients", "store", "p50 until received", "p99", "p50 until all is done", "p99"),
    )
    yield results
    results.print()


@pytest.mark.parametrize("store", ["memory", "journal"])
@pytest.mark.parametrize("clients", [by_chat, by_sockets], ids=["chat", "sockets"])
async def test_reports_chat_message_latency_between_two_users(clients, store, table, tmp_path):
    data_options = ["--data", str(tmp_path / "data")] if store == "journal" else []
    broker = RunningBroker.start("--set", "log.level=WARNING", *data_options, memory=not data_options)
    try:
        delivery_times, completion_times = await clients(broker)
        if data_options:
            assert journal(broker)["last_sequence"] >= MESSAGES
        table.add(
            *(clients.__name__.removeprefix("by_"), store),
            *(quantile(times, share) * 1e3 for times in (delivery_times, completion_times) for share in (0.5, 0.99)),
        )
    finally:
        broker.stop()


async def median_latency_among(persons, subscriptions):
    """Return the median delivery latency with the given numbers of registered users and subscriptions."""
    broker = RunningBroker.start("--set", "log.level=WARNING")
    profile, users = chat_profile(broker), [NamedNode(f"{BOB.value}{number}") for number in range(persons)]
    try:
        with Sparql(broker.http) as sparql:
            triples = " ".join(f"{user} a s:Person ; s:name '{user.value}' ." for user in users)
            data = f"PREFIX s: <http://schema.org/> INSERT DATA {{ GRAPH <http://example.org/chat> {{ {triples} }} }}"
            assert sparql.post_update(data).is_success
        async with AsyncExitStack() as sockets:
            for first in range(0, subscriptions, 5000):
                socket = await sockets.enter_async_context(websockets.connect(broker.ws, compression=None))
                for user in users[first : min(first + 5000, subscriptions)]:
                    await socket.send(subscription(profile, user))
                    assert "notification" in json.loads(await socket.recv())
            delivery_times, _ = await by_sockets(broker)
    finally:
        broker.stop()
    return quantile(delivery_times, 0.5)


@pytest.mark.timeout(900)
async def test_reports_chat_message_latency_with_50000_subscribed_users():
    few, many = await median_latency_among(100, 0), await median_latency_among(50_000, 50_000)
    print(f"\n100 persons: {few * 1e3:.2f} ms; 50,000, all subscribed: {many * 1e3:.2f} ms; ratio {many / few:.2f}")
