"""Overlays of real nodes in this process, over real sockets, with simulated delays and losses."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import time
from collections import deque
from dataclasses import dataclass, field
from functools import partial

from support.aws_delays import REGIONS, one_way_ms
from support.waiting import TIMEOUT_S, until
from triplewire.broker.config import Config
from triplewire.broker.config.overlay import RelayConfig, TrackerConfig
from triplewire.broker.server.tracker import serve_tracker
from triplewire.broker.wire.items import Item
from triplewire.gates.relay.node.link import RelayLink
from triplewire.gates.relay.node.node import RelayNode

STREAM = "news"
_numbers = itertools.count(1)


def items(count: int, source: str = "sensor", size: int = 100) -> list[Item]:
    """Return events with unique IDs and bodies of `size` bytes."""
    return [Item(f"{source}-{next(_numbers):07d}", source, "text/plain", b"x" * size) for _ in range(count)]


@dataclass
class RecordingSink:
    """A sink that records events and gaps. If `may_take` is set, the sink waits for it like a slow store."""

    ids: list[str] = field(default_factory=list)
    publishers: set[str] = field(default_factory=set)
    gaps: list[tuple[str, int, int]] = field(default_factory=list)
    times: dict[str, float] = field(default_factory=dict)
    may_take: asyncio.Event | None = None

    async def accept_events(self, events, publisher):
        if self.may_take is not None:
            await self.may_take.wait()
        now = time.perf_counter()
        for item in events:
            self.ids.append(item.event_id)
            self.times[item.event_id] = now
        self.publishers.add(publisher)

    async def report_lost_events(self, chain, publisher, first, last):
        self.publishers.add(publisher)
        self.gaps.append((chain, first, last))


@dataclass
class NetworkImpairment:
    """The delays and losses of one node's links. The delays are those measured between AWS regions."""

    here: int
    regions: dict[str, int]
    lost: float = 0.0
    delayed: bool = False
    silent: set[str] = field(default_factory=set)  # peers that receive no batches
    rng: random.Random = field(default_factory=lambda: random.Random(1))

    def hold_s(self, peer):
        return one_way_ms(self.here, self.regions[peer]) / 1000 if self.delayed else 0.0

    def loses(self, peer):
        return peer in self.silent or (self.lost > 0 and self.rng.random() < self.lost)


class ImpairedLink(RelayLink):
    """A link that delays its messages and loses batches as `network` decides. Messages stay in order."""

    def __init__(self, network, *arguments):
        super().__init__(*arguments)
        self._network = network
        self._delayed_messages = deque()
        self._delayed_until = 0.0

    @property
    def rtt_ms(self):
        measured_ms = super().rtt_ms
        return measured_ms and measured_ms + 2000 * self._network.hold_s(self.peer_id)

    @property
    def _is_send_queue_empty(self):
        return super()._is_send_queue_empty and not self._delayed_messages

    def send_batch(self, message):
        if not self._network.loses(self.peer_id):
            super().send_batch(message)

    def _enqueue(self, message, **options):
        enqueue = partial(super()._enqueue, message, **options)
        delay_s = self._network.hold_s(self.peer_id)
        if delay_s <= 0 and not self._delayed_messages:
            enqueue()
            return
        loop = asyncio.get_running_loop()
        self._delayed_until = max(self._delayed_until, loop.time() + delay_s)
        self._delayed_messages.append(enqueue)
        loop.call_at(self._delayed_until, self._release_next)

    def _release_next(self):
        self._delayed_messages.popleft()()


@contextlib.asynccontextmanager
async def tracker(**settings):
    """Run a tracker on this event loop, and provide its URL."""
    defaults = {"port": 0, "collect_s": 0.0}
    config = Config(tracker=TrackerConfig(**{**defaults, **settings}))
    async with serve_tracker(config, clock=asyncio.get_running_loop().time) as server:
        yield server.url


