"""The embedded store: Oxigraph in the broker's own process, in memory or on disk.

An update goes through the planners (`broker/update/planners.py`), which compute its delta, and the dataset
then writes that delta. Only the core thread writes, because concurrent updates of an on-disk store lose data.

A query is validated and translated in `_validate_query` before Oxigraph sees it. Only `answer_by_lookup`
skips that step, because it evaluates its few patterns itself. Queries may run on any thread, and see a
consistent snapshot.

A pyoxigraph iterator aborts the process if another thread touches it. So no iterator leaves the function that
created it: results leave as `Bindings`, or as serialized bytes that are written into a sink.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Sequence
from dataclasses import asdict, replace
from functools import lru_cache, partial
from typing import Any

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.config import IdempotencyConfig, LimitsConfig, SparqlConfig
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.delta_writer import with_implied
from triplewire.broker.errors import StoreError
from triplewire.broker.model import (
    Bindings,
    Given,
    GraphWrite,
    Match,
    QuadDelta,
    Query,
    Replay,
    Update,
)
from triplewire.broker.readers.child import form_of_result
from triplewire.broker.readers.engine_errors import engine_errors_of
from triplewire.broker.readers.pool import ReaderProcesses
from triplewire.broker.readers.question import Check, Choose, Question
from triplewire.broker.rights import DEFAULT, visible
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.budget import form_of
from triplewire.broker.sparql.guard import check_jena, check_query
from triplewire.broker.sparql.network_access import allow_remote
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.texts import own_dataset
from triplewire.broker.sparql.translation import translate_query
from triplewire.broker.update.graph_writes import plan_graph_write
from triplewire.broker.update.planners import build_planners
from triplewire.broker.update.validation import parse_absolute_iri

from .evaluation import bindings, evaluated
from .evaluators import CopiedDataset, Evaluators
from .prepared_queries import PreparedQueries
from .protocol import Before, CheckedSink, ignore_change, no_deadline
from .repeats import Repeats

_MAX_CACHED_QUERY_CHARS = 4096
_LARGE_DELTA_QUADS = 20_000


class EmbeddedStore:
    """The `Store` that runs Oxigraph in the broker's own process.

    Args:
        dataset: The quads and their journal.
        sparql: The default base IRI and prefixes, and the hosts that queries may contact.
        limits: The limits on requests and results.
        readers: The processes that evaluate clients' queries.
        evaluators: The evaluator for subscriptions and for the WHERE clauses of updates.
        idempotency: How many idempotency keys to remember, and for how long.

    Without `readers` or `evaluators`, the calling thread evaluates those queries, and nothing can stop them.
    """

    def __init__(  # noqa: PLR0913 - one argument for each section of the settings
        self,
        dataset: Dataset,
        sparql: SparqlConfig,
        limits: LimitsConfig,
        readers: ReaderProcesses | None = None,
        evaluators: Evaluators | None = None,
        *,
        idempotency: IdempotencyConfig | None = None,
    ) -> None:
        self.dataset = dataset
        self.readers = readers
        self.evaluators = evaluators
        self.now = 0
        self._sparql_config = sparql
        self._limits = limits
        self._default_prologue = Prologue.shared(sparql.base_iri, sparql.prefixes)
        self._remembered = lru_cache(maxsize=1024)(self._validate_query)
        self._prepared_queries = PreparedQueries(sparql)
        self.repeats = Repeats(dataset, idempotency or IdempotencyConfig())
        self._planners = build_planners(sparql, limits, evaluators)

    @property
    def quiet(self) -> FairLock:
        """The lock that the core thread holds while it handles a request."""
        return self.dataset.quiet

    def hurry(self, *, hurried: bool) -> bool:
        """Turn inline mode on or off. Return False for a dataset with a journal, whose writes may wait for the disk."""
        if self.evaluators is None or self.dataset.kept is not None or self.dataset.outgoing is not None:
            return False
        self.evaluators.is_inline = hurried
        return True

    def evaluate(
        self, query: Query, given: Sequence[Given] | None = None, as_values: bool = False
    ) -> Bindings:
        """Evaluate a query on the core thread, and return its rows.

        Raises:
            RequestError: The query can't be evaluated.
            StoreError: Oxigraph failed.
            OverBudget: The query takes too long for the core thread.
        """
        validated = self._prepare_query_at_time(self.now, query)
        if self.evaluators is not None:
            return self.evaluators.evaluate(validated, given, as_values)
        return evaluated(validated, given, as_values, self._here)

    def _here(self, validated: Question) -> Bindings:
        with engine_errors_of(validated):
            result = self.dataset.store.query(validated.text, **validated.options())
            return bindings(result, self._limits.answer_rows)

    def copy(self, check_canceled: Check, undo: QuadDelta | None = None) -> CopiedDataset:
        """Return a frozen view of the dataset for background evaluation. Call this on the core thread.

        Args:
            check_canceled: Called while the view waits for results. It raises to cancel the query.
            undo: The latest delta, if the view is to show the dataset before that delta.

        Raises:
            StoreError: No reader process can be started.
        """
        assert self.evaluators is not None
        frozen_reader = self.evaluators.pool.reserve(undo)
        return CopiedDataset(
            partial(self._prepare_query_at_time, self.now),
            frozen_reader,
            self._limits,
            check_canceled,
            self.now,
        )

    def _prepare_query_at_time(self, now_ns: int, query: Query) -> Question:
        validated = self._prepare_query(query)
        reads_clock = validated.translated is not None and validated.translated.reads_clock
        return replace(validated, now=now_ns) if reads_clock else validated

    @property
    def match(self) -> Match:
        """A function that returns the quads that match a subject, predicate, object and graph."""
        return self.dataset.store.quads_for_pattern

    def answer(self, query: Query, choose_format: Choose, sink: CheckedSink) -> None:
        """Evaluate a query, and write its serialized results into `sink`. Exceptions of the sink propagate.

        Raises:
            RequestError: The query is invalid, or exceeds a limit.
            StoreError: Oxigraph failed.
        """
        validated = self._prepare_query(query)
        if self.readers is not None:
            with engine_errors_of(validated):
                self.readers.answer(validated, choose_format, sink, sink.check)
            return
        with engine_errors_of(validated):
            result = self.dataset.store.query(validated.text, **validated.options())
        form = form_of_result(result)
        format_ = choose_format(form)
        sink.start(form, format_)
        with engine_errors_of(validated):
            result.serialize(sink, format_.writer)  # type: ignore[arg-type]  # the serializer matches the query form

    def look_up(self, query: Query) -> Bindings | None:
        """Return the results of a prepared query, or None if it is not one or the store is busy. Any thread may call this."""
        if query.default_graphs or query.named_graphs or query.readable is not None or self.dataset.is_disk:
            return None
        if not self.quiet.acquire(timeout=0):
            return None
        try:
            return self._prepared_queries.answer(query.sparql, self.dataset.store)
        finally:
            self.quiet.release()

    def apply(self, update: Update, before_write: Before = ignore_change) -> QuadDelta:
        """Apply an update and return its exact delta.

        Raises:
            RequestError, StoreError, AlreadyApplied: Nothing has changed.
        """
        self.dataset.recover()
        if update.key:
            self.repeats.check(update)
        delta = self._plan_update(update)
        self._write(delta, before_write, update)
        return delta

    def _plan_update(self, update: Update) -> QuadDelta:
        store = self.dataset.store
        for planner in self._planners:
            delta = planner.plan(store, update)
            if delta is not None:
                return delta
        raise AssertionError("the last planner handles every update")

    def write_graph(self, write: GraphWrite, before_write: Before = ignore_change) -> bool:
        """Apply a Graph Store write and return whether it created its graph.

        Raises:
            GraphNotFound, RequestError, StoreError, AlreadyApplied: Nothing has changed.
        """
        self.dataset.recover()
        if write.key:
            self.repeats.check(write)
        # A client must not learn whether a graph exists that it may not read.
        creates_graph = (
            not write.whole
            and write.graph is not None
            and write.rights.may_read(write.graph)
            and not self._contains_named_graph(write.graph)
        )
        pause = None if self.evaluators is None else self.evaluators.pause
        delta = plan_graph_write(self.dataset.store, write, self._sparql_config.base_iri, pause)
        self._write(delta, before_write, write, write.graph if creates_graph else None)
        return creates_graph

    def replay(self, change: Replay, before_write: Before = ignore_change) -> None:
        """Apply a delta from another broker's journal. Raise `StoreError` if it is out of order or can't be written."""
        # A record does not list the graphs that its first quads created.
        delta = with_implied(self.dataset.store, change.delta)
        self._announce_write(delta, before_write)
        self.dataset.replay(delta, change.sequence, leap=change.leap)
        if change.client:
            self.repeats.replay(change)

    @property
    def sequence(self) -> int | None:
        """The sequence number of the journal's last record, or None if there is no journal."""
        dataset = self.dataset
        return None if dataset.kept is None and dataset.outgoing is None else dataset.sequence

    def _announce_write(self, delta: QuadDelta, before_write: Before) -> None:
        """Call `before_write`, and tell the evaluator whether the changed quads exist before and after the write."""
        if self.evaluators is None:
            before_write(delta)
            return
        self.evaluators.finds = bool(delta.deleted)
        before_write(delta)
        self.evaluators.finds = bool(delta.inserted)

    def _write(
        self,
        delta: QuadDelta,
        before_write: Before,
        request: Update | GraphWrite,
        created_graph: str | None = None,
    ) -> None:
        self._announce_write(delta, before_write)
        if self.readers is not None and len(delta.inserted) + len(delta.deleted) > _LARGE_DELTA_QUADS:
            with contextlib.suppress(StoreError):
                self.readers.prepare()
        if request.key:
            self.repeats.write(delta, request, created_graph)
        elif delta:
            self.dataset.write(delta)

    def has_graph(self, graph: str, check_canceled: Check = no_deadline) -> bool:
        """Return whether a named graph exists. A reader process looks it up, if the store has any."""
        if self.readers is None:
            return self._contains_named_graph(graph)
        return self.readers.ask(Question(f"ASK {{ GRAPH {parse_absolute_iri(graph)} {{}} }}"), check_canceled)

    def _contains_named_graph(self, graph: str) -> bool:
        return self.dataset.store.contains_named_graph(parse_absolute_iri(graph))

    @property
    def _process_pools(self) -> list[ReaderProcesses]:
        pools = [] if self.readers is None else [self.readers]
        return pools if self.evaluators is None else [*pools, self.evaluators.pool]

    def health(self) -> dict[str, Any]:
        """Return the store's sections of the health report."""
        report = self.dataset.health()
        if self.readers is not None:
            report["readers"] = asdict(self.readers.statistics())
        return report

    @property
    def answers_when_synced(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""
        return self.dataset.answers_when_synced

    def sync(self) -> None:
        """Make the writes so far durable. Raise `StoreError` if the disk fails."""
        self.dataset.sync()

    def is_sync_due(self) -> bool:
        """Return whether the journal has writes to sync."""
        return self.dataset.is_sync_due()

    def is_keep_due(self) -> bool:
        """Return whether the reader processes, the dataset or the idempotency keys may need maintenance."""
        return (
            any(pool.is_tended for pool in self._process_pools)
            or self.dataset.is_keep_due()
            or self.repeats.is_checkpoint_due()
        )

    def keep(self) -> None:
        """Retire idle reader processes, checkpoint the idempotency keys, and run the dataset's background tasks."""
        for pool in self._process_pools:
            pool.tend(time.monotonic())
        self.repeats.checkpoint_if_due()
        self.dataset.keep()

    def close(self) -> None:
        """Stop the reader processes and close the dataset. Raise `StoreError` if the disk fails."""
        for pool in self._process_pools:
            pool.close()
        self.dataset.close()

    def _prepare_query(self, query: Query) -> Question:
        # SPUs repeat the same query with different variable values.
        is_short = len(query.sparql) <= _MAX_CACHED_QUERY_CHARS
        return self._remembered(query) if is_short else self._validate_query(query)

    def _validate_query(self, query: Query) -> Question:
        """Validate a query and translate it for Oxigraph. Raise `RequestError` if it is rejected."""
        config = self._sparql_config
        check_query(query.sparql, self._limits)
        check_jena(query.sparql)
        translated = translate_query(query.sparql, self._default_prologue)
        text = translated.text()
        allow_remote(text, config)
        default_graphs, named_graphs = self._resolve_query_dataset(query)
        return Question(
            text,
            config.base_iri,
            config.prefixes,
            default_graphs,
            named_graphs,
            config.union_default_graph,
            form="" if self.evaluators is None else form_of(text),
            translated=translated,
            source=query.sparql,
        )

    def _resolve_query_dataset(
        self, query: Query
    ) -> tuple[tuple[NamedNode | DefaultGraph, ...] | None, tuple[NamedNode, ...] | None]:
        """Return the default and named graphs that a query may see, or two Nones if only its FROM clauses restrict it."""
        requested = [
            [parse_absolute_iri(graph).value for graph in graphs]
            for graphs in (query.default_graphs, query.named_graphs)
        ]
        if query.readable is not None:
            from_clauses = own_dataset(query.sparql, self._default_prologue)
            default, named = visible(
                query.readable, requested, from_clauses, union=self._sparql_config.union_default_graph
            )
        elif any(requested):
            default, named = map(tuple, requested)
        else:
            return None, None
        return tuple(map(_parse_graph_key, default)), tuple(map(NamedNode, named))


def _parse_graph_key(name: str) -> NamedNode | DefaultGraph:
    return DefaultGraph() if name == DEFAULT else NamedNode(name)
