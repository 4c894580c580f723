"""The solutions of the shapes' queries, and the writes that make the reports agree with them.

Theory of operation. Each query is evaluated once for each validated graph. An `Evaluation` has the solutions by focus
node, and the set of nodes whose results may differ from the stored ones. `QueryResults.build_delta` takes a batch of
those nodes, and compares the results that they should have with the report. So nothing but the report is persistent: a
new `QueryResults` starts with every node as changed, and deletes the stored results that no node has claimed.

A named graph is evaluated together with the default graph. Its report leaves out what the default graph also has by
itself (data_graph.py), so the default graph is evaluated even if it has no report.

While a report is behind the data, it says so with `urn:triplewire:pending`, and it names each query that cannot be
evaluated with `urn:triplewire:failure`. Clients, also those of followers, thus know whether to trust `sh:conforms`.
"""

from __future__ import annotations

import contextlib
import sys
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from itertools import chain, count, islice, repeat

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import BrokerError, EvaluationTooSlow
from triplewire.broker.model import BindingsDelta, GraphName, QuadDelta, Term
from triplewire.broker.model.derived_graphs import FAILURE, PENDING, DerivedKind, SourceGraph

from .counts import ResultCounts, find_report_source
from .data_graph import DataGraph, GraphChanges, MergedGraph, StoreReader
from .evaluation import Evaluation
from .interpreter import Result
from .report import ReportGraph, count_results, find_query_digest, get_query_tag
from .shape_queries import ShapeQuery, TargetQuery
from .shapes import Check

_DEFAULT_GRAPH = DefaultGraph()
_NODES_PER_WRITE = 500
# Above either limit, all nodes that a SPARQL target selects are checked again, instead of tracing the change.
_MAX_TRACED_QUADS = 2000
_MAX_TRACING_CHECKPOINTS = 20

# Runs a computation that reads the store and returns sets of quads, as `ComputationRunner.run` does.
ComputeQuads = Callable[[Callable[[StoreReader], Sequence[set[Quad]]]], Sequence[set[Quad]]]


