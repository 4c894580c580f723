"""The pool of reader processes, which starts them on demand, keeps them up to date, and stops them when they are idle.

The core thread reports each write while it holds a lock: the store lock in memory, and the write lock on disk. A
process gets its copy of the store and joins the pool under the same lock. So every write is either in that copy or in
the process's backlog.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from triplewire.broker.errors import BrokerError, ShuttingDown, StoreError
from triplewire.broker.model import QuadDelta

from .forking import lower_priority
from .launchers import ReaderProcessLauncher
from .memory import ReaderProcessMemoryMonitor
from .probes import Measurement, Probe
from .process import (
    PointInTimeReaderProcess,
    ReaderProcess,
    ReaderProcessDiskFullError,
)
from .query import AskResultSink, CancelCheck, ResultFormatChooser, SerializedResultSink, ValidatedQuery
from .wire import CANCEL_CHECK_INTERVAL_S

_T = TypeVar("_T")
_PROCESS_REAP_TIMEOUT_S = 0.1
_CLOSE_TIMEOUT_S = 2.0
_MAX_DISK_READER_AGE_S = 600.0


@dataclass(frozen=True, slots=True)
class ReaderPoolStats:
    """The number of running reader processes, and counts since the start.

    The field names are keys of the health report.

    `killed` counts the processes that were killed during a query, and `deaths` those that died by themselves.
    """

    children: int
    forks: int
    killed: int
    deaths: int


class ReaderProcessPool:
    """A thread-safe pool of processes that evaluate queries.

    The threads that use the pool must live as long as the pool, because the kernel kills a process when the
    thread that started it ends.

    Args:
        launcher: Starts the processes.
        max_processes: The maximum number of processes, not counting reserved ones.
        max_query_memory_bytes: The memory that one query may use. 0 means no limit.
        idle_timeout_s: How long an idle process is kept.
        max_backlog_quads: How many changed quads are kept for an idle process before it is stopped instead.
        has_low_priority: Whether the processes yield the processor. The core must never wait for such a pool.
    """

    def __init__(
        self,
        launcher: ReaderProcessLauncher,
        max_processes: int,
        max_query_memory_bytes: int,
        idle_timeout_s: float,
        max_backlog_quads: int,
        *,
        has_low_priority: bool = False,
    ) -> None:
        self._has_low_priority = has_low_priority
        self._launcher = launcher
        self._max_processes = max_processes
        self._max_query_memory_bytes = max_query_memory_bytes
        self._memory_monitor = ReaderProcessMemoryMonitor(
            max_query_memory_bytes if launcher.shares_memory_with_parent else 0, max_processes
        )
        self._idle_timeout_s = idle_timeout_s
        self._max_backlog_quads = max_backlog_quads
        # Never wait for the store lock while holding this lock: the core thread takes them in the opposite order.
        self._state_changed = threading.Condition(threading.Lock())
        self._running_processes: set[ReaderProcess] = set()
        self._idle_processes: list[ReaderProcess] = []
        self._killed_unreaped_processes: list[ReaderProcess] = []
        self._starting_process_count = 0
        self._reserved_process_count = 0
        self.last_query_at = -math.inf
        self._is_closed = False
        self._started_process_count = self._killed_process_count = self._crashed_process_count = 0
        self.last_start_error = ""  # why the last attempt to start a process failed

    # --- on reader threads --------------------------------------------------------------------------------------

    def run_query(
        self,
        query: ValidatedQuery,
        choose_format: ResultFormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Evaluate a query in a reader process, and write the serialized results into `sink`.

        The query sees every write that was reported before, each one completely. To save a round trip,
        `choose_format` is first called with the expected query form; exceptions of that call are ignored.
        `check_canceled` is called at least every 50 ms while waiting. An exception from `choose_format`,
        `sink` or `check_canceled` aborts the query.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: Oxigraph raised the exception.
            RequestError: The query used too much memory, or crashed its process.
            EngineError: Oxigraph panicked, or no process can be started.
            ShuttingDown: The pool was closed.
        """

        def run(process: ReaderProcess) -> None:
            check = self._memory_monitor.wrap_with_memory_check(process.pid, check_canceled)
            process.run_query(query, choose_format, sink, check)

        self._run_in_process(run, check_canceled)

    def run_probes(self, probes: Sequence[Probe], check_canceled: CancelCheck) -> list[Measurement]:
        """Run probes in a reader process, and return their results. They see the data, and raise, like a query."""
        return self._run_in_process(lambda process: process.run_probes(probes, check_canceled), check_canceled)

    def _run_in_process(self, run: Callable[[ReaderProcess], _T], check_canceled: CancelCheck) -> _T:
        self.last_query_at = time.monotonic()
        while True:
            process = self._acquire_process(check_canceled)
            try:
                return run(process)
            except ReaderProcessDiskFullError:
                pass  # retry: the next process reads the broker's files
            except BrokerError as error:
                if process.has_died and self._is_closed:
                    raise ShuttingDown("the broker is shutting down") from error
                raise
            finally:
                self._return_process_to_pool(process)
            check_canceled()

    def reserve_point_in_time_reader(self, undo: QuadDelta | None = None) -> PointInTimeReaderProcess:
        """Reserve a process that keeps seeing the current dataset. The core thread calls this with the store lock held.

        With `undo`, the process sees the dataset before that delta, which must be the latest. Reserved
        processes do not count toward the pool's size, so the caller must limit their number.

        Raises:
            StoreError: No process can be started, or the process can't undo the delta.
        """
        with self._state_changed:
            process = self._idle_processes.pop() if self._idle_processes else None
            deltas = process.unsent_delta_backlog.drain() if process is not None else []
            self._starting_process_count += process is None
            self._reserved_process_count += 1
        try:
            if process is None or not self._queue_backlog_or_stop_process(process, deltas):
                with self._state_changed:
                    self._starting_process_count += process is not None
                process = self._start_process(None)
        except BaseException:
            with self._state_changed:
                self._reserved_process_count -= 1
            raise
        frozen_reader = PointInTimeReaderProcess(process, self._return_reserved_process)
        try:
            frozen_reader.pin_dataset_version(
                undo,
                has_own_store=self._launcher.shares_memory_with_parent or process.private_store_folder is not None,
            )
        except BaseException:
            frozen_reader.close()
            raise
        return frozen_reader

    def run_ask_query(self, query: ValidatedQuery, check_canceled: CancelCheck) -> bool:
        """Evaluate an ASK query and return its result.

        Raise `ValueError` for another form, and otherwise as `run_query`.
        """
        sink = AskResultSink()
        self.run_query(query, sink.choose_format, sink, check_canceled)
        return sink.csv_bytes.strip() == b"true"

    def _acquire_process(self, check_canceled: CancelCheck) -> ReaderProcess:
        """Take an idle reader process and queue the writes it has missed, or start a process."""
        while True:
            process, deltas = self._wait_for_idle_process(check_canceled)
            if process is None:
                try:
                    return self._start_process(partial(self._abort_start_if_process_is_idle, check_canceled))
                except _IdleProcessAvailableError:
                    continue
            if self._queue_backlog_or_stop_process(process, deltas):
                return process

    def _queue_backlog_or_stop_process(self, process: ReaderProcess, deltas: list[QuadDelta]) -> bool:
        """Queue the writes that an idle process has missed.

        If it is dead or too far behind, stop it and return False.
        """
        catch_up_frames = None
        try:
            process.has_died = not process.is_alive
            catch_up_frames = None if process.has_died else self._launcher.encode_missed_writes(process, deltas)
        finally:
            if catch_up_frames is None:
                process.must_stop_after_query = True
                self._return_process_to_pool(process)
            else:
                process.queue_writes(*catch_up_frames)
        return catch_up_frames is not None

    def _abort_start_if_process_is_idle(self, check_canceled: CancelCheck) -> None:
        """Abort a process's start if another has become idle, as happens while a large write holds the store lock."""
        check_canceled()
        if self._idle_processes:
            raise _IdleProcessAvailableError

    def _wait_for_idle_process(self, check_canceled: CancelCheck) -> tuple[ReaderProcess | None, list[QuadDelta]]:
        """Wait for an idle process, and return it with the deltas it has missed, or None if one may be started.

        The most recently used process is preferred.
        """
        while True:
            with self._state_changed:
                if self._is_closed:
                    raise ShuttingDown("the broker is shutting down")
                if self._idle_processes:
                    process = self._idle_processes.pop()
                    return process, process.unsent_delta_backlog.drain()
                if (
                    len(self._running_processes) + self._starting_process_count - self._reserved_process_count
                    < self._max_processes
                ):
                    self._starting_process_count += 1
                    return None, []
                self._state_changed.wait(CANCEL_CHECK_INTERVAL_S)
            check_canceled()

    def _start_process(self, check_canceled: CancelCheck | None) -> ReaderProcess:
        started: list[ReaderProcess] = []

        def register(process: ReaderProcess) -> None:
            started.append(process)
            if self._has_low_priority:
                lower_priority(process.pid)
            with self._state_changed:
                self._running_processes.add(process)
                self._started_process_count += 1

        try:
            self._launcher.start_process(
                self._max_query_memory_bytes, self._max_backlog_quads, register, check_canceled
            )
            self.last_start_error = ""
        except StoreError as error:
            self.last_start_error = error.description
            raise
        finally:
            with self._state_changed:
                self._starting_process_count -= 1
                is_closed = self._is_closed
                self._state_changed.notify()
        (process,) = started
        if is_closed:
            process.must_stop_after_query = True
            self._return_process_to_pool(process)
            raise ShuttingDown("the broker is shutting down")
        return process

    def _return_process_to_pool(self, process: ReaderProcess) -> None:
        """Make a process available again, or stop it if it can't be reused."""
        with self._state_changed:
            if process.is_idle and not process.must_stop_after_query:
                process.idle_since = time.monotonic()
                self._idle_processes.append(process)
                self._state_changed.notify()
                return
            self._crashed_process_count += process.has_died
            self._killed_process_count += not (process.has_died or process.is_idle)
        process.kill()
        process.close()
        self._memory_monitor.remove_process(process.pid)
        # Do not wait for a process that was merely stale: a large process takes long to exit.
        is_reaped = process.reap(0 if process.is_idle else _PROCESS_REAP_TIMEOUT_S)
        with self._state_changed:
            self._running_processes.discard(process)
            if not is_reaped:
                self._killed_unreaped_processes.append(process)
            self._reap_dying_processes()
            self._state_changed.notify()

    def _return_reserved_process(self, process: ReaderProcess) -> None:
        with self._state_changed:
            self._reserved_process_count -= 1
        self._return_process_to_pool(process)

    def _reap_dying_processes(self) -> None:
        """Reap the killed processes that have exited by now. The caller holds the pool's lock."""
        self._killed_unreaped_processes = [
            process for process in self._killed_unreaped_processes if not process.reap(0)
        ]

    # --- on the core thread -------------------------------------------------------------------------------------

    def prepare_idle_processes(self, *, min_count: int) -> None:
        """Get processes ready for the queries that arrive while the core holds the store lock for long.

        No process can be started during that time. If clients have queried recently, there are two, so that one slow
        or killed query does not hold up the others, and otherwise `min_count`. The caller holds the store lock. A
        failure to start them is left to `last_start_error`.
        """
        count = 2 if time.monotonic() < self.last_query_at + self._idle_timeout_s else min_count
        ready: list[ReaderProcess] = []
        try:
            with suppress(BrokerError):
                while len(ready) < count and (process := self._try_acquire_with_store_lock()):
                    ready.append(process)
        finally:
            for process in reversed(ready):
                self._return_process_to_pool(process)

    def _try_acquire_with_store_lock(self) -> ReaderProcess | None:
        """Take or start a process like `_acquire_process`, but return None if all are busy."""
        while True:
            with self._state_changed:
                # An outdated process ends after its query, and a starting one waits for the store lock.
                usable = [process for process in self._running_processes if not process.must_stop_after_query]
                if self._idle_processes:
                    process = self._idle_processes.pop()
                    deltas = process.unsent_delta_backlog.drain()
                elif self._is_closed or len(usable) - self._reserved_process_count >= self._max_processes:
                    return None
                else:
                    self._starting_process_count += 1
                    break
                # Queued writes are sent only with a query, and would pile up during an import.
                if any(delta.is_large or process.has_unsent_writes for delta in deltas):
                    self._idle_processes.append(process)
                    self._retire_process(process)
                    continue
            if self._queue_backlog_or_stop_process(process, deltas):
                return process
        return self._start_process(None)

    def add_delta_to_backlogs(self, delta: QuadDelta) -> None:
        """Queue a written delta for every reader process, and stop the processes that have fallen too far behind.

        The core calls this before it acknowledges the write.
        """
        # Processes are registered under the lock that the core holds, so none can appear meanwhile.
        if not self._running_processes:
            return
        with self._state_changed:
            for process in list(self._running_processes):
                if not process.must_stop_after_query and not process.unsent_delta_backlog.add(delta):
                    self._retire_process(process)

    def retire_all_processes(self) -> None:
        """Stop every reader process once it is idle, because the store was replaced.

        The caller holds the store lock.
        """
        with self._state_changed:
            for process in list(self._running_processes):
                self._retire_process(process)

    def _retire_process(self, process: ReaderProcess) -> None:
        """Stop a process now if it is idle, and otherwise after its query. The caller holds the pool's lock."""
        process.must_stop_after_query = True
        process.unsent_delta_backlog.drain()
        if process in self._idle_processes:
            self._idle_processes.remove(process)
            self._memory_monitor.remove_process(process.pid)
            self._running_processes.discard(process)
            self._killed_unreaped_processes.append(process)
            process.kill()
            process.close()
            self._state_changed.notify()

    # --- on any thread ------------------------------------------------------------------------------------------

    @property
    def needs_maintenance(self) -> bool:
        """Whether the pool has processes that may need stopping or reaping, or a failed start to retry."""
        return bool(self._running_processes or self._killed_unreaped_processes or self.last_start_error)

    def run_maintenance(self, now: float) -> None:
        """Stop idle reader processes that are unused for too long, too old, or use too much memory.

        Call this about once a second with `time.monotonic()`.

        If the last start of a process failed, try again, so that `last_start_error` stays current.
        """
        if self.last_start_error:
            self._retry_process_start()
        with self._state_changed:
            for process in list(self._idle_processes):
                # Its hard links keep files on the disk that the broker has since replaced.
                is_old = process.private_store_folder is not None and now - process.started_at > _MAX_DISK_READER_AGE_S
                if (
                    is_old
                    or now - process.idle_since > self._idle_timeout_s
                    or self._memory_monitor.exceeds_memory_limit(process.pid)
                ):
                    self._retire_process(process)
            self._reap_dying_processes()

    def _retry_process_start(self) -> None:
        with self._state_changed:
            if self._is_closed or len(self._running_processes) + self._starting_process_count >= self._max_processes:
                self.last_start_error = ""
                return
            self._starting_process_count += 1
        with suppress(BrokerError):
            self._return_process_to_pool(self._start_process(lambda: None))

    def statistics(self) -> ReaderPoolStats:
        """Return the current number of processes, and the counts since the start."""
        with self._state_changed:
            return ReaderPoolStats(
                len(self._running_processes),
                self._started_process_count,
                self._killed_process_count,
                self._crashed_process_count,
            )

    def close(self) -> None:
        """Kill all processes. Running and later queries raise `ShuttingDown`."""
        deadline = time.monotonic() + _CLOSE_TIMEOUT_S
        with self._state_changed:
            self._is_closed = True
            for process in list(self._running_processes):
                self._retire_process(process)
                process.kill()
            self._state_changed.notify_all()
            while (self._running_processes or self._starting_process_count) and time.monotonic() < deadline:
                self._state_changed.wait(CANCEL_CHECK_INTERVAL_S)
            dying = self._killed_unreaped_processes
            self._killed_unreaped_processes = []
        for process in dying:
            process.reap(max(0.0, deadline - time.monotonic()))


class _IdleProcessAvailableError(Exception):
    """Raised to abort the start of a process, because an existing process has become idle."""
