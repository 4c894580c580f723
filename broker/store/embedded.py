"""The dataset, embedded: Oxigraph in memory or on disk.

Queries are checked here, and refused: each becomes a `Question` in `_checked_question` before Oxigraph sees it.  Only
`look_up` goes past that, as it reads its few patterns itself.  The `Store` protocol is shared with the remote store
(`broker/remote_store/store.py`).

A pyoxigraph iterator is bound to the thread that made it (another thread's touch aborts the process), so none leaves
the function that made it: answers leave as `Bindings`, or as finished bytes written into a sink.  Queries may run on
any thread, on a snapshot; writes come from the core thread only (concurrent updates on disk lose updates).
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
from .protocol import Before, CheckedSink, Store, ignore_change, no_deadline
from .repeats import Repeats

__all__ = ["Before", "EmbeddedStore", "Store"]

_REMEMBERED_CHARS = 4096
_MANY = 20_000  # quads: they take long to write


class EmbeddedStore:
    """Oxigraph in this process."""

    def __init__(  # noqa: PLR0913 - one for each section of the settings
        self,
        dataset: Dataset,
        sparql: SparqlConfig,
        limits: LimitsConfig,
        readers: ReaderProcesses | None = None,
        evaluators: Evaluators | None = None,
        *,
        idempotency: IdempotencyConfig | None = None,
    ) -> None:
        """Queries are answered by `readers`, what subscriptions need by `evaluators`.

        Without them by the thread that asks, where nothing can stop it.
        """
        self.dataset = dataset
        self.readers = readers
        self.evaluators = evaluators
        self.now = 0
        self._sparql = sparql
        self._limits = limits
        self._defaults = Prologue.shared(sparql.base_iri, sparql.prefixes)
        self._remembered = lru_cache(maxsize=1024)(self._checked_question)
        self._queries = PreparedQueries(sparql)
        self.repeats = Repeats(dataset, idempotency or IdempotencyConfig())
        self._planners = build_planners(sparql, limits, evaluators)

    @property
    def quiet(self) -> FairLock:
        """See `Store`."""
        return self.dataset.quiet

    def hurry(self, *, hurried: bool) -> bool:
        """See `Store`.  What is kept may have to wait for the disk."""
        if self.evaluators is None or self.dataset.kept is not None or self.dataset.outgoing is not None:
            return False
        self.evaluators.is_inline = hurried
        return True

    def evaluate(
        self, query: Query, given: Sequence[Given] | None = None, as_values: bool = False
    ) -> Bindings:
        """See `Store`; on the core thread.

        Raises:
            RequestError: the query can't be evaluated.
            StoreError: Oxigraph failed.
            OverBudget: it takes longer than the core has time.
        """
        question = self._as_of(self.now, query)
        if self.evaluators is not None:
            return self.evaluators.evaluate(question, given, as_values)
        return evaluated(question, given, as_values, self._here)

    def _here(self, question: Question) -> Bindings:
        with engine_errors_of(question):
            result = self.dataset.store.query(question.text, **question.options())
            return bindings(result, self._limits.answer_rows)

    def copy(self, check: Check, undo: QuadDelta | None = None) -> CopiedDataset:
        """The dataset as it is now, or was before the change `undo`, for another thread; on the core thread.

        `check` is called while that waits for answers, and may raise.  Raises StoreError.
        """
        assert self.evaluators is not None
        copy = self.evaluators.pool.reserve(undo)
        return CopiedDataset(partial(self._as_of, self.now), copy, self._limits, check, self.now)

    def _as_of(self, moment: int, query: Query) -> Question:
        question = self._question(query)
        reads_clock = question.translated is not None and question.translated.reads_clock
        return replace(question, now=moment) if reads_clock else question

    @property
    def match(self) -> Match:
        """See `model.Dataset`."""
        return self.dataset.store.quads_for_pattern

    def answer(self, query: Query, choose: Choose, sink: CheckedSink) -> None:
        """See `Store`.  Raises RequestError or StoreError, or what the sink raises."""
        question = self._question(query)
        if self.readers is not None:
            with engine_errors_of(question):
                self.readers.answer(question, choose, sink, sink.check)
            return
        with engine_errors_of(question):
            result = self.dataset.store.query(question.text, **question.options())
        form = form_of_result(result)
        format_ = choose(form)
        sink.start(form, format_)
        with engine_errors_of(question):
            result.serialize(sink, format_.writer)  # type: ignore[arg-type]  # the writer fits the form

    def look_up(self, query: Query) -> Bindings | None:
        """See `Store`; for any thread."""
        if query.default_graphs or query.named_graphs or query.readable is not None or self.dataset.is_disk:
            return None
        if not self.quiet.acquire(timeout=0):
            return None
        try:
            return self._queries.answer(query.sparql, self.dataset.store)
        finally:
            self.quiet.release()

    def apply(self, update: Update, before: Before = ignore_change) -> QuadDelta:
        """Apply an update and return its exact change.

        Raises:
            RequestError, StoreError, AlreadyApplied: Nothing has changed.
        """
        self.dataset.recover()
        if update.key:
            self.repeats.check(update)
        delta = self._plan_update(update)
        self._write(delta, before, update)
        return delta

    def _plan_update(self, update: Update) -> QuadDelta:
        store = self.dataset.store
        for planner in self._planners:
            delta = planner.plan(store, update)
            if delta is not None:
                return delta
        raise AssertionError("the last planner handles every update")

    def write_graph(self, write: GraphWrite, before: Before = ignore_change) -> bool:
        """Apply a Graph Store write and return whether it created its graph.

        Raises:
            GraphNotFound, RequestError, StoreError, AlreadyApplied: Nothing has changed.
        """
        self.dataset.recover()
        if write.key:
            self.repeats.check(write)
        # A client must not learn whether a graph exists that it may not read
        is_new = (
            not write.whole
            and write.graph is not None
            and write.rights.may_read(write.graph)
            and not self._contains(write.graph)
        )
        pause = None if self.evaluators is None else self.evaluators.pause
        delta = plan_graph_write(self.dataset.store, write, self._sparql.base_iri, pause)
        self._write(delta, before, write, write.graph if is_new else None)
        return is_new

    def replay(self, change: Replay, before: Before = ignore_change) -> None:
        """See `Store`.  Raises StoreError."""
        # A record does not tell which graphs began with their first quad
        delta = with_implied(self.dataset.store, change.delta)
        self._look(delta, before)
        self.dataset.replay(delta, change.sequence, leap=change.leap)
        if change.client:
            self.repeats.replay(change)

    @property
    def sequence(self) -> int | None:
        """See `Store`."""
        dataset = self.dataset
        return None if dataset.kept is None and dataset.outgoing is None else dataset.sequence

    def _look(self, delta: QuadDelta, before: Before) -> None:
        if self.evaluators is None:
            before(delta)
            return
        self.evaluators.finds = bool(delta.deleted)
        before(delta)
        self.evaluators.finds = bool(delta.inserted)

    def _write(
        self, delta: QuadDelta, before: Before, request: Update | GraphWrite, created_graph: str | None = None
    ) -> None:
        self._look(delta, before)
        if self.readers is not None and len(delta.inserted) + len(delta.deleted) > _MANY:
            with contextlib.suppress(StoreError):
                self.readers.prepare()
        if request.key:
            self.repeats.write(delta, request, created_graph)
        elif delta:
            self.dataset.write(delta)

    def has_graph(self, graph: str, check: Check = no_deadline) -> bool:
        """See `Store`."""
        if self.readers is None:
            return self._contains(graph)
        return self.readers.ask(Question(f"ASK {{ GRAPH {parse_absolute_iri(graph)} {{}} }}"), check)

    def _contains(self, graph: str) -> bool:
        return self.dataset.store.contains_named_graph(parse_absolute_iri(graph))

    @property
    def _pools(self) -> list[ReaderProcesses]:
        pools = [] if self.readers is None else [self.readers]
        return pools if self.evaluators is None else [*pools, self.evaluators.pool]

    def health(self) -> dict[str, Any]:
        """How it goes, for operators."""
        found = self.dataset.health()
        if self.readers is not None:
            found["readers"] = asdict(self.readers.statistics())
        return found

    @property
    def answers_when_synced(self) -> bool:
        """See `Store`."""
        return self.dataset.answers_when_synced

    def sync(self) -> None:
        """See `Store`.  Raises StoreError."""
        self.dataset.sync()

    def is_sync_due(self) -> bool:
        """See `Store`."""
        return self.dataset.is_sync_due()

    def is_keep_due(self) -> bool:
        """See `Store`."""
        return (
            any(pool.is_tended for pool in self._pools)
            or self.dataset.is_keep_due()
            or self.repeats.is_checkpoint_due()
        )

    def keep(self) -> None:
        """See `Store`."""
        for pool in self._pools:
            pool.tend(time.monotonic())
        self.repeats.checkpoint_if_due()
        self.dataset.keep()

    def close(self) -> None:
        """See `Store`.  Raises StoreError."""
        for pool in self._pools:
            pool.close()
        self.dataset.close()

    def _question(self, query: Query) -> Question:
        # Units ask the same again and again, with other keys.
        is_short = len(query.sparql) <= _REMEMBERED_CHARS
        return self._remembered(query) if is_short else self._checked_question(query)

    def _checked_question(self, query: Query) -> Question:
        """The query as Oxigraph takes it.  Raises RequestError where it is refused."""
        config = self._sparql
        check_query(query.sparql, self._limits)
        check_jena(query.sparql)
        translated = translate_query(query.sparql, self._defaults)
        text = translated.text()
        allow_remote(text, config)
        default, named = self._dataset(query)
        return Question(
            text,
            config.base_iri,
            config.prefixes,
            default,
            named,
            config.union_default_graph,
            form="" if self.evaluators is None else form_of(text),
            translated=translated,
            source=query.sparql,
        )

    def _dataset(
        self, query: Query
    ) -> tuple[tuple[NamedNode | DefaultGraph, ...] | None, tuple[NamedNode, ...] | None]:
        """The graphs of the query's dataset; None where it is the store's own, and FROM's."""
        given = [
            [parse_absolute_iri(graph).value for graph in graphs]
            for graphs in (query.default_graphs, query.named_graphs)
        ]
        if query.readable is not None:
            own = own_dataset(query.sparql, self._defaults)
            default, named = visible(query.readable, given, own, union=self._sparql.union_default_graph)
        elif any(given):
            default, named = map(tuple, given)
        else:
            return None, None
        return tuple(map(_graph, default)), tuple(map(NamedNode, named))


def _graph(name: str) -> NamedNode | DefaultGraph:
    return DefaultGraph() if name == DEFAULT else NamedNode(name)
