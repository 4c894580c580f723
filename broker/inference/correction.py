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
from collections.abc import Set as AbstractSet
from itertools import chain

from pyoxigraph import Quad

from triplewire.broker.journal.line_sets import QuadLines, split_into_batches
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.rights import Rights, graph_name_for_rights

from .budget import Budget
from .closure import ClosureComputation, FactChange, InferredChange
from .facts import Fact, is_storable, parse_lines, to_fact
from .graph_corrections import GraphCorrection
from .graphs import DEFAULT_GRAPH, FactSource, MemoryGraph, StoredGraph, UnionGraph
from .index import PendingIndex, RuleIndex
from .pending_graph import PendingGraph

# About how many steps it takes to compute the consequences of a graph again, for each of its triples.
_STEPS_PER_RECOMPUTED_TRIPLE = 5
_STEPS_PER_GRAPH = 20


def _get_no_rank(_: Fact) -> int:
    return 0


class CorrectionBuilder:
    """The computation of the corrections for one delta. Call one of its methods, once.

    An error names the graph in which a limit was exceeded, or its resources, only if `rights` permit reading it.
    """

    def __init__(self, index: RuleIndex, budget: Budget, rights: Rights) -> None:
        self._graphs = index.stored_graphs
        self._index = PendingIndex(index)
        self._budget = budget
        self._rights = rights
        self._may_read_default = budget.may_name_resources = rights.may_read(graph_name_for_rights(DEFAULT_GRAPH))
        self._corrections: list[GraphCorrection] = []
        self._changes: defaultdict[GraphName, FactChange] = defaultdict(lambda: FactChange(set(), set()))

    def apply_change(
        self, delta: QuadDelta, graph_names: Collection[object], *, clears_default: bool
    ) -> list[GraphCorrection]:
        """Compute the consequences of a delta in the default graph, and in some named graphs.

        If the delta `clears_default`, and still lists that graph as emptied, the caller drops what is inferred there.
        """
        self._budget.pair_count = self._graphs.pair_count
        self._read_changes(delta, {DEFAULT_GRAPH, *graph_names} - delta.emptied_graphs)
        if clears_default:
            new_default: FactSource = MemoryGraph(self._graphs.cells)
            self._budget.pair_count -= self._graphs.default.state.count_pairs()
            if DEFAULT_GRAPH not in delta.emptied_graphs:
                new_default = self._recompute_default_graph(new_default, hides_inferred=False)
            for graph in self._visit_graphs(graph_names):
                self._recompute_named_graph(graph, new_default)
            return self._corrections
        steps_before = self._budget.step_count
        changed_default = self._update_default_graph()
        # Each named graph would repeat those steps. One with fewer triples than this is cheaper to recompute.
        size_limit = (self._budget.step_count - steps_before) // _STEPS_PER_RECOMPUTED_TRIPLE
        for graph in self._visit_graphs(graph_names):
            if size_limit and graph.is_smaller_than(size_limit):
                self._recompute_named_graph(graph, changed_default)
            else:
                self._update_named_graph(graph, changed_default)
        return self._corrections

    def recompute(self, graph_names: Iterable[object]) -> list[GraphCorrection]:
        """Compute all inferred triples from the asserted ones, and return how they differ from the stored ones."""
        self._budget.counts_generalized = False  # every start finds them again
        self._budget.pair_count = self._graphs.pair_count - self._graphs.default.state.count_pairs()
        new_default = self._recompute_default_graph(self._graphs.default, hides_inferred=True)
        for graph in self._visit_graphs(graph_names):
            self._recompute_named_graph(graph, new_default)
        return self._corrections

    def _visit_graphs(self, names: Iterable[object]) -> Iterator[StoredGraph]:
        """Yield named graphs, and make each the one that errors refer to."""
        for graph in filter(None, map(self._graphs.get, names)):
            is_readable = self._rights.may_read(graph_name_for_rights(graph.name))
            self._budget.graph_location = f", in the graph {graph.name}" if is_readable else ", in a named graph"
            self._budget.may_name_resources = is_readable and self._may_read_default
            self._budget.count_steps(_STEPS_PER_GRAPH)
            yield graph

    def _read_changes(self, delta: QuadDelta, graph_names: Collection[object]) -> None:
        for position, quads in enumerate((delta.inserted, delta.deleted)):
            if isinstance(quads, QuadLines):
                for name in quads.count_by_graph().keys() & graph_names:
                    for lines in split_into_batches(quads.get_lines(name)):
                        self._budget.count_steps(len(lines))
                        self._changes[name][position].update(parse_lines(lines))
            else:
                self._read_quads(quads, graph_names, position)

    def _read_quads(self, quads: Iterable[Quad], graph_names: Collection[object], position: int) -> None:
        for quad in quads:
            self._budget.count_steps(1)
            if (name := quad.graph_name) in graph_names:
                self._changes[name][position].add(to_fact(quad))

    def _find_retracted(self, graph: StoredGraph) -> set[Fact]:
        """Return the asserted triples that a graph loses. Clearing a graph also lists inferred triples as deleted."""
        retracted = set()
        for fact in self._changes[graph.name].deleted:
            self._budget.count_steps(1)
            if not graph.get_rank(fact):
                retracted.add(fact)
        return retracted

    def _read_inferred(self, graph: StoredGraph) -> tuple[set[Fact], set[Fact]]:
        """Return the inferred facts of a graph, and the markers of triples that a program without rules has deleted."""
        inferred = set().union(*(relation.facts for relation in graph.state.list_unstored_inferences().values()))
        stray_markers: set[Fact] = set()
        for fact in graph.read_markers(self._budget.count_steps):
            self._budget.count_steps(1)
            (inferred if fact in graph else stray_markers).add(fact)
        return inferred, stray_markers

    def _update_default_graph(self) -> PendingGraph:
        """Compute the consequences in the default graph, and return that graph as it will be."""
        default = self._graphs.default
        if DEFAULT_GRAPH not in self._changes:
            return PendingGraph(default, self._budget.count_steps)
        computation = ClosureComputation(default, default.get_rank, self._index, self._budget)
        change = FactChange(self._changes[DEFAULT_GRAPH].inserted, self._find_retracted(default))
        self._record(default, computation.apply_change(change), change.deleted)
        return computation.graph

    def _recompute_default_graph(self, base: FactSource, *, hides_inferred: bool) -> PendingGraph:
        default = self._graphs.default
        inferred, stray_markers = self._read_inferred(default)
        computation = ClosureComputation(base, _get_no_rank, self._index, self._budget)
        change = computation.recompute(inferred, inferred if hides_inferred else frozenset())
        self._record(default, change, self._changes[DEFAULT_GRAPH].deleted - inferred, stray_markers)
        return computation.graph

    def _update_named_graph(self, graph: StoredGraph, new_default: PendingGraph) -> None:
        """Apply the changes of a named graph and of the default graph as one change of their asserted triples."""
        old_default, count_steps = self._graphs.default, self._budget.count_steps
        inserted, retracted = self._changes[graph.name].inserted, self._find_retracted(graph)
        change = FactChange(set(), set())

        def was_asserted(fact: Fact) -> bool:
            return fact in graph and not graph.get_rank(fact)

        # A triple is new in the union only if neither graph has asserted it, and gone only if neither keeps it.
        for fact in chain(inserted, new_default.added):
            count_steps(1)
            if fact not in old_default and (fact in inserted or not was_asserted(fact)):
                change.inserted.add(fact)
        for fact in chain(retracted, new_default.removed):
            count_steps(1)
            if fact not in new_default and fact not in inserted and (fact in retracted or not was_asserted(fact)):
                change.deleted.add(fact)
        computation = ClosureComputation(UnionGraph(graph, old_default), graph.get_rank, self._index, self._budget)
        self._record(graph, computation.apply_change(change), retracted)

    def _recompute_named_graph(self, graph: StoredGraph, new_default: FactSource) -> None:
        inferred, stray_markers = self._read_inferred(graph)
        requested = self._changes[graph.name]
        retracted = requested.deleted - inferred
        asserted = (graph.read_facts(self._budget.count_steps) - inferred - retracted) | requested.inserted
        self._budget.pair_count -= graph.state.count_pairs()
        computation = ClosureComputation(new_default, _get_no_rank, self._index, self._budget)
        self._record(graph, computation.extend(asserted, inferred), retracted, stray_markers)

    def _record(
        self,
        graph: StoredGraph,
        inferred: InferredChange,
        retracted: AbstractSet[Fact],
        stray_markers: AbstractSet[Fact] = frozenset(),
    ) -> None:
        """Add the correction for a change of a graph's inferred facts. `retracted` has the asserted ones that go."""
        requested = self._changes[graph.name]
        if not (inferred.ranks or stray_markers or len(retracted) < len(requested.deleted)):
            return
        gained = [fact for fact in inferred.inserted if is_storable(fact[1])]
        lost = [fact for fact in inferred.deleted if is_storable(fact[1])]
        self._budget.count_steps(len(gained) + len(lost))
        # The delta also lists inferred triples as deleted if it clears the graph before it inserts.
        kept = (requested.deleted - retracted).difference(lost)
        # A triple that turns from asserted into inferred, or back, stays in the store. Only its marker changes.
        self._corrections.append(
            GraphCorrection(
                graph_name=str(graph.name),
                also_inserted=[fact for fact in gained if fact not in retracted],
                not_inserted=[fact for fact in lost if fact in requested.inserted],
                also_deleted=[
                    fact for fact in lost if fact not in requested.inserted and fact not in requested.deleted
                ],
                not_deleted=[*kept, *(fact for fact in gained if fact in retracted)],
                marked=[fact for fact in gained if fact not in stray_markers],
                unmarked=[*lost, *(stray_markers and stray_markers - set(gained))],
                reranked=list(inferred.ranks),
                ranks=list(inferred.ranks.values()),
            )
        )
