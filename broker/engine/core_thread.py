"""The core thread: runs queued requests one at a time, and returns their outcomes to the event loop in the same order.

    event loop --submit--> core thread --> [group commit] --on_finished--> event loop

Jobs run first in, first out, with three exceptions. Other jobs overtake a crowd of subscribers (`job_order.py`), a bulk
job yields to ordinary jobs for up to `scheduler.bulk_wait_s`, and updates wait for the triggers (`held_updates.py`).

The jobs of one iteration of the event loop are handed over together, at its end. Otherwise the two threads would
pass the GIL back and forth for each of them. If the store must be durable before a response is sent, outcomes pass
through `group_commit.py`.

A job that waits too long is refused by the event loop, because the core thread may be busy for much longer. Whichever
of the two threads *claims* a job first decides its fate. Apart from that, the threads share only deques.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from triplewire.broker.config import SchedulerConfig
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    EngineError,
    ShuttingDown,
    StoreError,
    WaitTimedOut,
    strip_tracebacks,
)
from triplewire.broker.model import (
    ClockTick,
    CoreRequestOutcome,
    JournalReplayRequest,
    OffloadedTaskDone,
    SubscribeRequest,
    SubscriberLeft,
    UnsubscribeRequest,
    Update,
)
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import Store
from triplewire.broker.telemetry import metrics

from .core import RequestExecutor
from .core_job import CoreCall, CoreJob, FinishedJob, JobRequest
from .group_commit import GroupCommit
from .held_updates import UPDATE_REQUESTS, HeldUpdates
from .job_order import JobLanes
from .pipeline import UpdatePipeline, execute_pipeline
from .result_stream import call_on_loop

log = logging.getLogger("triplewire.broker.scheduler")

_ResultT = TypeVar("_ResultT")

_THREAD_EXIT_TIMEOUT_S = 1.0
_MIN_TIMEOUT_CHECK_INTERVAL_S = 0.02  # each check reads the whole queue


# The broker makes these requests itself, and its state would be inconsistent if one were dropped.
_REQUESTS_WITHOUT_TIMEOUT = (CoreCall, SubscriberLeft, JournalReplayRequest, OffloadedTaskDone, ClockTick)


class CoreThread:
    """The thread that executes writes and subscribe requests in order.

    Attributes:
        executor: The core, or what wraps it. Only a `CoreCall` may replace it.
        finished_jobs: The jobs that are ready for delivery, each with its outcome or error, in the core's order.
    """

    def __init__(
        self, core: RequestExecutor, store: Store, config: SchedulerConfig, on_finished: Callable[[], None]
    ) -> None:
        """Start the threads. `on_finished` is called on the event loop, and must empty `finished_jobs`."""
        self.executor = core
        self._config = config
        self._on_finished = on_finished
        self._loop = asyncio.get_running_loop()
        self._thread = WorkerThreads(1, "core")
        self._normal_priority_jobs: JobLanes[CoreJob] = JobLanes()
        self._low_priority_jobs: deque[CoreJob] = deque()
        self._held_updates = HeldUpdates(self._must_hold_updates)
        self._is_paused = self._is_draining = False
        self._calls_to_hand_over: list[Callable[[], None]] = []
        self.finished_jobs: deque[FinishedJob] = deque()
        self._group_commit: GroupCommit | None = None
        if store.requires_sync_before_response:
            self._group_commit = GroupCommit(store, self.finished_jobs, self._wake_event_loop)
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
        if not self._calls_to_hand_over:
            self._loop.call_soon(self._hand_over_calls)
        if bulk:
            self._low_priority_jobs.append(job)
            self._calls_to_hand_over.append(self._run_low_priority_job)
        else:
            self._normal_priority_jobs.add(job, is_from_subscriber=_is_from_subscriber(job.request))
            self._calls_to_hand_over.append(self._run_normal_priority_job)
        if self._timeout_timer is None:
            self._set_timeout_timer(job.enqueued_at)

    def _hand_over_calls(self) -> None:
        for call in self._calls_to_hand_over:
            self._thread.submit(call)
        self._calls_to_hand_over.clear()

    def _set_timeout_timer(self, enqueued_at: float) -> None:
        delay_s = max(enqueued_at + self._config.timeout_s - time.monotonic(), _MIN_TIMEOUT_CHECK_INTERVAL_S)
        self._timeout_timer = self._loop.call_later(delay_s, self._refuse_overdue_jobs)

    def _refuse_overdue_jobs(self) -> None:
        """Fail the senders of the jobs that have waited for `scheduler.timeout_s`, and set a timer for the next one."""
        self._timeout_timer = None
        now = time.monotonic()
        later_times = []
        for job in (
            *self._normal_priority_jobs.list_jobs(),
            *self._low_priority_jobs.copy(),
            *self._held_updates.list_jobs(),
        ):
            waited_s = now - job.enqueued_at
            if waited_s <= self._config.timeout_s:
                later_times.append(job.enqueued_at)
            elif self._is_overdue(job, waited_s) and job.try_claim():
                job.fail(self._create_timeout_error())
        if self._held_updates:
            self._thread.submit(self._run_held_update)  # which removes the refused ones
        if later_times:
            self._set_timeout_timer(min(later_times))

    def _is_overdue(self, job: CoreJob, waited_s: float) -> bool:
        if waited_s <= self._config.timeout_s or isinstance(job.request, _REQUESTS_WITHOUT_TIMEOUT):
            return False
        # An output that had to subscribe again would miss the updates in between.
        return not (isinstance(job.request, SubscribeRequest) and job.request.is_internal)

    def _create_timeout_error(self) -> WaitTimedOut:
        return WaitTimedOut(f"the request waited more than {self._config.timeout_s} s (scheduler.timeout_s)")

    def current_job_seconds(self) -> float:
        """Return the seconds that the core thread has spent on its current job, or 0 if it is idle."""
        busy_since = self._busy_since
        return 0.0 if busy_since is None else time.monotonic() - busy_since

    @property
    def has_held_updates(self) -> bool:
        """Whether updates wait for the triggers."""
        return bool(self._held_updates)

    def pause_updates(self) -> None:
        """Start no further update until `resume_updates`, not even one that is queued."""
        self._is_paused = True

    def resume_updates(self) -> None:
        """End the pause of `pause_updates`."""
        self._is_paused = False
        self._thread.submit(self._run_held_update)

    def start_draining(self) -> None:
        """Refuse the updates that have to wait from now on, because no more clock ticks will come."""
        self._is_draining = True
        self._thread.submit(self._run_held_update)

    async def stop(self) -> None:
        """Let the threads finish their queued jobs and exit, waiting briefly for each."""
        self._hand_over_calls()
        threads = [self._thread] if self._group_commit is None else [self._thread, self._group_commit.thread]
        for thread in threads:
            thread.stop()
            await asyncio.to_thread(thread.join, _THREAD_EXIT_TIMEOUT_S)

    # --- on the core thread -------------------------------------------------------------------------------------

    def _run_normal_priority_job(self) -> None:
        self._run_or_hold_job(self._normal_priority_jobs.pop())

    def _run_low_priority_job(self) -> None:
        """Run the oldest low-priority job, or let waiting normal jobs go first if it has not yet waited too long."""
        if (
            self._normal_priority_jobs
            and time.monotonic() < self._low_priority_jobs[0].enqueued_at + self._config.bulk_wait_s
        ):
            self._thread.submit(self._run_low_priority_job)
        else:
            self._run_or_hold_job(self._low_priority_jobs.popleft())

    def _must_hold_updates(self) -> bool:
        return not self._is_draining and (self._is_paused or self.executor.holds_updates)

    def _run_or_hold_job(self, job: CoreJob) -> None:
        if not self._held_updates.try_hold(job):
            self._run_job(job)

    def _run_held_update(self) -> None:
        if self._held_updates.can_release:
            self._run_job(self._held_updates.pop())

    def _run_job(self, job: CoreJob) -> None:
        started_at = self._busy_since = time.monotonic()
        waited_s = started_at - job.enqueued_at
        outcome = self._execute_job_request(job, waited_s)
        self._busy_since = None
        self.queue_wait_histogram.observe(waited_s)
        self.work_duration_histogram.observe(time.monotonic() - started_at)
        if can_release := self._held_updates.can_release:
            self._thread.submit(self._run_held_update)
        if self._group_commit is None:
            self.finished_jobs.append((job, outcome))
            self._wake_event_loop()
        else:
            is_idle = not (self._normal_priority_jobs or self._low_priority_jobs or can_release)
            self._group_commit.add(job, outcome, is_core_idle=is_idle)

    def _execute_job_request(self, job: CoreJob, waited_s: float) -> CoreRequestOutcome | BrokerError:
        """Pass a job's request to the core, unless it has timed out in the queue."""
        if isinstance(job.request, CoreCall):
            return call_core_catching_errors("a call on the core thread", job.request.run)
        if job.trace is not None:
            job.trace.end_span("wait")
        if not job.try_claim() or self._is_overdue(job, waited_s):  # the timer can be late
            return self._create_timeout_error()
        if self._is_draining and isinstance(job.request, UPDATE_REQUESTS) and self.executor.holds_updates:
            return ShuttingDown("the broker is shutting down")
        execute = self.executor.execute_request
        if job.trace is not None:
            execute = partial(execute, trace=job.trace)
        if isinstance(job.request, UpdatePipeline):
            return execute_pipeline(job.request, partial(_execute_update, execute), lambda: self.executor.holds_updates)
        return call_core_catching_errors(f"{type(job.request).__name__} request", partial(execute, job.request))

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


def _execute_update(
    execute: Callable[[Update], CoreRequestOutcome], update: Update
) -> CoreRequestOutcome | BrokerError:
    return call_core_catching_errors("Update request", partial(execute, update))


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
