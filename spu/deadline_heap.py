"""A priority queue of keys, each of which has one deadline."""

from __future__ import annotations

from collections.abc import Hashable
from heapq import heapify, heappop, heappush
from itertools import count
from typing import Generic, TypeVar

_Key = TypeVar("_Key", bound=Hashable)
_MAX_STALE_ENTRIES = 16


class DeadlineHeap(Generic[_Key]):
    """The keys whose deadlines have not come yet. An entry of the heap is stale if its key has a newer one, or none."""

    def __init__(self) -> None:
        self._entries: dict[_Key, tuple[int, int, _Key]] = {}
        self._heap: list[tuple[int, int, _Key]] = []
        self._serial_numbers = count()  # so that keys are never compared

    @property
    def earliest_deadline_ns(self) -> int | None:
        """The earliest deadline, or None if there is no key."""
        heap = self._heap
        while heap and self._entries.get(heap[0][2]) is not heap[0]:
            heappop(heap)
        return heap[0][0] if heap else None

    def set_deadline(self, key: _Key, deadline_ns: int | None) -> None:
        """Add a key or change its deadline. With None, remove the key if it is there."""
        if deadline_ns is None:
            self._entries.pop(key, None)
        elif key not in self._entries or self._entries[key][0] != deadline_ns:
            entry = self._entries[key] = (deadline_ns, next(self._serial_numbers), key)
            heappush(self._heap, entry)
        if len(self._heap) > 2 * len(self._entries) + _MAX_STALE_ENTRIES:
            self._heap = list(self._entries.values())
            heapify(self._heap)

    def pop_due(self, now_ns: int) -> list[_Key]:
        """Remove and return the keys whose deadlines have come."""
        keys = []
        while (deadline_ns := self.earliest_deadline_ns) is not None and deadline_ns <= now_ns:
            key = heappop(self._heap)[2]
            del self._entries[key]
            keys.append(key)
        return keys
