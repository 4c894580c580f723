"""Readers that stall and wake again: what they missed is put together, nobody waits for them, and nothing is lost."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any, Self

import pytest
from stress.peers import (
    Publisher,
    Watched,
    close_all,
    fold,
    handshake,
    open_listeners,
    plug,
    subscribe_frame,
    until,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from support.running import RunningBroker

pytestmark = pytest.mark.slow

READERS, SENSORS = 15, 20
# 10 MB for each reader: more than the kernel and the outbox take.
UPDATES = 1200
VALUES = "SELECT ?s ?v { ?s <urn:v> ?v }"
TEXT = "x" * 4000


class Sleeper:
    """A WebSocket that subscribes and reads nothing until it is woken."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self.heard: list[dict[str, Any]] = []
        self._reading: asyncio.Task[None] | None = None

    @classmethod
    async def open(cls, url: str) -> Self:
        """Subscribe, and fall asleep at the first results."""
        plugged = plug(url, receive_buffer=16384)
        plugged.setblocking(False)
        reader, writer = await asyncio.open_connection(sock=plugged, limit=16384)
        writer.write(handshake(url))
        await reader.readuntil(b"\r\n\r\n")
        writer.write(subscribe_frame(VALUES))
        self = cls(reader, writer)
        self.heard.append(await self._frame())
        return self

    def wake(self) -> None:
        """Read on."""
        self._reading = asyncio.create_task(self._read())

    async def close(self) -> None:
        """Hang up."""
        if self._reading is not None:
            self._reading.cancel()
        self._writer.close()
        await asyncio.gather(self._writer.wait_closed(), return_exceptions=True)

    async def _read(self) -> None:
        while True:
            self.heard.append(await self._frame())

    async def _frame(self) -> dict[str, Any]:
        first, length = await self._reader.readexactly(2)
        assert first == 0x81  # nothing but texts: this broker sends no pings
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


async def test_stalled_readers_block_nobody_and_catch_up(start: Callable[..., RunningBroker]) -> None:
    """Others get each change meanwhile, memory is bounded, and a reader that resumes gets fewer, merged messages."""
    broker = start("limits.outbox_messages=100", "websocket.ping_interval_s=0", "limits.send_s=600")
    watched = Watched(broker)
    async with Publisher(broker) as publisher:
        others = await open_listeners(broker.ws, 3)
        for other in others:
            await other.subscribe(VALUES)
        sleepers = [await Sleeper.open(broker.ws) for _ in range(READERS)]
        before = watched.rss
        for number in range(UPDATES):
            await publisher.update(replace(number))
            if (number + 1) % SENSORS == 0:
                await asyncio.gather(*(other.hears(number + 2) for other in others))
                assert watched.rss - before < 100_000_000

        rows = await publisher.rows(VALUES)
        for sleeper in sleepers:
            sleeper.wake()
        await until(lambda: all(has_value(sleeper.heard[-1], UPDATES - 1) for sleeper in sleepers), 180)
        for client in (*sleepers, *others):
            assert list(fold(client.heard).values()) == [rows]
        counts = [len(sleeper.heard) for sleeper in sleepers]
        assert max(counts) < UPDATES
        await publisher.holds(subscriptions=READERS + 3, sockets=READERS + 3)

        await publisher.update(replace(0))  # now each change is a message again
        await until(lambda: [len(sleeper.heard) - 1 for sleeper in sleepers] == counts)
        await asyncio.gather(*(sleeper.close() for sleeper in sleepers))
        await close_all(others)
        await publisher.holds(subscriptions=0, sockets=0)
