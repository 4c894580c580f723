"""The interface of the operators, and the state of one subscribed query."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Protocol, TypeAlias

from triplewire.broker.model import DatasetView, Query, Row
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.dataflow.run import NEW
from triplewire.spu.mistakes import InconsistentState

from .sources import SelectSource

# Rows with the change of their number of copies.
RowWeights: TypeAlias = Iterable[tuple[Row, int]]


def add_weight(counts: dict[Row, int], row: Row, weight: int) -> int:
    """Change a row's count, and drop the row if that becomes zero. Return the new count."""
    count = counts.get(row, 0) + weight
    if count:
        counts[row] = count
    else:
        counts.pop(row, None)
    return count


class RowBag:
    """Rows with their counts, and the indexes that lookups have needed."""

    __slots__ = ("_indexes", "counts")

    def __init__(self, rows: RowWeights = ()) -> None:
        self.counts: dict[Row, int] = {}
        self._indexes: dict[tuple[int, ...], dict[Row, dict[Row, int]]] = {}
        self.update(rows)

    def update(self, rows: RowWeights) -> None:
        """Change the counts of rows."""
        for row, weight in rows:
            add_weight(self.counts, row, weight)
            for positions, index in self._indexes.items():
                _add_to_index(index, positions, row, weight)

    def apply_change(self, change: Collection[tuple[Row, int]]) -> None:
        """Change the counts of distinct rows. If one would be negative, only raise InconsistentState."""
        for row, weight in change:
            if weight < 0 and self.counts.get(row, 0) < -weight:
                raise InconsistentState
        self.update(change)

    def find_counts(self, positions: tuple[int, ...], key: Row) -> Mapping[Row, int]:
        """Return the rows that have the values `key` at these positions, with their counts."""
        if not positions:
            return self.counts
        if positions not in self._indexes:
            self._indexes[positions] = {}
            for row, count in self.counts.items():
                _add_to_index(self._indexes[positions], positions, row, count)
        return self._indexes[positions].get(key, {})

    def find(self, positions: tuple[int, ...], key: Row) -> Iterable[Row]:
        """Return each copy of the rows that have the values `key` at these positions."""
        return _repeat_rows(self.find_counts(positions, key))


def _add_to_index(index: dict[Row, dict[Row, int]], positions: tuple[int, ...], row: Row, weight: int) -> None:
    key = tuple([row[position] for position in positions])
    bucket = index.setdefault(key, {})
    add_weight(bucket, row, weight)
    if not bucket:
        del index[key]


def _repeat_rows(counts: Mapping[Row, int]) -> Iterable[Row]:
    if len(counts) == 1:
        return [*counts] * sum(counts.values())
    return (row for row, count in counts.items() for _ in range(count))


class OperatorInputs(Protocol):
    """The ways in which an operator can read its input anew. The methods raise BrokerError."""

    @property
    def dataset(self) -> DatasetView:
        """The dataset in its current state."""

    @property
    def depends_on_choice(self) -> bool:
        """Whether the input depends on an earlier operator's free choice. Only `read_rows` can then provide it."""

    @property
    def needs_large_reserves(self) -> bool:
        """Whether the query has been too slow for the core, so that `load` should make another read unlikely."""

    def spend(self) -> None:
        """Count the work for one row toward the query's budget."""

    def get_source(self) -> SelectSource:
        """Return the part of the query from which the store can compute the state, unless that `depends_on_choice`."""

    def analyze(self, query: Query) -> QueryAnalysis:
        """Analyze a query that was built from the source."""

    def read_rows(self, key: Row = ()) -> RowWeights:
        """Return the rows of the operator's rule that start with `key`, without a query to the store."""


class Operator(ABC):
    """An operator of one subscribed query. It is empty at first. After an error, it must not be used again.

    Attributes:
        rows: The operator's rows, as later rules and subscribers have seen them.
    """

    def __init__(self) -> None:
        self.rows = RowBag()
        self._last_change: Mapping[Row, int] | RowBag | None = None

    @abstractmethod
    def load(self, inputs: OperatorInputs) -> None:
        """Let the store compute the state and the rows. Any thread may call this. Raises BrokerError."""

    @abstractmethod
    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        """Update the state, and return the change of the operator's rows. A weight in it may be zero."""

    @property
    @abstractmethod
    def size(self) -> int:
        """The number of rows and values that the operator stores."""

    def apply(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        """Take changed rows of the operator's rule, and return the change of its own rows. Raises BrokerError.

        Until `commit`, lookups in the old state do not see that change. After an error, `rows` is unchanged. The error
        is InconsistentState if a removed row cannot have been added.
        """
        change = {row: weight for row, weight in self._compute_change(changes, inputs).items() if weight}
        self.rows.apply_change(change.items())
        self._last_change = change or None
        return change

    def commit(self) -> None:
        """Forget the old state."""
        self._last_change = None

    def find(self, state: int, positions: tuple[int, ...], key: Row) -> Iterable[Row]:
        """Return each copy of the rows that have the values `key` at these positions, in the old or the new state."""
        if state == NEW or self._last_change is None:
            return self.rows.find(positions, key)
        if not isinstance(self._last_change, RowBag):
            self._last_change = RowBag(self._last_change.items())
        weights = self._last_change.find_counts(positions, key)
        if not weights:
            return self.rows.find(positions, key)
        counts = dict(self.rows.find_counts(positions, key))
        for row, weight in weights.items():
            add_weight(counts, row, -weight)
        return _repeat_rows(counts)


@dataclass(slots=True)
class QueryState:
    """The state of one subscribed query.

    Attributes:
        query: The query, or another with the same plan and parameters.
        operators: One operator for each stage of the plan.
        results: The rows that the subscribers have. They may be the very rows of the last operator.
        counted_size: The size with which the query counts toward the limit for all queries.
    """

    query: Query
    operators: list[Operator]
    results: RowBag
    counted_size: int = 0

    @property
    def size(self) -> int:
        """The number of rows and values that the operators store."""
        return sum([operator.size for operator in self.operators])
