"""Preparing a history for a new definition while the dataset keeps changing.

Theory of operation. The slow work runs in a thread, on the dataset as it was at a known record. The core thread only
adds what happens after that record:

1. Between two writes, the preparation is created. From then on, the core passes each record through the new
   definition's dataflow, and the changes wait in a spool.
2. A thread replays the earlier records that the file lacks (`catch_up.py`).
3. If the file must be reconciled, a reader process evaluates the whole query on a snapshot (`row_scan.py`).
4. Between two writes, the history is switched. All that has been collected enters the history's queue as one `Backlog`,
   which brings the scanned rows up to that moment.

An open history keeps recording with its earlier definition until step 4. So each record meets exactly one definition,
and a refused reload leaves no trace. Where nothing would have to be undone, as in a new file, the thread writes its
results before step 4, so that they do not hold up the queue.

If the same settings change the inferred triples, step 4 follows the record of that change, and nothing that the record
can affect is written early. So the new query meets only the new rules, and the old query only the old ones.

A switch at another broker's record (`peers.py`) lies in the past when step 3 runs. So instead of step 4, `finish_at`
takes the scanned rows back to that record.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from functools import partial
from itertools import chain

from triplewire.broker.errors import BrokerError, Overloaded
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.edit.edits import Edit
from triplewire.broker.history.points import Position
from triplewire.broker.history.record.backlog import Backlog, LiveRecord
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.record.tracker import PointTracker
from triplewire.broker.history.record.views import LaterWrites, PresentView
from triplewire.broker.history.storage.spool import Spool
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import QuadDelta, Row
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.evaluator import PointInTimeDatasetView

from .catch_up import CatchUp, RecordSource
from .row_scan import scan_snapshot

log = logging.getLogger("triplewire.broker.history")


class Preparation:
    """The work for one history. Create it on the core thread. Its steps run one after another.

    A file that `is_open` belongs to a history, which gets all records anyway, but under the earlier definition.

    Attributes:
        tracker: The dataflow that follows the dataset, and that the history takes over.
        backlog: What the file is to get.
    """

    def __init__(
        self,
        definition: HistoryDefinition,
        file: HistoryFile,
        store: EmbeddedStore,
        source: RecordSource,
        *,
        is_open: bool,
    ) -> None:
        self.definition = definition
        self.file = file
        self.tracker = PointTracker(definition)
        self._store = store
        self._source = source
        self._position = Position(store.dataset.last_sequence_number, source.last_record_time_ms)
        self.backlog = self._create_backlog()
        self._later_writes = LaterWrites()
        self._catch_up = CatchUp(self.backlog, file, store, source, self._later_writes)
        self._live_records: Spool[LiveRecord] = Spool()
        self._snapshot: PointInTimeDatasetView | None = None
        self._failure = ""
        self._is_following = True
        self._is_open = is_open
        self._is_new = file.position is None
        self._switch_time_ms = 0

    def _create_backlog(self) -> Backlog:
        return Backlog(self.definition, self._position, self._source.find_present_ms(self._position))

    def _advance_backlog(self) -> None:
        """Let the backlog end with the latest record. The dataset must not change during the call."""
        self.raise_if_failed()
        self.backlog.end = self._position
        self.backlog.end_time_ms = self._source.find_present_ms(self._position)
        if (period := self.backlog.missing_period) is not None:  # it lasts until the reconciliation
            end_us = max(period.end_us or 0, (self._position.time_ms + 1) * 1000)
            self.backlog.missing_period = period._replace(end_us=end_us)

    def raise_if_failed(self) -> None:
        """Raise `Overloaded` if the preparation has missed a change of the dataset."""
        if self._failure:
            raise Overloaded(f"history.{self.definition.name} could not be prepared, so try again: {self._failure}")

    # --- on the core thread -------------------------------------------------------------------------------------

    def follow_record(self, delta: QuadDelta, origin: str, position: Position) -> None:
        """Take a record that has just been applied to the dataset. This never raises."""
        if self._failure or not self._is_following:
            return
        self._position = position
        try:
            relevant_delta = self.tracker.select_relevant_quads(delta)
            self._later_writes.add(relevant_delta)
            if (edit := Edit.decode(origin)) is not None:
                if edit.history == self.definition.name:
                    self._live_records.add(LiveRecord(Change(position.time_ms, edit=edit, position=position), []))
                return
            change, rows = self.tracker.follow_delta(delta, PresentView(self._store), position.time_ms)
            if change is not None:
                change.position = position
                removed_points = [] if rows is None else self.tracker.convert_removed_rows(rows)
                self._live_records.add(LiveRecord(change, removed_points))
            kind, spans = RecordKind.from_origin(origin), self.backlog.spans
            if kind.is_recomputation:
                spans.add_recomputation(kind, position, change, is_live=True, is_relevant=bool(relevant_delta))
            else:  # an open history records an update with its earlier definition, and a new one begins after it
                spans.add_record(kind, position, is_live=True, is_recorded=self._is_open or self._is_new)
        except Exception as error:  # noqa: BLE001 - the update is written, and must not appear to have failed
            self.fail(f"the changed rows of an update are unknown: {error}")

    def fail(self, reason: str) -> None:
        """Give up, because the dataset has changed in a way that the preparation cannot follow."""
        if self._is_following:
            self._failure = reason

    def stop_following(self) -> None:
        """Take no further record, so that a thread can call `finish_at`."""
        self._is_following = False

    def give_up(self) -> None:
        """Let a queued backlog do no more than mark the file for a reconciliation."""
        self.backlog.is_incomplete = True
        self.backlog.is_decided.set()

    def take_snapshot(self, check_canceled: Callable[[], None]) -> None:
        """Reserve a reader process for `scan_rows`, which otherwise holds the store's lock."""
        with self._store.store_lock:
            self._advance_backlog()
            self._snapshot = self._store.take_snapshot(check_canceled)

    def switch_at(self, position: Position) -> None:
        """Give the present rows the time of a `Redefinition`, as the other brokers do."""
        self._switch_time_ms = position.time_ms

    def include_inference(self, *, is_redefined: bool) -> None:
        """Make sure that `finish` succeeds, after the record of a recomputation that cannot be taken back."""
        if is_redefined:
            self.switch_at(self._position)
        if not self._failure:
            return
        # The record has changed too many rows for the dataflow.
        self._failure = ""
        self.tracker.reset()
        unknown_change = Change(self._position.time_ms, needs_reconciliation=True, position=self._position)
        self._live_records.add(LiveRecord(unknown_change, []))
        self.backlog.spans.add_recomputation(
            RecordKind.INFERENCE, self._position, unknown_change, is_live=True, is_relevant=True
        )
        try:
            self.scan_rows(lambda: None)
        except BrokerError as error:
            self.leave_to_next_start(error)

    def leave_to_next_start(self, error: BrokerError) -> None:
        """Make sure that `finish` succeeds, with a backlog that only marks the file for a reconciliation."""
        self._failure = ""
        self.tracker.error = f"the rows of its new query are unknown: {error}"
        self.backlog.is_incomplete = True

    def finish(self) -> Backlog:
        """Return all that the file lacks up to the latest record. Raise `Overloaded` if that is unknown."""
        self._advance_backlog()
        self.backlog.end_time_ms = self._switch_time_ms or self.backlog.end_time_ms
        self.backlog.live_records = self._live_records
        self.tracker.add_counts(self._catch_up.tracker)
        return self.backlog

    # --- in a thread --------------------------------------------------------------------------------------------

    def replay_records(self, check_canceled: Callable[[], None]) -> bool:
        """Compute the changes of the earlier records, and return whether the file must also be reconciled."""
        with contextlib.closing(self._later_writes):
            return self._catch_up.run(check_canceled, is_open=self._is_open)

    def limit_replay(self, last_sequence: int) -> None:
        """Let `replay_records` leave out the changes after a record that is to be passed to `finish_at`."""
        self._catch_up.last_needed_sequence = last_sequence

    def finish_at(self, position: Position) -> None:
        """Let the backlog end with an earlier record. Raise `Overloaded` if the rows at that record are unknown."""
        self.raise_if_failed()
        backlog = self.backlog
        if backlog.has_gap:  # the file continues with the present values
            return
        backlog.end = position
        backlog.spans.forget_live_records()
        backlog.end_time_ms = position.time_ms or backlog.end_time_ms
        if (rows := backlog.present_rows) is None:
            return
        scanned_sequence = rows.sequence
        # A row may have come and gone since. All removed rows return first, so that each added one can be found.
        for is_first_pass in (True, False):
            for change, removed_points in chain(self._catch_up.surplus_records, self._live_records):
                if change.position.sequence <= scanned_sequence:
                    added, removed = (removed_points, []) if is_first_pass else ([], change.points)
                    rows.apply_record(position.sequence, added, removed)
        rows.sequence = position.sequence

    def scan_rows(self, check_canceled: Callable[[], None]) -> None:
        """Evaluate the whole query, for the reconciliation."""

        def scan(take_rows: Callable[[list[Row]], object]) -> None:
            take_unless_canceled = partial(_call_unless_canceled, check_canceled, take_rows)
            if self._snapshot is not None:
                scan_snapshot(self._snapshot, self.definition.query, take_unless_canceled)
                return
            with self._store.store_lock:
                self._advance_backlog()
                self._store.queries.scan_query(self.definition.query, take_unless_canceled)

        log.info("history %s: evaluating its query for the present values", self.definition.name)
        rows = self._catch_up.tracker.scan_present_rows(scan, replaces_points=self._catch_up.replaces_points)
        rows.sequence = self.backlog.end.sequence
        self.backlog.present_rows = rows
        self.release_snapshot()

    def write_early(self, check_canceled: Callable[[], None]) -> None:
        """Write the results so far into the file, which no history may have open."""
        self.raise_if_failed()
        self.backlog.write_to(self.file, check_canceled)
        self.backlog = self._create_backlog()

    def start_new_file(self) -> None:
        """Give a new file its position without any points, in place of `write_early`."""
        backlog = self.backlog
        self.file.append([Change(backlog.end_time_ms, missing_period=backlog.missing_period)], backlog.end)
        backlog.missing_period = None

    def release_snapshot(self) -> None:
        """Give back the reader process, if there is one."""
        if self._snapshot is not None:
            self._snapshot.close()
            self._snapshot = None


def _call_unless_canceled(
    check_canceled: Callable[[], None], take_rows: Callable[[list[Row]], object], rows: list[Row]
) -> None:
    check_canceled()
    take_rows(rows)
