"""One reader process, as the broker sees it: a question goes in, bytes come out, and it can be ended at any time."""

from __future__ import annotations

import pickle
import shutil
import signal
import socket
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path

from triplewire.broker.errors import EngineError, MalformedRequest, OverBudget, RequestError, StoreError
from triplewire.broker.model import QuadDelta, QueryForm
from triplewire.broker.sparql.budget import form_of
from triplewire.broker.sparql.sorting import by_kind_first, sorts
from triplewire.broker.wire.media import AnswerFormat

from . import wire
from .backlog import Backlog, encode_change
from .child import FAILURES, format_name
from .forking import Process, ended, how
from .question import Boolean, Check, Choose, Question, Sink
from .wire import Frame

_FAILURES = {failure.__name__: failure for failure in FAILURES}
# Forms of texts whose sorting has ended a process.  For all pools: a subscription sorts as the same query does.
_MIXED: deque[str] = deque(maxlen=256)


class Unsorted(RequestError):
    """The process ended while it sorted, and the next one will not (`sparql.sorting`); nothing of an answer has come."""


class NoRoom(StoreError):
    """The process could not take in what was written since; nothing of an answer has come."""


def _chosen(choose: Choose, form: QueryForm) -> AnswerFormat | None:
    """The format of an answer that will likely be of this form; what is wrong is told when the form is known."""
    try:
        return choose(form)
    except Exception:  # noqa: BLE001 - it will be asked again
        return None


class ReaderProcess:
    """Used by one thread at a time; `kill` may be called by any."""

    def __init__(
        self,
        process: Process,
        end: socket.socket,
        backlog: Backlog,
        memory_bytes: int,
        folder: Path | None = None,
    ) -> None:
        """`folder` has files for it alone, which go with it."""
        end.settimeout(wire.POLL_S)
        self._channel = wire.Channel(end)
        self._process = process
        self._memory_bytes = memory_bytes
        self.backlog = backlog
        self.folder = folder
        self.began = time.monotonic()
        # Whether it surely waits for a question; then it can be kept, whatever was raised.
        self.is_idle = True
        self.has_died = self._has_begun = False
        # To be let go of when it has answered.
        self.is_stale = False
        self.idle_since = 0.0

    @property
    def pid(self) -> int:
        """Its number."""
        return self._process.pid

    @property
    def is_alive(self) -> bool:
        """Whether it still runs; where not, it has been reaped."""
        return self._process.poll() is None

    def answer(
        self, question: Question, before: tuple[Frame, ...], choose: Choose, sink: Sink, check: Check
    ) -> None:
        """Send the frames `before` and ask; the answer's bytes go into the sink.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: as Oxigraph raised it.
            RequestError: the query made the process fail.
            OverBudget: it took more processor time than the question allows.
            EngineError: Oxigraph panicked.
            Exception: what `choose`, `sink` or `check` raise.
        """
        self.is_idle = self._has_begun = False
        is_mixed = bool(_MIXED) and form_of(question.text) in _MIXED
        if is_mixed:
            question = question.reworded(by_kind_first(question.text))
        try:
            self._ask(question, before, choose, sink, check)
        except wire.ChannelClosed:
            status = ended(self._process)
            if status == -signal.SIGPROF:
                raise OverBudget(f"the answer takes more than {question.cpu_s:g} s") from None
            self.has_died = True
            if status == -signal.SIGABRT and not is_mixed and sorts(question.text):
                _MIXED.append(form_of(question.text))
                if not self._has_begun:
                    raise Unsorted(
                        "ORDER BY met values that can't be compared: ask again", code="query_failed"
                    ) from None
            raise self._died(how(status)) from None

    def _ask(
        self, question: Question, before: tuple[Frame, ...], choose: Choose, sink: Sink, check: Check
    ) -> None:
        channel = self._channel
        form = question.likely_form()
        likely = _chosen(choose, form)
        name = format_name(likely.writer) if likely else b""
        asked = pickle.dumps(
            (question.text, question.options(), form.value if likely else "", name, question.cpu_s)
        )
        channel.send(
            *before, (wire.REHEARSAL if question.is_rehearsal else wire.QUESTION, asked), check=check
        )
        kind, payload = channel.receive(check)
        self._has_begun = True
        if kind == wire.FORM:
            self._choose(QueryForm(payload.decode()), choose, sink, check)
        elif kind == wire.LIKELY:
            assert likely is not None
            sink.start(form, likely)
        else:
            raise self._failure(kind, payload)
        while True:
            kind, payload = channel.receive(check)
            if kind != wire.DATA:
                break
            check()
            sink.write(payload)
        if kind != wire.END:
            raise self._failure(kind, payload)
        self.is_idle = True

    def _choose(self, form: QueryForm, choose: Choose, sink: Sink, check: Check) -> None:
        """The process waits for the format: it can be told to forget the answer, and is idle again."""
        try:
            format_ = choose(form)
            sink.start(form, format_)
            name = format_name(format_.writer)
        except BaseException:
            self._channel.send((wire.FORGET, b""), check=check)
            self.is_idle = True
            raise
        self._channel.send((wire.FORMAT, name), check=check)

    def _failure(self, kind: int, payload: bytes) -> Exception:
        if kind == wire.ERROR:
            self.is_idle = True
            name, _, message = payload.decode().partition("\n")
            return _FAILURES[name](message)
        self.has_died = True
        if kind == wire.FULL:
            return NoRoom("a process for queries has no room for what was written")
        if kind == wire.MEMORY:
            return self._died("MemoryError")
        return EngineError(f"internal error: a query failed in the engine ({payload.decode()})")

    def _died(self, reason: str) -> RequestError:
        used = (
            f"used more than {self._memory_bytes} bytes of memory (limits.query_bytes) or "
            if self._memory_bytes
            else ""
        )
        return RequestError(
            f"the query {used}made the engine fail: its process ended ({reason})", code="query_failed"
        )

    def kill(self) -> None:
        """End it; a thread that waits for its answer is told."""
        self._process.kill()

    def reaped(self, wait_s: float) -> bool:
        """Whether nothing is left of it after it was killed; waits no longer than this."""
        if ended(self._process, wait_s) is None:
            return False
        if self.folder is not None:
            shutil.rmtree(self.folder, ignore_errors=True)
        return True

    def close(self) -> None:
        """Close the socket to it; the thread that uses it does that, or nobody does."""
        self._channel.close()


