"""Indexes that find the watch lists with a given entry, among the lists that a plan's instances have for a parameter.

A join that knows a changed sensor looks up the lists that name the sensor, and then the instances with those lists
(`parameters`). An index only proposes lists. The rule still matches each of them, which also counts repeated rows.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Collection, Hashable, Iterable
from typing import Any

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.comparison_keys import Kind, to_comparison_key
from triplewire.spu.watch_list import SELF_EQUAL_KINDS, WatchList


class ListIndex(ABC):
    """An index of lists. A list stays in it until it has been removed as often as added."""

    def __init__(self) -> None:
        self._user_counts: Counter[WatchList] = Counter()
        self._lists_by_key: dict[Hashable, dict[WatchList, None]] = {}

    @abstractmethod
    def _list_keys(self, watch_list: WatchList) -> Iterable[Hashable]:
        """List the distinct keys under which a list is found."""

    @abstractmethod
    def find(self, key: Any) -> Collection[WatchList]:
        """Return each list that can match a key, once."""

    def add(self, watch_list: WatchList) -> None:
        """Add a list."""
        self._user_counts[watch_list] += 1
        if self._user_counts[watch_list] == 1:
            self._insert(watch_list)

    def remove(self, watch_list: WatchList) -> None:
        """Undo one call of `add`."""
        self._user_counts[watch_list] -= 1
        if not self._user_counts[watch_list]:
            del self._user_counts[watch_list]
            self._delete(watch_list)

    def _insert(self, watch_list: WatchList) -> None:
        for key in self._list_keys(watch_list):
            self._lists_by_key.setdefault(key, {})[watch_list] = None

    def _delete(self, watch_list: WatchList) -> None:
        for key in self._list_keys(watch_list):
            _discard(self._lists_by_key, key, watch_list)


class TermListIndex(ListIndex):
    """An index of lists by the terms that their rows have in some columns, for a join."""

    def __init__(self, columns: tuple[int, ...]) -> None:
        super().__init__()
        self._columns = columns

    def _list_keys(self, watch_list: WatchList) -> Iterable[Hashable]:
        return watch_list.group_rows(self._columns)

    def find(self, key: Row) -> Collection[WatchList]:
        """Return the lists that have a row with these terms."""
        return self._lists_by_key.get(key, ())


class ValueListIndex(ListIndex):
    """An index of lists by the values of their entries, for IN."""

    def __init__(self) -> None:
        super().__init__()
        self._lists_by_kind: dict[Hashable, dict[WatchList, None]] = {}

    def _list_keys(self, watch_list: WatchList) -> Iterable[Hashable]:
        return watch_list.equality_keys

    def find(self, key: Term | None) -> Collection[WatchList]:
        """Return the lists with an entry that equals a term, and those for which only a comparison can show that."""
        if key is None:
            return ()
        value = to_comparison_key(key)
        lists = self._lists_by_key.get(value, {})
        if value.kind not in SELF_EQUAL_KINDS:
            for kind, candidates in self._lists_by_kind.items():
                if kind != value.kind or kind is Kind.OTHER:
                    lists = lists | candidates
        return lists

    def _insert(self, watch_list: WatchList) -> None:
        super()._insert(watch_list)
        for kind in _find_convertible_kinds(watch_list):
            self._lists_by_kind.setdefault(kind, {})[watch_list] = None

    def _delete(self, watch_list: WatchList) -> None:
        super()._delete(watch_list)
        for kind in _find_convertible_kinds(watch_list):
            _discard(self._lists_by_kind, kind, watch_list)


def _find_convertible_kinds(watch_list: WatchList) -> set[Kind]:
    """Return the kinds of a list's entries that may equal a term of another kind."""
    return {kind for kind, _ in watch_list.literals_by_type} - SELF_EQUAL_KINDS


def _discard(index: dict[Hashable, dict[WatchList, None]], key: Hashable, watch_list: WatchList) -> None:
    del index[key][watch_list]
    if not index[key]:
        del index[key]
