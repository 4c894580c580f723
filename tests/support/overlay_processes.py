"""Nodes, relays and consumers spread over several processes, for overlays that are too large for one event loop.

`OverlayHost` is the content of one process, and `HostProcesses` controls several of them through pipes. Times come from
`time.perf_counter`, which is the same clock in all processes of a machine.
"""

from __future__ import annotations

import asyncio
import multiprocessing
import random
import socket
import struct
import time
import traceback
from contextlib import AsyncExitStack
from dataclasses import asdict
from functools import partial
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import urlsplit

import httpx

from support.aws_delays import REGIONS
from support.overlay import STREAM, ImpairedLink, NetworkImpairment, RecordingSink, neighbors_of
from support.waiting import TIMEOUT_S, until
from triplewire.broker.config import Config, StreamConfig, StreamGateConfig
from triplewire.broker.config.overlay import RelayConfig
from triplewire.broker.server import relay as relaying
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import CONSUMED_EVENT_SIZE_LIMITS, Item, encode_event
from triplewire.gates.relay.node.node import RelayNode

if TYPE_CHECKING:
    from collections.abc import Mapping
    from multiprocessing.connection import Connection

# The event size and rate of Helsinki's public transport feed.
EVENT_BYTES = 308
EVENTS_PER_S = 653
_STEP_S = 0.002  # between the bursts of a steady flow
_CONNECT_BATCH_SIZE = 100  # consumers that connect at the same time
_BYTES_SENT_FORMAT = struct.Struct("@Q")
_BYTES_SENT_OFFSET = 200  # tcpi_bytes_sent in Linux' struct tcp_info


