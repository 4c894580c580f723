"""How long an item takes through an overlay: fastest ways over links, and the figures that describe all of them.

An item is flooded: each node passes its first copy on to all its neighbours.  So it arrives by the fastest way there is,
and what Dijkstra's algorithm finds is what a reader will see.  A way of k links takes the delays of its links and k
times what a node needs to pass an item on.  Pure Python takes about 8 ms for a source in an overlay of 2,048 nodes.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from typing import NamedTuple

Neighbours = Callable[[str], Iterable[str]]
Weight = Callable[[str, str], float]


class Route(NamedTuple):
    """How fast a node is reached from a source, and by which of its neighbours; the source itself by "" in 0 ms."""

    delay_ms: float
    previous: str


@dataclass(frozen=True, slots=True)
class Figures:
    """What delays an overlay has, over ordered pairs of different nodes that reach each other; all 0 without any.

    `diameter_hops` is the most of the fewest hops between two.  From a part of the sources it may be less than it is.
    """

    mean_ms: float
    p50_ms: float
    p99_ms: float
    most_ms: float
    diameter_hops: int
    pairs: int


def fastest(neighbours: Neighbours, weight: Weight, source: str, hop_ms: float = 0.0) -> dict[str, Route]:
    """The fastest way to each node that the source reaches, itself among them (Dijkstra 1959).

    Nodes are in the order in which an item arrives.  `weight(a, b)` is the delay from a to b in ms, never negative.
    """
    routes: dict[str, Route] = {}
    best = {source: 0.0}
    waiting = [(0.0, source, "")]
    while waiting:
        delay_ms, node, previous = heappop(waiting)
        if node in routes:
            continue
        routes[node] = Route(delay_ms, previous)
        for peer in neighbours(node):
            if peer not in routes:
                reached_ms = delay_ms + weight(node, peer) + hop_ms
                known_ms = best.get(peer)
                if known_ms is None or reached_ms < known_ms:
                    best[peer] = reached_ms
                    heappush(waiting, (reached_ms, peer, node))
    return routes


def way(routes: dict[str, Route], target: str) -> list[str]:
    """The nodes from the source of these routes to the target, both among them; none where it is not reached."""
    found: list[str] = []
    while target in routes:
        found.append(target)
        target = routes[target].previous
    return found[::-1]


def hops(neighbours: Neighbours, source: str) -> dict[str, int]:
    """Over how few links each node is reached."""
    found = {source: 0}
    reached = [source]
    for node in reached:
        for peer in neighbours(node):
            if peer not in found:
                found[peer] = found[node] + 1
                reached.append(peer)
    return found


def figures(  # noqa: PLR0913, PLR0917 - the first three are the overlay
    nodes: Sequence[str],
    neighbours: Neighbours,
    weight: Weight,
    hop_ms: float = 0.0,
    sources: int | None = None,
    seed: int = 0,
) -> Figures:
    """The figures of an overlay from all its nodes, or from as many as `sources` says, chosen at random by the seed."""
    chosen: Sequence[str] = nodes
    if sources is not None and sources < len(nodes):
        chosen = random.Random(seed).sample(list(nodes), sources)  # noqa: S311 - a sample, no secret
    delays: list[float] = []
    diameter = 0
    for source in chosen:
        routes = fastest(neighbours, weight, source, hop_ms)
        delays.extend(route.delay_ms for node, route in routes.items() if node != source)
        diameter = max(diameter, *hops(neighbours, source).values())
    if not delays:
        return Figures(0.0, 0.0, 0.0, 0.0, 0, 0)
    delays.sort()
    return Figures(
        sum(delays) / len(delays),
        quantile(delays, 0.5),
        quantile(delays, 0.99),
        delays[-1],
        diameter,
        len(delays),
    )


def quantile(ordered: Sequence[float], share: float) -> float:
    """The least of the ordered values that `share` of them are not above."""
    return ordered[max(-int(-share * len(ordered) // 1) - 1, 0)]
