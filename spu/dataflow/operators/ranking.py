"""The operator for ORDER BY with LIMIT or OFFSET, which stores the top rows and a reserve of their successors.

The changed rows go into a `RankedWindow`. When removals have used up the reserve, the operator reads the top rows again
with a larger reserve. It gets them from the store, or from its rule if that rule reads another operator.

If a sort key has values that Python cannot compare (`spu/term_order.py`), the operator has no window. The store then
evaluates the ranking after each change of the rule's rows, or only sorts those rows if they depend on a free choice
(`sorting.py`). The operator tries to build a window again after 1, 2, 4, 8, ... such changes.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from operator import itemgetter

from pyoxigraph import Literal

from triplewire.broker.model import Row
from triplewire.spu.numbers import parse_count
from triplewire.spu.term_order import StoreEvaluationRequired, literal_kind_expression

from .operator import Operator, OperatorInputs, RowWeights
from .ranked_window import RankedWindow, WindowSpec
from .sorting import rank_by_store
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
        self._window: RankedWindow[Row] | None = RankedWindow(spec, self._reserve)
        self._evaluated_rows: Sequence[Row] = ()  # the rows while there is no window
        self._changes_without_window = 0

    @property
    def size(self) -> int:
        """The number of top rows and successors."""
        return len(self._evaluated_rows) if self._window is None else self._window.size

    @property
    def is_sorted_by_store(self) -> bool:
        """Whether the sort keys have values that Python cannot compare."""
        return self._window is None

    @property
    def ordered_rows(self) -> Sequence[Row]:
        """The operator's rows, in order."""
        return self._evaluated_rows if self._window is None else self._window.items()

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store find the top rows."""
        if inputs.needs_large_reserves:
            self._reserve = _MAX_RESERVE
        self._read_window_from_store(inputs)
        self._evaluate_if_no_window(inputs)
        self.rows.update((row, 1) for row in self.ordered_rows)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        change: Counter[Row] = Counter()
        if self._window is None:
            self._changes_without_window += 1
        elif self._try_update(self._window, sorted(changes, key=_BY_WEIGHT), change, inputs):
            if not self._window.is_exhausted:
                return change
            self._reserve = min(self._reserve * _RESERVE_GROWTH, _MAX_RESERVE)
        # The window is missing, exhausted or partly updated, so all top rows are replaced.
        change.subtract(self.ordered_rows)
        if self._changes_without_window.bit_count() <= 1 and self._reads_operators:
            self._window = self._fill_window(inputs.read_rows(), inputs)
        elif self._changes_without_window.bit_count() <= 1:
            self._read_window_from_store(inputs)
        self._evaluate_if_no_window(inputs)
        change.update(self.ordered_rows)
        return change

    def _try_update(
        self, window: RankedWindow[Row], rows: RowWeights, change: Counter[Row] | None, inputs: OperatorInputs
    ) -> bool:
        """Add or remove rows. Stop and return False at a row that cannot be compared with the others."""
        try:
            for row, weight in rows:
                inputs.spend()
                window.update(row[: -self._key_count], row[-self._key_count :], weight, change)
        except StoreEvaluationRequired:
            return False
        return True

    def _fill_window(self, rows: RowWeights, inputs: OperatorInputs) -> RankedWindow[Row] | None:
        """Return a new window with these rows, or None if Python cannot compare them."""
        window: RankedWindow[Row] = RankedWindow(self._spec, self._reserve)
        return window if self._try_update(window, self._put_current_rows_first(rows), None, inputs) else None

    def _put_current_rows_first(self, rows: RowWeights) -> RowWeights:
        """Start with the rows that subscribers already have, because rows that tie keep their order."""
        positions = {row: position for position, row in enumerate(self.ordered_rows)}
        return sorted(rows, key=lambda item: positions.get(item[0][: -self._key_count], math.inf))

    def _evaluate_if_no_window(self, inputs: OperatorInputs) -> None:
        """Let the store compute the top rows if the operator has no window. Otherwise drop the store's earlier rows."""
        if self._window is None and inputs.depends_on_choice:
            rows = self._put_current_rows_first(inputs.read_rows())
            self._evaluated_rows = rank_by_store(rows, self._spec, inputs)
        elif self._window is None:
            self._evaluated_rows = inputs.dataset.evaluate(inputs.get_source().build_ranking()).rows
        else:
            self._evaluated_rows, self._changes_without_window = (), 0

    def _read_window_from_store(self, inputs: OperatorInputs) -> None:
        """Fill a new window from the store, or set the window to None if Python cannot sort the rows."""
        source = inputs.get_source()
        new_names, limit = source.create_names(), self._spec.end + self._reserve
        rows_query, sort_columns = source.build_rows(new_names, with_sort_keys=True)
        keys = zip(sort_columns, self._spec.descending, strict=True)
        order = " ".join(f"DESC(?{name})" if is_descending else f"?{name}" for name, is_descending in keys)
        query = rows_query.build(f"ORDER BY {order} LIMIT {limit}")
        if self._spec.is_distinct:
            columns = format_variables(dict.fromkeys((*source.columns, *sort_columns)))
            counted = rows_query.select_from(f"{columns} (COUNT(*) AS ?{next(new_names)})")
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
        self._window = window if len(results.rows) < limit else None
        if window is not None and self._window is None:
            kinds = " ".join(f"({literal_kind_expression(name)} AS ?{next(new_names)})" for name in sort_columns)
            kind_rows = inputs.dataset.evaluate(rows_query.select_from(f"DISTINCT {kinds}").build()).rows
            with suppress(StoreEvaluationRequired):
                window.mark_incomplete([kind.value for kind in row if isinstance(kind, Literal)] for row in kind_rows)
                self._window = window
