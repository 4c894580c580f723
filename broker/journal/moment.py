"""Moments of the dataset's past, as sequence numbers."""

from __future__ import annotations

from bisect import bisect_right
from datetime import UTC, datetime
from pathlib import Path
from typing import TypeAlias

from triplewire.broker.errors import JournalDamaged, StoreError

from .reader import JournalReader
from .segment import EVERY, first_sequences, read_header, segment_path
from .snapshot import Snapshot, snapshot_sequences

# A sequence number, or a time that knows its zone.
Moment: TypeAlias = int | datetime

# More records than the core writes within a millisecond.
_AT_ONCE = 100


def sequence_at(directory: Path, moment: Moment) -> int:
    """The last record that is not later than a moment.

    Raises:
        StoreError: the time has no zone, or lies before what is kept.
        JournalDamaged: the journal can't be trusted.
    """
    if isinstance(moment, int):
        return moment
    if moment.tzinfo is None:
        raise StoreError(f"{moment} needs a time zone")
    time_ms = int(moment.timestamp() * 1000)
    firsts = first_sequences(directory)
    for first in reversed(firsts):
        header = read_header(segment_path(directory, first))
        if header is not None and (header.time_ms <= time_ms or first == 1):
            return _last_until(directory, first - 1, time_ms)
    return _held_until(directory, firsts, time_ms)


def doubt(directory: Path, sequence: int) -> str:
    """Why the record found for a time may not be the one that is meant; empty where the clock only went forward there.

    Raises:
        JournalDamaged, StoreError: the journal can't be read there.
    """
    firsts = first_sequences(directory)
    at = max(bisect_right(firsts, max(sequence, 1)) - 1, 0)
    # The segment before it, its own, and how the next one begins: where the clock was set back by much, one begins.
    end = firsts[at + 1] if at + 1 < len(firsts) else EVERY
    time_ms = since = 0
    with JournalReader(directory, firsts[max(at - 1, 0)] - 1 if firsts else 0) as reader:
        for frame in reader.frames():
            if frame.time_ms < time_ms:
                return f"the clock was set back by {(time_ms - frame.time_ms) / 1000:.0f} s before record {frame.sequence}"
            if frame.time_ms > time_ms:
                time_ms, since = frame.time_ms, frame.sequence
            elif frame.sequence > max(sequence, since + _AT_ONCE):
                return f"the clock stood still, or was set back, from record {since} on"
            if frame.sequence >= end:
                break
    return ""


def _last_until(directory: Path, after: int, time_ms: int) -> int:
    last = after
    with JournalReader(directory, after) as reader:
        for frame in reader.frames():
            if frame.time_ms > time_ms:
                break
            last = frame.sequence
    return last


def _held_until(directory: Path, firsts: list[int], time_ms: int) -> int:
    """Where all records of before that time are gone, a snapshot can still tell which was the last of them."""
    sequences = snapshot_sequences(directory)
    if not firsts and not sequences:
        return 0
    for sequence in reversed(sequences):
        try:
            manifest = Snapshot.open(directory, sequence).manifest
        except JournalDamaged:
            continue
        if manifest.time_ms <= time_ms and (not firsts or manifest.until == firsts[0] - 1):
            return manifest.until
    wanted = datetime.fromtimestamp(time_ms / 1000, UTC).isoformat()
    raise StoreError(f"what was at {wanted} is not kept")
