"""The journal as its one writer sees it.

A change walks in three steps on the writer's thread: `append` it, write it into the store, `settle`.  Where the store
refuses it, `undo_last` instead: then it never was.  Readers and snapshots never see a record that is not settled.
`sync`, reading, snapshots and `retain` may happen on other threads.
"""

from __future__ import annotations

import fcntl
import logging
import os
import time
from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.clock import since_boot
from triplewire.broker.runtime.files import sync_folder
from triplewire.broker.telemetry import metrics

from .reader import JournalReader
from .receipts import read_checkpoint_sequence
from .record import Record, encode
from .repair import set_aside
from .segment import FOLDER
from .segments import Segments
from .snapshot import snapshot_sequences

log = logging.getLogger("triplewire.broker.journal")

# A clock that is set by less is just being adjusted.
_STEP_MS = 5_000
# One that goes back by more than this was wrong before, unless it is behind all that is kept.
_AHEAD_MS = 24 * 3600 * 1000


class Journal:
    """Appends changes; while it is open, no other process can write into the directory."""

    def __init__(self, directory: Path, config: JournalConfig, lock: DirectoryLock) -> None:
        self.directory = directory
        self._config = config
        self._lock = lock
        self._segments = Segments(directory, config)
        end = self._segments.find_end()
        snapshots = snapshot_sequences(directory)
        self.torn_bytes = end.torn_bytes
        # Where the journal was thrown away and its snapshots were not, their numbers are used up.
        self._last = self._settled = max([end.sequence, *snapshots])
        if self._last > end.sequence:
            self._segments.close()
        self._last_bytes = 0
        self._clock = _RecordClock(end.time_ms)
        self._appended_records = self._appended_bytes = self._synced_bytes = 0
        self._synced_at = 0.0
        self._safe_at = 0.0  # when all that had been appended was safe, by time.monotonic()
        held = snapshots[-1] if snapshots else 0
        self._snapshot_at = -self._segments.size_after(held) if held < self._last else 0

    @classmethod
    def open(cls, directory: Path, config: JournalConfig) -> Journal:
        """The journal, ready to append after its last record; a torn tail is cut off.

        Raises:
            StoreError: another process has it open, or the directory can't be written into.
            JournalDamaged: the last segment can't be trusted.
        """
        lock = DirectoryLock(directory)
        try:
            (directory / FOLDER).mkdir(exist_ok=True)
            sync_folder(directory)
            return cls(directory, config, lock)
        except OSError as error:
            lock.release()
            raise StoreError(
                f"{error.filename or directory} can't be written into: {error.strerror}"
            ) from error
        except (StoreError, JournalDamaged):
            lock.release()
            raise

    def begin_after(self, sequence: int) -> None:
        """Begin anew behind a snapshot of that number; all segments there are, are set aside.

        Raises:
            OSError: they can't be.
        """
        self._segments.abandon()
        set_aside(self.directory)
        self._segments = Segments(self.directory, self._config)
        self._last = self._settled = sequence
        self._last_bytes = 0
        self._appended_records = self._appended_bytes = self._synced_bytes = 0
        self._snapshot_at = 0

    @property
    def last_sequence(self) -> int:
        """The record that was appended last, 0 where there never was one."""
        return self._last

    @property
    def settled_sequence(self) -> int:
        """The last record that the store has as well."""
        return self._settled

    @property
    def last_time_ms(self) -> int:
        """The time of the record that was appended last."""
        return self._clock.last_ms

    @property
    def first_sequence(self) -> int:
        """The oldest record that is kept; the one to come where there is none."""
        first = self._segments.first
        return self._last + 1 if first is None else first

    def append(self, delta: QuadDelta, client: str, now: float) -> int:
        """Append one change and return its sequence number; `now` is in seconds since 1970.

        Times do not go back: where the clock does, the last record's time is used.  But a clock that surely was ahead is
        believed when it is right again; a segment begins then, so that within each times never go back.

        Raises:
            MalformedRequest: a term can't be written as N-Quads; nothing has changed.
            StoreError: it can't be written; nothing has changed, and the next one may succeed.
        """
        sequence = self._last + 1
        now_ms, last_ms = int(now * 1000), self._clock.last_ms
        is_anew = now_ms < last_ms and self._clock.is_ahead(now_ms, self._segments.stored()[0].time_ms)
        time_ms = now_ms if is_anew else max(now_ms, last_ms)
        data = encode(Record.of(delta, sequence, time_ms, client))
        try:
            self._segments.append(data, sequence, time_ms, anew=is_anew)
        except StoreError:
            metrics.APPEND_FAILED.inc()
            raise
        if self._appended_bytes == self._synced_bytes:
            self._safe_at = time.monotonic()
        self._settled = self._last
        self._last = sequence
        self._last_bytes = len(data)
        self._clock.take(time_ms, now_ms)
        if is_anew:
            log.warning(
                "= the clock was ahead by %.0f s until record %d", (last_ms - now_ms) / 1000, sequence - 1
            )
        self._appended_records += 1
        self._appended_bytes += len(data)
        return sequence

    def try_room(self, size: int) -> None:
        """Find out whether a record of that size could be appended; nobody may append meanwhile.

        Raises:
            StoreError: it can't.
        """
        self._segments.try_room(size)

    @property
    def failure(self) -> str:
        """Why nothing can be appended until `go_on`; empty where it can."""
        return self._segments.failure

    def go_on(self) -> None:
        """Append again after a `failure`; for when a snapshot holds every settled record.

        Raises:
            StoreError: the disk still fails.
        """
        self._segments.go_on(self._settled + 1, self._clock.last_ms)
        self._last = self._settled
        self._last_bytes = 0
        self._synced_bytes = self._appended_bytes

    def settle(self) -> None:
        """The store has what was appended last: readers may see it."""
        self._settled = self._last
        self._last_bytes = 0

    def undo_last(self) -> None:
        """Take back the record appended last, which the store refused; safe from a loss of power on return.

        Raises:
            StoreError: it can't be taken back; then nothing is appended until `go_on`.
        """
        assert self._last_bytes, "a record that is settled can't be taken back"
        self._segments.cut(self._last_bytes)
        self._last -= 1
        self._appended_records -= 1
        self._appended_bytes -= self._last_bytes
        self._synced_bytes = min(self._synced_bytes, self._appended_bytes)
        self._last_bytes = 0

    def is_sync_due(self, now: float) -> bool:
        """Whether the policy asks for `sync` before the answers go out."""
        if self._appended_bytes == self._synced_bytes or self._config.fsync == "never":
            return False
        return self._config.fsync == "always" or now - self._synced_at >= self._config.fsync_s

    def sync(self, now: float = 0.0) -> None:
        """Make all that was appended safe from a loss of power.

        Raises:
            StoreError: the disk failed; what it lost can't be known, so nothing is appended until `go_on`.
        """
        segments, upto, began = self._segments, self._appended_bytes, time.monotonic()
        segments.sync()
        if segments is not self._segments:  # another journal has begun meanwhile
            return
        self._synced_bytes = max(self._synced_bytes, upto)
        self._synced_at = max(self._synced_at, now)
        self._safe_at = began

    @property
    def unsynced_s(self) -> float:
        """For how long there has been something that a loss of power would take; 0 where there is nothing."""
        return 0.0 if self._appended_bytes == self._synced_bytes else time.monotonic() - self._safe_at

    def read(self, after: int = 0) -> JournalReader:
        """The settled records after a sequence number, from any thread; iterate again to go on."""
        return JournalReader(self.directory, after, settled=lambda: self._settled)

    def is_snapshot_due(self) -> bool:
        """Whether the records since the last snapshot are many enough for a new one."""
        return self._appended_bytes - self._snapshot_at >= self._config.snapshot_bytes

    @property
    def appended_bytes(self) -> int:
        """How much was appended since the journal was opened."""
        return self._appended_bytes

    def snapshot_made(self, appended_bytes: int) -> None:
        """A snapshot holds all that had been appended at that figure."""
        self._snapshot_at = appended_bytes

    def retain(self, now: float) -> int:
        """Drop segments that are too old or too many and that every snapshot holds; returns how many went."""
        return self._segments.retain(self._covered(), int(now * 1000))

    def statistics(self) -> JournalStatistics:
        """The figures of this moment."""
        return JournalStatistics(
            first_sequence=self.first_sequence,
            last_sequence=self._last,
            segments=self._segments.count,
            size=self._segments.size,
            appended_records=self._appended_records,
            appended_bytes=self._appended_bytes,
            unsynced_bytes=self._appended_bytes - self._synced_bytes,
            bytes_since_snapshot=self._appended_bytes - self._snapshot_at,
            torn_bytes=self.torn_bytes,
        )

    def close(self) -> None:
        """Make everything safe and let the next process in.

        Raises:
            StoreError: the disk failed.
        """
        try:
            self._segments.close()
        finally:
            self._lock.release()

    def _covered(self) -> int:
        """Return the last record that no start needs: all snapshots have its change, and the checkpoint its receipt."""
        covered = min(snapshot_sequences(self.directory), default=0)
        checkpoint = read_checkpoint_sequence(self.directory)
        return covered if checkpoint is None else min(covered, checkpoint)


