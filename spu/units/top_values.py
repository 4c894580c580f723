"""The greatest or least values of a changing bag, for MIN, MAX and ORDER BY with LIMIT.

All values better than a *cutoff* are stored, so that the successor is known when the best value is removed.
If too few remain, `StoreEvaluationRequired` is raised and the caller queries the store.

Values are compared as Oxigraph does, but only within one kind: exact numbers, doubles, timestamps with a
zone, timestamps without one, or strings. Anything else also raises `StoreEvaluationRequired`. Among items that tie, any may
be the best, and those that subscribers already have are preferred.
"""

from __future__ import annotations

import math
import re
from bisect import bisect_left
from collections.abc import Collection
from datetime import datetime
from itertools import groupby
from operator import itemgetter
from typing import Any, Generic, NamedTuple, TypeVar

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.namespaces import XSD
from triplewire.spu.numbers import parse_number

ItemT = TypeVar("ItemT")

XSD_INTEGER, XSD_DECIMAL = NamedNode(f"{XSD}integer"), NamedNode(f"{XSD}decimal")
_EXACT_NUMBER_TYPE_NAME = "number"
_DATE_TIME_PATTERN = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]{1,6})?(Z|[+-][0-9]{2}:[0-9]{2})?"
)
# Oxigraph stores a decimal as a 128-bit multiple of 10^-18. Values anywhere near that limit are left to Oxigraph.
DECIMAL_SCALE = 10**18
MAX_SAFE_SCALED_DECIMAL = 10**15 * DECIMAL_SCALE
RUNNER_UP_VALUE_COUNT = 64  # values stored beyond the cutoff; at twice as many, the cutoff moves


class StoreEvaluationRequired(Exception):
    """An aggregate or a top row cannot be derived from the values in memory, so the caller must query the store."""


class OrderKey(NamedTuple):
    """The type within which an RDF term can be compared, and the value by which it sorts in that type."""

    comparable_type: str
    sort_value: Any


def comparable_type_expression(name: str) -> str:
    """Return a SPARQL expression for the type within which `?name` can be sorted, as `to_order_key` names it."""
    return (
        f'IF(DATATYPE(?{name}) IN ({XSD_INTEGER}, {XSD_DECIMAL}), "{_EXACT_NUMBER_TYPE_NAME}",'
        f' CONCAT(STR(DATATYPE(?{name})), COALESCE(IF(TZ(?{name}) = "", " local", ""), "")))'
    )


def to_order_key(term: Term | None) -> OrderKey:
    """Return an RDF term's comparable type and its sort value within that type.

    Raises StoreEvaluationRequired if only the store can order the term.
    """
    if not isinstance(term, Literal) or term.language is not None:
        raise StoreEvaluationRequired
    datatype = term.datatype.value
    if datatype == f"{XSD}string":
        return OrderKey(datatype, term.value)
    if datatype == f"{XSD}dateTime":
        return _date_time_order_key(term.value, datatype)
    if datatype in {f"{XSD}double", f"{XSD}float"}:
        value = parse_number(term)
        if value is None or math.isnan(value.float_value):
            raise StoreEvaluationRequired
        return OrderKey(datatype, value.float_value)
    return OrderKey(_EXACT_NUMBER_TYPE_NAME, to_scaled_integer(term))


def _date_time_order_key(text: str, datatype: str) -> OrderKey:
    match = _DATE_TIME_PATTERN.fullmatch(text)
    if match is None:
        raise StoreEvaluationRequired
    try:
        return OrderKey(datatype if match[1] else f"{datatype} local", datetime.fromisoformat(text))
    except ValueError as error:  # 24:00, or a year outside Python's range
        raise StoreEvaluationRequired from error


def to_scaled_integer(term: Term | None) -> int:
    """Return an integer or decimal literal's value times 10^18. Raise StoreEvaluationRequired for other terms."""
    try:
        parsed = parse_number(term)
    except ValueError:
        parsed = None
    if parsed is None or parsed.exact_value is None:
        raise StoreEvaluationRequired
    digits, _, fraction = term.value.partition(".")  # type: ignore[union-attr]  # a number is a literal
    value = int(f"{digits}{fraction:0<18}")
    if abs(value) > MAX_SAFE_SCALED_DECIMAL:
        raise StoreEvaluationRequired
    return value


