"""Noticing that the dataset has users' own graphs, which roles without a group must not read.

The settings cannot tell that: the graphs outlast the right or the named update that has made them, and a follower has
neither.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from pyoxigraph import NamedNode

from triplewire.broker.model import QuadDelta
from triplewire.broker.rights import CALLER_NAMESPACE

if TYPE_CHECKING:
    from triplewire.broker.dataset.dataset import Dataset


def watch_for_own_graphs(dataset: Dataset, on_found: Callable[[], None]) -> None:
    """Call `on_found` on the running loop, now or before clients are notified of the first user's graph."""
    loop = asyncio.get_running_loop()
    is_found = _has_own_graph(dataset.store.named_graphs())

    def on_write(delta: QuadDelta) -> None:
        nonlocal is_found
        if is_found:
            return
        graphs = dataset.store.named_graphs() if delta.is_large else (quad.graph_name for quad in delta.inserted)
        if is_found := _has_own_graph(graphs):
            loop.call_soon_threadsafe(on_found)

    if is_found:
        on_found()
    else:
        dataset.add_change_listener(on_write)


def _has_own_graph(graphs: Iterable[object]) -> bool:
    return any(isinstance(graph, NamedNode) and graph.value.startswith(CALLER_NAMESPACE) for graph in graphs)
