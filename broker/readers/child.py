"""The main loop of a reader process, which receives a query, sends its results, and waits for the next query.

In a fork of the broker, locks that other threads held at the time of the fork stay locked forever. So this
code does not log, import or start threads, and it exits without cleaning up. The exception is a distance to a
line or a polygon, which imports its libraries if this process is older than the first query with a distance.
"""

from __future__ import annotations

import os
import pickle
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import Any, NoReturn

from pyoxigraph import BlankNode, QueryBoolean, QueryResultsFormat, RdfFormat

from triplewire.broker.model import QueryForm
from triplewire.broker.rights import GraphSet
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.long_texts import contains_any
from triplewire.broker.sparql.oxigraph.results import QueryResults, Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.wire.serializers import write_results

from . import wire
from .backlog import apply_encoded_deltas
from .dry_run import execute_dry_run
from .dump import write_dump
from .memory import AddressSpaceLimit
from .probes import Probe, run_probes
from .wire import Frame, FrameChannel

# The exceptions that the broker raises again. A subclass is sent under the name of its base class.
ERRORS_FORWARDED_TO_PARENT: tuple[type[Exception], ...] = (SyntaxError, ValueError, RuntimeError, OSError)
# The size of the chunks in which the engine forwards results, so that small results are one frame.
_RESULT_FRAME_BYTES = 64 * 1024
# RocksDB reports these when the broker's process has deleted a file, or is still writing one.
_STALE_FILE_ERROR_MESSAGES = ("No such file", "Corruption")
# Queries that use Oxigraph's random generator, which reseeds itself after `_RANDOM_BYTES_BEFORE_RESEED` bytes.
_RANDOMNESS_KEYWORDS = ("UUID", "BNODE", "RAND", "CONSTRUCT")
_ROWS_PER_PICKLE = 1000
_RANDOM_BYTES_BEFORE_RESEED = 64 * 1024
_RANDOM_BYTES_PER_BLANK_NODE = 16
_STORE_REOPEN_DELAY_S = 0.02


