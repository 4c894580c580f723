"""Sorting of rows in memory, for results that come from the rules and operators instead of the store."""

from __future__ import annotations

from collections.abc import Sequence

from triplewire.broker.model import Bindings, Row
from triplewire.broker.sparql.sort_keys import encode_conditions
from triplewire.broker.sparql.tree import SortKey, Variable


def sort_by_columns(results: Bindings, keys: Sequence[SortKey]) -> Bindings | None:
    """Sort results by the keys of ORDER BY. Return None if a key is no column."""
    names = [key.expression.name if isinstance(key.expression, Variable) else "" for key in keys]
    if not names or not set(names) <= set(results.vars):
        return None
    positions = list(map(results.vars.index, names))
    descending = [key.descending for key in keys]

    def encode_row(row: Row) -> bytes:
        return encode_conditions(tuple([row[position] for position in positions]), descending)

    return Bindings(results.vars, tuple(sorted(results.rows, key=encode_row)))
