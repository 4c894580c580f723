"""The schedule of query groups whose results change with time. A heap finds the next due group among any number."""

from __future__ import annotations

import time
from collections.abc import Callable
from heapq import heapify, heappop, heappush

from triplewire.spu.explanation import DEFAULT_REEVALUATION_INTERVAL_S

from .query_group import QueryGroup

_MAX_STALE_HEAP_ENTRIES = 1000


class QueryDeadlineSchedule:
    """The subscribed queries that use NOW(), ordered by the next time at which their results can change.

    The core owns it, but any thread may read `next_deadline_ns`.
    """

    def __init__(
        self,
        clock: Callable[[], int] = time.time_ns,
        reevaluation_interval_s: float = DEFAULT_REEVALUATION_INTERVAL_S,
    ) -> None:
        """Create an empty schedule.

        Args:
            clock: A function that returns the time in nanoseconds since 1970.
            reevaluation_interval_s: The interval between evaluations of a query whose next change cannot be predicted.
        """
        self.clock = clock
        self.reevaluation_interval_s = reevaluation_interval_s
        self.next_deadline_ns: int | None = None
        self._scheduled_query_groups: dict[int, tuple[int, QueryGroup]] = {}  # by the group's creation order
        # Deadlines with creation orders. Entries can be stale, so they must not keep a removed group alive.
        self._deadline_heap: list[tuple[int, int]] = []

    def schedule(self, group: QueryGroup, due_ns: int) -> None:
        """Set the time at which a group's query is next checked for changes due to NOW(), replacing the old time."""
        self._scheduled_query_groups[group.creation_order] = due_ns, group
        heappush(self._deadline_heap, (due_ns, group.creation_order))
        if len(self._deadline_heap) > 2 * len(self._scheduled_query_groups) + _MAX_STALE_HEAP_ENTRIES:
            self._deadline_heap = [
                (due_ns, creation_order) for creation_order, (due_ns, _) in self._scheduled_query_groups.items()
            ]
            heapify(self._deadline_heap)
        self.next_deadline_ns = self._deadline_heap[0][0]

    def unschedule(self, group: QueryGroup) -> None:
        """Cancel the next check of a group's query for changes due to NOW(), if one is scheduled."""
        self._scheduled_query_groups.pop(group.creation_order, None)

    def pop_due_query_group(self, now_ns: int) -> QueryGroup | None:
        """Remove and return a group of subscriptions whose query is due for reevaluation at `now_ns`, or None."""
        due_group = None
        while due_group is None and self._deadline_heap and self._deadline_heap[0][0] <= now_ns:
            due_ns, creation_order = heappop(self._deadline_heap)
            entry = self._scheduled_query_groups.get(creation_order)
            if entry is not None and entry[0] == due_ns:
                del self._scheduled_query_groups[creation_order]
                due_group = entry[1]
        self.next_deadline_ns = self._deadline_heap[0][0] if self._deadline_heap else None
        return due_group
