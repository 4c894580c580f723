"""The thread that applies a history's changes and edits and deletes its old points, and the queue in front of it."""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from itertools import takewhile
from typing import NamedTuple, cast

from triplewire.broker.errors import Overloaded, StoreError, UpdateOutcomeUnknown
from triplewire.broker.history.edit.editing import UNDO_MS
from triplewire.broker.history.edit.edits import Edit, EditOutcome
from triplewire.broker.history.points import MIN_TIME_US, Position
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.deletion_clock import DeletionClock

from .backlog import Backlog
from .change import BATCH_BYTES, Change, estimate_bytes
from .file import HistoryFile
from .totals_schedule import TotalsSchedule

log = logging.getLogger("triplewire.broker.history")

MAX_QUEUE_BYTES = 32 * 1024 * 1024
_COMMIT_INTERVAL_S = 1.0
_CLOSING_POLL_INTERVAL_S = 0.1
_SAVE_INTERVAL_S = 5.0  # how long new points may be only in memory and in the journal
_MIN_LOG_RETRY_DELAY_S, _MAX_LOG_RETRY_DELAY_S = 60.0, 600.0
_MAX_WRITE_DELAY_S = 10.0
_MAX_RETRY_DELAY_S = 2.0
_DELAY_REPORT_S = 5.0  # how long the health report mentions that a write was delayed
_POINTS_PER_DELETION = 10_000
_EDIT_EXPIRY_INTERVAL_S = 3600.0
_EDIT_EXPIRY_MARGIN_MS = 86_400_000  # another broker's clock decides whether an edit can still be undone
# The interval between deletions of old points is `max_age` divided by this number, clamped to the two bounds below.
_DELETIONS_PER_MAX_AGE = 100
_MIN_DELETION_INTERVAL_US, _MAX_DELETION_INTERVAL_US = 10**6, 3600 * 10**6


class _UndecidedBacklogError(Exception):
    """The signal that the queue is dropped from a backlog on. The next start reads those records again."""


class _QueuedBacklog(NamedTuple):
    backlog: Backlog
    earlier_position: Position  # the last record before it in the queue


