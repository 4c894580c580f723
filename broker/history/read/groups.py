"""Series that a SELECT chooses and labels, and the combination of their aggregates.

A read can pass a SELECT in the parameter `keys`. The columns that are named like the variables of the history's key
choose the series. All other columns are *labels*, such as a sensor's room. The series with the same labels are a
*group*, whose aggregates the parameter `combine` reduces to one row for each interval.
"""

from __future__ import annotations

import operator
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cache

from pyoxigraph import QueryResultsFormat, QuerySolutions, Triple, parse_query_results

from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.wire.aggregates import RESERVED_COLUMNS

from .meter_summaries import METER_AGGREGATES, round_use
from .reading import MAX_ROWS, HistorySnapshot, KeyTerm, Series

# The cells of TSV results in the columns of the labels.
Labels = tuple[str, ...]
_REDUCERS: dict[str, Callable[[float, float], float]] = {
    "sum": operator.add,
    "mean": operator.add,
    "min": min,
    "max": max,
}


class KeyTable:
    """The TSV results of the query in the parameter `keys`.

    Raises:
        MalformedRequest: No column is named like a variable of the key, or a label has the name of another column.
    """

    def __init__(self, tsv: bytes, definition: HistoryDefinition, aggregates: Sequence[str] = ()) -> None:
        self._tsv = tsv
        names = [variable.value for variable in self._parse().variables]
        key_variables = definition.key_variables
        self._key_positions = {
            index: key_variables.index(name) for index, name in enumerate(names) if name in key_variables
        }
        self._label_indexes = [index for index in range(len(names)) if index not in self._key_positions]
        self.label_columns = [names[index] for index in self._label_indexes]
        if not self._key_positions:
            variables = " or ".join(f"?{name}" for name in key_variables)
            raise MalformedRequest(f"the query in keys must select {variables}, which is the key of {definition.name}")
        for name in self.label_columns:
            if name in RESERVED_COLUMNS or name in aggregates or name in definition.key_columns:
                raise MalformedRequest(
                    f"the query in keys selects ?{name}, which is the name of a column of points; "
                    "rename that variable, or leave it out"
                )

    def _parse(self) -> QuerySolutions:
        solutions = parse_query_results(self._tsv, format=QueryResultsFormat.TSV)
        assert isinstance(solutions, QuerySolutions)
        return solutions

    def label_series(self, snapshot: HistorySnapshot) -> dict[Series, list[Labels]]:
        """Return the chosen series, each with its distinct labels in order.

        Raises:
            RequestTooLarge: The rows choose too many series.
        """

        @cache
        def find_series(position: int, term: KeyTerm | Triple | None) -> set[Series]:
            return set() if term is None or isinstance(term, Triple) else snapshot.find_series(position, [term])

        labels_by_series: dict[Series, set[Labels]] = defaultdict(set)
        pair_count = 0
        for solution, line in zip(self._parse(), self._tsv.split(b"\n")[1:], strict=False):
            snapshot.check_deadline()
            cells = line.decode().split("\t")
            labels = tuple(cells[index] for index in self._label_indexes)
            matches = [find_series(position, solution[index]) for index, position in self._key_positions.items()]
            for series in set.intersection(*sorted(matches, key=len)):
                pair_count += labels not in labels_by_series[series]
                labels_by_series[series].add(labels)
            if pair_count > MAX_ROWS:
                raise RequestTooLarge(f"the query in keys chooses more than {MAX_ROWS} series and labels; select fewer")
        return {series: sorted(labels) for series, labels in labels_by_series.items()}


class CombinedRows:
    """The rows of one group. Each column combines the series that have a value in that column."""

    def __init__(self, combination: str, aggregates: Sequence[str]) -> None:
        self._aggregates = aggregates
        self._reduce = _REDUCERS[combination]
        self._is_mean = combination == "mean"
        self._series_counts: dict[int, int] = {}
        # By column, and then by the start of the interval. The garbage collector does not visit dicts of numbers.
        self._totals: dict[int, dict[int, float]] = defaultdict(dict)
        self._value_counts: dict[int, dict[int, int]] = defaultdict(dict)

    def __len__(self) -> int:
        return len(self._series_counts)

    def add(self, time_us: int, values: Sequence[float | None]) -> None:
        """Add the aggregates of one series in the interval that starts at `time_us`."""
        self._series_counts[time_us] = self._series_counts.get(time_us, 0) + 1
        for column, value in enumerate(values):
            totals, value_counts = self._totals[column], self._value_counts[column]
            if value is not None:
                totals[time_us] = self._reduce(totals[time_us], value) if time_us in totals else value
                value_counts[time_us] = value_counts.get(time_us, 0) + 1

    def __iter__(self) -> Iterator[tuple[int, list[float | None]]]:
        """Yield the start of each interval, with the number of its series followed by the combined aggregates."""
        for time_us in sorted(self._series_counts):
            values: list[float | None] = [self._series_counts[time_us]]
            for column, totals in self._totals.items():
                total = totals.get(time_us)
                if total is not None and self._is_mean:
                    total /= self._value_counts[column][time_us]
                values.append(round_use(total) if total and self._aggregates[column] in METER_AGGREGATES else total)
            yield time_us, values
