"""The scheduler: the single entry point through which all gates reach the core and the store.

An update takes this general path:

    gate -> Scheduler -> WriteQueue -> CoreThread -> Core -> store, SPUs
    gate <- response  <- WriteQueue <- CoreThread <- outcome
                         WriteQueue -> send queues of the subscribers

`Scheduler` routes requests, and decides whether a subscription can resume. Each of its parts has a module that explains
it:

- `write_queue.py` admits updates, subscribes and unsubscribes, and delivers their outcomes in order.
- `write_admission.py` holds or refuses writes while the broker's triggers and outputs do not run.
- `core_thread.py` runs those requests one at a time, and `group_commit.py` makes their writes durable.
- `held_updates.py` lets updates wait on that thread until the triggers have caught up.
- `pipeline.py` lets several updates of one sender share a turn on that thread, as those of a bundle do (`bundles.py`).
- `input_writes.py` applies a message of an input in portions.
- `query_pool.py` runs queries on reader threads, independently of the write queue.
- `inline.py` is the fast path that applies a short update on the event loop while the write queue is empty.
- `send_queues.py` holds the subscribers' send queues, and `resumable.py` those of lost connections.

The scheduler and its callers run on the event loop. The core, the SPUs and the store do not use asyncio.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from typing import TypeVar

from triplewire.broker.config import LimitsConfig, SchedulerConfig, SparqlConfig
from triplewire.broker.engine.mistake_checker import MistakeChecker
from triplewire.broker.errors import ShuttingDown
from triplewire.broker.model import (
    Bindings,
    CoreRequest,
    CoreRequestOutcome,
    GraphStoreWrite,
    HistoryEditRequest,
    JournalReplayRequest,
    Query,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    SubscribesAbandoned,
    SubscriptionResumePoint,
    Update,
    UpdateResult,
)
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser
from triplewire.broker.sparql.network_access import may_read_history
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry.tracing import CURRENT_TRACE

from .bundles import BundleOutcome, apply_bundle
from .core import RequestExecutor
from .core_job import CoreCall
from .core_thread import call_core_catching_errors
from .counters import SchedulerStatistics
from .input_writes import InputWriter
from .pipeline import UpdatePipeline
from .query_pool import QueryThreadPool
from .result_stream import QueryResultStream
from .resumable import LostConnectionRegistry, SendQueue
from .send_queues import SendQueueRegistry
from .small_queries import SmallQueryEvaluator
from .write_admission import WriteAdmission
from .write_queue import WriteQueue

_T = TypeVar("_T")

log = logging.getLogger("triplewire.broker.scheduler")

QueryStarter = Callable[[Query], Awaitable[QueryResultStream]]


class Scheduler:
    """The entry point through which all protocols submit queries, updates and subscriptions to the broker.

    Create and use it on one event loop.

    Args:
        core: The core that executes updates and maintains subscriptions.
        store: The store that the core writes to, and that queries read.
        config: The numbers of threads, the sizes of the queues, and the timeouts.
        limits: The limits on connections, queries and resumable subscriptions.
        small_queries: The evaluator for `try_query_inline`.
        is_remote: Whether the store is a remote one, whose dialect the broker does not know.

    Attributes:
        mistake_checker: The check that the gates apply to the queries and updates of clients.
        statistics: Counters of requests and notifications.
        lost_connections: The disconnected subscribers that can still resume.
        write_admission: The switch that writes must pass.
        run_history_query: The function that reads the histories of a query, and then starts that query.
    """

    def __init__(
        self,
        core: RequestExecutor,
        store: Store,
        config: SchedulerConfig,
        limits: LimitsConfig,
        small_queries: SmallQueryEvaluator | None = None,
        *,
        is_remote: bool = False,
    ) -> None:
        self._core = core
        self._store = store
        self._is_remote = is_remote
        self.mistake_checker = MistakeChecker(limits, None if is_remote else lambda: store.sparql_config)
        self.run_history_query: Callable[[Query, QueryStarter], Awaitable[QueryResultStream]] | None = None
        self.statistics = SchedulerStatistics()
        self.lost_connections = LostConnectionRegistry(limits, asyncio.get_running_loop(), self._end_expired_subscriber)
        self._send_queues = SendQueueRegistry(limits.sockets, self.lost_connections)
        self._write_queue = WriteQueue(core, store, config, self._send_queues, self.statistics)
        self._query_pool = QueryThreadPool(store, config, limits, self.statistics, small_queries)
        self.queue_wait_histogram = self._write_queue.core_thread.queue_wait_histogram
        self.work_duration_histogram = self._write_queue.core_thread.work_duration_histogram
        self.update_latency_histogram = self._write_queue.update_latency_histogram
        self.write_admission = WriteAdmission(config.timeout_s)
        self._internal_subscribers: set[SubscriberId] = set()
        self._input_writer = InputWriter(self._submit_input_update, self._submit_input_pipeline)
        self._is_closing = False

    # --- updates and subscriptions ------------------------------------------------------------------------------

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Queue a write, subscribe or unsubscribe request for execution in order, and wait for its result.

        Cancelling the call does not cancel the request: subscribers are notified regardless.

        Args:
            request: The update, Graph Store write, subscribe or unsubscribe to execute.
            bulk: Let other requests go first, for at most `scheduler.bulk_wait_s`.

        Returns:
            The result of a write, or None for other requests.

        Raises:
            TooManyRequests: `scheduler.queue_size` requests are already pending.
            DeadlineExceeded: The request was dropped after waiting for `scheduler.timeout_s`.
            BrokerError: The core rejected the request, or the broker is shutting down.
        """
        if isinstance(request, GraphStoreWrite) and request.prepared_quads:
            request = await asyncio.to_thread(self._store.prepare_graph_write, request)
        if not self.write_admission.is_open and isinstance(request, Update | GraphStoreWrite | HistoryEditRequest):
            await self.write_admission.admit(
                is_internal=not isinstance(request, HistoryEditRequest) and request.is_internal
            )
        self._raise_if_closing()
        self._write_queue.check_capacity(request)
        if isinstance(request, SubscribeRequest):
            if request.is_internal:
                self._internal_subscribers.add(request.subscriber)
            if request.resume_point is not None:
                return await self._resume_subscription(request, request.resume_point)
        if bulk and isinstance(request, Update | GraphStoreWrite):
            request = replace(request, is_bulk=True)
        elif isinstance(request, Update):
            if request.elements is not None:
                return await self._input_writer.write(request)
            result = self.try_update_inline(request)
            if result is not None:
                return result
        return await self._write_queue.enqueue(request, bulk=bulk)

    async def submit_bundle(self, updates: Sequence[Update], *, bulk: bool = False) -> BundleOutcome:
        """Apply the updates of a bundle in order, up to the first that fails. `bulk` is as for `submit`."""
        if bulk:
            updates = [replace(update, is_bulk=True) for update in updates]
        return await apply_bundle(updates, partial(self._submit_bundle_pipeline, bulk=bulk))

    async def _submit_bundle_pipeline(self, pipeline: UpdatePipeline, *, bulk: bool) -> None:
        if self._is_remote:  # its writes can outlast their turn on the core thread
            result = await self.submit(pipeline.updates[0], bulk=bulk)
            assert result is not None
            pipeline.results.append(result)
        else:
            await self._admit_write()
            self._write_queue.check_capacity(pipeline)
            await self._write_queue.enqueue(pipeline, bulk=bulk)

    async def submit_pipeline(self, pipeline: UpdatePipeline) -> None:
        """Implement `PipelineExecutor`. The store must be the embedded one."""
        self._write_queue.check_capacity(pipeline)
        await self._input_writer.write_pipeline(pipeline)

    async def _admit_write(self) -> None:
        if not self.write_admission.is_open:
            await self.write_admission.admit(is_internal=False)
        self._raise_if_closing()

    async def _submit_input_update(self, update: Update) -> UpdateResult | None:
        await self._admit_write()
        return self.try_update_inline(update) or await self._write_queue.enqueue(update)

    async def _submit_input_pipeline(self, pipeline: UpdatePipeline) -> None:
        await self._admit_write()
        await self._write_queue.enqueue(pipeline)

    def enqueue_update(self, update: Update) -> asyncio.Future[UpdateResult | None]:
        """Queue an update and return the future of its result, for callers that are not coroutines.

        The call and the future raise the same errors as `submit`.
        """
        if not self.write_admission.is_open:
            return asyncio.ensure_future(self.submit(update))
        self._raise_if_closing()
        self._write_queue.check_capacity(update)
        return self._write_queue.enqueue(update)

    def try_update_inline(self, update: Update) -> UpdateResult | None:
        """Apply an update on the event loop, if the core is idle and the update is known to be short (`inline.py`).

        Returns:
            The result, or None if nothing has changed and the caller must queue the update.

        Raises:
            BrokerError: The core rejected the update.
        """
        if (
            not (self._write_queue.is_core_thread_idle and self.write_admission.is_open)
            or CURRENT_TRACE.get() is not None
        ):
            return None
        started_at = time.monotonic()
        outcome = call_core_catching_errors("Update request", partial(self._core.try_update_inline, update))
        return None if outcome is None else self._write_queue.deliver_inline_update_outcome(outcome, started_at)

    def enqueue_replicated_delta(self, change: JournalReplayRequest) -> asyncio.Future[UpdateResult | None]:
        """Queue a change replicated from another broker, without a timeout. The caller limits how many are pending."""
        return self._write_queue.enqueue(change)

    # --- changes of the settings --------------------------------------------------------------------------------

    async def call_on_core(self, function: Callable[[], CoreRequestOutcome] = CoreRequestOutcome) -> None:
        """Run a function on the core thread, and wait until its outcome and all earlier ones have been delivered.

        Raises:
            BrokerError: The function failed, its write could not be synced, or the broker is shutting down.
        """
        self._raise_if_closing()
        await self._write_queue.enqueue(CoreCall(function))

    def replace_executor(self, executor: RequestExecutor) -> None:
        """Pass all further requests to another wrapper of the same core. Only `call_on_core`'s function may do this."""
        self._core = self._write_queue.core_thread.executor = executor

    def hold_writes(self, max_s: float) -> AbstractContextManager[None]:
        """Return a context in which new writes wait, for at most `max_s`, while subscribe requests go ahead."""
        return self._write_queue.hold_writes(max_s)

    # --- subscribers --------------------------------------------------------------------------------------------

    def add_subscriber(self, send_queue: SendQueue) -> SubscriberId:
        """Register a connection's send queue and return its new subscriber ID.

        Raises:
            TooManyRequests: `limits.sockets` is reached.
            ShuttingDown: The broker is shutting down.
        """
        self._raise_if_closing()
        return self._send_queues.add(send_queue)

    def remove_subscriber(self, subscriber: SubscriberId, *, lost: bool = False) -> None:
        """Stop sending to a closed connection, and queue a request to end its subscriptions, even if the queue is full.

        If the connection was `lost`, its resumable subscriptions continue for `limits.resume_s`.
        """
        self._internal_subscribers.discard(subscriber)
        send_queue = self._send_queues.remove(subscriber)
        if send_queue is None or self._write_queue.is_stopped:
            return
        resumable_spuids = send_queue.mark_lost() if lost and not self._is_closing else frozenset()
        if resumable_spuids:
            self.lost_connections.retain_for_resume(subscriber, send_queue, resumable_spuids)
        else:
            self.lost_connections.remove_subscriber(subscriber)
        self._write_queue.enqueue(SubscriberLeft(subscriber, resumable_spuids))

    def list_internal_subscribers(self) -> frozenset[SubscriberId]:
        """Return the subscribers that belong to the broker's outputs and streams."""
        return frozenset(self._internal_subscribers)

    def drop_cancelled_subscribes(self) -> None:
        """Let the core stop evaluating the subscribe requests that are now cancelled, even if the queue is full."""
        self._write_queue.enqueue(SubscribesAbandoned())

    def _end_expired_subscriber(self, subscriber: SubscriberId) -> None:
        self._write_queue.enqueue(SubscriberLeft(subscriber))

    def _resume_subscription(
        self, request: SubscribeRequest, resume: SubscriptionResumePoint
    ) -> asyncio.Future[UpdateResult | None]:
        """Queue a reconnected client's request to resume a subscription, or to start afresh if that is impossible.

        If the old connection still appears to be open, it is treated as lost.
        """
        old_subscriber = self.lost_connections.find_subscription_owner(resume.spuid, request.client_id)
        if old_subscriber is None or resume.last_sequence_number is None:
            return self._write_queue.enqueue(replace(request, resume_point=None))
        if old_subscriber != request.subscriber:
            self.remove_subscriber(old_subscriber, lost=True)
            send_queue = self.lost_connections.get_send_queue(old_subscriber)
            if send_queue is not None and send_queue.can_replay_from(resume.spuid, resume.last_sequence_number):
                return self._write_queue.enqueue(request, resumes_from=old_subscriber)
        # The missed changes are unknown, so a new subscription replaces the old one.
        return self._write_queue.enqueue(replace(request, resume_point=SubscriptionResumePoint(resume.spuid, None)))

    # --- queries ------------------------------------------------------------------------------------------------

    async def query(
        self, query: Query, choose_format: ResultFormatChooser, *, compress: bool = False
    ) -> QueryResultStream:
        """Start a query and return its result stream once the first bytes are ready. The caller closes the stream.

        Args:
            query: The query to evaluate.
            choose_format: A function that selects the result format for the query's form.
            compress: Compress large results with gzip.

        Raises:
            TooManyRequests: `scheduler.reader_queue_size` queries are already waiting.
            BrokerError: The query cannot be evaluated, or no format is acceptable.
        """
        self._raise_if_closing()
        if self.run_history_query is None or not may_read_history(query.sparql, self.sparql_config):
            return await self._query_pool.run_query(query, choose_format, compress=compress)

        async def start_query(query_with_tables: Query) -> QueryResultStream:
            self._raise_if_closing()
            return await self._query_pool.run_query(query_with_tables, choose_format, compress=compress)

        return await self.run_history_query(query, start_query)

    @property
    def sparql_config(self) -> SparqlConfig:
        """The settings under which the store now reads SPARQL. A reload can change their prefixes."""
        return self._store.sparql_config

    def try_query_inline(self, query: Query) -> Bindings | None:
        """Evaluate a small query on the event loop. Return None for other queries, or if the store is busy."""
        return None if self._is_closing else self._query_pool.try_query_on_event_loop(query)

    async def check_graph_exists(self, graph: str) -> bool:
        """Check whether a named graph exists. Raises the same errors as `query`."""
        self._raise_if_closing()
        return await self._query_pool.check_graph_exists(graph)

    async def run_as_query(self, read: Callable[[CancelCheck], _T]) -> _T:
        """Run `QueryThreadPool.run_as_query`. Raises the same errors as `query`."""
        self._raise_if_closing()
        return await self._query_pool.run_as_query(read)

    # --- status and shutdown ------------------------------------------------------------------------------------

    @property
    def pending_request_count(self) -> int:
        """The number of admitted requests that have no response yet, not counting queries."""
        return self._write_queue.pending_job_count

    @property
    def has_pending_writes(self) -> bool:
        """Whether an admitted request other than a query or a subscribe has no response yet."""
        return self._write_queue.has_pending_writes

    @property
    def is_write_queue_half_full(self) -> bool:
        """Whether the write queue is at least half full."""
        return self._write_queue.is_half_full

    @property
    def pending_query_count(self) -> int:
        """The number of queries that are running or waiting for a reader thread."""
        return self._query_pool.pending_query_count

    @property
    def subscriber_count(self) -> int:
        """The number of open connections that can hold subscriptions."""
        return len(self._send_queues)

    def current_request_seconds(self) -> float:
        """Return the seconds that the core thread has spent on its current request, or 0 if it is idle."""
        return self._write_queue.core_thread.current_job_seconds()

    def write_queue_stalled_seconds(self) -> float:
        """Return the seconds for which requests have waited for the core without any of them completing."""
        return self._write_queue.stalled_seconds()

    def stop_clock(self) -> None:
        """Queue no further `ClockTick`, so that neither timers nor retention change the dataset."""
        self._write_queue.stop_clock()

    def _raise_if_closing(self) -> None:
        if self._is_closing:
            raise ShuttingDown("the broker is shutting down")

    async def close(self, drain_s: float = 10.0) -> None:
        """Refuse new requests, wait up to `drain_s` seconds for the pending ones, and stop all threads."""
        self._is_closing = True
        self.write_admission.stop()
        self._write_queue.start_draining()
        try:
            async with asyncio.timeout(drain_s):
                await self._query_pool.drained_event.wait()
                await self._write_queue.drained_event.wait()
        except TimeoutError:
            log.warning(
                "shutting down with %d requests and %d queries unfinished",
                self.pending_request_count,
                self.pending_query_count,
            )
        self._query_pool.stop()
        self._send_queues.close()
        await self._write_queue.stop()
