"""Bringing a history's file up to the dataset when it is opened, while nothing else may write."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import AsyncGenerator, Callable
from dataclasses import dataclass, replace
from functools import partial

from triplewire.broker.errors import Gone, InvalidSetting, JournalDamaged, RequestError, StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.runtime.sqlite import translate_sqlite_errors
from triplewire.broker.store.embedded import EmbeddedStore

from .change import Change
from .definition import HistoryDefinition
from .edits import Edit
from .file import HistoryFile
from .points import Period, Position
from .tracker import PointTracker
from .views import PastView
from .writer import BATCH_BYTES, estimate_bytes

log = logging.getLogger("triplewire.broker.history")


@dataclass(frozen=True, slots=True)
class RecordSource:
    """The journal from which the dataset was filled.

    Attributes:
        read_records: Yields the records from one sequence number up to and including another. The third argument is a
            time in milliseconds that is not later than the first record's. It raises `Gone` if a record is unavailable.
        last_record_time_ms: The time of the dataset's last record, or 0 if it is unknown.
        is_shared: Whether other brokers write the journal, and so have the points from before this one's first start.
    """

    read_records: Callable[[int, int, int], AsyncGenerator[JournalRecord, None]]
    last_record_time_ms: int
    is_shared: bool

    @classmethod
    def from_own_journal(cls, journal: Journal) -> RecordSource:
        """Create the source for a broker with a data directory."""
        return cls(partial(_read_own_records, journal), journal.last_record_time_ms, is_shared=False)


async def _read_own_records(journal: Journal, first: int, last: int, _: int) -> AsyncGenerator[JournalRecord, None]:
    try:
        with journal.read(first - 1) as reader:
            for record in reader:
                yield record
                if record.sequence_number == last:
                    return
    except (StoreError, JournalDamaged) as error:  # the dataset has opened, so it needs no damaged record
        raise Gone(str(error)) from error
    raise Gone(f"the journal lacks record {last}")


def check_query(definition: HistoryDefinition, store: EmbeddedStore) -> None:
    """Raise `InvalidSetting` if a history's query cannot be evaluated."""
    try:  # on no graph at all, Oxigraph only checks the query, as for functions that it lacks
        store.scan_query(replace(definition.query, readable_graphs=frozenset()), lambda _: None)
    except RequestError as error:
        raise InvalidSetting(f"history.{definition.name}.query", error.description) from error


def check_key_columns(definition: HistoryDefinition, file: HistoryFile) -> None:
    """Raise `InvalidSetting` if the stored keys have another number of columns than the definition's."""
    if (column_count := file.count_key_columns()) not in {None, len(definition.key_indexes)}:
        raise InvalidSetting(
            f"history.{definition.name}.key",
            f"the keys in {file.path} have {column_count} columns; rename the history, or delete that file",
        )


