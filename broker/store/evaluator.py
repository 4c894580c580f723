"""Evaluation of subscription queries and of the WHERE clauses of updates, within the core thread's time budget.

A query that is known to be short runs on the core thread. Any other query runs in a reader process, which can
be killed, while the core waits with the store lock released.

The core, and so every publisher, waits for a subscription's query for up to five times `scheduler.evaluation_s`. During
an inline update, that wait also blocks the event loop. A query that exceeds the wait, uses more CPU time than that
setting, or returns more than 1 MiB, moves to background evaluation (`broker/engine/background/`). The WHERE clause of
an update cannot move there, and has `limits.update_s`.

The core does not wait for the figures that a plan needs (`figure_supply.py`). So initial results whose figures are
missing are left to the background, which can wait. An update starts with the plan that it has. If it is slow and the
figures arrive meanwhile, it starts again.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from triplewire.broker.config import LimitsConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import (
    BackgroundPreferred,
    CannotRunInline,
    EvaluationTooSlow,
    RequestError,
    RequestTooLarge,
    TooManyRowsForCore,
    UpdateTimedOut,
)
from triplewire.broker.model import Bindings, QuadDelta, QuadMatcher, Query, Term, VariableValues
from triplewire.broker.readers.dry_run import execute_dry_run
from triplewire.broker.readers.engine_errors import translate_query_errors
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.readers.process import PointInTimeReaderProcess, ReaderProcessCrashedError
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser, SerializedResultSink, ValidatedQuery
from triplewire.broker.readers.wire import CANCEL_CHECK_INTERVAL_S
from triplewire.broker.runtime.memory import Purpose
from triplewire.broker.runtime.write_budget import WriteBudget
from triplewire.broker.sparql.budget import QueryTimeBudget, SlowQueryCooldowns, query_fingerprint
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.update.general_planner import BetterPlanAvailable, UpdateFigures
from triplewire.broker.update.plan import evaluate_select_query

from .figure_supply import MIN_QUADS_FOR_CORE_FIGURES, Prober
from .query_check import try_check_query
from .query_preparer import QueryPreparer
from .rows import ResultRowCollector, collect_bindings, evaluate_with_variable_values, limit_cpu_time
from .snapshot_lookups import SnapshotLookups

_MAX_CORE_THREAD_RESULT_BYTES = 1024 * 1024
# On a busy machine a process waits for a processor, so its wall time may be this multiple of its processor time.
_MAX_WALL_TO_CPU_TIME_RATIO = 5
# Killing and replacing a reader process takes about 60 ms for each million quads, on top of the wasted evaluation.
MIN_QUADS_TO_DECLINE_QUERIES = 50_000
_TRIAL_TO_CORE_TIME_RATIO = 5
_MIN_DURATION_TO_RESTART_S = 0.04


class TimeLimitedQueryEvaluator:
    """A query evaluator that runs known fast queries itself, and all others in a process that can be killed.

    Only the core thread uses it, with the store lock held.

    Args:
        dataset: The dataset to query.
        reader_pool: The reader processes for queries that may be slow.
        limits: The limits on results and on the duration of updates.
        budget_s: The time that one evaluation may take on the core thread.

    Attributes:
        write_budget: The time that the evaluations of one write share with the rules of the dataflow.
        trial_cpu_s: The processor time that a query may take on a snapshot for `SnapshotPurpose.TRIAL`.
    """

    def __init__(self, dataset: Dataset, reader_pool: ReaderProcessPool, limits: LimitsConfig, budget_s: float) -> None:
        self.reader_pool = reader_pool
        self._dataset = dataset
        self._limits = limits
        self._time_budget = QueryTimeBudget(budget_s)
        self.write_budget = WriteBudget(budget_s)
        # Set while an update runs on the event loop. Only work that is known to be short may start then.
        self.is_on_event_loop = False
        self.trial_cpu_s = _TRIAL_TO_CORE_TIME_RATIO * budget_s
        self._declines_unknown_queries: bool | None = None  # set within `decline_slow_queries`
        self._slow_query_cooldowns = SlowQueryCooldowns()
        dataset.add_change_listener(lambda delta: self._time_budget.count_written_quads(len(delta.inserted)))

    def evaluate(self, query: ValidatedQuery, given: Sequence[VariableValues] | None) -> Bindings:
        """Evaluate a subscription's query, and return its rows.

        Raises:
            RequestError: The query can't be evaluated.
            StoreError: Oxigraph failed.
            CannotRunOnCore: The query takes longer than the core's budget, may do so, or has too many rows.
        """
        budget = self._time_budget
        live_quads = self._dataset.deleted_quad_tracker.current_quad_count
        value_count = None if given is None else len(given)
        cost_key = query.query_fingerprint
        is_short = budget.is_query_known_fast(cost_key, query.text, value_count, live_quads)
        if self.is_on_event_loop and not is_short:
            raise CannotRunInline
        if not is_short and self._should_decline(query, live_quads):
            raise BackgroundPreferred("the query may take too long")
        max_cpu_s = 0.0 if is_short else self.write_budget.grant_reader_time()
        clock = budget.choose_timing_clock(cost_key) if is_short else time.perf_counter
        started_at = clock()
        try:
            if is_short:
                return evaluate_with_variable_values(query, given, self._evaluate_on_core_thread)
            limited_query = replace(query, max_cpu_s=max_cpu_s)
            check_deadline = _create_wait_limit(_MAX_WALL_TO_CPU_TIME_RATIO * self.write_budget.limit_s)
            results = evaluate_with_variable_values(
                limited_query,
                given,
                lambda variant: self._evaluate_in_reader_process(variant, check_deadline),
            )
            self._slow_query_cooldowns.clear(cost_key)
            return results
        except (EvaluationTooSlow, TooManyRowsForCore):
            self._slow_query_cooldowns.start(cost_key, certain=False)
            raise
        finally:
            is_exact = clock is time.thread_time or not is_short
            duration_s = clock() - started_at
            budget.record_duration(cost_key, value_count, live_quads, duration_s, certain=is_exact)
            if not is_short:
                self.write_budget.count_reader_wait(min(duration_s, max_cpu_s))

    def _should_decline(self, query: ValidatedQuery, quad_count: int) -> bool:
        if self._declines_unknown_queries is None:
            return False
        min_quad_count = MIN_QUADS_FOR_CORE_FIGURES if query.incomplete_patterns else MIN_QUADS_TO_DECLINE_QUERIES
        if self._declines_unknown_queries and quad_count >= min_quad_count:
            return True
        return self._slow_query_cooldowns.should_skip_attempt(query.query_fingerprint)

    @contextlib.contextmanager
    def decline_slow_queries(self, *, include_unknown: bool) -> Iterator[None]:
        """Let `evaluate` raise `BackgroundPreferred` at once if similar queries have recently been too slow.

        With `include_unknown`, it does so for every query that is not known to be fast, if the dataset is large or the
        query lacks figures.
        """
        self._declines_unknown_queries = include_unknown
        try:
            yield
        finally:
            self._declines_unknown_queries = None

    @contextlib.contextmanager
    def release_store_lock(self) -> Iterator[None]:
        """Release the store lock for a slow block that does not use the store, so that other threads can fork."""
        with self._dataset.store_lock.pause():
            yield

    def release_store_lock_briefly(self) -> None:
        """Release the store lock briefly, so that a waiting thread can fork a reader process."""
        with self.release_store_lock():
            pass

    def make_where_clause_solver(
        self, update: str, figures: UpdateFigures | None = None
    ) -> Callable[..., Iterable[Iterable[Term | None]]]:
        """Return a function that evaluates the WHERE clauses of one update, all within `limits.update_s` from now."""
        return partial(self._evaluate_where_clause, update, time.perf_counter() + self._limits.update_s, figures)

    def _evaluate_where_clause(
        self,
        update: str,
        deadline: float,
        figures: UpdateFigures | None,
        sparql: str,
        options: Mapping[str, Any],
        *,
        is_dry_run: bool = False,
    ) -> Iterable[Iterable[Term | None]]:
        """Return the solutions of an update's WHERE clause, by a SELECT or by running the update and rolling it back.

        Queries continue meanwhile; other updates wait.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: Oxigraph raised the exception.
            UpdateTimedOut: The update takes longer than `limits.update_s`.
            RequestTooLarge: The solutions exceed `limits.result_bytes`, or do not fit into memory.
            BetterPlanAvailable: The evaluation is slow, and other `figures` have arrived since it was planned.
        """
        if self.is_on_event_loop:
            raise CannotRunInline
        budget = self._time_budget
        live_quads = self._dataset.deleted_quad_tracker.current_quad_count
        cost_key = (query_fingerprint(update), is_dry_run, None if figures is None else tuple(figures.figures))
        started_at = time.perf_counter()

        def check_progress() -> None:
            _check_deadline(deadline)
            now = time.perf_counter()
            # A new start must have at least as much time as the update has had.
            may_restart = now - started_at > _MIN_DURATION_TO_RESTART_S and deadline - now > self._limits.update_s / 2
            if figures is not None and may_restart and figures.poll_for_better_figures():
                raise BetterPlanAvailable

        try:
            # A dry run also scans the quads that it has written itself. Each of those takes at least two
            # characters.
            if budget.is_query_known_fast(
                cost_key, sparql, None, live_quads + len(update) // 2 if is_dry_run else live_quads
            ):
                if is_dry_run:
                    return execute_dry_run(self._dataset.store, sparql, options)
                return list(
                    limit_cpu_time(evaluate_select_query(self._dataset.store, sparql, options), deadline - started_at)
                )
            collector = ResultRowCollector(self._limits.result_bytes, "limits.result_bytes", Purpose.WRITE)
            self._run_in_reader_process(
                ValidatedQuery(sparql, oxigraph_dataset_options=options, is_update_dry_run=is_dry_run),
                collector,
                check_progress,
            )
            return collector.parse_dry_run_rows() if is_dry_run else collector.stream_rows()
        except EvaluationTooSlow as error:
            raise UpdateTimedOut(
                f"the update's WHERE took longer than {self._limits.update_s:g} s (limits.update_s): "
                "nothing has changed"
            ) from error
        except ReaderProcessCrashedError as error:
            raise RequestError(
                f"in the update's WHERE, {error.description}; nothing has changed: divide the update, for example with "
                "a sub-SELECT that has a LIMIT, or raise that limit",
                code=error.code,
            ) from error
        finally:
            budget.record_duration(cost_key, None, live_quads, time.perf_counter() - started_at)

    def _evaluate_on_core_thread(self, query: ValidatedQuery) -> Bindings:
        with translate_query_errors(query):
            result = run_translated_query(self._dataset.store, query.text, query.build_oxigraph_options())
            return collect_bindings(result, self._limits.result_rows, self._time_budget.limit_s)

    def _evaluate_in_reader_process(self, query: ValidatedQuery, check_deadline: CancelCheck) -> Bindings:
        collector = ResultRowCollector(_MAX_CORE_THREAD_RESULT_BYTES)
        try:
            with translate_query_errors(query):
                self._run_in_reader_process(query, collector, check_deadline)
        except RequestTooLarge as error:
            raise TooManyRowsForCore("the results are too large for the core thread") from error
        return collector.parse_bindings(self._limits.result_rows)

    def _run_in_reader_process(
        self, query: ValidatedQuery, collector: ResultRowCollector, check_deadline: CancelCheck
    ) -> None:
        """Run a query in a reader process, and wait for it with the store lock released."""
        with self.release_store_lock():
            self.reader_pool.run_query(query, collector.choose_format, collector, check_deadline)


def _check_deadline(deadline: float) -> None:
    if time.perf_counter() > deadline:
        raise EvaluationTooSlow("the query takes too long")


def _create_wait_limit(limit_s: float) -> CancelCheck:
    """Return a function that raises EvaluationTooSlow once its caller has waited for `limit_s`.

    A long gap between two calls means that the machine has paused, and the reader process with it. So that gap counts
    only as much as a usual one.
    """
    checked_at, waited_s = time.perf_counter(), 0.0

    def check() -> None:
        nonlocal checked_at, waited_s
        now = time.perf_counter()
        waited_s += min(now - checked_at, 2 * CANCEL_CHECK_INTERVAL_S)
        checked_at = now
        if waited_s > limit_s:
            raise EvaluationTooSlow("the query takes too long")

    return check


class PointInTimeDatasetView:
    """The dataset at one point in time, held by a reader process for background evaluation.

    Args:
        dataset: The current dataset.
        reader_pool: The pool from which the view reserves its process.
        query_preparer: The preparer of queries for Oxigraph.
        limits: The limits on results.
        check_canceled: A function that is called while a query waits for its results, and raises to cancel the query.
        now_ns: The value of NOW().
        undo: The latest delta, if the view is to show the dataset before that delta.
        written_quad_count: The current value of `Statistics.written_quad_count`.
        max_cpu_s: The processor time that each query may take, or 0 for any.
    """

    def __init__(
        self,
        dataset: Dataset,
        reader_pool: ReaderProcessPool,
        query_preparer: QueryPreparer,
        limits: LimitsConfig,
        check_canceled: CancelCheck,
        *,
        now_ns: int,
        undo: QuadDelta | None,
        written_quad_count: int,
        max_cpu_s: float,
    ) -> None:
        reader_process = reader_pool.reserve_point_in_time_reader(undo)
        self.quad_count = dataset.deleted_quad_tracker.current_quad_count
        self._query_preparer = query_preparer
        if undo is not None:
            written_quad_count -= len(undo.inserted) + len(undo.deleted)
        # The view's own process runs its probes, because other clients' queries may occupy the pool.
        self._prober = Prober(partial(reader_process.run_probes, check_canceled=check_canceled), written_quad_count)
        self._reader_process = reader_process
        self._check_canceled = check_canceled
        self.now_ns = now_ns
        self._run_query = partial(_run_on_snapshot, reader_process, limits, check_canceled, max_cpu_s)
        self._lookups = SnapshotLookups(dataset, self._run_query, undo)

    def close(self) -> None:
        """Release the reader process."""
        self._lookups.close()
        self._reader_process.close()

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds quads by subject, predicate, object and graph. It raises like `evaluate`."""
        return self._lookups.match_quads

    def try_check_query(self, query: Query) -> bool:
        """Return True if Oxigraph accepts a query, or False if only an evaluation can tell. Raises RequestError."""
        return try_check_query(self._query_preparer.prepare_for_check(query))

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate a query in the reader process, and return its rows.

        Raises:
            RequestError: The query can't be evaluated.
            StoreError: Oxigraph failed.
        """
        validated = self._prepare(query, given)
        return evaluate_with_variable_values(validated, given, self._run_query)

    def write_results(self, query: Query, choose_format: ResultFormatChooser, sink: SerializedResultSink) -> None:
        """Write the serialized results of a query into `sink`, without a limit on their size. Raise like `evaluate`."""
        validated = self._prepare(query, None)
        with translate_query_errors(validated):
            self._reader_process.run_query(validated, choose_format, sink, self._check_canceled)

    def _prepare(self, query: Query, given: Sequence[VariableValues] | None) -> ValidatedQuery:
        return self._query_preparer.prepare(query, given, self._prober).with_clock(self.now_ns)


def _run_on_snapshot(
    reader_process: PointInTimeReaderProcess,
    limits: LimitsConfig,
    check_canceled: CancelCheck,
    max_cpu_s: float,
    query: ValidatedQuery,
) -> Bindings:
    collector = ResultRowCollector(limits.subscription_bytes)
    with translate_query_errors(query):
        reader_process.run_query(
            replace(query, max_cpu_s=max_cpu_s), collector.choose_format, collector, check_canceled
        )
    return collector.parse_bindings(limits.result_rows)
