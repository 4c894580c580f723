"""Keeping the states whose inferred triples were out of date from becoming points.

Theory of operation. A history that catches up computes the changed rows of every record, also of those that were
written without its rules (`broker/journal/record_kinds.py`). A *span* is a series of such records, together with the
recomputation that ends it. There are three kinds:

- **Loads** into the stopped broker, if the recomputation changes a predicate that the query reads.
- **A run without the rules**, if removing or restoring the inferred triples changes the history's rows. Otherwise the
  history does not depend on the rules, and gets a point for each update as usual.
- **Everything before** a recomputation of predicates that a *new query* reads, because that query is for the new rules.

In a history without `time`, a span becomes one change at its last record. In a history with `time`, the points are
independent of each other, so only those that the recomputation takes back are left out. Where the change is unknown,
because the query is new or the dataflow has failed at the recomputation, the reconciliation takes its place.

The rows that the rules would have given between the updates of a span are unknown, so their period is missing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import groupby

from triplewire.broker.history.points import KeyedPoint, Period, Position
from triplewire.broker.journal.record_kinds import RecordKind

from .change import Change, sort_by_value


@dataclass(slots=True)
class _Opening:
    """The record at which a span would begin, and what is known about the records since."""

    sequence: int
    first_update_ms: int | None = None
    has_lost_rows: bool = False
    has_relevant_recomputation: bool = False


@dataclass(frozen=True, slots=True)
class _Span:
    first_sequence: int
    end: Position
    missing_period: Period | None
    withdrawn_points: frozenset[KeyedPoint] | None  # of the rows that the recomputation removes, if those are known
    is_left_to_reconciliation: bool


@dataclass(frozen=True, slots=True)
class _Record:
    kind: RecordKind
    position: Position
    is_relevant: bool = False
    changes_rows: bool = False
    removed_points: frozenset[KeyedPoint] | None = None


class OutdatedSpans:
    """The spans among the records of one backlog.

    Attributes:
        has_new_query: Whether the records were written before the history had its query.
        was_closed: Whether the history was off when the first record was written, so that the rules may have been too.
    """

    def __init__(self) -> None:
        self.has_new_query = self.was_closed = False
        self._past_records: list[_Record] = []
        self._live_records: list[_Record] = []

    def add_record(self, kind: RecordKind, position: Position, *, is_live: bool, is_recorded: bool) -> None:
        """Note the next replayed record, or the next one that `is_live`. Each of the two may come from its own thread.

        An update `is_recorded` if the file is complete without it, as when it has the points of an earlier query.
        """
        if kind is RecordKind.HISTORY_EDIT or (kind is RecordKind.UPDATE and is_recorded):
            return
        records = self._live_records if is_live else self._past_records
        if not records or records[-1].kind is not kind:  # the first of several stands for all
            records.append(_Record(kind, position))

    def add_recomputation(
        self, kind: RecordKind, position: Position, change: Change | None, *, is_live: bool, is_relevant: bool
    ) -> None:
        """Like `add_record`. A recomputation `is_relevant` if it changes any predicate that the query reads."""
        records = self._live_records if is_live else self._past_records
        removed_points: frozenset[KeyedPoint] | None = frozenset()
        if change is not None:
            removed_points = None if change.needs_reconciliation else frozenset(change.removed_points)
        records.append(_Record(kind, position, is_relevant, change is not None, removed_points))

    def forget_live_records(self) -> None:
        """Consider only the replayed records, because the backlog ends with those."""
        self._live_records = []

    @property
    def may_grow(self) -> bool:
        """Whether a recomputation could turn some of the records so far into a span."""
        kinds = [record.kind for record in self._past_records + self._live_records]
        if not kinds:
            return False
        return self.was_closed or kinds[-1] is RecordKind.LOAD or RecordKind.END_OF_INFERENCE in kinds

    @property
    def omits_changes(self) -> bool:
        """Whether the changes that `apply` yields rely on a reconciliation."""
        return any(span.is_left_to_reconciliation for span in self._find_spans())

    def apply(self, changes: Iterable[Change], *, has_time: bool) -> Iterator[Change]:
        """Yield the changes that the file is to get in place of those of the records."""
        spans = self._find_spans()

        def find_span(change: Change) -> _Span | None:
            sequence = change.position.sequence
            return next((span for span in spans if span.first_sequence <= sequence <= span.end.sequence), None)

        for span, group in groupby(changes, find_span):
            if span is None:
                yield from group
            elif has_time:
                yield from _omit_withdrawn_points(group, span)
            else:
                yield from _combine(group, span)

    def _find_spans(self) -> list[_Span]:
        spans: list[_Span] = []
        beginning = _Opening(0)
        loads: _Opening | None = None  # the records since the last update, if those were written without the rules
        run: _Opening | None = None  # from the removal of the inferred triples on
        closed_period = _Opening(0) if self.was_closed else None  # since the last recomputation
        for record in self._past_records + self._live_records:
            kind, (sequence, time_ms) = record.kind, record.position
            if kind is RecordKind.UPDATE:
                loads = None
                for opening in filter(None, (beginning, run, closed_period)):
                    opening.first_update_ms = opening.first_update_ms or time_ms
                continue
            loads = loads or _Opening(sequence)
            if kind is RecordKind.LOAD:
                continue
            if run is None and kind is RecordKind.FIRST_INFERENCE:
                run = closed_period
            loads.has_relevant_recomputation |= record.is_relevant
            start = loads
            if self.has_new_query and record.is_relevant:
                start = beginning
            elif run is not None and (run.has_lost_rows or record.changes_rows):
                start = run
            if start is not loads or loads.has_relevant_recomputation:
                spans = [span for span in spans if span.first_sequence < start.sequence]
                spans.append(_create_span(start, record, is_for_new_query=start is beginning))
            closed_period = closed_period and _Opening(loads.sequence, has_lost_rows=record.changes_rows)
            if kind is RecordKind.END_OF_INFERENCE:
                run = run or _Opening(loads.sequence)
                run.has_lost_rows |= record.changes_rows
            else:
                loads = run = None
        return spans


def _create_span(start: _Opening, recomputation: _Record, *, is_for_new_query: bool) -> _Span:
    end = recomputation.position
    period = None if start.first_update_ms is None else Period.between_records(start.first_update_ms, end.time_ms)
    is_left_to_reconciliation = is_for_new_query or recomputation.removed_points is None
    return _Span(start.sequence, end, period, recomputation.removed_points, is_left_to_reconciliation)


def _omit_withdrawn_points(changes: Iterable[Change], span: _Span) -> Iterator[Change]:
    period = span.missing_period
    for change in changes:
        if period is not None:  # first, because a kill can end the catching up within the span
            yield Change(change.time_ms, missing_period=period, position=change.position)
            period = None
        if change.position == span.end:
            yield change
        elif span.withdrawn_points is None:
            yield replace(change, points=[])
        else:
            yield replace(change, points=[point for point in change.points if point not in span.withdrawn_points])


def _combine(changes: Iterable[Change], span: _Span) -> Iterator[Change]:
    combined = Change(span.end.time_ms, missing_period=span.missing_period, position=span.end)
    row_counts: Counter[KeyedPoint] = Counter()
    for change in changes:
        if change.edit is not None or change.needs_reconciliation:
            yield change
        elif not span.is_left_to_reconciliation:
            row_counts.update(change.points)
            row_counts.subtract(change.removed_points)
    combined.points = sort_by_value(list((+row_counts).elements()))
    combined.removed_points = sort_by_value(list((-row_counts).elements()))
    yield combined
