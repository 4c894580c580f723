"""The scheduler: the single entry point through which all gates reach the core and the store.

An update takes this general path:

    gate -> Scheduler -> WriteQueue -> CoreThread -> Core -> store, SPUs
    gate <- response  <- WriteQueue <- CoreThread <- outcome
                         WriteQueue -> send queues of the subscribers

`Scheduler` routes requests, and decides whether a subscription can resume. Each of its parts has a module that explains it:

- `write_queue.py` admits updates, subscribes and unsubscribes, and delivers their outcomes in order.
- `core_thread.py` runs those requests one at a time.
- `query_pool.py` runs queries on reader threads, independently of the write queue.
- `inline.py` is the fast path that applies a short update on the event loop while the write queue is empty.
- `send_queues.py` holds the subscribers' send queues, and `resumable.py` those of lost connections.

The scheduler and its callers run on the event loop. The core, the SPUs and the store do not use asyncio.
"""

from __future__ import annotations

import asyncio
import logging
import time
from dataclasses import replace

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.errors import ShuttingDown
from triplewire.broker.model import (
    Bindings,
    CoreRequest,
    Query,
    ReplayRequest,
    ResumePoint,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    Update,
    UpdateResult,
)
from triplewire.broker.readers.query import FormatChooser
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry.tracing import CURRENT_TRACE

from .core import Core
from .core_thread import call_core
from .counters import SchedulerStatistics
from .query_pool import QueryPool
from .result_stream import ResultStream
from .resumable import LostConnections, SendQueue
from .send_queues import SendQueues
from .write_queue import WriteQueue

log = logging.getLogger("triplewire.broker.scheduler")


