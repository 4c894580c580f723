"""The replay that brings the store of an earlier run up to its watermark (copy_files.py)."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from triplewire.broker.dataset.costs.write_costs import estimate_disk_bytes_of_record, require_disk_space
from triplewire.broker.dataset.disk.store_draft import StoreDraft
from triplewire.broker.dataset.disk.store_files import (
    has_change,
)
from triplewire.broker.dataset.writes.batch_writer import BatchWriter
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.long_nquads import count_lines
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.journal.recovery import NetDatasetChange
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .copy_evidence import CopyCheckpoint, CopyWatermark, blame_files
from .whole_state import WholeStateFinder


class StoreBehindWatermark(StoreError):
    """Error raised when a read-only store lacks the marked records after `sequence`, and has no part of them."""

    def __init__(self, description: str, sequence: int) -> None:
        super().__init__(description)
        self.sequence = sequence


class SavedCopy(StoreDraft):
    """The store that an earlier run has left. It may serve once it has replayed the records up to the watermark.

    Attributes:
        is_watermark_reliable: False if the system went down, so that the store may also have records after the
            watermark.
        may_lack_datatypes: Whether version 1.2.0 wrote the store, and so changed derived datatypes such as `xsd:int`.
        write_error: Why the store was opened read-only, or an empty string.
    """

    def __init__(
        self,
        store: OxigraphStore,
        path: Path,
        checkpoint: CopyCheckpoint,
        watermark: CopyWatermark,
        *,
        is_watermark_reliable: bool,
        may_lack_datatypes: bool,
        write_error: str = "",
    ) -> None:
        super().__init__(store)
        self.checkpoint = checkpoint
        self.watermark = watermark
        self.is_watermark_reliable = is_watermark_reliable
        self.may_lack_datatypes = may_lack_datatypes
        self.write_error = write_error
        if write_error:
            self.last_wanted_sequence = watermark.sequence
        self._path = path
        self._quad_count = checkpoint.quad_count
        self._marked_change = NetDatasetChange()
        self._marked_disk_bytes = 0
        self._state_finder = WholeStateFinder(checkpoint.sequence)

    def check_room(self, records: Sequence[JournalRecord]) -> None:
        """Raise `StoreError` if the disk lacks the space for the records that the store cannot have yet."""
        new_records = [record for record in records if record.sequence_number > self.watermark.sequence]
        require_disk_space(self._path, sum(map(estimate_disk_bytes_of_record, new_records)))

    def apply_records(self, records: Sequence[JournalRecord]) -> None:
        """Apply the next records after the checkpoint.

        Those up to the watermark may wait for `complete_marked_records`.

        Raises:
            UnprovenCopy: The store is damaged.
            StoreError: The disk is full.
        """
        new_records = []
        for record in records:
            if record.sequence_number <= self.watermark.sequence:
                self._add_marked_record(record)
            else:
                new_records.append(record)
            if record.sequence_number > self.checkpoint.counted_sequence:
                self._quad_count += count_lines(record.inserted_nquads) - count_lines(record.deleted_nquads)
        if new_records:
            self.complete_marked_records()
            with blame_files():
                super().apply_records(new_records)

    def _add_marked_record(self, record: JournalRecord) -> None:
        self._marked_change.apply_record(record)
        self._marked_disk_bytes += estimate_disk_bytes_of_record(record)
        if self.write_error:
            with blame_files():
                self._state_finder.observe(self.store, record)

    def complete_marked_records(self) -> None:
        """Write what the store lacks of the records up to the watermark.

        Raises:
            StoreBehindWatermark: The store is read-only, but may serve as an earlier state.
            UnprovenCopy, StoreError: As for `apply_records`.
        """
        if not self._marked_disk_bytes and not self._marked_change.is_present_by_graph:
            return
        with blame_files():
            is_complete = has_change(self.store, self._marked_change)
            earlier_sequence = None if is_complete else self._state_finder.find_earlier_state(self.store)
        if earlier_sequence is not None:
            raise StoreBehindWatermark(self.write_error, earlier_sequence)
        if not is_complete:
            if self.write_error:
                raise StoreError(self.write_error)
            require_disk_space(self._path, self._marked_disk_bytes)
            with blame_files():
                BatchWriter(self.store).write_change(self._marked_change)
        self._marked_change, self._marked_disk_bytes = NetDatasetChange(), 0

    def accept_without_replay(self) -> None:
        """Take the store as it is, because the journal has lost its records. Raise `UnprovenCopy` if it is damaged."""
        with blame_files():
            self._quad_count = len(self.store)

    def count_quads(self) -> int:
        """Return the number of quads, without reading the store."""
        return self._quad_count