def make_event(source: str, number: int, size: int = EVENT_BYTES) -> Item:
    """Return an event with the given number that is `size` bytes long on the wire."""
    head = Item(f"{source}-{number:07d}", source, "text/turtle", b"", timestamp="2026-01-01T00:00:00.000Z")
    body = b"<a> <b> <c> .\n" * (size // 14)
    event = Item(
        head.event_id,
        source,
        head.syntax,
        body[: size - len(encode_event(head)) - (2 if size < 1000 else 3)],
        timestamp=head.timestamp,
    )
    assert len(encode_event(event)) == size
    return event


class RawConsumer(asyncio.Protocol):
    """A consumer that reads a stream over HTTP/1.0, without chunking. `ids` lists the received events."""

    def __init__(self, path: str) -> None:
        self.ids: list[str] = []
        self.size = 0
        self.ended = False
        self.transport: asyncio.Transport | None = None
        self._path = path
        self._head: bytes | None = b""
        self._reader = EventReader(CONSUMED_EVENT_SIZE_LIMITS)

    @property
    def follows(self) -> bool:
        """Whether the response headers have arrived."""
        return self._head is None

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        transport.write(f"GET {self._path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())

    def data_received(self, data: bytes) -> None:
        if self._head is not None:
            head, found, data = (self._head + data).partition(b"\r\n\r\n")
            if not found:
                self._head = head
                return
            assert head.startswith((b"HTTP/1.0 200", b"HTTP/1.1 200")), head
            self._head = None
        self.size += len(data)
        self.ids += (each.event_id for each in self._reader.feed(data) if each.source_id != "ztreamy-command")

    def connection_lost(self, _exc: Exception | None) -> None:
        self.ended = True


class OverlayHost:
    """The bare nodes, complete relays and consumers of one process, each by name."""

    def __init__(self) -> None:
        self.nodes: dict[str, RelayNode] = {}
        self.sinks: dict[str, RecordingSink] = {}
        self.networks: dict[str, NetworkImpairment] = {}
        self.relays: dict[str, tuple[str, str]] = {}  # URLs of the stream and of the link port's pages
        self.consumers: dict[str, list[RawConsumer]] = {}
        self._numbers: dict[str, int] = {}
        self._stack = AsyncExitStack()
        self._http: httpx.AsyncClient | None = None

    async def __aenter__(self) -> Self:
        self._http = await self._stack.enter_async_context(httpx.AsyncClient(timeout=TIMEOUT_S))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.leave()
        await asyncio.gather(*(node.close() for node in self.nodes.values()))
        await self._stack.aclose()

    async def add(
        self, tracker: str, name: str, regions: Mapping[str, int], *, delayed: bool = False, **settings: Any
    ) -> None:
        """Start a node with one consumer. `regions` must list all nodes that will ever join."""
        region_index = regions[name]
        network = NetworkImpairment(region_index, dict(regions), delayed=delayed, rng=random.Random(name))
        relay = {"trackers": (tracker,), "node": name, "port": 0, "region": REGIONS[region_index], **settings}
        node, sink = (
            RelayNode(RelayConfig(**relay), create_link=partial(ImpairedLink, network)),
            RecordingSink(),
        )
        node.add_stream(STREAM, sink)
        await node.start("http://127.0.0.1:1")
        node.set_consumer_count(STREAM, 1)
        self.nodes[name], self.sinks[name], self.networks[name] = node, sink, network

    async def add_relay(self, tracker: str, name: str, **settings: Any) -> None:
        """Start a complete relay, as `triplewire relay` does."""
        relay = RelayConfig(trackers=(tracker,), node=name, port=0, **settings)
        config = Config(relay=relay, streams={STREAM: StreamConfig(overlay=True)}, stream=StreamGateConfig(port=0))
        places = (await self._stack.enter_async_context(relaying.serve_relay(config))).addresses
        pages = "http" + places.links.removeprefix("ws").removesuffix("/links")
        self.relays[name] = (f"http://{places.stream}/{STREAM}", pages)

    async def streams(self) -> dict[str, str]:
        """Return the stream URL of each relay."""
        return {name: stream for name, (stream, _) in self.relays.items()}

    async def neighbours(self) -> dict[str, list[str]]:
        """Return each node's neighbors in the stream."""
        return {name: sorted(neighbors_of(node)) for name, node in self.nodes.items()}

    async def ready(self, *names: str) -> None:
        """Wait until the named nodes may publish."""
        for name in names:
            await self.nodes[name].wait_until_allowed_to_publish(STREAM)

    def _next_event(self, name: str, size: int = EVENT_BYTES) -> Item:
        number = self._numbers[name] = self._numbers.get(name, 0) + 1
        return make_event(name, number, size)

    async def publish(self, name: str, size: int = EVENT_BYTES) -> tuple[str, float]:
        """Publish one event at a node, and return its ID and the time of publishing."""
        created = self._next_event(name, size)
        at = time.perf_counter()
        await self.nodes[name].publish_events(STREAM, [created])
        return created.event_id, at

    async def flow(self, name: str, per_s: float, seconds: float) -> dict[str, float]:
        """Publish `per_s` single events a second at a node, and return the time of each by ID."""
        node, published, publishing = self.nodes[name], {}, set()
        started_at = time.perf_counter()
        while (elapsed_s := time.perf_counter() - started_at) < seconds:
            while len(published) < elapsed_s * per_s:
                created = self._next_event(name)
                published[created.event_id] = time.perf_counter()
                task = asyncio.create_task(node.publish_events(STREAM, [created]))
                publishing.add(task)
                task.add_done_callback(publishing.discard)
            await asyncio.sleep(_STEP_S)
        await asyncio.gather(*publishing)
        return published

    async def post(self, name: str, count: int, pause_s: float = 0.0) -> list[str]:
        """Post `count` events to a relay's stream port, one after the other, and return their IDs."""
        assert self._http is not None
        posted = []
        for _ in range(count):
            created = self._next_event(name)
            response = await self._http.post(
                f"{self.relays[name][0]}/publish",
                content=encode_event(created),
                headers={"Content-Type": "application/ztreamy-event"},
            )
            assert response.status_code == 200, response.text
            posted.append(created.event_id)
            await asyncio.sleep(pause_s)
        return posted

    async def received(self) -> dict[str, list[str]]:
        """Return the IDs of each node's received events, in order."""
        assert not any(sink.gaps for sink in self.sinks.values())
        return {name: sink.ids for name, sink in self.sinks.items()}

    async def counts(self) -> dict[str, int]:
        """Return each node's number of received events."""
        return {name: len(sink.ids) for name, sink in self.sinks.items()}

    async def times(self, *ids: str) -> dict[str, dict[str, float]]:
        """Return when each of the given events arrived, by node."""
        return {
            name: {each: sink.times[each] for each in ids if each in sink.times} for name, sink in self.sinks.items()
        }

    async def silence(self, name: str, *peers: str) -> None:
        """Drop all batches that the node sends to `peers`."""
        self.networks[name].silent = set(peers)

    async def counted(self) -> dict[str, dict[str, int]]:
        """Return each node's counters."""
        return {name: asdict(node.counters) for name, node in self.nodes.items()}

    async def figures(self) -> dict[str, dict[str, float]]:
        """Return the values of each relay's `/metrics`."""
        return {name: await self._fetch_metrics(pages) for name, (_, pages) in self.relays.items()}

    async def _fetch_metrics(self, pages: str) -> dict[str, float]:
        assert self._http is not None
        page = await self._http.get(f"{pages}/metrics")
        assert page.status_code == 200, page.text
        lines = [line.split(" ") for line in page.text.splitlines() if not line.startswith("#")]
        prefix = "triplewire_relay_"
        return {
            name.removeprefix(prefix): float(value)
            for name, value in lines
            if name.startswith(prefix) and "{" not in name
        }

    async def sent_bytes(self, name: str) -> int:
        """Return the bytes that a node's links have sent, including pings and framing, as counted by the kernel."""
        total = 0
        for link in self.nodes[name]._link_manager:
            sock = link._connection.transport.get_extra_info("socket")
            tcp_info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
            total += _BYTES_SENT_FORMAT.unpack_from(tcp_info, _BYTES_SENT_OFFSET)[0]
        return total

    async def cpu_s(self) -> float:
        """Return the processor time of this process."""
        return time.process_time()

    async def consume(self, name: str, url: str, count: int) -> None:
        """Connect `count` consumers to the named relay, which may run in another process."""
        address = urlsplit(url)
        loop = asyncio.get_running_loop()
        consumers = self.consumers.setdefault(name, [])
        for first in range(0, count, _CONNECT_BATCH_SIZE):
            created = [
                loop.create_connection(
                    lambda: RawConsumer(f"{address.path}/stream"), str(address.hostname), address.port
                )
                for _ in range(min(_CONNECT_BATCH_SIZE, count - first))
            ]
            consumers += [protocol for _, protocol in await asyncio.gather(*created)]
        await until(lambda: all(each.follows for each in consumers))

    async def consumed(self) -> dict[str, list[tuple[int, int]]]:
        """Return each consumer's numbers of events and of distinct events, by relay. All must still be connected."""
        assert not any(each.ended for consumers in self.consumers.values() for each in consumers)
        return {
            name: [(len(each.ids), len(set(each.ids))) for each in consumers]
            for name, consumers in self.consumers.items()
        }

    async def leave(self) -> None:
        """Disconnect all consumers."""
        for consumers in self.consumers.values():
            for each in consumers:
                if each.transport is not None:
                    each.transport.abort()
        self.consumers.clear()
        await asyncio.sleep(0)


class HostProcesses:
    """Processes that each run an `OverlayHost`, whose methods are called by name. `with` ends the processes."""

    def __init__(self, count: int) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipes: list[Connection] = []
        self._processes = []
        for _ in range(count):
            here, there = context.Pipe()
            process = context.Process(target=_run_host, args=(there,))
            process.start()
            there.close()
            self._pipes.append(here)
            self._processes.append(process)

    def __len__(self) -> int:
        return len(self._pipes)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for pipe in self._pipes:
            pipe.close()  # This tells the process to exit.
        for process in self._processes:
            process.join(30)
            if process.is_alive():
                process.kill()
                process.join()

    def begin(self, host: int, method: str, *arguments: Any, **options: Any) -> None:
        """Start a call in one process. Its result must be fetched with `end` before the next call."""
        self._pipes[host].send((method, arguments, options))

    def end(self, host: int) -> Any:
        """Return the result of the call in one process."""
        succeeded, result = self._pipes[host].recv()
        assert succeeded, result
        return result

    def ask(self, host: int, method: str, *arguments: Any, **options: Any) -> Any:
        """Call a method in one process, and return its result."""
        self.begin(host, method, *arguments, **options)
        return self.end(host)

    def all(self, method: str, *arguments: Any, **options: Any) -> list[Any]:
        """Call a method in all processes concurrently, and return the results."""
        for host in range(len(self)):
            self.begin(host, method, *arguments, **options)
        return [self.end(host) for host in range(len(self))]

    def merged(self, method: str, *arguments: Any, **options: Any) -> dict[str, Any]:
        """Call a method in all processes, and merge the dictionaries that they return."""
        return {name: value for result in self.all(method, *arguments, **options) for name, value in result.items()}

    def grow(self, tracker: str, names: list[str], regions: Mapping[str, int], **settings: Any) -> None:
        """Add nodes, distributing them over the processes in turn."""
        for index, name in enumerate(names):
            self.ask(index % len(self), "add", tracker, name, regions, **settings)

    def linked(self, degree: int = 4, within_s: float = TIMEOUT_S) -> dict[str, list[str]]:
        """Wait until all nodes have their full degree with symmetric links, and return their neighbors."""
        deadline = time.monotonic() + within_s
        while True:
            neighbors = self.merged("neighbours")
            expected_degree = min(degree, len(neighbors) - 1)
            if all(len(peers) == expected_degree for peers in neighbors.values()) and all(
                name in neighbors[peer] for name, peers in neighbors.items() for peer in peers
            ):
                return neighbors
            assert time.monotonic() < deadline, neighbors
            time.sleep(0.1)

    def have(self, counts: Mapping[str, int], within_s: float = TIMEOUT_S) -> None:
        """Wait until each node has received the given number of events."""
        deadline = time.monotonic() + within_s
        while (received := self.merged("counts")) != counts:
            assert time.monotonic() < deadline, {
                name: (received[name], count) for name, count in counts.items() if received[name] != count
            }
            time.sleep(0.1)


def _run_host(pipe: Connection) -> None:
    asyncio.run(_serve_calls(pipe))


async def _serve_calls(pipe: Connection) -> None:
    loop = asyncio.get_running_loop()
    async with OverlayHost() as hosting:
        while True:
            ready = loop.create_future()
            loop.add_reader(pipe.fileno(), ready.set_result, None)
            await ready
            loop.remove_reader(pipe.fileno())
            try:
                method, arguments, options = pipe.recv()
            except EOFError:
                return
            try:
                pipe.send((True, await getattr(hosting, method)(*arguments, **options)))
            except Exception:  # noqa: BLE001 - reported to the test
                pipe.send((False, traceback.format_exc()))