class Scheduler:
    """Entry point for all requests of the gates. Create and use it on one event loop.

    Args:
        core: The core that executes updates and maintains subscriptions.
        store: The store that the core writes to, and that queries read.
        config: The numbers of threads, the sizes of the queues, and the timeouts.
        limits: The limits on connections, queries and resumable subscriptions.

    Attributes:
        statistics: Counters of requests and notifications.
        lost_connections: The disconnected subscribers that can still resume.
    """

    def __init__(self, core: Core, store: Store, config: SchedulerConfig, limits: LimitsConfig) -> None:
        self._core = core
        self.statistics = SchedulerStatistics()
        self.lost_connections = LostConnections(limits, asyncio.get_running_loop(), self._end_subscriber)
        self._send_queues = SendQueues(limits.sockets, self.lost_connections)
        self._writes = WriteQueue(core, store, config, self._send_queues, self.statistics)
        self._queries = QueryPool(store, config, limits, self.statistics)
        self.wait_seconds = self._writes.core_thread.wait_seconds
        self.work_seconds = self._writes.core_thread.work_seconds
        self.update_seconds = self._writes.update_seconds
        self._is_closing = False

    # --- updates and subscriptions ------------------------------------------------------------------------------

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Queue a request for the core and wait for its result.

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
        self._check_open()
        self._writes.check_capacity(request)
        if isinstance(request, SubscribeRequest) and request.resume is not None:
            return await self._resume(request, request.resume)
        if isinstance(request, Update) and not bulk:
            result = self.try_update_inline(request)
            if result is not None:
                return result
        return await self._writes.enqueue(request, bulk=bulk)

    def enqueue_update(self, update: Update) -> asyncio.Future[UpdateResult | None]:
        """Queue an update and return the future of its result, for callers that do not run in a task.

        The call and the future raise the same errors as `submit`.
        """
        self._check_open()
        self._writes.check_capacity(update)
        return self._writes.enqueue(update)

    def try_update_inline(self, update: Update) -> UpdateResult | None:
        """Apply an update on the event loop, if the core is idle and the update is known to be short (`inline.py`).

        Returns:
            The result, or None if nothing has changed and the caller must queue the update.

        Raises:
            BrokerError: The core rejected the update.
        """
        if not self._writes.is_core_idle or self._is_closing or CURRENT_TRACE.get() is not None:
            return None
        started_at = time.monotonic()
        outcome = call_core(self._core.try_update_inline, update)
        return None if outcome is None else self._writes.deliver_inline(outcome, started_at)

    def replay(self, change: ReplayRequest) -> asyncio.Future[UpdateResult | None]:
        """Queue a change replicated from another broker, without a timeout. The caller limits how many are pending."""
        return self._writes.enqueue(change)

    # --- subscribers --------------------------------------------------------------------------------------------

    def add_subscriber(self, send_queue: SendQueue) -> SubscriberId:
        """Register a connection's send queue and return its new subscriber ID.

        Raises:
            TooManyRequests: `limits.sockets` is reached.
            ShuttingDown: The broker is shutting down.
        """
        self._check_open()
        return self._send_queues.add(send_queue)

    def remove_subscriber(self, subscriber: SubscriberId, *, lost: bool = False) -> None:
        """Stop sending to a closed connection, and queue the end of its subscriptions even if the queue is full.

        If the connection was `lost`, its resumable subscriptions continue for `limits.resume_s`.
        """
        send_queue = self._send_queues.remove(subscriber)
        if send_queue is None or self._writes.is_stopped:
            return
        resumable_spuids = send_queue.mark_lost() if lost and not self._is_closing else frozenset()
        if resumable_spuids:
            self.lost_connections.retain(subscriber, send_queue, resumable_spuids)
        else:
            self.lost_connections.remove_subscriber(subscriber)
        self._writes.enqueue(SubscriberLeft(subscriber, resumable_spuids))

    def _end_subscriber(self, subscriber: SubscriberId) -> None:
        self._writes.enqueue(SubscriberLeft(subscriber))

    def _resume(self, request: SubscribeRequest, resume: ResumePoint) -> asyncio.Future[UpdateResult | None]:
        """Queue the subscribe of a client that has reconnected, possibly before its old connection was seen to fail."""
        old_subscriber = self.lost_connections.find_owner(resume.spuid, request.client)
        if old_subscriber is None or resume.sequence is None:
            return self._writes.enqueue(replace(request, resume=None))
        if old_subscriber != request.subscriber:
            self.remove_subscriber(old_subscriber, lost=True)
            send_queue = self.lost_connections.get_send_queue(old_subscriber)
            if send_queue is not None and send_queue.can_replay_from(resume.spuid, resume.sequence):
                return self._writes.enqueue(request, resumes_from=old_subscriber)
        # The missed changes are unknown, so a new subscription replaces the old one.
        return self._writes.enqueue(replace(request, resume=ResumePoint(resume.spuid, None)))

    # --- queries ------------------------------------------------------------------------------------------------

    async def query(
        self, query: Query, choose_format: FormatChooser, *, compress: bool = False
    ) -> ResultStream:
        """Start a query and return its result stream once the first bytes are ready. The caller closes the stream.

        Args:
            query: The query to evaluate.
            choose_format: A function that selects the result format for the query's form.
            compress: Compress large results with gzip.

        Raises:
            TooManyRequests: `scheduler.reader_queue_size` queries are already waiting.
            BrokerError: The query cannot be evaluated, or no format is acceptable.
        """
        self._check_open()
        return await self._queries.query(query, choose_format, compress=compress)

    def try_query_inline(self, query: Query) -> Bindings | None:
        """Evaluate a simple lookup query on the event loop. Return None for other queries, or if the store is busy."""
        return None if self._is_closing else self._queries.query_inline(query)

    async def has_graph(self, graph: str) -> bool:
        """Check whether a named graph exists. Raises the same errors as `query`."""
        self._check_open()
        return await self._queries.has_graph(graph)

    # --- status and shutdown ------------------------------------------------------------------------------------

    @property
    def pending_request_count(self) -> int:
        """The number of admitted requests that have no response yet, not counting queries."""
        return self._writes.pending_count

    @property
    def is_half_full(self) -> bool:
        """Whether the write queue is at least half full."""
        return self._writes.is_half_full

    @property
    def pending_query_count(self) -> int:
        """The number of queries that are running or waiting for a reader thread."""
        return self._queries.pending_count

    @property
    def subscriber_count(self) -> int:
        """The number of open connections that can hold subscriptions."""
        return len(self._send_queues)

    def core_busy_seconds(self) -> float:
        """Return the seconds that the core thread has spent on its current request, or 0 if it is idle."""
        return self._writes.core_thread.busy_seconds()

    def stalled_seconds(self) -> float:
        """Return the seconds for which requests have waited for the core without any of them completing."""
        return self._writes.stalled_seconds()

    def _check_open(self) -> None:
        if self._is_closing:
            raise ShuttingDown("the broker is shutting down")

    async def close(self, drain_s: float = 10.0) -> None:
        """Refuse new requests, wait up to `drain_s` seconds for the pending ones, and stop all threads."""
        self._is_closing = True
        self._writes.start_draining()
        try:
            async with asyncio.timeout(drain_s):
                await self._queries.drained.wait()
                await self._writes.drained.wait()
        except TimeoutError:
            log.warning(
                "shutting down with %d requests and %d queries unfinished",
                self.pending_request_count,
                self.pending_query_count,
            )
        self._queries.stop()
        self._send_queues.close()
        await self._writes.stop()
