"""Helpers for the tests that disturb an overlay: steady publishers, and checks that no event was lost."""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Self

import httpx

from support.overlay import STREAM, items, neighbors_of
from support.running_tracker import RunningTracker
from support.waiting import TIMEOUT_S, until

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from support.overlay import LocalOverlay


def group_by_source(ids: Iterable[str]) -> dict[str, list[str]]:
    """Group event IDs from `support.overlay.items` by their source."""
    ids_by_source: dict[str, list[str]] = defaultdict(list)
    for event_id in ids:
        ids_by_source[event_id.rpartition("-")[0]].append(event_id)
    return dict(ids_by_source)


class PublishingFlow:
    """Makes nodes of an overlay publish events at a steady rate, until the block ends or `stop` is called.

    `sent` has the event IDs by node. Each node is one source with one chain.
    """

    def __init__(self, overlay: LocalOverlay, *names: str, per_s: float = 50.0, stream: str = STREAM) -> None:
        self.sent: dict[str, list[str]] = {name: [] for name in names}
        self._overlay = overlay
        self._per_s = per_s
        self._stream = stream
        self._stop_requested = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Self:
        await asyncio.gather(
            *(self._overlay.nodes[name].wait_until_allowed_to_publish(self._stream) for name in self.sent)
        )
        self._tasks = [asyncio.create_task(self._publish(name)) for name in self.sent]
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def _publish(self, name: str) -> None:
        node, sent = self._overlay.nodes[name], self.sent[name]
        while not self._stop_requested.is_set():
            timestamp = datetime.now(UTC).isoformat()
            # A relay's stream adds both fields before it sends an event, and positions depend on them.
            events = [replace(each, aggregator_ids=(name,), timestamp=timestamp) for each in items(1, name)]
            sent += [item.event_id for item in events]
            await node.publish_events(self._stream, events)
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stop_requested.wait(), 1 / self._per_s)

    async def stop(self) -> None:
        """Stop publishing, and raise any error that publishing raised."""
        self._stop_requested.set()
        await asyncio.gather(*self._tasks)

    async def assert_all_received(
        self,
        *more: Mapping[str, list[str]],
        late: Collection[str] = (),
        within_s: float = TIMEOUT_S,
        but: tuple[str, str] | None = None,
    ) -> None:
        """Wait until each node has all other nodes' events, and check that they came once each and in order.

        Nodes in `late` may lack the first events. `more` adds events that were published elsewhere. `but`
        names a source and its chain that are not checked.
        """
        overlay = self._overlay
        source_but, chain_but = but or ("", "")
        nodes = [*overlay.nodes]
        sent = {source: ids for events in (self.sent, *more) for source, ids in events.items()}
        last_ids = {source: ids[-1] for source, ids in sent.items()}

        def all_came() -> bool:
            return not any(self._get_awaited_ids(name, last_ids) for name in nodes)

        def what() -> str:
            waiting = {name: self._get_awaited_ids(name, last_ids) for name in nodes}
            counts = {name: len(overlay.sinks[name].ids) for name in nodes}
            gaps = {name: overlay.sinks[name].gaps for name in nodes if overlay.sinks[name].gaps}
            return f"waiting: {waiting}; have {counts}, gaps {gaps}"

        await until(all_came, within_s, what)
        for name in nodes:
            expected = {source: ids for source, ids in sent.items() if source != name}
            sink = overlay.sinks[name]
            received = [each for each in sink.ids if not but or each.rpartition("-")[0] != source_but]
            assert_complete(received, expected, is_late=name in late, who=name)
            assert not [gap for gap in sink.gaps if gap[0] != chain_but]

    def _get_awaited_ids(self, name: str, last_ids: Mapping[str, str]) -> list[str]:
        times = self._overlay.sinks[name].times
        return [last for source, last in last_ids.items() if source != name and last not in times]


def assert_complete(
    received: Iterable[str], sent: Mapping[str, list[str]], *, is_late: bool = False, who: str = ""
) -> None:
    """Check that all sent events of each source were received, once each and in order.

    A receiver that joined late (`is_late`) may lack the first events of each source.
    """
    received_by_source = group_by_source(received)
    assert received_by_source.keys() <= sent.keys(), f"{who}: sources {received_by_source.keys() - sent.keys()}"
    for source, ids in sent.items():
        source_ids = received_by_source.get(source, [])
        start = next((place for place, each in enumerate(ids) if each in {*source_ids}), len(ids)) if is_late else 0
        expected = ids[start:]
        if source_ids != expected:
            missing, extra = sorted(set(expected) - set(source_ids)), sorted(set(source_ids) - set(expected))
            repeated = sorted(each for each, times in Counter(source_ids).items() if times > 1)
            raise AssertionError(
                f"{who}: of {source} {len(source_ids)} of {len(expected)}; missing {_abbreviate(missing)}, "
                f"more {_abbreviate(extra)},"
                f" twice {_abbreviate(repeated)}, in order: {source_ids == sorted(source_ids)}"
            )


def _abbreviate(ids: list[str]) -> str:
    return f"{ids[:20]} ({len(ids)})"


def links_of(overlay: LocalOverlay) -> dict[str, set[str]]:
    """Return each node's neighbors in the stream, according to the node itself."""
    return {name: set(neighbors_of(node)) for name, node in overlay.nodes.items()}


def count_lost_links(before: Mapping[str, set[str]], after: Mapping[str, set[str]]) -> int:
    """Return how many links of `before` are missing in `after`."""
    return sum(len(peers - after.get(name, set())) for name, peers in before.items()) // 2


def reachable_nodes(links: Mapping[str, Collection[str]]) -> set[str]:
    """Return the nodes that are connected to the first node of `links`."""
    visited = set([*links][:1])
    stack = [*visited]
    while stack:
        for peer in links.get(stack.pop(), ()):
            if peer in links and peer not in visited:
                visited.add(peer)
                stack.append(peer)
    return visited


class TrackerProbe:
    """Asynchronous HTTP client that reads a tracker's topology and metrics."""

    def __init__(self, url: str) -> None:
        self._http = httpx.AsyncClient(base_url=url, timeout=TIMEOUT_S)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.aclose()

    async def links(self, stream: str = STREAM) -> dict[str, set[str]]:
        """Return the tracker's links by node, or {} if it does not know the stream or does not answer."""
        try:
            response = await self._http.get(f"/topology/{stream}")
        except httpx.TransportError:
            return {}
        if not response.is_success:
            return {}
        return {name: set(node["neighbours"]) for name, node in response.json()["nodes"].items()}

    async def fetch_metrics(self) -> dict[str, float]:
        """Return the tracker's metrics that have no labels, without their common prefix."""
        lines = (await self._http.get("/metrics")).text.splitlines()
        pairs = (line.split(" ") for line in lines if line.startswith("triplewire_tracker_") and "{" not in line)
        return {name.removeprefix("triplewire_tracker_"): float(value) for name, value in pairs}

    async def is_collecting(self) -> bool:
        """Return whether any stream is in a grace period, or the tracker does not answer."""
        try:
            return (await self.fetch_metrics())["collecting"] > 0
        except httpx.TransportError:
            return True


async def soon(condition, what: str = "") -> None:
    """Wait until the coroutine function `condition` returns a true value."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + TIMEOUT_S
    while not await condition():
        assert clock() < deadline, what or "the condition is still false"
        await asyncio.sleep(0.05)


def kill_tracker(tracker: RunningTracker) -> int:
    """Kill a tracker process with SIGKILL, and return the port that it had."""
    tracker.process.kill()
    tracker.process.wait()
    tracker.stop()
    return int(tracker.http.rpartition(":")[2])
