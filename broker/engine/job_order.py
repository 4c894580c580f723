"""The order in which the core takes its jobs: first in, first out, except that writes can overtake subscribers.

After a restart, a thousand clients subscribe at once. So subscribers' requests have a lane of their own. Once that lane
has held up the other one for a moment, the jobs that wait in the other lane go ahead. Each lane keeps its order, and
neither can starve. A subscriber whom an update overtakes finds that update in its initial results.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from itertools import count
from typing import Generic, TypeVar

MAX_DELAY_BY_SUBSCRIBERS_S = 0.02

_JobT = TypeVar("_JobT")


class JobLanes(Generic[_JobT]):
    """A queue of jobs, to which one thread adds, and from which another takes. `clock` returns seconds."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._arrival_numbers = count()
        self._subscriber_jobs: deque[tuple[int, _JobT]] = deque()
        self._other_jobs: deque[tuple[int, _JobT]] = deque()
        self._delayed_since: float | None = None
        self._overtaking_count = 0

    def __bool__(self) -> bool:
        return bool(self._subscriber_jobs or self._other_jobs)

    def add(self, job: _JobT, *, is_from_subscriber: bool) -> None:
        """Append a job to its lane."""
        lane = self._subscriber_jobs if is_from_subscriber else self._other_jobs
        lane.append((next(self._arrival_numbers), job))

    def list_jobs(self) -> list[_JobT]:
        """Return the waiting jobs in any order. Any thread may call this."""
        return [job for lane in (self._subscriber_jobs, self._other_jobs) for _, job in lane.copy()]

    def pop(self) -> _JobT:
        """Remove and return the next job. The queue must not be empty."""
        if not self._other_jobs:
            return self._subscriber_jobs.popleft()[1]
        if self._overtaking_count:
            self._overtaking_count -= 1
        elif self._subscriber_jobs and self._subscriber_jobs[0][0] < self._other_jobs[0][0]:
            now = self._clock()
            if self._delayed_since is None:
                self._delayed_since = now
            if now - self._delayed_since < MAX_DELAY_BY_SUBSCRIBERS_S:
                return self._subscriber_jobs.popleft()[1]
            self._overtaking_count = len(self._other_jobs) - 1
            self._delayed_since = None
        if len(self._other_jobs) == 1:
            self._delayed_since = None
        return self._other_jobs.popleft()[1]
