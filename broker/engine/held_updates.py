"""The updates that wait on the core thread, because the triggers have yet to run for the present dataset.

An update could remove a solution before its run. So while the executor `holds_updates`, the core thread sets updates
aside, and continues with the other jobs: the clock ticks in which the triggers catch up, the results of background
evaluations, subscribe requests and reloads. The held updates then run in their order, before any later update.

A held update times out like one that waits in the queue.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from triplewire.broker.model import GraphStoreWrite, Update

from .core_job import CoreJob
from .pipeline import UpdatePipeline

UPDATE_REQUESTS = (Update, UpdatePipeline, GraphStoreWrite)


class HeldUpdates:
    """A queue of jobs that only the core thread changes. `must_hold` says whether updates must wait at the moment."""

    def __init__(self, must_hold: Callable[[], bool]) -> None:
        self._must_hold = must_hold
        self._jobs: deque[CoreJob] = deque()

    def __bool__(self) -> bool:
        return bool(self._jobs)

    def try_hold(self, job: CoreJob) -> bool:
        """Keep a job if it must not run now, and return whether that is so."""
        if isinstance(job.request, UPDATE_REQUESTS) and (self._jobs or self._must_hold()):
            self._jobs.append(job)
            return True
        return False

    @property
    def can_release(self) -> bool:
        """Whether the oldest job may run, or has been refused and only has to leave the queue."""
        return bool(self._jobs) and (self._jobs[0].is_claimed or not self._must_hold())

    def pop(self) -> CoreJob:
        """Remove and return the oldest job."""
        return self._jobs.popleft()

    def list_jobs(self) -> list[CoreJob]:
        """Return the held jobs. Any thread may call this."""
        return list(self._jobs.copy())
