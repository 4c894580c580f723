"""Management of a journal's segment files: appending, rotation and retention."""

from __future__ import annotations

import os
import threading
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.runtime.file_guard import describe_file_loss
from triplewire.broker.runtime.files import fsync_file_and_name, fsync_folder, set_aside
from triplewire.broker.telemetry import metrics

from .quad_lines import WRITER_VERSION
from .segment import (
    MAX_SEQUENCE_NUMBER,
    SEGMENT_HEADER_BYTES,
    SEGMENTS_FOLDER,
    SegmentReader,
    SegmentWriter,
    list_segment_start_sequences,
    read_header,
    segment_path,
)


class StoredSegment(NamedTuple):
    """One file of the journal: the sequence number and time of its first record, and its size in bytes."""

    first_sequence_number: int
    first_record_time_ms: int
    size: int


class LostSegment(NamedTuple):
    """What has happened to a segment, and the first record of the next one, or None if there is no next one."""

    description: str
    next_sequence_number: int | None


def count_deletable_segments(
    segments: Sequence[StoredSegment], covered_sequence: int, config: JournalConfig, now_ms: int
) -> int:
    """Return how many of the oldest segments may be deleted. The newest segment is always kept.

    A segment may be deleted if it is too old or the journal is too large, and every snapshot covers all its records.
    `covered_sequence` is the number of the oldest snapshot, so recovery works even if only that snapshot is intact.
    """
    total_bytes = sum(segment.size for segment in segments)
    oldest_ms = now_ms - config.keep_s * 1000
    count = 0
    for segment, next_segment in pairwise(segments):
        if next_segment.first_sequence_number - 1 > covered_sequence or not (
            total_bytes > config.keep_bytes or next_segment.first_record_time_ms < oldest_ms
        ):
            break
        total_bytes -= segment.size
        count += 1
    return count


@dataclass(frozen=True, slots=True)
class JournalEnd:
    """The end of the journal: its last record's number and time, and the size of an incomplete record cut off."""

    last_sequence_number: int
    last_record_time_ms: int
    incomplete_tail_bytes: int


