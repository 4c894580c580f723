"""Read-only inspection of a journal that may be in use or damaged."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.errors import JournalDamaged

from .reader import JournalReader
from .record import JournalRecord
from .segment import SEGMENTS_FOLDER, SegmentReader, list_segment_starts, segment_path
from .snapshot import Snapshot, snapshot_path, snapshot_sequences


@dataclass(frozen=True, slots=True)
class SegmentReport:
    """Verification result for one segment.

    `last_sequence` is less than `first_sequence` if the segment has no records. `problem` is empty if it is intact.
    """

    path: Path
    first_sequence: int
    last_sequence: int
    size: int
    torn_bytes: int
    problem: str


@dataclass(frozen=True, slots=True)
class SnapshotReport:
    """Verification result for one snapshot. `problem` is empty if the snapshot is intact."""

    path: Path
    sequence: int
    quads: int
    size: int
    problem: str


@dataclass(frozen=True, slots=True)
class VerificationReport:
    """Verification results for all segments and snapshots of a data directory."""

    segments: tuple[SegmentReport, ...]
    snapshots: tuple[SnapshotReport, ...]

    @property
    def problems(self) -> tuple[str, ...]:
        """One message for each damaged snapshot, and for each error that would prevent the broker from starting."""
        messages = [report.problem for report in self.segments] + [
            report.problem for report in self.snapshots
        ]
        return tuple(problem for problem in messages if problem)


def verify(directory: Path) -> VerificationReport:
    """Check every byte of all segments and snapshots, continuing past damaged files."""
    segment_starts = list_segment_starts(directory)
    segments = []
    expected_first: int | None = None
    for index, first in enumerate(segment_starts):
        report = _verify_segment(directory, first, expected_first, is_last=index == len(segment_starts) - 1)
        segments.append(report)
        expected_first = None if report.problem else report.last_sequence + 1
    snapshots = [_verify_snapshot(directory, sequence) for sequence in snapshot_sequences(directory)]
    return VerificationReport(tuple(segments), tuple(snapshots))


def dump(directory: Path, after: int = 0, up_to: int | None = None) -> Iterator[JournalRecord]:
    """Yield the records with `after < sequence <= up_to`, oldest first.

    Raises:
        JournalDamaged: A record is damaged. The records before it have been yielded.
        StoreError: The first requested records are no longer retained.
    """
    with JournalReader(directory, after) as reader:
        for record in reader:
            if up_to is not None and record.sequence > up_to:
                return
            yield record


def _verify_segment(
    directory: Path, first: int, expected_first: int | None, *, is_last: bool
) -> SegmentReport:
    path = segment_path(directory, first)
    last_sequence, torn_bytes, problem = first - 1, 0, ""
    try:
        with closing(SegmentReader(path)) as reader:
            for frame in reader.frames():
                last_sequence = frame.sequence
            torn_bytes = reader.check_tail(is_last=is_last)
    except JournalDamaged as error:
        problem = str(error)
    if not problem and expected_first not in {None, first}:
        expectation = f"a segment that begins with record {expected_first}, not {first}"
        problem = str(JournalDamaged(str(directory / SEGMENTS_FOLDER), 0, expectation))
    return SegmentReport(path, first, last_sequence, path.stat().st_size, torn_bytes, problem)


def _verify_snapshot(directory: Path, sequence: int) -> SnapshotReport:
    try:
        snapshot = Snapshot.open_verified(directory, sequence)
    except JournalDamaged as error:
        return SnapshotReport(snapshot_path(directory, sequence), sequence, 0, 0, str(error))
    return SnapshotReport(snapshot.path, sequence, snapshot.manifest.quads, snapshot.size, "")
