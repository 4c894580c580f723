"""Computing how the reports must change. This only reads, so it can be abandoned, or run in a fork.

A start cannot refuse the data that it finds. It keeps every stored result that still holds, and adds others up to the
limit. A report that lacks results says how many checks they belong to. Updates keep that number exact: they also run
the affected checks on the earlier data, which distinguishes the omitted results from the new ones.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from itertools import islice
from typing import Any, NamedTuple, TypeAlias

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.model.derived_graphs import OMITTED_CHECKS, DerivedKind, GraphSelection, SourceGraph
from triplewire.broker.runtime.progress import Progress

from . import named_graphs
from .allowance import ResultAllowance
from .counts import ResultCounts
from .data_graph import DataGraph, GraphChanges, StoreReader
from .dependencies import DependencyIndex
from .interpreter import Interpreter, Result
from .named_graphs import NamedGraphInterpreter
from .report import ReportGraph, count_results
from .shapes import Check
from .vocabulary import sh

_Outcomes: TypeAlias = Iterable[tuple[Check, list[Result]]]

_DEFAULT_GRAPH = DefaultGraph()
_RESULT = sh("result")
_CHECKS_PER_BATCH = 2000
_SAMPLED_QUADS = 8


class ValidationSetup(NamedTuple):
    """The parts of a validator that every revision uses. Each report describes itself with the `caveats`."""

    dataset: Dataset
    dependencies: DependencyIndex
    selection: GraphSelection
    counts: ResultCounts
    caveats: Mapping[NamedNode, Literal]

    def list_sources(self) -> list[SourceGraph]:
        """Return the stored graphs that are to be validated."""
        graphs = [_DEFAULT_GRAPH, *(graph for graph in self.dataset.store.named_graphs() if type(graph) is NamedNode)]
        return [graph for graph in graphs if graph in self.selection]  # type: ignore[misc]  # no blank node is left

    def can_change_own_targets(self, quad: Quad, delta: QuadDelta) -> bool:
        """Return whether a quad of an unwritten delta, of any property, can decide which named graph owns a target."""
        subject: Any = quad.subject
        is_target_node = subject in self.dependencies.target_nodes
        if type(quad.graph_name) is DefaultGraph and not is_target_node:
            return False
        if is_target_node or delta.is_large:
            return True
        match = self.dataset.match_quads
        samples = list(islice(match(subject, None, None, quad.graph_name), _SAMPLED_QUADS))
        if any(sample not in delta.deleted for sample in samples):
            return False  # the graph describes the subject before and after
        return any(match(subject, None, None, _DEFAULT_GRAPH)) or any(match(None, None, subject, _DEFAULT_GRAPH))


class ReportChange(NamedTuple):
    """The quads that the report graphs gain and lose."""

    inserted: set[Quad]
    deleted: set[Quad]


class _Graphs(NamedTuple):
    """The graph to validate and the default graph, which can be the same."""

    source: DataGraph
    default: DataGraph

    def view_before_changes(self) -> _Graphs:
        default = self.default.view_before_changes()
        return _Graphs(default if self.source is self.default else self.source.view_before_changes(), default)

    def list_all_checks(self, index: DependencyIndex) -> Iterator[Check]:
        if self.source is self.default:
            return index.list_all_checks(self.source)
        return named_graphs.list_all_checks(index, *self)

    def create_interpreter(self, check_result_count: Callable[[int], None]) -> Interpreter | NamedGraphInterpreter:
        if self.source is self.default:
            return Interpreter(self.source, check_result_count)
        return NamedGraphInterpreter(self.source, self.default, check_result_count)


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

    def validate_everything(self, delta: QuadDelta, progress: Progress, *, may_omit: bool) -> ReportChange:
        """Return the change that corrects the reports of all selected graphs, whatever they contain now.

        The graphs are seen after the unwritten `delta`, which must not create or drop any of them. With `may_omit`,
        results beyond the limit are left out, and cause no error. `progress` counts the checks.
        """
        progress.count = 0  # an earlier attempt may have been abandoned
        changes = self._index_changes(delta)
        default = self._view_default_graph(changes)
        allowance = ResultAllowance(self._max_results)
        sources = self._setup.list_sources()
        for source in sources:
            self._correct_report(source, self._view_graphs(source, changes, default), allowance, progress)
        for quads in allowance.accept_offers():
            self._reader.count_steps(1)
            self._retain_or_insert(quads)
        if allowance.omitted_counts and not may_omit:
            raise self._build_limit_error()
        for source in sources:
            header = self._build_header(source, allowance.result_counts[source], allowance.omitted_counts[source])
            self._retain_or_insert(header)
        return self._change

    def _correct_report(
        self, source: SourceGraph, graphs: _Graphs, allowance: ResultAllowance, progress: Progress
    ) -> None:
        """Delete all of a report but the results that still hold, and offer the new results to `allowance`."""
        report = self._open_report(source)
        stored = report.read_all()
        self._change.deleted.update(stored)
        for check, results in self._run_checks_that_fit(graphs, graphs.list_all_checks(self._setup.dependencies)):
            progress.count += 1
            if results is None:
                allowance.omitted_counts[source] += 1
            elif results:
                quads = report.build_results(check, results)
                if all(quad in stored for quad in quads if quad.predicate == _RESULT):
                    allowance.result_counts[source] += len(results)
                    self._retain_or_insert(quads)
                else:
                    allowance.offer(source, len(results), quads)

    def validate_delta(self, delta: QuadDelta) -> ReportChange:
        """Return the change that follows from an unwritten delta, except for the reports of dropped graphs."""
        setup, counts = self._setup, self._setup.counts
        changes = self._index_changes(delta)
        default = self._view_default_graph(changes)
        graphs: set[object] = set(changes)
        default_checks: Collection[Check] = ()
        is_default_new = _DEFAULT_GRAPH in changes and (
            default.changes.hides_stored
            or (_DEFAULT_GRAPH in setup.selection and _DEFAULT_GRAPH not in counts.by_source)
        )
        if is_default_new:
            graphs.update(counts.by_source)
        elif _DEFAULT_GRAPH in changes:
            default_checks, concerned_graphs = self._validate_default_changes(default)
            graphs = (graphs | concerned_graphs) - {_DEFAULT_GRAPH}
        default_change_size = len(default_checks) + len(default.changes.added) + len(default.changes.removed)
        for source in graphs - delta.dropped_graphs:
            if isinstance(source, NamedNode | DefaultGraph) and source in setup.selection:
                views = self._view_graphs(source, changes, default)
                if is_default_new or self._prefers_full_validation(views.source, default_change_size):
                    self._validate_graph(source, views)
                else:
                    checks = named_graphs.find_affected_checks(setup.dependencies, *views).union(default_checks)
                    self._record_outcomes(source, views, self._run_checks(views, checks))
        growth = self._added_count - self._removed_count
        if growth > 0:
            dropped_count = sum(counts.by_source.get(graph, 0) for graph in delta.dropped_graphs)
            if growth > dropped_count and counts.total - dropped_count + growth > self._max_results:
                raise self._build_limit_error()
        return self._change

    def _index_changes(self, delta: QuadDelta) -> dict[GraphName, GraphChanges]:
        """Return the changes that the shapes can notice, with an entry for each changed graph that may concern them."""
        index, selection = self._setup.dependencies, self._setup.selection
        target_nodes = index.target_nodes
        changes: dict[GraphName, GraphChanges] = {graph: GraphChanges() for graph in delta.created_graphs}
        for quad, is_added in _list_changed_quads(delta):
            self._reader.count_steps()
            graph = quad.graph_name
            is_default = type(graph) is DefaultGraph
            if graph not in changes and (is_default or graph in selection):
                changes[graph] = GraphChanges(hides_stored=graph in delta.emptied_graphs)
            if (graph_changes := changes.get(graph)) is None:
                continue
            if index.can_notice(quad.predicate):
                graph_changes.record(quad, is_added=is_added)
            if not is_default or (target_nodes and quad.subject in target_nodes):
                graph_changes.count_subject(quad.subject, is_added=is_added)
        return changes

    def _view_default_graph(self, changes: Mapping[GraphName, GraphChanges]) -> DataGraph:
        return DataGraph(self._reader, _DEFAULT_GRAPH, changes.get(_DEFAULT_GRAPH) or GraphChanges())

    def _view_graphs(
        self, source: SourceGraph, changes: Mapping[GraphName, GraphChanges], default: DataGraph
    ) -> _Graphs:
        if source == _DEFAULT_GRAPH:
            return _Graphs(default, default)
        return _Graphs(DataGraph(self._reader, source, changes.get(source) or GraphChanges()), default)

    def _open_report(self, source: SourceGraph) -> ReportGraph:
        return ReportGraph(DerivedKind.REPORT.name_graph(source), self._reader)

    def _validate_default_changes(self, default: DataGraph) -> tuple[Collection[Check], set[object]]:
        """Revise the report on the default graph. Return the affected checks, and the graphs that they may concern."""
        index, counts, graphs = self._setup.dependencies, self._setup.counts, _Graphs(default, default)
        has_report = _DEFAULT_GRAPH in counts.by_source
        if not counts.has_named_reports:
            if has_report:
                outcomes = self._run_checks(graphs, index.find_affected_checks(default))
                self._record_outcomes(_DEFAULT_GRAPH, graphs, outcomes)
            return (), set()
        change = named_graphs.DefaultGraphChange(index, default)
        outcomes = change.observe(self._run_checks(graphs, change.checks))
        if has_report:
            self._record_outcomes(_DEFAULT_GRAPH, graphs, outcomes)
        else:
            deque(outcomes, maxlen=0)
        return change.checks, change.find_concerned_graphs(counts.by_source) | counts.omitted_by_source.keys()

    def _prefers_full_validation(self, named: DataGraph, default_change_size: int) -> bool:
        """Return whether a graph is new or emptied, or so small that tracing the default graph's change costs more."""
        counts = self._setup.counts
        if named.changes.hides_stored or named.name not in counts.by_source:
            return True
        is_complete = named.name not in counts.omitted_by_source
        return is_complete and default_change_size > 0 and named.is_smaller_than(default_change_size)

    def _run_checks(self, graphs: _Graphs, checks: Iterable[Check]) -> _Outcomes:
        return graphs.create_interpreter(self._check_result_count).run_checks(checks)

    def _validate_graph(self, source: SourceGraph, graphs: _Graphs) -> None:
        report = self._open_report(source)
        quads: set[Quad] = set()
        earlier_count = self._added_count
        checks = graphs.list_all_checks(self._setup.dependencies)
        for check, results in self._run_checks(graphs, checks):
            self._added_count += len(results)
            self._check_result_count(self._added_count)
            quads |= report.build_results(check, results)
        self._removed_count += self._setup.counts.by_source.get(source, 0)
        self._replace(report.read_all(), quads | self._build_header(source, self._added_count - earlier_count, 0))

    def _record_outcomes(self, source: SourceGraph, graphs: _Graphs, outcomes: _Outcomes) -> None:
        """Replace the stored results of some checks. Results that an incomplete report has omitted stay omitted."""
        report = self._open_report(source)
        old_count = new_count = self._setup.counts.by_source[source]
        old_omitted_count = new_omitted_count = self._setup.counts.omitted_by_source.get(source, 0)
        earlier_results: dict[Check, list[Result] | None] = {}
        if old_omitted_count:
            outcomes = list(outcomes)
            earlier_results.update(self._run_checks_that_fit(graphs.view_before_changes(), dict(outcomes)))
        for check, results in outcomes:
            stored = report.read_results(check) if old_count else set()
            if not (results or stored or old_omitted_count):
                continue
            quads, count = report.build_results(check, results), len(results)
            if old_omitted_count:
                earlier = earlier_results[check]
                omitted = (quads if earlier is None else report.build_results(check, earlier)) - stored
                new_omitted_count += bool(quads & omitted) - (earlier is None or bool(omitted))
                quads -= omitted
                count = count_results(quads)
            stored_count = count_results(stored)
            new_count += count - stored_count
            self._added_count += count
            self._removed_count += stored_count
            if count > stored_count:
                self._check_result_count(self._added_count)
            self._replace(stored, quads)
        if bool(old_count) != bool(new_count) or old_omitted_count != new_omitted_count:
            self._replace(
                self._build_header(source, old_count, old_omitted_count),
                self._build_header(source, new_count, new_omitted_count),
            )

    def _run_checks_that_fit(
        self, graphs: _Graphs, checks: Iterable[Check]
    ) -> Iterator[tuple[Check, list[Result] | None]]:
        """Yield each check with its results, or with None if they alone exceed the limit."""
        remaining = iter(checks)
        interpreter = graphs.create_interpreter(self._check_result_count)
        halves: list[list[Check]] = []  # of a batch that has such a check
        while batch := halves.pop() if halves else list(islice(remaining, _CHECKS_PER_BATCH)):
            try:
                outcomes = list(interpreter.run_checks(batch))
            except RequestTooLarge:
                interpreter = graphs.create_interpreter(self._check_result_count)
                if middle := len(batch) // 2:
                    halves += [batch[:middle], batch[middle:]]
                else:
                    yield batch[0], None
            else:
                yield from outcomes

    def _build_header(self, source: SourceGraph, result_count: int, omitted_count: int) -> set[Quad]:
        name = DerivedKind.REPORT.name_graph(source)
        caveats = {**self._setup.caveats, **({OMITTED_CHECKS: Literal(omitted_count)} if omitted_count else {})}
        header = self._open_report(source).build_header(result_count + omitted_count)
        return header | {Quad(name, predicate, value, name) for predicate, value in caveats.items()}

    def _replace(self, old: set[Quad], new: set[Quad]) -> None:
        self._change.inserted.update(new - old)
        self._change.deleted.update(old - new)

    def _retain_or_insert(self, quads: set[Quad]) -> None:
        """Add quads to a report. Those of them that are stored must be marked as deleted."""
        self._change.inserted.update(quads - self._change.deleted)
        self._change.deleted.difference_update(quads)

    def _check_result_count(self, count: int) -> None:
        """Stop a computation that has found more results than the limit, and more than the reports have now."""
        if count > self._max_results and count > self._setup.counts.total:
            raise self._build_limit_error()

    def _build_limit_error(self) -> RequestTooLarge:
        return RequestTooLarge(
            f"validation finds more than {self._max_results} results (validation.max_results): nothing has changed"
        )


def _list_changed_quads(delta: QuadDelta) -> Iterator[tuple[Quad, bool]]:
    yield from ((quad, True) for quad in delta.inserted)
    yield from ((quad, False) for quad in delta.deleted)
