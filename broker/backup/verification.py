"""The check of a backup or a data directory: its journal, its side files, and its manifest."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from triplewire.broker.config import Config
from triplewire.broker.dataset.opening import describe_missing_journal
from triplewire.broker.journal.inspection import (
    SegmentVerificationReport,
    SnapshotVerificationReport,
    verify_data_directory,
)
from triplewire.broker.journal.recovery import check_is_readable

from .manifest import MANIFEST_FILE_NAME, BackupManifest, read_manifest
from .side_files import list_side_files


@dataclass(frozen=True, slots=True)
class Verification:
    """The outcome of a check.

    Attributes:
        lines: The report, with a line for each file.
        is_damaged: Whether a file is damaged or has been lost.
        was_incomplete: Whether the directory is a backup into which a file could not be copied.
    """

    lines: list[str]
    is_damaged: bool
    was_incomplete: bool


def verify_directory(directory: Path, config: Config) -> Verification:
    """Check a directory that may be in use, and the state that `config` places elsewhere.

    Raises:
        StoreError: The directory is an unfinished backup.
    """
    check_is_readable(directory)
    journal = verify_data_directory(directory)
    journal_loss = describe_missing_journal(directory)
    try:
        manifest = read_manifest(directory, journal.last_sequence_number)
        losses = dict(manifest.find_losses(directory))
    except ValueError as error:
        manifest = BackupManifest()
        losses = {MANIFEST_FILE_NAME: f"it is damaged: {error}"}
    files = list_side_files(directory, None if manifest.sizes else config)  # a backup has all its state inside
    problems_by_name = {str(file.name): file.find_problem() for file in files} | losses
    lines = [
        *map(_format_snapshot_report, journal.snapshot_reports),
        *map(_format_segment_report, journal.segment_reports),
        *filter(None, (journal.gap_problem, journal_loss)),
        *(f"file {name}: {problem or 'intact'}" for name, problem in problems_by_name.items()),
        *(f"missing from the backup: {failure}" for failure in manifest.failures),
    ]
    is_damaged = any((*journal.problems, journal_loss, *problems_by_name.values()))
    if not is_damaged and not manifest.failures:
        lines.append("whole: no damage found")
    return Verification(lines, is_damaged, was_incomplete=bool(manifest.failures))


def _format_snapshot_report(report: SnapshotVerificationReport) -> str:
    if report.problem:
        return f"snapshot {report.sequence_number}: {report.problem}"
    return f"snapshot {report.sequence_number}: {report.quad_count} quads, {report.size_bytes} bytes"


def _format_segment_report(report: SegmentVerificationReport) -> str:
    torn = f", and {report.incomplete_tail_bytes} of an incomplete record" if report.incomplete_tail_bytes else ""
    if report.problem:
        return f"segment {report.path.name}: {report.problem}"
    records = (
        f"records {report.first_sequence_number} to {report.last_sequence_number}"
        if report.last_sequence_number >= report.first_sequence_number
        else "no record"
    )
    return f"segment {report.path.name}: {records}, {report.size_bytes} bytes{torn}"
