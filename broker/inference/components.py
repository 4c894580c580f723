"""The strongly connected components of a directed graph, and the cycles in them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from typing import TypeVar

_NodeT = TypeVar("_NodeT", bound=Hashable)


def list_components(
    starts: Iterable[_NodeT], list_successors: Callable[[_NodeT], Iterable[_NodeT]]
) -> list[list[_NodeT]]:
    """Return the components that can be reached from some nodes, each before those that it leads to.

    This is Tarjan's algorithm, without recursion. It calls `list_successors` once for each node.
    """
    components: list[list[_NodeT]] = []
    open_nodes: list[_NodeT] = []  # the visited nodes that have no component yet
    positions: dict[_NodeT, int] = {}  # in `open_nodes`, or -1 for a node with a component
    path: list[tuple[int, Iterator[_NodeT]]] = [(-1, iter(starts))]
    lowest_positions = [-1]  # that each node of the path can reach
    while path:
        position, successors = path[-1]
        for node in successors:
            if node not in positions:
                positions[node] = len(open_nodes)
                path.append((len(open_nodes), iter(list_successors(node))))
                lowest_positions.append(len(open_nodes))
                open_nodes.append(node)
                break
            if 0 <= positions[node] < lowest_positions[-1]:
                lowest_positions[-1] = positions[node]
        else:
            path.pop()
            lowest_position = lowest_positions.pop()
            if lowest_position < position:
                lowest_positions[-1] = min(lowest_positions[-1], lowest_position)
            elif path:
                components.append(open_nodes[position:])
                positions.update(dict.fromkeys(components[-1], -1))
                del open_nodes[position:]
    return components[::-1]


def find_cycle(
    start: _NodeT, component: Collection[_NodeT], list_successors: Callable[[_NodeT], Iterable[_NodeT]]
) -> list[_NodeT]:
    """Return the nodes of a shortest cycle from `start` within its component, or an empty list if it has none."""
    members = set(component)
    predecessors: dict[_NodeT, _NodeT] = {}
    queue = deque([start])
    while queue and start not in predecessors:
        node = queue.popleft()
        for successor in list_successors(node):
            if successor in members and successor not in predecessors:
                predecessors[successor] = node
                queue.append(successor)
    if start not in predecessors:
        return []
    cycle = [predecessors[start]]
    while cycle[-1] != start:
        cycle.append(predecessors[cycle[-1]])
    return cycle[::-1]
