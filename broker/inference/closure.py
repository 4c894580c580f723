"""Computing how the inferred triples of one graph change when its asserted triples change.

Theory of operation. The method is delete and rederive:

1. Remove the retracted triples, and every inferred triple that has a derivation from a removed one. This removes too
   much, but it also removes triples that only support each other in a cycle.
2. Add the newly asserted triples. Put back each removed triple that one rule derives from what is left.
3. Add the consequences of all triples of step 2, until nothing new follows.

Rules create no terms, so step 3 ends. The computation only reads the store, and needs no counters. Its only state
besides the dataset are the generalized triples (graphs.py), which a recomputation finds again. There is therefore
nothing else to repair after a failed write, a crash, or a change of the writer.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from collections.abc import Set as AbstractSet
from typing import NamedTuple

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import Term
from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT

from .graphs import Fact, FactSource, PendingGraph, is_generalized
from .joins import PredicateJoins, RuleIndex, RuleJoin


class FactChange(NamedTuple):
    """The triples that a set of triples gains and loses."""

    inserted: set[Fact]
    deleted: set[Fact]


class Budget:
    """The limits that the computations for one update share.

    Args:
        max_triples: The number of newly inferred triples above which `RequestTooLarge` is raised.
        checkpoint: Called at intervals with the current location. It may raise to end the computation.

    Attributes:
        rule_location: The file and line of the rule that is being applied.
        graph_location: Text that follows `rule_location` in errors, to name the graph.
        counts_generalized: Whether generalized triples count toward `max_triples`.
    """

    def __init__(self, max_triples: int, checkpoint: Callable[[str], None]) -> None:
        self.rule_location = self.graph_location = ""
        self.counts_generalized = True
        self.step_count = 0
        self._max_triples = max_triples
        self._checkpoint = checkpoint
        self._triple_count = 0

    def count_step(self) -> None:
        """Count one unit of work."""
        self.step_count += 1
        if not self.step_count % STEPS_PER_CHECKPOINT:
            self._checkpoint(self.rule_location and self.rule_location + self.graph_location)

    def count_triple(self, fact: Fact) -> None:
        """Count a newly inferred triple."""
        self._triple_count += self.counts_generalized or not is_generalized(fact)
        if self._triple_count > self._max_triples:
            raise RequestTooLarge(
                f"more than {self._max_triples} triples would be inferred (inference.max_triples), "
                f"the last by the rule at {self.rule_location}{self.graph_location}: nothing has changed"
            )


class PendingIndex:
    """A `RuleIndex` that also knows the schema which the computations for one update have added so far."""

    def __init__(self, index: RuleIndex) -> None:
        self.stored = index
        self._newly_described: dict[Term, PredicateJoins | None] = {}

    def add(self, fact: Fact) -> None:
        """Note a new triple, which may be part of the schema."""
        if fact[1] in self.stored.named_predicates:
            self._newly_described.setdefault(fact[0])
            self._newly_described.setdefault(fact[2])

    def find_joins(self, predicate: Term) -> PredicateJoins:
        """Return the joins that can start from a predicate."""
        if predicate not in self._newly_described:
            return self.stored.find_joins(predicate)
        joins = self._newly_described[predicate]
        if joins is None:
            joins = self._newly_described[predicate] = self.stored.select_joins(predicate)
        return joins


class ClosureComputation:
    """One computation on the triples in `base`. Call one of its methods, once, for the change of the inferred triples.

    Attributes:
        graph: The asserted and inferred triples after the computation.
    """

    def __init__(self, base: FactSource, index: PendingIndex, budget: Budget) -> None:
        self.graph = PendingGraph(base, budget.count_step)
        self._index = index
        self._budget = budget
        self._inferred_before: AbstractSet[Fact] = frozenset()
        self._newly_inferred: set[Fact] = set()
        self._unprocessed: list[Fact] = []

    def apply_change(self, change: FactChange, is_inferred: Callable[[Fact], bool]) -> FactChange:
        """Compute the consequences of a change of the asserted triples. `base` has all earlier consequences."""
        graph, count_step = self.graph, self._budget.count_step
        asserted, retracted = change
        doubtful = self._inferred_before = self._find_dependents(change, is_inferred)
        graph.removed = set(doubtful)
        no_longer_inferred = set()
        for fact in asserted:
            count_step()
            if is_inferred(fact):
                no_longer_inferred.add(fact)
            else:
                self._add(fact)
        for fact in doubtful:
            count_step()
            if any(any(join.derive(fact, graph)) for join in self._index.find_joins(fact[1]).backward):
                self._add(fact)
        self._add_consequences()
        self._newly_inferred |= retracted - graph.removed
        return FactChange(self._newly_inferred, no_longer_inferred | (graph.removed - retracted))

    def recompute(self, inferred: set[Fact]) -> FactChange:
        """Compute all consequences of `base` without its triples in `inferred`, whichever rules have produced those."""
        self._inferred_before = inferred
        self.graph.removed = set(inferred)
        for join in self._index.stored.full_joins:
            self._apply_join(join, None)
        self._add_consequences()
        return FactChange(self._newly_inferred, self.graph.removed)

    def extend(self, asserted: AbstractSet[Fact], inferred: Iterable[Fact]) -> FactChange:
        """Compute what follows from `asserted` in addition to `base`, to replace the triples in `inferred`.

        `base` has all its own consequences, so each new derivation starts from one of the other triples.
        """
        stale = self._inferred_before = set(inferred)
        for fact in asserted:
            self._budget.count_step()
            if fact not in self.graph:
                self._add(fact)
        self._add_consequences()
        return FactChange(self._newly_inferred, (stale - self.graph.added.facts) | (stale & asserted))

    def _find_dependents(self, change: FactChange, is_inferred: Callable[[Fact], bool]) -> set[Fact]:
        """Return the retracted triples, and the inferred triples that have a derivation from them."""
        asserted, retracted = change
        doubtful = set(retracted)
        unprocessed = list(retracted)
        while unprocessed:
            self._budget.count_step()
            fact = unprocessed.pop()
            for join in self._index.stored.find_joins(fact[1]).forward:
                self._budget.rule_location = join.rule.location
                for derived in join.derive(fact, self.graph):
                    if derived not in doubtful and derived not in asserted and is_inferred(derived):
                        doubtful.add(derived)
                        unprocessed.append(derived)
        return doubtful

    def _add(self, fact: Fact) -> None:
        self.graph.add(fact)
        self._index.add(fact)
        self._unprocessed.append(fact)

    def _add_consequences(self) -> None:
        while self._unprocessed:
            self._budget.count_step()
            fact = self._unprocessed.pop()
            for join in self._index.find_joins(fact[1]).forward:
                self._apply_join(join, fact)

    def _apply_join(self, join: RuleJoin, fact: Fact | None) -> None:
        self._budget.rule_location = join.rule.location
        graph = self.graph
        missing = set()
        for derived in join.derive(fact, graph):
            if derived in graph or derived in missing:
                continue
            missing.add(derived)
            if derived not in self._inferred_before:
                self._newly_inferred.add(derived)
                self._budget.count_triple(derived)
        for derived in missing:
            self._add(derived)