class TopValues(Generic[ItemT]):
    """The items with the greatest or the least values in a changing bag."""

    __slots__ = (
        "_comparable_type",
        "_cutoff_sort_value",
        "_entries_better_than_cutoff",
        "_items_at_cutoff",
        "_wants_greatest",
    )

    def __init__(self, *, greatest: bool, kind: str | None = None, cutoff: Term | None = None) -> None:
        """Start tracking the greatest or the least values of a bag, which is empty by default.

        For an existing bag, `kind` is the comparable type of all its values, and none of them may be better than
        `cutoff`.
        """
        self._wants_greatest = greatest
        self._comparable_type = kind
        self._cutoff_sort_value = None if cutoff is None else to_order_key(cutoff).sort_value
        # The entries beyond the cutoff as (key, item, count), sorted by key and then by age.
        self._entries_better_than_cutoff: list[tuple[Any, ItemT, int]] = []
        self._items_at_cutoff: dict[ItemT, int] = {}  # a subset of them, with lower bounds of their counts

    def update_item_count(self, term: Term | None, item: ItemT, count: int) -> None:
        """Add `count` copies of an item with the sort value `term`, or remove them if `count` is negative.

        Raises StoreEvaluationRequired if `term` cannot be compared with the other values.
        """
        kind, key = to_order_key(term)
        if self._comparable_type is None and self._cutoff_sort_value is None:
            self._comparable_type = kind
        if kind != self._comparable_type:
            raise StoreEvaluationRequired
        if self._cutoff_sort_value is None or (
            key != self._cutoff_sort_value and (key > self._cutoff_sort_value) == self._wants_greatest
        ):
            self._update_item_better_than_cutoff(key, item, count)
        elif key == self._cutoff_sort_value:
            self._update_item_equal_to_cutoff(item, count)

    def _update_item_equal_to_cutoff(self, item: ItemT, count: int) -> None:
        """Update the count of an item that ties with the worst value still tracked. Such counts are lower bounds."""
        new_count = self._items_at_cutoff.pop(item, 0) + count
        if new_count > 0 and len(self._items_at_cutoff) < RUNNER_UP_VALUE_COUNT:
            self._items_at_cutoff[item] = new_count

    def _update_item_better_than_cutoff(self, key: Any, item: ItemT, count: int) -> None:
        index = bisect_left(self._entries_better_than_cutoff, key, key=itemgetter(0))
        while (
            index < len(self._entries_better_than_cutoff)
            and self._entries_better_than_cutoff[index][0] == key
        ):
            if self._entries_better_than_cutoff[index][1] == item:
                count += self._entries_better_than_cutoff.pop(index)[2]
                break
            index += 1
        if count > 0:
            self._entries_better_than_cutoff.insert(index, (key, item, count))
            if len(self._entries_better_than_cutoff) > 2 * RUNNER_UP_VALUE_COUNT:
                self._tighten_cutoff()

    def _tighten_cutoff(self) -> None:
        """Drop the worse half of the tracked items, and stop tracking values that are worse than the rest."""
        self._cutoff_sort_value = self._entries_better_than_cutoff[
            -RUNNER_UP_VALUE_COUNT if self._wants_greatest else RUNNER_UP_VALUE_COUNT
        ][0]
        self._items_at_cutoff = {
            item: count
            for key, item, count in self._entries_better_than_cutoff
            if key == self._cutoff_sort_value
        }
        self._entries_better_than_cutoff = [
            entry
            for entry in self._entries_better_than_cutoff
            if entry[0] != self._cutoff_sort_value
            and (entry[0] > self._cutoff_sort_value) == self._wants_greatest
        ]

    def best_items(self, limit: int, preferred: Collection[ItemT] = ()) -> list[ItemT]:
        """Return the first `limit` items in sort order, choosing `preferred` ones among ties.

        Raises StoreEvaluationRequired if too few items are known.
        """
        items: list[ItemT] = []
        groups = groupby(self._entries_better_than_cutoff, itemgetter(0))
        ties = [[(item, count) for _, item, count in tied] for _, tied in groups]
        for tied in [
            *(reversed(ties) if self._wants_greatest else ties),
            list(self._items_at_cutoff.items()),
        ]:
            if len(items) >= limit:
                break
            tied.sort(key=lambda entry: entry[0] not in preferred)
            items += [item for item, count in tied for _ in range(count)][: limit - len(items)]
        if len(items) < limit and self._cutoff_sort_value is not None:
            raise StoreEvaluationRequired
        return items
