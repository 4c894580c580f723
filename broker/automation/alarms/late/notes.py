"""The notes and the stored alarms of a rule with the setting `late`."""

from __future__ import annotations

import uuid
from datetime import UTC, datetime
from typing import Any, NamedTuple

from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.automation.alarms.shape import SingleReading
from triplewire.broker.model import QuadMatcher, alarm_terms
from triplewire.broker.model.alarm_terms import RuleTerms, get_graph_iri
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.readings.lateness import Slot, read_time
from triplewire.broker.values.namespaces import XSD

_NO_END = datetime.max.replace(tzinfo=UTC)
_XSD_DATE_TIME = NamedNode(f"{XSD}dateTime")


class Period(NamedTuple):
    """Two times, both of which are included."""

    start: datetime
    end: datetime

    def overlaps(self, start: datetime, end: datetime) -> bool:
        """Check whether the period has a moment in common with another one."""
        return self.start <= end and start <= self.end


class Note(NamedTuple):
    """The note that late readings of a key have yet to be judged."""

    node: NamedNode
    period: Period


class StoredAlarm(NamedTuple):
    """An alarm, and the period that it covers. That period has no end while the alarm is pending or open."""

    node: NamedNode
    period: Period
    is_pending: bool


class LateNotes:
    """The reader and builder of one rule's notes in `graph`. A `match_quads` argument needs the store's lock."""

    def __init__(self, reading: SingleReading, terms: RuleTerms, graph: SourceGraph) -> None:
        self._reading = reading
        self._terms = terms
        self._graph = graph

    def find_keys(self, slot: Slot, match_quads: QuadMatcher) -> list[NamedNode] | None:
        """Return the keys whose reading has its time in a slot, or None if the rule does not read that property."""
        node, predicate, graph = slot
        if str(predicate) != self._reading.time.predicate:
            return None
        properties = {(str(quad.predicate), str(quad.object)) for quad in match_quads(node, None, None, graph)}
        if any(each.object.startswith("<") and each[1:] not in properties for each in self._reading.constants):
            return []
        keys = [node]
        if (link := self._reading.link) is not None:
            keys = [quad.subject for quad in match_quads(None, NamedNode(link.predicate[1:-1]), node, None)]
        return [key for key in keys if isinstance(key, NamedNode)] or None

    def build_note(self, key: NamedNode, period: Period) -> list[Quad]:
        """Return the quads of a new note."""
        terms = self._terms
        node = NamedNode(f"{terms.alarm_prefix}mark-{uuid.uuid4()}")
        return [
            Quad(node, terms.late_for, key, self._graph),
            Quad(node, terms.late_from, build_time_literal(period.start), self._graph),
            Quad(node, terms.late_until, build_time_literal(period.end), self._graph),
            Quad(terms.rule, alarm_terms.STORED_IN, get_graph_iri(self._graph), self._graph),
        ]

    def list_notes(self, match_quads: QuadMatcher, only_key: NamedNode | None = None) -> dict[NamedNode, list[Note]]:
        """Return the stored notes of each key, or of just one."""
        terms = self._terms
        notes: dict[NamedNode, list[Note]] = {}
        for node, _, key, _ in list(match_quads(None, terms.late_for, only_key, self._graph)):
            start = self._read_time(node, terms.late_from, match_quads)
            end = self._read_time(node, terms.late_until, match_quads)
            if start and end and isinstance(key, NamedNode) and self._is_own_node(node):
                notes.setdefault(key, []).append(Note(node, Period(start, end)))
        return notes

    def list_alarms(self, key: NamedNode, match_quads: QuadMatcher) -> list[StoredAlarm]:
        """Return the alarms that the rule has stored for a key, also a pending one, in the order of their starts."""
        terms = self._terms
        alarms = []
        for node in self._list_nodes(alarm_terms.ABOUT, key, match_quads):
            if since := self._read_time(node, alarm_terms.SINCE, match_quads):
                end = _NO_END
                if not any(match_quads(node, terms.open_for, None, self._graph)):
                    end = self._read_time(node, alarm_terms.ENDED_AT, match_quads) or since
                alarms.append(StoredAlarm(node, Period(since, end), is_pending=False))
        for node in self._list_nodes(terms.pending_for, key, match_quads):
            if since := self._read_time(node, terms.pending_since, match_quads):
                period = Period(since, _NO_END)
                alarms.append(StoredAlarm(node, period, is_pending=True))
        return sorted(alarms, key=lambda alarm: alarm.period)

    def list_uncleared_alarms(self, key: NamedNode, match_quads: QuadMatcher) -> list[NamedNode]:
        """Return the late alarms of a key that were stored, but not yet cleared."""
        return [
            alarm
            for alarm in self._list_nodes(alarm_terms.ABOUT, key, match_quads)
            if any(match_quads(alarm, alarm_terms.LATE, None, self._graph))
            and not any(match_quads(alarm, alarm_terms.CLEARED_AT, None, self._graph))
        ]

    def _list_nodes(self, property_: NamedNode, key: NamedNode, match_quads: QuadMatcher) -> list[Any]:
        nodes = [quad.subject for quad in match_quads(None, property_, key, self._graph)]
        return list(filter(self._is_own_node, nodes))

    def _is_own_node(self, node: object) -> bool:
        return isinstance(node, NamedNode) and node.value.startswith(self._terms.alarm_prefix)

    def _read_time(self, node: Any, property_: NamedNode, match_quads: QuadMatcher) -> datetime | None:
        times = [read_time(quad.object) for quad in match_quads(node, property_, None, self._graph)]
        return times[0] if times else None


def build_time_literal(time: datetime) -> Literal:
    """Return a time in the spelling of the store."""
    seconds, _, fraction = time.astimezone(UTC).replace(tzinfo=None).isoformat().partition(".")
    return Literal(f"{seconds}.{fraction}".rstrip("0").rstrip(".") + "Z", datatype=_XSD_DATE_TIME)
