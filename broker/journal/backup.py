"""Backup of the journal of a data directory that may be in use, as a new data directory or as an N-Quads file."""

from __future__ import annotations

import contextlib
import logging
import math
import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from itertools import zip_longest
from pathlib import Path
from typing import Protocol

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.file_copies import copy_file
from triplewire.broker.runtime.files import atomic_writer, fsync_folder, fsync_folder_recursively, write_and_fsync
from triplewire.broker.runtime.privacy import find_umask_like

from .commit_lock import wait_for_commit
from .inspection import verify_data_directory, verify_segment
from .journal import compute_snapshot_interval
from .point_in_time import PointInTime, find_clock_anomaly
from .receipts import RECEIPT_CHECKPOINT_FILE_NAME, read_checkpoint_sequence_number
from .record import RECORD_HEADER
from .recovery import INCOMPLETE_BACKUP_FILE_NAME, check_is_readable, choose_base_snapshot, rebuild_dataset
from .segment import SEGMENTS_FOLDER, SegmentReader, list_segment_start_sequences, segment_path
from .snapshot import MANIFEST_NAME, SNAPSHOTS_FOLDER, Snapshot, list_snapshot_sequence_numbers, snapshot_path

log = logging.getLogger("triplewire.broker.journal")

_MAX_COPY_ATTEMPTS = 5


class SideFileCopier(Protocol):
    """A copier of the files beside the journal. The *cut* is the moment at which the journal's copy ends."""

    def copy_first(self, out: Path) -> int | None:
        """Start an attempt. Return the oldest record that the files which this call copies need, if they need any."""

    def copy_before_cut(self, out: Path) -> None:
        """Copy the files that must not be ahead of the dataset."""

    def copy_after_cut(self, out: Path) -> None:
        """Copy the files that must not be behind the dataset."""

    def verify_copies(self) -> None:
        """Check the copied files, after the attempt that has succeeded."""


@dataclass(frozen=True, slots=True)
class BackupResult:
    """Result of a backup: the sequence number of the last copied record, and the size of the copy in bytes."""

    last_sequence_number: int
    size_bytes: int


class _SourceChanged(Exception):
    """The broker has deleted or created a file, so that the files which were copied so far do not fit together."""


def back_up(directory: Path, out: Path, side_files: SideFileCopier | None = None) -> BackupResult:
    """Copy the newest intact snapshot, the recent records and the idempotency keys to the new data directory `out`.

    The broker can keep running, because snapshots never change and segments only grow. If the broker deletes a file
    during the copy, the copy starts again. It ends at a committed record, and is verified before this function returns.

    Raises:
        StoreError: `out` is not empty or cannot be written, or there is nothing to copy.
        JournalDamaged: The stored data is damaged.
    """
    check_is_readable(directory)
    if not list_snapshot_sequence_numbers(directory) and not list_segment_start_sequences(directory):
        raise StoreError(f"{directory} has neither a journal nor snapshots")
    with create_backup_directory(out):
        return copy_data_directory(directory, out, side_files)


def copy_data_directory(
    directory: Path, out: Path, side_files: SideFileCopier | None, first_needed_sequence: int | None = None
) -> BackupResult:
    """Do the work of `back_up` within `create_backup_directory`, also with the records from `first_needed_sequence`."""
    for _ in range(_MAX_COPY_ATTEMPTS):
        try:
            _attempt_copy(directory, out, side_files, first_needed_sequence)
            break
        except (FileNotFoundError, _SourceChanged):
            _remove_copied_files(out)
    else:
        raise StoreError(f"{directory} changes faster than it can be copied")
    if side_files is not None:
        side_files.verify_copies()
    # A quiet broker takes a snapshot every day, and its backup would otherwise reach back no further.
    copy_earlier_segments(directory, out, _measure_snapshot_interval(out))
    return verify_backup(out)