@dataclass(frozen=True, slots=True)
class JournalStatistics:
    """How much there is, and how much of it is new since the journal was opened, synced, or held by a snapshot."""

    first_sequence: int
    last_sequence: int
    segments: int
    size: int
    appended_records: int
    appended_bytes: int
    unsynced_bytes: int
    bytes_since_snapshot: int
    torn_bytes: int


class DirectoryLock:
    """Holds `DIR/lock` until it is released or the process ends, however it ends."""

    def __init__(self, directory: Path) -> None:
        """Takes the lock.

        Raises:
            StoreError: another process has it, or the directory can't be written into.
        """
        path = directory / "lock"
        try:
            directory.mkdir(parents=True, exist_ok=True)
            self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        except OSError as error:
            raise StoreError(f"{directory} can't be written into: {error.strerror}") from error
        try:
            fcntl.flock(self._fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            holder = os.pread(self._fd, 32, 0).decode("ascii", "replace").strip() or "unknown"
            os.close(self._fd)
            raise StoreError(f"{directory} is in use by another broker (process {holder})") from error
        os.ftruncate(self._fd, 0)
        os.pwrite(self._fd, f"{os.getpid()}\n".encode(), 0)

    def release(self) -> None:
        """Let the next one in."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


class _RecordClock:
    """Chooses the times that records bear; for one thread.  `last_ms` is the time of the last record.

    They tell where in the journal a moment is, so they should not go back.  Where the system's clock does, there are two
    cases that look the same: it is wrong now, as after a start without a battery, or it was wrong before.  In the first the
    last record's time is borne again, until the clock has caught up.  In the second that would last too long.
    """

    def __init__(self, last_ms: int) -> None:
        self.last_ms = last_ms
        # The clock less that which nobody sets: at the last record, and before it was set forward.
        self._offset_ms: int | None = None
        self._before_ms: int | None = None

    def is_ahead(self, now_ms: int, first_ms: int) -> bool:
        """Whether the last record's time was wrong, and `now_ms` is not; the oldest record kept is of `first_ms`."""
        behind_ms = self.last_ms - now_ms
        if behind_ms <= _STEP_MS:
            return False
        was_so_before = self._before_ms is not None and abs(self._offset(now_ms) - self._before_ms) < _STEP_MS
        return was_so_before or (behind_ms > _AHEAD_MS and now_ms >= first_ms)

    def take(self, time_ms: int, now_ms: int) -> None:
        """A record bears this time, the system's clock being at `now_ms`."""
        offset_ms = self._offset(now_ms)
        if self._offset_ms is not None and offset_ms - self._offset_ms > _STEP_MS:
            self._before_ms = self._offset_ms
        self._offset_ms = offset_ms
        self.last_ms = time_ms

    @staticmethod
    def _offset(time_ms: int) -> int:
        return time_ms - since_boot_ms()


def since_boot_ms() -> int:
    """A clock that nobody sets."""
    return int(since_boot() * 1000)
