"""Sequential reading of journal records across segments."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Self

from triplewire.broker.errors import JournalDamaged, StoreError

from .quad_lines import WRITER_VERSION
from .record import JournalRecord, RecordFrame, decode_record, encode_record, encode_record_frame
from .segment import (
    MAX_SEQUENCE_NUMBER,
    SEGMENTS_FOLDER,
    SegmentReader,
    list_segment_start_sequences,
    segment_path,
)


class JournalReader:
    """Iterator over the journal's records after a given sequence number. It takes no lock.

    Iteration stops at the current end of the journal. Iterating again continues with the records appended since.

    Args:
        directory: The data directory.
        last_read_sequence: Sequence number after which to start.
        get_committed_sequence: Returns the last committed sequence number, if the journal is open in this process.
            Later records may still be undone, and are not read.
    """

    def __init__(
        self, directory: Path, last_read_sequence: int = 0, *, get_committed_sequence: Callable[[], int] | None = None
    ) -> None:
        self._directory = directory
        self._last_read_sequence = last_read_sequence
        self._get_committed_sequence = get_committed_sequence
        self._segment_reader: SegmentReader | None = None

    @property
    def next_sequence_number(self) -> int:
        """Sequence number of the next record to read."""
        return self._last_read_sequence + 1

    def __iter__(self) -> Iterator[JournalRecord]:
        """Yield the records that are currently available.

        Raises:
            JournalDamaged: A record is damaged or out of order.
            StoreError: The requested records are no longer retained.
        """
        for frame in self.iter_record_frames():
            try:
                record = decode_record(frame).convert_from(self._get_writer())
            except (ValueError, SyntaxError) as error:
                raise self.make_corruption_error(f"valid N-Quads in the preceding record: {error}") from error
            yield record

    def iter_record_frames(self) -> Iterator[RecordFrame]:
        """Yield the journal records that are available now, with checksums verified but payloads not decoded."""
        while True:
            limit = MAX_SEQUENCE_NUMBER if self._get_committed_sequence is None else self._get_committed_sequence()
            # List the segments before reading: a segment that has a successor is complete.
            segment_starts = list_segment_start_sequences(self._directory)
            if self._last_read_sequence >= limit or not segment_starts:
                return
            segment = self._segment_reader or self._open_first_segment(segment_starts)
            for frame in segment.iter_record_frames(limit):
                if frame.sequence_number > self._last_read_sequence:
                    self._last_read_sequence = frame.sequence_number
                    yield frame
            index = bisect_right(segment_starts, segment.first_sequence_number)
            next_first = segment_starts[index] if index < len(segment_starts) else None
            if self._last_read_sequence >= limit:
                return
            if next_first is None:
                if self._get_committed_sequence is None:
                    segment.check_trailing_bytes(is_last=True)
                return
            segment.check_trailing_bytes(is_last=False)
            self._advance_to_next_segment(
                segment, next_first, is_retained=segment.first_sequence_number in segment_starts
            )

    def encoded_records(self) -> Iterator[tuple[int, bytes]]:
        """Yield the sequence number and bytes of each record, normalized for the installed version of Oxigraph."""
        for frame in self.iter_record_frames():
            yield (
                frame.sequence_number,
                encode_record_frame(*frame)
                if self._get_writer() == WRITER_VERSION
                else encode_record(decode_record(frame).convert_from(self._get_writer())),
            )

    def make_corruption_error(self, expected: str) -> JournalDamaged:
        """Build a `JournalDamaged` error for the reader's current file and offset."""
        if self._segment_reader is None:
            return JournalDamaged(str(self._directory / SEGMENTS_FOLDER), 0, expected)
        return JournalDamaged(str(self._segment_reader.path), self._segment_reader.offset, expected)

    def close(self) -> None:
        """Close the segment that is being read."""
        if self._segment_reader is not None:
            self._segment_reader.close()
            self._segment_reader = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _get_writer(self) -> str:
        """Return the version that wrote the segment that is being read."""
        segment = self._segment_reader
        assert segment is not None
        assert segment.header is not None
        return segment.header.writer_version

    def _open_first_segment(self, segment_starts: list[int]) -> SegmentReader:
        index = bisect_right(segment_starts, self.next_sequence_number)
        if index == 0:
            raise StoreError(
                f"the journal begins with record {segment_starts[0]}; "
                f"record {self.next_sequence_number} is no longer retained"
            )
        self._segment_reader = self._open_segment(segment_starts[index - 1])
        return self._segment_reader

    def _advance_to_next_segment(self, segment: SegmentReader, next_first: int, *, is_retained: bool) -> None:
        if next_first != segment.next_sequence_number:
            if not is_retained:
                raise StoreError(
                    f"record {segment.next_sequence_number} was deleted from the journal before it could be read"
                )
            path = str(self._directory / SEGMENTS_FOLDER)
            raise JournalDamaged(
                path, 0, f"a segment that begins with record {segment.next_sequence_number}, not {next_first}"
            )
        segment.close()
        self._segment_reader = self._open_segment(next_first)

    def _open_segment(self, first: int) -> SegmentReader:
        path = segment_path(self._directory, first)
        try:
            return SegmentReader(path)
        except FileNotFoundError as error:
            raise StoreError(f"record {first} was deleted from the journal before it could be read") from error
