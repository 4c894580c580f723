"""The writing side of the journal.

The writer's thread applies a change in three steps: `append` the record, write the change to the store, and call
`commit_last_record`. If the store rejects the change, the writer calls `undo_last_record` instead, which removes the
record. Readers and snapshots see only committed records. `sync`, `apply_retention`, reading and snapshots may run on
other threads.

A committed record is *released* once it is as durable as the settings promise for an acknowledged update. Only then may
it leave the broker, because a follower or a backup would keep a record that a power loss takes back here.
"""

from __future__ import annotations

import contextlib
import logging
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.clock import seconds_since_boot
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.telemetry import metrics

from .copy_folder import check_is_not_copy
from .lock import DirectoryLock
from .lost_files import JournalLoss, LostFileFinder
from .reader import JournalReader
from .receipts import read_checkpoint_sequence_number
from .record import JournalRecord, encode_record
from .repair import quarantine_all_segments
from .segment import MAX_SEQUENCE_NUMBER, SEGMENTS_FOLDER
from .segments import SegmentFiles, count_deletable_segments
from .snapshot import SNAPSHOTS_FOLDER, Snapshot, list_snapshot_sequence_numbers

log = logging.getLogger("triplewire.broker.journal")

# Smaller changes of the system clock are ordinary adjustments.
_MIN_CLOCK_JUMP_MS = 5_000
# A clock that goes back further than this was wrong before, unless it now precedes all retained records.
_MAX_CLOCK_SETBACK_MS = 24 * 3600 * 1000
# A snapshot's cost grows with its quads. Above this number, so does the amount of changes between two snapshots.
_QUADS_PER_SNAPSHOT_INTERVAL = 1_000_000
# Only whole segments are pruned, so a quiet journal starts this many in `keep_s`, but at most about one an hour.
_SEGMENTS_PER_RETENTION = 7
_MIN_SEGMENT_AGE_S = 3600.0


