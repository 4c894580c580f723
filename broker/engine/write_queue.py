"""The write queue: admits requests for the core, and delivers their outcomes in the core's order.

Updates, subscribes and unsubscribes share this one bounded queue. That is why a subscriber's initial results and later
notifications line up without locks. A job is *pending* from `enqueue` until its sender has a result:

    enqueue -> core thread -> deliver: first the messages to the send queues, then the result to the sender

Messages are delivered even if the sender has stopped waiting.

Two kinds of jobs leave the core thread without a result, and are *parked* so that other jobs can proceed:

- A subscribe whose initial results are evaluated in the background. They arrive with the outcome of a later job.
- A write that a remote endpoint is slow to execute. When the write ends, a `TaskDone` job completes it.

The queue also feeds the core with its own jobs: a `TaskDone` for each finished background task, and a `ClockTick` when time alone
can have changed results.
"""

from __future__ import annotations

import asyncio
import time
from concurrent.futures import Future
from dataclasses import replace
from functools import partial

from triplewire.broker.config import SchedulerConfig
from triplewire.broker.errors import BrokerError, TooManyRequests
from triplewire.broker.model import (
    BackgroundResults,
    CoreMessage,
    CoreOutcome,
    CoreRequest,
    OffloadedWork,
    ResumePoint,
    SubscribeRequest,
    SubscriberId,
    TaskDone,
    UpdateResult,
)
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import CURRENT_TRACE

from .core import Core
from .core_thread import CoreJob, CoreThread
from .counters import SchedulerStatistics
from .result_stream import call_on_loop
from .send_queues import SendQueues
from .tick_timer import TickTimer


