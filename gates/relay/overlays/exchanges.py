"""Local search that speeds up an overlay by exchanging the ends of two links.

An overlay's quality shows only in its shortest paths, so each exchange is applied, evaluated with
shortest-path searches, and undone unless it helps. This matters most in small overlays. From about 256 nodes on, the
gain is not worth the time.

Evaluation has two stages. An exchange that slows down its own four nodes hardly ever speeds up the whole
overlay, so about six attempts in seven are rejected after searching from those four alone. The first attempt of each
call skips this shortcut, because otherwise exchanges that help only the other nodes would never be found.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from random import Random
from typing import NamedTuple

from .graph import OverlayGraph
from .paths import GetDelay

WeightedAdjacency = dict[str, list[tuple[str, float]]]

# An exchange must reduce the total delay by this fraction, so that noisy measurements do not move links.
MIN_RELATIVE_DELAY_REDUCTION = 0.001
# An overlay with more than twice this many nodes is evaluated from a sample of this size, a smaller one from all
# nodes.
SAMPLED_SOURCE_NODE_COUNT = 32
# Proposals that may fail in a row before the search gives up. Some involve nodes that may not take part.
MAX_FAILED_LINK_SWAP_PROPOSALS = 8


class LinkSwapBudget(NamedTuple):
    """Limits on one search for a link swap that lowers the delay: attempts, and shortest-path searches.

    The limit on searches is checked before each attempt, so the last attempt may exceed it.
    """

    max_attempts: int
    max_shortest_path_searches: float = math.inf


SINGLE_LINK_SWAP_BUDGET = LinkSwapBudget(1)


class LinkSwapResult(NamedTuple):
    """The outcome of trying to swap the ends of two links: the nodes with new neighbors, and the work that it took."""

    nodes_with_new_neighbors: frozenset[str]
    attempt_count: int
    shortest_path_search_count: int


def sample_source_nodes(nodes: Sequence[str], rng: Random) -> Sequence[str]:
    """Return the nodes from which delays are computed to evaluate a link swap: all, or a sample if there are many."""
    return nodes if len(nodes) <= 2 * SAMPLED_SOURCE_NODE_COUNT else rng.sample(nodes, SAMPLED_SOURCE_NODE_COUNT)


def try_link_swaps(
    graph: OverlayGraph,
    get_delay_ms: GetDelay,
    sources: Sequence[str],
    propose: Callable[[], tuple[str, str, str, str] | None],
    *,
    hop_ms: float,
    budget: LinkSwapBudget = SINGLE_LINK_SWAP_BUDGET,
) -> LinkSwapResult:
    """Try swapping the ends of two links, and keep the first swap that lowers the total delay enough.

    The links a-b and c-e become a-c and b-e. The delay must fall by the fraction `MIN_RELATIVE_DELAY_REDUCTION`.

    The measure is the sum of the delays from `sources` to all nodes. An exchange that disconnects the graph
    is never kept.
    """

    def get_weighted_links(node: str) -> list[tuple[str, float]]:
        return [(peer, get_delay_ms(node, peer) + hop_ms) for peer in graph.neighbors_by_node[node]]

    links = {node: get_weighted_links(node) for node in graph.nodes}
    totals_before = {source: _sum_shortest_path_delays_ms(links, source) for source in sources}
    target_ms = (1 - MIN_RELATIVE_DELAY_REDUCTION) * sum(totals_before.values())
    searches = len(sources)
    attempts = 0
    while attempts < budget.max_attempts and (searches < budget.max_shortest_path_searches or not attempts):
        proposed = next(filter(None, (propose() for _ in range(MAX_FAILED_LINK_SWAP_PROPOSALS))), None)
        if proposed is None:
            break
        attempts += 1
        for node in proposed:
            if node not in totals_before:
                totals_before[node] = _sum_shortest_path_delays_ms(links, node)
                searches += 1
        a, b, c, e = proposed
        previous_links = {node: links[node] for node in proposed}
        graph.swap_link_ends(a, b, c, e)
        links |= {node: get_weighted_links(node) for node in proposed}
        totals_after = {node: _sum_shortest_path_delays_ms(links, node) for node in proposed}
        searches += len(totals_after)
        if attempts == 1 or sum(totals_after.values()) < sum(totals_before[node] for node in proposed):
            for source in sources:
                if source not in totals_after:
                    totals_after[source] = _sum_shortest_path_delays_ms(links, source)
                    searches += 1
            if sum(totals_after[source] for source in sources) < target_ms:
                break
        graph.swap_link_ends(a, c, b, e)
        links |= previous_links
    return LinkSwapResult(graph.pop_nodes_with_new_neighbors(), attempts, searches)


def _sum_shortest_path_delays_ms(links: WeightedAdjacency, source: str) -> float:
    """Sum the shortest delays from `source` to all nodes, or return infinity if a node is unreachable.

    This is `find_shortest_routes` without the routes, which takes half the time.
    """
    best_ms = {source: 0.0}
    heap = [(0.0, source)]
    while heap:
        delay_ms, node = heappop(heap)
        if delay_ms > best_ms[node]:
            continue
        for peer, link_ms in links[node]:
            reached_ms = delay_ms + link_ms
            if reached_ms < best_ms.get(peer, math.inf):
                best_ms[peer] = reached_ms
                heappush(heap, (reached_ms, peer))
    return sum(best_ms.values()) if len(best_ms) == len(links) else math.inf
