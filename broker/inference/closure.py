"""Computing how the inferred triples change when the asserted triples change.

Theory of operation. The method is delete and rederive:

1. Remove the retracted triples, and every inferred triple that has a derivation from a removed one. This removes too
   much, but it also removes triples that only support each other in a cycle.
2. Add the newly asserted triples. Put back each removed triple that one rule derives from what is left.
3. Add the consequences of all triples of step 2, until nothing new follows.

Rules create no terms, so step 3 ends. The computation only reads the store, and needs no counters. Its only state
besides the dataset are the generalized triples (graphs.py), which `recompute` finds again. There is therefore nothing
else to repair after a failed write, a crash, or a change of the writer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from pyoxigraph import Quad

from triplewire.broker.derived_graphs import INFERRED_GRAPH
from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import QuadDelta, Term

from .graphs import DEFAULT_GRAPH, Fact, PendingGraph, encode_generalized, is_generalized, to_fact
from .joins import PredicateJoins, RuleIndex, RuleJoin


class DeltaCorrection(NamedTuple):
    """The difference between a change of the asserted quads and the resulting change of the store.

    The last two sets are the change of the generalized triples, as `encode_generalized` returns them.
    """

    also_inserted: set[Quad]
    not_inserted: set[Quad]
    also_deleted: set[Quad]
    not_deleted: set[Quad]
    generalized_inserted: set[Quad]
    generalized_deleted: set[Quad]

    @classmethod
    def create_empty(cls) -> DeltaCorrection:
        """Return a correction that changes nothing."""
        return cls(*(set() for _ in cls._fields))


class ClosureComputation:
    """One computation of inferred triples. Call one of its public methods, once.

    Args:
        index: The rules and the stored graph.
        max_triples: The number of newly inferred triples above which `RequestTooLarge` is raised.
        checkpoint: Called at intervals with the location of the current rule. It may raise to end the computation.
    """

    def __init__(self, index: RuleIndex, max_triples: int, checkpoint: Callable[[str], None]) -> None:
        self._index = index
        self._stored = index.stored_graph
        self._max_triples = max_triples
        # A list that the callback shares, because a reference to `self` would leave large sets to the cycle collector.
        location = self._current_rule_location = [""]
        self._graph = PendingGraph(self._stored, lambda: checkpoint(location[0]))
        self._correction = DeltaCorrection.create_empty()
        self._newly_inferred: list[Fact] = []
        self._counted_triple_count = 0
        self._is_recomputing = False
        self._unprocessed: list[Fact] = []
        # The index knows only the stored schema. For these terms, the schema may have grown.
        self._newly_described: dict[Term, PredicateJoins | None] = {}

    def apply_change(self, delta: QuadDelta) -> DeltaCorrection:
        """Compute the consequences of a change of the asserted triples."""
        graph, correction = self._graph, self._correction
        asserted = self._read_insertions(delta.inserted)
        retracted = self._read_deletions(delta.deleted)
        doubtful = self._find_dependents(retracted, asserted)
        graph.removed = set(doubtful)
        for fact in asserted:
            graph.count_step()
            if fact in self._stored:  # it was inferred until now
                correction.not_inserted.add(Quad(*fact))
                correction.also_deleted.add(Quad(*fact, INFERRED_GRAPH))
            else:
                self._add(fact)
        for fact in doubtful:
            graph.count_step()
            if any(any(join.derive(fact, graph)) for join in self._find_joins(fact[1]).backward):
                self._add(fact)
        self._add_consequences()
        for fact in retracted - graph.removed:
            correction.not_deleted.add(Quad(*fact))
            correction.also_inserted.add(Quad(*fact, INFERRED_GRAPH))
        return self._finish(graph.removed - retracted)

    def recompute(self) -> DeltaCorrection:
        """Compute all inferred triples from the asserted ones, and return how they differ from the stored ones."""
        self._is_recomputing = True
        for fact in self._stored.read_inferred():
            self._graph.count_step()
            if fact in self._stored:
                self._graph.removed.add(fact)
            else:  # it was deleted by a program without the rules
                self._correction.also_deleted.add(Quad(*fact, INFERRED_GRAPH))
        for join in self._index.full_joins:
            self._apply_join(join, None)
        self._add_consequences()
        correction = self._finish(self._graph.removed)
        unchanged = correction.also_inserted & correction.also_deleted
        correction.also_inserted.difference_update(unchanged)
        correction.also_deleted.difference_update(unchanged)
        return correction

    def _read_insertions(self, quads: Iterable[Quad]) -> set[Fact]:
        """Return the triples that become asserted."""
        asserted = set()
        for quad in quads:
            self._graph.count_step()
            if quad.graph_name == DEFAULT_GRAPH:
                asserted.add(to_fact(quad))
        return asserted

    def _read_deletions(self, quads: Iterable[Quad]) -> set[Fact]:
        """Return the triples that are no longer asserted. Clearing a graph also lists inferred triples as deleted."""
        retracted = set()
        for quad in quads:
            self._graph.count_step()
            if quad.graph_name == DEFAULT_GRAPH and not self._stored.is_inferred(fact := to_fact(quad)):
                retracted.add(fact)
            elif quad.graph_name in {DEFAULT_GRAPH, INFERRED_GRAPH}:
                self._correction.not_deleted.add(quad)
        return retracted

    def _find_dependents(self, retracted: set[Fact], asserted: set[Fact]) -> set[Fact]:
        """Return the retracted triples, and the inferred triples that have a derivation from them."""
        doubtful = set(retracted)
        unprocessed = list(retracted)
        while unprocessed:
            self._graph.count_step()
            fact = unprocessed.pop()
            for join in self._index.find_joins(fact[1]).forward:
                self._current_rule_location[0] = join.rule.location
                for derived in join.derive(fact, self._graph):
                    if derived not in doubtful and derived not in asserted and self._stored.is_inferred(derived):
                        doubtful.add(derived)
                        unprocessed.append(derived)
        return doubtful

    def _add(self, fact: Fact) -> None:
        self._graph.add(fact)
        self._unprocessed.append(fact)
        if fact[1] in self._index.named_predicates:
            self._newly_described.setdefault(fact[0])
            self._newly_described.setdefault(fact[2])

    def _find_joins(self, predicate: Term) -> PredicateJoins:
        if predicate not in self._newly_described:
            return self._index.find_joins(predicate)
        joins = self._newly_described[predicate]
        if joins is None:
            joins = self._newly_described[predicate] = self._index.select_joins(predicate)
        return joins

    def _add_consequences(self) -> None:
        while self._unprocessed:
            self._graph.count_step()
            fact = self._unprocessed.pop()
            for join in self._find_joins(fact[1]).forward:
                self._apply_join(join, fact)

    def _apply_join(self, join: RuleJoin, fact: Fact | None) -> None:
        self._current_rule_location[0] = join.rule.location
        graph = self._graph
        missing = set()
        for derived in join.derive(fact, graph):
            if derived in graph or derived in missing:
                continue
            missing.add(derived)
            if derived not in graph.removed:
                self._newly_inferred.append(derived)
                # Generalized triples are found again by a start, where they must not count toward the limit.
                self._counted_triple_count += not (self._is_recomputing and is_generalized(derived))
                if self._counted_triple_count > self._max_triples:
                    raise RequestTooLarge(
                        f"more than {self._max_triples} triples would be inferred (inference.max_triples), "
                        f"the last by the rule at {join.rule.location}: nothing has changed"
                    )
        for derived in missing:
            self._add(derived)

    def _finish(self, no_longer_inferred: Iterable[Fact]) -> DeltaCorrection:
        correction = self._correction
        for quads, generalized_quads, facts in (
            (correction.also_inserted, correction.generalized_inserted, self._newly_inferred),
            (correction.also_deleted, correction.generalized_deleted, no_longer_inferred),
        ):
            for fact in facts:
                self._graph.count_step()
                if is_generalized(fact):
                    generalized_quads.add(encode_generalized(fact))
                else:
                    quads.update((Quad(*fact), Quad(*fact, INFERRED_GRAPH)))
        return correction
