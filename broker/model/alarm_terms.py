"""The names under which alarms are stored. They are part of the format of the dataset."""

from __future__ import annotations

from typing import NamedTuple

from pyoxigraph import DefaultGraph, NamedNode

from .derived_graphs import SourceGraph
from .views import QuadMatcher

NAMESPACE = "urn:triplewire:"
ACKNOWLEDGE_UPDATE_NAME = "acknowledge_alarm"
LATE_ALARM_START = "late-"  # of the last part of an alarm's IRI

ALARM = NamedNode(f"{NAMESPACE}Alarm")
RULE = NamedNode(f"{NAMESPACE}rule")
ABOUT = NamedNode(f"{NAMESPACE}about")
SINCE = NamedNode(f"{NAMESPACE}since")
RAISED_AT = NamedNode(f"{NAMESPACE}raisedAt")
VALUE = NamedNode(f"{NAMESPACE}value")
UNIT = NamedNode(f"{NAMESPACE}unit")
SEEN_AT = NamedNode(f"{NAMESPACE}seenAt")
SEEN_BY = NamedNode(f"{NAMESPACE}seenBy")
CLEARED_AT = NamedNode(f"{NAMESPACE}clearedAt")
ENDED_AT = NamedNode(f"{NAMESPACE}endedAt")
LATE = NamedNode(f"{NAMESPACE}late")
MISSING_SINCE = NamedNode(f"{NAMESPACE}missingSince")
SEEN_BEFORE_MISSING = NamedNode(f"{NAMESPACE}seenBeforeMissing")
SEEN_WHILE_MISSING = NamedNode(f"{NAMESPACE}seenWhileMissing")
OPEN_ALARM = NamedNode(f"{NAMESPACE}openAlarm")
# Links a rule to the graph of its alarms. The triple is stored in that same graph, so a copy of the graph can be
# recognized: there, the triple names a different graph.
STORED_IN = NamedNode(f"{NAMESPACE}storedIn")

_RULE_PREFIX = f"{NAMESPACE}alarms:"
_DEFAULT_GRAPH_IRI = NamedNode(f"{NAMESPACE}defaultGraph")


class RuleTerms(NamedTuple):
    """The IRIs of one rule. Each rule has its own properties, so that its writes affect no other rule's queries.

    Attributes:
        rule: The rule itself.
        alarm_prefix: The start of the IRIs of the rule's alarms.
        open_for: The property from an open alarm to its key.
        pending_for: The property from a pending alarm to its key.
        pending_since, pending_value, pending_unit: These describe the row that has made an alarm pending.
        noticed_at: The time at which the broker saw that row.
        pending_row: The ID of a row that keeps an alarm pending, if its key can have several.
        late_for, late_from, late_until: The key and the period of late readings that have yet to be judged.
    """

    rule: NamedNode
    alarm_prefix: str
    open_for: NamedNode
    pending_for: NamedNode
    pending_since: NamedNode
    pending_value: NamedNode
    pending_unit: NamedNode
    noticed_at: NamedNode
    pending_row: NamedNode
    late_for: NamedNode
    late_from: NamedNode
    late_until: NamedNode

    @classmethod
    def from_name(cls, name: str) -> RuleTerms:
        """Return the IRIs of the section `[alarms.NAME]`."""
        iri = f"{_RULE_PREFIX}{name}"
        return cls(
            rule=NamedNode(iri),
            alarm_prefix=f"{iri}:",
            open_for=NamedNode(f"{iri}#openFor"),
            pending_for=NamedNode(f"{iri}#pendingFor"),
            pending_since=NamedNode(f"{iri}#pendingSince"),
            pending_value=NamedNode(f"{iri}#pendingValue"),
            pending_unit=NamedNode(f"{iri}#pendingUnit"),
            noticed_at=NamedNode(f"{iri}#noticedAt"),
            pending_row=NamedNode(f"{iri}#pendingRow"),
            late_for=NamedNode(f"{iri}#lateFor"),
            late_from=NamedNode(f"{iri}#lateFrom"),
            late_until=NamedNode(f"{iri}#lateUntil"),
        )


def is_late_alarm(iri: str) -> bool:
    """Check whether the IRI of an alarm says that it was raised from late readings."""
    return iri.rpartition(":")[2].startswith(LATE_ALARM_START)


def is_key_property(predicate: NamedNode) -> bool:
    """Check whether a predicate is the `open_for` or the `pending_for` of some rule."""
    return predicate.value.startswith(_RULE_PREFIX) and predicate.value.endswith(("#openFor", "#pendingFor"))


def get_graph_iri(graph: SourceGraph) -> NamedNode:
    """Return the IRI that stands for a graph as the object of `STORED_IN`."""
    return graph if isinstance(graph, NamedNode) else _DEFAULT_GRAPH_IRI


def list_stored_rules(match_quads: QuadMatcher) -> list[tuple[str, SourceGraph]]:
    """Return the name of each rule that has stored an alarm, together with the graph of that alarm."""
    rules: list[tuple[str, SourceGraph]] = []
    for quad in match_quads(None, STORED_IN, None, None):
        rule, graph = quad.subject, quad.graph_name
        if not isinstance(rule, NamedNode) or not rule.value.startswith(_RULE_PREFIX) or "#" in rule.value:
            continue
        if isinstance(graph, NamedNode | DefaultGraph) and quad.object == get_graph_iri(graph):
            rules.append((rule.value.removeprefix(_RULE_PREFIX), graph))
    return rules
