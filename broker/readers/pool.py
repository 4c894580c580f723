"""The reader processes of a broker: a few, made when they are needed, kept up to date, let go when they are not.

The core thread tells of each write while it holds `quiet`; a copy is made, and takes its place here, while that lock is
held too.  So each write is either in the copy or in its backlog.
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
_OLD_S = 600.0


@dataclass(frozen=True, slots=True)
class Statistics:
    """Processes that live, and counters since the start.

    `killed` are those that were ended in the middle of an answer, `deaths` those that ended by themselves.
    """

    children: int
    forks: int
    killed: int
    deaths: int


class ReaderProcesses:
    """Answers questions in at most `count` processes; thread-safe.

    The threads that ask must live as long as this object: the system ends a process with the thread that made it.
    """

    def __init__(
        self, source: Source, count: int, memory_bytes: int, idle_s: float, pending_quads: int
    ) -> None:
        """A query may use `memory_bytes` (0: no limit); `pending_quads` are kept for a process that is not asked."""
        self._source = source
        self._count = count
        self._memory_bytes = memory_bytes
        self._usage = Usage(memory_bytes if source.shares_memory else 0, count)
        self._idle_s = idle_s
        self._pending_quads = pending_quads
        # Nobody waits for `quiet` while holding this: the core thread takes them the other way round.
        self._changed = threading.Condition(threading.Lock())
        self._living: set[ReaderProcess] = set()
        self._idle: list[ReaderProcess] = []
        self._dying: list[ReaderProcess] = []
        self._starting = 0
        self._reserved = 0
        self._closed = False
        self._forks = self._killed = self._deaths = 0
        self.trouble = ""  # why no process could be made the last time

    # --- on reader threads --------------------------------------------------------------------------------------

    def answer(self, question: Question, choose: Choose, sink: Sink, check: Check) -> None:
        """Write the answer into `sink` in the format that `choose` picks for its form.

        To save time `choose` is asked for the likely form first; what it raises then does not count.  The answer sees
        every write that was told before, each as a whole.  Where `choose`, `sink` or `check` raise, the answer ends at
        once; `check` is called at least every 50 ms while a process is waited for.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: as Oxigraph raised it.
            RequestError: the query used too much memory, or made its process fail.
            EngineError: Oxigraph panicked, or no process can be made.
            ShuttingDown: `close` was called.
        """
        while True:
            process, before = self._taken(check)
            try:
                process.answer(question, before, choose, sink, self._usage.watched(process.pid, check))
            except (NoRoom, Unsorted):
                pass  # the next process finds what was written in the broker's files, or sorts in another way
            except BrokerError as error:
                if process.has_died and self._closed:
                    raise ShuttingDown("the broker is shutting down") from error
                raise
            else:
                return
            finally:
                self._give_back(process)
            check()

    def reserve(self, undo: QuadDelta | None = None) -> StoreCopy:
        """On the core thread, while it holds `quiet`: a process that sees the dataset as it is now, whatever comes.

        With `undo` as it was before that last change.  It is not one of the `count`: the caller bounds how many there are.

        Raises:
            StoreError: none can be made, or it can't look back.
        """
        with self._changed:
            process = self._idle.pop() if self._idle else None
            deltas = process.backlog.take() if process is not None else []
            self._starting += process is None
            self._reserved += 1
        try:
            before = None if process is None else self._caught_up(process, deltas)
            if process is None or before is None:
                with self._changed:
                    self._starting += process is not None
                process, before = self._started(None), ()
        except BaseException:
            with self._changed:
                self._reserved -= 1
            raise
        copy = StoreCopy(process, before, self._release)
        try:
            copy.freeze(undo, has_own_store=self._source.shares_memory or process.folder is not None)
        except BaseException:
            copy.close()
            raise
        return copy

    def ask(self, question: Question, check: Check) -> bool:
        """The answer to an ASK.

        Raises:
            ValueError: it is of another form.
            Exception: see `answer`.
        """
        sink = Boolean()
        self.answer(question, sink.choose, sink, check)
        return sink.data.strip() == b"true"

    def _taken(self, check: Check) -> tuple[ReaderProcess, tuple[Frame, ...]]:
        """A process for this thread alone, and what it must be sent first."""
        while True:
            process, deltas = self._idle_one(check)
            if process is None:
                try:
                    return self._started(partial(self._check_unless_idle, check)), ()
                except _IdleAgain:
                    continue
            before = self._caught_up(process, deltas)
            if before is not None:
                return process, before

    def _caught_up(self, process: ReaderProcess, deltas: list[QuadDelta]) -> tuple[Frame, ...] | None:
        """What an idle process must be sent first; None where it is dead or too far behind, and has been let go of."""
        before = None
        try:
            process.has_died = not process.is_alive
            before = None if process.has_died else self._source.catch_up(process, deltas)
        finally:
            if before is None:
                process.is_stale = True
                self._give_back(process)
        return before

    def _check_unless_idle(self, check: Check) -> None:
        """Somebody else's process is free before another one could be made: during a large write that takes long."""
        check()
        if self._idle:
            raise _IdleAgain

    def _idle_one(self, check: Check) -> tuple[ReaderProcess | None, list[QuadDelta]]:
        """The process that was used last and what it has not seen; None where one is to be made, its place reserved."""
        while True:
            with self._changed:
                if self._closed:
                    raise ShuttingDown("the broker is shutting down")
                if self._idle:
                    process = self._idle.pop()
                    return process, process.backlog.take()
                if len(self._living) + self._starting - self._reserved < self._count:
                    self._starting += 1
                    return None, []
                self._changed.wait(POLL_S)
            check()

    def _started(self, check: Check | None) -> ReaderProcess:
        made: list[ReaderProcess] = []

        def join(process: ReaderProcess) -> None:
            made.append(process)
            with self._changed:
                self._living.add(process)
                self._forks += 1

        try:
            self._source.start(self._memory_bytes, self._pending_quads, join, check)
            self.trouble = ""
        except StoreError as error:
            self.trouble = error.description
            raise
        finally:
            with self._changed:
                self._starting -= 1
                closed = self._closed
                self._changed.notify()
        (process,) = made
        if closed:
            process.is_stale = True
            self._give_back(process)
            raise ShuttingDown("the broker is shutting down")
        return process

    def _give_back(self, process: ReaderProcess) -> None:
        with self._changed:
            if process.is_idle and not process.is_stale:
                process.idle_since = time.monotonic()
                self._idle.append(process)
                self._changed.notify()
                return
            self._deaths += process.has_died
            self._killed += not (process.has_died or process.is_idle)
        process.kill()
        process.close()
        self._usage.forget(process.pid)
        # One that is let go of is not waited for; its end takes time where its memory is large.
        is_reaped = process.reaped(0 if process.is_idle else _REAP_S)
        with self._changed:
            self._living.discard(process)
            if not is_reaped:
                self._dying.append(process)
            self._bury()
            self._changed.notify()

    def _release(self, process: ReaderProcess) -> None:
        """One that was reserved."""
        with self._changed:
            self._reserved -= 1
        self._give_back(process)

    def _bury(self) -> None:
        """With the lock: reap those that have ended by now."""
        self._dying = [process for process in self._dying if not process.reaped(0)]

    # --- on the core thread -------------------------------------------------------------------------------------

    def prepare(self) -> None:
        """Something large is about to be written, and no process can be made meanwhile: have one.

        Raises:
            StoreError: none can be made.
        """
        with self._changed:
            if self._living or self._closed:
                return
            self._starting += 1
        self._give_back(self._started(None))

    def told(self, delta: QuadDelta) -> None:
        """This was written; called while `quiet` is held, before the write is acknowledged.  Cheap."""
        if not self._living:  # `join` is called under `quiet` too, so nobody comes meanwhile
            return
        with self._changed:
            for process in list(self._living):
                if not process.is_stale and not process.backlog.add(delta):
                    self._let_go(process)

    def renewed(self) -> None:
        """The store is another object now, so all processes have the wrong one; called while `quiet` is held."""
        with self._changed:
            for process in list(self._living):
                self._let_go(process)

    def _let_go(self, process: ReaderProcess) -> None:
        """With the lock: end it now where it is idle, and else when it has answered."""
        process.is_stale = True
        process.backlog.take()
        if process in self._idle:
            self._idle.remove(process)
            self._usage.forget(process.pid)
            self._living.discard(process)
            self._dying.append(process)
            process.kill()
            process.close()
            self._changed.notify()

    # --- on any thread ------------------------------------------------------------------------------------------

    @property
    def is_tended(self) -> bool:
        """Whether there is anybody for `tend` to look at."""
        return bool(self._living or self._dying or self.trouble)

    def tend(self, now: float) -> None:
        """Let go of those that have been idle too long, or hold too much; called every second or so, with `time.monotonic()`.

        Where none could be made, it is tried again, so that `trouble` is that of now.
        """
        if self.trouble:
            self._try_again()
        with self._changed:
            for process in list(self._idle):
                # Links to files that the broker has written anew take room
                is_old = process.folder is not None and now - process.began > _OLD_S
                if is_old or now - process.idle_since > self._idle_s or self._usage.is_large(process.pid):
                    self._let_go(process)
            self._bury()

    def _try_again(self) -> None:
        with self._changed:
            if self._closed or len(self._living) + self._starting >= self._count:
                self.trouble = ""
                return
            self._starting += 1
        with suppress(BrokerError):
            self._give_back(self._started(lambda: None))

    def statistics(self) -> Statistics:
        """How many there are and were."""
        with self._changed:
            return Statistics(len(self._living), self._forks, self._killed, self._deaths)

    def close(self) -> None:
        """End all; whoever waits for an answer is told ShuttingDown, and so is whoever asks later."""
        until = time.monotonic() + _CLOSE_S
        with self._changed:
            self._closed = True
            for process in list(self._living):
                self._let_go(process)
                process.kill()
            self._changed.notify_all()
            while (self._living or self._starting) and time.monotonic() < until:
                self._changed.wait(POLL_S)
            dying, self._dying = self._dying, []
        for process in dying:
            process.reaped(max(0.0, until - time.monotonic()))


class _IdleAgain(Exception):
    """There is an idle process."""
