"""The broker's side of one reader process: sending a query, receiving its results, and killing the process."""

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
from triplewire.broker.sparql.budget import query_fingerprint
from triplewire.broker.sparql.sorting import may_have_order_by, sort_by_kind_first
from triplewire.broker.wire.media import ResponseFormat

from . import wire
from .backlog import DeltaBacklog, encode_deltas
from .child import FORWARDED_ERRORS, encode_format
from .forking import ChildProcess, describe_exit_status, wait_for_exit
from .query import AskResultSink, CancelCheck, FormatChooser, SerializedResultSink, ValidatedQuery
from .wire import Frame

_ERROR_CLASS_BY_NAME = {failure.__name__: failure for failure in FORWARDED_ERRORS}
# Shapes of queries whose ORDER BY has crashed a process. All pools share this, because a subscription sorts like
# the same query.
_SHAPES_NEEDING_SAFE_SORT: deque[str] = deque(maxlen=256)


class SortCrashed(RequestError):
    """Raised if a process crashed while sorting, before any results. A retry sorts safely (`sparql.sorting`)."""


class ReaderDiskFull(StoreError):
    """Raised if a process could not write its backlog to its files, before any results."""


def _try_choose_format(choose_format: FormatChooser, form: QueryForm) -> ResponseFormat | None:
    """Return the format for the expected query form, or None on any error, which recurs once the real form is known."""
    try:
        return choose_format(form)
    except Exception:  # noqa: BLE001 - the function is called again with the real form
        return None