def _measure_snapshot_interval(directory: Path) -> float:
    """Return the bytes of records after which a broker with the default settings takes its next snapshot."""
    snapshots = [Snapshot.open(directory, sequence) for sequence in list_snapshot_sequence_numbers(directory)]
    return compute_snapshot_interval(JournalConfig(), max((each.manifest.quads for each in snapshots), default=0))


def copy_earlier_segments(directory: Path, out: Path, enough_bytes: float = math.inf) -> None:
    """Extend the journal of the copy `out` backwards, until it has `enough_bytes`.

    It ends earlier if `directory` has no further intact records, or if there is no room.
    """
    size = sum(_measure_segments(out, 0).values())
    next_first = min(list_segment_start_sequences(out), default=0)
    for first in reversed([start for start in list_segment_start_sequences(directory) if start < next_first]):
        if size >= enough_bytes:
            return
        try:
            copy_file(segment_path(directory, first), segment_path(out, first))
            size += segment_path(out, first).stat().st_size
            report = verify_segment(out, first, None, is_last=False)
            is_usable = not report.problem and report.last_sequence_number + 1 == next_first
        except OSError:
            is_usable = False
        if not is_usable:
            segment_path(out, first).unlink(missing_ok=True)
            return
        next_first = first


def verify_backup(out: Path) -> BackupResult:
    """Check the journal of a new backup, and measure the backup. Raise `StoreError` if the journal is damaged."""
    report = verify_data_directory(out)
    if report.problems:
        raise StoreError(f"nothing was copied, because the journal is not intact: {report.problems[0]}")
    size = sum(path.stat().st_size for path in out.rglob("*") if path.is_file())
    return BackupResult(report.last_sequence_number, size)


@contextlib.contextmanager
def create_backup_directory(out: Path, failure: str = "no backup was made") -> Iterator[None]:
    """Create `out` for the block to fill, and mark it as incomplete until all its files are durable.

    If the block fails, its files are removed. Only the marker stays, so that no broker starts on the empty directory.

    Raises:
        StoreError: `out` is not empty, or the block has raised an `OSError`, whose message follows `failure`.
    """
    marker = out / INCOMPLETE_BACKUP_FILE_NAME
    if out.exists() and any(out.iterdir()):
        hint = "; it holds an incomplete backup or restore, which you can delete" if marker.exists() else ""
        raise StoreError(f"{out} already exists and is not empty{hint}")
    try:
        out.mkdir(parents=True, exist_ok=True)
        write_and_fsync(marker, b"")
        fsync_folder(out)
        try:
            yield
            fsync_folder_recursively(out)
        except BaseException:
            _remove_copied_files(out)
            raise
        marker.unlink()
        fsync_folder(out)
    except OSError as error:
        raise StoreError(f"{failure}: {error.filename or out}: {error.strerror}") from error


def _remove_copied_files(out: Path) -> None:
    for path in list(out.iterdir()):
        if path.is_dir():
            shutil.rmtree(path)
        elif path.name != INCOMPLETE_BACKUP_FILE_NAME:
            path.unlink()


def _attempt_copy(
    directory: Path, out: Path, side_files: SideFileCopier | None, first_needed_sequence: int | None
) -> None:
    for name in SEGMENTS_FOLDER, SNAPSHOTS_FOLDER:
        (out / name).mkdir(0o777 & ~find_umask_like(directory))
    oldest_segment = list_segment_start_sequences(directory)[:1]
    first_for_side_files = None if side_files is None else side_files.copy_first(out)
    with contextlib.suppress(FileNotFoundError):
        copy_file(directory / RECEIPT_CHECKPOINT_FILE_NAME, out / RECEIPT_CHECKPOINT_FILE_NAME)
    checkpoint = read_checkpoint_sequence_number(out)  # later receipts are in the records
    snapshots = list_snapshot_sequence_numbers(directory)
    try:
        snapshot_sequence = _copy_newest_snapshot(directory, out)
    except JournalDamaged:
        if snapshots != list_snapshot_sequence_numbers(directory):
            raise _SourceChanged from None
        raise
    first_sequence = min(
        snapshot_sequence + 1,
        snapshot_sequence + 1 if checkpoint is None else checkpoint + 1,
        snapshot_sequence + 1 if first_for_side_files is None else first_for_side_files,
        snapshot_sequence + 1 if first_needed_sequence is None else first_needed_sequence,
    )
    if side_files is not None:
        side_files.copy_before_cut(out)
    segment_sizes = _measure_segments(directory, first_sequence)  # the cut
    if side_files is not None:
        side_files.copy_after_cut(out)
    for first, size in segment_sizes.items():
        copy_file(segment_path(directory, first), segment_path(out, first), size)
    if checkpoint is None and (directory / RECEIPT_CHECKPOINT_FILE_NAME).exists():
        raise _SourceChanged  # the first request with a key has arrived
    if min(segment_sizes, default=0) > max([first_sequence, *oldest_segment]):
        raise _SourceChanged  # retention has deleted a segment that the copy needs
    if segment_sizes:
        _drop_uncommitted_record(directory, out, max(segment_sizes))