class LocalOverlay:
    """Nodes of one stream, all in this process. `async with` closes the remaining nodes."""

    def __init__(self, *trackers: str, delayed: bool = False, lost: float = 0.0, **settings) -> None:
        self.trackers = trackers
        self.nodes: dict[str, RelayNode] = {}
        self.sinks: dict[str, RecordingSink] = {}
        self.networks: dict[str, NetworkImpairment] = {}
        self._regions: dict[str, int] = {}
        self._delayed = delayed
        self._lost = lost
        self._settings = settings

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await asyncio.gather(*(node.close() for node in self.nodes.values()))

    async def add(self, name: str, *, follows: bool = True, region: int | None = None, **settings) -> RelayNode:
        """Start a node that has the stream, with one consumer if `follows` is true."""
        region_index = len(self._regions) % len(REGIONS) if region is None else region
        self._regions[name] = region_index
        network = NetworkImpairment(region_index, self._regions, self._lost, self._delayed, rng=random.Random(name))
        config = RelayConfig(
            **{
                "trackers": self.trackers,
                "node": name,
                "port": 0,
                "region": REGIONS[region_index],
                **self._settings,
                **settings,
            }
        )
        node = RelayNode(config, create_link=partial(ImpairedLink, network))
        sink = RecordingSink()
        node.add_stream(STREAM, sink)
        await node.start("http://127.0.0.1:1")
        if follows:
            node.set_consumer_count(STREAM, 1)
        self.nodes[name], self.sinks[name], self.networks[name] = node, sink, network
        return node

    async def grow(self, count: int, **settings) -> None:
        """Add the nodes n00, n01 and so on, and wait until all have their neighbors."""
        for number in range(count):
            await self.add(f"n{number:02d}", **settings)
        await self.linked()

    def degrees(self) -> dict[str, int]:
        """Return each node's number of neighbors in the stream."""
        return {name: len(neighbors_of(node)) for name, node in self.nodes.items()}

    async def linked(self, degree: int = 4, within_s: float = TIMEOUT_S) -> None:
        """Wait until all nodes have their full degree, with links that both ends agree on."""

        def settled():
            neighbours = {name: set(neighbors_of(node)) for name, node in self.nodes.items()}
            expected_degree = min(degree, len(neighbours) - 1)
            is_symmetric = all(name in neighbours.get(peer, ()) for name, peers in neighbours.items() for peer in peers)
            # One slot stays free if the total number of slots is odd.
            free_slots = sum(expected_degree - len(peers) for peers in neighbours.values())
            return is_symmetric and free_slots <= (len(neighbours) * expected_degree) % 2

        await until(settled, within_s, lambda: f"not linked: {self.degrees()}")

    async def lose(self, name: str) -> None:
        """Remove a node as if it had crashed: its sockets are aborted, and the tracker is not told."""
        node = self.nodes.pop(name)
        await crash_node(node)

    def received(self, among=None) -> dict[str, int]:
        """Return the number of events in each node's sink."""
        return {name: len(self.sinks[name].ids) for name in (among or self.nodes)}


def neighbors_of(node: RelayNode) -> dict:
    """Return the links over which the node shares the stream, by peer."""
    return node._memberships_by_stream[STREAM].event_forwarder.neighbor_links


async def crash_node(node: RelayNode) -> None:
    """Stop a node as if its process had been killed."""
    node._is_closed = True
    tasks = [
        *node._tasks,
        *node._publisher_resend_requester._request_tasks.values(),
        *node._link_manager._dial_tasks.values(),
        *node._tracker_sessions._tasks,
    ]
    for client in node._tracker_sessions._clients_by_url.values():
        tasks += client._tasks
        client._tasks = []
    node._link_manager._is_closed = True
    for link in node._link_manager:
        link.abort()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    if node._link_manager._server is not None:
        node._link_manager._server.close()
        await node._link_manager._server.wait_closed()
    await node._tracker_sessions._http_client.aclose()
    for member in node._memberships_by_stream.values():
        await member.event_forwarder.close()