class StoreCopy:
    """A reader process that keeps to one moment's dataset; it answers whichever thread uses it, until that closes it."""

    def __init__(
        self, process: ReaderProcess, before: tuple[Frame, ...], give_back: Callable[[ReaderProcess], None]
    ) -> None:
        """`before` is what the process must be sent first."""
        self._process = process
        self._before = before
        self._give_back = give_back

    def freeze(self, undo: QuadDelta | None, *, has_own_store: bool) -> None:
        """Have it see this moment, or that before the change `undo`; `quiet` is held.

        Without a store of its own it reads the broker's files, which it opens at its first question: that is asked now.

        Raises:
            StoreError: it can't.
        """
        if not has_own_store:
            if undo is not None:
                raise StoreError("a store on disk can't look back")
            sink = Boolean()
            self.answer(Question("ASK {}"), sink.choose, sink, lambda: None)
        elif undo is not None:
            try:
                self._before += ((wire.CHANGES, encode_change([undo.undone()])),)
            except MalformedRequest as error:
                raise StoreError(f"a copy can't look back: {error.description}") from error
            self._process.is_stale = True  # it is of no use to others

    def answer(self, question: Question, choose: Choose, sink: Sink, check: Check) -> None:
        """See `ReaderProcesses.answer`; where it raises, there may be no more answers."""
        before, self._before = self._before, ()
        self._process.answer(question, before, choose, sink, check)

    def close(self) -> None:
        """Let others have the process."""
        if self._before:  # it has never been asked, and does not know what it missed
            self._process.is_stale = True
        self._give_back(self._process)
