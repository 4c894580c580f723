"""The broker's side of one reader process: sending a query, receiving its results, and killing the process."""

from __future__ import annotations

import pickle
import shutil
import signal
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from triplewire.broker.errors import (
    EngineError,
    EvaluationTooSlow,
    MalformedRequest,
    NotEnoughMemory,
    RequestError,
    StoreError,
)
from triplewire.broker.model import QuadDelta, QueryForm
from triplewire.broker.model.quad_sets import measure_text
from triplewire.broker.runtime.memory import Purpose, require_memory
from triplewire.broker.wire.media import ResponseFormat

from . import wire
from .backlog import UnsentDeltaBacklog, encode_deltas
from .child import ERRORS_FORWARDED_TO_PARENT, encode_result_format
from .forking import ChildProcess, describe_exit_status, wait_for_exit
from .memory import wrap_with_resident_limit
from .probes import Measurement, Probe
from .query import AskResultSink, CancelCheck, ResultFormatChooser, SerializedResultSink, ValidatedQuery
from .wire import Frame

_ERROR_CLASS_BY_NAME = {failure.__name__: failure for failure in ERRORS_FORWARDED_TO_PARENT}
# A process that is still starting after this time is assumed to hang, and is stopped when its query is canceled.
_MAX_START_DURATION_S = 30.0
_COPIES_OF_SENT_TEXT = 3  # as text, pickled, and in its frame


class ReaderProcessDiskFullError(StoreError):
    """Raised if a reader process could not write the latest updates to its copy of the store, before any results."""


class ReaderProcessCrashedError(RequestError):
    """Raised if a reader process has ended during a query, which usually means that it ran out of memory."""


def _encode_query(query: ValidatedQuery, expected_form: str, format_id: bytes) -> Frame:
    if query.dump is not None:
        return wire.DUMP_FRAME, pickle.dumps((query.dump.graphs, expected_form, format_id))
    kind = wire.DRY_RUN_UPDATE_FRAME if query.is_update_dry_run else wire.QUERY_FRAME
    return kind, pickle.dumps((query.text, query.build_oxigraph_options(), expected_form, format_id, query.max_cpu_s))


def _try_choose_result_format(choose_format: ResultFormatChooser, form: QueryForm) -> ResponseFormat | None:
    """Return the result format for a guessed query form, or None if `choose_format` raises.

    The error is ignored, because it recurs once the real form is known.
    """
    try:
        return choose_format(form)
    except Exception:  # noqa: BLE001 - the function is called again with the real form
        return None


