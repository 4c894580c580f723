"""The links of an overlay as a simple graph with a maximum degree, which tracks whose neighbors have changed.

Everything is stored in insertion order, so the same calls build the same graph in every process.
"""

from __future__ import annotations

from collections.abc import Sequence


class OverlayGraph:
    """An undirected graph in which each node has at most `degree` neighbors.

    Callers may read `nodes`, `peers` (each node's neighbors) and `open_nodes` (the nodes with a free slot).
    """

    def __init__(self, degree: int) -> None:
        self.degree = degree
        self.nodes: list[str] = []
        self.peers: dict[str, list[str]] = {}
        self.open_nodes: dict[str, None] = {}
        self._node_indexes: dict[str, int] = {}  # position of each node in `nodes`
        self._previous_peers: dict[str, list[str]] = {}  # of the nodes changed since `pop_changed_nodes`

    def count_free_slots(self, node: str) -> int:
        """Return how many more neighbors the node can have."""
        return self.degree - len(self.peers[node])

    def add(self, node: str) -> None:
        """Add a node without neighbors."""
        self._node_indexes[node] = len(self.nodes)
        self.nodes.append(node)
        self.peers[node] = []
        self.open_nodes[node] = None

    def remove(self, node: str) -> list[str]:
        """Remove a node and its links in constant time, and return its former neighbors."""
        peers = list(self.peers[node])
        for peer in peers:
            self.unlink(node, peer)
        del self.peers[node], self.open_nodes[node]
        last_node, index = self.nodes.pop(), self._node_indexes.pop(node)
        if last_node != node:
            self.nodes[index] = last_node
            self._node_indexes[last_node] = index
        return peers

    def link(self, a: str, b: str) -> None:
        """Link two distinct nodes that each have a free slot and are not linked yet."""
        for node, peer in ((a, b), (b, a)):
            peers = self.peers[node]
            self._previous_peers.setdefault(node, peers.copy())
            peers.append(peer)
            if len(peers) == self.degree:
                del self.open_nodes[node]

    def unlink(self, a: str, b: str) -> None:
        """Remove the link between two neighbors."""
        for node, peer in ((a, b), (b, a)):
            peers = self.peers[node]
            self._previous_peers.setdefault(node, peers.copy())
            peers.remove(peer)
            self.open_nodes[node] = None

    def exchange_links(self, a: str, b: str, c: str, e: str) -> None:
        """Replace the links a-b and c-e with a-c and b-e. Calling it again with b and c swapped undoes that."""
        self.unlink(a, b)
        self.unlink(c, e)
        self.link(a, c)
        self.link(b, e)

    def set_baseline(self, reported: dict[str, list[str]]) -> None:
        """Make the next `pop_changed_nodes` compare these nodes with the `reported` neighbors, not their previous ones."""
        self._previous_peers |= reported

    def pop_changed_nodes(self) -> frozenset[str]:
        """Return the nodes whose neighbors have changed since the last call."""
        previous_peers, self._previous_peers = self._previous_peers, {}
        return frozenset(
            node
            for node, peers in previous_peers.items()
            if node in self.peers and set(peers) != set(self.peers[node])
        )

    def find_components(self, roots: Sequence[str]) -> list[list[str]]:
        """Group `roots` by connected component, and return the nodes visited in each component.

        A breadth-first search runs from every root in lockstep, until all have met or at most one can
        continue. In a connected graph, that
        visits only a small part of it.
        """
        parents = list(range(len(roots)))
        search_by_node = {root: search for search, root in enumerate(roots)}
        frontiers = [[root] for root in roots]

        def find_representative(search: int) -> int:
            while parents[search] != search:
                parents[search] = parents[parents[search]]
                search = parents[search]
            return search

        component_count = len(roots)
        while (
            component_count > 1
            and len({find_representative(search) for search, frontier in enumerate(frontiers) if frontier})
            > 1
        ):
            for search, frontier in enumerate(frontiers):
                reached: list[str] = []
                for node in frontier:
                    for peer in self.peers[node]:
                        if peer not in search_by_node:
                            search_by_node[peer] = search
                            reached.append(peer)
                        elif find_representative(search_by_node[peer]) != find_representative(search):
                            parents[find_representative(search_by_node[peer])] = find_representative(search)
                            component_count -= 1
                frontiers[search] = reached
        components: dict[int, list[str]] = {}
        for node, search in search_by_node.items():
            components.setdefault(find_representative(search), []).append(node)
        return list(components.values())
