"""The write queue: admits requests for the core, and delivers their outcomes in the core's order.

Updates, subscribes and unsubscribes share this one bounded queue. That is why a subscriber's initial results and later
notifications line up without locks. A job is *pending* from `enqueue` until its sender has a result:

    enqueue -> core thread -> deliver: first the messages to the send queues, then the result to the sender

Messages are delivered even if the sender has stopped waiting.

Two kinds of jobs leave the core thread without a result, and are *parked* so that other jobs can proceed:

- A subscribe whose initial results are evaluated in the background. They arrive with the outcome of a later job.
- A write that a remote endpoint is slow to execute. When the write ends, an `OffloadedTaskDone` job completes it.

The queue also feeds the core with its own jobs: an `OffloadedTaskDone` for each finished background task, and a
`ClockTick` when time alone can have changed results.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator
from concurrent.futures import Future
from dataclasses import replace
from functools import partial

from triplewire.broker.config import SchedulerConfig
from triplewire.broker.errors import BrokerError, ShuttingDown, TooManyRequests
from triplewire.broker.model import (
    ClockTick,
    CoreOutputMessage,
    CoreRequestOutcome,
    FollowUp,
    GraphStoreWrite,
    HistoryEditRequest,
    JournalReplayRequest,
    OffloadedTaskDone,
    OffloadedWork,
    SubscribeRequest,
    SubscriberId,
    SubscriptionResumePoint,
    Update,
    UpdateResult,
)
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import CURRENT_TRACE

from .core import RequestExecutor
from .core_job import CoreJob, JobRequest
from .core_thread import CoreThread
from .counters import SchedulerStatistics
from .pipeline import UpdatePipeline
from .result_stream import call_on_loop
from .send_queues import SendQueueRegistry
from .tick_timer import ClockTickTimer

_REQUESTS_THAT_MAY_WRITE = (
    Update,
    UpdatePipeline,
    GraphStoreWrite,
    HistoryEditRequest,
    JournalReplayRequest,
    ClockTick,
)


class WriteQueue:
    """Bounded first-in, first-out queue of writes, subscribes and unsubscribes for the core thread.

    Its public methods run on the event loop.

    Attributes:
        pending_job_count: The number of jobs whose senders have no result yet, including parked jobs.
        drained_event: An event that is set while no job is pending.
    """

    def __init__(
        self,
        core: RequestExecutor,
        store: Store,
        config: SchedulerConfig,
        send_queues: SendQueueRegistry,
        statistics: SchedulerStatistics,
    ) -> None:
        self._max_pending_jobs = config.queue_size
        self._send_queues = send_queues
        self._statistics = statistics
        self._loop = asyncio.get_running_loop()
        self.core_thread = CoreThread(core, store, config, self._deliver_finished_job_outcomes)
        self._clock_tick_timer = ClockTickTimer(
            self._loop,
            lambda: self.core_thread.executor.next_clock_tick_at_ns,
            self.enqueue,
            core.clock,
            lambda: self.core_thread.has_held_updates,
        )
        self._background_query_threads = WorkerThreads(config.evaluators, "evaluator")
        self._short_task_thread = WorkerThreads(1, "trial")
        self._background_tasks: set[OffloadedWork] = set()
        self._jobs_awaiting_initial_results: dict[int, CoreJob] = {}  # by the id() of the request
        self._jobs_awaiting_remote_write: dict[object, CoreJob] = {}  # by the future of the remote write
        self._held_jobs: list[tuple[CoreJob, bool]] | None = None  # each with whether it is a bulk job
        self.pending_job_count = 0
        self._pending_subscribe_count = 0
        self._last_progress_at = 0.0
        self.drained_event = asyncio.Event()
        self.drained_event.set()
        self._is_draining = self.is_stopped = False
        self.update_latency_histogram = metrics.duration_histogram(
            "update_seconds", "Time from an update's admission to its response"
        )

    # --- admission ----------------------------------------------------------------------------------------------

    def check_capacity(self, request: JobRequest) -> None:
        """Raise TooManyRequests if the queue has no room for a client's request."""
        # Subscribes and other requests each have the whole size, so that neither kind can lock out the other.
        pending_count = self._pending_subscribe_count
        if not isinstance(request, SubscribeRequest):
            pending_count = self.pending_job_count - pending_count
        if pending_count >= self._max_pending_jobs:
            self._statistics.refused_request_count += 1
            raise TooManyRequests(f"Too many pending requests: {pending_count} (scheduler.queue_size)")

    def enqueue(
        self, request: JobRequest, *, bulk: bool = False, resumes_from: SubscriberId | None = None
    ) -> asyncio.Future[UpdateResult | None]:
        """Queue a request without checking the capacity, and return the future of its result.

        The lost connection `resumes_from` does not expire while the request waits. After `stop`, the future raises
        `ShuttingDown`.
        """
        trace = CURRENT_TRACE.get()
        if trace is not None:
            trace.restart_span_timer()
        if resumes_from is not None:
            self._send_queues.lost_connections.suspend_expiry(resumes_from)
        job = CoreJob(request, self._loop.create_future(), time.monotonic(), trace, resumes_from)
        self._submit_job_to_core_thread(job, bulk=bulk)
        return job.result_future

    def _submit_job_to_core_thread(self, job: CoreJob, *, bulk: bool = False) -> None:
        if self.is_stopped:  # no thread would run the job, and its sender would wait forever
            self._fail_job_future(job, ShuttingDown("the broker is shutting down"))
            return
        if not self._queued_or_running_job_count:
            self._last_progress_at = time.monotonic()
        self.pending_job_count += 1
        self._pending_subscribe_count += isinstance(job.request, SubscribeRequest)
        self.drained_event.clear()
        if self._held_jobs is not None and isinstance(job.request, _REQUESTS_THAT_MAY_WRITE):
            self._held_jobs.append((job, bulk))
        else:
            self.core_thread.submit(job, bulk=bulk)

    @contextlib.contextmanager
    def hold_writes(self, max_s: float) -> Iterator[None]:
        """Let new requests that may write wait until the block ends, or for `max_s`. Blocks must not overlap."""
        assert self._held_jobs is None
        self._held_jobs = []
        self.core_thread.pause_updates()  # an update that waits for the triggers could otherwise run within the block
        timer = self._loop.call_later(max_s, self._release_held_jobs)
        try:
            yield
        finally:
            timer.cancel()
            self._release_held_jobs()

    def _release_held_jobs(self) -> None:
        jobs = self._held_jobs or []
        self._held_jobs = None
        self.core_thread.resume_updates()
        for job, bulk in jobs:
            self.core_thread.submit(job, bulk=bulk)

    def _decrement_pending_jobs(self, job: CoreJob) -> None:
        self.pending_job_count -= 1
        self._pending_subscribe_count -= isinstance(job.request, SubscribeRequest)
        self._last_progress_at = time.monotonic()
        if not self.pending_job_count:
            self.drained_event.set()

    # --- delivery -----------------------------------------------------------------------------------------------

    def _deliver_finished_job_outcomes(self) -> None:
        """Deliver the outcomes that the core thread has produced, in order."""
        finished_jobs = self.core_thread.finished_jobs
        while finished_jobs:
            job, outcome = finished_jobs.popleft()
            if isinstance(job.request, OffloadedTaskDone) and job.request.task in self._jobs_awaiting_remote_write:
                self._decrement_pending_jobs(job)
                job = self._jobs_awaiting_remote_write.pop(job.request.task)  # the outcome belongs to the parked write
            if job.resumed_subscriber_id is not None:
                self._send_queues.lost_connections.resume_expiry(job.resumed_subscriber_id)
                job.resumed_subscriber_id = None
            if isinstance(outcome, BrokerError):
                self._decrement_pending_jobs(job)
                self._fail_job_future(job, outcome)
            else:
                self._complete_or_defer_job(job, outcome)
        self._clock_tick_timer.reschedule()

    def _complete_or_defer_job(self, job: CoreJob, outcome: CoreRequestOutcome) -> None:
        if outcome.remote_write_future is not None:
            self._jobs_awaiting_remote_write[outcome.remote_write_future] = job
            outcome.remote_write_future.add_done_callback(
                partial(call_on_loop, self._loop, self._enqueue_task_done_notice)
            )
        elif not isinstance(job.request, SubscribeRequest):
            self._complete_job(job, outcome)
        elif outcome.subscriber_messages:
            ((_, response),) = outcome.subscriber_messages
            self._complete_subscribe_request(job, job.request, response)
        else:
            self._jobs_awaiting_initial_results[id(job.request)] = job
        # The follow-up comes last. It can have the reply to the subscribe that was parked above.
        if outcome.follow_up is not None:
            self._deliver_follow_up(outcome.follow_up)

    def _complete_job(self, job: CoreJob, outcome: CoreRequestOutcome) -> None:
        """Queue a finished request's notifications for the subscribers, and then give its sender the result."""
        self._decrement_pending_jobs(job)
        # This precedes the result, so that a sync request which follows the response is behind these messages.
        self._send_queues.enqueue_messages(outcome.subscriber_messages, job.trace)
        self._statistics.notification_count += len(outcome.subscriber_messages)
        if outcome.update_result is not None and outcome.update_result.deferral is None:
            update_count = len(job.request.results) if isinstance(job.request, UpdatePipeline) else 1
            self._statistics.update_count += update_count
            latency_s = time.monotonic() - job.enqueued_at
            for _ in range(update_count):
                self.update_latency_histogram.observe(latency_s)
        if isinstance(job.request, UpdatePipeline) and isinstance(job.request.failure, BrokerError):
            self._statistics.failed_request_count += 1
        if job.disk_sync_error is not None:
            self._fail_job_future(job, job.disk_sync_error)
        elif not job.result_future.cancelled():
            job.result_future.set_result(outcome.update_result)

    def _complete_subscribe_request(self, job: CoreJob, request: SubscribeRequest, response: CoreOutputMessage) -> None:
        """Send the response to a subscribe, or queue the request again if its subscription cannot be resumed."""
        self._decrement_pending_jobs(job)
        if self._send_queues.enqueue_subscribe_response(request, response):
            self._statistics.notification_count += 1
            self._statistics.subscribe_count += 1
            if not job.result_future.cancelled():
                job.result_future.set_result(None)
        else:
            assert request.resume_point is not None, "only resuming can fail"
            fresh = replace(request, resume_point=SubscriptionResumePoint(request.resume_point.spuid, None))
            self._submit_job_to_core_thread(CoreJob(fresh, job.result_future, time.monotonic(), job.trace))

    def _fail_job_future(self, job: CoreJob, error: BrokerError) -> None:
        self._statistics.failed_request_count += 1
        job.fail(error)

    def deliver_inline_update_outcome(
        self, outcome: CoreRequestOutcome | BrokerError, started_at: float
    ) -> UpdateResult:
        """Deliver the outcome of an update that bypassed the queue, and return its result or raise its error."""
        duration_s = time.monotonic() - started_at
        self.core_thread.queue_wait_histogram.observe(0.0)
        self.core_thread.work_duration_histogram.observe(duration_s)
        if isinstance(outcome, BrokerError):
            self._statistics.failed_request_count += 1
            raise outcome
        if outcome.subscriber_messages:
            self._send_queues.enqueue_messages(outcome.subscriber_messages, None)
            self._statistics.notification_count += len(outcome.subscriber_messages)
        assert outcome.update_result is not None, "the embedded store completes every write before it returns"
        if outcome.update_result.deferral is None:
            self._statistics.update_count += 1
            self.update_latency_histogram.observe(duration_s)
        if outcome.follow_up is not None:
            self._deliver_follow_up(outcome.follow_up)
        self._clock_tick_timer.reschedule()
        return outcome.update_result

    # --- background evaluation ----------------------------------------------------------------------------------

    def _deliver_follow_up(self, results: FollowUp) -> None:
        """Deliver the initial results and notifications that follow a request's own, and start new tasks."""
        # Initial results must precede the notifications of the same subscription.
        for request, response in results.subscribe_replies:
            job = self._jobs_awaiting_initial_results.pop(id(request))
            if isinstance(response, BrokerError):
                self._decrement_pending_jobs(job)
                self._fail_job_future(job, response)
            else:
                self._complete_subscribe_request(job, request, response)
        for subscriber, message in results.subscriber_messages:
            self._send_queues.enqueue_message(subscriber, message)
        self._statistics.notification_count += len(results.subscriber_messages)
        for task in results.tasks_to_start:
            self._background_tasks.add(task)
            threads = self._short_task_thread if task.is_short else self._background_query_threads
            threads.submit(partial(self._run_background_task, task))

    def _run_background_task(self, task: OffloadedWork) -> None:
        """Run a slow query's evaluation on a background thread, and tell the event loop when it has ended."""
        # `start_draining` cancels only the tasks that exist by then.
        if self._is_draining:
            task.abandon()
        task.run()
        call_on_loop(self._loop, self._on_background_task_done, task)

    def _on_background_task_done(self, task: OffloadedWork) -> None:
        self._background_tasks.discard(task)
        self._enqueue_task_done_notice(task)

    def _enqueue_task_done_notice(self, task: OffloadedWork | Future[bool]) -> None:
        if not self.is_stopped:
            self.enqueue(OffloadedTaskDone(task))

    # --- status and shutdown ------------------------------------------------------------------------------------

    @property
    def _queued_or_running_job_count(self) -> int:
        """The number of pending jobs that are waiting for the core or being executed by it."""
        return self.pending_job_count - len(self._jobs_awaiting_initial_results) - len(self._jobs_awaiting_remote_write)

    @property
    def is_core_thread_idle(self) -> bool:
        """Whether an update could run now without overtaking another request.

        Subscribe requests that wait for a background evaluation do not count.
        """
        return self.pending_job_count <= len(self._jobs_awaiting_initial_results) and self._held_jobs is None

    @property
    def has_pending_writes(self) -> bool:
        """Whether a job other than a subscribe request is pending."""
        return self.pending_job_count > self._pending_subscribe_count

    @property
    def is_half_full(self) -> bool:
        """Whether at least half of `scheduler.queue_size` jobs are waiting for the core."""
        return 2 * self._queued_or_running_job_count >= self._max_pending_jobs

    def stalled_seconds(self) -> float:
        """Return the seconds for which jobs have waited for the core without any job completing."""
        if self.core_thread.has_held_updates:  # the core is free, and the triggers report the cause
            return 0.0
        return time.monotonic() - self._last_progress_at if self._queued_or_running_job_count else 0.0

    def stop_clock(self) -> None:
        """Stop the clock timer for good."""
        self._clock_tick_timer.stop()

    def start_draining(self) -> None:
        """Stop the clock timer and cancel the background tasks, so that the queue can become empty."""
        self._is_draining = True
        self.stop_clock()
        self.core_thread.start_draining()
        for task in self._background_tasks:
            task.abandon()

    async def stop(self) -> None:
        """Stop the evaluator threads and the core thread."""
        self.is_stopped = True
        self._background_query_threads.stop()
        self._short_task_thread.stop()
        await self.core_thread.stop()
