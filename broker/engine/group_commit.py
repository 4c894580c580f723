"""Group commit: the outcomes of the core's jobs wait until one sync has made the writes of all of them durable.

An outcome without a write waits too. Otherwise it could overtake a write's notifications.

Waking another thread costs about as much processor time as a small update, mostly in passing the GIL back and forth.
So with a journal on a local disk, the core thread syncs by itself whenever it has no further job. While it has more,
the *sync thread* lets it work on for a moment, and then syncs what has accumulated. A slow job therefore holds up the
outcomes of earlier jobs only for that moment.

With a journal in Kafka, the sync thread always does the waiting, and starts at once. If the commit fails, the core must
be free to roll the writes back.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable

from triplewire.broker.errors import (
    BrokerError,
    NotTheJournalWriter,
    Overloaded,
    RequestError,
    StoreError,
    strip_tracebacks,
)
from triplewire.broker.model import CoreRequestOutcome, GraphStoreWrite, JournalReplayRequest, Update
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.store.protocol import Store

from .core_job import CoreCall, CoreJob, FinishedJob
from .pipeline import UpdatePipeline
from .rollback import cancel_out_notifications, ends_rollback

log = logging.getLogger("triplewire.broker.scheduler")

_MAX_GATHERING_S = 0.003
_REPLACED_WRITER_MESSAGE = "this broker is no longer the writer; nothing has changed"


class GroupCommit:
    """The stage between the core and the delivery of its outcomes, for a store that must sync before a response.

    Args:
        store: The store to sync.
        finished_jobs: The queue to which jobs are appended in their order, once their writes are durable.
        on_finished: Called after jobs were appended, on the core thread or the sync thread.

    Attributes:
        thread: The sync thread.
    """

    def __init__(self, store: Store, finished_jobs: deque[FinishedJob], on_finished: Callable[[], None]) -> None:
        self._store = store
        self._is_sync_local = store.has_local_journal
        self._finished_jobs = finished_jobs
        self._on_finished = on_finished
        self.thread = WorkerThreads(1, "sync")
        self._sync_lock = threading.Lock()
        self._is_sync_scheduled = False
        self._jobs_awaiting_sync: deque[FinishedJob] = deque()
        self._jobs_awaiting_rollback: list[FinishedJob] = []

    def add(self, job: CoreJob, outcome: CoreRequestOutcome | BrokerError, *, is_core_idle: bool) -> None:
        """Take a job that the core has executed. The core thread calls this, and may sync if it is idle."""
        self._jobs_awaiting_sync.append((job, outcome))
        if is_core_idle and self._is_sync_local:
            with self._sync_lock:
                self._sync_store_and_finish_jobs()
        elif not self._is_sync_scheduled:
            self._is_sync_scheduled = True
            self.thread.submit(self._run_scheduled_sync)

    def _run_scheduled_sync(self) -> None:
        if self._is_sync_local:
            time.sleep(_MAX_GATHERING_S)
        with self._sync_lock:
            # Reset the flag before the jobs are counted. Otherwise a job that comes in between would get no sync.
            self._is_sync_scheduled = False
            self._sync_store_and_finish_jobs()

    def _sync_store_and_finish_jobs(self) -> None:
        """Sync the store to disk once for all jobs executed so far, and finish them. The caller holds `_sync_lock`."""
        # Count before the sync. The core keeps appending jobs, whose writes this sync may miss.
        job_count = len(self._jobs_awaiting_sync)
        if not job_count:
            return
        sync_error = self._sync_store_to_disk()
        is_rolling_back = isinstance(sync_error, Overloaded)
        if not is_rolling_back:
            self._finish_jobs_after_rollback()
        for _ in range(job_count):
            job, outcome = self._jobs_awaiting_sync.popleft()
            if job.trace is not None:
                job.trace.end_span("sync")
            is_write = isinstance(outcome, CoreRequestOutcome) and outcome.update_result is not None
            if is_write and not isinstance(job.request, JournalReplayRequest):
                job.disk_sync_error = sync_error
            if is_rolling_back:
                self._withhold_until_rolled_back(job, outcome)
            else:
                self._finished_jobs.append((job, outcome))
        self._on_finished()

    def _withhold_until_rolled_back(self, job: CoreJob, outcome: CoreRequestOutcome | BrokerError) -> None:
        # A refusal may rest on data that is out of date, so the next writer decides.
        if isinstance(outcome, RequestError) and isinstance(job.request, Update | GraphStoreWrite):
            outcome = NotTheJournalWriter(_REPLACED_WRITER_MESSAGE)
        elif isinstance(job.request, UpdatePipeline) and isinstance(job.request.failure, RequestError):
            job.request.failure = NotTheJournalWriter(_REPLACED_WRITER_MESSAGE)
        self._jobs_awaiting_rollback.append((job, outcome))
        if not isinstance(job.request, CoreCall | UpdatePipeline) and ends_rollback(job.request):
            self._finish_jobs_after_rollback()

    def _finish_jobs_after_rollback(self) -> None:
        if self._jobs_awaiting_rollback:
            jobs, outcomes = zip(*self._jobs_awaiting_rollback, strict=True)
            self._jobs_awaiting_rollback.clear()
            self._finished_jobs.extend(zip(jobs, cancel_out_notifications(outcomes), strict=True))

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