class Journal:
    """Append-only log of the dataset's changes. While it is open, no other process can write to its directory.

    Attributes:
        get_first_needed_sequence: If set, returns the oldest record that retention must keep for another component.
        release_listeners: Functions that are called, on any thread, after records have been released.
    """

    def __init__(self, directory: Path, config: JournalConfig, lock: DirectoryLock) -> None:
        self.directory = directory
        self.get_first_needed_sequence: Callable[[], int] | None = None
        self.release_listeners: list[Callable[[], None]] = []
        self._config = config
        self._releases_after_sync = config.fsync == "always"
        self._lock = lock
        self._sync_lock = threading.Lock()
        self._max_segment_age_s = max(config.keep_s / _SEGMENTS_PER_RETENTION, _MIN_SEGMENT_AGE_S)
        if config.snapshots_kept > JournalConfig().snapshots_kept:
            self._max_segment_age_s = math.inf  # Old snapshots must neither expire nor be displaced by daily ones.
        self._needs_snapshot = False
        self._segment_files = SegmentFiles(directory, config)
        end = self._segment_files.open_for_appending()
        snapshots = list_snapshot_sequence_numbers(directory)
        self.incomplete_tail_bytes = end.incomplete_tail_bytes
        # If the segments were deleted but the snapshots were not, do not reuse the snapshots' sequence numbers.
        self._last_sequence_number = self._committed_sequence_number = max([end.last_sequence_number, *snapshots])
        # `open_for_appending` has synced the records of the last run.
        self._synced_sequence_number = self._last_sequence_number
        if snapshots:
            fsync_folder(directory / SNAPSHOTS_FOLDER)  # A kill may have left the name of the newest one unsynced.
        if self._last_sequence_number > end.last_sequence_number:
            self._segment_files.close()
        self._uncommitted_bytes = 0
        self._record_clock = _RecordTimestampClock(end.last_record_time_ms)
        self._appended_record_count = self._appended_bytes = self._synced_bytes = 0
        self._all_records_durable_at = 0.0  # time.monotonic() when all appended records were last durable
        snapshot_sequence = snapshots[-1] if snapshots else 0
        self._bytes_at_last_snapshot = (
            -self._segment_files.total_bytes_after_record(snapshot_sequence)
            if snapshot_sequence < self._last_sequence_number
            else 0
        )
        self._lost_file_finder = LostFileFinder(directory)
        self._snapshot_quad_count = 0
        with contextlib.suppress(JournalDamaged):
            self._snapshot_quad_count = Snapshot.open(directory, snapshot_sequence).manifest.quads

    @classmethod
    def open(cls, directory: Path, config: JournalConfig) -> Journal:
        """Open the journal for appending, and cut off a last record that a crash left incomplete.

        Raises:
            StoreError: Another process has the journal open, or the directory is not writable or holds a copy.
            JournalDamaged: The last segment is damaged.
        """
        lock = DirectoryLock(directory)
        try:
            check_is_not_copy(directory)
            if not (directory / SEGMENTS_FOLDER).is_dir():
                (directory / SEGMENTS_FOLDER).mkdir()
                with contextlib.suppress(PermissionError):  # The directory is not new if its parent is closed to us.
                    fsync_folder(directory.absolute().parent)
            fsync_folder(directory)
            return cls(directory, config, lock)
        except OSError as error:
            lock.release()
            raise StoreError(f"{error.filename or directory} is not writable: {error.strerror}") from error
        except (StoreError, JournalDamaged):
            lock.release()
            raise

    def restart_empty_after_snapshot(self, sequence: int) -> None:
        """Rename all journal files to `.aside`, and continue with an empty journal after snapshot number `sequence`.

        Raises:
            OSError: A segment cannot be renamed.
        """
        self._segment_files.close_without_sync()
        quarantine_all_segments(self.directory)
        self._segment_files = SegmentFiles(self.directory, self._config)
        self._lost_file_finder = LostFileFinder(self.directory)
        self._last_sequence_number = self._committed_sequence_number = self._synced_sequence_number = sequence
        self._uncommitted_bytes = 0
        self._appended_record_count = self._appended_bytes = self._synced_bytes = 0
        self._bytes_at_last_snapshot = 0

    @property
    def last_sequence_number(self) -> int:
        """Sequence number of the last appended record, or 0 if there has never been a record."""
        return self._last_sequence_number

    @property
    def committed_sequence_number(self) -> int:
        """Sequence number of the last record that has also been applied to the store."""
        return self._committed_sequence_number

    @property
    def released_sequence_number(self) -> int:
        """Sequence number of the last record that may leave the broker."""
        return self._synced_sequence_number if self._releases_after_sync else self._committed_sequence_number

    @property
    def last_record_time_ms(self) -> int:
        """Timestamp of the last appended record, in milliseconds since the epoch."""
        return self._record_clock.last_timestamp_ms

    @property
    def first_sequence_number(self) -> int:
        """Sequence number of the oldest retained record, or of the next record if the journal is empty."""
        first = self._segment_files.first_sequence_number
        return self._last_sequence_number + 1 if first is None else first

    def append(self, delta: QuadDelta, client: str, now: float) -> int:
        """Append a record for `delta` and return its sequence number. `now` is in seconds since the epoch.

        Timestamps do not decrease: if the clock goes back, the record gets the previous record's timestamp.
        The exception is a clock that was clearly ahead and has been corrected. Then a new segment starts, so that
        timestamps never decrease within a segment.

        Raises:
            MalformedRequest: A term cannot be written as N-Quads. The journal is unchanged.
            RequestTooLarge: The record does not fit into memory or into the format. The journal is unchanged.
            StoreError: The write failed. The journal is unchanged, and the next append may succeed.
        """
        sequence = self._last_sequence_number + 1
        now_ms = int(now * 1000)
        last_ms = self._record_clock.last_timestamp_ms
        is_clock_corrected = now_ms < last_ms and self._record_clock.was_system_clock_ahead(
            now_ms, self._segment_files.list_segments()[0].first_record_time_ms
        )
        time_ms = now_ms if is_clock_corrected else max(now_ms, last_ms)
        data = encode_record(JournalRecord.from_delta(delta, sequence, time_ms, client))
        try:
            self._segment_files.append(data, sequence, time_ms, new_segment=is_clock_corrected)
        except StoreError:
            metrics.JOURNAL_APPEND_FAILURES.inc()
            raise
        if self._appended_bytes == self._synced_bytes:
            self._all_records_durable_at = time.monotonic()
        self._committed_sequence_number = self._last_sequence_number
        self._last_sequence_number = sequence
        self._uncommitted_bytes = len(data)
        self._record_clock.remember_record_timestamp(time_ms, now_ms)
        if is_clock_corrected:
            log.warning("the clock was ahead by %.0f s until record %d", (last_ms - now_ms) / 1000, sequence - 1)
        self._appended_record_count += 1
        self._appended_bytes += len(data)
        return sequence

    def check_free_space(self, size: int) -> None:
        """Check that a record of `size` bytes could be appended. The caller must prevent concurrent appends.

        Raises:
            StoreError: Such a record cannot be written.
        """
        self._segment_files.check_free_space(size)

    @property
    def write_error_message(self) -> str:
        """The error that blocks appending until `resume_after_failure` is called, or an empty string."""
        return self._segment_files.write_error_message

    def resume_after_failure(self) -> None:
        """Allow appending again after a `write_error_message`. A snapshot must already hold every committed record.

        Raises:
            StoreError: The disk still fails.
        """
        self._segment_files.resume_after_failure(
            self._committed_sequence_number + 1, self._record_clock.last_timestamp_ms
        )
        self._last_sequence_number = self._committed_sequence_number
        self._uncommitted_bytes = 0
        self._synced_bytes = self._appended_bytes
        self._synced_sequence_number = self._committed_sequence_number
        self._announce_release()

    def find_loss(self) -> JournalLoss | None:
        """Check whether a segment or the newest snapshot was deleted or replaced. Any thread may call this.

        A concurrent append or snapshot can look like a loss, so the caller must prevent both before it acts.
        """
        return self._lost_file_finder.find_loss(self._segment_files, self._last_sequence_number)

    def block_appending(self, reason: str) -> None:
        """Make `reason` the `write_error_message`. The caller must prevent concurrent appends."""
        self._segment_files.block_appending(reason)

    def restore_lock(self) -> str:
        """Lock the directory again if it or its lock was deleted or replaced, and describe that loss.

        Raises:
            StoreError: Another broker has locked the directory, or it is not writable.
        """
        return self._lock.restore_if_lost()

    def forget_lost_segments(self) -> None:
        """Keep only the segments after the newest lost one, and set the other files aside.

        A snapshot must hold every record up to those segments. The caller must prevent concurrent appends.

        Raises:
            OSError: A file cannot be renamed.
        """
        self._segment_files.forget_lost_segments()

    def rely_on_new_snapshot(self, sequence: int) -> None:
        """After a loss, set aside all files that do not fit the snapshot `sequence`, which has every record.

        Raises:
            OSError: A file cannot be renamed.
        """
        self._segment_files.forget_lost_segments()
        self._lost_file_finder.set_aside_other_snapshots(sequence, self.first_sequence_number)

    def commit_last_record(self) -> None:
        """Mark the last appended record as applied to the store, which makes the record visible to readers."""
        self._committed_sequence_number = self._last_sequence_number
        self._uncommitted_bytes = 0
        if not self._releases_after_sync:
            self._announce_release()

    def _announce_release(self) -> None:
        for listener in self.release_listeners:
            listener()

    def undo_last_record(self) -> None:
        """Durably remove the last appended record, whose change the store rejected.

        Raises:
            StoreError: The record cannot be removed. Appending then fails until `resume_after_failure` is called.
        """
        assert self._uncommitted_bytes, "a committed record cannot be undone"
        self._segment_files.undo_append(self._uncommitted_bytes)
        self._last_sequence_number -= 1
        self._appended_record_count -= 1
        self._appended_bytes -= self._uncommitted_bytes
        self._synced_bytes = min(self._synced_bytes, self._appended_bytes)
        self._uncommitted_bytes = 0

    def is_sync_due(self) -> bool:
        """Return whether there are records that the fsync policy requires the next `sync` to make durable."""
        # A sync between `append` and `commit_last_record` covers the bytes of a record, but does not release it.
        is_behind = self._synced_sequence_number < self._committed_sequence_number
        return (is_behind or self._appended_bytes != self._synced_bytes) and self._config.fsync != "never"

    def release_committed_records(self) -> None:
        """Sync the journal if a committed record is not released yet. Raise `StoreError` as `sync` does."""
        if self.released_sequence_number < self._committed_sequence_number:
            self.sync()

    def sync(self) -> None:
        """Make all appended records durable with fsync.

        Raises:
            StoreError: The disk failed. It is unknown which records were lost, so appending fails until
                `resume_after_failure` is called.
        """
        segments = self._segment_files
        # An uncommitted record does not count, because another one may get its number during the sync.
        sequence = self._committed_sequence_number
        # Both counters are read before the sync, which need not cover what the writer appends while it runs.
        appended_bytes = self._appended_bytes
        started_at = time.monotonic()
        segments.sync()
        if segments is not self._segment_files:  # `restart_empty_after_snapshot` ran during the sync
            return
        with self._sync_lock:  # Several threads sync, and the number must never go back.
            self._synced_sequence_number = max(self._synced_sequence_number, sequence)
            self._synced_bytes = max(self._synced_bytes, appended_bytes)
        self._all_records_durable_at = started_at
        if self._releases_after_sync:
            self._announce_release()

    @property
    def unsynced_duration_s(self) -> float:
        """Seconds for which the journal has had records that are not yet durable, or 0 if all are synced."""
        return 0.0 if self._appended_bytes == self._synced_bytes else time.monotonic() - self._all_records_durable_at

    def read(self, after: int = 0) -> JournalReader:
        """Return a reader of the committed records after sequence number `after`, usable from any thread."""
        return JournalReader(self.directory, after, get_committed_sequence=lambda: self._committed_sequence_number)

    def read_released(self, after: int) -> JournalReader:
        """Return a reader like `read`, which stops at the last released record."""
        return JournalReader(self.directory, after, get_committed_sequence=lambda: self.released_sequence_number)

    def is_snapshot_due(self) -> bool:
        """Return whether the records since the last snapshot are large or old enough to require a new snapshot."""
        if self._needs_snapshot:
            return True
        interval = compute_snapshot_interval(self._config, self._snapshot_quad_count)
        return self._appended_bytes - self._bytes_at_last_snapshot >= interval

    @property
    def appended_bytes(self) -> int:
        """Number of bytes appended since the journal was opened."""
        return self._appended_bytes

    def mark_snapshot_taken(self, appended_bytes: int, quad_count: int) -> None:
        """Record that a snapshot of `quad_count` quads covers the first `appended_bytes` bytes since the opening."""
        self._snapshot_quad_count = quad_count
        self._bytes_at_last_snapshot = appended_bytes
        self._needs_snapshot = False

    def require_snapshot(self) -> None:
        """Make a snapshot due, however few the records since the last one are."""
        self._needs_snapshot = True

    def prepare_pruning_by_age(self, now: float) -> None:
        """End an old segment, and make a snapshot due if none covers the old records, however few they are.

        The caller must prevent concurrent appends.

        Raises:
            StoreError: A new segment cannot be written.
        """
        cutoff_ms = (now - self._max_segment_age_s) * 1000
        # The next record must not be older than its segment's header, as it could be while the clock is in doubt.
        if self.last_record_time_ms <= now * 1000:
            self._segment_files.end_old_segment(cutoff_ms, self._last_sequence_number + 1, self.last_record_time_ms)
        covered = max(list_snapshot_sequence_numbers(self.directory), default=0)
        if self._segment_files.find_last_record_before(cutoff_ms) > covered:
            self.require_snapshot()

    def find_last_expired_record(self, now: float) -> int:
        """Return the last record of the segments that are too old to keep even for a spare snapshot, or 0."""
        return self._segment_files.find_last_record_before(
            (now - _SEGMENTS_PER_RETENTION * self._max_segment_age_s) * 1000
        )

    def apply_retention(self, now: float, last_deletable: int = MAX_SEQUENCE_NUMBER) -> int:
        """Delete the segments that `count_deletable_segments` counts, and return how many."""
        return self._segment_files.delete_oldest(self.count_deletable_segments(now, last_deletable))

    def count_deletable_segments(self, now: float, last_deletable: int) -> int:
        """Return the number of segments beyond the age or size limit that no snapshot needs.

        The records after `last_deletable` are always kept.
        """
        covered = min(last_deletable, self._last_deletable_sequence_number())
        return count_deletable_segments(self._segment_files.list_segments(), covered, self._config, int(now * 1000))

    def statistics(self) -> JournalStatistics:
        """Return the journal's current sequence numbers, sizes and counters."""
        return JournalStatistics(
            first_sequence=self.first_sequence_number,
            last_sequence=self._last_sequence_number,
            segments=self._segment_files.count,
            size=self._segment_files.total_bytes,
            appended_records=self._appended_record_count,
            appended_bytes=self._appended_bytes,
            unsynced_bytes=self._appended_bytes - self._synced_bytes,
            bytes_since_snapshot=self._appended_bytes - self._bytes_at_last_snapshot,
            torn_bytes=self.incomplete_tail_bytes,
        )

    def close(self) -> None:
        """Sync and close the journal, and release the directory lock.

        Raises:
            StoreError: The disk failed.
        """
        try:
            self._segment_files.close()
        finally:
            self._lock.release()

    def _last_deletable_sequence_number(self) -> int:
        """Return the sequence number of the last record that a restart does not need.

        All snapshots contain the changes up to that record, and the idempotency checkpoint contains their receipts.
        """
        covered = min(list_snapshot_sequence_numbers(self.directory), default=0)
        if self.get_first_needed_sequence is not None:
            covered = min(covered, self.get_first_needed_sequence() - 1)
        checkpoint = read_checkpoint_sequence_number(self.directory)
        return covered if checkpoint is None else min(covered, checkpoint)


