"""The nodes that can be reached in a directed graph, which may be deep and have cycles."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from typing import TypeVar

_Node = TypeVar("_Node", bound=Hashable)


def find_reachable(starts: Iterable[_Node], list_successors: Callable[[_Node], Iterable[_Node]]) -> set[_Node]:
    """Return the start nodes, and all nodes to which a chain of successors leads from them."""
    reached = set(starts)
    pending = list(reached)
    while pending:
        for successor in list_successors(pending.pop()):
            if successor not in reached:
                reached.add(successor)
                pending.append(successor)
    return reached
