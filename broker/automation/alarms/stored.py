"""The changes to stored alarms that follow from an edited or removed rule.

They are computed from the dataset and the present rules alone. So a start, a reload and a takeover need no earlier
settings, and a change that has failed is simply computed again.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.model import QuadMatcher
from triplewire.broker.model.alarm_terms import (
    CLEARED_AT,
    MISSING_SINCE,
    OPEN_ALARM,
    RULE,
    SEEN_BEFORE_MISSING,
    SEEN_WHILE_MISSING,
    STORED_IN,
    RuleTerms,
    get_graph_iri,
)
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.sparql.now import format_date_time
from triplewire.broker.values.namespaces import XSD

from .rule import AlarmRule


class QuadChanges(NamedTuple):
    """The quads to delete, and those to insert afterwards."""

    deleted: list[Quad]
    inserted: list[Quad]


class StoredAlarms:
    """A view of the alarms that the rule `name` has stored in a graph. It is valid while the store lock is held."""

    def __init__(self, name: str, graph: SourceGraph, match_quads: QuadMatcher) -> None:
        self._terms = RuleTerms.from_name(name)
        self._graph = graph
        self._match_quads = match_quads

    def count_open_alarms(self) -> int:
        """Return the number of alarms that have not cleared."""
        return len(self._list_alarms(self._terms.open_for))

    def count_pending_alarms(self) -> int:
        """Return the number of keys that meet the condition, but whose delay has not passed."""
        return len(self._list_alarms(self._terms.pending_for))

    def has_pending_alarm_without_witness(self, row_id_size: int) -> bool:
        """Check whether some pending alarm does not name its row by an ID with this number of nodes."""
        for alarm in self._list_alarms(self._terms.pending_for):
            witnesses = [quad.object for quad in self._match(alarm, self._terms.pending_row, None)]
            if not any(isinstance(each, Literal) and each.value.count(" ") == row_id_size for each in witnesses):
                return True
        return False

    def plan_removal(self, now_ns: int) -> QuadChanges:
        """Return the changes that clear the open alarms and delete the pending ones. Cleared alarms stay."""
        now = Literal(format_date_time(now_ns), datatype=NamedNode(f"{XSD}dateTime"))
        changes = QuadChanges(self._list_pending_quads() + self._list_note_quads(), [])
        for alarm in self._list_alarms(self._terms.open_for):
            for property_ in (self._terms.open_for, MISSING_SINCE, SEEN_BEFORE_MISSING, SEEN_WHILE_MISSING):
                changes.deleted.extend(self._match(alarm, property_, None))
            changes.deleted.extend(self._match(None, OPEN_ALARM, alarm))
            changes.inserted.append(Quad(alarm, CLEARED_AT, now, self._graph))
        return changes

    def plan_edit(self, rule: AlarmRule) -> QuadChanges:
        """Return the changes that move the alarms to the rule's graph, and delete the state that it has no use for."""
        changes = QuadChanges([] if rule.delay_ns else self._list_pending_quads(), [])
        if rule.late is None:
            changes.deleted.extend(self._list_note_quads())
        if rule.graph == self._graph:
            return changes
        moved_quads = self._list_pending_quads() if rule.delay_ns else []
        if rule.late is not None:
            moved_quads += self._list_note_quads()
        for alarm in self._list_alarms(RULE, self._terms.rule):
            moved_quads += self._match(alarm, None, None)
            moved_quads += self._match(None, OPEN_ALARM, alarm)
        changes.deleted.extend([*moved_quads, self._build_stored_in_quad(self._graph)])
        changes.inserted.extend(Quad(quad.subject, quad.predicate, quad.object, rule.graph) for quad in moved_quads)
        changes.inserted.append(self._build_stored_in_quad(rule.graph))
        return changes

    def _build_stored_in_quad(self, graph: SourceGraph) -> Quad:
        return Quad(self._terms.rule, STORED_IN, get_graph_iri(graph), graph)

    def _list_pending_quads(self) -> list[Quad]:
        alarms = self._list_alarms(self._terms.pending_for)
        return [quad for alarm in alarms for quad in self._match(alarm, None, None)]

    def _list_note_quads(self) -> list[Quad]:
        return [quad for note in self._list_alarms(self._terms.late_for) for quad in self._match(note, None, None)]

    def _list_alarms(self, property_: NamedNode, object_: NamedNode | None = None) -> list[NamedNode]:
        # A client that may only append could give any subject this property, to have that subject deleted.
        subjects = (quad.subject for quad in self._match(None, property_, object_))
        prefix = self._terms.alarm_prefix
        return [subject for subject in subjects if isinstance(subject, NamedNode) and subject.value.startswith(prefix)]

    def _match(self, subject: Any, property_: NamedNode | None, object_: Any) -> list[Quad]:
        return list(self._match_quads(subject, property_, object_, self._graph))