@dataclass(frozen=True, slots=True)
class JournalStatistics:
    """Sizes and counters of the journal. The field names are keys in `/health`."""

    first_sequence: int
    last_sequence: int
    segments: int
    size: int
    appended_records: int
    appended_bytes: int
    unsynced_bytes: int
    bytes_since_snapshot: int
    torn_bytes: int


class _RecordTimestampClock:
    """Tracker of system clock jumps, used to choose the timestamps of records. Not thread-safe.

    Timestamps are used to find a point in time in the journal, so they should not decrease. A system clock that goes
    back has two possible causes that look alike. It may be wrong now, as after a boot without a clock battery; then
    records reuse the last timestamp, `last_timestamp_ms`, until the clock has caught up. Or it was wrong before; then
    catching up would take too long, and the new time is accepted.
    """

    def __init__(self, last_timestamp_ms: int) -> None:
        self.last_timestamp_ms = last_timestamp_ms
        # System time minus time since boot: at the last record, and before the clock last jumped forward.
        self._estimated_boot_time_ms: int | None = None
        self._boot_time_before_clock_jump_ms: int | None = None

    def was_system_clock_ahead(self, now_ms: int, first_ms: int) -> bool:
        """Return whether a clock that went back to `now_ms` was ahead before and is now correct, rather than behind.

        `first_ms` is the timestamp of the oldest retained record.
        """
        behind_ms = self.last_timestamp_ms - now_ms
        if behind_ms <= _MIN_CLOCK_JUMP_MS:
            return False
        is_jump_reverted = (
            self._boot_time_before_clock_jump_ms is not None
            and abs(self._estimate_boot_time_ms(now_ms) - self._boot_time_before_clock_jump_ms) < _MIN_CLOCK_JUMP_MS
        )
        return is_jump_reverted or (behind_ms > _MAX_CLOCK_SETBACK_MS and now_ms >= first_ms)

    def remember_record_timestamp(self, time_ms: int, now_ms: int) -> None:
        """Remember that a record was stamped `time_ms` while the system clock showed `now_ms`."""
        offset_ms = self._estimate_boot_time_ms(now_ms)
        if self._estimated_boot_time_ms is not None and offset_ms - self._estimated_boot_time_ms > _MIN_CLOCK_JUMP_MS:
            self._boot_time_before_clock_jump_ms = self._estimated_boot_time_ms
        self._estimated_boot_time_ms = offset_ms
        self.last_timestamp_ms = time_ms

    @staticmethod
    def _estimate_boot_time_ms(time_ms: int) -> int:
        return time_ms - milliseconds_since_boot()


def milliseconds_since_boot() -> int:
    """Return the milliseconds since boot, which changes of the system clock do not affect."""
    return int(seconds_since_boot() * 1000)


def compute_snapshot_interval(config: JournalConfig, quad_count: int) -> float:
    """Return the bytes of records after which the next snapshot is due, if the last one has `quad_count` quads."""
    return config.snapshot_bytes * max(1, quad_count / _QUADS_PER_SNAPSHOT_INTERVAL)
