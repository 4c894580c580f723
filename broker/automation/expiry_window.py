"""The stored times that expire soon, kept current from the deltas and from periodic scans.

Theory of operation. The queue has the newest time of each subject that expires before the *horizon*, which is at most
an hour ahead. A scan (`time_scan.py`) moves the horizon on, well before the clock gets there. A queue that grows too
long drops its latest times, which moves the horizon back. The horizon is a point in time and not a distance from the
clock, so setting the clock loses nothing: at worst a scan is due at once.

Updates continue during a scan. From its start, inserted times are queued up to its limit, and deleted ones are noted.
Both are applied to its result, so it does not matter which of the updates its snapshot has seen.

The queue may have more than it needs, including times that are no longer stored. Whoever takes a time from it must
therefore look at the subject's stored times.
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import itemgetter

from pyoxigraph import Quad

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import QuadDelta
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.spu.deadlines import NS_PER_SECOND

from .expiry_queue import ExpiryQueue
from .expiry_rule import ExpiryRule
from .retry import RetrySchedule, find_earliest, is_due
from .time_scan import ScanRequest, ScanResult, TimeCounts, TimeScan

_MAX_QUEUED_TIMES = 100_000
_MIN_WINDOW_S, _MAX_WINDOW_S = 60, 3600
_SCAN_POLL_INTERVAL_NS = NS_PER_SECOND // 10


class ExpiryWindow:
    """The times of one policy that expire soon. Only the core changes it, and any thread may read its attributes.

    Attributes:
        counts: The numbers of all stored times. They are 0 until the first scan has ended.
        earliest_expiry_s: The second at which the first queued time expires, or None if there is none.
        scan_retry: The failures of scans.
    """

    def __init__(self, rule: ExpiryRule, store: EmbeddedStore) -> None:
        self._rule = rule
        self._store = store
        self._scan: TimeScan | None = None
        self.scan_retry = RetrySchedule(f"the scan for the expiring times of {rule.path}")
        self.reset()

    def reset(self) -> None:
        """Forget all times, and ignore the deltas until `advance` is called."""
        if self._scan is not None:
            self._scan.cancel()
        self._scan = None
        self.scan_retry.reset()
        self.counts = TimeCounts()
        self.earliest_expiry_s: int | None = None
        self._running_counts = TimeCounts()
        self._has_exact_counts = False
        self._queue = ExpiryQueue()
        self._horizon_s: int | None = None
        self._is_partial = True  # whether even times before the horizon may be missing
        self._limit_s = 0  # inserted times that expire before this second are queued
        self._window_s = _MAX_WINDOW_S
        self._deleted_during_scan: list[tuple[int, Quad]] = []
        self._has_spared_subjects = False

    @property
    def queued_count(self) -> int:
        """The number of times in memory."""
        return len(self._queue)

    @property
    def is_scanning(self) -> bool:
        """Whether a scan has started whose result is not in the queue yet."""
        return self._scan is not None

    @property
    def unhandled_since_s(self) -> int | None:
        """The earliest second at which a stored time expires, or may do so because no scan has covered it."""
        return find_earliest((self.earliest_expiry_s, self._horizon_s))

    def find_next_work_ns(self, now_ns: int) -> int | None:
        """Return the time at which `advance` may have work, or None if the queue must shrink first."""
        if self._scan is not None:
            is_done = self._scan.outcome is not None
            return 0 if is_done else now_ns - now_ns % _SCAN_POLL_INTERVAL_NS + _SCAN_POLL_INTERVAL_NS
        has_room = len(self._queue) <= _MAX_QUEUED_TIMES // 2
        if self._is_partial or self._horizon_s is None:
            # The times of a partial scan had all expired, but the clock can have been set back since.
            is_needed = has_room or not is_due(self.earliest_expiry_s, now_ns // NS_PER_SECOND)
            return self.scan_retry.retry_at_ns if is_needed else None
        if not has_room and is_due(self.earliest_expiry_s, self._horizon_s):
            return None  # a scan would find the same times again
        return max((self._horizon_s - self._window_s // 4) * NS_PER_SECOND, self.scan_retry.retry_at_ns)

    def advance(self, now_ns: int) -> None:
        """Start a scan if one is due, and take the result of one that has ended. The caller holds no lock."""
        if self._scan is None and is_due(self.find_next_work_ns(now_ns), now_ns):
            self._start_scan(now_ns // NS_PER_SECOND)
        scan = self._scan
        if scan is None or scan.outcome is None:
            return
        if isinstance(scan.outcome, BrokerError):
            self.scan_retry.record_failure(scan.outcome, now_ns)
        else:
            self.scan_retry.reset()
            self._take_result(scan.outcome, scan.request.now_s)
        self._deleted_during_scan = []
        self._scan = None

    def pop_due(self, now_s: int, max_times: int) -> list[Quad]:
        """Remove and return up to `max_times` times that have expired, oldest first."""
        times = self._queue.pop_due(now_s, max_times)
        self.earliest_expiry_s = self._queue.find_earliest_second()
        return times

    def put_back(self, times: list[Quad]) -> None:
        """Queue times from `pop_due` again, because their subjects could not be deleted."""
        for quad in times:
            if (second := self._rule.find_expiry_second(quad)) is not None:
                self._queue.add(second, quad)
        self.earliest_expiry_s = self._queue.find_earliest_second()

    def record_spared_subject(self) -> None:
        """Note that a subject stays although one of its times has left the queue, because it has a newer one."""
        self._has_spared_subjects = True

    def record_write(self, delta: QuadDelta) -> int:
        """Apply a delta that has been written, and return how many values of the time property it has inserted."""
        if self._horizon_s is None:
            return 0
        times = delta.narrow(self._rule.time_property.__eq__)
        deleted, invalid_deleted_count = self._parse_times(times.deleted)
        inserted, invalid_inserted_count = self._parse_times(times.inserted)
        for second, quad in deleted:
            self._discard(second, quad)
        for second, quad in inserted:
            self._add(second, quad)
        if deleted and (self._has_spared_subjects or self._scan is not None):
            self._requeue_remaining_times(deleted, inserted)
        if len(inserted) != len(deleted) or invalid_inserted_count != invalid_deleted_count:
            change = TimeCounts(len(inserted) - len(deleted), invalid_inserted_count - invalid_deleted_count)
            self._add_to_counts(change)
        self.earliest_expiry_s = self._queue.find_earliest_second()
        return len(inserted) + invalid_inserted_count

    def _parse_times(self, quads: Iterable[Quad]) -> tuple[list[tuple[int, Quad]], int]:
        """Return the valid times among some quads, each after its expiry, and the number of invalid ones."""
        values = [(self._rule.find_expiry_second(quad), quad) for quad in filter(self._rule.is_time_quad, quads)]
        times = [(second, quad) for second, quad in values if second is not None]
        return times, len(values) - len(times)

    def _requeue_remaining_times(self, deleted: list[tuple[int, Quad]], inserted: list[tuple[int, Quad]]) -> None:
        """Queue the newest time of each subject that may have lost a newer one, because it may have left the queue."""
        inserted_seconds = {(quad.subject, quad.graph_name): second for second, quad in inserted}
        subjects = {
            subject
            for second, quad in deleted
            if inserted_seconds.get(subject := (quad.subject, quad.graph_name), second - 1) < second
        }
        for subject in subjects:
            if times := self._rule.find_times(self._store.match_quads, subject):
                self._add(*max(times, key=itemgetter(0)))

    def _add(self, second: int, quad: Quad) -> None:
        if second < self._limit_s:
            self._queue.add(second, quad)
            self._limit_queue()

    def _discard(self, second: int, quad: Quad) -> None:
        self._queue.discard(second, quad)
        if self._scan is not None and second < self._limit_s and len(self._deleted_during_scan) < _MAX_QUEUED_TIMES:
            self._deleted_during_scan.append((second, quad))

    def _limit_queue(self) -> None:
        if (dropped_s := self._queue.drop_latest(_MAX_QUEUED_TIMES)) is not None:
            self._limit_s = min(self._limit_s, dropped_s)
            self._horizon_s = find_earliest((self._horizon_s, dropped_s))

    def _add_to_counts(self, change: TimeCounts) -> None:
        self._running_counts += change
        if self._has_exact_counts:
            self.counts = self._running_counts

    def _start_scan(self, now_s: int) -> None:
        if self._horizon_s is None:
            self._horizon_s = now_s
        self._limit_s = max(now_s + self._window_s, self._horizon_s)
        request = ScanRequest(
            self._rule,
            now_s,
            self._limit_s,
            _MAX_QUEUED_TIMES,
            lambda: self._running_counts,
            must_count=not self._has_exact_counts,
        )
        self._scan = TimeScan(self._store, request)

    def _take_result(self, result: ScanResult, started_at_s: int) -> None:
        for second, quad in self._deleted_during_scan:
            result.queue.discard(second, quad)
        result.queue.absorb(self._queue)
        self._queue = result.queue
        self._horizon_s = min(self._limit_s, result.horizon_s)
        self._limit_s = self._horizon_s
        self._is_partial = result.is_partial
        self._has_spared_subjects |= result.has_spared_subjects
        self._limit_queue()
        # Where times are dense, a shorter window saves the next scan from parsing many that it would drop.
        self._window_s = max(_MIN_WINDOW_S, min(2 * (self._horizon_s - started_at_s), _MAX_WINDOW_S))
        self._has_exact_counts = True
        self._add_to_counts(result.count_correction)
        self.earliest_expiry_s = self._queue.find_earliest_second()