class ReaderProcess:
    """The broker's handle of one reader process. One thread at a time uses it, but any thread may call `kill`.

    `private_store_folder` holds the process's own links to the store's files, and is deleted when the process is
    reaped.
    """

    def __init__(
        self,
        process: ChildProcess,
        connection: socket.socket,
        unsent_delta_backlog: UnsentDeltaBacklog,
        max_query_memory_bytes: int,
        private_store_folder: Path | None = None,
    ) -> None:
        connection.settimeout(wire.CANCEL_CHECK_INTERVAL_S)
        self._channel = wire.FrameChannel(connection)
        self._process = process
        self._max_query_memory_bytes = max_query_memory_bytes
        self.unsent_delta_backlog = unsent_delta_backlog
        self.private_store_folder = private_store_folder
        self.started_at = time.monotonic()
        # Whether the process is certainly waiting for a query. It can then be reused, even after an exception.
        self.is_idle = True
        self.has_died = False
        # A stale process is stopped after its current query.
        self.must_stop_after_query = False
        self.idle_since = 0.0
        self._is_starting = False
        self._unsent_catch_up_frames: tuple[Frame, ...] = ()

    @property
    def pid(self) -> int:
        """The process ID."""
        return self._process.pid

    @property
    def is_alive(self) -> bool:
        """Whether the process is still running. Checking this reaps a process that has exited."""
        return self._process.poll() is None

    def open_store(self) -> None:
        """Ask a new process to open the files of the on-disk store. Its first query waits until that is done."""
        self._is_starting = True
        with suppress(wire.ChannelClosed):  # the first query reports that the process has died
            self._channel.send((wire.OPEN_STORE_FRAME, b""))

    @property
    def has_unsent_writes(self) -> bool:
        """Whether writes are queued for the process's next query."""
        return bool(self._unsent_catch_up_frames)

    def queue_writes(self, *catch_up_frames: Frame) -> None:
        """Queue encoded writes, which the process applies before its next query."""
        self._unsent_catch_up_frames += catch_up_frames

    def run_query(
        self,
        query: ValidatedQuery,
        choose_format: ResultFormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Send the queued writes and a query, and write the results into `sink`.

        Exceptions of the callbacks propagate.

        Raises:
            SyntaxError, ValueError, RuntimeError, OSError: Oxigraph raised the exception.
            RequestError: The query crashed the process.
            EvaluationTooSlow: The query exceeded its limit on processor time.
            EngineError: Oxigraph panicked.
        """
        if self._is_starting:
            self._wait_until_started(check_canceled)
        self.is_idle = False
        check_canceled = wrap_with_resident_limit(self.pid, self._max_query_memory_bytes, check_canceled)
        try:
            self._send_query_and_receive_results(query, choose_format, sink, check_canceled)
        except wire.ChannelClosed:
            status = wait_for_exit(self._process)
            if status == -signal.SIGPROF:
                raise EvaluationTooSlow(f"the query takes more than {query.max_cpu_s:g} s") from None
            self.has_died = True
            raise self._make_crash_error(describe_exit_status(status)) from None

    def run_probes(self, probes: Sequence[Probe], check_canceled: CancelCheck) -> list[Measurement]:
        """Send the queued writes and some probes, and return their results. Raise like `run_query`."""
        if self._is_starting:
            self._wait_until_started(check_canceled)
        self.is_idle = False
        try:
            self._send_after_queued_writes((wire.PROBE_FRAME, pickle.dumps(list(probes))), check_canceled)
            kind, payload = self._channel.receive(check_canceled)
        except wire.ChannelClosed:
            self.has_died = True
            raise self._make_crash_error(describe_exit_status(wait_for_exit(self._process))) from None
        if kind != wire.RESULT_DATA_FRAME:
            raise self._decode_error_frame(kind, payload)
        self.is_idle = True
        return list(pickle.loads(payload))  # noqa: S301 - from our own reader process

    def _send_after_queued_writes(self, frame: Frame, check_canceled: CancelCheck) -> None:
        catch_up_frames = self._unsent_catch_up_frames
        self._unsent_catch_up_frames = ()
        self._channel.send(*catch_up_frames, frame, check_canceled=check_canceled)

    def _wait_until_started(self, check_canceled: CancelCheck) -> None:
        """Wait until the process has opened the store. If the query is canceled meanwhile, the process stays idle.

        Were it killed, no query could ever succeed while a start takes longer than the queries' time limit.
        """
        try:
            kind, payload = self._channel.receive(check_canceled)
        except wire.ChannelClosed:
            return  # sending the query fails too, and reports how the process ended
        except BaseException:
            self.is_idle = time.monotonic() - self.started_at < _MAX_START_DURATION_S
            raise
        if kind != wire.READY_FRAME:
            self.is_idle = False
            raise self._decode_error_frame(kind, payload)
        self._is_starting = False
        check_canceled()

    def _send_query_and_receive_results(
        self,
        query: ValidatedQuery,
        choose_format: ResultFormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        channel = self._channel
        form = query.guess_query_form()
        expected_format = _try_choose_result_format(choose_format, form)
        format_id = encode_result_format(expected_format.oxigraph_format) if expected_format else b""
        expected_form = form.value if expected_format else ""
        self._send_after_queued_writes(_encode_query(query, expected_form, format_id), check_canceled)
        kind, payload = channel.receive(check_canceled)
        if kind == wire.UNEXPECTED_QUERY_FORM_FRAME:
            self._send_result_format(QueryForm(payload.decode()), choose_format, sink, check_canceled)
        elif kind == wire.EXPECTED_QUERY_FORM_FRAME:
            assert expected_format is not None
            sink.start(form, expected_format)
        else:
            raise self._decode_error_frame(kind, payload)
        while True:
            kind, payload = channel.receive(check_canceled)
            if kind != wire.RESULT_DATA_FRAME:
                break
            check_canceled()
            sink.write(payload)
        if kind != wire.END_OF_RESULTS_FRAME:
            raise self._decode_error_frame(kind, payload)
        self.is_idle = True

    def _send_result_format(
        self,
        form: QueryForm,
        choose_format: ResultFormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Send the format that the process is waiting for.

        If choosing it fails, cancel the query, so the process is idle.
        """
        try:
            format_ = choose_format(form)
            sink.start(form, format_)
            format_id = encode_result_format(format_.oxigraph_format)
        except BaseException:
            self._channel.send((wire.CANCEL_QUERY_FRAME, b""), check_canceled=check_canceled)
            self.is_idle = True
            raise
        self._channel.send((wire.RESULT_FORMAT_FRAME, format_id), check_canceled=check_canceled)

    def _decode_error_frame(self, kind: int, payload: bytes) -> Exception:
        if kind == wire.ERROR_FRAME:
            self.is_idle = True
            class_name, _, message = payload.decode().partition("\n")
            return _ERROR_CLASS_BY_NAME[class_name](message)
        self.has_died = True
        if kind == wire.DISK_FULL_FRAME:
            return ReaderProcessDiskFullError("a reader process has no disk space for the latest updates")
        if kind == wire.OUT_OF_MEMORY_FRAME:
            return self._make_crash_error("MemoryError")
        return EngineError(f"internal error: a query failed in the engine ({payload.decode()})")

    def _make_crash_error(self, reason: str) -> RequestError:
        limit = "more memory than the system has left for it"
        if self._max_query_memory_bytes:
            limit = f"more than {self._max_query_memory_bytes} bytes of memory (limits.query_bytes) or {limit},"
        return ReaderProcessCrashedError(
            f"the query used {limit} or made the engine fail: its process ended ({reason})", code="query_failed"
        )

    def kill(self) -> None:
        """Kill the process. A thread that is waiting for its results gets an error."""
        self._process.kill()

    def reap(self, timeout_s: float) -> bool:
        """Wait for the killed process to exit and delete its files. Return False on timeout."""
        if wait_for_exit(self._process, timeout_s) is None:
            return False
        if self.private_store_folder is not None:
            shutil.rmtree(self.private_store_folder, ignore_errors=True)
        return True

    def close(self) -> None:
        """Close the socket to the process.

        Only the thread that uses the process may do so, or any thread if it is idle.
        """
        self._channel.close()


class PointInTimeReaderProcess:
    """A reserved reader process that keeps seeing the dataset of one point in time, until it is closed."""

    def __init__(self, process: ReaderProcess, return_process_to_pool: Callable[[ReaderProcess], None]) -> None:
        self._process = process
        self._was_used = False
        self._return_process_to_pool = return_process_to_pool

    def pin_dataset_version(self, undo: QuadDelta | None, *, has_own_store: bool) -> None:
        """Fix the process's view to the current dataset, or to that before the delta `undo`. The store lock is held.

        A process without its own store must open the broker's files before they change, so a trivial query is sent now.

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
                if undo.is_large:
                    require_memory(
                        (measure_text(undo.inserted) + measure_text(undo.deleted)) * _COPIES_OF_SENT_TEXT,
                        Purpose.RESULTS,
                    )
                self._process.queue_writes((wire.APPLY_DELTAS_FRAME, encode_deltas([undo.inverse()])))
            except (MalformedRequest, NotEnoughMemory) as error:
                raise StoreError(f"a reader process can't undo the update: {error.description}") from error
            self._process.must_stop_after_query = True  # its outdated store is useless for other queries

    def run_query(
        self,
        query: ValidatedQuery,
        choose_format: ResultFormatChooser,
        sink: SerializedResultSink,
        check_canceled: CancelCheck,
    ) -> None:
        """Evaluate a query on the dataset of the reserved point in time, and write its results into `sink`.

        After an exception, do not use this reader again.
        """
        self._was_used = True
        self._process.run_query(query, choose_format, sink, check_canceled)

    def run_probes(self, probes: Sequence[Probe], check_canceled: CancelCheck) -> list[Measurement]:
        """Run probes on the dataset of the reserved point in time, like a query."""
        self._was_used = True
        return self._process.run_probes(probes, check_canceled)

    def close(self) -> None:
        """Return the process to the pool."""
        # Otherwise the queue would grow with every reservation that runs no query.
        if self._process.has_unsent_writes and not self._was_used:
            self._process.must_stop_after_query = True
        self._return_process_to_pool(self._process)
