"""Fast path for a large PUT of one graph: comparing the document with the graph while other updates go on.

Theory of operation. A new version of a large graph usually differs little from the old one, so most of its time goes
into reading the old one. Without blank nodes, the delta depends only on that graph and on its inferred triples. So a
worker thread computes the delta before the write is queued. It holds the store's lock only while it reads a block of
lines. Any write to the graph from then on makes the plan stale, and the core then plans the PUT itself.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial
from weakref import WeakKeyDictionary

from pyoxigraph import NamedNode

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import EarlyPlan, GraphName, GraphStoreOperation, GraphStoreWrite, QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.update.graph_writes import compute_graph_write_delta


class _StalePlanError(Exception):
    """The graph has changed while it was read."""


class EarlyPlanner:
    """The maker of early plans for one dataset. The store's lock guards its state."""

    def __init__(self, dataset: Dataset) -> None:
        self._dataset = dataset
        self._graphs_by_plan: WeakKeyDictionary[EarlyPlan, set[GraphName]] = WeakKeyDictionary()
        dataset.add_change_listener(self._record_write, self._drop_plans)

    def attach_plan(self, write: GraphStoreWrite) -> GraphStoreWrite:
        """Return a write with its `early_plan`, or unchanged if it can have none. Call this on a worker thread."""
        if write.operation is not GraphStoreOperation.REPLACE or write.graph is None or "_:" in write.triples:
            return write
        plan = EarlyPlan()
        # The core reports any error, after it has checked whether the write is a retry.
        with self._dataset.store_lock, suppress(BrokerError, ValueError, OSError, _StalePlanError):
            graph = NamedNode(write.graph)
            store = self._dataset.store
            if store.contains_named_graph(graph):
                self._graphs_by_plan[plan] = {graph, DerivedKind.INFERRED.name_graph(graph)}
                delta = compute_graph_write_delta(store, write, "", partial(self._pause, plan))
                if plan in self._graphs_by_plan:
                    plan.delta = delta
                    return replace(write, early_plan=plan)
        return write

    def _pause(self, plan: EarlyPlan) -> None:
        with self._dataset.store_lock.pause():
            pass
        if plan not in self._graphs_by_plan:
            raise _StalePlanError

    def _record_write(self, delta: QuadDelta) -> None:
        if not self._graphs_by_plan:
            return
        changed_graphs = delta.list_changed_graphs() | delta.dropped_graphs
        for plan, graphs in list(self._graphs_by_plan.items()):
            if not graphs.isdisjoint(changed_graphs):
                plan.delta = None
                del self._graphs_by_plan[plan]

    def _drop_plans(self) -> None:
        for plan in self._graphs_by_plan:
            plan.delta = None
        self._graphs_by_plan.clear()