class HistoryWriter:
    """The only writer of an open history's file, with its queue and thread. Any thread may call its methods.

    Attributes:
        position: The last record whose change has been added.
        max_age_us: The age after which points are deleted, or None to keep all.
        deleted_point_count: The points that were deleted for their age.
        failure_count: The transactions that have failed.
    """

    def __init__(self, name: str, file: HistoryFile, clock: DeletionClock) -> None:
        assert file.position is not None, "the file has caught up"
        self.position = file.position
        self.deleted_point_count = self.failure_count = 0
        self.max_age_us: int | None = None
        self._name = name
        self._file = file
        self._clock = clock
        self._condition = threading.Condition()
        self._changes: list[Change | _QueuedBacklog] = []  # including those that are being committed
        self._started_backlog: Backlog | None = None
        self._queued_bytes = 0
        self._committed_change_count = self._queued_comparison_count = 0
        self._is_commit_requested = self._is_closing = False
        self._error = ""
        self._last_delay_at: float | None = None
        self._last_deletion_at_us = 0
        self._series_to_clean: int | None = None  # where a deletion in progress continues
        self._next_save_at = self._next_log_check_at = self._next_edit_expiry_at = 0.0
        self._awaited_edits: dict[tuple[str, int], Future[EditOutcome]] = {}
        self._log_backoff = Backoff(_MIN_LOG_RETRY_DELAY_S, _MAX_LOG_RETRY_DELAY_S, jitter=False)
        self._thread = threading.Thread(target=self._run, name=f"history-{name}", daemon=True)
        self._thread.start()

    def add(self, change: Change | None, position: Position) -> None:
        """Queue the change of the next record. This never blocks; `wait_for_room` bounds the queue."""
        size = 0 if change is None else estimate_bytes(change)
        with self._condition:
            self.position = position
            if change is not None:
                change.position = position
                self._changes.append(change)
                self._queued_bytes += size
                if self._queued_bytes >= BATCH_BYTES or change.edit is not None:
                    self._request_commit()

    def add_backlog(self, backlog: Backlog) -> None:
        """Queue the switch to a new definition. The thread waits at the backlog until that is decided."""
        with self._condition:
            self._changes.append(_QueuedBacklog(backlog, self.position))
            self._request_commit()

    def set_max_age(self, max_age_us: int | None) -> None:
        """Change `max_age_us`, and start a deletion soon."""
        self.max_age_us = max_age_us
        self._last_deletion_at_us = 0

    def add_dry_run(self, edit: Edit) -> None:
        """Queue an edit that only counts the points which it would change."""
        self.add_without_record(Change(time.time_ns() // 1_000_000, edit=edit, is_dry_run=True))

    def add_without_record(self, change: Change) -> None:
        """Queue a change that does not advance the position."""
        with self._condition:
            self.add(change, self.position)
            self._queued_comparison_count += change.is_comparison

    @contextlib.contextmanager
    def expect_edit(self, edit: Edit) -> Iterator[Future[EditOutcome]]:
        """Provide a future for the outcome of an edit that reaches the queue during the block.

        Raises:
            Overloaded: The file cannot be written, or the queue has little room, which updates need.
        """
        future: Future[EditOutcome] = Future()
        future.set_running_or_notify_cancel()
        with self._condition:
            if self._error or self._is_closing or self._queued_bytes >= MAX_QUEUE_BYTES // 2:
                raise Overloaded(f"the history {edit.history} cannot store points at the moment (see /health)")
            self._awaited_edits[edit.id, edit.chunk] = future
        try:
            yield future
        finally:
            with self._condition:
                self._awaited_edits.pop((edit.id, edit.chunk), None)

    def wait_for_room(self) -> None:
        """Block while the queue is full. Raise `Overloaded` if it stays full, and at once if it cannot advance."""
        if self._queued_bytes < MAX_QUEUE_BYTES:
            return
        with self._condition:
            # Filling a backlog needs the store's lock, which the caller holds.
            if all(item.backlog.is_decided.is_set() for item in self._changes if isinstance(item, _QueuedBacklog)):
                self._condition.wait_for(
                    lambda: self._queued_bytes < MAX_QUEUE_BYTES or self._error, _MAX_WRITE_DELAY_S
                )
            self._last_delay_at = time.monotonic()
            if self._queued_bytes >= MAX_QUEUE_BYTES:
                reason = "cannot be written" if self._error else "is too far behind"
                raise Overloaded(f"a history {reason} (see /health); nothing has changed")

    def flush(self, timeout_s: float) -> bool:
        """Wait until readers see the changes so far. Return False after the timeout, or if the commit fails."""
        with self._condition:
            count = self._committed_change_count + len(self._changes)
            if self._changes:
                self._request_commit()
            self._condition.wait_for(lambda: self._committed_change_count >= count or self._error, timeout_s)
            return self._committed_change_count >= count

    def _request_commit(self) -> None:
        if not self._is_commit_requested:
            self._is_commit_requested = True
            self._condition.notify_all()

    @property
    def waiting_change_count(self) -> int:
        """The number of records whose points are not committed yet."""
        with self._condition:
            return len(self._changes) - self._queued_comparison_count

    def describe_problem(self) -> str:
        """Say why the points are not being stored as fast as they arrive, or return an empty string."""
        is_full = self._queued_bytes >= MAX_QUEUE_BYTES
        if self._error:
            return f"{self._error}; updates {'are' if is_full else 'will soon be'} refused"
        was_delayed = self._last_delay_at is not None and time.monotonic() - self._last_delay_at < _DELAY_REPORT_S
        return "recording cannot keep up, so updates are delayed" if was_delayed else ""

    def close(self) -> None:
        """Commit the queue and end the thread. If that commit fails, the next start reads the records again."""
        with self._condition:
            self._is_closing = True
            self._request_commit()
            self._condition.notify_all()
        self._thread.join()
        with self._condition:
            for item in self._changes:
                if isinstance(item, _QueuedBacklog):
                    item.backlog.is_next.set()  # nothing else precedes it any more
            while self._awaited_edits:
                error = UpdateOutcomeUnknown("the history was closed before it reported the edit")
                self._awaited_edits.popitem()[1].set_result(error)

    # --- on the thread ------------------------------------------------------------------------------------------

    def _run(self) -> None:
        backoff = Backoff(max_s=_MAX_RETRY_DELAY_S)
        totals = TotalsSchedule(self._file)
        while True:
            with self._condition:
                if self._error:
                    self._condition.wait_for(lambda: self._is_closing, backoff.next_delay_s())
                elif self._series_to_clean is None:
                    timeout_s = min(_COMMIT_INTERVAL_S, totals.remaining_s)
                    self._condition.wait_for(lambda: self._is_commit_requested, timeout_s)
                is_last_round = self._is_closing
            try:
                point_count = self._commit_queue()
                if not is_last_round:
                    self._delete_old_points(_POINTS_PER_DELETION + point_count)
                    self._forget_old_edits()
                    totals.refresh_if_due()
                    self._limit_write_ahead_log()
            except _UndecidedBacklogError:
                return
            except Exception as error:  # noqa: BLE001 - not even a bug may end the thread
                self._report_failure(error)
            else:
                self._error = ""
                backoff.reset()
            if is_last_round:
                return

    def _commit_queue(self) -> int:
        """Commit the queue, and return the number of the points after its last backlog."""
        while True:
            with self._condition:
                items, position = self._changes.copy(), self.position
                self._is_commit_requested = self._is_closing
            changes = cast("list[Change]", list(takewhile(lambda item: isinstance(item, Change), items)))
            if len(changes) == len(items):
                break
            self._commit_backlog(changes, cast("_QueuedBacklog", items[len(changes)]))
        self._commit_changes(
            changes, position, may_defer=time.monotonic() < self._next_save_at and not self._is_closing
        )
        return sum(len(change.points) + len(change.displaced_points) for change in changes)

    def _commit_backlog(self, earlier_changes: list[Change], item: _QueuedBacklog) -> None:
        if self._started_backlog is not item.backlog:  # a second attempt must not set the position back
            self._commit_changes(earlier_changes, item.earlier_position, may_defer=False)
            self._started_backlog = item.backlog
        item.backlog.is_next.set()
        while not item.backlog.is_decided.wait(_CLOSING_POLL_INTERVAL_S):
            if self._is_closing:
                raise _UndecidedBacklogError
        if not item.backlog.is_refused:
            item.backlog.write_to(self._file)
            with self._condition:
                if self.position is item.earlier_position:  # no record has followed
                    self.position = item.backlog.end
        self._started_backlog = None
        self._remove_from_queue(1, 0)

    def _commit_changes(self, changes: list[Change], position: Position, *, may_defer: bool) -> None:
        outcomes = []
        if changes or position != self._file.position:
            outcomes = self._file.append(changes, position, may_defer=may_defer)
            if self._file.position == position:
                self._next_save_at = time.monotonic() + _SAVE_INTERVAL_S
        with self._condition:
            for edit, outcome in outcomes:
                if (future := self._awaited_edits.pop((edit.id, edit.chunk), None)) is not None:
                    future.set_result(outcome)
        comparison_count = sum(change.is_comparison for change in changes)
        self._remove_from_queue(len(changes), sum(map(estimate_bytes, changes)), comparison_count)

    def _remove_from_queue(self, count: int, size: int, comparison_count: int = 0) -> None:
        with self._condition:
            del self._changes[:count]
            self._queued_bytes -= size
            self._queued_comparison_count -= comparison_count
            self._committed_change_count += count
            self._condition.notify_all()

    def _delete_old_points(self, max_count: int) -> None:
        """Take one step of a deletion, if one is in progress or due."""
        max_age_us = self.max_age_us
        if max_age_us is None:
            self._series_to_clean = None
            return
        now_us = self._clock.read_ns() // 1000
        if self._series_to_clean is None:
            interval_us = max(max_age_us // _DELETIONS_PER_MAX_AGE, _MIN_DELETION_INTERVAL_US)
            if abs(now_us - self._last_deletion_at_us) < min(interval_us, _MAX_DELETION_INTERVAL_US):
                return
            self._last_deletion_at_us = now_us
            self._series_to_clean = 0
        cutoff_us = max(now_us - max_age_us, MIN_TIME_US)
        count, self._series_to_clean = self._file.delete_old_points(cutoff_us, self._series_to_clean, max_count)
        self.deleted_point_count += count

    def _forget_old_edits(self) -> None:
        if time.monotonic() >= self._next_edit_expiry_at:
            self._file.forget_old_edits(self._clock.read_ns() // 1_000_000 - UNDO_MS - _EDIT_EXPIRY_MARGIN_MS)
            self._next_edit_expiry_at = time.monotonic() + _EDIT_EXPIRY_INTERVAL_S

    def _limit_write_ahead_log(self) -> None:
        """Truncate a large log. An attempt blocks while it waits for readers, so back off after one has failed."""
        if time.monotonic() < self._next_log_check_at:
            return
        if self._file.limit_write_ahead_log():
            self._log_backoff.reset()
        else:
            self._next_log_check_at = time.monotonic() + self._log_backoff.next_delay_s()

    def _report_failure(self, error: Exception) -> None:
        if str(error) != self._error:
            log.error("history %s: %s", self._name, error, exc_info=not isinstance(error, StoreError))
        with self._condition:
            self._error = str(error) or repr(error)
            self.failure_count += 1
            self._condition.notify_all()
