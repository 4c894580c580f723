"""The life cycle of a plan's window indexes (see `windows`): their loading, their updates and their limits."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import TypeAlias

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import DatasetView, Query
from triplewire.spu.analysis.analysis import QueryAnalyzer
from triplewire.spu.instances import ParameterValue

from .network import Network
from .operators.sources import SourceQuery
from .paths.table import PathTable
from .rules import Plan, Source
from .run import Run
from .tables import QuadTable
from .windows import WindowIndex, WindowPartition

LoadedWindows: TypeAlias = Sequence[
    tuple[WindowIndex, WindowPartition | None]
]  # None for a partition that is too large


class PlanWindows:
    """The window indexes of one plan. Only `load` may run in a background task.

    Attributes:
        indexes: The index of each marked link.
    """

    def __init__(self, plan: Plan, network: Network, analyze: QueryAnalyzer) -> None:
        self.indexes = {link: WindowIndex(link, plan) for link in plan.list_lookups() if link.window is not None}
        self._network = network
        self._analyze = analyze
        self._counted_size = 0

    def add(self, values: Sequence[ParameterValue]) -> None:
        """Count an instance as a user of its partitions."""
        for index in self.indexes.values():
            index.add_user(values)

    def remove(self, values: Sequence[ParameterValue]) -> None:
        """Undo one call of `add`, and free the partitions that have no user left."""
        for index in self.indexes.values():
            index.remove_user(values)
        self._enforce_limits()

    def list_missing(self, values: Sequence[ParameterValue]) -> list[WindowIndex]:
        """List the indexes that lack the partition for an instance."""
        return [index for index in self.indexes.values() if index.needs_partition(values)]

    def load(self, query: Query, values: Sequence[ParameterValue], dataset: DatasetView) -> LoadedWindows:
        """Read an instance's missing partitions from the store. Raises BrokerError."""
        limits = self._network.limits
        max_rows = int(min(limits.state_rows_per_query, limits.result_rows))
        partitions = []
        for index in self.list_missing(values):
            where = index.format_where(values, dataset.now_ns)
            links = SourceQuery.create(query, self._analyze(query).parse(query), "?origin ?event ?graph", where)
            partition = None
            with suppress(RequestTooLarge):
                rows = dataset.evaluate(links.build(f"LIMIT {max_rows + 1}")).rows
                if len(rows) <= max_rows:
                    partition = index.build_partition(values, rows)
            partitions.append((index, partition))
        return partitions

    def install(self, values: Sequence[ParameterValue], partitions: LoadedWindows) -> None:
        """Add loaded partitions. If they come from a snapshot, the caller must replay the later writes next."""
        for index, partition in partitions:
            if partition is None:
                index.disable()
            elif index.needs_partition(values):  # another instance may have loaded it in the meantime
                index.install_partition(values, partition)
        self._enforce_limits()

    @contextmanager
    def apply_changes(self, run: Run, tables: Mapping[Source, QuadTable | PathTable]) -> Iterator[None]:
        """Bring the indexes up to date with a write or with the time. In the block, they also show the old state."""
        run.budget.restart(math.inf, math.inf)  # this work is linear in the changes, and must not stop halfway
        try:
            for index in self.indexes.values():
                index.open(run, tables)
            yield
        finally:
            for index in self.indexes.values():
                index.close()
            self._enforce_limits()

    def _enforce_limits(self) -> None:
        """Update the network's total of indexed links, and disable the indexes if they exceed a limit."""
        network = self._network
        size = sum([index.size for index in self.indexes.values()])
        others_size = network.window_row_count - self._counted_size
        if size and size > min(network.limits.state_rows_per_query, network.limits.state_rows - others_size):
            for index in self.indexes.values():
                index.disable()
            size = 0
        network.window_row_count = others_size + size
        self._counted_size = size
