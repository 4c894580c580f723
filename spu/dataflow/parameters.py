"""The table of a plan's subscribed instances, which every rule joins.

The table has one `ParameterRow` for each combination of parameter values. A parameter in which all rows have agreed so
far is compiled as a constant. The other parameters *vary*, and rules read them from the rows.

An index of the table finds the rows by the values of some varying parameters. For `?s :room ROOM ; :value ?v FILTER(?v
> LIMIT)`, a join knows the room of a changed sensor, and looks up the instances for that room. LIMIT is a *threshold*:
a parameter that a filter compares with a value. The rows with the same key are sorted by the threshold, so that the
lookup skips the instances which would reject ?v.

The value of a parameter can also be a whole `WatchList`. The join then first finds the lists that have the sensor
(`list_indexes`), and uses each list as a key like any other value.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, NamedTuple

from pyoxigraph import Literal

from triplewire.broker.model import Term
from triplewire.broker.sparql.expressions.numbers import ROUNDING_TOLERANCE, parse_number
from triplewire.spu.instances import ParameterValue, QueryTemplateInstance
from triplewire.spu.watch_list import WatchList

from .list_indexes import ListIndex, TermListIndex, ValueListIndex
from .operators.operator import QueryState
from .tables import Positions, make_picker

_SAMPLE_SIZE, _SAMPLED_ROWS_PER_LIST = 256, 8
_MAX_SHORT_LIST_ROWS = 32


@dataclass(slots=True, eq=False)
class ParameterRow:
    """One combination of parameter values, which queries share if they differ only in the names of their columns.

    Rules, operators and `Program` never see those names, so the "instance" in their code is a `ParameterRow`. Rows
    compare by identity.

    Attributes:
        values: One value for each slot in `Plan.parameters`.
        state: The operators and the results, if the plan has operators.
        instances: The queries whose subscribers are notified of this row's changes.
    """

    values: tuple[ParameterValue, ...]
    state: QueryState | None = None
    instances: tuple[QueryTemplateInstance, ...] = ()

    @property
    def has_long_list(self) -> bool:
        """Whether a watch list is long enough to add noticeably to the cost of any evaluation by the store."""
        return any(isinstance(value, WatchList) and len(value.rows) > _MAX_SHORT_LIST_ROWS for value in self.values)


class Threshold(NamedTuple):
    """The condition `value operator parameter`, for the parameter at `position`."""

    operator: str
    position: int


class ParameterTable:
    """The parameter rows of one plan, with their indexes.

    Attributes:
        rows: The rows, by their values.
        common_values: The parameters that do not vary, by their index in `Plan.parameters`. A parameter that has begun
            to vary never returns here.
        list_lengths: For each parameter that is a list, at least half the length of the longest one that it has had.
    """

    def __init__(self, first_values: Sequence[ParameterValue]) -> None:
        self.rows: dict[tuple[ParameterValue, ...], ParameterRow] = {}
        self.common_values = dict(enumerate(first_values))
        self._indexes: dict[tuple[Positions, Threshold | None], ParameterIndex] = {}
        self._list_indexes: dict[tuple[int, Positions | None], ListIndex] = {}
        self.list_lengths = {
            position: len(value.rows) for position, value in enumerate(first_values) if isinstance(value, WatchList)
        }

    def admit(self, values: Sequence[ParameterValue]) -> bool:
        """Prepare the table for a row with these values, and return whether the caller must compile the rules again.

        That is necessary if a parameter begins to vary, or if a list is much longer than the join orders assume.
        """
        differing = [position for position, term in self.common_values.items() if values[position] != term]
        for position in differing:
            del self.common_values[position]
            self._indexes, self._list_indexes = {}, {}  # the rules will need others
        lengths = {position: len(_get_list(values, position).rows) for position in self.list_lengths}
        longer = {position: length for position, length in lengths.items() if length > 2 * self.list_lengths[position]}
        self.list_lengths |= longer
        return bool(differing or longer)

    def add(self, row: ParameterRow) -> None:
        """Add a row. The caller must have passed its values to `admit`."""
        self.rows[row.values] = row
        for index in self._indexes.values():
            index.add(row)
        for (position, _), list_index in self._list_indexes.items():
            list_index.add(_get_list(row.values, position))

    def remove(self, row: ParameterRow) -> None:
        """Remove a row."""
        del self.rows[row.values]
        for index in self._indexes.values():
            index.remove(row)
        for (position, _), list_index in self._list_indexes.items():
            list_index.remove(_get_list(row.values, position))

    def get_index(self, positions: Positions, threshold: Threshold | None) -> ParameterIndex:
        """Return the index by the parameters at `positions`, and then by a threshold."""
        if (positions, threshold) not in self._indexes:
            self._indexes[positions, threshold] = ParameterIndex(positions, threshold, self.rows.values())
        return self._indexes[positions, threshold]

    def estimate_bucket_size(self, positions: Positions) -> float:
        """Estimate how many rows have the same parameters at `positions`."""
        if not positions or not self.rows:
            return len(self.rows)
        sample = list(map(make_picker(positions), islice(self.rows, _SAMPLE_SIZE)))
        return len(sample) / len(set(sample))

    def get_list_index(self, position: int, columns: Positions | None) -> ListIndex:
        """Return the index of the lists at `position` by their terms in `columns`, or by value if that is None."""
        if (position, columns) not in self._list_indexes:
            index = self._list_indexes[position, columns] = (
                ValueListIndex() if columns is None else TermListIndex(columns)
            )
            for values in self.rows:
                index.add(_get_list(values, position))
        return self._list_indexes[position, columns]

    def estimate_list_count(self, position: int, columns: Positions) -> float:
        """Estimate how many different lists at `position` have the same terms in `columns`.

        Terms count by their frequency, so that one which most lists have, such as UNDEF, is not averaged away.
        """
        pick, counts = make_picker(columns), Counter[Any]()
        for watch_list in {_get_list(values, position) for values in islice(self.rows, _SAMPLE_SIZE)}:
            counts.update(set(map(pick, watch_list.rows[:_SAMPLED_ROWS_PER_LIST])))
        return sum(count * count for count in counts.values()) / counts.total() if counts else 1


def _get_list(values: Sequence[ParameterValue], position: int) -> WatchList:
    watch_list = values[position]
    assert isinstance(watch_list, WatchList), "the plan has a list at this position"
    return watch_list


class ParameterIndex:
    """An index of parameter rows. A key has the form that `make_picker` gives it."""

    def __init__(self, positions: Positions, threshold: Threshold | None, rows: Iterable[ParameterRow]) -> None:
        self._get_key = make_picker(positions)
        self._threshold = threshold
        # Most keys have one row, which is then stored without a bucket.
        self._entries: dict[Any, ParameterRow | _SortedBucket] = {}
        for row in rows:
            self.add(row)

    def add(self, row: ParameterRow) -> None:
        """Add a row."""
        key = self._get_key(row.values)
        entry = self._entries.setdefault(key, row)
        if entry is row:
            return
        if isinstance(entry, ParameterRow):
            first_row = entry
            entry = self._entries[key] = _SortedBucket(self._threshold)
            entry.add(first_row)
        entry.add(row)

    def remove(self, row: ParameterRow) -> None:
        """Remove a row."""
        key = self._get_key(row.values)
        entry = self._entries[key]
        if isinstance(entry, ParameterRow) or not entry.remove(row):
            del self._entries[key]

    def find(self, key: Any, value: Term | None = None) -> Sequence[ParameterRow]:
        """Return the rows with a key. Rows whose threshold rejects `value` may be left out, but need not be."""
        entry = self._entries.get(key)
        if entry is None:
            return ()
        return (entry,) if isinstance(entry, ParameterRow) else entry.find(value)


class _SortedBucket:
    """Rows with the same key, sorted by their thresholds if those are numbers."""

    def __init__(self, threshold: Threshold | None) -> None:
        self._threshold = threshold
        self._numbers: list[float] = []
        self._sorted_rows: list[ParameterRow] = []
        self._other_rows: dict[ParameterRow, None] = {}

    def _get_number(self, row: ParameterRow) -> float | None:
        limit = None if self._threshold is None else row.values[self._threshold.position]
        return _to_finite_float(limit) if isinstance(limit, Literal) else None

    def add(self, row: ParameterRow) -> None:
        number = self._get_number(row)
        if number is None:
            self._other_rows[row] = None
        else:
            position = bisect_right(self._numbers, number)
            self._numbers.insert(position, number)
            self._sorted_rows.insert(position, row)

    def remove(self, row: ParameterRow) -> bool:
        """Remove a row, and return whether the bucket has other rows."""
        number = self._get_number(row)
        if number is None:
            del self._other_rows[row]
        else:
            position = self._sorted_rows.index(row, bisect_left(self._numbers, number))
            del self._numbers[position], self._sorted_rows[position]
        return bool(self._sorted_rows or self._other_rows)

    def find(self, value: Term | None) -> Sequence[ParameterRow]:
        if self._threshold is None or not self._sorted_rows:
            return [*self._other_rows]
        first, last = 0, len(self._numbers)
        if (number := _to_finite_float(value)) is None:
            last = last if _may_be_number(value) else 0
        else:
            margin = 2 * ROUNDING_TOLERANCE * abs(number) + 1e-30  # a tiny threshold is zero as a float
            if not self._threshold.operator.startswith(">"):
                first = bisect_left(self._numbers, number - margin)
            if not self._threshold.operator.startswith("<"):
                last = bisect_right(self._numbers, number + margin)
        return [*self._sorted_rows[first:last], *self._other_rows]


def _may_be_number(term: Term | None) -> bool:
    try:
        return parse_number(term) is not None
    except ValueError:
        return True


def _to_finite_float(term: Term | None) -> float | None:
    try:
        number = parse_number(term)
    except ValueError:
        return None
    return number.float_value if number is not None and math.isfinite(number.float_value) else None
