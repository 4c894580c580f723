"""The quads that can affect an alarm rule, directly or through triggers, inference and validation."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from itertools import chain
from typing import NamedTuple

from pyoxigraph import NamedNode, Quad

from triplewire.broker.store.derivers import Derivers
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern, GraphSet

from .batches import can_match_report
from .trigger import Trigger
from .trigger_update import TriggerUpdate

_ALL_GRAPHS = GraphSet(None, includes_default_graph=True)
_ANY_QUAD = AnalyzedTriplePattern(None, None, None, _ALL_GRAPHS)


class _Writer(NamedTuple):
    """A trigger or a rule of inference. Anything but an IRI among its `written_predicates` stands for all."""

    written_predicates: Collection[object]
    patterns: Collection[AnalyzedTriplePattern]


class RuleReach:
    """An upper bound of what the update `rows` of one rule depends on.

    Attributes:
        is_indirect: Whether the rule also reads what a trigger or a rule of inference writes.
    """

    def __init__(self, rows: TriggerUpdate, triggers: Iterable[Trigger], derivers: Derivers) -> None:
        self.is_indirect = False
        self._patterns: dict[NamedNode | None, set[AnalyzedTriplePattern]] = {}  # by predicate
        self._has_validation = derivers.validator is not None
        self._add_patterns(_list_patterns(rows))
        writers = _list_writers(triggers, derivers)
        while writer := next((each for each in writers if any(map(self.can_match, each.written_predicates))), None):
            writers.remove(writer)
            self.is_indirect = True
            self._add_patterns(writer.patterns)

    def _add_patterns(self, patterns: Iterable[AnalyzedTriplePattern]) -> None:
        for pattern in patterns:
            predicate = pattern.predicate if isinstance(pattern.predicate, NamedNode) else None
            self._patterns.setdefault(predicate, set()).add(pattern)
            if self._has_validation and can_match_report(pattern):
                self._patterns.setdefault(None, set()).add(_ANY_QUAD)

    def can_match(self, predicate: object) -> bool:
        """Check whether a quad with this predicate can affect the rule. Anything but an IRI stands for all."""
        return not isinstance(predicate, NamedNode) or predicate in self._patterns or None in self._patterns

    def includes(self, quad: Quad) -> bool:
        """Check whether inserting or deleting a quad can affect the rule. Pass the inferred quads of a write too."""
        patterns = chain(self._patterns.get(quad.predicate, ()), self._patterns.get(None, ()))
        return any(pattern.match_quad(quad) is not None for pattern in patterns)


def _list_patterns(update: TriggerUpdate) -> Sequence[AnalyzedTriplePattern]:
    analysis = update.analysis
    return [_ANY_QUAD] if analysis.analysis_failure_reason else analysis.triple_patterns


def _list_writers(triggers: Iterable[Trigger], derivers: Derivers) -> list[_Writer]:
    writers = []
    has_variable_predicates = False
    for head, body in () if derivers.reasoner is None else derivers.reasoner.list_rule_predicates():
        patterns = [
            AnalyzedTriplePattern(None, each, None, _ALL_GRAPHS) for each in body if isinstance(each, NamedNode)
        ]
        if len(patterns) == len(body) and all(isinstance(each, NamedNode) for each in head):
            writers.append(_Writer(head, patterns))
        else:
            # The data decides what such a rule infers, as for rdfs:subPropertyOf. An input's delta shows that.
            has_variable_predicates = True
    for trigger in triggers:
        predicates: Collection[object] = [None] if has_variable_predicates else trigger.update.written_predicates
        writers.append(_Writer(predicates, _list_patterns(trigger.update)))
    return writers
