"""The interface of the operators, and the state of one subscribed query."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol, TypeAlias, TypeVar

from triplewire.broker.errors import CannotRunOnCore
from triplewire.broker.model import DatasetView, Query, Row
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.dataflow.run import NEW
from triplewire.spu.mistakes import InconsistentState

from .sources import SelectSource

# Pairs of a row and the number of its copies that were added, which is negative for removed copies.
RowWeights: TypeAlias = Iterable[tuple[Row, int]]
Spend: TypeAlias = Callable[[int], None]  # counts steps toward the query's budget

_T = TypeVar("_T")


def spend_for_each(items: Iterable[_T], spend: Spend) -> Iterator[_T]:
    """Yield the items, and count a step for each, so that the budget can stop a long loop."""
    for item in items:
        spend(1)
        yield item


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
        """Change the counts of rows, each of which occurs once in `change`.

        Raises:
            InconsistentState: A count would become negative. The bag is unchanged.
        """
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
    """An operator's access to its whole input, through the store or through its rule. The methods raise BrokerError."""

    @property
    def dataset(self) -> DatasetView:
        """The dataset in its current state."""

    @property
    def depends_on_choice(self) -> bool:
        """Whether the input depends on an earlier operator's free choice. Only the rule can then provide it."""

    @property
    def needs_large_reserves(self) -> bool:
        """Whether an operator should load all successors or values that it may, because its query has been too slow."""

    @property
    def times_ns(self) -> tuple[int, int]:
        """The old and the new value of NOW()."""

    def report_deadline(self, deadline_ns: int) -> None:
        """Note that the run has brought a row with this deadline."""

    def spend(self, steps: int = 1) -> None:
        """Count work toward the query's budget. A step is about the work for one row."""

    def get_source(self) -> SelectSource:
        """Return the part of the query from which the store computes the state. Not allowed if `depends_on_choice`."""

    def analyze(self, query: Query) -> QueryAnalysis:
        """Analyze a query that was built from the source."""

    def read_rows(self, key: Row = ()) -> RowWeights:
        """Run the operator's rule, and return its current rows whose first columns have the values `key`."""

    def read_first_rows(self, count: int, *, is_distinct: bool) -> RowWeights:
        """Run the operator's rule until it has found `count` rows, or `count` distinct rows, and return those."""

    def try_count_copies(self, row: Row, max_count: int, max_steps: int) -> int | None:
        """Return how often the operator's rule has a row, up to `max_count`, or None if that takes too many steps."""


@contextmanager
def name_cause(cause: str) -> Iterator[None]:
    """Add the cause of the enclosed work to the description of an error that moves the query to the background."""
    try:
        yield
    except CannotRunOnCore as error:
        error.description = f"{cause}, and {error.description}"
        raise


class Operator(ABC):
    """An operator of one subscribed query. After an error, only its `rows` may still be used.

    A new operator is empty. The program calls either `load` or `fill`. For each change, the program then
    calls `apply`, runs the later rules, which call `find`, and calls `commit`.

    Attributes:
        rows: The operator's current rows.
    """

    def __init__(self) -> None:
        self.rows = RowBag()
        self._last_change: Mapping[Row, int] | RowBag | None = None

    @abstractmethod
    def load(self, inputs: OperatorInputs) -> None:
        """Let the store compute the state and the rows. Any thread may call this. Raises BrokerError."""

    def fill(self, inputs: OperatorInputs) -> None:
        """Compute the state and the rows from the rows of the operator's rule. Raises BrokerError."""
        self.apply(inputs.read_rows(), inputs)

    @abstractmethod
    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        """Update the state, and return the change of the operator's rows. A weight in it may be zero."""

    @property
    @abstractmethod
    def size(self) -> int:
        """The number of rows and values that the operator stores."""

    @property
    def has_made_choice(self) -> bool:
        """Whether another evaluation of the same data could give other rows."""
        return False

    def shrink(self, size: int) -> None:  # noqa: B027 - most operators need all that they store
        """Drop stored values that only save work, until `self.size` is at most `size` or none are left."""

    def apply(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        """Take the changed rows of the operator's rule, update `rows`, and return the weights of its changed rows.

        Until `commit`, `find` can still show the rows from before this call.

        Raises:
            InconsistentState: A removed row cannot have been added before.
            BrokerError: The budget is used up, or the store has failed. After any error, `rows` is unchanged.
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
        results: The rows that the subscribers have. This can be the same object as the last operator's `rows`.
        counted_size: The value of `size` that `Network.state_row_count` currently includes.
    """

    query: Query
    operators: list[Operator]
    results: RowBag
    counted_size: int = 0

    @property
    def size(self) -> int:
        """The number of rows and values that the operators store."""
        return sum([operator.size for operator in self.operators])

    @property
    def has_made_choice(self) -> bool:
        """Whether another evaluation of the same data could give other results."""
        return any(operator.has_made_choice for operator in self.operators)

    def shrink(self, size: int) -> None:
        """Drop stored values that only save work, until `self.size` is at most `size` or none are left."""
        for operator in self.operators:
            operator.shrink(size - (self.size - operator.size))