def _drop_uncommitted_record(directory: Path, out: Path, last_segment: int) -> None:
    """Cut off the last record of the copy, unless the broker has committed it."""
    path = segment_path(out, last_segment)
    last_frame = None
    with contextlib.closing(SegmentReader(path)) as reader:
        start = end = reader.offset
        for frame in reader.iter_record_frames():
            last_frame, start, end = frame, end, reader.offset
    if last_frame is None:
        return
    if wait_for_commit(directory, last_frame.sequence_number):
        with segment_path(directory, last_segment).open("rb") as source:
            source.seek(start)
            header = source.read(RECORD_HEADER.size)  # It has the record's time and checksum.
        with path.open("rb") as copy:
            copy.seek(start)
            if copy.read(RECORD_HEADER.size) == header:
                return
    else:
        log.warning(
            "record %d is left out, because the broker has not said that it is committed", last_frame.sequence_number
        )
    os.truncate(path, start)


def _copy_newest_snapshot(directory: Path, out: Path) -> int:
    """Copy the snapshot from which a start would begin, and return its sequence number, or 0 if there is none."""
    snapshot = choose_base_snapshot(directory, None)
    if snapshot is None:
        return 0
    target = snapshot_path(out, snapshot.manifest.sequence)
    target.mkdir()
    for name in (*(part.name for part in snapshot.manifest.parts), MANIFEST_NAME):
        copy_file(snapshot.path / name, target / name)
    return snapshot.manifest.sequence


def _measure_segments(directory: Path, first_sequence: int) -> dict[int, int]:
    """Return the present size of each segment that has records from `first_sequence` on, by its first record."""
    starts = list_segment_start_sequences(directory)
    return {
        first: segment_path(directory, first).stat().st_size
        for first, next_first in zip_longest(starts, starts[1:])
        if next_first is None or next_first > first_sequence
    }


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """Result of a restore: the restored sequence number and the number of quads written.

    `clock_anomaly_warning` explains why the requested time may have selected the wrong record; normally it is empty.
    """

    last_sequence_number: int
    quad_count: int
    clock_anomaly_warning: str = ""


def restore(directory: Path, out: Path, at: PointInTime | None = None) -> RestoreResult:
    """Write the dataset at a sequence number or time (by default the latest) to the N-Quads file `out`, atomically.

    N-Quads cannot represent empty graphs, so they are omitted.

    Raises:
        JournalDamaged: The stored data is damaged.
        StoreError: That state is no longer retained, or `out` cannot be written.
    """
    state = rebuild_dataset(directory, at)
    quad_count = 0
    try:
        with atomic_writer(out, sync=False, in_user_folder=True) as file:
            for text in state.nquads_chunks():
                file.write(text)
                quad_count += text.count(b"\n")
    except OSError as error:
        raise StoreError(f"{out} can't be written: {error.strerror}") from error
    return RestoreResult(
        state.last_sequence_number,
        quad_count,
        find_clock_anomaly(directory, state.last_sequence_number) if isinstance(at, datetime) else "",
    )
