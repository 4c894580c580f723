"""`CurrentResults`: the rows of a subscription, kept up to date from its deltas."""

from __future__ import annotations

import threading
from collections import Counter
from itertools import chain, repeat

from triplewire.broker.model import BindingsDelta, Row
from triplewire.broker.wire.results import SORT_KEY_COLUMN

from .row_order import OrderedRows, list_visible_variables
from .rows import Row as ValueRow


class CurrentResults:
    """The current results of a subscription. The deltas that it takes and returns may be keyed (`row_order.py`).

    Attributes:
        has_order_changed: Whether the last keyed delta has made the list of rows differ.
    """

    def __init__(self) -> None:
        self._bag = _RowBag()
        self._order: OrderedRows | None = None
        self._lock = threading.RLock()  # another thread must not list the rows in the middle of a change
        self.has_order_changed = False

    @property
    def vars(self) -> tuple[str, ...]:
        """The names of the columns."""
        return list_visible_variables(self._bag.vars)

    @property
    def rows(self) -> Counter[Row]:
        """The rows with their multiplicities."""
        return self._bag.rows if self._order is None else Counter(self.list_rows())

    def list_rows(self) -> list[Row]:
        """Return the rows in the query's order or, if it has none, in the order of their arrival."""
        with self._lock:
            return list(self._bag.rows.elements()) if self._order is None else self._order.list_rows()

    def list_value_rows(self) -> list[ValueRow]:
        """Return the rows of `list_rows` as programs see them. An unchanged row keeps its object, which saves time."""
        with self._lock:
            return self._bag.list_value_rows() if self._order is None else self._order.list_value_rows()

    def apply_delta(self, delta: BindingsDelta) -> BindingsDelta:
        """Add and remove the rows of `delta`, and return `delta` with its columns in the order of `vars`."""
        with self._lock:
            return self._update_order(self._bag.apply_delta(delta))

    def replace_all_rows(self, initial_results: BindingsDelta) -> BindingsDelta:
        """Replace all rows with `initial_results`, and return the rows that this added and removed."""
        with self._lock:
            return self._update_order(self._bag.replace_all_rows(initial_results))

    def _update_order(self, delta: BindingsDelta) -> BindingsDelta:
        if SORT_KEY_COLUMN not in delta.vars:
            self._order = None
        elif self._order is not None and self._order.vars == delta.vars:
            self.has_order_changed = self._order.apply_delta(delta, self._bag.rows)
        else:
            self._order = OrderedRows(delta.vars, self._bag.rows)
            self.has_order_changed = True
        return delta


class _RowBag:
    """A multiset of rows, with one column for each variable in `vars`.

    The variables of a query never change. But a broker may omit them from empty results, and another version
    of the broker may order them differently. So rows are converted to the order that was seen first.
    """

    def __init__(self) -> None:
        self.vars: tuple[str, ...] = ()
        self.rows: Counter[Row] = Counter()
        self._value_rows: dict[Row, ValueRow] | None = None  # once they have been read; in the order of `rows`

    def list_value_rows(self) -> list[ValueRow]:
        if self._value_rows is None:
            self._value_rows = {row: ValueRow(self.vars, row) for row in self.rows}
        if self.rows.total() == len(self.rows):
            return list(self._value_rows.values())
        return list(chain.from_iterable(map(repeat, self._value_rows.values(), self.rows.values())))

    def apply_delta(self, delta: BindingsDelta) -> BindingsDelta:
        """Add and remove the rows of `delta`, and return `delta` with its columns in the order of `vars`.

        The cost is proportional to the size of the delta.
        """
        change = self._match_delta_column_order(delta)
        self.rows.update(change.added)
        for row, count in change.removed.items():
            remaining = self.rows[row] - count
            if remaining > 0:
                self.rows[row] = remaining
            else:
                del self.rows[row]
        if self._value_rows is not None:
            for row in change.added:
                self._value_rows.setdefault(row, ValueRow(self.vars, row))
            for row in change.removed:
                if row not in self.rows:
                    self._value_rows.pop(row, None)
        return change

    def replace_all_rows(self, initial_results: BindingsDelta) -> BindingsDelta:
        """Replace all rows with `initial_results`, and return the rows that this added and removed."""
        new_results = self._match_delta_column_order(initial_results)
        difference = BindingsDelta.between(self.vars, self.rows, new_results.added)
        # Copy the rows, because the delta belongs to the receiver of the notification.
        self.rows = Counter(new_results.added)
        self._value_rows = None
        return difference

    def _match_delta_column_order(self, delta: BindingsDelta) -> BindingsDelta:
        if delta.vars == self.vars:
            return delta
        if not self.rows:
            self.vars = delta.vars or self.vars
            return BindingsDelta(self.vars, delta.added, delta.removed)
        self._add_variables(tuple(name for name in delta.vars if name not in self.vars))
        source_indexes = [delta.vars.index(name) if name in delta.vars else None for name in self.vars]
        return BindingsDelta(
            self.vars,
            _reorder_row_columns(delta.added, source_indexes),
            _reorder_row_columns(delta.removed, source_indexes),
        )

    def _add_variables(self, names: tuple[str, ...]) -> None:
        if names:
            self.vars += names
            unbound = (None,) * len(names)
            self.rows = Counter({row + unbound: count for row, count in self.rows.items()})
            self._value_rows = None


def _reorder_row_columns(rows: Counter[Row], source_indexes: list[int | None]) -> Counter[Row]:
    reordered: Counter[Row] = Counter()
    for row, count in rows.items():
        reordered[tuple(row[index] if index is not None else None for index in source_indexes)] += count
    return reordered