class QueryResults:
    """The evaluations for all reports of a dataset. Only the core uses them, with the store lock held.

    The caller evaluates what `update_sources` returns, passes the solutions to `receive`, and writes each delta from
    `build_delta`. If such a write fails, the caller must `close` this object and start with a new one.

    Attributes:
        result_count: The number of stored results that come from queries. At most `max_results` are added.
        problems: A description of each evaluation's problem. Other threads read this, so it is replaced, not mutated.
        is_pending: Whether some report is behind the data, as of the last delta.
        is_open: Whether `close` is still to be called.
    """

    def __init__(
        self,
        dataset: Dataset,
        queries: Sequence[ShapeQuery],
        counts: ResultCounts,
        max_results: int,
        compute_quads: ComputeQuads,
    ) -> None:
        self.is_open = self.is_pending = True
        self.result_count = 0
        self.problems: dict[Evaluation, str] = {}
        self._dataset = dataset
        self._queries = queries
        self._has_target_queries = any(isinstance(query, TargetQuery) for query in queries)
        self._counts = counts
        self._max_results = max_results
        self._compute_quads = compute_quads
        self._evaluations: dict[SourceGraph, dict[ShapeQuery, Evaluation]] = {}
        self._result_counts: dict[SourceGraph, int] = {}  # for each graph that has a report
        self._dropped_sources: set[SourceGraph] = set()
        self._unsettled: dict[Evaluation, None] = {}  # those that may have work or a problem, oldest first
        self._marked_sources: set[SourceGraph] = set()  # those whose reports may say that they are pending or failed
        self._unchecked_writes: list[QuadDelta] = []
        self._last_delta: QuadDelta | None = None
        dataset.add_change_listener(self._record_write)

    def close(self) -> None:
        """Stop following the dataset."""
        self.is_open = False
        self._dataset.remove_change_listener(self._record_write)

    # --- evaluations --------------------------------------------------------------------------------------------

    def update_sources(self) -> tuple[list[Evaluation], list[Evaluation]]:
        """Follow the reports that have come and gone. Return the evaluations to start, and those to end."""
        started: list[Evaluation] = []
        ended: list[Evaluation] = []
        while self._dropped_sources:
            source = self._dropped_sources.pop()
            self.result_count -= self._result_counts.pop(source, 0)
            self._marked_sources.discard(source)
            ended += self._evaluations.pop(source, {}).values()
        for evaluation in ended:
            self._unsettled.pop(evaluation, None)
        if len(self._result_counts) != len(self._counts.by_source):
            for reported in self._counts.by_source.keys() - self._result_counts.keys():
                assert isinstance(reported, NamedNode | DefaultGraph)
                for source in _DEFAULT_GRAPH, reported:
                    if source not in self._evaluations:
                        self._evaluations[source] = {query: Evaluation(query, source) for query in self._queries}
                        started += self._evaluations[source].values()
                self._adopt_report(reported)
        return started, ended

    def _adopt_report(self, source: SourceGraph) -> None:
        evaluations = {query.tag: evaluation for query, evaluation in self._evaluations[source].items()}
        digests = _open_report(source, self._create_reader()).list_query_digests()
        for digest in digests:
            if (evaluation := evaluations.get(get_query_tag(digest))) is not None:
                evaluation.unclaimed_digests.add(digest)
        self._result_counts[source] = len(digests)
        self.result_count += len(digests)
        self._marked_sources.add(source)
        for evaluation in evaluations.values():
            self._mark_changed(evaluation, evaluation.rows_by_focus)
            self._unsettled[evaluation] = None

    def receive(self, evaluation: Evaluation, delta: BindingsDelta) -> None:
        """Accept the initial solutions of an evaluation, or a change of its solutions if it is already loaded."""
        nodes = evaluation.apply(delta)
        for dependent in self._list_dependents(evaluation):
            self._mark_changed(dependent, nodes if dependent is evaluation else nodes & dependent.rows_by_focus.keys())
            if dependent is evaluation and dependent.source in self._result_counts:
                self._unsettled[dependent] = None

    def record_failure(self, evaluation: Evaluation, error: str) -> None:
        """Record that an evaluation has ended with an error. Its stored results stay until it is loaded again."""
        evaluation.is_loaded, evaluation.error = False, error
        self._unsettled.update(dict.fromkeys(self._list_dependents(evaluation)))

    def _list_dependents(self, evaluation: Evaluation) -> list[Evaluation]:
        """Return the evaluations with a report whose results depend on the solutions of this one."""
        if evaluation.source != _DEFAULT_GRAPH:
            return [evaluation]
        return [self._evaluations[source][evaluation.query] for source in self._result_counts]

    def _get_default(self, evaluation: Evaluation) -> Evaluation:
        return self._evaluations[_DEFAULT_GRAPH][evaluation.query]

    def _mark_changed(self, evaluation: Evaluation, nodes: Iterable[Term]) -> None:
        if evaluation.source in self._result_counts:
            evaluation.changed_nodes.update(nodes)
            if evaluation.changed_nodes:
                self._unsettled[evaluation] = None

    # --- writes that change results without changing solutions ----------------------------------------------------

    def _record_write(self, delta: QuadDelta) -> None:
        self._dropped_sources.update(filter(None, map(find_report_source, delta.dropped_graphs)))
        needs_tracing = self._has_target_queries or self._result_counts.keys() != {_DEFAULT_GRAPH}
        if needs_tracing and delta is not self._last_delta:
            self._unchecked_writes.append(delta)

    def _trace_writes(self) -> None:
        """Mark the nodes for which the writes can change the Core results, or which graph has them as own targets."""
        undoing, large_graphs = _build_undoing_changes(self._unchecked_writes, self._evaluations)
        self._unchecked_writes = []
        for source in self._evaluations if _DEFAULT_GRAPH in undoing else self._evaluations.keys() & undoing.keys():
            is_large = source in large_graphs or _DEFAULT_GRAPH in large_graphs
            for evaluation in self._evaluations[source].values():
                if rows := evaluation.rows_by_focus:
                    nodes = None if is_large else self._find_affected_nodes(evaluation, undoing)
                    self._mark_changed(evaluation, rows if nodes is None else nodes & rows.keys())

    def _find_affected_nodes(self, evaluation: Evaluation, undoing: dict[GraphName, GraphChanges]) -> set[Term] | None:
        """Return the nodes that some changes can affect, or None if finding them takes too long."""
        checkpoints = count()

        def limit_work(_location: str) -> None:
            if next(checkpoints) > _MAX_TRACING_CHECKPOINTS:
                raise EvaluationTooSlow("the change affects too much")

        reader = StoreReader(self._dataset, limit_work)
        default = DataGraph(reader, _DEFAULT_GRAPH, undoing.get(_DEFAULT_GRAPH) or GraphChanges())
        views, nodes = [default], set[Term]()
        if evaluation.source != _DEFAULT_GRAPH:
            named = DataGraph(reader, evaluation.source, undoing.get(evaluation.source) or GraphChanges())
            views.append(MergedGraph(named, default))
            if shared_rows := self._get_default(evaluation).rows_by_focus:
                nodes = {node for node, _ in views[-1].list_changed_hops() if node in shared_rows}
        with contextlib.suppress(EvaluationTooSlow):
            if isinstance(query := evaluation.query, TargetQuery):
                nodes.update(*map(query.find_affected_nodes, views))
            return nodes
        return None

    # --- deltas -------------------------------------------------------------------------------------------------

    def has_work(self) -> bool:
        """Return whether `build_delta` would make progress without further solutions."""
        return bool(self._unchecked_writes) or any(map(self._can_advance, self._unsettled))

    def _can_advance(self, evaluation: Evaluation) -> bool:
        has_room = self.result_count < self._max_results
        return (
            bool(evaluation.changed_nodes or evaluation.unclaimed_digests or (has_room and evaluation.withheld_nodes))
            and evaluation.is_loaded
            and self._get_default(evaluation).is_loaded
        )

    def build_delta(
        self, outdated: Iterable[Evaluation], on_error: Callable[[Evaluation, BrokerError], None]
    ) -> QuadDelta:
        """Return the next change of the reports. An empty change does not imply that all work is done.

        Args:
            outdated: The evaluations whose solutions are older than the dataset.
            on_error: Called for an evaluation whose results cannot be computed. It must call `record_failure`.
        """
        self._trace_writes()
        inserted: set[Quad] = set()
        deleted: set[Quad] = set()
        growth_by_source: Counter[SourceGraph] = Counter()
        remaining_count = _NODES_PER_WRITE
        for evaluation in list(self._unsettled):
            # Each node is taken once at most, because the store does not have the changes so far.
            if remaining_count > 0 and self._can_advance(evaluation):
                try:
                    stored, correct, node_count = self._revise_batch(evaluation, remaining_count)
                except BrokerError as error:
                    on_error(evaluation, error)
                    continue
                remaining_count -= node_count
                inserted |= correct - stored
                deleted |= stored - correct
                growth = count_results(correct) - count_results(stored)
                growth_by_source[evaluation.source] += growth
                self._result_counts[evaluation.source] += growth
                self.result_count += growth
        for stored, correct in chain(self._revise_headers(growth_by_source), self._revise_markers(outdated)):
            inserted |= correct - stored
            deleted |= stored - correct
        self._last_delta = QuadDelta(inserted, deleted)
        return self._last_delta

    def _revise_batch(self, evaluation: Evaluation, max_nodes: int) -> tuple[set[Quad], set[Quad], int]:
        """Return the stored and the correct quads for the next nodes of an evaluation, and the number of nodes."""
        if evaluation.unclaimed_digests and not evaluation.changed_nodes:
            digests = list(islice(evaluation.unclaimed_digests, max_nodes))
            evaluation.unclaimed_digests.difference_update(digests)
            report = _open_report(evaluation.source, self._create_reader())
            return report.read_results_by_digest(digests), set(), len(digests)
        nodes = set(islice(evaluation.changed_nodes or evaluation.withheld_nodes, max_nodes))
        stored, correct = self._compute_quads(lambda reader: self._compare(evaluation, nodes, reader))
        evaluation.changed_nodes -= nodes
        evaluation.withheld_nodes -= nodes
        stored_digests, correct_digests = set(map(find_query_digest, stored)), set(map(find_query_digest, correct))
        evaluation.unclaimed_digests -= stored_digests
        room = self._max_results - self.result_count + len(stored_digests - correct_digests)
        if excess := set(sorted(correct_digests - stored_digests)[max(room, 0) :]):
            evaluation.withheld_nodes |= nodes & evaluation.rows_by_focus.keys()
            correct = {quad for quad in correct if find_query_digest(quad) not in excess}
        return stored, correct, len(nodes)

    def _compare(self, evaluation: Evaluation, nodes: set[Term], reader: StoreReader) -> tuple[set[Quad], set[Quad]]:
        """Return the stored and the correct quads for some focus nodes. This only reads, so it can run in a fork."""
        query, limit = evaluation.query, min(self._max_results + 1, sys.maxsize)
        reader.shape_location = query.location
        default = DataGraph(reader, _DEFAULT_GRAPH, GraphChanges())
        if evaluation.source == _DEFAULT_GRAPH:
            results = evaluation.find_results(nodes, default, limit)
        else:
            named = DataGraph(reader, evaluation.source, GraphChanges())
            results = evaluation.find_results(nodes, MergedGraph(named, default), limit)
            shared = [node for node in results if results[node] and not query.is_own_target(node, named, default)]
            for node, default_results in self._get_default(evaluation).find_results(shared, default, limit).items():
                results[node] = _subtract(results[node], default_results)
        report = _open_report(evaluation.source, reader, query.tag)
        stored: set[Quad] = set()
        correct: set[Quad] = set()
        for node in nodes:
            check = Check(node, query.constraint)
            stored |= report.read_results(check)
            correct |= report.build_results(check, results.get(node, ()))
        return stored, correct

    def _revise_headers(self, growth_by_source: Counter[SourceGraph]) -> Iterator[tuple[set[Quad], set[Quad]]]:
        for source, growth in growth_by_source.items():
            report = _open_report(source, self._create_reader())
            old_count = self._counts.by_source[source] + self._counts.omitted_by_source.get(source, 0)
            yield report.build_header(old_count), report.build_header(old_count + growth)

    def _revise_markers(self, outdated: Iterable[Evaluation]) -> Iterator[tuple[set[Quad], set[Quad]]]:
        """Yield the stored and the correct quads with which reports say that they are pending or incomplete."""
        late = {dependent for evaluation in outdated for dependent in self._list_dependents(evaluation)}
        markers: dict[SourceGraph, set[Quad]] = {source: set() for source in self._marked_sources}
        problems: dict[Evaluation, str] = {}
        for evaluation in [*self._unsettled, *late]:
            default, report = self._get_default(evaluation), DerivedKind.REPORT.name_graph(evaluation.source)
            if problem := evaluation.problem or default.error:
                problems[evaluation] = f"{evaluation.query.location}: {problem:.300}"
                marker = Quad(report, FAILURE, Literal(problems[evaluation]), report)
                markers.setdefault(evaluation.source, set()).add(marker)
            is_loading = not (evaluation.is_loaded and default.is_loaded) and not problem
            if is_loading or evaluation in late or self._can_advance(evaluation):
                markers.setdefault(evaluation.source, set()).add(build_pending_marker(report))
            elif not problem:
                self._unsettled.pop(evaluation, None)
        self.problems = problems
        self.is_pending = any(quad.predicate == PENDING for quads in markers.values() for quad in quads)
        self._marked_sources = {source for source, quads in markers.items() if quads}
        for source, quads in markers.items():
            report, match = DerivedKind.REPORT.name_graph(source), self._dataset.match_quads
            yield {*match(report, PENDING, None, report), *match(report, FAILURE, None, report)}, quads

    def _create_reader(self) -> StoreReader:
        return StoreReader(self._dataset, lambda _location: None)


