"""The step from a record's delta to a history's points."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from pyoxigraph import Triple

from triplewire.broker.errors import BrokerError
from triplewire.broker.model import BindingsDelta, DatasetView, QuadDelta, Row
from triplewire.spu.dataflow.network import Network
from triplewire.spu.dataflow.unit import DataflowSpu

from .definition import HistoryDefinition
from .points import MAX_TIME_US, MIN_TIME_US, Change, Period, Value, encode_value, read_time

log = logging.getLogger("triplewire.broker.history")


class PointTracker:
    """A dataflow for one history's query. It must see every delta of the dataset, in order.

    Attributes:
        skipped_row_count: The added rows that could not become a point.
        failure_count: The records whose changed rows could not be computed.
        error: Why that last failed, until another record has points.
    """

    def __init__(self, definition: HistoryDefinition) -> None:
        self._definition = definition
        self.skipped_row_count = self.failure_count = 0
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
        predicates = {pattern.predicate for pattern in self._spu.watched_patterns or ()}
        if None in predicates:
            return delta
        inserted = {quad for quad in delta.inserted if quad.predicate in predicates}
        return QuadDelta(inserted, {quad for quad in delta.deleted if quad.predicate in predicates})

    def compute_change(self, delta: QuadDelta, dataset: DatasetView, time_ms: int) -> Change | None:
        """Return the change for a delta that `dataset` already has, or None if no row has changed.

        The delta cannot be refused any more. So if the rows exceed a limit, the change reports them as missing.
        """
        try:
            rows = self._find_changed_rows(delta, dataset)
        except Exception as error:  # the update is written, and must not appear to have failed
            self.error = f"the points of an update are missing: {error}"
            self.failure_count += 1
            bug = None if isinstance(error, BrokerError) else error
            log.error("history %s: %s", self._definition.name, self.error, exc_info=bug)  # noqa: TRY400 - a traceback only for a bug
            self.reset()
            return Change(time_ms, missing_period=Period.between_records(time_ms, time_ms))
        if rows is None:
            return None
        self.error = ""
        if self._definition.time_index is None:
            return Change(time_ms, self.convert_rows(rows.added), self._count_rows_by_key(rows))
        return Change(time_ms, self.convert_rows(rows.added)) if rows.added else None

    def _find_changed_rows(self, delta: QuadDelta, dataset: DatasetView) -> BindingsDelta | None:
        network = self._network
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

    def convert_rows(self, rows: Iterable[Row]) -> list[tuple[str, int | None, Value]]:
        """Return the points of added rows, in an order that is the same on every broker."""
        value_index, time_index = self._definition.value_index, self._definition.time_index
        points = []
        for row in rows:
            key, value = self._encode_key(row), row[value_index]
            time_us = None if time_index is None else read_time(row[time_index])
            is_observation = time_us is not None and value is not None and MIN_TIME_US <= time_us < MAX_TIME_US
            if key is None or isinstance(value, Triple) or not (time_index is None or is_observation):
                self.skipped_row_count += 1
            else:
                points.append((key, time_us, encode_value(value)))
        if len(points) > 1:  # of two values for one key and time, the last one stays
            points.sort(key=lambda point: (point[2][0], point[2][1] or 0.0, point[2][2] or ""))
        return points

    def _count_rows_by_key(self, rows: BindingsDelta) -> dict[str, int]:
        counts: dict[str, int] = {}
        value_index = self._definition.value_index
        for bag, sign in ((rows.added, 1), (rows.removed, -1)):
            for row, count in bag.items():
                if (key := self._encode_key(row)) is not None and not isinstance(row[value_index], Triple):
                    counts[key] = counts.get(key, 0) + sign * count
        return {key: count for key, count in counts.items() if count}

    def _encode_key(self, row: Row) -> str | None:
        texts = []
        for index in self._definition.key_indexes:
            term = row[index]
            if term is None or isinstance(term, Triple):
                return None
            texts.append(str(term))
        return "\t".join(texts)
