"""The embedded store: Oxigraph in the broker's own process, in memory or on disk.

This module has the writes. An update goes through the planners (`planning.py`), which compute its delta. Inference and
validation extend the delta (`derivers.py`), and the dataset then writes it. Only the core writes, because concurrent
updates of an on-disk store lose data. Queries are in `queries.py`.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, replace
from typing import Any

from pyoxigraph import Quad

from triplewire.broker.config import IdempotencyConfig, LimitsConfig, SparqlConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.writes.delta_writer import add_implicitly_created_graphs
from triplewire.broker.errors import Conflict, UpdateAlreadyApplied, UpdateTimedOut
from triplewire.broker.journal.authors import encode_author
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import (
    HISTORY_EDIT_PREFIX,
    Bindings,
    Deferral,
    ElementOutcome,
    Elements,
    GraphStoreWrite,
    JournalReplayRequest,
    Portions,
    QuadDelta,
    QuadMatcher,
    Query,
    SnapshotPurpose,
    Splitting,
    Update,
    VariableValues,
    WriteDeferred,
)
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser, ValidatedQuery
from triplewire.broker.readings.declared import DeclaredReadings
from triplewire.broker.readings.elements import ElementPlan
from triplewire.broker.readings.feed_graphs import FeedGraphPlanner
from triplewire.broker.readings.input_order import InputOrder
from triplewire.broker.readings.planned import PlannedReadings
from triplewire.broker.readings.portion_keys import Progress
from triplewire.broker.readings.portions import Readings
from triplewire.broker.rights import ALL_RIGHTS, Rights, graph_name_for_rights
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.update.authorization import needs_right_to_append
from triplewire.broker.update.combined import select_elements
from triplewire.broker.update.derived import compute_removal_delta
from triplewire.broker.update.effects import Effect
from triplewire.broker.update.graph_writes import compute_graph_write_delta
from triplewire.broker.update.staged import PendingQuadChanges
from triplewire.broker.update.validation import parse_absolute_iri

from .derivers import Derivers
from .early_plans import EarlyPlanner
from .evaluator import PointInTimeDatasetView, TimeLimitedQueryEvaluator
from .figure_supply import FigureSupply
from .idempotency import IdempotencyTracker
from .planning import UpdatePlanning
from .protocol import BeforeWriteCallback, CancelableResultSink, ignore_before_write, never_cancel
from .queries import QueryRunner
from .reader_standby import ReaderStandby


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
        self._pause = None if query_evaluator is None else query_evaluator.release_store_lock_briefly
        self.derivers = Derivers(dataset)
        self.now_ns = 0
        self._limits = limits
        self.idempotency_tracker = IdempotencyTracker(dataset, idempotency or IdempotencyConfig())
        self.input_order = InputOrder()
        self._standby = None if reader_pool is None or dataset.is_on_disk else ReaderStandby(dataset, reader_pool)
        self.figure_supply = FigureSupply(dataset, reader_pool)
        self._early_planner = EarlyPlanner(dataset)
        self._feed_graph_planner = FeedGraphPlanner()
        dataset.add_change_listener(self._feed_graph_planner.record_write)
        self.set_sparql_config(sparql_config)

    def set_sparql_config(self, config: SparqlConfig) -> None:
        """Read further queries and updates with these settings, and drop what was cached for the earlier ones."""
        self.sparql_config = config
        self.queries = QueryRunner(
            self.dataset,
            config,
            self._limits,
            figure_supply=self.figure_supply,
            reader_pool=self.reader_pool,
            evaluator=self.query_evaluator,
        )
        self._feed_graph_planner.forget()
        self._planning = UpdatePlanning(
            self.dataset,
            config,
            self._limits,
            figure_supply=self.figure_supply,
            evaluator=self.query_evaluator,
            feed_graph_planner=self._feed_graph_planner,
        )

    @property
    def store_lock(self) -> FairLock:
        """The lock that the core holds while it uses the store.

        The core releases it while it waits for a reader process.
        """
        return self.dataset.store_lock

    def set_runs_on_event_loop(self, *, enabled: bool) -> bool:
        """Set whether updates run directly on the event loop, and return whether the store supports that.

        A dataset with a journal or files does not, because its writes may wait for the disk.
        """
        if (
            self.query_evaluator is None
            or self.dataset.directory is not None
            or self.dataset.shared_journal_queue is not None
        ):
            return False
        self.query_evaluator.is_on_event_loop = enabled
        return True

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate a query on the core thread. See `QueryRunner.evaluate`."""
        return self.queries.evaluate(query, given, self.now_ns)

    def try_check_query(self, query: Query) -> bool:
        """Return True if Oxigraph accepts a query, or False if only an evaluation can tell. Raises RequestError."""
        return self.queries.try_check_query(query)

    def take_snapshot(
        self,
        check_canceled: CancelCheck,
        undo: QuadDelta | None = None,
        purpose: SnapshotPurpose = SnapshotPurpose.FIRST_RESULTS,
    ) -> PointInTimeDatasetView:
        """Return a view of the current dataset for background evaluation. See `QueryRunner.take_snapshot`."""
        return self.queries.take_snapshot(check_canceled, undo, purpose, self.now_ns)

    def decline_slow_queries(self, *, include_unknown: bool) -> AbstractContextManager[None]:
        """Return a context in which `evaluate` does not try a query that is better left to a snapshot."""
        evaluator = self.query_evaluator
        return nullcontext() if evaluator is None else evaluator.decline_slow_queries(include_unknown=include_unknown)

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that returns the quads that match a subject, predicate, object and graph."""
        return self.dataset.match_quads

    def write_query_results(self, query: Query, choose_format: ResultFormatChooser, sink: CancelableResultSink) -> None:
        """Evaluate a client's query. See `QueryRunner.write_query_results`."""
        self.queries.write_query_results(query, choose_format, sink)

    def apply_update(self, update: Update, before_write: BeforeWriteCallback = ignore_before_write) -> QuadDelta:
        """Apply a SPARQL update, and return exactly the quads that it inserted and deleted.

        Raises:
            RequestError, StoreError, UpdateAlreadyApplied, WriteDeferred: Nothing has changed.
        """
        self.dataset.ensure_writable()
        if update.idempotency_key:
            self.idempotency_tracker.check_not_already_applied(update)
        if update.elements is not None:
            return self._apply_elements(update, update.elements, before_write)
        try:
            delta = self._planning.compute_delta(self.derivers.view_asserted_quads(), update)
            delta = self.derivers.add_consequences(delta, update.rights)
        except UpdateTimedOut as error:
            self.idempotency_tracker.remember_timeout(update, error)
            raise
        if update.must_change and not delta:
            _, effects = self._planning.plan_with_effects(self.derivers.view_asserted_quads(), update)
            _refuse_unchanged(effects, update.rights)
        self._write_delta(delta, before_write, update)
        return delta

    def _apply_elements(self, update: Update, elements: Elements, before_write: BeforeWriteCallback) -> QuadDelta:
        """Apply the update of an input. Its displaced readings get inference and validation like the others."""
        rights = update.rights
        if progress := self.idempotency_tracker.find_progress(update):
            raise WriteDeferred(self._plan_remaining_portions(update, elements, progress))
        if (declared := self._find_declared_readings(update, elements)) is not None:
            if elements.is_trial:
                raise WriteDeferred(self.input_order.propose_cuts(declared))
            if (deferral := self.input_order.find_early_deferral(declared)) is not None:
                raise WriteDeferred(deferral)
        plan, delta = self._plan_elements(update)
        readings = PlannedReadings(elements, plan.effects, delta, self.derivers.view_asserted_quads)
        if elements.is_trial and elements.is_batch:
            raise WriteDeferred(self.input_order.propose_cuts(readings))
        if update.must_change and not delta and not delta.displaced:
            _refuse_unchanged(plan.effects, rights)
        if elements.is_trial or (elements.must_match and ElementOutcome.UNMATCHED in plan.outcomes):
            self.derivers.check_violations(delta, rights)
            delta = self.derivers.add_consequences(QuadDelta(frozenset(), frozenset()), rights).with_elements(
                plan.outcomes
            )
            before_write(delta)
        elif (deferral := self.input_order.find_deferral(readings)) is not None:
            if isinstance(deferral, Portions):  # a refusal must come before the first portion
                before_write(delta)
                self.derivers.check_violations(delta, rights)
            raise WriteDeferred(deferral)
        else:
            delta = self._add_late_notes(update, elements, plan, delta)
            self._write_delta(delta, before_write, update)
        return delta

    def _find_declared_readings(self, update: Update, elements: Elements) -> DeclaredReadings | None:
        """Return the readings of an update that can be divided before it is planned, or None."""
        if elements.splitting is Splitting.NEVER or (elements.is_trial and not elements.is_batch):
            return None
        if self.derivers.validator is not None or update.rights != ALL_RIGHTS:
            return None
        return DeclaredReadings(elements, self.match_quads) if DeclaredReadings.can_handle(elements) else None

    def _add_late_notes(self, update: Update, elements: Elements, plan: ElementPlan, delta: QuadDelta) -> QuadDelta:
        """Extend a delta by the notes from which alarm rules judge its late readings, even after a kill."""
        rules = self.input_order.rules
        if rules is None or not delta.displaced or not (notes := rules.record_late_readings(elements, plan)):
            return delta
        notes = {quad for quad in notes if quad not in self.dataset.store}
        marked = replace(plan.delta, inserted={*plan.delta.inserted, *notes})
        marked = add_implicitly_created_graphs(self.dataset.store, marked)
        return self.derivers.add_consequences(marked, update.rights).with_elements(plan.outcomes, delta.displaced)

    def _plan_elements(self, update: Update) -> tuple[ElementPlan, QuadDelta]:
        plan = self._planning.plan_elements(self.derivers.view_asserted_quads(), update)
        displaced = [self.derivers.add_consequences(each, update.rights) for each in plan.displaced]
        # The reasoner expects the delta that it has computed last to be the one that is written.
        return plan, self.derivers.add_consequences(plan.delta, update.rights).with_elements(plan.outcomes, displaced)

    def _plan_remaining_portions(self, update: Update, elements: Elements, progress: Progress) -> Deferral:
        if not progress.remaining_indexes:  # the input has set the rest aside
            raise UpdateAlreadyApplied(None, was_graph_created=False, created_graph_iri="")
        rest = select_elements(update, elements, progress.remaining_indexes)
        assert rest.elements is not None
        readings: Readings | None = self._find_declared_readings(rest, rest.elements)
        if readings is None:
            plan, delta = self._plan_elements(rest)
            readings = PlannedReadings(rest.elements, plan.effects, delta, self.derivers.view_asserted_quads)
        return self.input_order.resume(readings, progress)

    def write_quads(
        self,
        deleted: Iterable[Quad],
        inserted: Iterable[Quad],
        before_write: BeforeWriteCallback,
        *,
        is_refusable: bool = True,
        author: str = "",
    ) -> None:
        """Delete and then insert quads, as one update of the broker itself. `author` names a trigger or a policy.

        Validation can refuse it only if it `is_refusable`. After a `BrokerError`, nothing has changed.
        """
        self.dataset.ensure_writable()
        staged = PendingQuadChanges(self.derivers.view_asserted_quads())
        staged.delete(deleted)
        staged.insert(inserted)
        delta = self.derivers.add_consequences(staged.build_delta(), ALL_RIGHTS, is_refusable=is_refusable)
        self._write_delta(delta, before_write, is_refusable=is_refusable, author=author)

    def list_derived_kinds(self) -> list[DerivedKind]:
        """Return the kinds of derived graphs that the store maintains or contains, in the order of recomputation."""
        return [kind for kind in DerivedKind if kind in self.derivers.by_kind or kind.list_graphs(self.dataset.store)]

    def recompute_derived_graphs(
        self, kind: DerivedKind, before_write: BeforeWriteCallback = ignore_before_write
    ) -> None:
        """Make the derived graphs of a kind agree with their sources, or remove them if the kind has no deriver.

        This is one update. After a `BrokerError`, nothing has changed.
        """
        self.dataset.ensure_writable()
        record_kind = RecordKind.INFERENCE if kind is DerivedKind.INFERRED else RecordKind.UPDATE
        self.write_derived_graphs(self.compute_derived_delta(kind), before_write, record_kind)

    def compute_derived_delta(self, kind: DerivedKind) -> QuadDelta:
        """Return the change that `recompute_derived_graphs` would write."""
        deriver = self.derivers.by_kind.get(kind)
        return compute_removal_delta(self.dataset.store, kind, self._pause) if deriver is None else deriver.recompute()

    def write_derived_graphs(
        self, delta: QuadDelta, before_write: BeforeWriteCallback, kind: RecordKind = RecordKind.UPDATE
    ) -> None:
        """Write a delta that derivers have computed, as one update. After a `BrokerError`, nothing has changed."""
        self.dataset.ensure_writable()
        self._write_delta(delta, before_write, is_refusable=False, author=kind.value)

    def prepare_graph_write(self, write: GraphStoreWrite) -> GraphStoreWrite:
        """Implement `Store.prepare_graph_write`."""
        return self._early_planner.attach_plan(write)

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
        delta = None if write.early_plan is None else write.early_plan.delta
        if delta is None:
            delta = compute_graph_write_delta(
                self.derivers.view_asserted_quads(), write, self.sparql_config.base_iri, self._pause
            )
        delta = self.derivers.add_consequences(delta, write.rights)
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
        self._keep_queries_running(delta)
        listener = self.dataset.record_listener
        has_content = bool(delta or delta.displaced or change.merged_records) or change.origin_client_id.startswith(
            HISTORY_EDIT_PREFIX
        )
        if listener is not None and has_content and not change.is_rollback:
            listener.wait_for_room()
        before_write(delta)
        first = change.merged_records[0] if change.merged_records else change
        is_next = first.sequence_number == self.dataset.last_sequence_number + 1
        self.dataset.apply_replicated_delta(
            delta, change.sequence_number, allow_gap=change.allows_sequence_gap or is_next
        )
        if listener is not None:
            listener.record_replay(change)
        if change.origin_client_id:
            self.idempotency_tracker.apply_replicated_receipt(change)

    @property
    def quad_count(self) -> int:
        """The number of quads in the dataset."""
        return self.dataset.deleted_quad_tracker.current_quad_count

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
        author: str = "",
    ) -> None:
        self._keep_queries_running(delta)
        before_write(delta)  # first, because a failed precondition or a missing right may be why the data is invalid
        if self.derivers.validator is not None and is_refusable:
            self.derivers.check_violations(delta, ALL_RIGHTS if request is None else request.rights)
        if request is not None and needs_right_to_append(delta, request.rights):
            delta = replace(delta, is_append_only=True)
        if request is not None and request.idempotency_key:
            self.idempotency_tracker.write_with_receipt(delta, request, created_graph)
        elif delta or delta.displaced:
            self.dataset.write_delta(delta, encode_author(author if request is None else request.author))

    def _keep_queries_running(self, delta: QuadDelta) -> None:
        if self._standby is not None:
            self._standby.prepare_for_write(delta)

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

    @property
    def has_local_journal(self) -> bool:
        """Implement `Store.has_local_journal`."""
        return self.dataset.persistent_storage is not None

    def sync(self) -> None:
        """Make the writes so far durable. Raise `StoreError` if the disk fails."""
        self.dataset.sync()

    def is_sync_due(self) -> bool:
        """Return whether the journal has writes to sync."""
        return self.dataset.is_sync_due()

    def is_maintenance_due(self) -> bool:
        """Return whether the readers, the dataset, the reasoner or the idempotency keys may need maintenance."""
        reasoner = self.derivers.reasoner
        return (
            any(pool.needs_maintenance for pool in self._reader_process_pools)
            or self.dataset.is_maintenance_due()
            or self.idempotency_tracker.is_checkpoint_due()
            or (reasoner is not None and reasoner.is_maintenance_due())
        )

    def run_maintenance(self) -> None:
        """Stop idle reader processes, save the idempotency keys, and run the other background tasks."""
        for pool in self._reader_process_pools:
            pool.run_maintenance(time.monotonic())
        self.idempotency_tracker.checkpoint_if_due()
        self.dataset.run_maintenance()
        if (reasoner := self.derivers.reasoner) is not None:
            reasoner.run_maintenance()

    def close(self) -> None:
        """Stop the reader processes and close the dataset. Raise `StoreError` if the disk fails."""
        for pool in self._reader_process_pools:
            pool.close()
        self.figure_supply.close()
        if self.derivers.reasoner is not None:
            self.derivers.reasoner.close()
        self.idempotency_tracker.checkpoint_before_stop()
        self.dataset.close()


def _refuse_unchanged(effects: Iterable[Effect], rights: Rights) -> None:
    """Refuse an update that changes nothing, unless that would reveal what an unreadable graph contains."""
    graphs = {quad.graph_name for effect in effects for quad in effect.deleted | effect.inserted}
    if all(rights.may_read(graph_name_for_rights(graph)) for graph in graphs):
        raise Conflict("the update changed nothing: its WHERE clause has no match, or the data is already there")
