"""Test helpers: a stream server in the test's event loop, and raw HTTP clients that see every byte."""

from __future__ import annotations

import asyncio
import functools
import json
import zlib
from contextlib import asynccontextmanager, suppress

import uvloop

from triplewire.broker.config import LimitsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.security.authority import AllowAllAuthority
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import CONSUMED_EVENT_SIZE_LIMITS, Item, encode_event
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.stream import open_stream


def item(event_id, body=b"<a> <b> <c> .", **fields):
    """Create an event as a publisher would send it."""
    return Item(str(event_id), "src-1", "text/turtle", body, **fields)


class Client:
    """A raw HTTP connection to the stream port."""

    def __init__(self, reader, writer):
        self.reader = reader
        self.writer = writer
        self.status = 0
        self.headers = {}
        self._zlib = None
        self._items = EventReader(CONSUMED_EVENT_SIZE_LIMITS)
        self._ready = []

    async def ask(self, method, path, *headers, body=b"", version="1.1"):
        """Send a request."""
        lines = [f"{method} {path} HTTP/{version}", "Host: localhost", *headers]
        if body:
            lines.append(f"Content-Length: {len(body)}")
        self.writer.write("\r\n".join([*lines, "", ""]).encode() + body)
        await self.writer.drain()

    async def head(self):
        """Read the response head and return its status. The headers are stored in `headers`, with lowercase names."""
        head = (await asyncio.wait_for(self.reader.readuntil(b"\r\n\r\n"), 30)).decode()
        first, *lines = head.split("\r\n")[:-2]
        self.status = int(first.split()[1])
        self.headers = {}
        for line in lines:
            name, _, value = line.partition(": ")
            assert name.lower() not in self.headers
            self.headers[name.lower()] = value
        if self.headers.get("content-encoding") == "deflate":
            self._zlib = zlib.decompressobj()
        return self.status

    async def body(self):
        """Read the body of a response that has a Content-Length."""
        return await asyncio.wait_for(self.reader.readexactly(int(self.headers["content-length"])), 30)

    async def chunk(self):
        """Read the next HTTP chunk without decompressing it. The last chunk is b""."""
        size = int(await asyncio.wait_for(self.reader.readline(), 30), 16)
        data = await asyncio.wait_for(self.reader.readexactly(size), 30)
        assert await self.reader.readexactly(2) == b"\r\n"
        return data

    async def text(self):
        """Read and decompress the next HTTP chunk."""
        data = await self.chunk()
        return self._zlib.decompress(data) if self._zlib else data

    async def items(self, count):
        """Read the next `count` events."""
        while len(self._ready) < count:
            self._ready += self._items.feed(await self.text())
        results, self._ready = self._ready[:count], self._ready[count:]
        return results

    async def ids(self, count):
        """Read the next `count` events and return their IDs."""
        return [each.event_id for each in await self.items(count)]

    def nothing_more(self):
        """Return whether all events received so far have been read."""
        return not self._ready

    async def error(self):
        """Read the response body as a JSON error object."""
        return json.loads(await self.body())

    async def close(self):
        """Close the connection."""
        self.writer.close()
        with suppress(OSError):
            await self.writer.wait_closed()


class Port:
    """A running stream server with one stream, and the clients to close after the test."""

    def __init__(self, server, stream, number):
        self.server = server
        self.stream = stream
        self.number = number
        self.clients = []

    async def connect(self):
        """Open a connection to the server."""
        client = Client(*await asyncio.open_connection("127.0.0.1", self.number))
        self.clients.append(client)
        return client

    async def follow(self, path="/events/stream", *headers, version="1.1"):
        """Connect a consumer and read its response head."""
        client = await self.connect()
        await client.ask("GET", path, *headers, version=version)
        assert await client.head() == 200
        if client.headers.get("content-encoding") == "deflate" and version == "1.1":
            assert await client.text() == b""  # the zlib header, in its own chunk
        return client

    async def request(self, method, path, *headers, body=b"", version="1.1"):
        """Send a request on a new connection, and return the client after reading the response head."""
        client = await self.connect()
        await client.ask(method, path, *headers, body=body, version=version)
        await client.head()
        return client

    async def post(self, items, path="/events/publish", media_type="application/ztreamy-event", *headers):
        """Publish events over HTTP and return the status."""
        body = items if isinstance(items, bytes) else b"".join(map(encode_event, items))
        client = await self.request("POST", path, f"Content-Type: {media_type}", *headers, body=body)
        await client.close()
        return client.status

    async def publish(self, *ids, body=b"<a> <b> <c> ."):
        """Publish events directly to the stream, without HTTP."""
        await self.stream.publish([item(each, body) for each in ids], "")


@asynccontextmanager
async def serving(stream=None, *, gate=None, limits=None, authority=None, **more):
    """Run a server with the stream `events`. The arguments are dictionaries of non-default settings."""
    loop = asyncio.get_running_loop()
    events = open_stream("events", StreamConfig(**(stream or {})), loop)
    server = StreamServer(
        {"events": events},
        authority or AllowAllAuthority(),
        LimitsConfig(**(limits or {})),
        StreamGateConfig(**({"port": 0} | (gate or {}))),
        **more,
    )
    port = Port(server, events, (await server.start())[0])
    try:
        yield port
    finally:
        for client in port.clients:
            await client.close()
        await server.close()
        events.close()


def on_uvloop(test):
    """Run an async test on uvloop, as the broker does, because flow control differs between event loops."""

    @functools.wraps(test)
    def run(*arguments, **named):
        uvloop.run(test(*arguments, **named))

    return run
