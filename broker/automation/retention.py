"""Retention: deleting the subjects whose time is older than a maximum age.

A policy keeps the times that expire soon in a queue (`expiry_window.py`). Finding out that nothing has expired then
costs nothing, and a batch costs only its own quads. The size of a batch adapts to how long the last one took, which
depends mostly on the subscriptions.

On a busy broker, such batches alone would delete less than the clients insert. So each time that is inserted during a
backlog adds to a *debt*, by which the next batches grow. A request that leaves a large debt has to wait for them.

A load can send the triples of one subject in different requests, in any order. Those that came after the subject had
expired would stay forever, so a policy pauses until the load has ended.

The *lag* counts from when a subject could first have been deleted: not before it expired, not before the backlog
began, and not during such a pause. So the age of imported readings is no lag.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from pyoxigraph import Quad

from triplewire.broker.engine.clock_hold import ClockHold
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.spu.deadlines import NS_PER_SECOND

from .dependents import DependentFinder, SubjectInGraph
from .expiry_rule import ExpiryRule
from .expiry_window import ExpiryWindow
from .retry import RetrySchedule, is_due

_TARGET_BATCH_DURATION_S = 0.01
_MIN_BATCH_SIZE, _MAX_BATCH_SIZE = 10, 500
_MAX_CATCH_UP_SIZE = 1000
_DEBT_PER_INSERTED_TIME = 1.5  # more than 1, so that a backlog shrinks
_MAX_DEBT = 500
# A load has ended after this time without a request. The pause is limited, because a load may never end.
_LOAD_END_AFTER_NS = 10 * NS_PER_SECOND
_MAX_PAUSE_NS = 3600 * NS_PER_SECOND
# A lag is a problem if it exceeds the first for as long as the second.
_MAX_HEALTHY_LAG_S = 10
_MAX_HEALTHY_LAG_DURATION_S = 30


class RetentionPolicy:
    """The retention of one `section`, with the queue of the times that it watches. Only the core changes it.

    All times that it takes and returns are those of the dataset's `DeletionClock`. It deletes nothing during a `hold`.
    """

    def __init__(self, rule: ExpiryRule, store: EmbeddedStore, hold: ClockHold) -> None:
        self.section = rule.path
        self._hold = hold
        self._store = store
        self._clock = store.dataset.deletion_clock.read_ns
        self._rule = rule
        self._retry = RetrySchedule(f"the deletion by {rule.path}")
        self._window = ExpiryWindow(self._rule, store)
        self._batch_size = _MIN_BATCH_SIZE
        self._has_backlog = False
        self._debt = 0.0
        self._load_started_at_ns: int | None = None
        self._load_ends_at_ns = self._paused_until_ns = 0
        self._lagging_since_ns: int | None = None
        self._caught_up_at_ns = 0
        self._expired_count = self._deleted_quad_count = 0

    @property
    def next_work_at_ns(self) -> int | None:
        """The time at which `expire_batch` has something to do, or None if no time expires soon."""
        due_at_s = self._window.earliest_expiry_s
        if due_at_s is None or self._is_held:
            return None
        return max(due_at_s * NS_PER_SECOND, self._retry.retry_at_ns, self._paused_until_ns)

    @property
    def _is_held(self) -> bool:
        return self._hold.held_time is not None

    @property
    def next_scan_work_at_ns(self) -> int | None:
        """The time at which `advance_scan` may have something to do."""
        return self._window.find_next_work_ns(self._clock())

    @property
    def has_large_debt(self) -> bool:
        """Whether so many times were inserted during a backlog that the policy can be outpaced."""
        return self._debt >= _MAX_DEBT

    @property
    def is_outpaced(self) -> bool:
        """Whether writers must wait for `expire_batch`, because they insert times faster than it deletes them."""
        return self.has_large_debt and is_due(self.next_work_at_ns, self._clock())

    @property
    def is_load_running(self) -> bool:
        """Whether a request of a load has come recently."""
        return self._clock() < self._load_ends_at_ns

    def reset(self) -> None:
        """Forget all times until the next `advance_scan`, which reads them again."""
        self._window.reset()
        self._lagging_since_ns = None

    def advance_scan(self, now_ns: int) -> None:
        """Start a scan for the times that expire soon if one is due, and take the result of one that has ended."""
        self._note_if_caught_up(now_ns)
        self._window.advance(now_ns)
        self._update_backlog_state(now_ns)

    def expire_batch(self, now_ns: int, delete: Callable[[set[Quad]], None]) -> None:
        """Call `delete` with the quads of some expired subjects.

        Raises:
            BrokerError: The store failed. The subjects remain in the queue.
        """
        started_at = time.perf_counter()
        now_s = now_ns // NS_PER_SECOND
        catch_up_size = min(int(self._debt), _MAX_CATCH_UP_SIZE)
        self._debt -= catch_up_size
        times = self._window.pop_due(now_s, self._batch_size + catch_up_size)
        try:
            candidates = {(quad.subject, quad.graph_name) for quad in times}
            with self._store.store_lock:
                expired = {subject for subject in candidates if self._confirm_expiry(subject, now_s)}
                quads = self.create_dependent_finder().collect_quads(expired)
            if quads:
                delete(quads)
        except BaseException:
            self._window.put_back(times)
            raise
        self._retry.reset()
        self._update_backlog_state(now_ns)
        self._has_backlog = is_due(self._window.unhandled_since_s, now_s)
        if not self._has_backlog:
            self._load_started_at_ns = None
        self._expired_count += len(expired)
        self._deleted_quad_count += len(quads)
        if times:
            fitting_size = int(len(times) * _TARGET_BATCH_DURATION_S / (time.perf_counter() - started_at))
            self._batch_size = max(_MIN_BATCH_SIZE, min(fitting_size, 2 * self._batch_size, _MAX_BATCH_SIZE))

    def record_failure(self, error: BrokerError, now_ns: int) -> None:
        """Postpone the next batch, because the last one has failed."""
        self._retry.record_failure(error, now_ns)

    def pause_for_load(self) -> None:
        """Postpone the next batch, because a request of a load has just been applied."""
        now_ns = self._clock()
        if self._load_started_at_ns is None or not (self.is_load_running or self._has_backlog):
            self._load_started_at_ns = now_ns
        self._load_ends_at_ns = now_ns + _LOAD_END_AFTER_NS
        self._paused_until_ns = min(self._load_ends_at_ns, self._load_started_at_ns + _MAX_PAUSE_NS)
        if now_ns < self._paused_until_ns:
            self._debt = 0

    def health(self) -> dict[str, Any]:
        """Return the policy's counters and its current problem. Any thread may call this."""
        now_ns = self._clock()
        lag_s = self._measure_lag_s(now_ns)
        since_ns = self._lagging_since_ns
        is_behind = (
            since_ns is not None
            and now_ns - max(since_ns, self._paused_until_ns) > _MAX_HEALTHY_LAG_DURATION_S * NS_PER_SECOND
        )
        window = self._window
        lag_trouble = f"the oldest subject is overdue by {lag_s} s"
        if not is_due(window.earliest_expiry_s, now_ns // NS_PER_SECOND):
            lag_trouble = f"the scan for expiring times is behind by {lag_s} s"
        return {
            "watched": window.counts.valid,
            "queued": window.queued_count,
            "scanning": window.is_scanning,
            "expired": self._expired_count,
            "quads": self._deleted_quad_count,
            "invalid": window.counts.invalid,
            "lag_s": lag_s,
            "failures": self._retry.failure_count + window.scan_retry.failure_count,
            "trouble": join_problems((self._retry.error, window.scan_retry.error, lag_trouble if is_behind else "")),
        }

    def _measure_lag_s(self, now_ns: int) -> int:
        earliest_s = self._window.unhandled_since_s
        if earliest_s is None or self._is_held:
            return 0
        deletable_since_s = max(earliest_s, max(self._caught_up_at_ns, self._paused_until_ns) // NS_PER_SECOND)
        return max(0, now_ns // NS_PER_SECOND - deletable_since_s)

    def _note_if_caught_up(self, now_ns: int) -> None:
        """Remember the last time at which nothing was overdue, or the present time if the clock has been set back."""
        if now_ns < self._caught_up_at_ns or not is_due(self._window.unhandled_since_s, now_ns // NS_PER_SECOND):
            self._caught_up_at_ns = now_ns

    def record_write(self, delta: QuadDelta) -> None:
        """Follow a delta that has been written. Those without the time property can be left out."""
        self._note_if_caught_up(self._clock())
        self._debt += _DEBT_PER_INSERTED_TIME * self._window.record_write(delta)
        self._update_backlog_state(self._clock())

    def _update_backlog_state(self, now_ns: int) -> None:
        if not is_due(self.next_work_at_ns, now_ns):
            self._debt = 0
        if self._measure_lag_s(now_ns) <= _MAX_HEALTHY_LAG_S:
            self._lagging_since_ns = None
        elif self._lagging_since_ns is None:
            self._lagging_since_ns = now_ns

    # --- the times in the dataset -------------------------------------------------------------------------------

    def covers_graph(self, graph: GraphName) -> bool:
        """Check whether the policy deletes from a graph."""
        return self._rule.covers_graph(graph)

    def find_expiry_second(self, quad: Quad) -> int | None:
        """Return the second at which a quad's time expires, or None if it gives its subject no valid time."""
        return self._rule.find_expiry_second(quad) if self._rule.is_time_quad(quad) else None

    def is_expired_time(self, quad: Quad) -> bool:
        """Check whether a quad gives its subject a time that has expired, even if its deletion is held."""
        second = self.find_expiry_second(quad)
        return second is not None and second * NS_PER_SECOND <= self._store.dataset.deletion_clock.wall_clock()

    def find_expiry_seconds(self, subject: SubjectInGraph) -> list[int]:
        """Return the seconds at which the stored times of a subject expire."""
        return [second for second, _ in self._rule.find_times(self._store.match_quads, subject)]

    def create_dependent_finder(self) -> DependentFinder:
        """Create the view of the dataset that tells what expires with a subject."""
        asserted = self._store.derivers.view_asserted_quads()
        return DependentFinder(asserted, self._has_time_property, has_dependents=self._rule.deletes_dependents)

    def _has_time_property(self, subject: SubjectInGraph) -> bool:
        return any(True for _ in self._store.match_quads(subject[0], self._rule.time_property, None, subject[1]))

    def _confirm_expiry(self, subject: SubjectInGraph, now_s: int) -> bool:
        """Check whether a subject from the queue still has times, and all of them have expired."""
        newest_s = max(self.find_expiry_seconds(subject), default=None)
        if newest_s is not None and newest_s > now_s:
            self._window.record_spared_subject()
        return is_due(newest_s, now_s)
