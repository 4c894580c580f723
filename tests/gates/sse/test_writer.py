"""Server-sent events for clients that read slowly, on the broker's own port and under another ASGI server."""

from __future__ import annotations

import asyncio
import os
from contextlib import contextmanager
from types import SimpleNamespace
from urllib.parse import quote, urlsplit

import pytest
from support.events import EventStream
from support.loop_control import advance_loop_clock, run_ready_tasks
from support.mounted import mounted_broker
from support.outboxes import SPUID, step
from support.raw import RawHttpConnection
from support.sparql import Sparql
from support.subscriber import bag, fold
from support.waiting import wait_until

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import Failure
from triplewire.gates.sse.writer import DirectEventWriter, EventWriter
from triplewire.gates.subscribers.send_queue import BoundedSendQueue, SlowSubscriber

ALL = "SELECT ?o { <urn:s> <urn:p> ?o }"
UPDATES = 60  # together far more than the buffers of a connection hold


@pytest.fixture(params=["own port", "mounted"])
def start(request, broker_with, tmp_path):
    """A function that starts a broker with one limit changed, and yields a client."""

    @contextmanager
    def start_broker(limit, value):
        if request.param == "own port":
            with Sparql(broker_with(f"limits.{limit}={value}").http) as sparql:
                yield sparql
        else:
            environment = os.environ | {f"TRIPLEWIRE_LIMITS__{limit.upper()}": str(value)}
            with mounted_broker(tmp_path, environment=environment) as url, Sparql(url) as sparql:
                yield sparql

    return start_broker


def replace_value(sparql, number):
    text = f"{number} {'x' * 200_000}"
    sparql.update(f"DELETE WHERE {{ <urn:s> <urn:p> ?o }}; INSERT DATA {{ <urn:s> <urn:p> '{text}' }}")


@pytest.mark.slow
def test_client_that_falls_behind_gets_merged_events_in_order_and_then_single_ones(start):
    with start("send_queue_messages", 3) as sparql, EventStream(sparql.http, ALL) as stream:
        notifications = [stream.next_event().notification]
        for number in range(UPDATES):
            replace_value(sparql, number)
        results = bag(sparql.query(ALL).json())
        while fold(notifications) != results:
            notifications.append(stream.next_event().notification)
        assert len(notifications) < UPDATES
        sparql.update("DROP ALL")
        notifications.append(stream.next_event().notification)

    assert [notification["sequence"] for notification in notifications] == list(range(len(notifications)))
    assert not fold(notifications)


@pytest.mark.slow
def test_client_that_stops_reading_is_disconnected(start):
    with start("send_s", 0.5) as sparql, RawHttpConnection(str(sparql.http.base_url)) as stalled:
        address = urlsplit(str(sparql.http.base_url))
        path = f"{address.path.rstrip('/')}/subscribe?query={quote(ALL)}"
        stalled.send(f"GET {path} HTTP/1.1\r\nHost: {address.netloc}\r\nAccept: text/event-stream\r\n\r\n")
        sparql.wait_for_health(subscriptions=1)
        for number in range(UPDATES):
            replace_value(sparql, number)
        wait_until(lambda: sparql.health()["sockets"] == 0)


def test_later_events_over_http_1_0_are_not_chunked(sparql):
    sparql.update("DROP ALL")
    with RawHttpConnection(str(sparql.http.base_url)) as raw:
        raw.send(f"GET /subscribe?query={quote(ALL)} HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n")
        list(iter(raw.line, b"\n"))
        sparql.update("INSERT DATA { <urn:s> <urn:p> 1 }")
        assert [raw.line()[:3] for _ in range(3)] == [b"id:", b"dat", b"\n"]


class StalledConnection:
    """A connection whose buffer is full after one write, with a send queue and a token that expires in 5 s."""

    def __init__(self):
        self.is_writable = True
        self.drained = asyncio.Event()
        self.queue = BoundedSendQueue(LimitsConfig(send_s=100))
        writer = EventWriter(None, self.queue, SimpleNamespace(seconds_until_token_expiry=5))
        self.sending = asyncio.create_task(self.queue.run_send_loop(writer.send, DirectEventWriter(writer, self)))

    def write(self, _):
        self.is_writable = False

    async def drain(self):
        await self.drained.wait()


async def test_results_do_not_wait_in_the_buffer_beyond_the_token_expiry():
    connection = StalledConnection()
    await run_ready_tasks()
    connection.queue.put(step(1))
    await advance_loop_clock(6)
    assert isinstance(connection.sending.exception(), SlowSubscriber)


async def test_failure_waits_beyond_the_token_expiry_and_ends_the_stream():
    connection = StalledConnection()
    await run_ready_tasks()
    connection.queue.put(Failure("invalid_grant", 401, "the token has expired", spuid=SPUID))
    await advance_loop_clock(6)
    assert not connection.sending.done()
    connection.drained.set()
    await run_ready_tasks()
    assert connection.sending.result() is None
