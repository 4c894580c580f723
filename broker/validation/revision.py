"""Computing how the reports must change. This only reads, so it can be abandoned, or run in a fork."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from pyoxigraph import DefaultGraph, NamedNode, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.derived_graphs import DerivedKind, GraphSelection, SourceGraph
from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import GraphName, QuadDelta

from .counts import ResultCounts
from .data_graph import DataGraph, GraphChanges, StoreReader
from .dependencies import DependencyIndex
from .interpreter import Interpreter
from .report import ReportGraph, count_results

_DEFAULT_GRAPH = DefaultGraph()


class ValidationSetup(NamedTuple):
    """The parts of a validator that every revision uses."""

    dataset: Dataset
    dependencies: DependencyIndex
    selection: GraphSelection
    counts: ResultCounts

    def list_sources(self) -> list[SourceGraph]:
        """Return the stored graphs that are to be validated."""
        graphs = [_DEFAULT_GRAPH, *(graph for graph in self.dataset.store.named_graphs() if type(graph) is NamedNode)]
        return [graph for graph in graphs if graph in self.selection]  # type: ignore[misc]  # no blank node is left


class ReportChange(NamedTuple):
    """The quads that the report graphs gain and lose."""

    inserted: set[Quad]
    deleted: set[Quad]


class ReportRevision:
    """One computation of a `ReportChange`.

    Args:
        setup: The shapes and the dataset.
        max_results: The number of results in all reports above which no more may be added.
        checkpoint: Called at intervals with the location of the current shape. It may raise to end the computation.

    Its methods raise `RequestTooLarge` if there are too many results.
    """

    def __init__(self, setup: ValidationSetup, max_results: float, checkpoint: Callable[[str], None]) -> None:
        self._setup = setup
        self._max_results = max_results
        self._reader = StoreReader(setup.dataset, checkpoint)
        self._change = ReportChange(set(), set())
        self._added_count = self._removed_count = 0

    def validate_everything(self, delta: QuadDelta) -> ReportChange:
        """Return the change that corrects the reports of all selected graphs, whatever they contain now.

        The graphs are seen after the unwritten `delta`, which must not create or drop any of them.
        """
        changes = self._index_changes(delta)
        schema = DataGraph(self._reader, _DEFAULT_GRAPH, changes.get(_DEFAULT_GRAPH) or GraphChanges())
        for source in self._setup.list_sources():
            self._validate_graph(source, self._view_graph(source, changes.get(source) or GraphChanges(), schema))
        return self._change

    def validate_delta(self, delta: QuadDelta) -> ReportChange:
        """Return the change that follows from an unwritten delta, except for the reports of dropped graphs."""
        setup = self._setup
        changes = self._index_changes(delta)
        schema = DataGraph(self._reader, _DEFAULT_GRAPH, changes.get(_DEFAULT_GRAPH) or GraphChanges())
        graphs = {*changes, *(setup.list_sources() if schema.changes.moved_classes else ())}
        for source in graphs - delta.dropped_graphs:
            if isinstance(source, NamedNode | DefaultGraph) and source in setup.selection:
                data = self._view_graph(source, changes.get(source) or GraphChanges(), schema)
                if data.changes.hides_stored or source not in setup.counts.by_source:
                    self._validate_graph(source, data)
                else:
                    self._validate_changes(source, data)
        growth = self._added_count - self._removed_count
        if growth > 0:
            dropped_count = sum(setup.counts.by_source.get(graph, 0) for graph in delta.dropped_graphs)
            self._check_result_count(setup.counts.total - dropped_count + growth)
        return self._change

    def _index_changes(self, delta: QuadDelta) -> dict[GraphName, GraphChanges]:
        """Return the changes that the shapes can notice, with an entry for each changed graph that may concern them."""
        index, selection = self._setup.dependencies, self._setup.selection
        changes: dict[GraphName, GraphChanges] = {graph: GraphChanges() for graph in delta.created_graphs}
        for quad, is_added in _list_changed_quads(delta):
            self._reader.count_steps()
            graph = quad.graph_name
            if graph not in changes and (graph == _DEFAULT_GRAPH or graph in selection):
                changes[graph] = GraphChanges(hides_stored=graph in delta.emptied_graphs)
            if graph in changes and index.can_notice(quad.predicate):
                changes[graph].record(quad, is_added=is_added)
        return changes

    def _view_graph(self, source: SourceGraph, changes: GraphChanges, schema: DataGraph) -> DataGraph:
        return schema if source == _DEFAULT_GRAPH else DataGraph(self._reader, source, changes, schema)

    def _validate_graph(self, source: SourceGraph, data: DataGraph) -> None:
        report = ReportGraph(DerivedKind.REPORT.name_graph(source), self._reader)
        quads: set[Quad] = set()
        earlier_count = self._added_count
        for check, results in Interpreter(data, self._check_result_count).run_checks(
            self._setup.dependencies.list_all_checks(data)
        ):
            self._added_count += len(results)
            self._check_result_count(self._added_count)
            quads |= report.build_results(check, results)
        self._removed_count += self._setup.counts.by_source.get(source, 0)
        self._replace(report.read_all(), quads | report.build_header(self._added_count - earlier_count))

    def _validate_changes(self, source: SourceGraph, data: DataGraph) -> None:
        report = ReportGraph(DerivedKind.REPORT.name_graph(source), self._reader)
        old_count = new_count = self._setup.counts.by_source[source]
        checks = self._setup.dependencies.find_affected_checks(data)
        for check, results in Interpreter(data, self._check_result_count).run_checks(checks):
            stored = report.read_results(check) if old_count else set()
            if results or stored:
                stored_count = count_results(stored)
                new_count += len(results) - stored_count
                self._added_count += len(results)
                self._removed_count += stored_count
                if len(results) > stored_count:
                    self._check_result_count(self._added_count)
                self._replace(stored, report.build_results(check, results))
        if bool(old_count) != bool(new_count):
            self._replace(report.build_header(old_count), report.build_header(new_count))

    def _replace(self, old: set[Quad], new: set[Quad]) -> None:
        self._change.inserted.update(new - old)
        self._change.deleted.update(old - new)

    def _check_result_count(self, count: int) -> None:
        if count > self._max_results:
            raise RequestTooLarge(
                f"validation finds more than {self._max_results} results (validation.max_results): nothing has changed"
            )


def _list_changed_quads(delta: QuadDelta) -> Iterator[tuple[Quad, bool]]:
    yield from ((quad, True) for quad in delta.inserted)
    yield from ((quad, False) for quad in delta.deleted)
