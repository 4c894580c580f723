"""The items at a range of positions in a sorted bag that changes, for ORDER BY with LIMIT and for MIN and MAX.

Only the start of the order is stored: the items up to the end of the window, and a reserve of their successors, so
that a removed item can be replaced. The *cutoff* is the sort key at which the stored items end. All items before the
cutoff are stored, some of those that tie with it, and none after it. When the reserve is used up, the owner reads the
start of the order from the store again.

Items that tie are ordered by age, so a new item never displaces an equal one that subscribers already have.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Hashable
from dataclasses import dataclass
from operator import attrgetter
from typing import Generic, NamedTuple, TypeVar

from triplewire.broker.model import Row
from triplewire.broker.sparql.sort_keys import encode_conditions
from triplewire.spu.mistakes import InconsistentState

ItemT = TypeVar("ItemT", bound=Hashable)

MAX_POSITION = 2**31  # no query has as many rows, and Oxigraph accepts this number as a LIMIT
_BY_POSITION = attrgetter("sort_key", "age")


class WindowSpec(NamedTuple):
    """An order, and the *window* of positions in it that are wanted. `OFFSET 10 LIMIT 5` is the window from 10 to 15.

    Attributes:
        descending: For each sort key, whether it is descending.
        start: The first position in the window, from 0.
        end: The first position after the window.
        is_distinct: Whether equal items take a single position.
    """

    descending: tuple[bool, ...]
    start: int
    end: int
    is_distinct: bool

    @property
    def has_limit(self) -> bool:
        """Whether the window can end before the last item."""
        return self.end - self.start < MAX_POSITION


@dataclass(slots=True, eq=False)
class _Entry(Generic[ItemT]):
    sort_terms: Row
    sort_key: bytes
    item: ItemT
    age: int
    count: int = 0  # a lower bound if the entry ties with the cutoff


class RankedWindow(Generic[ItemT]):
    """A window into a sorted bag, which is empty at first.

    Args:
        spec: The order and the positions.
        reserve: The number of items to store after the window. Up to twice as many are stored.
    """

    __slots__ = ("_cutoff", "_entries", "_next_age", "_positions", "_reserve", "_spec")

    def __init__(self, spec: WindowSpec, reserve: int) -> None:
        self._spec = spec
        self._reserve = reserve
        self._entries: dict[tuple[ItemT, Row], _Entry[ItemT]] = {}
        self._positions: list[_Entry[ItemT]] = []  # an entry is repeated for each copy that takes a position
        self._cutoff: bytes | None = None  # None while the whole bag is stored
        self._next_age = 0

    @property
    def is_exhausted(self) -> bool:
        """Whether items that are not stored may belong in the window."""
        return self._cutoff is not None and len(self._positions) < self._spec.end

    @property
    def has_tie_at_end(self) -> bool:
        """Whether an item in the window may tie with one before or after the window."""
        keys = [entry.sort_key for entry in self._positions[: self._spec.end + 1]] + [self._cutoff]
        return any(0 < end < len(keys) and keys[end - 1] == keys[end] for end in (self._spec.start, self._spec.end))

    @property
    def size(self) -> int:
        """The number of stored items."""
        return len(self._positions)

    def items(self) -> list[ItemT]:
        """Return the stored items in the window, in order."""
        return [entry.item for entry in self._positions[self._spec.start : self._spec.end]]

    def mark_incomplete(self) -> None:
        """Record that the bag has further items, none of which sorts before the last stored one."""
        self._cutoff = self._positions[-1].sort_key

    def update(self, item: ItemT, sort_terms: Row, count: int, changes: Counter[ItemT] | None = None) -> None:
        """Add `count` copies of an item, or remove them if `count` is negative.

        Items that enter the window are added to `changes`, and items that leave it are subtracted.

        Raises:
            InconsistentState: A removed item would have to be stored, but is not.
        """
        entry = self._entries.get((item, sort_terms))
        sort_key = encode_conditions(sort_terms, self._spec.descending) if entry is None else entry.sort_key
        stores_all_copies = self._cutoff is None or sort_key < self._cutoff
        if stores_all_copies and count + (entry.count if entry else 0) < 0:
            raise InconsistentState
        if entry is None:
            if count <= 0 or (self._cutoff is not None and self._cutoff < sort_key):
                return
            self._next_age += 1
            entry = self._entries[item, sort_terms] = _Entry(sort_terms, sort_key, item, self._next_age)
        old_count, entry.count = entry.count, max(entry.count + count, 0)
        if not entry.count:
            del self._entries[item, sort_terms]
        growth = bool(entry.count) - bool(old_count) if self._spec.is_distinct else entry.count - old_count
        index = bisect_left(self._positions, _BY_POSITION(entry), key=_BY_POSITION)
        if growth > 0:
            self._positions[index:index] = [entry] * growth
            self._record_shift(index, growth, changes)
            if len(self._positions) > self._spec.end + 2 * self._reserve:
                self._drop_surplus()
        elif growth:
            self._record_shift(index, growth, changes)
            del self._positions[index : index - growth]

    def _record_shift(self, index: int, growth: int, changes: Counter[ItemT] | None) -> None:
        """Record the effect on the window of adding or removing positions at `index`, while they are in the list."""
        first, end = max(index, self._spec.start), self._spec.end
        if changes is not None and first < end:
            sign = 1 if growth > 0 else -1
            for entry in self._positions[first : first + abs(growth)]:
                changes[entry.item] += sign
            for entry in self._positions[end : end + abs(growth)]:
                changes[entry.item] -= sign

    def _drop_surplus(self) -> None:
        while len(self._positions) > self._spec.end + self._reserve:
            entry = self._positions.pop()
            entry.count -= 1
            if self._spec.is_distinct or not entry.count:
                del self._entries[entry.item, entry.sort_terms]
        self.mark_incomplete()