class ReaderProcess:
    """The broker's handle of one reader process. One thread at a time uses it, but any thread may call `kill`.

    `private_folder` holds the process's own links to the store's files, and is deleted when the process is reaped.
    """

    def __init__(
        self,
        process: ChildProcess,
        connection: socket.socket,
        backlog: DeltaBacklog,
        memory_bytes: int,
        private_folder: Path | None = None,
    ) -> None:
        connection.settimeout(wire.POLL_INTERVAL_S)
        self._channel = wire.FrameChannel(connection)
        self._process = process
        self._memory_bytes = memory_bytes
        self.backlog = backlog
        self.private_folder = private_folder
        self.started_at = time.monotonic()
        # Whether the process is certainly waiting for a query. It can then be reused, even after an exception.
        self.is_idle = True
        self.has_died = self._has_responded = False
        # A stale process is stopped after its current query.
        self.is_stale = False
        self.idle_since = 0.0

    @property
    def pid(self) -> int:
        """The process ID."""
        return self._process.pid

    @property
    def is_alive(self) -> bool:
        """Whether the process is still running. Checking this reaps a process that has exited."""
        return self._process.poll() is None

    def run_query(
        self,
        query: ValidatedQuery,
        catch_up_frames: tuple[Frame, ...],
        choose_format: FormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Send the catch-up frames and a query, and write the results into `sink`. Exceptions of the callbacks propagate.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: Oxigraph raised the exception.
            RequestError: The query crashed the process.
            OverBudget: The query exceeded its limit on processor time.
            EngineError: Oxigraph panicked.
        """
        self.is_idle = self._has_responded = False
        needs_safe_sort = (
            bool(_SHAPES_NEEDING_SAFE_SORT) and query_fingerprint(query.text) in _SHAPES_NEEDING_SAFE_SORT
        )
        if needs_safe_sort:
            query = query.with_text(sort_by_kind_first(query.text))
        try:
            self._exchange_frames(query, catch_up_frames, choose_format, sink, check_canceled)
        except wire.ChannelClosed:
            status = wait_for_exit(self._process)
            if status == -signal.SIGPROF:
                raise OverBudget(f"the query takes more than {query.max_cpu_s:g} s") from None
            self.has_died = True
            if status == -signal.SIGABRT and not needs_safe_sort and may_have_order_by(query.text):
                _SHAPES_NEEDING_SAFE_SORT.append(query_fingerprint(query.text))
                if not self._has_responded:
                    raise SortCrashed(
                        "ORDER BY met values that can't be compared: ask again", code="query_failed"
                    ) from None
            raise self._make_crash_error(describe_exit_status(status)) from None

    def _exchange_frames(
        self,
        query: ValidatedQuery,
        catch_up_frames: tuple[Frame, ...],
        choose_format: FormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        channel = self._channel
        form = query.guess_form()
        expected_format = _try_choose_format(choose_format, form)
        format_id = encode_format(expected_format.writer) if expected_format else b""
        request = pickle.dumps(
            (
                query.text,
                query.build_oxigraph_options(),
                form.value if expected_format else "",
                format_id,
                query.max_cpu_s,
            )
        )
        channel.send(
            *catch_up_frames,
            (wire.DRY_RUN if query.is_dry_run else wire.QUERY, request),
            check_canceled=check_canceled,
        )
        kind, payload = channel.receive(check_canceled)
        self._has_responded = True
        if kind == wire.UNEXPECTED_FORM:
            self._send_format(QueryForm(payload.decode()), choose_format, sink, check_canceled)
        elif kind == wire.EXPECTED_FORM:
            assert expected_format is not None
            sink.start(form, expected_format)
        else:
            raise self._decode_failure(kind, payload)
        while True:
            kind, payload = channel.receive(check_canceled)
            if kind != wire.DATA:
                break
            check_canceled()
            sink.write(payload)
        if kind != wire.END:
            raise self._decode_failure(kind, payload)
        self.is_idle = True

    def _send_format(
        self,
        form: QueryForm,
        choose_format: FormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Send the format that the process is waiting for. If choosing it fails, cancel the query, so the process is idle."""
        try:
            format_ = choose_format(form)
            sink.start(form, format_)
            format_id = encode_format(format_.writer)
        except BaseException:
            self._channel.send((wire.CANCEL, b""), check_canceled=check_canceled)
            self.is_idle = True
            raise
        self._channel.send((wire.FORMAT, format_id), check_canceled=check_canceled)

    def _decode_failure(self, kind: int, payload: bytes) -> Exception:
        if kind == wire.ERROR:
            self.is_idle = True
            class_name, _, message = payload.decode().partition("\n")
            return _ERROR_CLASS_BY_NAME[class_name](message)
        self.has_died = True
        if kind == wire.DISK_FULL:
            return ReaderDiskFull("a reader process has no disk space for the latest updates")
        if kind == wire.OUT_OF_MEMORY:
            return self._make_crash_error("MemoryError")
        return EngineError(f"internal error: a query failed in the engine ({payload.decode()})")

    def _make_crash_error(self, reason: str) -> RequestError:
        memory_hint = (
            f"used more than {self._memory_bytes} bytes of memory (limits.query_bytes) or "
            if self._memory_bytes
            else ""
        )
        return RequestError(
            f"the query {memory_hint}made the engine fail: its process ended ({reason})", code="query_failed"
        )

    def kill(self) -> None:
        """Kill the process. A thread that is waiting for its results gets an error."""
        self._process.kill()

    def reap(self, timeout_s: float) -> bool:
        """Wait for the killed process to exit and delete its files. Return False on timeout."""
        if wait_for_exit(self._process, timeout_s) is None:
            return False
        if self.private_folder is not None:
            shutil.rmtree(self.private_folder, ignore_errors=True)
        return True

    def close(self) -> None:
        """Close the socket to the process. Only the thread that uses the process may do so, or any thread if it is idle."""
        self._channel.close()


class FrozenReader:
    """A reserved reader process that keeps seeing the dataset of one point in time, until it is closed."""

    def __init__(
        self,
        process: ReaderProcess,
        catch_up_frames: tuple[Frame, ...],
        release: Callable[[ReaderProcess], None],
    ) -> None:
        self._process = process
        self._catch_up_frames = catch_up_frames
        self._release = release

    def freeze(self, undo: QuadDelta | None, *, has_own_store: bool) -> None:
        """Fix the process's view to the current dataset, or to that before the delta `undo`. The store lock is held.

        A process without its own store opens the broker's files at its first query, so a trivial query is sent now.

        Raises:
            StoreError: The process can't undo the delta.
        """
        if not has_own_store:
            if undo is not None:
                raise StoreError("a reader of the on-disk store can't undo an update")
            sink = AskResultSink()
            self.run_query(ValidatedQuery("ASK {}"), sink.choose_format, sink, lambda: None)
        elif undo is not None:
            try:
                self._catch_up_frames += ((wire.DELTAS, encode_deltas([undo.inverse()])),)
            except MalformedRequest as error:
                raise StoreError(f"a reader process can't undo the update: {error.description}") from error
            self._process.is_stale = True  # its outdated store is useless for other queries

    def run_query(
        self,
        query: ValidatedQuery,
        choose_format: FormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Evaluate a query on the frozen dataset, and write its results into `sink`. After an exception, do not reuse this."""
        catch_up_frames, self._catch_up_frames = self._catch_up_frames, ()
        self._process.run_query(query, catch_up_frames, choose_format, sink, check_canceled)

    def close(self) -> None:
        """Return the process to the pool."""
        if self._catch_up_frames:  # it was never used, so it has not received its backlog
            self._process.is_stale = True
        self._release(self._process)
