"""Computing the consequences of an update for all graphs, as a correction of its delta.

Theory of operation. The default graph has the consequences of its own triples. A listed named graph has those of its
triples together with the default graph, except for what the default graph has already. So the default graph is computed
first, and then each named graph on its own. For a named graph, *all* triples of the default graph count as asserted.

A change of the default graph concerns every listed graph, in one of two ways that give the same result:

- It is applied to the named graph like a change of that graph's own triples. This repeats the work that was done for
  the default graph.
- The named graph's consequences are computed again from its asserted triples. This is cheaper for a small graph.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from pyoxigraph import Quad

from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.rights import Rights, graph_name_for_rights

from .closure import Budget, ClosureComputation, FactChange, PendingIndex
from .graphs import (
    DEFAULT_GRAPH,
    Fact,
    FactSet,
    FactSource,
    PendingGraph,
    StoredGraph,
    UnionGraph,
    encode_generalized,
    is_generalized,
    to_fact,
)
from .joins import RuleIndex

# About how many steps it takes to compute the consequences of a graph again, for each of its triples.
_STEPS_PER_RECOMPUTED_TRIPLE = 5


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


class CorrectionBuilder:
    """The computation of one `DeltaCorrection`. Call one of its methods, once.

    An error names the graph in which a limit was exceeded only if `rights` permit reading it.
    """

    def __init__(self, index: RuleIndex, budget: Budget, rights: Rights) -> None:
        self._graphs = index.stored_graphs
        self._index = PendingIndex(index)
        self._budget = budget
        self._rights = rights
        self._correction = DeltaCorrection.create_empty()
        self._changes: defaultdict[GraphName, FactChange] = defaultdict(lambda: FactChange(set(), set()))

    def apply_change(self, delta: QuadDelta, graph_names: Collection[object]) -> DeltaCorrection:
        """Compute the consequences of a delta in the default graph, unless it is emptied, and in some named graphs."""
        self._read_changes(delta, {DEFAULT_GRAPH, *graph_names} - delta.emptied_graphs)
        if DEFAULT_GRAPH in delta.emptied_graphs:
            for graph in self._visit_graphs(graph_names):
                self._recompute_named_graph(graph, FactSet())
            return self._correction
        steps_before = self._budget.step_count
        new_default = self._update_default_graph()
        size_limit = (self._budget.step_count - steps_before) // _STEPS_PER_RECOMPUTED_TRIPLE
        for graph in self._visit_graphs(graph_names):
            if size_limit and graph.is_smaller_than(size_limit):
                self._recompute_named_graph(graph, new_default)
            else:
                self._update_named_graph(graph, new_default)
        return self._correction

    def recompute(self, graph_names: Iterable[object]) -> DeltaCorrection:
        """Compute all inferred triples from the asserted ones, and return how they differ from the stored ones."""
        self._budget.counts_generalized = False  # every start finds them again
        default, correction = self._graphs.default, self._correction
        computation = ClosureComputation(default, self._index, self._budget)
        self._record(default, computation.recompute(self._read_inferred(default)))
        for graph in self._visit_graphs(graph_names):
            self._recompute_named_graph(graph, computation.graph)
        unchanged = correction.also_inserted & correction.also_deleted
        correction.also_inserted.difference_update(unchanged)
        correction.also_deleted.difference_update(unchanged)
        return correction

    def _visit_graphs(self, names: Iterable[object]) -> Iterator[StoredGraph]:
        """Yield named graphs, and make each the one that errors refer to."""
        for graph in filter(None, map(self._graphs.get, names)):
            is_readable = self._rights.may_read(graph_name_for_rights(graph.name))
            self._budget.graph_location = f", in the graph {graph.name}" if is_readable else ", in a named graph"
            self._budget.count_step()
            yield graph

    def _read_changes(self, delta: QuadDelta, graph_names: Collection[object]) -> None:
        changes, count_step = self._changes, self._budget.count_step
        for position, quads in enumerate((delta.inserted, delta.deleted)):
            for quad in quads:
                count_step()
                if (name := quad.graph_name) in graph_names:
                    changes[name][position].add(to_fact(quad))

    def _find_retracted(self, graph: StoredGraph) -> set[Fact]:
        """Return the asserted triples that a graph loses. Clearing a graph also lists inferred triples as deleted."""
        retracted = set()
        for fact in self._changes[graph.name].deleted:
            self._budget.count_step()
            if graph.is_inferred(fact):
                self._correction.not_deleted.add(graph.build_quad(fact))
            else:
                retracted.add(fact)
        return retracted

    def _read_inferred(self, graph: StoredGraph) -> set[Fact]:
        inferred = set(graph.generalized.facts)
        for fact in graph.read_markers(self._budget.count_step):
            self._budget.count_step()
            if fact in graph:
                inferred.add(fact)
            else:  # it was deleted by a program without the rules
                self._correction.also_deleted.add(Quad(*fact, graph.marker_graph))
        return inferred

    def _update_default_graph(self) -> PendingGraph:
        """Compute the consequences in the default graph, and return that graph as it will be."""
        default = self._graphs.default
        if DEFAULT_GRAPH not in self._changes:
            return PendingGraph(default, self._budget.count_step)
        computation = ClosureComputation(default, self._index, self._budget)
        change = FactChange(self._changes[DEFAULT_GRAPH].inserted, self._find_retracted(default))
        self._record(default, computation.apply_change(change, default.is_inferred))
        return computation.graph

    def _update_named_graph(self, graph: StoredGraph, new_default: PendingGraph) -> None:
        """Apply the changes of a named graph and of the default graph as one change of their asserted triples."""
        old_default, count_step = self._graphs.default, self._budget.count_step
        inserted, retracted = self._changes[graph.name].inserted, self._find_retracted(graph)
        change = FactChange(set(), set())

        def was_asserted(fact: Fact) -> bool:
            return fact in graph and not graph.is_inferred(fact)

        for fact in chain(inserted, new_default.added.facts):
            count_step()
            if fact not in old_default and (fact in inserted or not was_asserted(fact)):
                change.inserted.add(fact)
        for fact in chain(retracted, new_default.removed):
            count_step()
            if fact not in new_default and fact not in inserted and (fact in retracted or not was_asserted(fact)):
                change.deleted.add(fact)
        computation = ClosureComputation(UnionGraph(graph, old_default), self._index, self._budget)
        self._record(graph, computation.apply_change(change, graph.is_inferred))

    def _recompute_named_graph(self, graph: StoredGraph, new_default: FactSource) -> None:
        inferred = self._read_inferred(graph)
        asserted = graph.read_facts(self._budget.count_step) - inferred - self._find_retracted(graph)
        asserted |= self._changes[graph.name].inserted
        self._record(graph, ClosureComputation(new_default, self._index, self._budget).extend(asserted, inferred))

    def _record(self, graph: StoredGraph, inferred: FactChange) -> None:
        """Add a change of a graph's inferred triples to the correction."""
        correction, requested = self._correction, self._changes[graph.name]
        for fact in inferred.inserted:
            self._budget.count_step()
            if is_generalized(fact):
                correction.generalized_inserted.add(encode_generalized(fact, graph.name))
                continue
            correction.also_inserted.add(Quad(*fact, graph.marker_graph))
            quads = correction.not_deleted if fact in requested.deleted else correction.also_inserted
            quads.add(graph.build_quad(fact))
        for fact in inferred.deleted:
            self._budget.count_step()
            if is_generalized(fact):
                correction.generalized_deleted.add(encode_generalized(fact, graph.name))
                continue
            correction.also_deleted.add(Quad(*fact, graph.marker_graph))
            if fact in requested.deleted:
                correction.not_deleted.remove(graph.build_quad(fact))
            else:
                quads = correction.not_inserted if fact in requested.inserted else correction.also_deleted
                quads.add(graph.build_quad(fact))
