"""The embedded store: Oxigraph in the broker's own process, in memory or on disk.

An update goes through the planners (`broker/update/planners.py`), which compute its delta, and the dataset
then writes that delta. Only the core writes, because concurrent updates of an on-disk store lose data.

A query is validated and translated (`query_preparer.py`) before Oxigraph sees it. Queries may run on any thread, and
see a consistent snapshot.

A pyoxigraph iterator aborts the process if another thread touches it. So no iterator leaves the function that
created it: results leave as `Bindings`, or as serialized bytes that are written into a sink.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, replace
from functools import partial
from itertools import islice
from typing import Any, cast

import pyoxigraph
from pyoxigraph import Quad

from triplewire.broker.config import IdempotencyConfig, LimitsConfig, SparqlConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.delta_writer import add_implicitly_created_graphs
from triplewire.broker.derived_graphs import DerivedKind, is_derived_graph, refuse_derived_graphs
from triplewire.broker.errors import Conflict, StoreError
from triplewire.broker.model import (
    HISTORY_EDIT_PREFIX,
    Bindings,
    ElementOutcome,
    Elements,
    GraphStoreWrite,
    JournalReplayRequest,
    QuadDelta,
    QuadMatcher,
    Query,
    Row,
    SnapshotPurpose,
    Update,
    VariableValues,
)
from triplewire.broker.readers.child import detect_query_form
from triplewire.broker.readers.engine_errors import translate_query_errors
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser, SerializedResultSink, ValidatedQuery
from triplewire.broker.rights import ALL_RIGHTS, Rights, graph_name_for_rights
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.workarounds.evaluation import run_translated_query
from triplewire.broker.update.derived import compute_removal_delta, protect_derived_graphs
from triplewire.broker.update.effects import Effect
from triplewire.broker.update.elements import plan_elements
from triplewire.broker.update.graph_writes import compute_graph_write_delta
from triplewire.broker.update.planners import build_update_planners
from triplewire.broker.update.snapshots import plan_snapshot
from triplewire.broker.update.split import SplitUpdateText
from triplewire.broker.update.staged import PendingQuadChanges
from triplewire.broker.update.validation import parse_absolute_iri
from triplewire.broker.wire.serializers import write_results

from .cached_view import CachedStoreView, ProtectedStoreView
from .evaluator import PointInTimeDatasetView, TimeLimitedQueryEvaluator
from .figure_supply import FigureReader, FigureSupply, Prober
from .idempotency import IdempotencyTracker
from .lost_files import retry_after_rebuild
from .protocol import (
    BeforeWriteCallback,
    CancelableResultSink,
    GraphDeriver,
    Reasoner,
    Validator,
    ignore_before_write,
    never_cancel,
)
from .query_check import try_check_query
from .query_preparer import QueryPreparer
from .rows import collect_bindings, evaluate_with_variable_values

_LARGE_DELTA_MIN_QUAD_COUNT = 20_000
_ROWS_PER_SCANNED_BATCH = 20_000


class EmbeddedStore:
    """The `Store` that runs Oxigraph in the broker's own process.

    Args:
        dataset: The quads and their journal.
        sparql_config: The default base IRI and prefixes, and the hosts that queries may contact.
        limits: The limits on requests and results.
        reader_pool: The processes that evaluate clients' queries.
        query_evaluator: The evaluator for subscriptions and for the WHERE clauses of updates.
        idempotency: How many idempotency keys to remember, and for how long.

    Without `reader_pool` or `query_evaluator`, the calling thread evaluates those queries, and nothing can stop them.
    """

    def __init__(
        self,
        dataset: Dataset,
        sparql_config: SparqlConfig,
        limits: LimitsConfig,
        reader_pool: ReaderProcessPool | None = None,
        query_evaluator: TimeLimitedQueryEvaluator | None = None,
        *,
        idempotency: IdempotencyConfig | None = None,
    ) -> None:
        self.dataset = dataset
        self.reader_pool = reader_pool
        self.query_evaluator = query_evaluator
        self.reasoner: Reasoner | None = None  # if inference is on; set only between updates
        self.validator: Validator | None = None  # likewise, if validation is on
        self.derivers: dict[DerivedKind, GraphDeriver] = {}  # those two, by what they derive
        self._pause = None if query_evaluator is None else query_evaluator.release_store_lock_briefly
        self.now_ns = 0
        self._limits = limits
        self.idempotency_tracker = IdempotencyTracker(dataset, idempotency or IdempotencyConfig())
        self.figure_supply = FigureSupply(dataset, reader_pool)
        self.set_sparql_config(sparql_config)

    def set_sparql_config(self, config: SparqlConfig) -> None:
        """Read further queries and updates with these settings, and drop what was cached for the earlier ones."""
        self.sparql_config = config
        self._query_preparer = QueryPreparer(config, self._limits, self.figure_supply)
        create_figure_reader = partial(FigureReader, self.figure_supply)
        planners = build_update_planners(config, self._limits, self.query_evaluator, create_figure_reader)
        self._fast_update_planners = planners[:-1]
        self._prepared_update_planner, self._general_update_planner = planners[-2:]

    @property
    def store_lock(self) -> FairLock:
        """The lock that the core holds while it uses the store.

        The core releases it while it waits for a reader process.
        """
        return self.dataset.store_lock

    def set_runs_on_event_loop(self, *, enabled: bool) -> bool:
        """Set whether updates run directly on the event loop, and return whether the store supports that.

        A dataset with a journal does not, because its writes may wait for the disk.
        """
        if (
            self.query_evaluator is None
            or self.dataset.persistent_storage is not None
            or self.dataset.shared_journal_queue is not None
        ):
            return False
        self.query_evaluator.is_on_event_loop = enabled
        return True

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate a query on the core thread, and return its rows.

        Raises:
            RequestError: The query can't be evaluated.
            StoreError: Oxigraph failed.
            CannotRunOnCore: The query must be evaluated in the background.
        """
        validated = self._query_preparer.prepare(query, given).with_clock(self.now_ns)
        with self._measure_evaluation():
            if self.query_evaluator is not None:
                return self.query_evaluator.evaluate(validated, given)
            return evaluate_with_variable_values(validated, given, self._evaluate_on_this_thread)

    @contextlib.contextmanager
    def _measure_evaluation(self) -> Iterator[None]:
        """Report the duration of a block in which Oxigraph reads past the cache, and so skips deleted quads."""
        started_at = time.perf_counter()
        try:
            yield
        finally:
            self.dataset.deleted_quad_tracker.record_evaluation(time.perf_counter() - started_at)

    def evaluate_within_update_limits(self, query: Query) -> list[Row]:
        """Evaluate a SELECT for the core, with the limits of an update's WHERE clause.

        Raise `BrokerError` if it fails.
        """
        assert self.query_evaluator is not None
        validated = self._query_preparer.prepare(query)
        solve = self.query_evaluator.make_where_clause_solver(validated.text)
        with self._measure_evaluation(), translate_query_errors(validated):
            return [tuple(row) for row in solve(validated.text, validated.build_oxigraph_options())]

    def evaluate_without_time_limit(self, query: Query, given: Sequence[VariableValues] | None) -> Bindings:
        """Evaluate a query like `evaluate`, but always on the calling thread, where nothing can stop it."""
        validated = self._query_preparer.prepare(query, given)
        return evaluate_with_variable_values(validated, given, self._evaluate_on_this_thread)

    def scan_query(self, query: Query, take_rows: Callable[[list[Row]], object]) -> None:
        """Evaluate a SELECT on the calling thread without any limit, and pass its rows to `take_rows` in batches."""
        validated = self._query_preparer.prepare(query)
        with translate_query_errors(validated):
            solutions = run_translated_query(self.dataset.store, validated.text, validated.build_oxigraph_options())
            assert isinstance(solutions, pyoxigraph.QuerySolutions)
            while rows := list(map(tuple, islice(solutions, _ROWS_PER_SCANNED_BATCH))):
                take_rows(rows)

    def _evaluate_on_this_thread(self, validated: ValidatedQuery) -> Bindings:
        with translate_query_errors(validated):
            result = run_translated_query(self.dataset.store, validated.text, validated.build_oxigraph_options())
            return collect_bindings(result, self._limits.result_rows)

    def try_check_query(self, query: Query) -> bool:
        """Return True if Oxigraph accepts a query, or False if only an evaluation can tell. Raises RequestError."""
        return try_check_query(self._query_preparer.prepare_for_check(query))

    def take_snapshot(
        self,
        check_canceled: CancelCheck,
        undo: QuadDelta | None = None,
        purpose: SnapshotPurpose = SnapshotPurpose.FIRST_RESULTS,
    ) -> PointInTimeDatasetView:
        """Return a read-only view of the current dataset, which later updates do not change.

        The view is for background evaluation. Call this on the core thread.

        Args:
            check_canceled: Called while the view waits for results. It raises to cancel the query.
            undo: The latest delta, if the view is to show the dataset before that delta.
            purpose: The work for which the view is needed.

        Raises:
            StoreError: No reader process can be started.
        """
        assert self.query_evaluator is not None
        low_priority_pool = self.reader_pool if purpose is SnapshotPurpose.REEVALUATION else None
        return PointInTimeDatasetView(
            self.dataset,
            low_priority_pool or self.query_evaluator.reader_pool,
            self._query_preparer,
            self._limits,
            check_canceled,
            now_ns=self.now_ns,
            undo=undo,
            written_quad_count=self.figure_supply.statistics.written_quad_count,
            max_cpu_s=self.query_evaluator.trial_cpu_s if purpose is SnapshotPurpose.TRIAL else 0.0,
        )

    def decline_slow_queries(self, *, include_unknown: bool) -> AbstractContextManager[None]:
        """Return a context in which `evaluate` does not try a query that is better left to a snapshot."""
        evaluator = self.query_evaluator
        return nullcontext() if evaluator is None else evaluator.decline_slow_queries(include_unknown=include_unknown)

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that returns the quads that match a subject, predicate, object and graph."""
        return self.dataset.match_quads

    def write_query_results(self, query: Query, choose_format: ResultFormatChooser, sink: CancelableResultSink) -> None:
        """Evaluate a query, and write its serialized results into `sink`. Exceptions of the sink propagate.

        Raises:
            RequestError: The query is invalid, or exceeds a limit.
            StoreError: Oxigraph failed.
        """
        if (pool := self.reader_pool) is not None:
            prober = Prober(partial(pool.run_probes, check_canceled=sink.raise_if_canceled))

            def run_in_reader_process(destination: SerializedResultSink) -> None:
                validated = self._query_preparer.prepare(query, prober=prober)
                with translate_query_errors(validated):
                    pool.run_query(validated, choose_format, destination, sink.raise_if_canceled)

            if (disk_store := self.dataset.disk_store_manager) is None:
                run_in_reader_process(sink)
            else:
                retry_after_rebuild(run_in_reader_process, sink, disk_store)
            return
        validated = self._query_preparer.prepare(query)
        with translate_query_errors(validated):
            result = run_translated_query(self.dataset.store, validated.text, validated.build_oxigraph_options())
        form = detect_query_form(result)
        format_ = choose_format(form)
        sink.start(form, format_)
        with translate_query_errors(validated):
            write_results(result, sink, format_.oxigraph_format)

    def apply_update(self, update: Update, before_write: BeforeWriteCallback = ignore_before_write) -> QuadDelta:
        """Apply a SPARQL update, and return exactly the quads that it inserted and deleted.

        Raises:
            RequestError, StoreError, UpdateAlreadyApplied: Nothing has changed.
        """
        self.dataset.ensure_writable()
        if update.idempotency_key:
            self.idempotency_tracker.check_not_already_applied(update)
        if update.elements is not None:
            return self._apply_elements(update, update.elements, before_write)
        delta = self._compute_update_delta(update)
        _check_must_change(update, delta)
        self._write_delta(delta, before_write, update)
        return delta

    def _apply_elements(self, update: Update, elements: Elements, before_write: BeforeWriteCallback) -> QuadDelta:
        """Apply the update of an input. Its displaced readings get inference and validation like the others."""
        store, rights = self.view_asserted_quads(), update.rights
        plan = plan_elements(update, partial(self._plan_with_effects, store), store)
        displaced = [self._add_consequences(each, rights) for each in plan.displaced]
        # The reasoner expects the delta that it has computed last to be the one that is written.
        delta = self._add_consequences(plan.delta, rights).with_elements(plan.outcomes, displaced)
        _check_must_change(update, delta)
        if elements.is_trial or (elements.must_match and ElementOutcome.UNMATCHED in plan.outcomes):
            self._check_violations(delta, rights)
            delta = self._add_consequences(QuadDelta(frozenset(), frozenset()), rights).with_elements(plan.outcomes)
            before_write(delta)
        else:
            self._write_delta(delta, before_write, update)
        return delta

    def _plan_with_effects(self, store: pyoxigraph.Store, update: Update) -> tuple[QuadDelta, list[Effect]]:
        plan = partial(self._plan_with_effects, store)
        if (result := plan_snapshot(store, update, plan, self._prepared_update_planner)) is not None:
            return result
        effects: list[Effect] = []
        delta = self._prepared_update_planner.compute_delta(store, update, effects)
        if delta is None:
            effects = []
            with self._measure_evaluation():
                delta = self._general_update_planner.compute_delta(store, update, effects)
        assert delta is not None, "the last planner handles every update"
        return delta, effects

    def _check_violations(self, delta: QuadDelta, rights: Rights) -> None:
        if self.validator is not None:
            for each in (delta, *delta.displaced):
                self.validator.check_violations(each, rights)

    def _compute_update_delta(self, update: Update) -> QuadDelta:
        store = self.view_asserted_quads()
        planners = self._fast_update_planners
        # Only the prepared planner, which is the last one, can use the terms of a text that is already split.
        for planner in reversed(planners) if type(update.sparql) is SplitUpdateText else planners:
            delta = planner.compute_delta(store, update)
            if delta is not None:
                return self._add_consequences(delta, update.rights)
        with self._measure_evaluation():
            delta = self._general_update_planner.compute_delta(store, update)
        assert delta is not None, "the last planner handles every update"
        return self._add_consequences(delta, update.rights)

    def _add_consequences(self, delta: QuadDelta, rights: Rights, *, is_refusable: bool = True) -> QuadDelta:
        """Turn the change that a client, a trigger or retention asks for into the change of the store."""
        if not self.derivers:  # no derived graph exists, and the next start would delete one
            if delta.created_graphs or delta.implicitly_created_graphs:
                refuse_derived_graphs(delta.created_graphs | delta.implicitly_created_graphs)
            return delta
        delta = protect_derived_graphs(delta, self._pause)
        if self.reasoner is not None:
            with self._measure_evaluation():
                delta = self.reasoner.add_consequences(delta, rights)
        return delta if self.validator is None else self.validator.add_results(delta, is_refusable=is_refusable)

    def view_asserted_quads(self) -> pyoxigraph.Store:
        """Return a view of the Oxigraph store for which `in` is false of inferred quads and of derived graphs."""
        store = self.dataset.store if self.reasoner is None else self.reasoner.view_asserted_quads()
        view_class = ProtectedStoreView if self.derivers else CachedStoreView
        return cast("pyoxigraph.Store", view_class(store, self.dataset.match_quads))

    def write_quads(
        self,
        deleted: Iterable[Quad],
        inserted: Iterable[Quad],
        before_write: BeforeWriteCallback,
        *,
        is_refusable: bool = True,
    ) -> None:
        """Delete and then insert quads, as one update of the broker itself.

        Validation can refuse it only if it `is_refusable`. After a `BrokerError`, nothing has changed.
        """
        self.dataset.ensure_writable()
        staged = PendingQuadChanges(self.view_asserted_quads())
        staged.delete(deleted)
        staged.insert(inserted)
        delta = self._add_consequences(staged.build_delta(), ALL_RIGHTS, is_refusable=is_refusable)
        self._write_delta(delta, before_write, is_refusable=is_refusable)

    def list_derived_kinds(self) -> list[DerivedKind]:
        """Return the kinds of derived graphs that the store maintains or contains, in the order of recomputation."""
        return [kind for kind in DerivedKind if kind in self.derivers or kind.list_graphs(self.dataset.store)]

    def recompute_derived_graphs(
        self, kind: DerivedKind, before_write: BeforeWriteCallback = ignore_before_write
    ) -> None:
        """Make the derived graphs of a kind agree with their sources, or remove them if the kind has no deriver.

        This is one update. After a `BrokerError`, nothing has changed.
        """
        self.dataset.ensure_writable()
        deriver = self.derivers.get(kind)
        delta = compute_removal_delta(self.dataset.store, kind, self._pause) if deriver is None else deriver.recompute()
        self._write_delta(delta, before_write, is_refusable=False)

    def write_derived_graphs(self, delta: QuadDelta, before_write: BeforeWriteCallback) -> None:
        """Write a delta that derivers have computed, as one update. After a `BrokerError`, nothing has changed."""
        self.dataset.ensure_writable()
        self._write_delta(delta, before_write, is_refusable=False)

    def write_graph(self, write: GraphStoreWrite, before_write: BeforeWriteCallback = ignore_before_write) -> bool:
        """Apply a Graph Store write and return whether it created its graph.

        Raises:
            GraphNotFound, RequestError, StoreError, UpdateAlreadyApplied: Nothing has changed.
        """
        self.dataset.ensure_writable()
        if write.idempotency_key:
            self.idempotency_tracker.check_not_already_applied(write)
        # A client must not learn whether a graph exists that it may not read.
        creates_graph = (
            not write.is_whole_dataset
            and write.graph is not None
            and write.rights.may_read(write.graph)
            and not self._contains_named_graph(write.graph)
        )
        delta = compute_graph_write_delta(self.view_asserted_quads(), write, self.sparql_config.base_iri, self._pause)
        delta = self._add_consequences(delta, write.rights)
        self._write_delta(delta, before_write, write, write.graph if creates_graph else None)
        return creates_graph

    def write_history_edit(self, text: str) -> int:
        """Append a record that has an edit of a history and no quads, and return its sequence number.

        Raises:
            BrokerError: As `Dataset.write_delta` does.
        """
        self.dataset.ensure_writable()
        self.dataset.write_delta(QuadDelta(frozenset(), frozenset()), text)
        return self.dataset.last_sequence_number

    def apply_replicated_delta(
        self, change: JournalReplayRequest, before_write: BeforeWriteCallback = ignore_before_write
    ) -> None:
        """Apply a delta from another broker's journal. Raise `StoreError` if it is out of order or can't be written."""
        # A record does not list the graphs that its first quads created.
        delta = add_implicitly_created_graphs(self.dataset.store, change.delta)
        listener = self.dataset.record_listener
        has_content = bool(delta or delta.displaced) or change.origin_client_id.startswith(HISTORY_EDIT_PREFIX)
        if listener is not None and has_content and not change.is_rollback:
            listener.wait_for_room()
        before_write(delta)
        self.dataset.apply_replicated_delta(delta, change.sequence_number, allow_gap=change.allows_sequence_gap)
        if listener is not None:
            listener.record_replay(change)
        if change.origin_client_id:
            self.idempotency_tracker.apply_replicated_receipt(change)

    @property
    def last_sequence_number(self) -> int | None:
        """The sequence number of the journal's last record, or None if there is no journal."""
        dataset = self.dataset
        return (
            None
            if dataset.persistent_storage is None and dataset.shared_journal_queue is None
            else dataset.last_sequence_number
        )

    def _write_delta(
        self,
        delta: QuadDelta,
        before_write: BeforeWriteCallback,
        request: Update | GraphStoreWrite | None = None,
        created_graph: str | None = None,
        *,
        is_refusable: bool = True,
    ) -> None:
        before_write(delta)  # first, because a failed precondition or a missing right may be why the data is invalid
        if self.validator is not None and is_refusable:
            self._check_violations(delta, ALL_RIGHTS if request is None else request.rights)
        if self.reader_pool is not None and len(delta.inserted) + len(delta.deleted) > _LARGE_DELTA_MIN_QUAD_COUNT:
            with contextlib.suppress(StoreError):
                self.reader_pool.ensure_one_process()
        if request is not None and _needs_right_to_append(delta, request.rights):
            delta = replace(delta, is_append_only=True)
        if request is not None and request.idempotency_key:
            self.idempotency_tracker.write_with_receipt(delta, request, created_graph)
        elif delta or delta.displaced:
            self.dataset.write_delta(delta)

    def has_graph(self, graph: str, check_canceled: CancelCheck = never_cancel) -> bool:
        """Return whether a named graph exists. A reader process looks it up, if the store has any."""
        if self.reader_pool is None:
            return self._contains_named_graph(graph)
        return self.reader_pool.run_ask_query(
            ValidatedQuery(f"ASK {{ GRAPH {parse_absolute_iri(graph)} {{}} }}"), check_canceled
        )

    def _contains_named_graph(self, graph: str) -> bool:
        return self.dataset.store.contains_named_graph(parse_absolute_iri(graph))

    @property
    def _reader_process_pools(self) -> list[ReaderProcessPool]:
        pools = [] if self.reader_pool is None else [self.reader_pool]
        return pools if self.query_evaluator is None else [*pools, self.query_evaluator.reader_pool]

    def health(self) -> dict[str, Any]:
        """Return the store's sections of the health report."""
        report = self.dataset.health()
        if self.reader_pool is not None:
            report["readers"] = asdict(self.reader_pool.statistics())
        return report

    @property
    def requires_sync_before_response(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""
        return self.dataset.requires_sync_before_response

    def sync(self) -> None:
        """Make the writes so far durable. Raise `StoreError` if the disk fails."""
        self.dataset.sync()

    def is_sync_due(self) -> bool:
        """Return whether the journal has writes to sync."""
        return self.dataset.is_sync_due()

    def is_maintenance_due(self) -> bool:
        """Return whether the reader processes, the dataset or the idempotency keys may need maintenance."""
        return (
            any(pool.needs_maintenance for pool in self._reader_process_pools)
            or self.dataset.is_maintenance_due()
            or self.idempotency_tracker.is_checkpoint_due()
        )

    def run_maintenance(self) -> None:
        """Stop idle reader processes, save the idempotency keys to disk, and run the dataset's background tasks."""
        for pool in self._reader_process_pools:
            pool.run_maintenance(time.monotonic())
        self.idempotency_tracker.checkpoint_if_due()
        self.dataset.run_maintenance()

    def close(self) -> None:
        """Stop the reader processes and close the dataset. Raise `StoreError` if the disk fails."""
        for pool in self._reader_process_pools:
            pool.close()
        self.figure_supply.close()
        if self.reasoner is not None:
            self.reasoner.close()
        self.idempotency_tracker.checkpoint_before_stop()
        self.dataset.close()


def _check_must_change(update: Update, delta: QuadDelta) -> None:
    if update.must_change and not delta and not delta.displaced:
        raise Conflict("the update changed nothing: its WHERE clause has no match, or the data is already there")


def _needs_right_to_append(delta: QuadDelta, rights: Rights) -> bool:
    """Check whether a client inserts into a graph that it may append to, but not write."""
    if rights.writable_graphs is None:
        return False
    graphs = {quad.graph_name for each in (delta, *delta.displaced) for quad in each.inserted}
    return any(not rights.may_write(graph_name_for_rights(graph)) and not is_derived_graph(graph) for graph in graphs)
