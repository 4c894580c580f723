"""The validator, which extends the delta of each update by the change of the reports before the delta is written.

The reports are graphs of the dataset (`broker/model/derived_graphs.py`), so queries, subscriptions, the journal and
followers need to know nothing about shapes. They are also all that validation remembers: the checks to repeat are found
in the data (dependencies.py), and their earlier results in the report (report.py). An update that is refused, fails or
is rolled back therefore leaves nothing behind.

The results of SPARQL constraints and targets are not part of that delta. They follow in a write of their own
(query_results.py), and the validator leaves them as they are.

A start validates everything, unless a stamp shows that the reports are still right
(`broker/dataset/durability/stamp.py`).
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.config import Config
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.graph_settings import expand_selection
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.durability.stamp import DerivationStamp
from triplewire.broker.errors import BrokerError, DeadlineExceeded, RequestTooLarge
from triplewire.broker.journal.line_sets import amend_quad_set
from triplewire.broker.model import Bindings, BindingsDelta, QuadDelta, Query
from triplewire.broker.model.derived_graphs import (
    CHECKS_NOTHING,
    FAILURE,
    PENDING,
    SKIPPED_PARTS,
    DerivedKind,
    SourceGraph,
)
from triplewire.broker.rights import Rights
from triplewire.broker.runtime.progress import log_progress
from triplewire.broker.store.computation import QUAD_SETS_CODEC, ComputationRunner
from triplewire.broker.store.computation_watch import ComputationWatch
from triplewire.broker.update.derived import add_graph_drops
from triplewire.broker.update.general_planner import WhereClauseEvaluator

from .counts import ResultCounts, find_report_source
from .data_graph import StoreReader
from .dependencies import DependencyIndex
from .evaluation import Evaluation
from .query_results import QueryResults, build_pending_marker
from .reader import LoadedShapes
from .refusal import find_refusal
from .report import find_query_digest, get_query_tag
from .revision import ReportChange, ReportRevision, ValidationSetup
from .vocabulary import sh

_QUADS_PER_PAUSE = 1024
_MAX_UNSUPPORTED_IN_HEALTH = 100


class ShapeValidator:
    """The `Validator` for the shapes that the settings name. Only the core uses it, with the store lock held."""

    def __init__(
        self,
        dataset: Dataset,
        config: Config,
        evaluator: WhereClauseEvaluator | None,
        watch: ComputationWatch,
        loaded_shapes: LoadedShapes,
    ) -> None:
        shapes, self._unsupported, self._queries, digest = loaded_shapes
        self.has_queries = bool(self._queries)
        self._query_tags = {query.tag for query in self._queries}
        self._query_results: QueryResults | None = None
        self._shape_count = len(shapes)
        self._config = config.validation
        self._timeout_s = config.limits.update_s
        self._dataset = dataset
        self._counts = ResultCounts(dataset)
        self._index = DependencyIndex(shapes)
        self._selection = select_source_graphs(config)[DerivedKind.REPORT]
        caveats = {SKIPPED_PARTS: Literal(len(self._unsupported))} if self._unsupported else {}
        if not self._queries and not any(shape.has_targets and shape.constraints for shape in shapes):
            caveats[CHECKS_NOTHING] = Literal(True)
        self._setup = ValidationSetup(dataset, self._index, self._selection, self._counts, caveats)
        self._runner = ComputationRunner(
            dataset, evaluator, QUAD_SETS_CODEC, "the validation", "the shape", watch=watch
        )
        self._pause = None if evaluator is None else evaluator.release_store_lock_briefly
        self._refused_count = self._over_limit_count = 0
        self._busy_s = 0.0
        graphs = sorted(set(expand_selection(self._config.graphs, config.sparql.prefixes)))
        # The limits can decide which parts of the shapes are supported.
        settings = [digest, str(self._config.max_results), *graphs, *self._unsupported]
        storage = dataset.persistent_storage
        self._stamp = None if storage is None else DerivationStamp(storage, "validation", settings)

    def resume_from_stamp(self) -> QuadDelta | None:
        """Return the start's change of the reports if a newly opened dataset needs no validation, and else None."""
        if self._stamp is None or not self._stamp.holds():
            return None
        self._counts.recount()
        # Corrections of the data can have made room for omitted results. The total includes the results of queries.
        may_have_room = self.has_queries or self._counts.total < self._config.max_results
        if self._counts.omitted_by_source and may_have_room:
            return None
        change = ReportChange(set(), set())
        self._spare_query_results(change, self._setup.list_sources())
        return self._amend_delta(QuadDelta(frozenset(), frozenset()), change, ())

    def write_stamp(self) -> None:
        """Let the next start skip the validation, because the reports now agree with the shapes."""
        if self._stamp is not None:
            self._stamp.write()

    def remove_stamp(self) -> None:
        """Make the next start validate, because other shapes are about to apply. Raise `StoreError` if that fails."""
        if self._stamp is not None:
            self._stamp.remove()

    def count_stored_results(self) -> None:
        """Count the results again, because the dataset was filled without a write."""
        self._counts.recount()

    def recompute(self) -> QuadDelta:
        """Return the delta that makes the reports agree with the data and the shapes, whatever they contain now.

        Results beyond `validation.max_results` are left out, so that no data can prevent a start or a takeover.

        Raises:
            BrokerError: As `ComputationRunner.run` does. There is no time limit.
        """
        self._counts.recount()
        return self._validate_everything(QuadDelta(frozenset(), frozenset()), may_omit=True)

    def revalidate(self, delta: QuadDelta, *, may_omit: bool = False) -> QuadDelta:
        """Return a change of inferred triples together with what makes the reports agree with the data after it.

        Raises:
            RequestTooLarge: The reports are complete, and could not stay so, unless they `may_omit` results.
            BrokerError: As `recompute` does.
        """
        self._counts.recount()
        return self._validate_everything(delta, may_omit=may_omit or bool(self._counts.omitted_by_source))

    def _validate_everything(self, delta: QuadDelta, *, may_omit: bool) -> QuadDelta:
        with log_progress("validating the dataset", "checks") as progress:
            change = self._run(
                lambda revision: revision.validate_everything(delta, progress, may_omit=may_omit),
                self._config.max_results,
                math.inf,
            )
        outdated_sources = DerivedKind.REPORT.list_graphs(self._dataset.store).keys() - self._setup.list_sources()
        is_followed = self._query_results is not None and self._query_results.is_open
        self._spare_query_results(change, () if is_followed else self._setup.list_sources())
        return self._amend_delta(delta, change, outdated_sources)

    def detach(self) -> None:
        """Stop following the dataset."""
        self._counts.detach()

    def add_results(self, delta: QuadDelta, *, is_refusable: bool) -> QuadDelta:
        """Return a delta together with its change of the reports. The limits apply only if it `is_refusable`.

        Raises:
            BrokerError, CannotRunInline: As `ComputationRunner.run` does.
        """
        if not self._concerns_reports(delta):
            return delta
        # The queries have a limit of their own, so that their results never cause an update to be refused.
        query_result_count = 0 if self._query_results is None else self._query_results.result_count
        max_results = self._config.max_results + query_result_count
        limits = (max_results, self._timeout_s) if is_refusable else (math.inf, math.inf)
        change = self._run(lambda revision: revision.validate_delta(delta), *limits)
        self._spare_query_results(change, ())
        return self._amend_delta(delta, change, [graph for graph in delta.dropped_graphs if graph in self._selection])

    def open_query_results(self) -> QueryResults:
        """Start to follow the results of the SPARQL constraints and targets. The caller must close the result."""
        dataset, max_results = self._dataset, self._config.max_results

        def compute_quads(compute: Callable[[StoreReader], Sequence[set[Quad]]]) -> Sequence[set[Quad]]:
            return self._runner.run(lambda checkpoint: compute(StoreReader(dataset, checkpoint)), self._timeout_s)

        self._query_results = QueryResults(dataset, self._queries, self._counts, max_results, compute_quads)
        return self._query_results

    def evaluate_queries_once(self, evaluate: Callable[[Query], Bindings], write: Callable[[QuadDelta], None]) -> None:
        """Add the results of the SPARQL constraints and targets to the reports of a store that has no core."""
        with contextlib.closing(self.open_query_results()) as results:

            def record_failure(evaluation: Evaluation, error: BrokerError) -> None:
                results.record_failure(evaluation, error.description)

            for evaluation in results.update_sources()[0]:
                try:
                    results.receive(evaluation, BindingsDelta.first(evaluate(evaluation.request)))
                except BrokerError as error:
                    record_failure(evaluation, error)
            while results.is_pending:
                write(results.build_delta((), record_failure))

    def check_violations(self, delta: QuadDelta, rights: Rights) -> None:
        """Raise `ValidationFailed` if the settings refuse new violations, and a delta from `add_results` has any."""
        if self._config.refuse and (refusal := find_refusal(delta, rights, self._dataset)) is not None:
            self._refused_count += 1
            raise refusal

    def describe_problem(self) -> str:
        """Describe which results the reports lack, or return an empty text. Any thread may call this."""
        if omitted_count := self._counts.omitted_total:
            return (
                f"the reports are incomplete: the results of {omitted_count} failed checks do not fit into "
                f"validation.max_results ({self._config.max_results}); raise it, or correct the data"
            )
        return ""

    def health(self) -> dict[str, Any]:
        """Return the `validation` section of the health report. Any thread may call this."""
        counts = self._counts
        return {
            "shapes": self._shape_count,
            "graphs": len(counts.by_source),
            "results": counts.total,
            "violations": counts.by_severity[sh("Violation")],
            "warnings": counts.by_severity[sh("Warning")],
            "omitted": counts.omitted_total,
            "refuse": self._config.refuse,
            "refused": self._refused_count,
            "over_limit": self._over_limit_count,
            "busy_s": round(self._busy_s, 3),
            "background": self._runner.fork_count,
            "queries": len(self._queries),
            "skipped": len(self._unsupported),
            "unsupported": self._unsupported[:_MAX_UNSUPPORTED_IN_HEALTH],
        }

    def _concerns_reports(self, delta: QuadDelta) -> bool:
        """Return whether a delta may change a report. Most sensor readings cost no more than this."""
        if delta.created_graphs or delta.dropped_graphs:
            return True
        reported_graphs, has_named_reports = self._counts.by_source, self._counts.has_named_reports
        for number, quad in enumerate(chain(delta.inserted, delta.deleted), 1):
            graph = quad.graph_name
            is_reported = graph in reported_graphs
            if is_reported or (has_named_reports and type(graph) is DefaultGraph):
                if self._index.can_notice(quad.predicate):
                    return True
                if has_named_reports and self._setup.can_change_own_targets(quad, delta):
                    return True
            if not is_reported and graph in self._selection:
                return True
            if not number % _QUADS_PER_PAUSE and self._pause is not None:
                self._pause()
        return False

    def _run(
        self, revise: Callable[[ReportRevision], ReportChange], max_results: float, timeout_s: float
    ) -> ReportChange:
        started_at = time.perf_counter()
        try:
            return ReportChange(
                *self._runner.run(lambda check: revise(ReportRevision(self._setup, max_results, check)), timeout_s)
            )
        except (RequestTooLarge, DeadlineExceeded):
            self._over_limit_count += 1
            raise
        finally:
            self._busy_s += time.perf_counter() - started_at

    def _spare_query_results(self, change: ReportChange, unfollowed_sources: Iterable[SourceGraph]) -> None:
        """Correct a change that has replaced whole reports, so that it keeps what the queries have put there.

        New reports, and those of `unfollowed_sources`, are marked as pending.
        """
        if not self._queries:
            return
        spared = {quad for quad in change.deleted if get_query_tag(find_query_digest(quad)) in self._query_tags}
        change.deleted.difference_update(spared, [q for q in change.deleted if q.predicate in (PENDING, FAILURE)])
        store, conforms = self._dataset.store, sh("conforms")
        for report in {quad.graph_name for quad in spared}:
            assert isinstance(report, NamedNode)
            change.inserted.discard(Quad(report, conforms, Literal(True), report))
            change.deleted.discard(Quad(report, conforms, Literal(False), report))
        sources = {find_report_source(quad.graph_name) for quad in change.inserted if quad.predicate == conforms}
        new_sources = [source for source in sources if source is not None and source not in self._counts.by_source]
        marks = (build_pending_marker(DerivedKind.REPORT.name_graph(s)) for s in (*new_sources, *unfollowed_sources))
        change.inserted.update(mark for mark in marks if mark not in store)

    def _amend_delta(self, delta: QuadDelta, change: ReportChange, ended_sources: Iterable[SourceGraph]) -> QuadDelta:
        """Add a change of the reports to a delta, and drop the reports of `ended_sources`."""
        store = self._dataset.store
        if change.inserted or change.deleted:
            reports = {graph for quad in change.inserted if type(graph := quad.graph_name) is NamedNode}
            new_reports = {report for report in reports if not store.contains_named_graph(report)}
            delta = replace(
                delta,
                inserted=amend_quad_set(delta.inserted, frozenset(), change.inserted),
                deleted=amend_quad_set(delta.deleted, frozenset(), change.deleted),
                implicitly_created_graphs=delta.implicitly_created_graphs | new_reports,
            )
        ended_reports = [DerivedKind.REPORT.name_graph(source) for source in ended_sources]
        return add_graph_drops(store, delta, ended_reports, self._pause) if ended_reports else delta
