"""The deadlines at which comparisons of stored timestamps with NOW() can flip.

Deadlines are in nanoseconds since 1970, and are bucketed by second. That makes it cheap to remove a
timestamp, which a sensor replaces constantly, and only one bucket has to be searched for the next deadline.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from heapq import heapify, heappop, heappush

from triplewire.broker.model import Term
from triplewire.broker.sparql.expressions.times import list_instants

NS_PER_SECOND = 10**9
_MAX_STALE_HEAP_ENTRIES = 1000
_MAX_SEARCHED_BUCKET_SIZE = 16


def now_comparison_deadlines(term: Term, offsets_ns: Collection[int]) -> Iterator[int]:
    """Yield the times at which a comparison of NOW() with a timestamp plus one of `offsets_ns` can flip.

    These are the instant at which both sides are equal, and the next nanosecond. A term that is not a
    timestamp has none.
    """
    for instant_ns in list_instants(term):
        for offset_ns in offsets_ns:
            yield instant_ns + offset_ns
            yield instant_ns + offset_ns + 1


class TimestampDeadlineQueue:
    """Priority queue of distinct timestamps, ordered by when their comparison with NOW() can next flip.

    A caller that already has the `list_instants` of a timestamp can pass them along.
    """

    def __init__(self, offsets_ns: Collection[int]) -> None:
        """Create an empty queue for comparisons of NOW() with a timestamp plus each of `offsets_ns`."""
        self._timestamp_to_deadline_offsets_ns = tuple(offsets_ns)
        self._deadlines_by_second: dict[int, dict[Term, int]] = {}
        self._deadline_seconds_heap: list[int] = []  # the keys of the buckets, some of them stale
        self._cached_earliest_deadline_ns: int | None = None
        self._is_cached_deadline_valid = True

    def add(self, timestamp: Term, now_ns: int, instants: Collection[int] = ()) -> None:
        """Queue a timestamp for the first time after `now_ns` at which its comparison with NOW() can flip, if any."""
        deadline_ns = self._next_deadline_after(instants or list_instants(timestamp), now_ns)
        if deadline_ns is None:
            return
        second = deadline_ns // NS_PER_SECOND
        if second not in self._deadlines_by_second:
            self._deadlines_by_second[second] = {}
            heappush(self._deadline_seconds_heap, second)
        self._deadlines_by_second[second][timestamp] = deadline_ns
        if self._is_cached_deadline_valid and (
            self._cached_earliest_deadline_ns is None or deadline_ns < self._cached_earliest_deadline_ns
        ):
            self._cached_earliest_deadline_ns = deadline_ns

    def remove(self, timestamp: Term, now_ns: int, instants: Collection[int] = ()) -> None:
        """Remove a timestamp that is no longer in the dataset."""
        deadline_ns = self._next_deadline_after(instants or list_instants(timestamp), now_ns)
        bucket = None if deadline_ns is None else self._deadlines_by_second.get(deadline_ns // NS_PER_SECOND)
        if deadline_ns is None or bucket is None or bucket.pop(timestamp, None) is None:
            return
        # Sensors report in turn, so each removes the earliest deadline. A search each time would be quadratic.
        earliest_ns = self._cached_earliest_deadline_ns or deadline_ns
        if len(bucket) <= _MAX_SEARCHED_BUCKET_SIZE and deadline_ns < earliest_ns + NS_PER_SECOND:
            self._is_cached_deadline_valid = False
        if not bucket:
            del self._deadlines_by_second[deadline_ns // NS_PER_SECOND]
            if len(self._deadline_seconds_heap) > 2 * len(self._deadlines_by_second) + _MAX_STALE_HEAP_ENTRIES:
                self._deadline_seconds_heap = list(self._deadlines_by_second)
                heapify(self._deadline_seconds_heap)

    def _next_deadline_after(self, instants: Collection[int], now_ns: int) -> int | None:
        """Return the first of `now_comparison_deadlines` after `now_ns`."""
        first_ns = None
        for instant_ns in instants:
            for offset_ns in self._timestamp_to_deadline_offsets_ns:
                equal_at_ns = instant_ns + offset_ns
                if equal_at_ns >= now_ns and (first_ns is None or equal_at_ns < first_ns):
                    first_ns = equal_at_ns
        return now_ns + 1 if first_ns == now_ns else first_ns

    @property
    def earliest_deadline_ns(self) -> int | None:
        """The earliest deadline, or None if the queue is empty. In a crowded second, it can be a removed one."""
        if not self._is_cached_deadline_valid:
            while self._deadline_seconds_heap and self._deadline_seconds_heap[0] not in self._deadlines_by_second:
                heappop(self._deadline_seconds_heap)
            self._cached_earliest_deadline_ns = (
                min(self._deadlines_by_second[self._deadline_seconds_heap[0]].values())
                if self._deadline_seconds_heap
                else None
            )
            self._is_cached_deadline_valid = True
        return self._cached_earliest_deadline_ns

    def pop_due(self, now_ns: int) -> list[Term]:
        """Remove and return the timestamps that are due.

        The caller adds them again, as they may have later deadlines.
        """
        due_timestamps: list[Term] = []
        while (earliest_ns := self.earliest_deadline_ns) is not None and earliest_ns <= now_ns:
            second = self._deadline_seconds_heap[0]
            while second not in self._deadlines_by_second:
                heappop(self._deadline_seconds_heap)
                second = self._deadline_seconds_heap[0]
            bucket = self._deadlines_by_second[second]
            due_in_bucket = [timestamp for timestamp, deadline_ns in bucket.items() if deadline_ns <= now_ns]
            for timestamp in due_in_bucket:
                del bucket[timestamp]
            due_timestamps += due_in_bucket
            if not bucket:
                del self._deadlines_by_second[second]
            self._is_cached_deadline_valid = False
        return due_timestamps
