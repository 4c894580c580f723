"""Backup of a data directory that may be in use, as a new data directory or as an N-Quads file."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from itertools import zip_longest
from pathlib import Path
from typing import TypeAlias

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.files import atomic_writer, fsync_folder_recursively, write_and_fsync

from .inspection import verify_data_directory
from .point_in_time import PointInTime, find_clock_anomaly
from .receipts import RECEIPT_CHECKPOINT_FILE_NAME, read_checkpoint_sequence_number
from .recovery import rebuild_dataset
from .segment import SEGMENTS_FOLDER, list_segment_start_sequences, segment_path
from .snapshot import SNAPSHOTS_FOLDER as SNAPSHOTS
from .snapshot import Snapshot, list_snapshot_sequence_numbers, snapshot_path

_MAX_COPY_ATTEMPTS = 5

# Copies files that were computed from the records, and returns the oldest record that they need, if they need any.
DerivedFileCopier: TypeAlias = Callable[[Path, Path], int | None]


@dataclass(frozen=True, slots=True)
class BackupResult:
    """Result of a backup: the sequence number of the last copied record, and the size of the copy in bytes."""

    last_sequence_number: int
    size_bytes: int


def back_up(directory: Path, out: Path, copy_derived_files: DerivedFileCopier = lambda *_: None) -> BackupResult:
    """Copy the newest intact snapshot, the later records and the idempotency keys to the new data directory `out`.

    The broker can keep running, because snapshots never change and segments only grow. If the broker deletes a file
    during the copy, the copy starts again. The copy is verified before this function returns.

    `copy_derived_files` is called first, so that the copied journal reaches at least as far as those files.

    Raises:
        StoreError: `out` is not empty or cannot be written, or there is nothing to copy.
        JournalDamaged: The stored data is damaged.
    """
    if out.exists() and any(out.iterdir()):
        raise StoreError(f"{out} already exists and is not empty")
    if not list_snapshot_sequence_numbers(directory) and not list_segment_start_sequences(directory):
        raise StoreError(f"{directory} has neither a journal nor snapshots")
    for _ in range(_MAX_COPY_ATTEMPTS):
        try:
            _copy_data_directory(directory, out, copy_derived_files)
            break
        except FileNotFoundError:
            shutil.rmtree(out, ignore_errors=True)
        except OSError as error:
            raise StoreError(f"{out} can't be written: {error.strerror}") from error
    else:
        raise StoreError(f"{directory} changes faster than it can be copied")
    report = verify_data_directory(out)
    if report.problems:
        raise JournalDamaged(str(out), 0, f"an intact copy; {report.problems[0]}")
    last_sequences = [segment.last_sequence_number for segment in report.segment_reports] + [
        entry.sequence_number for entry in report.snapshot_reports
    ]
    size = sum(path.stat().st_size for path in out.rglob("*") if path.is_file())
    return BackupResult(max(last_sequences), size)


def _copy_data_directory(directory: Path, out: Path, copy_derived_files: DerivedFileCopier) -> None:
    (out / SEGMENTS_FOLDER).mkdir(parents=True)
    (out / SNAPSHOTS).mkdir()
    first_needed_sequence = copy_derived_files(directory, out)
    _copy_idempotency_checkpoint(directory, out)
    base_sequence = 0
    for sequence in reversed(list_snapshot_sequence_numbers(directory)):
        try:
            Snapshot.open_verified(directory, sequence)
        except JournalDamaged:
            continue
        shutil.copytree(snapshot_path(directory, sequence), snapshot_path(out, sequence))
        base_sequence = sequence
        break
    checkpoint = read_checkpoint_sequence_number(out)
    if checkpoint is not None:  # later receipts are in the records
        base_sequence = min(base_sequence, checkpoint)
    if first_needed_sequence is not None:
        base_sequence = min(base_sequence, first_needed_sequence - 1)
    segment_starts = list_segment_start_sequences(directory)
    for first, next_first in zip_longest(segment_starts, segment_starts[1:]):
        if next_first is None or next_first - 1 > base_sequence:
            shutil.copyfile(segment_path(directory, first), segment_path(out, first))
    if checkpoint is None:  # the first request with a key may have arrived during the copy
        _copy_idempotency_checkpoint(directory, out)
    fsync_folder_recursively(out)


def _copy_idempotency_checkpoint(directory: Path, out: Path) -> None:
    if (directory / RECEIPT_CHECKPOINT_FILE_NAME).exists():
        write_and_fsync(out / RECEIPT_CHECKPOINT_FILE_NAME, (directory / RECEIPT_CHECKPOINT_FILE_NAME).read_bytes())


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
        with atomic_writer(out, sync=False) as file:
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
