"""The ways in which the embedded store evaluates a query: for the core, on a snapshot, or for a client.

A query is validated and translated (`query_preparer.py`) before Oxigraph sees it. Queries may run on any thread, and
see a consistent snapshot.

A pyoxigraph iterator aborts the process if another thread touches it. So no iterator leaves the function that
created it: results leave as `Bindings`, or as serialized bytes that are written into a sink.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, QuadDelta, Query, QueryForm, Row, SnapshotPurpose, VariableValues
from triplewire.broker.readers.child import detect_query_form
from triplewire.broker.readers.dump import write_dump
from triplewire.broker.readers.engine_errors import translate_query_errors
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.readers.probes import run_probes
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser, SerializedResultSink, ValidatedQuery
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.wire.serializers import write_results

from .evaluator import PointInTimeDatasetView, TimeLimitedQueryEvaluator
from .figure_supply import FigureSupply, Prober
from .lost_files import ObservedSink, retry_after_rebuild
from .protocol import CancelableResultSink
from .query_check import try_check_query
from .query_preparer import QueryPreparer
from .rows import collect_bindings, evaluate_with_variable_values

_ROWS_PER_SCANNED_BATCH = 20_000


class QueryRunner:
    """The part of an `EmbeddedStore` that evaluates queries. See that class for the arguments."""

    def __init__(
        self,
        dataset: Dataset,
        sparql_config: SparqlConfig,
        limits: LimitsConfig,
        *,
        figure_supply: FigureSupply,
        reader_pool: ReaderProcessPool | None,
        evaluator: TimeLimitedQueryEvaluator | None,
    ) -> None:
        self._dataset = dataset
        self._limits = limits
        self._figure_supply = figure_supply
        self._reader_pool = reader_pool
        self._evaluator = evaluator
        self._preparer = QueryPreparer(sparql_config, limits, figure_supply)

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None, now_ns: int) -> Bindings:
        """Evaluate a query on the core thread, with `now_ns` as NOW(), and return its rows.

        Raises:
            RequestError: The query can't be evaluated.
            StoreError: Oxigraph failed.
            CannotRunOnCore: The query must be evaluated in the background.
        """
        validated = self._preparer.prepare(query, given).with_clock(now_ns)
        with self._dataset.deleted_quad_tracker.measure_evaluation():
            if self._evaluator is not None:
                return self._evaluator.evaluate(validated, given)
            return evaluate_with_variable_values(validated, given, self._evaluate_on_this_thread)

    def evaluate_within_update_limits(self, query: Query, now_ns: int = 0) -> list[Row]:
        """Evaluate a SELECT for the core, with the limits of an update's WHERE clause, and any `now_ns` as NOW().

        Raise `BrokerError` if it fails.
        """
        if self._evaluator is None:
            return list(self.evaluate(query, None, now_ns).rows)
        validated = self._preparer.prepare(query)
        if now_ns:
            validated = validated.with_clock(now_ns).with_now_and_values_clause()
        solve = self._evaluator.make_where_clause_solver(validated.text)
        with self._dataset.deleted_quad_tracker.measure_evaluation(), translate_query_errors(validated):
            return [tuple(row) for row in solve(validated.text, validated.build_oxigraph_options())]

    def evaluate_without_time_limit(self, query: Query, given: Sequence[VariableValues] | None) -> Bindings:
        """Evaluate a query like `evaluate`, but always on the calling thread, where nothing can stop it."""
        validated = self._preparer.prepare(query, given).for_changing_store()
        return evaluate_with_variable_values(validated, given, self._evaluate_on_this_thread)

    def scan_query(self, query: Query, take_rows: Callable[[list[Row]], object]) -> None:
        """Evaluate a SELECT on the calling thread without any limit, and pass its rows to `take_rows` in batches."""
        prober = Prober(partial(run_probes, self._dataset.store))  # so that the joins have the order of a query
        validated = self._preparer.prepare(query, prober=prober).for_changing_store()
        with translate_query_errors(validated):
            solutions = run_translated_query(self._dataset.store, validated.text, validated.build_oxigraph_options())
            assert isinstance(solutions, Solutions)
            while rows := list(map(tuple, islice(solutions, _ROWS_PER_SCANNED_BATCH))):
                take_rows(rows)

    def _evaluate_on_this_thread(self, validated: ValidatedQuery) -> Bindings:
        store = self._dataset.store
        with translate_query_errors(validated):
            result = run_translated_query(store, validated.text, validated.build_oxigraph_options())
            return collect_bindings(result, self._limits.result_rows)

    def try_check_query(self, query: Query) -> bool:
        """Return True if Oxigraph accepts a query, or False if only an evaluation can tell. Raises RequestError."""
        return try_check_query(self._preparer.prepare_for_check(query))

    def take_snapshot(
        self,
        check_canceled: CancelCheck,
        undo: QuadDelta | None,
        purpose: SnapshotPurpose,
        now_ns: int,
    ) -> PointInTimeDatasetView:
        """Return a read-only view of the current dataset, which later updates do not change.

        The view is for background evaluation. Call this on the core thread.

        Args:
            check_canceled: Called while the view waits for results. It raises to cancel the query.
            undo: The latest delta, if the view is to show the dataset before that delta.
            purpose: The work for which the view is needed.
            now_ns: The value of NOW() in the view.

        Raises:
            StoreError: No reader process can be started.
        """
        assert self._evaluator is not None
        low_priority_pool = self._reader_pool if purpose is SnapshotPurpose.REEVALUATION else None
        return PointInTimeDatasetView(
            self._dataset,
            low_priority_pool or self._evaluator.reader_pool,
            self._preparer,
            self._limits,
            check_canceled,
            now_ns=now_ns,
            undo=undo,
            written_quad_count=self._figure_supply.statistics.written_quad_count,
            max_cpu_s=self._evaluator.trial_cpu_s if purpose is SnapshotPurpose.TRIAL else 0.0,
        )

    def write_query_results(self, query: Query, choose_format: ResultFormatChooser, sink: CancelableResultSink) -> None:
        """Evaluate a query, and write its serialized results into `sink`. Exceptions of the sink propagate.

        Raises:
            RequestError: The query is invalid, or exceeds a limit.
            StoreError: Oxigraph failed.
        """
        dump = None if query.dump is None else query.dump.restrict_to(query.readable_graphs)
        if (pool := self._reader_pool) is not None:
            prober = Prober(partial(pool.run_probes, check_canceled=sink.raise_if_canceled))

            def run_in_reader_process(destination: SerializedResultSink) -> None:
                if dump is None:
                    validated = self._preparer.prepare(query, prober=prober)
                else:
                    validated = ValidatedQuery("", dump=dump)
                with translate_query_errors(validated):
                    _run_with_fallback(pool, validated, choose_format, destination, sink.raise_if_canceled)

            if (disk_store := self._dataset.disk_store_manager) is None:
                run_in_reader_process(sink)
            else:
                retry_after_rebuild(run_in_reader_process, sink, disk_store)
            return
        # This store can change between the dumps of two graphs, so those are left to the query.
        if dump is not None and dump.graphs is None:
            sink.start(QueryForm.CONSTRUCT, choose_format(QueryForm.CONSTRUCT))
            with translate_query_errors(ValidatedQuery("", dump=dump)):
                write_dump(self._dataset.store, dump.graphs, sink)
            return
        validated = self._preparer.prepare(query).for_changing_store()
        store = self._dataset.store  # By this reference, a rewrite of the store sees that the results are being read.
        with translate_query_errors(validated):
            result = run_translated_query(store, validated.text, validated.build_oxigraph_options())
            if validated.expected_keys:
                # Unlike the store of a reader process, this store can change between the check of the keys and the
                # start of the query. An empty query with the same options repeats that check.
                run_translated_query(store, "ASK { }", validated.build_oxigraph_options())
        form = detect_query_form(result)
        format_ = choose_format(form)
        sink.start(form, format_)
        with translate_query_errors(validated):
            write_results(result, sink, format_.oxigraph_format, validated.prefixes)


def _run_with_fallback(
    pool: ReaderProcessPool,
    query: ValidatedQuery,
    choose_format: ResultFormatChooser,
    sink: SerializedResultSink,
    check_canceled: CancelCheck,
) -> None:
    """Run a query in a reader process. If its hash joins leave too little memory for the rest, retry without them."""
    if query.fallback is None:
        pool.run_query(query, choose_format, sink, check_canceled)
        return
    observed_sink = ObservedSink(sink)
    try:
        pool.run_query(query, choose_format, observed_sink, check_canceled)
    except RequestError as error:
        if error.code != "query_failed" or observed_sink.has_started:
            raise
        pool.run_query(query.fallback, choose_format, sink, check_canceled)
