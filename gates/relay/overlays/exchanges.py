"""Two links of an overlay exchange their ends, where that makes all of it faster.

What an overlay is worth shows only in the fastest ways through it, so each exchange is tried, and judged by these.  Where
there are few nodes few links can be good, and this brings most; from about 256 nodes on it brings nothing that is worth
the time.

*Two looks.*  What makes the four nodes slower that get another neighbour hardly ever makes all faster, so of seven tries six
are given up when it was looked from these four alone.  The first try of each call is looked at from all whatever these say,
or what helps the others alone would never be found.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from heapq import heappop, heappush
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from triplewire.broker.config.overlay import TrackerConfig

from .graph import Graph

if TYPE_CHECKING:
    from .overlay import Overlay
    from .paths import Weight

    Links = dict[str, list[tuple[str, float]]]

# What an exchange must bring at least, as a part of all delays: measures that waver are no reason to move.
GAIN = 0.001
# An exchange is judged from all nodes of a small network, and from so many of one that is more than twice as large.
JUDGES = 32
# Exchanges are asked for so often, before there is said to be none: some are of nodes that may not take part.
PROPOSALS = 8

# For `Improving`
_TURN_S: Final = 0.01
_NODE_S: Final = 0.8e-6  # of a look from one node at all: for each that is reached
_PROPOSED_S: Final = 80e-6  # to choose what is tried
_SHARE: Final = 10  # one part of so many of the time
_LEAST_S: Final = 0.05  # between two turns
_TRIES: Final = 64  # in one turn
_LEAST_LOOKS: Final = 2 * JUDGES  # in one turn: half of them are at a large overlay as it is
_LOOK_S: Final = 0.25  # how often it is looked whether there is something to do
_IN_VAIN: Final = 4  # tries for each node that changed nothing: then there is hardly a better exchange
_REST_S: Final = 300.0


class Most(NamedTuple):
    """How many exchanges are tried at most, and from how many nodes all ways are found before the last of them."""

    tries: int
    looks: float = math.inf


ONE = Most(1)


class Improved(NamedTuple):
    """Whose lists changed, how many exchanges were tried for that, and from how many nodes all ways were found."""

    changed: frozenset[str]
    tries: int
    looks: int


def judges_of(nodes: Sequence[str], rng: Random) -> Sequence[str]:
    """The nodes from which an exchange is judged."""
    return nodes if len(nodes) <= 2 * JUDGES else rng.sample(nodes, JUDGES)


def exchange(  # noqa: PLR0913 - what is exchanged, and what it is judged by
    graph: Graph,
    between: Weight,
    judges: Sequence[str],
    propose: Callable[[], tuple[str, str, str, str] | None],
    *,
    hop_ms: float,
    most: Most = ONE,
) -> Improved:
    """Try exchanges that are proposed (a-b and c-e become a-c and b-e), until one is better by `GAIN`, and keep that.

    Judged by the sum of the delays from the judges to all nodes.  What leaves any of these unreachable is never kept.
    """

    def links_of(node: str) -> list[tuple[str, float]]:
        return [(peer, between(node, peer) + hop_ms) for peer in graph.peers[node]]

    links = {node: links_of(node) for node in graph.nodes}
    known = {judge: _sum_ms(links, judge) for judge in judges}
    least_ms = (1 - GAIN) * sum(known.values())
    looks = len(judges)
    tries = 0
    while tries < most.tries and (looks < most.looks or not tries):
        proposed = next(filter(None, (propose() for _ in range(PROPOSALS))), None)
        if proposed is None:
            break
        tries += 1
        for node in proposed:
            if node not in known:
                known[node] = _sum_ms(links, node)
                looks += 1
        a, b, c, e = proposed
        before = {node: links[node] for node in proposed}
        graph.cross(a, b, c, e)
        links |= {node: links_of(node) for node in proposed}
        crossed = {node: _sum_ms(links, node) for node in proposed}
        looks += len(crossed)
        if tries == 1 or sum(crossed.values()) < sum(known[node] for node in proposed):
            for judge in judges:
                if judge not in crossed:
                    crossed[judge] = _sum_ms(links, judge)
                    looks += 1
            if sum(crossed[judge] for judge in judges) < least_ms:
                break
        graph.cross(a, c, b, e)
        links |= before
    return Improved(graph.changed(), tries, looks)


def _sum_ms(links: Links, source: str) -> float:
    """The delays from one node to all others by the fastest ways, as `fastest` has them, in half the time; infinite where one is not reached."""
    best = {source: 0.0}
    waiting = [(0.0, source)]
    while waiting:
        delay_ms, node = heappop(waiting)
        if delay_ms > best[node]:
            continue
        for peer, link_ms in links[node]:
            reached_ms = delay_ms + link_ms
            if reached_ms < best.get(peer, math.inf):
                best[peer] = reached_ms
                heappush(waiting, (reached_ms, peer))
    return sum(best.values()) if len(best) == len(links) else math.inf


class Improving:
    """Decides when overlays are made better: links are exchanged where nothing else happens, until that is of no more use.

    A turn is some tries, of which one is kept at most.  It takes the loop about 10 ms, and all turns together take a
    tenth of the time at most.  That is reckoned by how much was looked at, so that the same calls make the same
    overlays.  A stream that was tried in vain for long is at rest; it is looked at again when nodes have come or gone,
    and some minutes later in any case, as delays change.  Moments are those of the tracker's clock.
    """

    def __init__(self, config: TrackerConfig) -> None:
        self._config = config
        self._next = 0.0
        self._turns: list[str] = []
        self._busy = False

    @property
    def is_busy(self) -> bool:
        """Whether a try comes soon."""
        return self._busy

    def turn(self, overlays: Mapping[str, Overlay], now: float) -> Overlay | None:
        """The overlay in which exchanges should be tried now."""
        if not self._config.improve_s or now < self._next:
            return None
        if not self._turns:
            self._turns = [stream for stream, overlay in overlays.items() if self._is_ready(overlay, now)]
            self._busy = bool(self._turns)
            if not self._turns:
                self._next = now + _LOOK_S
        while self._turns:
            overlay = overlays.get(self._turns.pop())
            if overlay is not None and self._is_ready(overlay, now):
                return overlay
        return None

    @staticmethod
    def most(overlay: Overlay) -> Most:
        """What may be tried in one turn."""
        count = len(overlay.members)
        tries = min(_IN_VAIN * count - overlay.rest.in_vain, _TRIES)
        return Most(tries, max(_TURN_S / (_NODE_S * count), _LEAST_LOOKS))

    def tried(self, overlay: Overlay, improved: Improved, now: float) -> None:
        """What became of it."""
        count = len(overlay.members)
        spent_s = improved.looks * count * _NODE_S + improved.tries * _PROPOSED_S
        self._next = now + max(_SHARE * spent_s, _LEAST_S)
        rest = overlay.rest
        rest.in_vain = 0 if improved.changed else rest.in_vain + max(improved.tries, 1)
        if rest.in_vain >= _IN_VAIN * count:
            rest.in_vain = 0
            rest.until = now + _REST_S

    def _is_ready(self, overlay: Overlay, now: float) -> bool:
        return (
            overlay.collecting is None
            and overlay.degree + 1 < len(overlay.members) <= self._config.improve_nodes
            and now >= overlay.rest.until
            and not overlay.is_measuring(now)
            and now - overlay.disturbed >= self._config.improve_s
        )
