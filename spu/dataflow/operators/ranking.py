"""The operator for ORDER BY with LIMIT or OFFSET, which stores the top rows and a reserve of their successors.

The changed rows go into a `RankedWindow`. When removals have used up the reserve, the operator reads the top rows again
with a larger reserve. It gets them from the store, or from its rule if that rule reads another operator.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from operator import itemgetter

from triplewire.broker.model import Row
from triplewire.broker.sparql.expressions.numbers import parse_count

from .operator import Operator, OperatorInputs, RowWeights, name_cause
from .ranked_window import RankedWindow, WindowSpec
from .sources import format_variables

_FIRST_RESERVE, _MAX_RESERVE, _RESERVE_GROWTH = 32, 2048, 8
_BY_WEIGHT = itemgetter(1)


class RankingOperator(Operator):
    """The top rows of one query. A row of its rule has the columns, and then the sort keys."""

    def __init__(self, spec: WindowSpec, *, reads_operators: bool) -> None:
        super().__init__()
        self._spec = spec
        self._key_count = len(spec.descending)
        self._reads_operators = reads_operators
        self._reserve = _MAX_RESERVE if reads_operators else _FIRST_RESERVE
        self._window: RankedWindow[Row] = RankedWindow(spec, self._reserve)

    @property
    def size(self) -> int:
        """The number of top rows and successors."""
        return self._window.size

    @property
    def ordered_rows(self) -> Sequence[Row]:
        """The operator's rows, in order."""
        return self._window.items()

    @property
    def has_made_choice(self) -> bool:
        """Whether rows tie across an end of the window."""
        return self._window.has_tie_at_end

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store find the top rows."""
        if inputs.needs_large_reserves:
            self._reserve = _MAX_RESERVE
        self._window = self._read_window_from_store(inputs)
        self.rows.update((row, 1) for row in self.ordered_rows)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        change: Counter[Row] = Counter()
        self._update(self._window, sorted(changes, key=_BY_WEIGHT), change, inputs)
        if not self._window.is_exhausted:
            return change
        self._reserve = min(self._reserve * _RESERVE_GROWTH, _MAX_RESERVE)
        with name_cause("removals have used up the reserve of next rows"):
            if self._reads_operators:
                self._window = self._fill_window(inputs.read_rows(), inputs)
            else:
                self._window = self._read_window_from_store(inputs)
        change = Counter(self.ordered_rows)
        change.subtract(self.rows.counts)
        return change

    def _update(
        self, window: RankedWindow[Row], rows: RowWeights, change: Counter[Row] | None, inputs: OperatorInputs
    ) -> None:
        for row, weight in rows:
            inputs.spend()
            window.update(row[: -self._key_count], row[-self._key_count :], weight, change)

    def _fill_window(self, rows: RowWeights, inputs: OperatorInputs) -> RankedWindow[Row]:
        """Return a new window with these rows."""
        # Start with the rows that subscribers already have, because rows that tie keep their order.
        positions = {row: position for position, row in enumerate(self.ordered_rows)}
        rows = sorted(rows, key=lambda item: positions.get(item[0][: -self._key_count], math.inf))
        window: RankedWindow[Row] = RankedWindow(self._spec, self._reserve)
        self._update(window, rows, None, inputs)
        return window

    def _read_window_from_store(self, inputs: OperatorInputs) -> RankedWindow[Row]:
        source = inputs.get_source()
        new_names, limit = source.create_names(), self._spec.end + self._reserve
        rows_query, sort_columns = source.build_rows(new_names, with_sort_keys=True)
        keys = zip(sort_columns, self._spec.descending, strict=True)
        order = " ".join(f"DESC(?{name})" if is_descending else f"?{name}" for name, is_descending in keys)
        query = rows_query.build(f"ORDER BY {order} LIMIT {limit}")
        if self._spec.is_distinct:
            columns = format_variables(dict.fromkeys((*source.columns, *sort_columns)))
            projection = f"{columns} (COUNT(*) AS ?{next(new_names)})"
            # Without a sub-SELECT, the store can find the top rows from the pattern of the first key.
            if source.has_only_variables:
                counted = replace(rows_query, projection=projection)
            else:
                counted = rows_query.select_from(projection)
            query = counted.build(f"GROUP BY {columns} ORDER BY {order} LIMIT {limit}")
        results = inputs.dataset.evaluate(query)
        positions = list(map(results.vars.index, (*source.columns, *sort_columns)))
        window = self._fill_window(
            (
                (
                    tuple([row[position] for position in positions]),
                    parse_count(row[-1]) if self._spec.is_distinct else 1,
                )
                for row in results.rows
            ),
            inputs,
        )
        if len(results.rows) == limit:
            window.mark_incomplete()
        return window
