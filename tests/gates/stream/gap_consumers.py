"""A consumer of each kind that resumes as the manual says. Each records `(ID, body)` for an event, and GAP."""

from __future__ import annotations

import contextlib
import json
from urllib.parse import unquote, urlencode

import httpx
from support.streams import open_memory_stream, run_background_task
from support.waiting import until
from websockets.asyncio.client import connect

from triplewire.broker.config import PathsConfig
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.positions import HISTORY_GAP_EVENT_TYPE, POSITION_EVENT_TYPE
from triplewire.clients.streams import AsyncStreamConsumer
from triplewire.gates.stream.sources.relay import RemoteStreamSource

GAP = "gap"


class Consumer:
    """A consumer of the stream at `url`, which is connected only during `visit`."""

    def __init__(self, url, folder, http: httpx.AsyncClient, event_type=None):
        self.url, self.http, self.event_type = url, http, event_type
        self.parameters = {"event-type": event_type} if event_type else {}
        self.state = folder / f"{type(self).__name__}-{event_type}"
        self.position = None
        self.received = []
        self.is_connected = False

    def __repr__(self):
        return self.state.name

    @contextlib.asynccontextmanager
    async def visit(self):
        self.received = []
        self.is_connected = False
        async with run_background_task(self.read()) as task:
            await until(lambda: self.has_connected() or task.done())
            yield self.received

    def has_connected(self):
        return self.is_connected and self.position is not None

    def record(self, event):
        if event.get("Event-Type") in {HISTORY_GAP_EVENT_TYPE, GAP_EVENT_TYPE}:
            self.received.append(GAP)
        elif event.get("Event-Type") != POSITION_EVENT_TYPE:
            self.received.append((event["Event-Id"], event["Body"]))

    def build_query(self, more):
        return urlencode(self.parameters | more | ({"last-seen": self.position} if self.position else {}))


class PythonConsumer(Consumer):
    """A program that is started for each visit, and has a state file."""

    consumer = None

    def has_connected(self):
        return self.consumer is not None and self.consumer.is_connected

    async def read(self):
        url = f"{self.url}?{urlencode(self.parameters)}"
        self.consumer = AsyncStreamConsumer(url, state=self.state, on_gap=lambda _: self.received.append(GAP))
        async with self.consumer, contextlib.aclosing(self.consumer.batches()) as batches:
            async for batch in batches:
                self.received += [(event.event_id, event.body.decode()) for event in batch]


class EventSource(Consumer):
    async def read(self):
        headers = {"Accept": "text/event-stream"} | ({"Last-Event-ID": self.position} if self.position else {})
        parameters = self.parameters | {"gap-event": 1, "past-events-limit": 0}
        async with self.http.stream("GET", f"{self.url}/stream", params=parameters, headers=headers) as response:
            self.is_connected = True
            async for line in response.aiter_lines():
                name, _, value = line.partition(": ")
                if name == "id":
                    self.position = value
                elif name == "data":
                    self.record(json.loads(value))


class WebSocket(Consumer):
    async def read(self):
        query = self.build_query({"gap-event": 1, "positions": 1})
        async with connect(f"ws{self.url.removeprefix('http')}/stream?{query}", proxy=None) as websocket:
            self.is_connected = True
            async for message in websocket:
                for event in map(json.loads, message.splitlines()):
                    self.position = event["Event-Id"]
                    self.record(event)


class LongPoller(Consumer):
    async def read(self):
        while True:
            query = self.build_query({"non-blocking": int(not self.is_connected)})
            response = await self.http.get(f"{self.url}/long-polling?{query}", headers={"Accept": "application/json"})
            if "triplewire-gap" in response.headers:
                self.received.append(GAP)
            for event in response.json():
                self.record(event)
            self.position = unquote(response.headers["triplewire-position"])
            self.is_connected = True


class Mirror(Consumer):
    """A mirror whose source runs only during a visit."""

    stream = None

    def has_connected(self):
        return self.count_consumers() > 0 and self.state.exists()

    async def read(self):
        if self.stream is None:
            self.stream = open_memory_stream(kind="relay", url=self.url, history_items=3)
            self.stream.add_event_listener(self._record_batch)
            self.source = RemoteStreamSource(self.stream, PathsConfig(), self.state)
        await self.source.run()

    def _record_batch(self, batch):
        for entry in batch.entries:
            self.record({**dict(entry.event.lines()), "Body": entry.event.body.decode()})
