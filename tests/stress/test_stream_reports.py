"""Regression tests for failures that users have reported of other streaming servers. Docstrings cite the reports.

The tests are shortened to seconds. TRIPLEWIRE_REPORTS multiplies durations and counts; 15 is about the
reported scale.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
import time
import zlib
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Any, Self

import httpx
import pytest
from stress.peers import (
    BrokerProcess,
    address,
    connect_socket,
    handshake,
    raise_open_file_limit,
    read_until,
    reset,
)
from support.waiting import until
from websockets.asyncio.client import connect

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import CONSUMED_EVENT_SIZE_LIMITS, Item, encode_event

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from support.running import RunningBroker

pytestmark = pytest.mark.slow

SCALE = float(os.environ.get("TRIPLEWIRE_REPORTS", "1"))
MIB = 1 << 20
EVENT_HEADERS = {"Content-Type": "application/ztreamy-event"}


def make_event(name: object, size: int = 0) -> Item:
    """Build an item whose body has `size` bytes of padding."""
    return Item(str(name), "here", "text/plain", b"body " + b"x" * size)


class Publisher:
    """HTTP client that publishes events and reads `/health`."""

    def __init__(self, broker: RunningBroker) -> None:
        self.url = f"{broker.streams}/events"
        self._health = f"{broker.http}/health"
        self._client = httpx.AsyncClient(trust_env=False)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._client.aclose()

    async def post(self, *items: Item) -> int:
        """Publish events and return the status code."""
        body = b"".join(map(encode_event, items))
        return (await self._client.post(f"{self.url}/publish", content=body, headers=EVENT_HEADERS)).status_code

    async def publish(self, *items: Item) -> None:
        """Publish events and assert that the broker accepts them."""
        assert await self.post(*items) == 200

    async def open_connections(self) -> None:
        """Open the keep-alive connections, so that later descriptor counts include them."""
        await self.publish(make_event("warm"))
        await self.health()

    async def health(self) -> dict[str, Any]:
        """Return the body of `/health`."""
        response = await self._client.get(self._health)
        assert response.status_code == 200
        body: dict[str, Any] = response.json()
        return body

    async def wait_for_consumers(self, count: int, timeout_s: float = 60.0) -> None:
        """Wait until the stream has exactly `count` consumers."""
        deadline = time.monotonic() + timeout_s
        while (connected := (await self.health())["streams"]["consumers"]) != count:
            assert time.monotonic() < deadline, f"{connected} consumers instead of {count}"
            await asyncio.sleep(0.05)


class RecordingConsumer:
    """A consumer that reads all the time, and records the ids of the items."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, deflate: bool) -> None:
        self.ids: list[str] = []
        self.pings = 0
        self.ended = False
        self._reader, self._writer = reader, writer
        self._inflating = zlib.decompressobj() if deflate else None
        self._task = asyncio.create_task(self._read())

    @classmethod
    async def follow(cls, url: str, query: str = "") -> Self:
        """Connect to a stream. A URL that ends with /compressed is inflated chunk by chunk."""
        reader, writer = await asyncio.open_connection(*address(url))
        path = url.partition("//")[2].partition("/")[2]
        writer.write(f"GET /{path}{query} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
        return cls(reader, writer, deflate=path.endswith("compressed"))

    async def close(self) -> None:
        self._task.cancel()
        self._writer.close()
        await asyncio.gather(self._task, self._writer.wait_closed(), return_exceptions=True)

    async def _read(self) -> None:
        items = EventReader(CONSUMED_EVENT_SIZE_LIMITS)
        while size := int(await self._reader.readline() or b"0", 16):
            data = (await self._reader.readexactly(size + 2))[:-2]
            for each in items.feed(self._inflating.decompress(data) if self._inflating else data):
                if each.command is None:
                    self.ids.append(each.event_id)
                else:
                    self.pings += 1
        self.ended = True


@asynccontextmanager
async def open_consumers(url: str, *paths: str) -> AsyncIterator[list[RecordingConsumer]]:
    """Keep a consumer connected to each path during the block."""
    connected = [await RecordingConsumer.follow(f"{url}/{path}") for path in paths]
    try:
        yield connected
    finally:
        await asyncio.gather(*(each.close() for each in connected))


async def test_stalled_consumers_use_bounded_memory(start: Callable[..., RunningBroker]) -> None:
    """opencode#31923, starlette#1012, centrifuge#255, ws#1620: buffers grew to gigabytes and blocked other clients.

    Each consumer is sent more than the kernel buffers, so only `stream.unread_bytes` bounds the memory.
    """
    broker = start("stream.unread_bytes=65536", "streams.events.history_bytes=4194304")
    count = 40
    raise_open_file_limit(1000)
    async with (
        Publisher(broker) as publisher,
        open_consumers(publisher.url, *["stream", "compressed"] * 10) as good,
    ):
        stalled = [connect_socket(broker.streams, receive_buffer=16384) for _ in range(count)]
        for sock in stalled:
            sock.sendall(b"GET /events/stream HTTP/1.1\r\nHost: x\r\n\r\n")
        await publisher.wait_for_consumers(count + len(good))
        await publisher.publish(make_event("first", 32 * 1024))
        before, sent = BrokerProcess(broker).rss, 1
        while sent * 32 * 1024 <= 12 * MIB * SCALE:
            await publisher.publish(*(make_event(sent + offset, 32 * 1024) for offset in range(5)))
            sent += 5
            await until(lambda sent=sent: all(len(each.ids) == sent for each in good))
        # The history, 64 KiB per stalled consumer, and allocator overhead. Without a bound it is over 300 MiB.
        grown = BrokerProcess(broker).rss - before
        for sock in stalled:
            sock.close()
        assert grown < 4 * MIB + count * 2 * 65536 + 40 * MIB
        await publisher.wait_for_consumers(len(good))


async def test_clients_that_disconnect_before_the_response_leak_no_consumers_or_descriptors(
    start: Callable[..., RunningBroker],
) -> None:
    """fastapi#1342, starlette#1775, OSMO PR#1317, stemdeck#513: connections that were reset early were never freed."""
    broker = start("stream.header_timeout_s=1")
    url = f"{broker.streams}/events/stream"
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        await publisher.open_connections()
        before = broker_process.descriptors
        plain = b"GET /events/compressed?last-seen=x HTTP/1.1\r\nHost: x\r\n\r\n"
        for number in range(int(1500 * SCALE)):
            sock = connect_socket(url)
            sock.sendall((plain, handshake(url), plain[:20])[number % 3])
            reset(sock)
            if number % 200 == 0:
                await publisher.publish(make_event(number))
        half = [connect_socket(url) for _ in range(50)]
        for sock in half:
            sock.sendall(plain[:20])
        await publisher.wait_for_consumers(0)
        await broker_process.wait_for_descriptors(before)
        for sock in half:
            sock.close()
        async with open_consumers(publisher.url, "stream") as (consumer,):
            await publisher.publish(make_event("after"))
            await until(lambda: consumer.ids == ["after"])


async def test_pings_leak_no_memory(start: Callable[..., RunningBroker]) -> None:
    """nchan#181, #675: each ping to each subscriber leaked memory."""
    broker = start("stream.heartbeat_s=0.05")
    count = 300
    raise_open_file_limit(2 * count + 200)
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher, AsyncExitStack() as stack:
        url = publisher.url.replace("http", "ws")
        paths = ["stream", "compressed", "priority"]
        first, *_ = await stack.enter_async_context(
            open_consumers(publisher.url, *(paths[number % 3] for number in range(count - 50)))
        )
        for _ in range(50):
            await stack.enter_async_context(connect(f"{url}/stream", compression=None, proxy=None))
        await publisher.wait_for_consumers(count)
        warm = first.pings + 40  # the state of each consumer is allocated by then
        await until(lambda: first.pings >= warm)
        before = broker_process.rss
        await until(lambda: first.pings >= warm + 80 * SCALE, 60 * SCALE)
        assert broker_process.rss - before < 2 * MIB  # 80 pings to 300 consumers: detects 88 bytes per ping
        await publisher.wait_for_consumers(count)


async def test_publishing_without_consumers_uses_bounded_memory(start: Callable[..., RunningBroker]) -> None:
    """nchan#623, #529: messages without subscribers piled up."""
    broker = start("streams.events.history_items=1000")
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        levels = []
        for round_ in range(int(100 * SCALE)):
            await publisher.publish(*(make_event(f"{round_}-{number}", 200) for number in range(1000)))
            levels.append(broker_process.rss)
        assert (await publisher.health())["streams"]["kept"] == 1000
        assert (await publisher.health())["streams"]["taken"] == len(levels) * 1000
        # 80,000 items of 300 bytes would be 24 MB
        assert levels[-1] - levels[len(levels) // 5] < 8 * MIB


async def test_no_event_is_lost_after_the_consumer_and_body_size_limits_were_hit(
    start: Callable[..., RunningBroker],
) -> None:
    """nchan#364: messages were lost for minutes after the memory limit was reached."""
    broker = start("stream.consumers=30", "stream.body_bytes=100000", "streams.events.history_bytes=1000000")
    async with Publisher(broker) as publisher:
        async with open_consumers(publisher.url, *["stream"] * 30) as connected:
            refused = []
            for _ in range(20):
                sock = connect_socket(broker.streams)
                sock.sendall(b"GET /events/stream HTTP/1.1\r\nHost: x\r\n\r\n")
                refused.append(read_until(sock, b"\r\n\r\n"))
                sock.close()
                assert await publisher.post(make_event("large", 200_000)) == 413
            assert all(head.startswith(b"HTTP/1.1 503 ") and b"\r\nRetry-After: " in head for head in refused)
            await publisher.publish(make_event("through"))
            await until(lambda: all(each.ids == ["through"] for each in connected))
        await publisher.wait_for_consumers(0)
        async with open_consumers(publisher.url, *["stream", "compressed"] * 15) as reconnected:
            for number in range(50):
                await publisher.publish(make_event(number, 50_000))
            expected = [str(number) for number in range(50)]
            await until(lambda: all(each.ids == expected for each in reconnected))


async def test_events_keep_arriving_and_health_stays_ok_under_heavy_publishing(
    start: Callable[..., RunningBroker],
) -> None:
    """mercure#758: /health returned 200 while publishing hung."""
    broker = start()
    async with Publisher(broker) as publisher, Publisher(broker) as other, AsyncExitStack() as stack:
        await stack.enter_async_context(open_consumers(publisher.url, *["stream", "compressed", "priority"] * 20))
        (probe,) = await stack.enter_async_context(open_consumers(publisher.url, "stream?source=probe"))
        loading = True

        async def load() -> None:
            number = 0
            while loading:
                await other.publish(*(make_event(f"load-{number + offset}", 500) for offset in range(10)))
                number += 10

        task = asyncio.create_task(load())
        probes = int(20 * SCALE)
        for number in range(probes):
            await publisher.publish(Item(f"probe-{number}", "probe", "text/plain", b"body"))
            await until(lambda number=number: len(probe.ids) == number + 1)
            assert (await publisher.health())["status"] == "ok"
            await asyncio.sleep(0.05)
        loading = False
        await task
        assert probe.ids == [f"probe-{number}" for number in range(probes)]


async def test_idle_consumers_stay_connected_beyond_all_timeouts_and_get_the_next_event(
    start: Callable[..., RunningBroker],
) -> None:
    """mercure#464, #526, uvicorn#1609, websockets#823: idle streams were closed after 40 s or 10 min."""
    broker = start(
        "stream.keep_alive_s=3", "stream.header_timeout_s=3", "stream.body_timeout_s=3", "stream.heartbeat_s=3.5",
        "limits.send_s=3",
    )  # fmt: skip
    async with (
        Publisher(broker) as publisher,
        open_consumers(publisher.url, "stream", "compressed", "priority") as connected,
        connect(f"{publisher.url.replace('http', 'ws')}/stream", proxy=None) as socket,
        httpx.AsyncClient(timeout=None, trust_env=False) as client,
    ):
        poll = asyncio.create_task(client.get(f"{publisher.url}/long-polling"))
        await publisher.wait_for_consumers(4)
        await asyncio.sleep(4.5 * SCALE)
        assert not any(each.ended for each in connected)
        await publisher.publish(make_event("next"))
        await until(lambda: all(each.ids == ["next"] for each in connected))
        assert json.loads(await asyncio.wait_for(socket.recv(), 30))["Event-Id"] == "next"
        assert b"Event-Id: next" in (await asyncio.wait_for(poll, 30)).content


CONSUMER_PROGRAM = """
import contextlib, socket, sys
plugged = socket.create_connection((sys.argv[1], int(sys.argv[2])))
plugged.sendall(b"GET /events/stream HTTP/1.1\\r\\nHost: x\\r\\n\\r\\n")
print(len(plugged.recv(1000)), flush=True)
with contextlib.suppress(OSError):
    while plugged.recv(65536):
        pass
"""


async def test_suspended_consumer_process_is_disconnected_after_the_send_timeout(
    start: Callable[..., RunningBroker],
) -> None:
    """pipecat#5789: a stopped peer process went unnoticed.

    The peer's kernel still acknowledges packets, so only `limits.send_s` detects that it reads nothing.
    """
    broker = start("limits.send_s=2", "stream.unread_bytes=65536")
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        await publisher.open_connections()
        before = broker_process.descriptors
        client = subprocess.Popen(  # noqa: ASYNC220 - the program starts immediately
            [sys.executable, "-c", CONSUMER_PROGRAM, *map(str, address(broker.streams))],
            stdout=subprocess.PIPE,
        )
        try:
            assert client.stdout is not None
            assert client.stdout.readline()
            await publisher.wait_for_consumers(1)
            client.send_signal(signal.SIGSTOP)
            for number in range(40):
                await publisher.publish(make_event(number, 500_000))
            await publisher.wait_for_consumers(0)
            await broker_process.wait_for_descriptors(before)
        finally:
            client.send_signal(signal.SIGCONT)
            client.wait(30)
            client.stdout.close()


async def test_silent_and_half_closed_connections_leak_no_descriptors(
    start: Callable[..., RunningBroker],
) -> None:
    """uvicorn#1192, socketio#83, faye-websocket-node#19: such connections stayed open until EMFILE."""
    broker = start("stream.header_timeout_s=2")
    count = 3000
    raise_open_file_limit(count + 500)
    broker_process = BrokerProcess(broker)
    async with Publisher(broker) as publisher:
        await publisher.open_connections()
        before = broker_process.descriptors
        with ExitStack() as sockets:
            silent = []
            for number in range(count):
                sock = sockets.enter_context(connect_socket(broker.streams))
                if number % 3 == 0:
                    sock.close()  # stays in CLOSE_WAIT unless the broker reads
                else:
                    silent.append(sock)
            await publisher.publish(make_event("meanwhile"))
            for sock in silent:
                while sock.recv(4096):  # until the broker closes the connection
                    pass
            await broker_process.wait_for_descriptors(before)
            assert broker_process.waiting_to_close == 0


async def test_compression_does_not_delay_events(start: Callable[..., RunningBroker]) -> None:
    """jersey#3309, jetty#4317, starlette PR#2753, actix#3032: the compressor held events until its buffer was full."""
    window = ("streams.events.window_s=0.2", "streams.events.max_window_s=0.2")
    for settings, count in (((), 30), (window, 5)):
        broker = start("stream.heartbeat_s=600", *settings)  # no ping pushes an item out of the compressor
        async with Publisher(broker) as publisher, open_consumers(publisher.url, "compressed") as (reader,):
            for number in range(count):
                await publisher.publish(make_event(number))
                await until(lambda: len(reader.ids) == number + 1)  # noqa: B023 - waited for here


async def test_consumer_resumes_after_a_known_event_id_and_gets_all_history_for_an_unknown_one(
    start: Callable[..., RunningBroker],
) -> None:
    """mercure#354, #586, centrifugo#165, #798: resuming from an expired ID started at the wrong event."""
    broker = start("streams.events.history_items=10")
    async with Publisher(broker) as publisher:
        await publisher.publish(*(make_event(number) for number in range(30)))
        for last_seen, first in (("25", 26), ("19", 20), ("5", 20), ("29", 30), ("never", 20)):
            reader = await RecordingConsumer.follow(f"{publisher.url}/stream", f"?last-seen={last_seen}")
            expected = [str(number) for number in range(first, 30)]
            await until(lambda: len(reader.ids) >= len(expected))  # noqa: B023
            marker = f"behind {last_seen}"
            await publisher.publish(make_event(marker))
            await until(lambda: reader.ids[-1:] == [marker])  # noqa: B023
            replayed = [name for name in reader.ids if not name.startswith("behind")]
            # each marker has pushed the oldest out of the history
            assert replayed == [name for name in expected if name in replayed]
            assert replayed[-1:] == expected[-1:]
            assert len(reader.ids) == len(set(reader.ids))
            await reader.close()
