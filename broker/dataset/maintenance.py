"""The slow background tasks of a dataset, and their schedule: recovery, flushes, snapshots, compaction, freeing memory."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass

from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta

from .churn import ChurnTracker
from .compaction import Compactor
from .persistence import DurableWriter

log = logging.getLogger("triplewire.broker.dataset")

# A task that keeps a processor or the disk busy then pauses for this many times its duration.
_COOLDOWN_FACTOR = 4
_TASK_RETRY_S = 1.5
_WRITE_RECOVERY_RETRY_S = 1.0
_LARGE_DELTA_QUADS = 50_000
# This long after a large delta was written, its request has been answered and no other code refers to it.
_LARGE_DELTA_RETENTION_S = 2.0
_QUADS_FREED_PER_STEP = 1000


@dataclass(slots=True)
class MaintenanceStats:
    """Counts of maintenance tasks since the start, and the duration of the latest task of each kind."""

    snapshots: int = 0
    snapshot_s: float = 0.0
    compactions: int = 0
    compaction_s: float = 0.0
    swap_s: float = 0.0
    failures: int = 0


class DatasetMaintenance:
    """Scheduler of a dataset's background tasks. One thread, which is not the core thread, runs them.

    Attributes:
        problems: The reason for each task whose last run failed, by the task's name in the health report.
    """

    def __init__(self, churn: ChurnTracker, compactor: Compactor, persistence: DurableWriter | None) -> None:
        self._churn = churn
        self._compactor = compactor
        self._persistence = persistence
        self.stats = MaintenanceStats()
        self.problems: dict[str, str] = {}
        self._next_flush_at = self._next_snapshot_at = self._next_compaction_at = self._next_recovery_at = 0.0
        self._last_write_at = 0.0
        self._quads_to_free: list[object] = []
        self._free_quads_at = 0.0

    def record_write(self, delta: QuadDelta) -> None:
        """Account for a delta that the core thread has just written."""
        self._churn.record_delta(delta)
        if len(delta.inserted) + len(delta.deleted) > _LARGE_DELTA_QUADS:
            self._retain_quads(delta)
        self._last_write_at = time.monotonic()

    def _retain_quads(self, delta: QuadDelta) -> None:
        """Keep references to the quads of a large delta, because freeing them with their set would hold the GIL."""
        self._free_retained_quads()
        retained: list[object] = []
        for quads in (delta.inserted, delta.deleted):
            # The special sets for large deltas free themselves in steps, on the thread that drops them last.
            retained += (quad for quad in quads) if isinstance(quads, set | frozenset) else [quads]
        self._quads_to_free = retained
        self._free_quads_at = time.monotonic() + _LARGE_DELTA_RETENTION_S

    def _free_retained_quads(self) -> None:
        retained = self._quads_to_free
        while retained:
            del retained[-_QUADS_FREED_PER_STEP:]

    def is_due(self) -> bool:
        """Return whether `run_due_tasks` may have work. This is cheaper than waking a thread; any thread may call it."""
        if self._compactor.old_store is not None or self._quads_to_free or self._churn.is_compaction_due:
            return True
        persistence, now = self._persistence, time.monotonic()
        return persistence is not None and (
            (persistence.has_write_failure and now >= self._next_recovery_at)
            or (persistence.disk_engine is not None and now >= self._next_flush_at)
            or persistence.storage.journal.is_snapshot_due()
        )

    def run_due_tasks(self) -> None:
        """Run every task that is due, which may take long. Failures are logged, and the task is retried later."""
        self._compactor.free_old_store_if_idle(self._last_write_at)
        if time.monotonic() > self._free_quads_at:
            self._free_retained_quads()
        now = time.monotonic()
        if self._persistence is not None:
            self._run_due_disk_tasks(self._persistence, now)
        if self._churn.is_compaction_due and now >= self._next_compaction_at:
            started_at = time.monotonic()
            succeeded = self._run_task("renewals", "compacting the store", self.compact)
            self._next_compaction_at = _end_of_cooldown(started_at, 0.0 if succeeded else _TASK_RETRY_S)

    def _run_due_disk_tasks(self, persistence: DurableWriter, now: float) -> None:
        storage = persistence.storage
        if persistence.has_write_failure and now >= self._next_recovery_at:
            persistence.restore_writes()
            self._next_recovery_at = _end_of_cooldown(now, _WRITE_RECOVERY_RETRY_S)
            if not persistence.has_write_failure:  # whatever made the other tasks fail is gone too
                self._next_flush_at = self._next_snapshot_at = self._next_compaction_at = 0.0
        if storage.flush_s is not None and now >= self._next_flush_at:
            succeeded = self._run_task("flushes", "flushing the store", persistence.flush_store)
            self._next_flush_at = now + storage.flush_s if succeeded else _end_of_cooldown(now, _TASK_RETRY_S)
        if storage.journal.is_snapshot_due() and now >= self._next_snapshot_at:
            started_at = time.monotonic()
            succeeded = self._run_task("snapshots", "writing a snapshot", self.write_snapshot)
            self._next_snapshot_at = 0.0 if succeeded else _end_of_cooldown(started_at, _TASK_RETRY_S)

    def _run_task(self, problem_name: str, description: str, task: Callable[[], object]) -> bool:
        """Run a task and return whether it succeeded. Log a failure unless it repeats the previous one."""
        try:
            task()
        except Exception as error:
            reason = f"{type(error).__name__}: {error!s:.300}"
            if isinstance(error, StoreError):
                reason = error.description
            if reason != self.problems.get(problem_name):
                is_bug = not isinstance(error, StoreError | OSError)
                log.log(logging.ERROR, "%s failed: %s", description, reason, exc_info=is_bug)
            self.problems[problem_name] = reason
            self.stats.failures += 1
            return False
        self.problems.pop(problem_name, None)
        return True

    def write_snapshot(self) -> int:
        """Write a snapshot now, even if none is due, and return its sequence number.

        Raises:
            StoreError: The snapshot can't be written, or the dataset is not persistent.
        """
        if self._persistence is None:
            raise StoreError("cannot write a snapshot: store.data is not set")
        started_at = time.monotonic()
        sequence = self._persistence.write_snapshot()
        self.stats.snapshots += 1
        self.stats.snapshot_s = time.monotonic() - started_at
        return sequence

    def compact(self) -> None:
        """Remove the dead quads from the store now, even if no compaction is due.

        Raises:
            StoreError: The compaction failed. The store's content is unchanged.
        """
        started_at, dead_quads = time.monotonic(), self._churn.dead_quads
        if self._persistence is not None and self._persistence.disk_engine is not None:
            self._persistence.disk_engine.compact()
        else:
            self.stats.swap_s = self._compactor.compact()
        self._churn.record_compaction(dead_quads)
        self.stats.compactions += 1
        self.stats.compaction_s = time.monotonic() - started_at
        log.info("compacted the store in %.1f s: %d dead quads", self.stats.compaction_s, dead_quads)


def _end_of_cooldown(started_at: float, min_pause_s: float) -> float:
    """Return the time at which a task that has just ended may run again."""
    now = time.monotonic()
    return now + max(min_pause_s, _COOLDOWN_FACTOR * (now - started_at))
