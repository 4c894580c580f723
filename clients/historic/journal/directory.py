"""Reads the journal in the data directory of a local broker, which may be running or stopped. Nothing is written.

The broker may undo its last record if the store rejects it (`Journal.undo_last`). A record is therefore
*settled*, and may be read, only when it is one second old.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import Final

from triplewire.broker.dataset.epochs import Epochs
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.journal.record import RECORD_HEADER, JournalRecord
from triplewire.broker.journal.segment import SegmentReader, list_segment_starts, read_header, segment_path
from triplewire.broker.journal.snapshot import Snapshot, snapshot_sequences

from .origin import JournalGap, JournalOrigin, JournalPosition, JournalReadError, JournalStart

SETTLE_DELAY_S: Final = 1.0


class DirectoryJournalOrigin(JournalOrigin):
    """The journal in a local data directory. It remembers its position in the newest segment, so a poll reads only new records."""

    def __init__(self, directory: Path, settle_s: float = SETTLE_DELAY_S) -> None:
        self._directory = directory
        self._settle_s = settle_s
        self._tail_reader: SegmentReader | None = None

    def find_start(self) -> JournalStart:
        """Return the oldest position in the directory, and the newest complete snapshot.

        Raises:
            JournalReadError: There is no journal, or a snapshot is needed and none is complete.
        """
        snapshot = self._find_newest_snapshot()
        segment_starts = list_segment_starts(self._directory)
        header = read_header(segment_path(self._directory, segment_starts[0])) if segment_starts else None
        if snapshot is None:
            if not (self._directory / "journal").is_dir():
                raise JournalReadError(f"{self._directory}: there is no journal")
            if segment_starts and segment_starts[0] > 1:
                raise JournalReadError(
                    f"{self._directory}: the journal begins with record {segment_starts[0]}, and no snapshot is complete"
                )
            return JournalStart(
                JournalPosition(0, self._read_current_epoch()), header.time_ms if header else 0, None, 0
            )
        manifest = snapshot.manifest
        after, time_ms = (
            (segment_starts[0] - 1, header.time_ms) if header else (manifest.until, manifest.time_ms)
        )
        return JournalStart(
            JournalPosition(after, self._read_current_epoch()), time_ms, manifest.sequence, manifest.until
        )

    def _find_newest_snapshot(self) -> Snapshot | None:
        for sequence in reversed(snapshot_sequences(self._directory)):
            try:
                snapshot = Snapshot.open(self._directory, sequence)
                snapshot.verify_parts()
            except JournalDamaged:
                continue
            return snapshot
        return None

    def find_batch_end(self, after: JournalPosition, max_bytes: int) -> JournalPosition:
        """Return the end of the next batch. Closed segments are included whole, and only the newest segment is scanned."""
        epochs = self._read_epochs()
        if after.epoch and epochs is not None and not epochs.contains_record(after.epoch, after.sequence):
            raise JournalGap(
                f"{self._directory}: the journal has lost record {after.sequence} as it was read, and given its number "
                "to another change: begin a new archive"
            )
        segment_starts = list_segment_starts(self._directory)
        if segment_starts and after.sequence + 1 < segment_starts[0]:
            raise self._gap_error(after.sequence + 1)
        last_sequence, size = after.sequence, 0
        for first, next_start in pairwise(segment_starts):
            if next_start - 1 <= last_sequence:
                continue
            size += self._segment_size(first)
            last_sequence = next_start - 1
            if size >= max_bytes:
                return JournalPosition(last_sequence, self._read_current_epoch())
        if segment_starts:
            last_sequence = self._find_end_in_tail(segment_starts[-1], last_sequence, max_bytes - size)
        # Read the epoch last, so that it covers every record that was just seen.
        return (
            JournalPosition(last_sequence, self._read_current_epoch())
            if last_sequence > after.sequence
            else after
        )

    def wait_until_settled(self) -> None:
        """Wait until the records that exist now can no longer be undone."""
        time.sleep(self._settle_s)

    def _segment_size(self, first: int) -> int:
        try:
            return segment_path(self._directory, first).stat().st_size
        except FileNotFoundError as error:
            raise self._gap_error(first) from error

    def _find_end_in_tail(self, first: int, last_sequence: int, max_bytes: int) -> int:
        """Return the sequence number of the last settled record in the newest segment, within `max_bytes`."""
        tail = self._tail_reader
        # If the reader is past `last_sequence`, the streaming query was restarted from an earlier position.
        if tail is None or tail.first_sequence != first or tail.next_sequence - 1 > last_sequence:
            if tail is not None:
                tail.close()
            try:
                tail = self._tail_reader = SegmentReader(segment_path(self._directory, first))
            except FileNotFoundError as error:
                raise self._gap_error(first) from error
            except JournalDamaged as error:
                raise JournalReadError(str(error)) from error
        return self._scan_settled_frames(tail, last_sequence, max_bytes)

    def _scan_settled_frames(self, tail: SegmentReader, last_sequence: int, max_bytes: int) -> int:
        now_ms = time.time() * 1000
        size = 0
        try:
            for frame in tail.frames():
                frame_bytes = RECORD_HEADER.size + len(frame.payload)
                if 0 <= now_ms - frame.time_ms < self._settle_s * 1000:
                    tail.offset -= (
                        frame_bytes  # The broker may still undo this record, so read it again next time.
                    )
                    tail.next_sequence -= 1
                    break
                if frame.sequence > last_sequence:
                    last_sequence = frame.sequence
                    size += frame_bytes
                    if size >= max_bytes:
                        break
        except JournalDamaged as error:
            raise JournalReadError(str(error)) from error
        if tail.header is None:  # The broker is still writing the segment's header.
            tail.close()
            self._tail_reader = None
        return last_sequence

    def split_range(self, after: JournalPosition, upto: int) -> list[tuple[JournalPosition, int]]:
        """Split a range of records at the segment boundaries."""
        starts = [first - 1 for first in list_segment_starts(self._directory)]
        bounds = [after.sequence, *(start for start in starts if after.sequence < start < upto), upto]
        return [(JournalPosition(start, after.epoch), end) for start, end in pairwise(bounds) if start < end]

    def read_records(self, after: JournalPosition, upto: int) -> Iterator[JournalRecord]:
        """Yield the records after `after`, up to and including `upto`."""
        last_sequence = after.sequence
        try:
            with JournalReader(self._directory, after.sequence) as reader:
                for record in reader:
                    if record.sequence > upto:
                        break
                    last_sequence = record.sequence
                    yield record
                    if last_sequence == upto:  # Later records may not be settled.
                        break
        except StoreError as error:
            raise self._gap_error(last_sequence + 1) from error
        except JournalDamaged as error:
            raise JournalReadError(str(error)) from error
        if last_sequence < upto:
            raise JournalGap(
                f"{self._directory}: the journal ends with record {last_sequence}; record {upto} existed before"
            )

    def list_snapshot_parts(self, snapshot: int) -> list[str]:
        """Return the names of the snapshot's files."""
        with self._open_snapshot(snapshot) as opened:
            return [part.name for part in opened.manifest.parts]

    def read_snapshot_part(self, snapshot: int, part: str) -> Iterator[bytes]:
        """Yield the N-Quads of one file of a snapshot, in chunks."""
        with self._open_snapshot(snapshot) as opened:
            parts = tuple(candidate for candidate in opened.manifest.parts if candidate.name == part)
            yield from Snapshot(opened.path, replace(opened.manifest, parts=parts)).nquads_chunks()

    @contextmanager
    def _open_snapshot(self, sequence: int) -> Iterator[Snapshot]:
        try:
            yield Snapshot.open(self._directory, sequence)
        except JournalDamaged as error:
            raise JournalGap(f"{self._directory}: snapshot {sequence} no longer exists: {error}") from error

    def _read_epochs(self) -> Epochs | None:
        try:
            entries = json.loads((self._directory / "epochs.json").read_bytes())
            return (
                Epochs([(str(name), int(last_sequence)) for name, last_sequence in entries])
                if entries
                else None
            )
        except (OSError, ValueError, TypeError):
            return None

    def _read_current_epoch(self) -> str:
        epochs = self._read_epochs()
        return epochs.current_id if epochs is not None else ""

    def _gap_error(self, missing_sequence: int) -> JournalGap:
        segment_starts = list_segment_starts(self._directory)
        retained = f"it begins with record {segment_starts[0]}" if segment_starts else "it has no records"
        return JournalGap(
            f"{self._directory}: record {missing_sequence} of the journal is no longer retained; {retained}: begin a new archive, and "
            "let the broker retain more (journal.keep_bytes, journal.keep_s)"
        )
