"""Clients for load tests: many in one process, and raw sockets that misbehave on purpose."""

from __future__ import annotations

import asyncio
import json
import resource
import socket
import struct
import time
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import quote, urlsplit

import httpx
import psutil
from support.requirements import not_permitted
from support.waiting import until
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed
from websockets.frames import Opcode

if TYPE_CHECKING:
    from collections.abc import Iterable

    from support.running import RunningBroker

UPDATE = {"Content-Type": "application/sparql-update"}
TIMEOUT_S = 60.0


class PingCountingConnection(ClientConnection):
    """A connection that counts the broker's pings. The broker sends the next ping only after a pong."""

    pings = 0

    def process_event(self, event: Any) -> None:
        self.pings += getattr(event, "opcode", None) is Opcode.PING
        super().process_event(event)


class Listener:
    """WebSocket subscriber that records every message in order."""

    def __init__(self, connection: PingCountingConnection) -> None:
        self.connection = connection
        self.notifications: list[dict[str, Any]] = []  # notifications, as their inner objects
        self.errors: list[dict[str, Any]] = []
        self.unsubscribed: list[str] = []
        self.largest_message_size = 0
        self.closed_with: int | None = None
        self._reading = asyncio.create_task(self._read())

    @classmethod
    async def open(cls, url: str) -> Self:
        """Connect to the broker. The library responds to pings."""
        return cls(
            await connect(
                url,
                max_size=None,
                ping_interval=None,
                compression=None,
                open_timeout=60,
                proxy=None,
                create_connection=PingCountingConnection,
            )
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def send(self, sparql: str, alias: str | None = None) -> None:
        """Send a subscribe request without waiting for the response."""
        await self.connection.send(json.dumps({"subscribe": {"sparql": sparql, "alias": alias}}))

    async def subscribe(self, sparql: str, alias: str = "only") -> dict[str, Any]:
        """Subscribe and return the initial results."""
        start_index = len(self.notifications)
        await self.send(sparql, alias)
        await until(
            lambda: (
                any(self._is_first(notification, alias) for notification in self.notifications[start_index:])
                or self.errors
            )
        )
        assert not self.errors, self.errors
        return next(
            notification for notification in self.notifications[start_index:] if self._is_first(notification, alias)
        )

    @staticmethod
    def _is_first(notification: dict[str, Any], alias: str) -> bool:
        return notification["sequence"] == 0 and notification.get("alias") == alias

    async def unsubscribe(self, spuid: str) -> None:
        """Unsubscribe and wait for the confirmation."""
        await self.connection.send(json.dumps({"unsubscribe": {"spuid": spuid}}))
        await until(lambda: spuid in self.unsubscribed or self.errors)
        assert not self.errors, self.errors

    async def wait_for_notifications(self, count: int) -> None:
        """Wait for `count` notifications in total, and assert that there are no more."""
        start_index = len(self.errors)
        await until(lambda: len(self.notifications) >= count or len(self.errors) > start_index or self._reading.done())
        assert len(self.notifications) == count, (self.errors, self.closed_with)

    async def close(self) -> None:
        """Close the connection with a close handshake."""
        await self.connection.close()
        await self._reading

    async def _read(self) -> None:
        try:
            async for text in self.connection:
                self.largest_message_size = max(self.largest_message_size, len(text))
                message = json.loads(text)
                if "notification" in message:
                    self.notifications.append(message["notification"])
                elif "unsubscribed" in message:
                    self.unsubscribed.append(message["unsubscribed"]["spuid"])
                else:
                    self.errors.append(message)
        except ConnectionClosed:
            pass
        self.closed_with = self.connection.close_code


async def open_listeners(url: str, count: int) -> list[Listener]:
    """Connect `count` times, at most fifty at once."""
    semaphore = asyncio.Semaphore(50)

    async def open_listener() -> Listener:
        async with semaphore:
            return await Listener.open(url)

    return list(await asyncio.gather(*(open_listener() for _ in range(count))))


async def close_all(listeners: Iterable[Listener]) -> None:
    """Close the listeners concurrently."""
    await asyncio.gather(*(listener.close() for listener in listeners))


class Publisher:
    """HTTP client that sends updates and queries over keep-alive connections."""

    def __init__(self, broker: RunningBroker) -> None:
        limits = httpx.Limits(max_connections=50)
        self._client = httpx.AsyncClient(base_url=broker.http, limits=limits, timeout=TIMEOUT_S, trust_env=False)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._client.aclose()

    async def post(self, sparql: str) -> int:
        """Send an update and return the status code."""
        return (await self._client.post("/update", content=sparql, headers=UPDATE)).status_code

    async def update(self, sparql: str) -> None:
        """Send an update and assert that it succeeds."""
        response = await self._client.post("/update", content=sparql, headers=UPDATE)
        assert response.status_code == 200, response.text

    async def rows(self, sparql: str) -> Counter[str]:
        """Run a query and return the results as a bag of rows."""
        response = await self._client.get("/query", params={"query": sparql})
        assert response.status_code == 200, response.text
        return Counter(map(row_text, response.json()["results"]["bindings"]))

    async def health(self) -> dict[str, Any]:
        """Return the body of `/health`."""
        response = await self._client.get("/health")
        assert response.status_code == 200
        counters: dict[str, Any] = response.json()
        return counters

    async def wait_for_health(self, timeout_s: float = TIMEOUT_S, **expected: int) -> None:
        """Wait until the fields of `/health` have the expected values."""
        deadline = time.monotonic() + timeout_s
        while True:
            health = await self.health()
            if all(health[name] == value for name, value in expected.items()):
                return
            assert time.monotonic() < deadline, f"expected {expected}: {health}"
            await asyncio.sleep(0.05)


def row_text(row: dict[str, Any]) -> str:
    """Serialize a row so that it can be counted."""
    return json.dumps(row, sort_keys=True)


def fold(notifications: Iterable[dict[str, Any]]) -> dict[str, Counter[str]]:
    """Apply notifications and return the results by spuid.

    Assert that no sequence has a gap and no absent row is removed.
    """
    results_by_spuid: defaultdict[str, Counter[str]] = defaultdict(Counter)
    sequences: dict[str, int] = {}
    for notification in notifications:
        rows = results_by_spuid[notification["spuid"]]
        assert notification["sequence"] == sequences.get(notification["spuid"], -1) + 1
        sequences[notification["spuid"]] = notification["sequence"]
        for row in map(row_text, notification["removedResults"]["results"]["bindings"]):
            assert rows[row] > 0, f"{row} is removed and was not there"
            rows[row] -= 1
        rows.update(map(row_text, notification["addedResults"]["results"]["bindings"]))
    return {spuid: +rows for spuid, rows in results_by_spuid.items()}


# Raw TCP, for behavior that client libraries do not allow.


def raise_open_file_limit(descriptors: int) -> None:
    """Raise the limit of open files to `descriptors`, or skip the test if the system forbids that."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < descriptors:
        if hard != resource.RLIM_INFINITY and hard < descriptors:
            not_permitted(f"permission to open {descriptors} files")
        resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, hard))


def address(url: str) -> tuple[str, int]:
    """Return the host and port of a URL."""
    parts = urlsplit(url)
    assert parts.hostname is not None
    assert parts.port is not None
    return parts.hostname, parts.port


def handshake(url: str) -> bytes:
    """Build a WebSocket opening request without extensions."""
    parts = urlsplit(url)
    return (
        f"GET {parts.path} HTTP/1.1\r\nHost: {parts.netloc}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n"
    ).encode()


def text_frame(text: str) -> bytes:
    """Build a text frame with a mask of zero."""
    payload = text.encode()
    if len(payload) < 126:
        head = struct.pack("!BB", 0x81, 0x80 | len(payload))
    elif len(payload) < 65536:
        head = struct.pack("!BBH", 0x81, 0x80 | 126, len(payload))
    else:
        head = struct.pack("!BBQ", 0x81, 0x80 | 127, len(payload))
    return head + bytes(4) + payload


def subscribe_frame(sparql: str) -> bytes:
    """Build the frame of a subscribe request."""
    return text_frame(json.dumps({"subscribe": {"sparql": sparql}}))


def event_request(http: str, sparql: str) -> bytes:
    """Build the request for a subscription over server-sent events."""
    netloc = urlsplit(http).netloc
    path = f"/subscribe?query={quote(sparql)}"
    return f"GET {path} HTTP/1.1\r\nHost: {netloc}\r\nAccept: text/event-stream\r\n\r\n".encode()


def connect_socket(url: str, *, receive_buffer: int | None = None) -> socket.socket:
    """Connect a TCP socket. A small receive buffer makes it fill up quickly."""
    sock = socket.socket()
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if receive_buffer is not None:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
    sock.settimeout(TIMEOUT_S)
    sock.connect(address(url))
    return sock


def reset(sock: socket.socket) -> None:
    """Close a connection with RST, as after a crash or a gateway timeout."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


def read_until(sock: socket.socket, mark: bytes) -> bytes:
    """Read until `mark` has arrived, and return all bytes that were read."""
    data = b""
    while mark not in data:
        chunk = sock.recv(65536)
        assert chunk, data
        data += chunk
    return data


class BrokerProcess:
    """Memory and file descriptor usage of a broker process."""

    def __init__(self, broker: RunningBroker) -> None:
        self._process = psutil.Process(broker.process.pid)

    @property
    def rss(self) -> int:
        return int(self._process.memory_info().rss)

    @property
    def descriptors(self) -> int:
        """Number of open file descriptors, excluding the pipe to each reader process."""
        return int(self._process.num_fds()) - len(self._process.children())

    @property
    def waiting_to_close(self) -> int:
        """Number of connections in CLOSE_WAIT."""
        connections = self._process.net_connections(kind="tcp")
        return sum(connection.status == psutil.CONN_CLOSE_WAIT for connection in connections)

    async def wait_for_descriptors(self, descriptors: int, timeout_s: float = TIMEOUT_S) -> None:
        """Wait until at most `descriptors` file descriptors are open."""
        deadline = time.monotonic() + timeout_s
        while self.descriptors > descriptors:
            assert time.monotonic() < deadline, f"{self.descriptors} descriptors; there were {descriptors}"
            await asyncio.sleep(0.05)
