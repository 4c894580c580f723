"""The query pool: reader threads that evaluate queries independently of the write queue.

Queries do not change the dataset, so they need no place in the order of updates. Each query occupies one of
`scheduler.readers` threads until its results are sent, and at most `scheduler.reader_queue_size` more queries wait for
a thread. The thread asks the store, which usually forwards the query to a reader process. The serialized results return
to the event loop through a `QueryResultStream`, which also enforces the limits on time and size.

A download ends with its graphs, so it may take as long as it makes progress. But downloads beyond the time limit never
occupy the last thread, unless there is only one.
"""

from __future__ import annotations

import asyncio
import math
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import Bindings, Query
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry import metrics

from .counters import SchedulerStatistics
from .result_stream import QueryResultStream
from .small_queries import SmallQueryEvaluator

_T = TypeVar("_T")


class QueryThreadPool:
    """Bounded pool of reader threads for queries. All methods run on the event loop.

    Attributes:
        drained_event: An event that is set while no query is pending.
    """

    def __init__(
        self,
        store: Store,
        config: SchedulerConfig,
        limits: LimitsConfig,
        statistics: SchedulerStatistics,
        small_queries: SmallQueryEvaluator | None,
    ) -> None:
        self._store = store
        self._small_queries = small_queries
        self._config = config
        self._limits = limits
        self._statistics = statistics
        self._reader_threads = WorkerThreads(config.readers, "reader")
        self._overtime_slots = threading.Semaphore(max(config.readers - 1, 1))
        self._pending_result_streams: set[QueryResultStream] = set()
        self.drained_event = asyncio.Event()
        self.drained_event.set()

    @property
    def pending_query_count(self) -> int:
        """The number of queries that are running or waiting for a reader thread."""
        return len(self._pending_result_streams)

    async def run_query(self, query: Query, choose_format: ResultFormatChooser, *, compress: bool) -> QueryResultStream:
        """Evaluate a query on a reader thread, and return its result stream once the first bytes are ready."""
        stream = QueryResultStream(
            math.inf if query.is_unlimited else self._limits.query_s,
            queue_timeout_s=self._config.timeout_s,
            max_bytes=self._choose_max_bytes(query),
            compress=compress,
        )
        if query.is_download:
            stream.sink.overtime_slots = self._overtime_slots
        if query.tables is not None:
            stream.sink.started_at = query.tables.started_at
        self._submit(stream, lambda: self._store.write_query_results(query, choose_format, stream.sink))
        self._statistics.query_count += 1
        await stream.wait_for_first_bytes()
        return stream

    def _choose_max_bytes(self, query: Query) -> int:
        max_bytes = self._limits.result_bytes
        # The default guards against runaway queries. An operator who has chosen a limit may mean downloads too.
        if query.is_unlimited or (query.is_download and max_bytes == LimitsConfig().result_bytes):
            return 0
        return max_bytes

    def try_query_on_event_loop(self, query: Query) -> Bindings | None:
        """Evaluate a small query without a thread. Return None for other queries, or if the store is busy."""
        started_at = time.monotonic()
        results = None if self._small_queries is None else self._small_queries.try_evaluate(query)
        if results is not None:
            self._statistics.query_count += 1
            metrics.QUERY_DURATION_HISTOGRAM.observe(time.monotonic() - started_at)
        return results

    async def run_as_query(self, read: Callable[[CancelCheck], _T]) -> _T:
        """Call a function on a reader thread. Its argument raises after `limits.query_s`, or if the caller is gone."""
        results: list[_T] = []
        stream = QueryResultStream(self._limits.query_s, queue_timeout_s=self._config.timeout_s)
        self._submit(stream, lambda: results.append(read(stream.sink.raise_if_canceled)))
        try:
            await stream.wait_finished()
        finally:
            stream.close()
        return results[0]

    async def check_graph_exists(self, graph: str) -> bool:
        """Check on a reader thread whether a named graph exists."""
        return await self.run_as_query(partial(self._store.has_graph, graph))

    def stop(self) -> None:
        """Cancel the pending queries and let the reader threads exit."""
        for stream in list(self._pending_result_streams):
            stream.close()
        self._reader_threads.stop()

    def _submit(self, stream: QueryResultStream, evaluate: Callable[[], None]) -> None:
        """Queue `evaluate` for a reader thread, or raise TooManyRequests if the pool is full."""
        if self.pending_query_count >= self._config.readers + self._config.reader_queue_size:
            self._statistics.refused_request_count += 1
            raise TooManyRequests(f"Too many pending queries: {self.pending_query_count} (scheduler.reader_queue_size)")
        self._pending_result_streams.add(stream)
        self.drained_event.clear()
        started_at = time.monotonic()
        stream.set_done_callback(lambda: self._on_query_done(stream, started_at))
        self._reader_threads.submit(lambda: stream.run_evaluation(evaluate))

    def _on_query_done(self, stream: QueryResultStream, started_at: float) -> None:
        metrics.QUERY_DURATION_HISTOGRAM.observe(time.monotonic() - started_at)
        self._pending_result_streams.discard(stream)
        if not self._pending_result_streams:
            self.drained_event.set()
