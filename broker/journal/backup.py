"""Copies what is kept out of a directory that may be in use: as a directory to start on, or as a file of N-Quads."""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from datetime import datetime
from itertools import zip_longest
from pathlib import Path

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.files import atomic_writer, sync_folder, write_synced

from .inspection import verify
from .moment import Moment, doubt
from .receipts import CHECKPOINT_NAME, read_checkpoint_sequence
from .recovery import past
from .segment import FOLDER, first_sequences, segment_path
from .snapshot import FOLDER as SNAPSHOTS
from .snapshot import Snapshot, snapshot_path, snapshot_sequences

_TRIES = 5


@dataclass(frozen=True, slots=True)
class BackedUp:
    """The last record that the copy has, and its size in bytes."""

    sequence: int
    size: int


def back_up(directory: Path, out: Path) -> BackedUp:
    """Copy the newest whole snapshot, the journal after it and the idempotency keys to a new data directory, `out`.

    Snapshots never change and segments only grow, so nothing must stop for it; where one is dropped meanwhile, the
    copy begins again.  The copy is read and checked before this returns.

    Raises:
        StoreError: `out` is there already or can't be written, or there is nothing to copy.
        JournalDamaged: what is kept can't be trusted.
    """
    if out.exists() and any(out.iterdir()):
        raise StoreError(f"{out} is there already, and not empty")
    if not snapshot_sequences(directory) and not first_sequences(directory):
        raise StoreError(f"{directory} has neither a journal nor snapshots")
    for _ in range(_TRIES):
        try:
            _copy(directory, out)
            break
        except FileNotFoundError:
            shutil.rmtree(out, ignore_errors=True)
        except OSError as error:
            raise StoreError(f"{out} can't be written: {error.strerror}") from error
    else:
        raise StoreError(f"{directory} changes faster than it can be copied")
    report = verify(out)
    if report.problems:
        raise JournalDamaged(str(out), 0, f"a whole copy; {report.problems[0]}")
    ends = [segment.last for segment in report.segments] + [one.sequence for one in report.snapshots]
    size = sum(one.size for one in report.segments) + sum(one.size for one in report.snapshots)
    return BackedUp(max(ends), size)


def _copy(directory: Path, out: Path) -> None:
    (out / FOLDER).mkdir(parents=True)
    (out / SNAPSHOTS).mkdir()
    _copy_receipts(directory, out)
    base = 0
    for sequence in reversed(snapshot_sequences(directory)):
        try:
            Snapshot.checked(directory, sequence)
        except JournalDamaged:
            continue
        shutil.copytree(snapshot_path(directory, sequence), snapshot_path(out, sequence))
        base = sequence
        break
    checkpoint = read_checkpoint_sequence(out)
    if checkpoint is not None:  # later receipts are in the records
        base = min(base, checkpoint)
    firsts = first_sequences(directory)
    for first, following in zip_longest(firsts, firsts[1:]):
        if following is None or following - 1 > base:
            shutil.copyfile(segment_path(directory, first), segment_path(out, first))
    if checkpoint is None:  # the first key may have come during the copy
        _copy_receipts(directory, out)
    sync_folder(out / FOLDER)
    sync_folder(out)


def _copy_receipts(directory: Path, out: Path) -> None:
    if (directory / CHECKPOINT_NAME).exists():
        write_synced(out / CHECKPOINT_NAME, (directory / CHECKPOINT_NAME).read_bytes())


@dataclass(frozen=True, slots=True)
class Restored:
    """What was written, and of which record's dataset; `doubt` is why that may be another one than is meant."""

    sequence: int
    quads: int
    doubt: str = ""


def restore(directory: Path, out: Path, at: Moment | None = None) -> Restored:
    """Write the dataset after a record or at a time, as it is now without either; `out` is whole or not there.

    Graphs without a quad have no place in N-Quads.

    Raises:
        JournalDamaged: what is kept can't be trusted.
        StoreError: that moment is not kept, or `out` can't be written.
    """
    found = past(directory, at)
    quads = 0
    try:
        with atomic_writer(out, sync=False) as file:
            for text in found.texts():
                file.write(text)
                quads += text.count(b"\n")
    except OSError as error:
        raise StoreError(f"{out} can't be written: {error.strerror}") from error
    return Restored(
        found.sequence, quads, doubt(directory, found.sequence) if isinstance(at, datetime) else ""
    )
