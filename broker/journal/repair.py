"""Repair of a damaged journal, at the operator's request.

Everything is kept up to the first damage after the newest usable snapshot. Later data is not deleted, but renamed
to files that end in `.aside`.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.errors import JournalDamaged
from triplewire.broker.runtime.files import fsync_folder, set_aside, write_and_fsync

from .segment import (
    SEGMENT_HEADER_BYTES,
    SEGMENTS_FOLDER,
    SegmentReader,
    list_segment_start_sequences,
    segment_path,
)
from .snapshot import Snapshot, list_snapshot_sequence_numbers, snapshot_path


@dataclass(frozen=True, slots=True)
class RepairResult:
    """Result of a repair: one message for each finding or action, and none if the journal was intact."""

    findings: tuple[str, ...]


def repair(directory: Path) -> RepairResult:
    """Set damaged data aside so that the journal can be opened again. No broker may have the directory open.

    Raises:
        JournalDamaged: There is no intact state to start from.
        OSError: The files cannot be written.
    """
    sequences = list_snapshot_sequence_numbers(directory)
    unusable_snapshots: list[int] = []
    for sequence in reversed(sequences):
        try:
            until = Snapshot.open_verified(directory, sequence).manifest.until
        except JournalDamaged:
            unusable_snapshots.append(sequence)
            continue
        scan = _JournalCorruptionScan(directory, sequence)
        if scan.last_intact_sequence_number >= until:
            return RepairResult(
                tuple(_quarantine_snapshots(directory, unusable_snapshots) + scan.quarantine_corrupt_records())
            )
        unusable_snapshots.append(sequence)
    segment_starts = list_segment_start_sequences(directory)
    if segment_starts[:1] not in ([], [1]) or (sequences and not segment_starts):
        reason = f"the journal begins with record {segment_starts[0]}" if segment_starts else "there is no journal"
        raise JournalDamaged(str(directory / SEGMENTS_FOLDER), 0, f"an intact snapshot: {reason}")
    scan = _JournalCorruptionScan(directory, 0)
    findings = _quarantine_snapshots(directory, unusable_snapshots) + scan.quarantine_corrupt_records()
    if 0 in sequences:
        findings.append("the data that was loaded before the first update is missing; load it again")
    return RepairResult(tuple(findings))


class _JournalCorruptionScan:
    """Scan of the records after a snapshot, up to the first damage."""

    def __init__(self, directory: Path, last_intact_sequence_number: int) -> None:
        self.last_intact_sequence_number = last_intact_sequence_number
        self._directory = directory
        self._first_corruption: tuple[int, JournalDamaged] | None = None
        self._segments_after_corruption: list[int] = []
        segment_starts = list_segment_start_sequences(directory)
        expected_first: int | None = None
        for index, first in enumerate(segment_starts):
            next_first = segment_starts[index + 1] if index + 1 < len(segment_starts) else None
            if next_first is not None and next_first - 1 <= last_intact_sequence_number:
                continue  # the snapshot covers this segment, so recovery does not read it
            problem = self._scan_segment(first, expected_first, is_last=next_first is None)
            if problem is not None:
                self._first_corruption = (first, problem)
                self._segments_after_corruption = segment_starts[index + 1 :]
                return
            expected_first = self.last_intact_sequence_number + 1

    def _scan_segment(self, first: int, expected_first: int | None, *, is_last: bool) -> JournalDamaged | None:
        path = segment_path(self._directory, first)
        if first > self.last_intact_sequence_number + 1 or expected_first not in {None, first}:
            return JournalDamaged(str(path), 0, f"record {self.last_intact_sequence_number + 1}")
        try:
            reader = SegmentReader(path)
        except JournalDamaged as error:
            return error
        try:
            for _ in reader.iter_record_frames():
                pass
            reader.check_trailing_bytes(is_last=is_last)
        except JournalDamaged as error:
            return JournalDamaged(error.path, reader.offset, error.expected_content)
        finally:
            self.last_intact_sequence_number = max(self.last_intact_sequence_number, reader.next_sequence_number - 1)
            reader.close()
        return None

    def quarantine_corrupt_records(self) -> list[str]:
        """Set aside the damaged record and everything after it, and return messages that describe the actions."""
        if self._first_corruption is None:
            return []
        first, problem = self._first_corruption
        findings = [
            str(problem),
            *_split_damaged_segment(self._directory, first, problem.byte_offset, self._segments_after_corruption),
        ]
        return [*findings, f"the dataset is what it was after record {self.last_intact_sequence_number}"]


def _quarantine_snapshots(directory: Path, sequences: list[int]) -> list[str]:
    paths = [set_aside(snapshot_path(directory, sequence)) for sequence in sequences]
    return [f"snapshot {path.name} is damaged, or depends on damaged records" for path in paths]


def quarantine_all_segments(directory: Path) -> None:
    """Rename all segments to `.aside` files, because another source of the dataset supersedes them.

    Raises:
        OSError: A file cannot be renamed.
    """
    for first in list_segment_start_sequences(directory):
        set_aside(segment_path(directory, first))


def _split_damaged_segment(directory: Path, first: int, offset: int, later_segments: list[int]) -> list[str]:
    path = segment_path(directory, first)
    intact_copy = None
    if offset > SEGMENT_HEADER_BYTES:
        intact_copy = path.with_name(f"{path.name}.kept")
        with path.open("rb") as source:
            write_and_fsync(intact_copy, source.read(offset))
    findings = [f"{set_aside(path).name} holds the damaged data"]
    if intact_copy is not None:
        intact_copy.replace(path)
        findings[0] += f", and {path.name} the records before it"
    findings += [
        f"{set_aside(segment_path(directory, sequence)).name} followed the damage" for sequence in later_segments
    ]
    fsync_folder(directory / SEGMENTS_FOLDER)
    return findings
