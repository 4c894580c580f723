"""The order of a subscription's rows, from the sort keys that the broker sends for a query with ORDER BY.

A decoded notification has each row's key in a further column, `SORT_KEY_COLUMN`. Such *keyed* deltas can be added up
and compared like any others. Applications never see that column.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable
from typing import TypeAlias

from pyoxigraph import Literal, Triple

from triplewire.broker.model import BindingsDelta, Row, Term
from triplewire.broker.wire.results import SORT_KEY_COLUMN

from .rows import Row as ValueRow

# The key, the texts that break ties, and the row. Entries with equal texts have equal rows, so no terms are compared.
_Entry: TypeAlias = tuple[str, list[str], Row]

_MAX_ROWS_MOVED_SINGLY = 1000  # each moves the rest of the list


class OrderedRows:
    """Rows in the order of their keys. Ties are broken column by column, so that no order depends on the past."""

    def __init__(self, variables: tuple[str, ...], keyed_rows: Counter[Row]) -> None:
        self.vars = variables
        self._key_index = variables.index(SORT_KEY_COLUMN)
        self._entries = self._sort(keyed_rows)
        self._visible_variables = list_visible_variables(variables)
        self._value_rows: list[ValueRow] | None = None  # once they have been read; one for each entry

    def list_value_rows(self) -> list[ValueRow]:
        """Return the rows in order, as programs see them."""
        if self._value_rows is None:
            self._value_rows = [ValueRow(self._visible_variables, row) for _, _, row in self._entries]
        return self._value_rows.copy()

    def list_rows(self) -> list[Row]:
        """Return the rows in order, without their keys."""
        return [row for _, _, row in self._entries]

    def apply_delta(self, delta: BindingsDelta, keyed_rows: Counter[Row]) -> bool:
        """Apply a keyed delta that leads to `keyed_rows`. Return False if its rows have only got new keys in place."""
        if delta.added.total() + delta.removed.total() > _MAX_ROWS_MOVED_SINGLY:
            previous_rows = self.list_rows()
            self._entries = self._sort(keyed_rows)
            self._value_rows = None
            return previous_rows != self.list_rows()
        removed = self._sort(delta.removed)
        added = self._sort(delta.added)
        old_positions = self._locate(removed)
        for entry in removed:
            index = bisect_left(self._entries, entry)
            if self._entries[index : index + 1] == [entry]:
                del self._entries[index]
                if self._value_rows is not None:
                    del self._value_rows[index]
        for entry in added:
            index = bisect_left(self._entries, entry)
            self._entries.insert(index, entry)
            if self._value_rows is not None:
                self._value_rows.insert(index, ValueRow(self._visible_variables, entry[2]))
        return old_positions != self._locate(added)

    def _locate(self, entries: list[_Entry]) -> list[tuple[int, Row]]:
        return [(bisect_left(self._entries, entry), entry[2]) for entry in entries]

    def _sort(self, keyed_rows: Counter[Row]) -> list[_Entry]:
        return sorted(map(self._create_entry, keyed_rows.elements()))

    def _create_entry(self, keyed_row: Row) -> _Entry:
        key = keyed_row[self._key_index]  # unbound after a failover to a broker that sends no keys
        row = keyed_row[: self._key_index] + keyed_row[self._key_index + 1 :]
        return key.value if isinstance(key, Literal) else "", list(map(_format_tie_breaker, row)), row


def _format_tie_breaker(term: Term | None) -> str:
    if term is None:
        return ""
    return str(term) if isinstance(term, Triple) else f"{term.value}\0{term}"


def list_visible_variables(variables: tuple[str, ...]) -> tuple[str, ...]:
    """Return the variables of a delta without the column of keys."""
    return tuple(name for name in variables if name != SORT_KEY_COLUMN)


def sort_rows(variables: tuple[str, ...], rows: Counter[Row]) -> Iterable[Row]:
    """Return a bag's rows in the order of their keys and without them. Rows that have none keep their order."""
    return OrderedRows(variables, rows).list_rows() if SORT_KEY_COLUMN in variables else rows.elements()


def remove_keys(delta: BindingsDelta) -> BindingsDelta:
    """Return the rows that a delta really adds and removes, without those whose key alone has changed."""
    if SORT_KEY_COLUMN not in delta.vars:
        return delta
    removed = Counter(sort_rows(delta.vars, delta.removed))
    added = Counter(sort_rows(delta.vars, delta.added))
    return BindingsDelta.between(list_visible_variables(delta.vars), removed, added)
