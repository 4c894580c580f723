"""The step from a record's delta to a history's points."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from pyoxigraph import Triple

from triplewire.broker.errors import BrokerError, StoreError
from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.history.points import MAX_TIME_US, MIN_TIME_US, KeyedPoint, Period, encode_value, read_time
from triplewire.broker.history.storage.present_rows import PresentRows
from triplewire.broker.model import BindingsDelta, DatasetView, QuadDelta, Row
from triplewire.broker.runtime.sqlite import translate_sqlite_errors
from triplewire.spu.dataflow.network import Network
from triplewire.spu.dataflow.unit import DataflowSpu

from .change import Change, sort_by_value
from .skipped_rows import SkippedRowMonitor
from .views import PatchedView

log = logging.getLogger("triplewire.broker.history")


class PointTracker:
    """A dataflow for one history's query. It must see every delta of the dataset, in order.

    Attributes:
        skipped_row_count: The number of added rows that could not become a point, as for an unbound key.
        skipped_rows: The share of such rows among the recent ones.
        failure_count: The number of records whose changed rows could not be computed.
        error: The reason for the last such failure. `scan_present_rows` resets it to an empty string.
    """

    def __init__(self, definition: HistoryDefinition) -> None:
        self._definition = definition
        self.skipped_row_count = self.failure_count = 0
        self.skipped_rows = SkippedRowMonitor(definition)
        self.error = ""
        self.reset()

    def reset(self) -> None:
        """Forget what the dataflow has cached, so that it can continue with any state of the dataset."""
        definition = self._definition
        self._network = Network(definition.limits)
        self._spu = DataflowSpu(definition.plan, self._network, definition.analyze_query)
        self._spu.add_template_instance(definition.instance)

    def select_relevant_quads(self, delta: QuadDelta) -> QuadDelta:
        """Return the part of a delta whose predicates the query reads."""
        predicates = {pattern.mask.predicate for pattern in self._spu.watched_patterns or ()}
        if None in predicates:
            return delta
        part = delta.narrow(predicates.__contains__)
        inserted = {quad for quad in part.inserted if quad.predicate in predicates}
        return QuadDelta(inserted, {quad for quad in part.deleted if quad.predicate in predicates})

    def compute_change(self, delta: QuadDelta, dataset: DatasetView, time_ms: int) -> Change | None:
        """Return the change for a delta that has already been applied to `dataset`, or None if no row has changed.

        The update cannot be refused any more. So if the dataflow fails, as at a limit, this method does not raise, but
        returns a change with `needs_reconciliation`.
        """
        try:
            change, _ = self.follow_delta(delta, dataset, time_ms)
        except Exception as error:  # the update is written, and must not appear to have failed
            self.error = f"the changed rows of an update are unknown: {error}"
            self.failure_count += 1
            bug = None if isinstance(error, BrokerError) else error
            log.warning("history %s: %s", self._definition.name, self.error, exc_info=bug)
            self.reset()
            return Change(time_ms, missing_period=Period.between_records(time_ms, time_ms), needs_reconciliation=True)
        return change if change is not None and change.has_points else None

    def follow_delta(
        self, delta: QuadDelta, dataset: DatasetView, time_ms: int
    ) -> tuple[Change | None, BindingsDelta | None]:
        """Return the change for an applied delta, and its changed rows. Raise `BrokerError` at a dataflow's limit."""
        self.skipped_rows.update_count += 1
        displaced_rows = self._find_displaced_rows(delta, dataset) if delta.displaced else ()
        rows = self._find_changed_rows(delta, dataset)
        change = None if rows is None else self._build_change(rows, delta, time_ms)
        if displaced_rows:
            change = change or Change(time_ms, is_append_only=delta.is_append_only)
            change.displaced_points = self._convert_displaced_rows(displaced_rows, rows)
        return change, rows

    def _find_displaced_rows(self, delta: QuadDelta, dataset: DatasetView) -> list[BindingsDelta]:
        """Apply and revert each displaced reading in the dataflow, which has not seen `delta` itself yet."""
        if self._definition.time_index is None:  # such a history has only the values that the dataset has had
            return []
        earlier_dataset = PatchedView(dataset, self.select_relevant_quads(delta).inverse())
        changed_rows = []
        for reading in filter(None, map(self.select_relevant_quads, delta.displaced)):
            if (rows := self._find_changed_rows(reading, PatchedView(earlier_dataset, reading))) is not None:
                changed_rows.append(rows)
            self._find_changed_rows(reading.inverse(), earlier_dataset)
        return changed_rows

    def _convert_displaced_rows(
        self, displaced_rows: Iterable[BindingsDelta], rows: BindingsDelta | None
    ) -> list[KeyedPoint]:
        """Return the points of displaced readings, except for a key and a time whose row stays in the dataset."""
        removed = set() if rows is None else {point[:2] for point in self.convert_removed_rows(rows)}
        points = []
        for reading in displaced_rows:
            remaining = {point[:2] for point in self.convert_removed_rows(reading)} - removed
            points += [point for point in self.convert_rows(reading.added.elements()) if point[:2] not in remaining]
        return points

    def _build_change(self, rows: BindingsDelta, delta: QuadDelta, time_ms: int) -> Change:
        change = Change(time_ms, self.convert_rows(rows.added.elements()), is_append_only=delta.is_append_only)
        # A point outlives its observation. Only an update that removes a value and leaves its time corrects the point.
        if rows.removed and (
            self._definition.time_index is None or all(read_time(quad.object) is None for quad in delta.deleted)
        ):
            change.removed_points = self.convert_removed_rows(rows)
        return change

    def convert_removed_rows(self, rows: BindingsDelta) -> list[KeyedPoint]:
        """Return the points that the removed rows had."""
        return sort_by_value([*filter(None, map(self._convert_row, rows.removed.elements()))])

    def add_counts(self, other: PointTracker) -> None:
        """Include the counters of a tracker that has worked for the same history."""
        self.skipped_row_count += other.skipped_row_count
        self.failure_count += other.failure_count

    def scan_present_rows(
        self, scan: Callable[[Callable[[list[Row]], object]], None], *, replaces_points: bool
    ) -> PresentRows:
        """Collect the rows that `scan` passes to its argument, for a reconciliation. Raise `BrokerError` on failure."""
        with translate_sqlite_errors(StoreError, "a temporary file"):
            present_rows = PresentRows(self._definition.fingerprint, replaces_points=replaces_points)
            scan(lambda rows: present_rows.add(self.convert_rows(rows)))
        self.error = ""
        return present_rows

    def _find_changed_rows(self, delta: QuadDelta, dataset: DatasetView) -> BindingsDelta | None:
        """Return the rows that a delta has changed, or None. Raise `BrokerError` at a limit of the dataflow."""
        network = self._network
        if self._spu.is_collecting_writes:
            # The query's paths are searched for the first write that needs them, so that a start need not wait.
            if not (relevant := self.select_relevant_quads(delta)):
                return None
            self._spu.start_without_results(self._definition.instance, PatchedView(dataset, relevant.inverse()))
        try:
            network.begin_write(delta, dataset)
            if not network.changed_tables:
                return None
            changes = self._spu.after_write(delta, dataset)
        finally:
            network.end_write()
        for error in self._spu.take_abandoned_instances().values():
            raise error
        return changes.get(self._definition.instance)

    def convert_rows(self, rows: Iterable[Row]) -> list[KeyedPoint]:
        """Return the points of added rows, and count the rows that have none."""
        rows = list(rows)
        converted = list(map(self._convert_row, rows))
        if skipped_count := converted.count(None):
            self.skipped_row_count += skipped_count
            self.skipped_rows.record_skipped(len(rows), skipped_count, rows[converted.index(None)])
        else:
            self.skipped_rows.share.record(len(rows), 0)
        return sort_by_value([*filter(None, converted)])

    def _convert_row(self, row: Row) -> KeyedPoint | None:
        time_index = self._definition.time_index
        key, value = self._encode_key(row), row[self._definition.value_index]
        time_us = None if time_index is None else read_time(row[time_index])
        is_observation = time_us is not None and value is not None and MIN_TIME_US <= time_us < MAX_TIME_US
        if key is None or isinstance(value, Triple) or not (time_index is None or is_observation):
            return None
        return key, time_us, encode_value(value)

    def _encode_key(self, row: Row) -> str | None:
        texts = []
        for index in self._definition.key_indexes:
            term = row[index]
            if term is None or isinstance(term, Triple):
                return None
            texts.append(str(term))
        return "\t".join(texts)