@dataclass(slots=True)
class CatchUp:
    """The work of opening one history: replaying the records that its file lacks, and reconciling it if necessary."""

    definition: HistoryDefinition
    file: HistoryFile
    tracker: PointTracker
    store: EmbeddedStore
    source: RecordSource

    async def run(self) -> None:
        """Give the file the points of all records up to the dataset's last one, or note which period is missing.

        Raises:
            InvalidSetting: The query cannot be evaluated, or the stored keys have another number of columns.
            StoreError: The file cannot be written.
        """
        file, source = self.file, self.source
        end = Position(self.store.dataset.last_sequence_number, source.last_record_time_ms)
        now_ms = time.time_ns() // 1_000_000
        # The local clock may differ from the one that stamps a shared journal's records.
        present_ms = (end.time_ms or now_ms) if source.is_shared else now_ms
        # A file that has missed records may have values that the dataset has corrected since, so a reconciliation must
        # replace them. After a mere change of the settings, the stored points stay.
        replaces_points = not file.fingerprint
        if file.fingerprint != self.definition.fingerprint:
            self._adopt_definition()
        missing_period = None
        if file.position is None:
            if source.is_shared and end.sequence:
                missing_period = Period.between_records(0, present_ms)
        else:
            try:
                await self._replay_records(file.position, end)
                replaces_points |= bool(self.tracker.error)
            except Gone as error:
                replaces_points = True
                file.require_reconciliation(self.definition.graphs)
                last_ms = present_ms if source.is_shared else end.time_ms
                if last_ms and last_ms >= file.position.time_ms:
                    missing_period = Period.between_records(file.position.time_ms, last_ms)
                log.warning("history %s continues with the present values: %s", self.definition.name, error)
        if not file.fingerprint:
            self._reconcile(present_ms, missing_period, end, replaces_points=replaces_points)

    def _adopt_definition(self) -> None:
        """Check a new or changed definition against the file, and mark the file for a reconciliation."""
        name = self.definition.name
        check_query(self.definition, self.store)
        check_key_columns(self.definition, self.file)
        if self.file.fingerprint and not self.definition.has_same_settings(self.file.fingerprint):
            log.warning("history %s has a new query, key, value or time; its earlier points remain", name)
        self.file.require_reconciliation(self.definition.graphs)

    # --- replaying ----------------------------------------------------------------------------------------------

    async def _replay_records(self, start: Position, end: Position) -> None:
        """Record the points of the records after `start`. Raise `Gone` if the journal does not have those.

        The records are read twice. The first pass reverts them in a `PastView`, which then shows the dataset as of
        `start`. The second pass applies them to that view one by one, and feeds the tracker.
        """
        if not await self._is_in_journal(start, end):
            raise Gone(f"the journal no longer has the record {start.sequence} that the history has reached")
        quad_count = self.store.dataset.deleted_quad_tracker.current_quad_count
        if start.sequence == end.sequence:
            self._check_for_initial_load(start, quad_count)
            return
        log.info("history %s is catching up with %d records", self.definition.name, end.sequence - start.sequence)
        read_records = partial(self.source.read_records, start.sequence + 1, end.sequence, start.time_ms)
        with (
            translate_sqlite_errors(StoreError, "a temporary file"),
            contextlib.closing(PastView(self.store)) as view,
        ):
            async with contextlib.aclosing(read_records()) as records:
                async for record in records:
                    delta = record.to_quad_delta()
                    quad_count += len(delta.deleted) - len(delta.inserted)
                    view.apply(self.tracker.select_relevant_quads(delta).inverse())
            self._check_for_initial_load(start, quad_count)
            try:
                async with contextlib.aclosing(read_records()) as records:
                    await self._record_points(records, view, end)
            finally:
                self.tracker.reset()

    async def _is_in_journal(self, start: Position, end: Position) -> bool:
        """Check that the journal has not lost the record at `start`, or used its number again."""
        if start.sequence > end.sequence:
            return False
        if not start.time_ms:
            return True
        if start.sequence == end.sequence and end.time_ms:
            return start.time_ms == end.time_ms
        try:
            records = self.source.read_records(start.sequence, start.sequence, start.time_ms)
            return [record.time_ms async for record in records] == [start.time_ms]
        except Gone:  # the journal has deleted the record for its age, which is no sign of a loss
            return True

    def _check_for_initial_load(self, start: Position, quad_count: int) -> None:
        """Have the file reconciled if an offline load has filled the empty dataset, which leaves no record."""
        if not start.sequence and quad_count and self.file.count_key_columns() is None:
            self.file.require_reconciliation(self.definition.graphs)

    async def _record_points(self, records: AsyncGenerator[JournalRecord, None], view: PastView, end: Position) -> None:
        changes: list[Change] = []
        size = 0
        async for record in records:
            if (change := self._compute_change(record, view, end)) is not None:
                changes.append(change)
                size += estimate_bytes(change)
            if size >= BATCH_BYTES or record.sequence_number == end.sequence:
                self.file.append(changes, Position(record.sequence_number, record.time_ms))
                changes = []
                size = 0

    def _compute_change(self, record: JournalRecord, view: PastView, end: Position) -> Change | None:
        if (edit := Edit.decode(record.history_edit)) is not None:
            return Change(record.time_ms, edit=edit) if edit.history == self.definition.name else None
        delta = record.to_quad_delta()
        view.apply(self.tracker.select_relevant_quads(delta))
        change = self.tracker.compute_change(delta, view, record.time_ms)
        if change is not None and change.needs_reconciliation:  # the query can be evaluated only on the last state
            change.missing_period = Period.between_records(record.time_ms, max(record.time_ms, end.time_ms))
        return change

    # --- reconciling --------------------------------------------------------------------------------------------

    def _reconcile(self, time_ms: int, missing_period: Period | None, end: Position, *, replaces_points: bool) -> None:
        # The present values must be the newest, even if the journal has lost its last records.
        time_ms = max(time_ms, self.file.last_stamp_ms)
        if missing_period is not None and self.definition.time_index is None:  # it ends with the present values
            missing_period = missing_period._replace(end_us=min(missing_period.end_us or 0, time_ms * 1000))
        present_rows = self.tracker.scan_present_rows(self.store, replaces_points=replaces_points)
        self.file.append([Change(time_ms, missing_period=missing_period, present_rows=present_rows)], end)
