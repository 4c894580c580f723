"""Detection of deleted or replaced files of an open journal, and the setting aside of unusable snapshots."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.errors import JournalDamaged
from triplewire.broker.runtime.files import set_aside

from .segments import SegmentFiles
from .snapshot import MANIFEST_NAME, Snapshot, list_snapshot_sequence_numbers, snapshot_path


class JournalLoss(NamedTuple):
    """A description of a lost file. `endangers_dataset` is true if the next start could not restore the dataset."""

    description: str
    endangers_dataset: bool


class LostFileFinder:
    """A checker that compares a data directory with the files which the journal has written there.

    The finder *adopts* the newest complete snapshot, which is the one that the next start needs. The loss of that
    snapshot, or of a segment with later records, endangers the dataset.

    The caller must not append a record or write a snapshot during a call.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._seen_snapshots: set[int] = set()
        self._snapshot: Snapshot | None = None  # the one that the next start needs
        self._adopt_new_snapshots()

    def find_loss(self, segments: SegmentFiles, last_sequence: int) -> JournalLoss | None:
        """Return the most serious loss, or None if the directory is as the journal has left it."""
        self._adopt_new_snapshots()
        covered_sequence = 0
        if (snapshot := self._snapshot) is not None:
            covered_sequence = snapshot.manifest.sequence
            if covered_sequence > last_sequence:
                return JournalLoss(f"{snapshot.path} was added", endangers_dataset=True)
            # A snapshot that was written again under the same number can have other files.
            if not _has_all_files(snapshot) and not self._adopt_snapshot(covered_sequence):
                return JournalLoss(f"{snapshot.path} was deleted or changed", endangers_dataset=True)
        if description := segments.describe_folder_change():
            return JournalLoss(description, endangers_dataset=True)
        lost_segment = segments.find_newest_lost_segment()
        if lost_segment is None:
            return None
        is_covered = lost_segment.next_sequence_number is not None and (
            lost_segment.next_sequence_number <= covered_sequence + 1
        )
        return JournalLoss(lost_segment.description, endangers_dataset=not is_covered)

    def set_aside_other_snapshots(self, sequence: int, first_record: int) -> None:
        """Adopt the new snapshot `sequence`, and rename the other snapshots that a start must not use.

        An older snapshot stays if it is complete, and if the journal, which begins at the record `first_record`, has
        all records after it.

        Raises:
            OSError: A snapshot cannot be renamed.
        """
        for other in list_snapshot_sequence_numbers(self._directory):
            if other != sequence and not (first_record - 1 <= other < sequence and self._adopt_snapshot(other)):
                set_aside(snapshot_path(self._directory, other))
        self._seen_snapshots = set(list_snapshot_sequence_numbers(self._directory))
        self._snapshot = None
        self._adopt_snapshot(sequence)

    def _adopt_new_snapshots(self) -> None:
        sequences = list_snapshot_sequence_numbers(self._directory)
        for sequence in sequences:
            is_newer = self._snapshot is None or sequence > self._snapshot.manifest.sequence
            if is_newer and sequence not in self._seen_snapshots:
                self._adopt_snapshot(sequence)
        self._seen_snapshots = set(sequences)

    def _adopt_snapshot(self, sequence: int) -> bool:
        """Adopt a snapshot if all its files exist with the right sizes, and return whether they do."""
        with contextlib.suppress(JournalDamaged):
            snapshot = Snapshot.open(self._directory, sequence)
            if _has_all_files(snapshot):
                self._snapshot = snapshot
                return True
        return False


def _has_all_files(snapshot: Snapshot) -> bool:
    try:
        return (snapshot.path / MANIFEST_NAME).exists() and all(
            (snapshot.path / part.name).stat().st_size == part.size for part in snapshot.manifest.parts
        )
    except (FileNotFoundError, NotADirectoryError):
        return False