def build_pending_marker(report: NamedNode) -> Quad:
    """Return the quad with which a report says that the results of some queries are still to come."""
    return Quad(report, PENDING, Literal(True), report)


def _build_undoing_changes(
    writes: Iterable[QuadDelta], graphs: Container[object]
) -> tuple[dict[GraphName, GraphChanges], set[GraphName]]:
    """Return the changes that would undo some writes in `graphs`, and the graphs for which those are incomplete.

    Tracing needs the store and an unwritten change. It finds the same checks for a change and for its reverse.
    """
    is_inserted_by_quad: dict[Quad, bool] = {}
    large_graphs: set[GraphName] = set()
    for delta in writes:
        for quad, is_inserted in chain(zip(delta.inserted, repeat(True)), zip(delta.deleted, repeat(False))):
            if (graph := quad.graph_name) not in graphs:
                continue
            if len(is_inserted_by_quad) >= _MAX_TRACED_QUADS:
                large_graphs.add(graph)
            elif is_inserted_by_quad.pop(quad, None) is None:  # otherwise two writes cancel each other
                is_inserted_by_quad[quad] = is_inserted
    undoing = {graph: GraphChanges() for graph in large_graphs}
    for quad, is_inserted in is_inserted_by_quad.items():
        undoing.setdefault(quad.graph_name, GraphChanges()).record(quad, is_added=not is_inserted)
    return undoing, large_graphs


def _open_report(source: SourceGraph, reader: StoreReader, tag: str = "") -> ReportGraph:
    return ReportGraph(DerivedKind.REPORT.name_graph(source), reader, tag)


def _subtract(results: Sequence[Result], others: Sequence[Result]) -> list[Result]:
    """Return the results that remain when each of `others` cancels one that differs at most in its messages."""
    surplus = Counter((focus, constraint, failure[:2]) for focus, constraint, failure in others)
    remaining = []
    # Equal results cancel first, and the order of the rest must not depend on that of the solutions.
    equal_counts = Counter(others)
    for result in sorted(results, key=lambda result: (not equal_counts[result], str(result.failure))):
        identity = result.focus, result.constraint, result.failure[:2]
        surplus[identity] -= 1
        if surplus[identity] < 0:
            remaining.append(result)
    return remaining