class WriteQueue:
    """Bounded first-in, first-out queue of requests for the core. Its public methods run on the event loop.

    Attributes:
        pending_count: The number of jobs whose senders have no result yet, including parked jobs.
        drained: An event that is set while no job is pending.
    """

    def __init__(
        self,
        core: Core,
        store: Store,
        config: SchedulerConfig,
        send_queues: SendQueues,
        statistics: SchedulerStatistics,
    ) -> None:
        self._max_pending = config.queue_size
        self._send_queues = send_queues
        self._statistics = statistics
        self._loop = asyncio.get_running_loop()
        self.core_thread = CoreThread(core, store, config, self._deliver_finished_jobs)
        self._tick_timer = TickTimer(self._loop, lambda: core.next_tick_ns, self.enqueue)
        self._evaluator_threads = WorkerThreads(config.evaluators, "evaluator")
        self._background_tasks: set[OffloadedWork] = set()
        self._parked_subscribes: dict[int, CoreJob] = {}  # by the id() of the request
        self._parked_writes: dict[object, CoreJob] = {}  # by the future of the remote write
        self.pending_count = 0
        self._last_progress_at = 0.0
        self.drained = asyncio.Event()
        self.drained.set()
        self._is_draining = self.is_stopped = False
        self.update_seconds = metrics.duration_histogram(
            "update_seconds", "Time from an update's admission to its response"
        )

    # --- admission ----------------------------------------------------------------------------------------------

    def check_capacity(self, request: CoreRequest) -> None:
        """Raise TooManyRequests if the queue has no room for a client's request."""
        pending_count = self.pending_count
        if not isinstance(request, SubscribeRequest):  # slow subscribes must not lock out publishers
            pending_count -= len(self._parked_subscribes)
        if pending_count >= self._max_pending:
            self._statistics.refused += 1
            raise TooManyRequests(f"Too many pending requests: {pending_count} (scheduler.queue_size)")

    def enqueue(
        self, request: CoreRequest, *, bulk: bool = False, resumes_from: SubscriberId | None = None
    ) -> asyncio.Future[UpdateResult | None]:
        """Queue a request without checking the capacity, and return the future of its result.

        The lost connection `resumes_from` does not expire while the request waits.
        """
        trace = CURRENT_TRACE.get()
        if trace is not None:
            trace.resume()
        if resumes_from is not None:
            self._send_queues.lost_connections.pin(resumes_from)
        job = CoreJob(request, self._loop.create_future(), time.monotonic(), trace, resumes_from)
        self._start_job(job, bulk=bulk)
        return job.future

    def _start_job(self, job: CoreJob, *, bulk: bool = False) -> None:
        if not self._unparked_count:
            self._last_progress_at = time.monotonic()
        self.pending_count += 1
        self.drained.clear()
        self.core_thread.submit(job, bulk=bulk)

    def _end_job(self) -> None:
        self.pending_count -= 1
        self._last_progress_at = time.monotonic()
        if not self.pending_count:
            self.drained.set()

    # --- delivery -----------------------------------------------------------------------------------------------

    def _deliver_finished_jobs(self) -> None:
        """Deliver the outcomes that the core thread has produced, in order."""
        finished_jobs = self.core_thread.finished_jobs
        while finished_jobs:
            job, outcome = finished_jobs.popleft()
            if isinstance(job.request, TaskDone) and job.request.task in self._parked_writes:
                self._end_job()
                job = self._parked_writes.pop(job.request.task)  # the outcome belongs to the parked write
            if job.resumes_from is not None:
                self._send_queues.lost_connections.unpin(job.resumes_from)
                job.resumes_from = None
            if isinstance(outcome, BrokerError):
                self._end_job()
                self._fail_sender(job, outcome)
            else:
                self._deliver_or_park(job, outcome)
        self._tick_timer.reschedule()

    def _deliver_or_park(self, job: CoreJob, outcome: CoreOutcome) -> None:
        if outcome.pending_write is not None:
            self._parked_writes[outcome.pending_write] = job
            outcome.pending_write.add_done_callback(partial(call_on_loop, self._loop, self._enqueue_done))
        elif not isinstance(job.request, SubscribeRequest):
            self._complete_job(job, outcome)
        elif outcome.messages:
            ((_, response),) = outcome.messages
            self._complete_subscribe(job, job.request, response)
        else:
            self._parked_subscribes[id(job.request)] = job
        if outcome.background is not None:
            self._deliver_background_results(outcome.background)

    def _complete_job(self, job: CoreJob, outcome: CoreOutcome) -> None:
        """Put an outcome's messages into the send queues, and then give the sender its result."""
        self._end_job()
        self._send_queues.put_all(outcome.messages, job.trace)
        self._statistics.notifications += len(outcome.messages)
        if outcome.reply is not None:
            self._statistics.updates += 1
            self.update_seconds.observe(time.monotonic() - job.admitted_at)
        if job.sync_error is not None:
            self._fail_sender(job, job.sync_error)
        elif not job.future.cancelled():
            job.future.set_result(outcome.reply)

    def _complete_subscribe(self, job: CoreJob, request: SubscribeRequest, response: CoreMessage) -> None:
        """Send the response to a subscribe, or queue the request again if its subscription cannot be resumed."""
        self._end_job()
        if self._send_queues.put_subscribe_response(request, response):
            self._statistics.notifications += 1
            self._statistics.subscribes += 1
            if not job.future.cancelled():
                job.future.set_result(None)
        else:
            assert request.resume is not None, "only resuming can fail"
            job.request = replace(request, resume=ResumePoint(request.resume.spuid, None))
            self._start_job(job)

    def _fail_sender(self, job: CoreJob, error: BrokerError) -> None:
        self._statistics.failed += 1
        if not job.future.cancelled():
            job.future.set_exception(error)
            job.future.exception()  # prevents asyncio's warning if the sender has disconnected

    def deliver_inline(self, outcome: CoreOutcome | BrokerError, started_at: float) -> UpdateResult:
        """Deliver the outcome of an update that bypassed the queue, and return its result or raise its error."""
        duration_s = time.monotonic() - started_at
        self.core_thread.wait_seconds.observe(0.0)
        self.core_thread.work_seconds.observe(duration_s)
        if isinstance(outcome, BrokerError):
            self._statistics.failed += 1
            raise outcome
        if outcome.messages:
            self._send_queues.put_all(outcome.messages, None)
            self._statistics.notifications += len(outcome.messages)
        self._statistics.updates += 1
        self.update_seconds.observe(duration_s)
        if outcome.background is not None:
            self._deliver_background_results(outcome.background)
        self._tick_timer.reschedule()
        assert outcome.reply is not None, "the embedded store completes every write before it returns"
        return outcome.reply

    # --- background evaluation ----------------------------------------------------------------------------------

    def _deliver_background_results(self, results: BackgroundResults) -> None:
        """Complete parked subscribes, deliver notifications from the background, and start new background tasks."""
        # Initial results must precede the notifications of the same subscription.
        for request, response in results.subscribe_replies:
            job = self._parked_subscribes.pop(id(request))
            if isinstance(response, BrokerError):
                self._end_job()
                self._fail_sender(job, response)
            else:
                self._complete_subscribe(job, request, response)
        for subscriber, message in results.messages:
            self._send_queues.put(subscriber, message)
        self._statistics.notifications += len(results.messages)
        for task in results.tasks:
            self._background_tasks.add(task)
            self._evaluator_threads.submit(partial(self._run_background_task, task))

    def _run_background_task(self, task: OffloadedWork) -> None:
        """Run a task on an evaluator thread, and report its end to the event loop."""
        if self._is_draining:
            task.abandon()
        task.run()
        call_on_loop(self._loop, self._on_background_task_done, task)

    def _on_background_task_done(self, task: OffloadedWork) -> None:
        self._background_tasks.discard(task)
        self._enqueue_done(task)

    def _enqueue_done(self, task: OffloadedWork | Future[bool]) -> None:
        if not self.is_stopped:
            self.enqueue(TaskDone(task))

    # --- status and shutdown ------------------------------------------------------------------------------------

    @property
    def _unparked_count(self) -> int:
        """The number of pending jobs that are waiting for the core or being executed by it."""
        return self.pending_count - len(self._parked_subscribes) - len(self._parked_writes)

    @property
    def is_core_idle(self) -> bool:
        """Whether an update could run now without overtaking another request. Parked subscribes do not count."""
        return self.pending_count <= len(self._parked_subscribes)

    @property
    def is_half_full(self) -> bool:
        """Whether at least half of `scheduler.queue_size` jobs are waiting for the core."""
        return 2 * self._unparked_count >= self._max_pending

    def stalled_seconds(self) -> float:
        """Return the seconds for which jobs have waited for the core without any job completing."""
        return time.monotonic() - self._last_progress_at if self._unparked_count else 0.0

    def start_draining(self) -> None:
        """Stop the ticks and cancel the background tasks, so that the queue can become empty."""
        self._is_draining = True
        self._tick_timer.stop()
        for task in self._background_tasks:
            task.abandon()

    async def stop(self) -> None:
        """Stop the evaluator threads and the core thread."""
        self.is_stopped = True
        self._evaluator_threads.stop()
        await self.core_thread.stop()