class ReaderProcessLoop:
    """The loop in a reader process that evaluates the queries from a channel until the channel closes.

    `max_attempts` limits how often a query is tried if the broker has meanwhile deleted files of the on-disk store.
    """

    def __init__(
        self,
        parent_channel: FrameChannel,
        open_store: Callable[[], OxigraphStore],
        memory_limit: AddressSpaceLimit,
        max_attempts: int = 1,
    ) -> None:
        self._parent_channel = parent_channel
        self._max_attempts = max_attempts
        self._open_store = open_store
        self._memory_limit = memory_limit
        self._store: OxigraphStore | None = None
        self._is_random_generator_reseeded = False

    def serve(self) -> NoReturn:
        """Answer the broker's queries and apply its changes until it disconnects, and then exit the process."""
        os.environ["OPENBLAS_NUM_THREADS"] = "1"  # NumPy's threads would use up the process's address space
        try:
            while True:
                self._handle_frame_from_parent(*self._parent_channel.receive())
        except wire.ChannelClosed:
            os._exit(0)
        # If the result iterators are freed at all, it is here, on the thread that created them.
        except MemoryError:
            self._send_frame_and_exit((wire.OUT_OF_MEMORY_FRAME, b""))
        except BaseException as error:  # noqa: BLE001 - includes Oxigraph's panics, which are reported to the broker
            description = f"{type(error).__name__}: {error!s:.300}"
            self._send_frame_and_exit((wire.PANIC_FRAME, description.encode(errors="backslashreplace")))

    def _handle_frame_from_parent(self, kind: int, payload: bytes) -> None:
        if kind == wire.QUERY_FRAME:
            self._run_query_with_cpu_limit(*pickle.loads(payload))  # noqa: S301 - sent by the broker itself
        elif kind == wire.DRY_RUN_UPDATE_FRAME:
            self._dry_run_update(*pickle.loads(payload)[:4])  # noqa: S301 - sent by the broker itself
        elif kind == wire.DUMP_FRAME:
            self._dump(*pickle.loads(payload))  # noqa: S301 - sent by the broker itself
        elif kind == wire.PROBE_FRAME:
            self._run_probes(pickle.loads(payload))  # noqa: S301 - sent by the broker itself
        elif kind == wire.APPLY_DELTAS_FRAME:
            try:
                store = self._ensure_store_open()
                with self._memory_limit.suspended():
                    apply_encoded_deltas(store, payload)
            except (OSError, RuntimeError):  # also if its private files could only be opened read-only
                self._send_frame_and_exit((wire.DISK_FULL_FRAME, b""))
        elif kind == wire.OPEN_STORE_FRAME:
            with suppress(*ERRORS_FORWARDED_TO_PARENT):  # the first query tries again, and reports the error
                self._ensure_store_open()
            self._parent_channel.send((wire.READY_FRAME, b""))
        elif kind == wire.REOPEN_STORE_FRAME:
            self._store = None
        else:
            assert kind == wire.CANCEL_QUERY_FRAME, f"a frame of kind {kind} came instead of a query"

    def _ensure_store_open(self) -> OxigraphStore:
        if self._store is None:
            with self._memory_limit.suspended():
                self._store = self._open_store()
        return self._store

    def _run_query_with_cpu_limit(
        self,
        text: str,
        options: dict[str, Any],
        expected_form: str,
        expected_format: bytes,
        max_cpu_s: float = 0.0,
    ) -> None:
        if max_cpu_s:
            signal.setitimer(signal.ITIMER_PROF, max_cpu_s)  # the timer's signal kills the process
        try:
            self._run_query(text, options, expected_form, expected_format)
        finally:
            if max_cpu_s:
                signal.setitimer(signal.ITIMER_PROF, 0)

    def _run_query(self, text: str, options: dict[str, Any], expected_form: str, expected_format: bytes) -> None:
        if not self._is_random_generator_reseeded and contains_any(text, *_RANDOMNESS_KEYWORDS):
            self._reseed_random_generator()
        writer = _QueryResultFrameWriter(self._parent_channel, expected_form, expected_format)

        def evaluate(store: OxigraphStore) -> None:
            result = run_translated_query(store, text, options)
            format_ = writer.negotiate_format(detect_query_form(result))
            if format_ is not None:
                write_results(result, writer, format_, options.get("prefixes"))
                writer.send((wire.END_OF_RESULTS_FRAME, b""))

        self._read_store_with_retries(evaluate, writer)

    def _dump(self, graphs: GraphSet, expected_form: str, expected_format: bytes) -> None:
        writer = _QueryResultFrameWriter(self._parent_channel, expected_form, expected_format)

        def dump(store: OxigraphStore) -> None:
            if writer.negotiate_format(QueryForm.CONSTRUCT) is not None:
                write_dump(store, graphs, writer)
                writer.send((wire.END_OF_RESULTS_FRAME, b""))

        self._read_store_with_retries(dump, writer)

    def _read_store_with_retries(self, read: Callable[[OxigraphStore], None], writer: _QueryResultFrameWriter) -> None:
        """Call `read`, which writes into `writer`. Retry if the store's files have changed, and send other errors."""
        for attempts_left in reversed(range(self._max_attempts)):
            try:
                read(self._ensure_store_open())
                return
            except MemoryError:
                raise  # this process may have lost more than this query's results, so it must exit
            except ERRORS_FORWARDED_TO_PARENT as error:
                if not (attempts_left and _is_stale_file_error(error) and writer.discard_unsent_output()):
                    writer.send(_encode_error(error))
                    return
            self._store = None
            time.sleep(_STORE_REOPEN_DELAY_S)

    def _dry_run_update(self, text: str, options: dict[str, Any], expected_form: str, expected_format: bytes) -> None:
        if not self._is_random_generator_reseeded:
            self._reseed_random_generator()
        writer = _QueryResultFrameWriter(self._parent_channel, expected_form, expected_format)
        try:
            solutions = execute_dry_run(self._ensure_store_open(), text, options)
        except ERRORS_FORWARDED_TO_PARENT as error:
            writer.send(_encode_error(error))
            return
        if writer.negotiate_format(QueryForm.SELECT) is not None:
            # Unpickling keeps each intermediate object until the pickle ends, which takes kilobytes for each row.
            for start in range(0, max(len(solutions), 1), _ROWS_PER_PICKLE):
                pickle.dump(solutions[start : start + _ROWS_PER_PICKLE], writer)
            writer.send((wire.END_OF_RESULTS_FRAME, b""))

    def _run_probes(self, probes: list[Probe]) -> None:
        try:
            reply = wire.RESULT_DATA_FRAME, pickle.dumps(run_probes(self._ensure_store_open(), probes))
        except ERRORS_FORWARDED_TO_PARENT as error:
            reply = _encode_error(error)
        self._parent_channel.send(reply)

    def _reseed_random_generator(self) -> None:
        """Make blank nodes, UUID() and RAND() differ from those of the broker and other forks, by using up the seed."""
        for _ in range(_RANDOM_BYTES_BEFORE_RESEED // _RANDOM_BYTES_PER_BLANK_NODE + 1):
            BlankNode()
        self._is_random_generator_reseeded = True

    def _send_frame_and_exit(self, frame: Frame) -> NoReturn:
        try:
            self._parent_channel.send(frame)
        finally:
            os._exit(1)


def _encode_error(error: Exception) -> Frame:
    class_name = next(
        error_class.__name__ for error_class in ERRORS_FORWARDED_TO_PARENT if isinstance(error, error_class)
    )
    return wire.ERROR_FRAME, f"{class_name}\n{error}".encode(errors="backslashreplace")


class _QueryResultFrameWriter:
    """A writable binary file that collects Oxigraph's 8 KiB writes into large frames for the broker."""

    def __init__(self, channel: FrameChannel, expected_form: str, encoded_result_format: bytes) -> None:
        self._channel = channel
        self._expected_form = expected_form
        self._encoded_result_format = encoded_result_format
        self._negotiated_query_form = ""
        self._frames_to_send_before_data: list[Frame] = []
        self._chunks: list[bytes] = []
        self._buffered_bytes = 0
        self._has_sent_frames = False

    def negotiate_format(self, form: QueryForm) -> QueryResultsFormat | RdfFormat | None:
        """Return the result format for this query form, and ask the broker if it expected another form.

        Return None if the broker cancels the query.
        """
        if form.value == self._negotiated_query_form:
            return _decode_result_format(self._encoded_result_format)
        if form.value == self._expected_form:
            self._frames_to_send_before_data = [(wire.EXPECTED_QUERY_FORM_FRAME, b"")]
            return _decode_result_format(self._encoded_result_format)
        self._channel.send((wire.UNEXPECTED_QUERY_FORM_FRAME, form.value.encode()))
        kind, self._encoded_result_format = self._channel.receive()
        if kind == wire.CANCEL_QUERY_FRAME:
            return None
        assert kind == wire.RESULT_FORMAT_FRAME, f"a frame of kind {kind} came instead of a format"
        self._negotiated_query_form = form.value
        return _decode_result_format(self._encoded_result_format)

    def discard_unsent_output(self) -> bool:
        """Discard the buffered output, and return whether the query can be retried because nothing was sent yet."""
        self._frames_to_send_before_data = []
        self._chunks = []
        self._buffered_bytes = 0
        return not self._has_sent_frames

    def write(self, data: bytes) -> int:
        self._chunks.append(data)
        self._buffered_bytes += len(data)
        if self._buffered_bytes >= _RESULT_FRAME_BYTES:
            self.send()
        return len(data)

    def flush(self) -> None:
        """Do nothing, because output is sent to the broker when the buffer is full or the results end."""

    def send(self, *final_frames: Frame) -> None:
        """Send the buffered output and the given final frames in one write."""
        data_frames: list[Frame] = [(wire.RESULT_DATA_FRAME, b"".join(self._chunks))] if self._chunks else []
        frames = (*self._frames_to_send_before_data, *data_frames, *final_frames)
        self._frames_to_send_before_data = []
        self._chunks = []
        self._buffered_bytes = 0
        self._has_sent_frames = True
        try:
            self._channel.send(*frames)
        except wire.ChannelClosed:
            os._exit(0)  # Oxigraph would turn an exception into an error of its own


def _is_stale_file_error(error: Exception) -> bool:
    """Return whether an error means that the store's files have changed since opening.

    RocksDB opens some files lazily.
    """
    return isinstance(error, OSError | RuntimeError) and any(
        message in str(error) for message in _STALE_FILE_ERROR_MESSAGES
    )


def detect_query_form(result: QueryResults) -> QueryForm:
    """Return the form of the query that produced an Oxigraph result."""
    if isinstance(result, Solutions):
        return QueryForm.SELECT
    return QueryForm.ASK if isinstance(result, QueryBoolean) else QueryForm.CONSTRUCT


def encode_result_format(writer: QueryResultsFormat | RdfFormat) -> bytes:
    """Encode a result format as its kind and media type, because Oxigraph's format objects can't be pickled."""
    kind = "results" if isinstance(writer, QueryResultsFormat) else "graph"
    return f"{kind} {writer.media_type}".encode()


@cache
def _decode_result_format(format_id: bytes) -> QueryResultsFormat | RdfFormat:
    kind, _, media_type = format_id.decode().partition(" ")
    format_ = (QueryResultsFormat if kind == "results" else RdfFormat).from_media_type(media_type)
    assert format_ is not None, f"{media_type} is not a format of Oxigraph's"
    return format_
