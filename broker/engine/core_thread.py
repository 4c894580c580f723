"""The core thread: runs queued requests one at a time, and returns their outcomes to the event loop in the same order.

    event loop --submit--> core thread --> [sync thread] --on_finished--> event loop

Jobs run first in, first out, with two exceptions. Other jobs overtake a crowd of subscribers (`job_order.py`), and a
bulk job yields to ordinary jobs for up to `scheduler.bulk_wait_s`.

If the store must be durable before a response is sent, outcomes pass through a sync thread. That thread syncs once for
all jobs that the core completed during the previous sync (group commit), so the core never waits for the disk.

A job that waits too long is refused by the event loop, because the core thread may be busy for much longer. Whichever
of the two threads *claims* a job first decides its fate. Apart from that, the threads share only deques.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TypeAlias, TypeVar

from triplewire.broker.config import SchedulerConfig
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    EngineError,
    NotTheJournalWriter,
    Overloaded,
    RequestError,
    StoreError,
    WaitTimedOut,
    strip_tracebacks,
)
from triplewire.broker.model import (
    ClockTick,
    CoreRequest,
    CoreRequestOutcome,
    GraphStoreWrite,
    JournalReplayRequest,
    OffloadedTaskDone,
    SubscribeRequest,
    SubscriberId,
    SubscriberLeft,
    UnsubscribeRequest,
    Update,
    UpdateResult,
)
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.tracing import Trace

from .core import RequestExecutor
from .job_order import JobLanes
from .result_stream import call_on_loop
from .rollback import cancel_out_notifications, ends_rollback
from .series import UpdateSeries, execute_series

log = logging.getLogger("triplewire.broker.scheduler")

_ResultT = TypeVar("_ResultT")

_THREAD_EXIT_TIMEOUT_S = 1.0
_MIN_TIMEOUT_CHECK_INTERVAL_S = 0.02  # each check reads the whole queue


@dataclass(frozen=True, slots=True)
class CoreCall:
    """A function that the core thread runs between two requests. Its outcome is delivered like that of a request."""

    run: Callable[[], CoreRequestOutcome]


JobRequest: TypeAlias = CoreRequest | CoreCall | UpdateSeries

# The broker makes these requests itself, and its state would be inconsistent if one were dropped.
_REQUESTS_WITHOUT_TIMEOUT = (CoreCall, SubscriberLeft, JournalReplayRequest, OffloadedTaskDone, ClockTick)


@dataclass(slots=True)
class CoreJob:
    """A request for the core, with the future through which its sender receives the result."""

    request: JobRequest
    result_future: asyncio.Future[UpdateResult | None]
    enqueued_at: float
    trace: Trace | None = None
    # The lost connection whose subscription the request resumes.
    resumed_subscriber_id: SubscriberId | None = None
    disk_sync_error: BrokerError | None = None  # fails the sender; subscribers are notified regardless
    _claim: threading.Lock = field(default_factory=threading.Lock)

    def try_claim(self) -> bool:
        """Return True for the first caller, who then either runs or refuses the job."""
        return self._claim.acquire(blocking=False)

    def fail(self, error: BrokerError) -> None:
        """Give the sender an error, unless it has an outcome already or has stopped waiting."""
        if not self.result_future.done():
            self.result_future.set_exception(error)
            self.result_future.exception()  # prevents asyncio's warning if the sender has disconnected


class CoreThread:
    """The thread that executes writes and subscribe requests in order, and an optional one that syncs to disk.

    Attributes:
        executor: The core, or what wraps it. Only a `CoreCall` may replace it.
        finished_jobs: The jobs that are ready for delivery, each with its outcome or error, in the core's order.
    """

    def __init__(
        self, core: RequestExecutor, store: Store, config: SchedulerConfig, on_finished: Callable[[], None]
    ) -> None:
        """Start the threads. `on_finished` is called on the event loop, and must empty `finished_jobs`."""
        self.executor = core
        self._store = store
        self._config = config
        self._on_finished = on_finished
        self._loop = asyncio.get_running_loop()
        self._thread = WorkerThreads(1, "core")
        self._disk_sync_thread = WorkerThreads(1, "sync") if store.requires_sync_before_response else None
        self._normal_priority_jobs: JobLanes[CoreJob] = JobLanes()
        self._low_priority_jobs: deque[CoreJob] = deque()
        self._jobs_awaiting_disk_sync: deque[tuple[CoreJob, CoreRequestOutcome | BrokerError]] = deque()
        self._jobs_awaiting_rollback: list[tuple[CoreJob, CoreRequestOutcome | BrokerError]] = []
        self.finished_jobs: deque[tuple[CoreJob, CoreRequestOutcome | BrokerError]] = deque()
        self._is_loop_wakeup_pending = False
        self._busy_since: float | None = None
        self._timeout_timer: asyncio.TimerHandle | None = None
        self.queue_wait_histogram = metrics.duration_histogram(
            "core_wait_seconds", "Time that a request waits for the core"
        )
        self.work_duration_histogram = metrics.duration_histogram(
            "core_work_seconds", "Time that the core spends on a request"
        )

    def submit(self, job: CoreJob, *, bulk: bool) -> None:
        """Hand a job from the event loop to the core thread."""
        # The job is queued before the call that takes it, because the core thread can run that call at once.
        if bulk:
            self._low_priority_jobs.append(job)
            self._thread.submit(self._run_low_priority_job)
        else:
            self._normal_priority_jobs.add(job, is_from_subscriber=_is_from_subscriber(job.request))
            self._thread.submit(self._run_normal_priority_job)
        if self._timeout_timer is None:
            self._set_timeout_timer(job.enqueued_at)

    def _set_timeout_timer(self, enqueued_at: float) -> None:
        delay_s = max(enqueued_at + self._config.timeout_s - time.monotonic(), _MIN_TIMEOUT_CHECK_INTERVAL_S)
        self._timeout_timer = self._loop.call_later(delay_s, self._refuse_overdue_jobs)

    def _refuse_overdue_jobs(self) -> None:
        """Fail the senders of the jobs that have waited for `scheduler.timeout_s`, and set a timer for the next one."""
        self._timeout_timer = None
        now = time.monotonic()
        later_times = []
        for job in (*self._normal_priority_jobs.list_jobs(), *self._low_priority_jobs.copy()):
            waited_s = now - job.enqueued_at
            if waited_s <= self._config.timeout_s:
                later_times.append(job.enqueued_at)
            elif self._is_overdue(job, waited_s) and job.try_claim():
                job.fail(self._create_timeout_error())
        if later_times:
            self._set_timeout_timer(min(later_times))

    def _is_overdue(self, job: CoreJob, waited_s: float) -> bool:
        return waited_s > self._config.timeout_s and not isinstance(job.request, _REQUESTS_WITHOUT_TIMEOUT)

    def _create_timeout_error(self) -> WaitTimedOut:
        return WaitTimedOut(f"the request waited more than {self._config.timeout_s} s (scheduler.timeout_s)")

    def current_job_seconds(self) -> float:
        """Return the seconds that the core thread has spent on its current job, or 0 if it is idle."""
        busy_since = self._busy_since
        return 0.0 if busy_since is None else time.monotonic() - busy_since

    async def stop(self) -> None:
        """Let the threads finish their queued jobs and exit, waiting briefly for each."""
        for thread in (self._thread, self._disk_sync_thread):
            if thread is not None:
                thread.stop()
                await asyncio.to_thread(thread.join, _THREAD_EXIT_TIMEOUT_S)

    # --- on the core thread -------------------------------------------------------------------------------------

    def _run_normal_priority_job(self) -> None:
        self._run_job(self._normal_priority_jobs.pop())

    def _run_low_priority_job(self) -> None:
        """Run the oldest low-priority job, or let waiting normal jobs go first if it has not yet waited too long."""
        if (
            self._normal_priority_jobs
            and time.monotonic() < self._low_priority_jobs[0].enqueued_at + self._config.bulk_wait_s
        ):
            self._thread.submit(self._run_low_priority_job)
        else:
            self._run_job(self._low_priority_jobs.popleft())

    def _run_job(self, job: CoreJob) -> None:
        started_at = self._busy_since = time.monotonic()
        waited_s = started_at - job.enqueued_at
        outcome = self._execute_job_request(job, waited_s)
        self._busy_since = None
        self.queue_wait_histogram.observe(waited_s)
        self.work_duration_histogram.observe(time.monotonic() - started_at)
        if self._disk_sync_thread is None:
            self.finished_jobs.append((job, outcome))
            self._wake_event_loop()
        else:
            # An outcome without a write takes this way too. Otherwise it could overtake a write's notifications.
            self._jobs_awaiting_disk_sync.append((job, outcome))
            self._disk_sync_thread.submit(self._sync_store_and_finish_jobs)

    def _execute_job_request(self, job: CoreJob, waited_s: float) -> CoreRequestOutcome | BrokerError:
        """Pass a job's request to the core, unless it has timed out in the queue."""
        if isinstance(job.request, CoreCall):
            return call_core_catching_errors("a call on the core thread", job.request.run)
        if job.trace is not None:
            job.trace.end_span("wait")
        if not job.try_claim() or self._is_overdue(job, waited_s):  # the timer can be late
            return self._create_timeout_error()
        if isinstance(job.request, UpdateSeries):
            return execute_series(job.request, self._execute_update)
        execute = self.executor.execute_request
        if job.trace is not None:
            execute = partial(execute, trace=job.trace)
        return call_core_catching_errors(f"{type(job.request).__name__} request", partial(execute, job.request))

    def _execute_update(self, update: Update) -> CoreRequestOutcome | BrokerError:
        return call_core_catching_errors("Update request", partial(self.executor.execute_request, update))

    # --- on the sync thread -------------------------------------------------------------------------------------

    def _sync_store_and_finish_jobs(self) -> None:
        """Sync the store to disk once for all jobs executed so far, and hand their outcomes to the event loop."""
        # Count before the sync. The core keeps appending jobs, whose writes this sync may miss.
        job_count = len(self._jobs_awaiting_disk_sync)
        if not job_count:
            return
        sync_error = self._sync_store_to_disk()
        is_rolling_back = isinstance(sync_error, Overloaded)
        if not is_rolling_back:
            self._finish_jobs_after_rollback()
        for _ in range(job_count):
            job, outcome = self._jobs_awaiting_disk_sync.popleft()
            if job.trace is not None:
                job.trace.end_span("sync")
            is_write = isinstance(outcome, CoreRequestOutcome) and outcome.update_result is not None
            if is_write and not isinstance(job.request, JournalReplayRequest):
                job.disk_sync_error = sync_error
            if is_rolling_back:
                self._withhold_until_rolled_back(job, outcome)
            else:
                self.finished_jobs.append((job, outcome))
        self._wake_event_loop()

    def _withhold_until_rolled_back(self, job: CoreJob, outcome: CoreRequestOutcome | BrokerError) -> None:
        if isinstance(outcome, RequestError) and isinstance(job.request, Update | GraphStoreWrite):
            # The refusal may rest on data that is out of date, so the next writer decides.
            outcome = NotTheJournalWriter("this broker is no longer the writer; nothing has changed")
        self._jobs_awaiting_rollback.append((job, outcome))
        if not isinstance(job.request, CoreCall | UpdateSeries) and ends_rollback(job.request):
            self._finish_jobs_after_rollback()

    def _finish_jobs_after_rollback(self) -> None:
        if self._jobs_awaiting_rollback:
            jobs, outcomes = zip(*self._jobs_awaiting_rollback, strict=True)
            self._jobs_awaiting_rollback.clear()
            self.finished_jobs.extend(zip(jobs, cancel_out_notifications(outcomes), strict=True))

    def _sync_store_to_disk(self) -> BrokerError | None:
        """Make the store's writes durable. If that fails, return the error for the clients that sent them."""
        try:
            self._store.sync()
        except Overloaded as error:  # another broker became the writer, and the writes here are rolled back
            return strip_tracebacks(error)
        except Exception as error:  # the senders must get a response, and later jobs must still be synced
            log.log(logging.ERROR, "cannot sync the store: %s", error, exc_info=not isinstance(error, StoreError))
            return strip_tracebacks(StoreError(f"the update was applied, but may not survive a loss of power: {error}"))
        return None

    # --- back to the event loop ---------------------------------------------------------------------------------

    def _wake_event_loop(self) -> None:
        """Tell the event loop that finished jobs are waiting, unless such a wake-up is already pending."""
        if not self._is_loop_wakeup_pending:
            self._is_loop_wakeup_pending = True
            call_on_loop(self._loop, self._on_event_loop_wakeup)

    def _on_event_loop_wakeup(self) -> None:
        # Reset the flag first. Otherwise a job that finishes during the delivery could be left in the deque.
        self._is_loop_wakeup_pending = False
        self._on_finished()


def _is_from_subscriber(request: JobRequest) -> bool:
    if isinstance(request, SubscribeRequest):
        return not request.is_internal
    return isinstance(request, (UnsubscribeRequest, SubscriberLeft))


def call_core_catching_errors(name: str, action: Callable[[], _ResultT]) -> _ResultT | BrokerError:
    """Return the result of `action`, or its exception as a BrokerError. `name` says in the log what has failed."""
    try:
        return action()
    except BrokerError as error:
        if isinstance(error, EngineError):
            # A full disk or an endpoint that is down is no bug, and needs no traceback.
            is_bug = not isinstance(error, StoreError | EndpointError)
            log.log(logging.ERROR, "%s failed: %s", name, error, exc_info=is_bug)
        return strip_tracebacks(error)
    except MemoryError:
        log.error("%s failed: out of memory", name)  # noqa: TRY400 - the traceback is arbitrary
        return StoreError("there is not enough memory; the request was not executed")
    except BaseException:  # a panic in Oxigraph is a BaseException, and must not end the thread
        log.exception("%s failed", name)
        return EngineError("internal error: the request was not executed")