class SegmentFiles:
    """The segment files of a journal, of which the last is open for appending.

    Only the writer's thread may call `append` and `undo_append`. Other methods may be called from any thread.
    """

    def __init__(self, directory: Path, config: JournalConfig) -> None:
        self._directory = directory
        self._config = config
        self._segments_lock = threading.Lock()  # guards the list of segments and the current writer
        self._stored_segments: list[StoredSegment] = []
        self._writer: SegmentWriter | None = None
        self._write_error_message = ""

    def open_for_appending(self) -> JournalEnd:
        """Open the last journal file for appending, cut off an incomplete last record, and return where it ends.

        All records are durable afterward, even those whose sync a kill has prevented.

        Raises:
            JournalDamaged: The last segment is damaged.
            StoreError, OSError: The segment cannot be read or written.
        """
        segment_starts = list_segment_start_sequences(self._directory)
        headerless_bytes = self._remove_segment_if_headerless(segment_starts[-1]) if segment_starts else None
        if headerless_bytes is not None:
            segment_starts.pop()
        self._stored_segments = [self._stat_segment(first) for first in segment_starts]
        if not segment_starts:
            return JournalEnd(0, 0, headerless_bytes or 0)
        with closing(SegmentReader(segment_path(self._directory, segment_starts[-1]))) as reader:
            return self._read_last_segment(reader, headerless_bytes)

    def _remove_segment_if_headerless(self, first: int) -> int | None:
        """Delete a segment with an incomplete header and return its size, or return None if the header is complete."""
        with closing(SegmentReader(segment_path(self._directory, first))) as reader:
            if reader.header is not None:
                return None
            torn_bytes = reader.check_trailing_bytes(is_last=True)
        reader.path.unlink()
        fsync_folder(reader.path.parent)
        return torn_bytes

    def _stat_segment(self, first: int) -> StoredSegment:
        path = segment_path(self._directory, first)
        header = read_header(path)
        if header is None:
            raise JournalDamaged(str(path), 0, "a segment header, because later segments exist")
        return StoredSegment(first, header.first_record_time_ms, path.stat().st_size)

    def _read_last_segment(self, reader: SegmentReader, headerless_bytes: int | None) -> JournalEnd:
        time_ms = self._stored_segments[-1].first_record_time_ms
        for frame in reader.iter_record_frames():
            time_ms = frame.time_ms
        # A new segment starts only after the previous segment was synced, so that segment cannot be torn.
        torn_bytes = reader.check_trailing_bytes(is_last=headerless_bytes is None)
        self._stored_segments[-1] = StoredSegment(
            reader.first_sequence_number, self._stored_segments[-1].first_record_time_ms, reader.offset
        )
        assert reader.header is not None
        # After a kill, the last records may be only in the page cache, and followers are about to read them.
        fsync_file_and_name(reader.path)
        # A segment has lines of only one Oxigraph version. After an upgrade, the next record starts a new segment.
        if reader.header.writer_version == WRITER_VERSION:
            self._writer = SegmentWriter.reopen(reader.path, reader.offset)
        elif torn_bytes:
            SegmentWriter.reopen(reader.path, reader.offset).close()
        return JournalEnd(reader.next_sequence_number - 1, time_ms, torn_bytes + (headerless_bytes or 0))

    @property
    def first_sequence_number(self) -> int | None:
        """Sequence number of the oldest retained record, or None if there are no segments."""
        with self._segments_lock:
            return self._stored_segments[0].first_sequence_number if self._stored_segments else None

    @property
    def count(self) -> int:
        """Number of segments."""
        with self._segments_lock:
            return len(self._stored_segments)

    @property
    def total_bytes(self) -> int:
        """Total size of all segments in bytes."""
        return sum(segment.size for segment in self.list_segments())

    def total_bytes_after_record(self, sequence: int) -> int:
        """Return the total size of the segments that may contain records after `sequence`."""
        stored = self.list_segments()
        ends = [segment.first_sequence_number - 1 for segment in stored[1:]] + [MAX_SEQUENCE_NUMBER]
        return sum(segment.size for segment, end in zip(stored, ends, strict=False) if end > sequence)

    def list_segments(self) -> list[StoredSegment]:
        """Return all segments with their current sizes, oldest first."""
        with self._segments_lock:
            stored = list(self._stored_segments)
            if self._writer is not None:
                stored[-1] = stored[-1]._replace(size=self._writer.size)
            return stored

    def append(self, data: bytes, sequence: int, time_ms: int, *, new_segment: bool = False) -> None:
        """Append one encoded record, starting a new segment if the current segment is full or `new_segment` is set.

        Raises:
            StoreError: The write failed. The journal is unchanged.
        """
        if self._write_error_message:
            raise StoreError(self._write_error_message)
        writer = self._writer
        if writer is None or (
            writer.size > SEGMENT_HEADER_BYTES and (new_segment or writer.size + len(data) > self._config.segment_bytes)
        ):
            writer = self._start_segment(sequence, time_ms)
        writer.append(data)

    def end_old_segment(self, cutoff_ms: float, next_sequence: int, time_ms: int) -> None:
        """Start an empty segment if the last one has records and began before `cutoff_ms`. No `append` may be running.

        Raises:
            StoreError: The new segment cannot be written.
        """
        for last in self.list_segments()[-1:]:
            if last.first_record_time_ms < cutoff_ms and last.size > SEGMENT_HEADER_BYTES:
                self._start_segment(next_sequence, time_ms)

    def find_last_record_before(self, cutoff_ms: float) -> int:
        """Return the last record of the oldest segments that ended before `cutoff_ms`, or 0 if there are none."""
        sequence = 0
        for successor in self.list_segments()[1:]:
            if successor.first_record_time_ms >= cutoff_ms:
                break
            sequence = successor.first_sequence_number - 1
        return sequence

    def check_free_space(self, size: int) -> None:
        """Check that `size` bytes could be appended. This must not run concurrently with `append`.

        Raises:
            StoreError: The bytes cannot be written.
        """
        if self._write_error_message:
            raise StoreError(self._write_error_message)
        if self._writer is not None:
            # Zeros after the last record count as a torn tail, so a crash here is harmless.
            self._writer.append(bytes(size))
            self._writer.discard_tail(size)

    def undo_append(self, byte_count: int) -> None:
        """Durably remove the last `byte_count` bytes of the current segment.

        Raises:
            StoreError: The disk failed. Further appends are rejected.
        """
        assert self._writer is not None
        try:
            self._writer.truncate_durably(self._writer.size - byte_count)
        except StoreError as error:
            self._write_error_message = f"the journal holds a change that is not in the store: {error.description}"
            raise

    def sync(self) -> None:
        """Make all appended records durable with fsync.

        Raises:
            StoreError: This or an earlier sync failed. It is unknown which records were lost, so appending
                fails until `resume_after_failure` is called.
        """
        if self._write_error_message:  # the kernel reports an fsync error only once, and later calls succeed
            raise StoreError(self._write_error_message)
        with self._segments_lock:
            writer = self._writer
        if writer is None:
            return
        try:
            with metrics.JOURNAL_FSYNC_DURATION_HISTOGRAM.time():
                writer.sync()
        except OSError as error:
            metrics.JOURNAL_FSYNC_FAILURES.inc()
            self._write_error_message = f"the journal can't be synced to disk: {error.strerror}"
            raise StoreError(self._write_error_message) from error

    def resume_after_failure(self, sequence: int, time_ms: int) -> None:
        """Start a new segment after a failure. A snapshot must already hold every record before `sequence`.

        Raises:
            StoreError: The disk still fails.
        """
        if self._writer is not None:
            self._writer.discard_tail(0)
            self.close_without_sync()
        self._start_segment(sequence, time_ms)
        self._write_error_message = ""

    def block_appending(self, reason: str) -> None:
        """Refuse to append or sync until `resume_after_failure` is called."""
        self._write_error_message = reason

    def find_newest_lost_segment(self) -> LostSegment | None:
        """Return the newest segment whose file was deleted, replaced or changed in size, if there is one."""
        with self._segments_lock:
            open_status = None if self._writer is None else self._writer.stat()
        next_sequence_number = None
        for segment in reversed(self.list_segments()):
            path = segment_path(self._directory, segment.first_sequence_number)
            if description := _describe_segment_loss(path, segment.size, open_status):
                return LostSegment(description, next_sequence_number)
            next_sequence_number = segment.first_sequence_number
            open_status = None
        return None

    def describe_folder_change(self) -> str:
        """Say that the segments' folder is gone or has a segment that is not the journal's, or return ""."""
        folder = self._directory / SEGMENTS_FOLDER
        if not folder.is_dir():
            return f"{folder} was deleted"
        return next((f"{path} was added" for path in self._list_foreign_segments()), "")

    def _list_foreign_segments(self) -> list[Path]:
        own_starts = {segment.first_sequence_number for segment in self.list_segments()}
        starts = list_segment_start_sequences(self._directory)
        return [segment_path(self._directory, first) for first in starts if first not in own_starts]

    def forget_lost_segments(self) -> None:
        """Keep only the segments after the newest lost one, and set all other segment files aside.

        Raises:
            OSError: A file cannot be renamed.
        """
        if (lost_segment := self.find_newest_lost_segment()) is not None:
            first_kept = lost_segment.next_sequence_number
            if first_kept is None:
                self.close_without_sync()
            with self._segments_lock:
                self._stored_segments = [
                    segment
                    for segment in self._stored_segments
                    if first_kept is not None and segment.first_sequence_number >= first_kept
                ]
        folder = self._directory / SEGMENTS_FOLDER
        folder.mkdir(exist_ok=True)
        for path in self._list_foreign_segments():
            set_aside(path)
        fsync_folder(folder)
        fsync_folder(self._directory)

    @property
    def write_error_message(self) -> str:
        """The error that blocks appending, or an empty string."""
        return self._write_error_message

    def close(self) -> None:
        """Sync and close the current segment.

        Raises:
            StoreError: The disk failed.
        """
        try:
            if not self._write_error_message:
                self.sync()
        finally:
            self.close_without_sync()

    def close_without_sync(self) -> None:
        """Close the current segment without syncing it."""
        with self._segments_lock:
            if self._writer is not None:
                self._stored_segments[-1] = self._stored_segments[-1]._replace(size=self._writer.size)
                self._writer.close()
                self._writer = None

    def _start_segment(self, sequence: int, time_ms: int) -> SegmentWriter:
        previous = self._writer
        if previous is not None:
            self.sync()  # so that only the last segment can have a torn tail
        writer = SegmentWriter.create(self._directory, sequence, time_ms)
        with self._segments_lock:
            if self._stored_segments and self._stored_segments[-1].first_sequence_number == sequence:
                # The last segment is empty, and was written by another Oxigraph version.
                self._stored_segments.pop()
            elif previous is not None:
                self._stored_segments[-1] = self._stored_segments[-1]._replace(size=previous.size)
            self._stored_segments.append(StoredSegment(sequence, time_ms, writer.size))
            self._writer = writer
        if previous is not None:
            previous.close()
        return writer

    def delete_oldest(self, count: int) -> int:
        """Delete the `count` oldest segments, and return how many there were."""
        with self._segments_lock:
            dropped = self._stored_segments[:count]
            self._stored_segments[:count] = []
        for segment in dropped:
            segment_path(self._directory, segment.first_sequence_number).unlink(missing_ok=True)
        if dropped:
            fsync_folder(self._directory / SEGMENTS_FOLDER)
        return len(dropped)


def _describe_segment_loss(path: Path, size: int, open_status: os.stat_result | None) -> str:
    if open_status is not None and (description := describe_file_loss(path, open_status)):
        return description
    try:
        return "" if path.stat().st_size == size else f"{path} was changed"
    except (FileNotFoundError, NotADirectoryError):
        return f"{path} was deleted"
