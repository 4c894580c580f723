"""The links of an overlay as a simple graph with a maximum degree, which tracks whose neighbors have changed.

Everything is stored in insertion order, so the same calls build the same graph in every process.
"""

from __future__ import annotations

from collections.abc import Sequence


class OverlayGraph:
    """An undirected graph in which each node has at most `max_degree` neighbors.

    Callers may read `nodes`, `neighbors_by_node` (each node's neighbors) and `nodes_below_max_degree` (the nodes with a
    free slot).
    """

    def __init__(self, max_degree: int) -> None:
        self.max_degree = max_degree
        self.nodes: list[str] = []
        self.neighbors_by_node: dict[str, list[str]] = {}
        self.nodes_below_max_degree: dict[str, None] = {}
        self._list_index_by_node: dict[str, int] = {}  # position of each node in `nodes`
        # Only for the nodes that changed since `pop_nodes_with_new_neighbors`.
        self._previous_neighbors_by_node: dict[str, list[str]] = {}

    def count_missing_neighbors(self, node: str) -> int:
        """Return how many more neighbors the node can have."""
        return self.max_degree - len(self.neighbors_by_node[node])

    def add_node(self, node: str) -> None:
        """Add a node without neighbors."""
        self._list_index_by_node[node] = len(self.nodes)
        self.nodes.append(node)
        self.neighbors_by_node[node] = []
        self.nodes_below_max_degree[node] = None

    def remove_node(self, node: str) -> list[str]:
        """Remove a node and its links in constant time, and return its former neighbors."""
        peers = list(self.neighbors_by_node[node])
        for peer in peers:
            self.remove_link(node, peer)
        del self.neighbors_by_node[node], self.nodes_below_max_degree[node]
        last_node = self.nodes.pop()
        index = self._list_index_by_node.pop(node)
        if last_node != node:
            self.nodes[index] = last_node
            self._list_index_by_node[last_node] = index
        return peers

    def add_link(self, a: str, b: str) -> None:
        """Link two distinct nodes that are not linked yet and are both below the maximum number of neighbors."""
        for node, peer in ((a, b), (b, a)):
            peers = self.neighbors_by_node[node]
            self._previous_neighbors_by_node.setdefault(node, peers.copy())
            peers.append(peer)
            if len(peers) == self.max_degree:
                del self.nodes_below_max_degree[node]

    def remove_link(self, a: str, b: str) -> None:
        """Remove the link between two neighbors."""
        for node, peer in ((a, b), (b, a)):
            peers = self.neighbors_by_node[node]
            self._previous_neighbors_by_node.setdefault(node, peers.copy())
            peers.remove(peer)
            self.nodes_below_max_degree[node] = None

    def swap_link_ends(self, a: str, b: str, c: str, e: str) -> None:
        """Replace the links a-b and c-e with a-c and b-e. Calling it again with b and c swapped undoes that."""
        self.remove_link(a, b)
        self.remove_link(c, e)
        self.add_link(a, c)
        self.add_link(b, e)

    def set_previous_neighbors(self, reported: dict[str, list[str]]) -> None:
        """Use each node's `reported` neighbors as the baseline for the next `pop_nodes_with_new_neighbors`."""
        self._previous_neighbors_by_node |= reported

    def pop_nodes_with_new_neighbors(self) -> frozenset[str]:
        """Return the nodes whose neighbors have changed since the last call."""
        previous_peers = self._previous_neighbors_by_node
        self._previous_neighbors_by_node = {}
        return frozenset(
            node
            for node, peers in previous_peers.items()
            if node in self.neighbors_by_node and set(peers) != set(self.neighbors_by_node[node])
        )

    def find_connected_components(self, roots: Sequence[str]) -> list[list[str]]:
        """Group `roots` by connected component, and return the nodes visited in each component.

        A breadth-first search runs from every root in lockstep, until all have met or at most one can continue. In a
        connected graph, that visits only a small part of it.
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
            and len({find_representative(search) for search, frontier in enumerate(frontiers) if frontier}) > 1
        ):
            for search, frontier in enumerate(frontiers):
                reached: list[str] = []
                for node in frontier:
                    for peer in self.neighbors_by_node[node]:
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
