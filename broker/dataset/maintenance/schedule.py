"""The schedule of a dataset's slow background tasks, such as recovery, pruning, snapshots and compaction."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from triplewire.broker.dataset.copies.disk_copy import DiskCopy
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.current_store import StoreClosing
from triplewire.broker.dataset.durability.persistence import DurableWriter
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.model import QuadDelta

from .compaction import MemoryStoreCompactor
from .rewrite import DiskStoreRewriter

log = logging.getLogger("triplewire.broker.dataset")

# A task that keeps a processor or the disk busy then pauses for this many times its duration.
_TASK_PAUSE_TO_DURATION_RATIO = 4
_FAILED_TASK_RETRY_DELAY_S = 1.5
_WRITE_RECOVERY_RETRY_S = 1.0
_PRUNING_INTERVAL_S = 5.0
_REWRITE_CHECK_INTERVAL_S = 1.0
_LARGE_DELTA_MIN_QUAD_COUNT = 50_000
# This long after a large delta was written, its request has been answered and no other code refers to it.
_DELAY_BEFORE_FREEING_DELTA_S = 2.0
_QUADS_FREED_PER_BATCH = 1000
_MAX_PAUSE_WITHOUT_ADVICE_S = 2.0


@dataclass(slots=True)
class MaintenanceStats:
    """Counts of maintenance tasks since the start, and the duration of the latest task of each kind."""

    snapshot_count: int = 0
    last_snapshot_duration_s: float = 0.0
    compaction_count: int = 0
    last_compaction_duration_s: float = 0.0
    last_store_swap_duration_s: float = 0.0
    failure_count: int = 0


class DatasetMaintenance:
    """Scheduler of a dataset's background tasks. One thread, which is not the core thread, runs them.

    Attributes:
        failure_reason_by_task: The reason for each task whose last run failed, by the task's name in the health report.
    """

    def __init__(
        self,
        deleted_quad_tracker: DeletedQuadTracker,
        compactor: MemoryStoreCompactor,
        durable_writer: DurableWriter | None,
        disk_copy: DiskCopy | None = None,
        rewriter: DiskStoreRewriter | None = None,
    ) -> None:
        self._rewriter = rewriter
        self._next_rewrite_at = 0.0
        self._has_given_advice = False
        self._deleted_quad_tracker = deleted_quad_tracker
        self._compactor = compactor
        self._durable_writer = durable_writer
        self._disk_store = disk_copy if durable_writer is None else durable_writer.disk_store_manager
        self.stats = MaintenanceStats()
        self.failure_reason_by_task: dict[str, str] = {}
        self._next_flush_at = self._next_snapshot_at = self._next_compaction_at = self._next_write_recovery_at = 0.0
        self._next_pruning_at = self._last_write_at = 0.0
        self._quads_to_free: list[object] = []
        self._free_quads_at = 0.0

    def record_write(self, delta: QuadDelta) -> None:
        """Update the quad counts and the time of the last write after a delta, and defer freeing it if it is large."""
        self._deleted_quad_tracker.record_delta(delta)
        if len(delta.inserted) + len(delta.deleted) > _LARGE_DELTA_MIN_QUAD_COUNT:
            self._defer_freeing_quads(delta)
        self._last_write_at = time.monotonic()
        if len(delta.inserted) > len(delta.deleted):
            self.warn_of_long_pause()

    def _defer_freeing_quads(self, delta: QuadDelta) -> None:
        """Keep references to the quads of a large delta, because freeing them with their set would hold the GIL."""
        self._free_deferred_quads()
        retained: list[object] = []
        for quads in (delta.inserted, delta.deleted):
            # The special sets for large deltas free themselves in steps, on the thread that drops them last.
            retained += (quad for quad in quads) if isinstance(quads, set | frozenset) else [quads]
        self._quads_to_free = retained
        self._free_quads_at = time.monotonic() + _DELAY_BEFORE_FREEING_DELTA_S

    def _free_deferred_quads(self) -> None:
        retained = self._quads_to_free
        while retained:
            del retained[-_QUADS_FREED_PER_BATCH:]

    def describe_long_pause(self) -> str | None:
        """Return advice for the operator if the pause after a compaction would be long, or else None."""
        tracker = self._deleted_quad_tracker
        if tracker.estimated_pause_s <= _MAX_PAUSE_WITHOUT_ADVICE_S:
            return None
        return (
            f"with {tracker.current_quad_count:,} quads in memory, a compaction after many deletions doubles the "
            f"memory and pauses all clients for about {tracker.estimated_pause_s:.0f} s; "
            'the disk engine (store.engine = "disk") avoids both'
        )

    def warn_of_long_pause(self) -> None:
        """Log the advice of `describe_long_pause`, if there is any, and it has not been logged before."""
        if not self._has_given_advice and (advice := self.describe_long_pause()) is not None:
            self._has_given_advice = True
            log.warning("%s", advice)

    def is_due(self) -> bool:
        """Return whether `run_due_tasks` may have work.

        This is cheaper than waking a thread; any thread may call it.
        """
        if self._compactor.old_store is not None or self._quads_to_free or self._deleted_quad_tracker.is_compaction_due:
            return True
        persistence = self._durable_writer
        now = time.monotonic()
        if self._rewriter is not None:
            dead_terms = self._rewriter.dead_terms
            if dead_terms.is_save_due or (dead_terms.may_outweigh_live_data and now >= self._next_rewrite_at):
                return True
        return persistence is not None and (
            (persistence.has_write_failure and now >= self._next_write_recovery_at)
            or (persistence.disk_store_manager is not None and now >= self._next_flush_at)
            or now >= self._next_pruning_at
            or persistence.storage.journal.is_snapshot_due()
        )

    def run_due_tasks(self) -> None:
        """Run every task that is due, which may take long. Failures are logged, and the task is retried later."""
        self._compactor.free_old_store_if_idle(self._last_write_at)
        if time.monotonic() > self._free_quads_at:
            self._free_deferred_quads()
        now = time.monotonic()
        if self._durable_writer is not None:
            self._run_due_disk_tasks(self._durable_writer, now)
        if self._rewriter is not None and not (self._durable_writer and self._durable_writer.is_directory_in_doubt):
            self._rewrite_if_due(self._rewriter)
        tracker = self._deleted_quad_tracker
        # The pause after a compaction saves processor time, but must not let the memory grow without limit.
        is_urgent = tracker.exceeds_tolerated_weight and not tracker.is_on_disk
        may_skip_pause = is_urgent and "renewals" not in self.failure_reason_by_task
        if tracker.is_compaction_due and (may_skip_pause or now >= self._next_compaction_at):
            started_at = time.monotonic()
            succeeded = self._run_task("renewals", "compacting the store", self.compact)
            self._next_compaction_at = _compute_next_run_time(
                started_at, 0.0 if succeeded else _FAILED_TASK_RETRY_DELAY_S
            )

    def _rewrite_if_due(self, rewriter: DiskStoreRewriter) -> None:
        if rewriter.dead_terms.is_save_due:
            rewriter.dead_terms.save()
        started_at = time.monotonic()
        if started_at < self._next_rewrite_at:
            return
        if rewriter.is_due():
            self._run_task("rewrites", "rewriting the store", lambda: self._rewrite(rewriter))
        else:
            self.failure_reason_by_task.pop("rewrites", None)
        self._next_rewrite_at = _compute_next_run_time(started_at, _REWRITE_CHECK_INTERVAL_S)

    def _rewrite(self, rewriter: DiskStoreRewriter) -> None:
        with self._count_compaction("rewrote"):
            self.stats.last_store_swap_duration_s = rewriter.rewrite(self._flush_if_due)

    def _run_due_disk_tasks(self, persistence: DurableWriter, now: float) -> None:
        storage = persistence.storage
        if now >= self._next_pruning_at:  # first, because the other tasks may need the space
            if not persistence.is_directory_in_doubt:
                self._run_task("disk", "pruning the journal", persistence.prune_journal)
            self._next_pruning_at = _compute_next_run_time(now, _PRUNING_INTERVAL_S)
        if persistence.has_write_failure and now >= self._next_write_recovery_at:
            persistence.recover_from_write_failure()
            self._next_write_recovery_at = _compute_next_run_time(now, _WRITE_RECOVERY_RETRY_S)
            if not persistence.has_write_failure:  # whatever made the other tasks fail is gone too
                self._next_flush_at = self._next_snapshot_at = self._next_compaction_at = 0.0
        if persistence.is_directory_in_doubt:
            return
        self._flush_if_due()
        if storage.journal.is_snapshot_due() and now >= self._next_snapshot_at:
            started_at = time.monotonic()
            succeeded = self._run_task("snapshots", "writing a snapshot", self.write_snapshot)
            self._next_snapshot_at = (
                0.0 if succeeded else _compute_next_run_time(started_at, _FAILED_TASK_RETRY_DELAY_S)
            )

    def _flush_if_due(self) -> None:
        """Flush the broker's own on-disk store. A long rewrite calls this too, so that a restart stays quick."""
        persistence = self._durable_writer
        now = time.monotonic()
        if persistence is None or persistence.storage.flush_interval_s is None or now < self._next_flush_at:
            return
        if self._run_task("flushes", "flushing the store", persistence.flush_store):
            self._next_flush_at = now + persistence.storage.flush_interval_s
        else:
            self._next_flush_at = _compute_next_run_time(now, _FAILED_TASK_RETRY_DELAY_S)

    def _run_task(self, problem_name: str, description: str, task: Callable[[], object]) -> bool:
        """Run a task and return whether it succeeded. Log a failure unless it repeats the previous one."""
        try:
            task()
        except StoreClosing:
            log.info("%s has been canceled", description)
            return False
        except Exception as error:
            reason = f"{type(error).__name__}: {error!s:.300}"
            if isinstance(error, StoreError):
                reason = error.description
            if reason != self.failure_reason_by_task.get(problem_name):
                is_bug = not isinstance(error, StoreError | JournalDamaged | OSError)
                log.log(logging.ERROR, "%s failed: %s", description, reason, exc_info=is_bug)
            self.failure_reason_by_task[problem_name] = reason
            self.stats.failure_count += 1
            return False
        self.failure_reason_by_task.pop(problem_name, None)
        return True

    def write_snapshot(self) -> int:
        """Write a snapshot now, even if none is due, and return its sequence number.

        Raises:
            StoreError: The snapshot can't be written, or the dataset is not persistent.
        """
        if self._durable_writer is None:
            raise StoreError("cannot write a snapshot: store.data is not set")
        started_at = time.monotonic()
        sequence = self._durable_writer.write_snapshot()
        self.stats.snapshot_count += 1
        self.stats.last_snapshot_duration_s = time.monotonic() - started_at
        return sequence

    def compact(self) -> None:
        """Free the space that deleted quads still take in the store, even if no compaction is due.

        Raises:
            StoreError: The compaction failed. The store's content is unchanged.
        """
        with self._count_compaction("compacted"):
            if self._disk_store is not None:
                self._disk_store.compact()
            else:
                self.stats.last_store_swap_duration_s = self._compactor.compact()

    @contextmanager
    def _count_compaction(self, verb: str) -> Iterator[None]:
        """Record that the block has freed the dead quads, unless it raises."""
        started_at = time.monotonic()
        dead_quads = self._deleted_quad_tracker.deleted_quad_count
        dead_weight = self._deleted_quad_tracker.deleted_weight
        yield
        self._deleted_quad_tracker.record_compaction(dead_quads, dead_weight)
        self.stats.compaction_count += 1
        self.stats.last_compaction_duration_s = time.monotonic() - started_at
        log.info("%s the store in %.1f s: %d dead quads", verb, self.stats.last_compaction_duration_s, dead_quads)


def _compute_next_run_time(started_at: float, min_pause_s: float) -> float:
    """Return the time at which a task that has just ended may run again."""
    now = time.monotonic()
    return now + max(min_pause_s, _TASK_PAUSE_TO_DURATION_RATIO * (now - started_at))
