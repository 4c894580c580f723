"""Reads the journal in the data directory of a local broker, which may be running or stopped. Nothing is written.

The broker may undo its last record if the store rejects it (`Journal.undo_last_record`). A record is therefore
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

from triplewire.broker.dataset.directory.epochs import JournalEpochHistory
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.journal.record import RECORD_HEADER, JournalRecord
from triplewire.broker.journal.segment import (
    SegmentReader,
    list_segment_start_sequences,
    read_header,
    segment_path,
)
from triplewire.broker.journal.snapshot import Snapshot, list_snapshot_sequence_numbers

from .origin import JournalGap, JournalPosition, JournalReadError, OldestJournalState, ReadableJournalSource

MIN_READABLE_RECORD_AGE_S: Final = 1.0


class DirectoryJournalSource(ReadableJournalSource):
    """The journal in a local data directory.

    It remembers its position in the newest segment, so a poll reads only new records.
    """

    def __init__(self, directory: Path, min_record_age_s: float = MIN_READABLE_RECORD_AGE_S) -> None:
        self._directory = directory
        self._min_record_age_s = min_record_age_s
        self._last_segment_reader: SegmentReader | None = None

    def find_oldest_state(self) -> OldestJournalState:
        """Return the position before the oldest journal record in the directory, and the newest complete snapshot.

        Raises:
            JournalReadError: There is no journal, or a snapshot is needed and none is complete.
        """
        snapshot = self._find_newest_snapshot()
        segment_starts = list_segment_start_sequences(self._directory)
        header = read_header(segment_path(self._directory, segment_starts[0])) if segment_starts else None
        if snapshot is None:
            if not (self._directory / "journal").is_dir():
                raise JournalReadError(f"{self._directory}: there is no journal")
            if segment_starts and segment_starts[0] > 1:
                raise JournalReadError(
                    f"{self._directory}: the journal begins with record {segment_starts[0]}, "
                    "and no snapshot is complete"
                )
            return OldestJournalState(
                JournalPosition(0, self._read_current_epoch()),
                header.first_record_time_ms if header else 0,
                None,
                0,
            )
        manifest = snapshot.manifest
        after, time_ms = (
            (segment_starts[0] - 1, header.first_record_time_ms) if header else (manifest.until, manifest.time_ms)
        )
        return OldestJournalState(
            JournalPosition(after, self._read_current_epoch()), time_ms, manifest.sequence, manifest.until
        )

    def _find_newest_snapshot(self) -> Snapshot | None:
        for sequence in reversed(list_snapshot_sequence_numbers(self._directory)):
            try:
                snapshot = Snapshot.open(self._directory, sequence)
                snapshot.verify_parts()
            except JournalDamaged:
                continue
            return snapshot
        return None

    def find_batch_end(self, after: JournalPosition, max_bytes: int) -> JournalPosition:
        """Return the journal position after about `max_bytes` of new records, or `after` if there are none.

        Only the newest segment file is scanned. Older segments are included whole.
        """
        epochs = self._read_epochs()
        if after.epoch and epochs is not None and not epochs.contains_record(after.epoch, after.sequence):
            raise JournalGap(
                f"{self._directory}: the journal lost record {after.sequence} after it was read, and reused its "
                "number for another change: begin a new archive"
            )
        segment_starts = list_segment_start_sequences(self._directory)
        if segment_starts and after.sequence + 1 < segment_starts[0]:
            raise self._missing_record_error(after.sequence + 1)
        last_sequence = after.sequence
        size = 0
        for first, next_start in pairwise(segment_starts):
            if next_start - 1 <= last_sequence:
                continue
            size += self._segment_size(first)
            last_sequence = next_start - 1
            if size >= max_bytes:
                return JournalPosition(last_sequence, self._read_current_epoch())
        if segment_starts:
            last_sequence = self._find_batch_end_in_last_segment(segment_starts[-1], last_sequence, max_bytes - size)
        # Read the epoch last, so that it covers every record that was just seen.
        return JournalPosition(last_sequence, self._read_current_epoch()) if last_sequence > after.sequence else after

    def wait_until_records_irrevocable(self) -> None:
        """Wait until the journal's current records are too old for the broker to undo them after a failed write."""
        time.sleep(self._min_record_age_s)

    def _segment_size(self, first: int) -> int:
        try:
            return segment_path(self._directory, first).stat().st_size
        except FileNotFoundError as error:
            raise self._missing_record_error(first) from error

    def _find_batch_end_in_last_segment(self, first: int, last_sequence: int, max_bytes: int) -> int:
        """Return the sequence number of the last record in the newest segment that the broker can no longer undo.

        The scan stops earlier once it has passed `max_bytes` of new records.
        """
        tail = self._last_segment_reader
        # If the reader is past `last_sequence`, the streaming query was restarted from an earlier position.
        if tail is None or tail.first_sequence_number != first or tail.next_sequence_number - 1 > last_sequence:
            if tail is not None:
                tail.close()
            try:
                tail = self._last_segment_reader = SegmentReader(segment_path(self._directory, first))
            except FileNotFoundError as error:
                raise self._missing_record_error(first) from error
            except JournalDamaged as error:
                raise JournalReadError(str(error)) from error
        return self._find_last_irrevocable_record(tail, last_sequence, max_bytes)

    def _find_last_irrevocable_record(self, tail: SegmentReader, last_sequence: int, max_bytes: int) -> int:
        now_ms = time.time() * 1000
        size = 0
        try:
            for frame in tail.iter_record_frames():
                frame_bytes = RECORD_HEADER.size + len(frame.payload)
                if 0 <= now_ms - frame.time_ms < self._min_record_age_s * 1000:
                    # The broker may still undo this record, so read it again next time.
                    tail.offset -= frame_bytes
                    tail.next_sequence_number -= 1
                    break
                if frame.sequence_number > last_sequence:
                    last_sequence = frame.sequence_number
                    size += frame_bytes
                    if size >= max_bytes:
                        break
        except JournalDamaged as error:
            raise JournalReadError(str(error)) from error
        if tail.header is None:  # The broker is still writing the segment's header.
            tail.close()
            self._last_segment_reader = None
        return last_sequence

    def split_record_range(self, after: JournalPosition, upto: int) -> list[tuple[JournalPosition, int]]:
        """Split a range of journal records into one range per segment file, so that they can be read in parallel."""
        starts = [first - 1 for first in list_segment_start_sequences(self._directory)]
        bounds = [after.sequence, *(start for start in starts if after.sequence < start < upto), upto]
        return [(JournalPosition(start, after.epoch), end) for start, end in pairwise(bounds) if start < end]

    def read_records(self, after: JournalPosition, upto: int) -> Iterator[JournalRecord]:
        """Yield the journal records from the position `after` up to and including the sequence number `upto`."""
        last_sequence = after.sequence
        try:
            with JournalReader(self._directory, after.sequence) as reader:
                for record in reader:
                    if record.sequence_number > upto:
                        break
                    last_sequence = record.sequence_number
                    yield record
                    if last_sequence == upto:  # Later records may not be settled.
                        break
        except StoreError as error:
            raise self._missing_record_error(last_sequence + 1) from error
        except JournalDamaged as error:
            raise JournalReadError(str(error)) from error
        if last_sequence < upto:
            raise JournalGap(
                f"{self._directory}: the journal ends with record {last_sequence}, but previously reached record {upto}"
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

    def _read_epochs(self) -> JournalEpochHistory | None:
        try:
            entries = json.loads((self._directory / "epochs.json").read_bytes())
            return (
                JournalEpochHistory([(str(name), int(last_sequence)) for name, last_sequence in entries])
                if entries
                else None
            )
        except (OSError, ValueError, TypeError):
            return None

    def _read_current_epoch(self) -> str:
        epochs = self._read_epochs()
        return epochs.current_epoch_id if epochs is not None else ""

    def _missing_record_error(self, missing_sequence: int) -> JournalGap:
        segment_starts = list_segment_start_sequences(self._directory)
        retained = f"it begins with record {segment_starts[0]}" if segment_starts else "it has no records"
        return JournalGap(
            f"{self._directory}: record {missing_sequence} of the journal is no longer retained; {retained}: "
            "begin a new archive, and "
            "let the broker retain more (journal.keep_bytes, journal.keep_s)"
        )
