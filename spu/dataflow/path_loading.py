"""The building of a query's reachabilities (see `rooted_paths`) while the query is loaded.

A write would otherwise have to build them, and in a large network that exceeds a write's time limit. The query would
move to the background, and start without its reachabilities again when it returns.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple

from triplewire.broker.model import DatasetView
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.units.unit import BackgroundLoad

from .network import Network
from .parameters import ParameterTable
from .path_search import Graph
from .paths import PathTable
from .reachability import Reachability
from .rooted_paths import PathRoot, RootedPathTable, find_root
from .rules import Plan, Slot, Source
from .run import NEW
from .tables import QuadTable

_MIN_RESULT_ROWS = 64  # a write can afford to build a smaller reachability
_STEPS_PER_RESULT_ROW = 100  # so the work stays in proportion to the results
_MAX_STEPS = 1_000_000  # a larger reachability would not fit in the network's caches


class LoadedReachability(NamedTuple):
    """A complete reachability for the root of one instance."""

    root: PathRoot
    graph: Graph
    reachability: Reachability


class PathLoader:
    """A loader of the reachabilities of one plan's queries. Only `load` may run in a background task."""

    def __init__(self, plan: Plan, network: Network) -> None:
        self._plan = plan
        self._network = network
        lookups = ((find_root(lookup, plan), lookup.slots[2:]) for lookup in plan.list_lookups())
        # Under `GRAPH ?g` there is a reachability for each graph, which writes build when they need it.
        self._roots: list[tuple[PathRoot, tuple[Slot, ...]]] = [
            (root, graph) for root, graph in dict.fromkeys(lookups) if root and all(slot < 0 for slot in graph)
        ]
        self._write_counts: dict[QueryTemplateInstance, int] = {}

    def add(self, instance: QueryTemplateInstance, tables: Mapping[Source, QuadTable | PathTable]) -> None:
        """Record that an instance may be loaded from a snapshot of the current dataset."""
        if self._roots:
            self._write_counts[instance] = _count_writes(tables)

    def remove(self, instance: QueryTemplateInstance) -> None:
        """Forget an instance."""
        self._write_counts.pop(instance, None)

    def load(
        self, instance: QueryTemplateInstance, dataset: DatasetView, row_count: int, background: BackgroundLoad | None
    ) -> list[LoadedReachability]:
        """Build the reachabilities of a query that has many results, or that has been too slow for the core.

        Raises:
            CannotRunOnCore: The query must be loaded in the background.
        """
        is_return = background is not None and background.is_return
        if not self._roots or (row_count < _MIN_RESULT_ROWS and not is_return):
            return []
        max_steps = _MAX_STEPS if is_return else min(_STEPS_PER_RESULT_ROW * row_count, _MAX_STEPS)
        network = Network(self._network.limits, self._network.budget.write_budget if background is None else None)
        network.connect(dataset)
        network.budget.restart(len(self._roots) * 2 * _MAX_STEPS)
        network.budget.on_check = None if background is None else background.check_canceled
        tables = network.acquire_tables(self._plan)
        values: dict[Slot, Any] = dict(zip(self._plan.parameters, instance.parameter_values, strict=True))
        loaded = []
        try:
            for root, graph_slots in self._roots:
                table, graph = _get_table(tables, root), tuple(values[slot] for slot in graph_slots)
                reachability = Reachability(table.paths_by_origin[root.column])
                reachability.set_roots(frozenset([values[self._plan.parameters[root.position]]]))
                if network.budget.attempt(max_steps, partial(reachability.complete, table.create_search(graph, NEW))):
                    loaded.append(LoadedReachability(root, graph, reachability))
        finally:
            network.release_tables(tables)
        return loaded

    def install(
        self,
        instance: QueryTemplateInstance,
        loaded: Iterable[LoadedReachability],
        tables: Mapping[Source, QuadTable | PathTable],
        parameters: ParameterTable,
    ) -> None:
        """Give loaded reachabilities to the tables, unless a link has changed since the snapshot."""
        write_count = _count_writes(tables)
        if self._write_counts.get(instance, write_count) == write_count:
            for root, graph, reachability in loaded:
                RootedPathTable(_get_table(tables, root), root, parameters).install(graph, reachability)


def _get_table(tables: Mapping[Source, QuadTable | PathTable], root: PathRoot) -> PathTable:
    table = tables[root.source]
    assert isinstance(table, PathTable)
    return table


def _count_writes(tables: Mapping[Source, QuadTable | PathTable]) -> int:
    return sum(table.write_count for table in tables.values() if isinstance(table, PathTable))
