"""Series that a SELECT chooses and labels, and the combination of their aggregates.

A read can pass a SELECT in the parameter `keys`. The columns that are named like the variables of the history's key
choose the series. All other columns are *labels*, such as a sensor's room. The series with the same labels are a
*group*, whose aggregates the parameter `combine` reduces to one row for each interval.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cache

from pyoxigraph import QueryResultsFormat, QuerySolutions, Triple, parse_query_results

from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.wire.aggregates import RESERVED_COLUMNS

from .exact_sums import compute_sum_and_mean, round_use
from .meter_summaries import METER_AGGREGATES
from .reading import MAX_ROWS, HistorySnapshot, KeyTerm, Series

# The cells of TSV results in the columns of the labels.
Labels = tuple[str, ...]
# The sum, the count, the minimum and the maximum of some values.
_Totals = tuple[float, int, float, float]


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
        self._combination = combination
        self._aggregates = aggregates
        self._series_counts: dict[int, int] = {}
        # By column, and then by the start of the interval. The garbage collector soon ignores tuples of numbers.
        self._totals: list[dict[int, _Totals]] = [{} for _ in aggregates]

    def __len__(self) -> int:
        return len(self._series_counts)

    def add(self, time_us: int, values: Sequence[float | None]) -> None:
        """Add the aggregates of one series in the interval that starts at `time_us`."""
        self._series_counts[time_us] = self._series_counts.get(time_us, 0) + 1
        for column, value in enumerate(values):
            if value is None:
                continue
            totals = self._totals[column]
            if time_us not in totals:
                totals[time_us] = (value, 1, value, value)
                continue
            total, count, minimum, maximum = totals[time_us]
            if value < minimum:
                minimum = value
            elif value > maximum:
                maximum = value
            totals[time_us] = (total + value, count + 1, minimum, maximum)

    def __iter__(self) -> Iterator[tuple[int, Sequence[float | None]]]:
        """Yield the start of each interval, with the number of its series followed by the combined aggregates."""
        times = sorted(self._series_counts)
        columns: list[Sequence[float | None]] = [[self._series_counts[time_us] for time_us in times]]
        for aggregate, totals in zip(self._aggregates, self._totals, strict=True):
            values = self._combine(totals)
            if aggregate in METER_AGGREGATES:
                values = {time_us: value and round_use(value) for time_us, value in values.items()}
            columns.append(list(map(values.get, times)))
        return zip(times, zip(*columns, strict=True), strict=True)

    def _combine(self, totals: dict[int, _Totals]) -> Mapping[int, float | None]:
        """Return the combined value of one column in each interval."""
        if self._combination == "min":
            return {time_us: minimum for time_us, (_, _, minimum, _) in totals.items()}
        if self._combination == "max":
            return {time_us: maximum for time_us, (_, _, _, maximum) in totals.items()}
        is_mean = self._combination == "mean"
        values: dict[int, float | None] = {}
        for time_us, (total, count, minimum, maximum) in totals.items():
            if isinstance(total, int):
                values[time_us] = total / count if is_mean else total
            else:
                values[time_us] = compute_sum_and_mean(total, count, minimum, maximum, count)[is_mean]
        return values
