"""Subscribers that stop reading block no other client, and get coalesced notifications when they continue."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any, Self

import pytest
from stress.peers import (
    BrokerProcess,
    Publisher,
    close_all,
    connect_socket,
    fold,
    handshake,
    open_listeners,
    subscribe_frame,
)
from support.waiting import until

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.running import RunningBroker

pytestmark = pytest.mark.slow

READERS, SENSORS = 15, 20
# 10 MB per reader: more than the kernel buffers and the send queue hold.
UPDATES = 1200
VALUES = "SELECT ?s ?v { ?s <urn:v> ?v }"
TEXT = "x" * 4000


class StalledSubscriber:
    """WebSocket subscriber that reads nothing until `start_reading` is called."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self.notifications: list[dict[str, Any]] = []
        self._reading: asyncio.Task[None] | None = None

    @classmethod
    async def open_stream_for_node(cls, url: str) -> Self:
        """Subscribe, read the initial results, and stop reading."""
        sock = connect_socket(url, receive_buffer=16384)
        sock.setblocking(False)
        reader, writer = await asyncio.open_connection(sock=sock, limit=16384)
        writer.write(handshake(url))
        await reader.readuntil(b"\r\n\r\n")
        writer.write(subscribe_frame(VALUES))
        self = cls(reader, writer)
        self.notifications.append(await self._read_notification())
        return self

    def start_reading(self) -> None:
        """Resume reading."""
        self._reading = asyncio.create_task(self._read())

    async def close(self) -> None:
        if self._reading is not None:
            self._reading.cancel()
        self._writer.close()
        await asyncio.gather(self._writer.wait_closed(), return_exceptions=True)

    async def _read(self) -> None:
        while True:
            self.notifications.append(await self._read_notification())

    async def _read_notification(self) -> dict[str, Any]:
        first, length = await self._reader.readexactly(2)
        assert first == 0x81  # only text frames: pings are disabled
        if length > 125:
            length = int.from_bytes(await self._reader.readexactly(2 if length == 126 else 8))
        notification: dict[str, Any] = json.loads(await self._reader.readexactly(length))["notification"]
        return notification


def replace(number: int) -> str:
    """Build an update that gives one sensor a new value."""
    sensor = f"<urn:s{number % SENSORS}>"
    return (
        f"DELETE {{ {sensor} <urn:v> ?o }} INSERT {{ {sensor} <urn:v> '{number} {TEXT}' }} "
        f"WHERE {{ OPTIONAL {{ {sensor} <urn:v> ?o }} }}"
    )


def has_value(notification: dict[str, Any], number: int) -> bool:
    """Check whether the notification adds the value that `replace(number)` writes."""
    rows = notification["addedResults"]["results"]["bindings"]
    return any(row["v"]["value"].startswith(f"{number} ") for row in rows)


async def test_subscribers_that_stop_reading_block_no_other_client_and_catch_up_later(
    start: Callable[..., RunningBroker],
) -> None:
    broker = start("limits.send_queue_messages=100", "websocket.ping_interval_s=0", "limits.send_s=600")
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        others = await open_listeners(broker.ws, 3)
        for other in others:
            await other.subscribe(VALUES)
        stalled_clients = [await StalledSubscriber.open_stream_for_node(broker.ws) for _ in range(READERS)]
        before = broker_process.rss
        for number in range(UPDATES):
            await publisher.update(replace(number))
            if (number + 1) % SENSORS == 0:
                await asyncio.gather(*(other.wait_for_notifications(number + 2) for other in others))
                assert broker_process.rss - before < 100_000_000

        rows = await publisher.rows(VALUES)
        for stalled in stalled_clients:
            stalled.start_reading()
        await until(lambda: all(has_value(stalled.notifications[-1], UPDATES - 1) for stalled in stalled_clients), 180)
        for client in (*stalled_clients, *others):
            assert list(fold(client.notifications).values()) == [rows]
        counts = [len(stalled.notifications) for stalled in stalled_clients]
        assert max(counts) < UPDATES
        await publisher.wait_for_health(subscriptions=READERS + 3, sockets=READERS + 3)

        await publisher.update(replace(0))  # now each change is a message again
        await until(lambda: [len(stalled.notifications) - 1 for stalled in stalled_clients] == counts)
        await asyncio.gather(*(stalled.close() for stalled in stalled_clients))
        await close_all(others)
        await publisher.wait_for_health(subscriptions=0, sockets=0)
