"""The topology of one stream's overlay: a random regular graph of low degree that prefers links between nearby nodes.

Every node has `degree` links, so a publisher's traffic does not grow with the overlay, and losing a node loses no
events. Only the tracker chooses links, so a node cannot pick a victim as its neighbor.

*Joining.* A new node first takes free slots. Then it is inserted into existing links: the link is removed, and both of
its ends are linked to the new node. That fills two slots at a time and keeps all other degrees. This is the
interposition of SWAN (Bourassa and Holt, 2003), as used by the tracker in "The Streamr Network: Performance and
Scalability" (2020).

*Leaving.* The former neighbors are paired with each other. If two of them are already linked, they are inserted into
another link together, each taking one end.

*Choosing the link.* "uniform" is the published algorithm, and picks any link. "detour" samples some links, and picks
the link p-q for node v with a weight of 1/(w(v,p) + w(v,q) - w(p,q) + 1 ms)^2. Nearby nodes thus cluster, while links
between regions survive, because insertion next to either of their ends costs no detour. With a lower exponent, good
links wear away as nodes come and go; always taking the best link would always pick the same one.

These invariants hold after each call, except between `add_node_with_reported_links` and `repair_links`:

- The graph is simple and connected, and no node has more than `degree` neighbors.
- With more than `degree` nodes, all have exactly `degree` neighbors, except for one if both numbers are odd.
  With fewer, the graph is complete.
- Blocked pairs are the exception: if too few other nodes remain, slots stay free and components stay apart.
- A join changes the neighbors of `degree + 1` nodes. A leave changes those of `degree` nodes, plus two for
  each pair that cannot be formed.

There is no I/O and no clock, and nothing is iterated in hash order, so the same seed and calls build the same
overlay.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial

from .exchanges import (
    SINGLE_LINK_SWAP_BUDGET,
    LinkSwapBudget,
    LinkSwapResult,
    sample_source_nodes,
    try_link_swaps,
)
from .graph import OverlayGraph

LINK_SELECTION_STRATEGIES = ("detour", "uniform")
# Added to every detour, so that all detours below this are about equally good.
DETOUR_WEIGHT_SMOOTHING_MS = 1.0
# Random pairings of free slots to try before inserting the remaining nodes into other links.
MAX_NODE_PAIRING_ATTEMPTS = 8
# For each node; the oldest block is lifted first.
MAX_BLOCKED_PEERS_PER_NODE = 64
# At most this many times `degree` reported neighbors are considered. An honest node has no more.
MAX_REPORTED_LINKS_TO_DEGREE_RATIO = 8
# Additional random draws for suitable links, before all links are scanned.
EXTRA_RANDOM_LINK_SAMPLES = 32


class OverlayTopology:
    """Decides which of a stream's nodes are linked. `get_delay_ms(a, b)` estimates the delay between two nodes."""

    def __init__(
        self,
        get_delay_ms: Callable[[str, str], float],
        *,
        degree: int = 4,
        seed: int = 0,
        sample_size: int = 32,
        choice: str = "detour",
    ) -> None:
        if degree < 2 or sample_size < 1 or choice not in LINK_SELECTION_STRATEGIES:
            raise ValueError(
                f"expected a degree of at least 2, at least 1 sample, and one of {', '.join(LINK_SELECTION_STRATEGIES)}"
            )
        self._get_delay_ms = get_delay_ms
        self._picks_links_uniformly = choice == "uniform"
        self._link_sample_size = 1 if self._picks_links_uniformly else sample_size
        self._rng = random.Random(seed)  # noqa: S311 - seeded, so that overlays are reproducible
        self._graph = OverlayGraph(degree)
        self._forbidden_peers_by_node: dict[str, dict[str, None]] = {}  # stored in both directions
        self._reported_neighbors_by_node: dict[str, list[str]] = {}  # since the last `repair_links`

    def __len__(self) -> int:
        return len(self._graph.nodes)

    def __contains__(self, node: object) -> bool:
        return node in self._graph.neighbors_by_node

    def __iter__(self) -> Iterator[str]:
        return iter(self._graph.nodes)

    def get_neighbors(self, node: str) -> frozenset[str]:
        """Return the node's assigned neighbors, or an empty set if it is not in the overlay."""
        return frozenset(self._graph.neighbors_by_node.get(node, ()))

    def add_node(self, node: str) -> frozenset[str]:
        """Add a node, and return the nodes whose neighbors changed, including itself. Do nothing if it is present."""
        if node in self:
            return frozenset()
        self._graph.add_node(node)
        self._add_missing_links()
        return self._graph.pop_nodes_with_new_neighbors() | {node}

    def remove_node(self, node: str) -> frozenset[str]:
        """Remove a node, and return the nodes whose neighbors changed."""
        if node not in self:
            return frozenset()
        for peer in list(self._forbidden_peers_by_node.get(node, ())):
            self.allow_link(node, peer)
        self._forbidden_peers_by_node.pop(node, None)
        is_adopting = bool(self._reported_neighbors_by_node)
        self._reported_neighbors_by_node.pop(node, None)
        peers = self._graph.remove_node(node)
        # While adopting, the slots stay free until `repair_links`, for links that are still to be reported.
        if not is_adopting:
            self._reconnect_and_add_missing_links(peers)
        return self._graph.pop_nodes_with_new_neighbors()

    def add_node_with_reported_links(self, node: str, reported: Iterable[str]) -> None:
        """Add a node with the links that it reports from before the tracker's restart.

        `repair_links` creates the links.

        A link that only one end reports is kept if both nodes are present and have a free slot. Links that both ends
        report, or that already existed, take priority, so a false report cannot displace a real link.
        """
        if node not in self:
            self._graph.add_node(node)
        self._reported_neighbors_by_node[node] = list(dict.fromkeys(reported))[
            : MAX_REPORTED_LINKS_TO_DEGREE_RATIO * self._graph.max_degree
        ]

    def repair_links(self) -> frozenset[str]:
        """Create the links that nodes have reported, add missing links, and connect separate graph components.

        Returns:
            The nodes whose neighbors differ from their previous or reported ones.
        """
        reports = self._reported_neighbors_by_node
        self._reported_neighbors_by_node = {}
        self._graph.set_previous_neighbors(reports)
        pairs = [(node, peer) for node, reported in reports.items() for peer in reported if peer in self]
        existing_pairs: set[tuple[str, str]] = set()
        for node, peer in pairs:
            if peer in self._graph.neighbors_by_node[node]:
                self._graph.remove_link(node, peer)
                existing_pairs.add((node, peer))
        for node, peer in pairs:
            if (node, peer) in existing_pairs or node in reports.get(peer, ()):
                self._link_if_below_max_degree(node, peer)
        for node, peer in pairs:
            self._link_if_below_max_degree(node, peer)
        # Isolated nodes join one by one like new nodes. Pairing many of them at once would ignore the delays.
        isolated_nodes = [node for node in self._graph.nodes if not self._graph.neighbors_by_node[node]]
        for node in isolated_nodes:
            self._graph.remove_node(node)
        self._reconnect_and_add_missing_links(self._graph.nodes)
        for node in isolated_nodes:
            self._graph.add_node(node)
            self._add_missing_links()
        return self._graph.pop_nodes_with_new_neighbors()

    def forbid_link(self, node: str, peer: str) -> frozenset[str]:
        """Keep two nodes apart until `allow_link`, giving both other neighbors. Return the nodes that changed."""
        if node == peer or node not in self or peer not in self:
            return frozenset()
        for end, other_end in ((node, peer), (peer, node)):
            blocked = self._forbidden_peers_by_node.setdefault(end, {})
            blocked[other_end] = None
            if len(blocked) > MAX_BLOCKED_PEERS_PER_NODE:
                self.allow_link(end, next(iter(blocked)))
        if peer in self._graph.neighbors_by_node[node]:
            self._graph.remove_link(node, peer)
            self._reconnect_and_add_missing_links([node, peer])
        return self._graph.pop_nodes_with_new_neighbors()

    def allow_link(self, node: str, peer: str) -> None:
        """Allow two nodes that `forbid_link` has kept apart to be linked again."""
        for end, other_end in ((node, peer), (peer, node)):
            self._forbidden_peers_by_node.get(end, {}).pop(other_end, None)

    def swap_links_to_reduce_delay(
        self,
        hop_ms: float = 0.5,
        budget: LinkSwapBudget = SINGLE_LINK_SWAP_BUDGET,
        excluded_nodes: Collection[str] = (),
    ) -> LinkSwapResult:
        """Try swapping the ends of two links until a swap lowers the total delay by 0.1%, or `budget` is spent.

        `excluded_nodes` keep their links. Each exchange is evaluated by shortest paths from all nodes, or from a sample
        in a large overlay. One search takes about 50 µs with 64 nodes.
        """
        sources = sample_source_nodes(self._graph.nodes, self._rng)
        propose = partial(self._propose_link_swap, frozenset(excluded_nodes))
        return try_link_swaps(self._graph, self._get_delay_ms, sources, propose, hop_ms=hop_ms, budget=budget)

    def _propose_link_swap(self, excluded_nodes: frozenset[str]) -> tuple[str, str, str, str] | None:
        """Pick links a-b and c-e that may become a-c and b-e, or return None."""
        candidates = [
            node for node in self._graph.nodes if self._graph.neighbors_by_node[node] and node not in excluded_nodes
        ]
        if not candidates:
            return None
        a = self._rng.choice(candidates)
        b = self._rng.choice(self._graph.neighbors_by_node[a])
        other_link = self._choose_link_to_replace(a, b)
        return (a, b, *other_link) if other_link and excluded_nodes.isdisjoint((b, *other_link)) else None

    def _reconnect_and_add_missing_links(self, roots: Sequence[str]) -> None:
        """Reconnect the graph components that contain `roots`, and add links to nodes with too few neighbors."""
        first, *others = self._graph.find_connected_components(roots) or [[]]
        for component in others:
            self._connect_components(first, component)
        self._add_missing_links()

    def _connect_components(self, *components: list[str]) -> None:
        """Link two graph components. If one has no node with room for a link, first remove a redundant link in it."""
        ends = [[node for node in component if node in self._graph.nodes_below_max_degree] for component in components]
        for force_removal in (False, True):
            for component, slots in zip(components, ends, strict=True):
                if force_removal or not slots:
                    slots.extend(self._remove_redundant_link(component))
            for node in ends[0]:
                for peer in ends[1]:
                    if self._can_link(node, peer):
                        self._graph.add_link(node, peer)
                        return

    def _remove_redundant_link(self, component: list[str]) -> list[str]:
        """Remove a link whose loss keeps the component connected.

        Return its ends, or an empty list if there is none.
        """
        for node in self._rng.sample(component, len(component)):
            for peer in list(self._graph.neighbors_by_node[node]):
                self._graph.remove_link(node, peer)
                if len(self._graph.find_connected_components([node, peer])) == 1:
                    return [node, peer]
                self._graph.add_link(node, peer)
        return []

    def _add_missing_links(self) -> None:
        """Give neighbors to the nodes that have too few: link them to each other, or splice them into links."""
        best_pairs: list[tuple[str, str]] = []
        slots = sum(map(self._graph.count_missing_neighbors, self._graph.nodes_below_max_degree))
        for _ in range(
            MAX_NODE_PAIRING_ATTEMPTS
            if 1 < len(self._graph.nodes_below_max_degree) <= 2 * self._graph.max_degree
            else 1
        ):
            best_pairs = max(best_pairs, self._pick_random_node_pairs(), key=len)
            if 2 * len(best_pairs) >= slots - 1:
                break
        for pair in best_pairs:
            self._graph.add_link(*pair)
        for node in list(self._graph.nodes_below_max_degree):
            while self._graph.count_missing_neighbors(node) > 1 and self._splice_nodes_into_link(node, node):
                pass
        remaining_nodes = list(self._graph.nodes_below_max_degree)
        while len(remaining_nodes) > 1:
            node = remaining_nodes.pop()
            partner = next((peer for peer in remaining_nodes if self._splice_nodes_into_link(node, peer)), None)
            if partner is not None:
                remaining_nodes.remove(partner)

    def _pick_random_node_pairs(self) -> list[tuple[str, str]]:
        """Pick random pairs among the nodes that have too few neighbors, preferring nearby nodes.

        The pairing need not be maximal.
        """
        free_slots = {node: self._graph.count_missing_neighbors(node) for node in self._graph.nodes_below_max_degree}
        order = list(free_slots)
        self._rng.shuffle(order)
        # A new node may need a partner for every slot.
        max_candidates = max(self._link_sample_size, self._graph.max_degree)
        pairs: list[tuple[str, str]] = []
        for index, node in enumerate(order):
            others = order[index + 1 :]
            if len(others) > max_candidates and self._link_sample_size > 1:
                others = self._rng.sample(others, max_candidates)
            candidates = [peer for peer in others if free_slots[peer] and self._can_link(node, peer)]
            while free_slots[node] and candidates:
                (peer,) = self._rng.choices(
                    candidates,
                    [self._selection_weight_for_detour(self._get_delay_ms(node, peer)) for peer in candidates],
                )
                pairs.append((node, peer))
                candidates.remove(peer)
                free_slots[node] -= 1
                free_slots[peer] -= 1
        return pairs

    def _splice_nodes_into_link(self, v: str, w: str) -> bool:
        """Replace a link p-q with v-p and w-q, and return whether that worked. `v` and `w` may be the same node."""
        link = self._choose_link_to_replace(v, w)
        if link is None:
            return False
        p, q = link
        self._graph.remove_link(p, q)
        self._graph.add_link(v, p)
        self._graph.add_link(w, q)
        if v == w or w in self._graph.neighbors_by_node[v] or len(self._graph.find_connected_components([v, w])) == 1:
            return True
        # v and w are a blocked pair, and p-q was the only link between their components. So each takes the far end
        # instead.
        self._graph.remove_link(v, p)
        self._graph.remove_link(w, q)
        can_swap_ends = self._can_link(v, q) and self._can_link(w, p)
        for pair in ((v, q), (w, p)) if can_swap_ends else ((p, q),):
            self._graph.add_link(*pair)
        return can_swap_ends

    def _choose_link_to_replace(self, v: str, w: str) -> tuple[str, str] | None:
        """Choose a link p-q to replace with v-p and w-q, from a sample or, if the sample has none, from all links."""
        graph = self._graph
        draw = self._rng.random
        candidates: list[tuple[str, str]] = []
        for _ in range(2 * self._link_sample_size + EXTRA_RANDOM_LINK_SAMPLES):
            p = graph.nodes[int(draw() * len(graph.nodes))]
            peers = graph.neighbors_by_node[p]
            slot = int(draw() * graph.max_degree)
            if slot < len(peers) and self._can_link(v, p) and self._can_link(w, peers[slot]):
                candidates.append((p, peers[slot]))
                if len(candidates) == self._link_sample_size:
                    break
        if not candidates:
            suitable_nodes = (p for p in graph.nodes if self._can_link(v, p))
            candidates = [(p, q) for p in suitable_nodes for q in graph.neighbors_by_node[p] if self._can_link(w, q)]
        if not candidates:
            return None
        get_delay_ms = self._get_delay_ms
        weights = [
            self._selection_weight_for_detour(get_delay_ms(v, p) + get_delay_ms(w, q) - get_delay_ms(p, q))
            for p, q in candidates
        ]
        return self._rng.choices(candidates, weights)[0]

    def _selection_weight_for_detour(self, detour_ms: float) -> float:
        return 1.0 if self._picks_links_uniformly else (max(detour_ms, 0.0) + DETOUR_WEIGHT_SMOOTHING_MS) ** -2

    def _can_link(self, node: str, peer: str) -> bool:
        peers = self._graph.neighbors_by_node[node]
        return node != peer and peer not in peers and peer not in self._forbidden_peers_by_node.get(node, ())

    def _link_if_below_max_degree(self, node: str, peer: str) -> None:
        slots = self._graph.nodes_below_max_degree
        if node in slots and peer in slots and self._can_link(node, peer):
            self._graph.add_link(node, peer)
