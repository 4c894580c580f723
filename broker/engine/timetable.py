"""When time alone can change answers: units by their next moment, so that a hundred thousand cost one look at a heap."""

from __future__ import annotations

import time
from collections.abc import Callable
from heapq import heapify, heappop, heappush

from triplewire.spu.explanation import EVERY_S

from .query_group import QueryGroup

_SPARE = 1000


class Timetable:
    """Lives on the core thread; `next` can be read on any."""

    def __init__(self, clock: Callable[[], int] = time.time_ns, every_s: float = EVERY_S) -> None:
        """`clock` tells the time, in ns since 1970; what can't be foreseen is looked at `every_s`."""
        self.clock = clock
        self.every_s = every_s
        self.next: int | None = None
        self._planned: dict[int, tuple[int, QueryGroup]] = {}  # by the unit's number
        # Moments and numbers.  It holds no unit, as some have gone, or have another moment by now.
        self._heap: list[tuple[int, int]] = []

    def plan(self, held: QueryGroup, moment: int) -> None:
        """A unit is to be looked at then, and not when was said before."""
        self._planned[held.creation_order] = moment, held
        heappush(self._heap, (moment, held.creation_order))
        if len(self._heap) > 2 * len(self._planned) + _SPARE:
            self._heap = [(moment, number) for number, (moment, _) in self._planned.items()]
            heapify(self._heap)
        self.next = self._heap[0][0]

    def forget(self, held: QueryGroup) -> None:
        """Nobody holds the unit any more."""
        self._planned.pop(held.creation_order, None)

    def due(self, now: int) -> QueryGroup | None:
        """A unit whose moment has come; it has none then until it is planned again."""
        found = None
        while found is None and self._heap and self._heap[0][0] <= now:
            moment, number = heappop(self._heap)
            planned = self._planned.get(number)
            if planned is not None and planned[0] == moment:
                del self._planned[number]
                found = planned[1]
        self.next = self._heap[0][0] if self._heap else None
        return found
