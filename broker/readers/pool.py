"""The pool of reader processes, which starts them on demand, keeps them up to date, and stops them when they are idle.

The core thread reports each write while it holds the store lock. A process is forked and joins the pool under
the same lock. So every write is either in the process's copy of the store or in its backlog.
"""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from triplewire.broker.errors import BrokerError, ShuttingDown, StoreError
from triplewire.broker.model import QuadDelta

from .memory import Usage
from .process import NoRoom, ReaderProcess, StoreCopy, Unsorted
from .question import Boolean, Check, Choose, Question, Sink
from .sources import Source
from .wire import POLL_S, Frame

_REAP_S = 0.1
_CLOSE_S = 2.0
_MAX_DISK_READER_AGE_S = 600.0


@dataclass(frozen=True, slots=True)
class ReaderPoolStats:
    """The number of running reader processes, and counts since the start. The field names are keys of the health report.

    `killed` counts the processes that were killed during a query, and `deaths` those that died by themselves.
    """

    children: int
    forks: int
    killed: int
    deaths: int


class ReaderProcesses:
    """A thread-safe pool of processes that evaluate queries.

    The threads that use the pool must live as long as the pool, because the kernel kills a process when the
    thread that started it ends.

    Args:
        launcher: Starts the processes.
        max_processes: The maximum number of processes, not counting reserved ones.
        memory_bytes: The memory that one query may use. 0 means no limit.
        idle_s: How long an idle process is kept.
        max_backlog_quads: How many changed quads are kept for an idle process before it is stopped instead.
    """

    def __init__(
        self, launcher: Source, max_processes: int, memory_bytes: int, idle_s: float, max_backlog_quads: int
    ) -> None:
        self._launcher = launcher
        self._count = max_processes
        self._memory_bytes = memory_bytes
        self._memory_monitor = Usage(memory_bytes if launcher.shares_memory else 0, max_processes)
        self._idle_timeout_s = idle_s
        self._max_backlog_quads = max_backlog_quads
        # Never wait for the store lock while holding this lock: the core thread takes them in the opposite order.
        self._state_changed = threading.Condition(threading.Lock())
        self._living: set[ReaderProcess] = set()
        self._idle: list[ReaderProcess] = []
        self._dying_processes: list[ReaderProcess] = []
        self._starting_count = 0
        self._reserved_count = 0
        self._closed = False
        self._start_count = self._kill_count = self._death_count = 0
        self.trouble = ""  # why the last attempt to start a process failed

    # --- on reader threads --------------------------------------------------------------------------------------

    def answer(self, query: Question, choose_format: Choose, sink: Sink, check: Check) -> None:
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
        while True:
            process, catch_up_frames = self._taken(check)
            try:
                process.answer(
                    query,
                    catch_up_frames,
                    choose_format,
                    sink,
                    self._memory_monitor.watched(process.pid, check),
                )
            except (NoRoom, Unsorted):
                pass  # retry: the next process reads the broker's files, or sorts in a safe way
            except BrokerError as error:
                if process.has_died and self._closed:
                    raise ShuttingDown("the broker is shutting down") from error
                raise
            else:
                return
            finally:
                self._return_process(process)
            check()

    def reserve(self, undo: QuadDelta | None = None) -> StoreCopy:
        """Reserve a process that keeps seeing the current dataset. The core thread calls this with the store lock held.

        With `undo`, the process sees the dataset before that delta, which must be the latest. Reserved
        processes do not count toward the pool's size, so the caller must limit their number.

        Raises:
            StoreError: No process can be started, or the process can't undo the delta.
        """
        with self._state_changed:
            process = self._idle.pop() if self._idle else None
            deltas = process.backlog.take() if process is not None else []
            self._starting_count += process is None
            self._reserved_count += 1
        try:
            catch_up_frames = None if process is None else self._catch_up_or_discard(process, deltas)
            if process is None or catch_up_frames is None:
                with self._state_changed:
                    self._starting_count += process is not None
                process, catch_up_frames = self._start_process(None), ()
        except BaseException:
            with self._state_changed:
                self._reserved_count -= 1
            raise
        frozen_reader = StoreCopy(process, catch_up_frames, self._return_reserved_process)
        try:
            frozen_reader.freeze(
                undo, has_own_store=self._launcher.shares_memory or process.folder is not None
            )
        except BaseException:
            frozen_reader.close()
            raise
        return frozen_reader

    def ask(self, query: Question, check_canceled: Check) -> bool:
        """Evaluate an ASK query and return its result. Raise `ValueError` for another form, and otherwise as `run_query`."""
        sink = Boolean()
        self.answer(query, sink.choose, sink, check_canceled)
        return sink.data.strip() == b"true"

    def _taken(self, check_canceled: Check) -> tuple[ReaderProcess, tuple[Frame, ...]]:
        """Take a process for the calling thread, and return it with the frames that bring it up to date."""
        while True:
            process, deltas = self._wait_for_idle_process(check_canceled)
            if process is None:
                try:
                    return self._start_process(partial(self._abort_start_if_idle, check_canceled)), ()
                except _ProcessBecameIdle:
                    continue
            catch_up_frames = self._catch_up_or_discard(process, deltas)
            if catch_up_frames is not None:
                return process, catch_up_frames

    def _catch_up_or_discard(
        self, process: ReaderProcess, deltas: list[QuadDelta]
    ) -> tuple[Frame, ...] | None:
        """Return the frames that update an idle process. If it is dead or too far behind, discard it and return None."""
        catch_up_frames = None
        try:
            process.has_died = not process.is_alive
            catch_up_frames = None if process.has_died else self._launcher.catch_up(process, deltas)
        finally:
            if catch_up_frames is None:
                process.is_stale = True
                self._return_process(process)
        return catch_up_frames

    def _abort_start_if_idle(self, check_canceled: Check) -> None:
        """Abort the start of a process if another one has become idle, as happens while a large write holds the store lock."""
        check_canceled()
        if self._idle:
            raise _ProcessBecameIdle

    def _wait_for_idle_process(self, check_canceled: Check) -> tuple[ReaderProcess | None, list[QuadDelta]]:
        """Return the most recently used idle process and its backlog, or None if the caller is to start a process."""
        while True:
            with self._state_changed:
                if self._closed:
                    raise ShuttingDown("the broker is shutting down")
                if self._idle:
                    process = self._idle.pop()
                    return process, process.backlog.take()
                if len(self._living) + self._starting_count - self._reserved_count < self._count:
                    self._starting_count += 1
                    return None, []
                self._state_changed.wait(POLL_S)
            check_canceled()

    def _start_process(self, check_canceled: Check | None) -> ReaderProcess:
        started: list[ReaderProcess] = []

        def register(process: ReaderProcess) -> None:
            started.append(process)
            with self._state_changed:
                self._living.add(process)
                self._start_count += 1

        try:
            self._launcher.start(self._memory_bytes, self._max_backlog_quads, register, check_canceled)
            self.trouble = ""
        except StoreError as error:
            self.trouble = error.description
            raise
        finally:
            with self._state_changed:
                self._starting_count -= 1
                is_closed = self._closed
                self._state_changed.notify()
        (process,) = started
        if is_closed:
            process.is_stale = True
            self._return_process(process)
            raise ShuttingDown("the broker is shutting down")
        return process

    def _return_process(self, process: ReaderProcess) -> None:
        """Make a process available again, or stop it if it can't be reused."""
        with self._state_changed:
            if process.is_idle and not process.is_stale:
                process.idle_since = time.monotonic()
                self._idle.append(process)
                self._state_changed.notify()
                return
            self._death_count += process.has_died
            self._kill_count += not (process.has_died or process.is_idle)
        process.kill()
        process.close()
        self._memory_monitor.forget(process.pid)
        # Do not wait for a process that was merely stale: a large process takes long to exit.
        is_reaped = process.reaped(0 if process.is_idle else _REAP_S)
        with self._state_changed:
            self._living.discard(process)
            if not is_reaped:
                self._dying_processes.append(process)
            self._reap_dying_processes()
            self._state_changed.notify()

    def _return_reserved_process(self, process: ReaderProcess) -> None:
        with self._state_changed:
            self._reserved_count -= 1
        self._return_process(process)

    def _reap_dying_processes(self) -> None:
        """Reap the killed processes that have exited by now. The caller holds the pool's lock."""
        self._dying_processes = [process for process in self._dying_processes if not process.reaped(0)]

    # --- on the core thread -------------------------------------------------------------------------------------

    def prepare(self) -> None:
        """Start a process if there is none. Call this before a large write, during which no process can be started.

        Raises:
            StoreError: No process can be started.
        """
        with self._state_changed:
            if self._living or self._closed:
                return
            self._starting_count += 1
        self._return_process(self._start_process(None))

    def told(self, delta: QuadDelta) -> None:
        """Add a delta to each process's backlog. The core calls this with the store lock held, before it acknowledges the write."""
        if (
            not self._living
        ):  # processes are registered under the store lock too, so none can appear meanwhile
            return
        with self._state_changed:
            for process in list(self._living):
                if not process.is_stale and not process.backlog.add(delta):
                    self._retire_process(process)

    def renewed(self) -> None:
        """Retire every process, because the store has been replaced. The caller holds the store lock."""
        with self._state_changed:
            for process in list(self._living):
                self._retire_process(process)

    def _retire_process(self, process: ReaderProcess) -> None:
        """Stop a process now if it is idle, and otherwise after its query. The caller holds the pool's lock."""
        process.is_stale = True
        process.backlog.take()
        if process in self._idle:
            self._idle.remove(process)
            self._memory_monitor.forget(process.pid)
            self._living.discard(process)
            self._dying_processes.append(process)
            process.kill()
            process.close()
            self._state_changed.notify()

    # --- on any thread ------------------------------------------------------------------------------------------

    @property
    def is_tended(self) -> bool:
        """Whether `maintain` has a process or a failure to look after."""
        return bool(self._living or self._dying_processes or self.trouble)

    def tend(self, now: float) -> None:
        """Retire processes that are idle, old or large. Call this about once a second with `time.monotonic()`.

        If the last start of a process failed, try again, so that `last_start_error` stays current.
        """
        if self.trouble:
            self._retry_start()
        with self._state_changed:
            for process in list(self._idle):
                # Its hard links keep files on the disk that the broker has since replaced.
                is_old = process.folder is not None and now - process.began > _MAX_DISK_READER_AGE_S
                if (
                    is_old
                    or now - process.idle_since > self._idle_timeout_s
                    or self._memory_monitor.is_large(process.pid)
                ):
                    self._retire_process(process)
            self._reap_dying_processes()

    def _retry_start(self) -> None:
        with self._state_changed:
            if self._closed or len(self._living) + self._starting_count >= self._count:
                self.trouble = ""
                return
            self._starting_count += 1
        with suppress(BrokerError):
            self._return_process(self._start_process(lambda: None))

    def statistics(self) -> ReaderPoolStats:
        """Return the current number of processes, and the counts since the start."""
        with self._state_changed:
            return ReaderPoolStats(len(self._living), self._start_count, self._kill_count, self._death_count)

    def close(self) -> None:
        """Kill all processes. Running and later queries raise `ShuttingDown`."""
        deadline = time.monotonic() + _CLOSE_S
        with self._state_changed:
            self._closed = True
            for process in list(self._living):
                self._retire_process(process)
                process.kill()
            self._state_changed.notify_all()
            while (self._living or self._starting_count) and time.monotonic() < deadline:
                self._state_changed.wait(POLL_S)
            dying, self._dying_processes = self._dying_processes, []
        for process in dying:
            process.reaped(max(0.0, deadline - time.monotonic()))


class _ProcessBecameIdle(Exception):
    """Raised to abort the start of a process, because an existing process has become idle."""
