"""The main loop of a reader process, which receives a query, sends its results, and waits for the next query.

In a fork of the broker, locks that other threads held at the time of the fork stay locked forever. So this
code does not log, import or start threads, and it exits without cleaning up.
"""

from __future__ import annotations

import os
import pickle
import re
import signal
import time
from collections.abc import Callable
from typing import Any, NoReturn, TypeAlias

import pyoxigraph
from pyoxigraph import BlankNode, QueryBoolean, QueryResultsFormat, QuerySolutions, QueryTriples, RdfFormat

from triplewire.broker.model import QueryForm

from . import wire
from .backlog import write_change
from .memory import MemoryLimit
from .rehearsal import rehearsed
from .wire import Channel, Frame

_QueryResult: TypeAlias = QuerySolutions | QueryBoolean | QueryTriples

# The exceptions that the broker raises again. A subclass is sent under the name of its base class.
FAILURES: tuple[type[Exception], ...] = (SyntaxError, ValueError, RuntimeError, OSError)
# The size of the chunks in which the engine forwards results, so that small results are one frame.
_FRAME_BYTES = 64 * 1024
# RocksDB reports these when the broker's process has deleted a file, or is still writing one.
_STALE_FILE_MESSAGES = ("No such file", "Corruption")
# Queries that use Oxigraph's random generator, which reseeds itself after `_RANDOM_BYTES_PER_SEED` bytes.
_USES_RANDOMNESS = re.compile("UUID|BNODE|RAND|CONSTRUCT", re.IGNORECASE)
_RANDOM_BYTES_PER_SEED, _RANDOM_BYTES_PER_BLANK_NODE = 64 * 1024, 16
_PAUSE_S = 0.02


class Child:
    """The loop in a reader process that evaluates the queries from a channel until the channel closes.

    `max_attempts` limits how often a query is tried if the broker has meanwhile deleted files of the on-disk store.
    """

    def __init__(
        self,
        channel: Channel,
        open_store: Callable[[], pyoxigraph.Store],
        memory_limit: MemoryLimit,
        max_attempts: int = 1,
    ) -> None:
        self._channel = channel
        self._max_attempts = max_attempts
        self._open = open_store
        self._memory_limit = memory_limit
        self._store: pyoxigraph.Store | None = None
        self._is_reseeded = False

    def serve(self) -> NoReturn:
        """Handle frames until the broker disconnects, and then exit the process."""
        try:
            while True:
                self._take(*self._channel.receive())
        except wire.ChannelClosed:
            os._exit(0)
        # If the result iterators are freed at all, it is here, on the thread that created them.
        except MemoryError:
            self._last((wire.MEMORY, b""))
        except BaseException as error:  # noqa: BLE001 - includes Oxigraph's panics, which are reported to the broker
            description = f"{type(error).__name__}: {error!s:.300}"
            self._last((wire.PANIC, description.encode(errors="backslashreplace")))

    def _take(self, kind: int, payload: bytes) -> None:
        if kind == wire.QUESTION:
            self._answer(*pickle.loads(payload))  # noqa: S301 - sent by the broker itself
        elif kind == wire.REHEARSAL:
            self._run_dry_run(*pickle.loads(payload)[:4])  # noqa: S301 - sent by the broker itself
        elif kind == wire.CHANGES:
            try:
                store = self._opened()
                with self._memory_limit.lifted():
                    write_change(store, payload)
            except (OSError, RuntimeError):  # also if its private files could only be opened read-only
                self._last((wire.FULL, b""))
        elif kind == wire.REOPEN:
            self._store = None
        else:
            assert kind == wire.FORGET, f"a frame of kind {kind} came instead of a query"

    def _opened(self) -> pyoxigraph.Store:
        if self._store is None:
            with self._memory_limit.lifted():
                self._store = self._open()
        return self._store

    def _answer(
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

    def _run_query(
        self, text: str, options: dict[str, Any], expected_form: str, expected_format: bytes
    ) -> None:
        if not self._is_reseeded and _USES_RANDOMNESS.search(text) is not None:
            self._reseed_random_generator()
        writer = _ResultWriter(self._channel, expected_form, expected_format)
        for attempts_left in reversed(range(self._max_attempts)):
            try:
                result = self._opened().query(text, **options)
                format_ = writer.format_for(form_of_result(result))
                if format_ is not None:
                    result.serialize(writer, format_)  # type: ignore[arg-type]  # write() and flush() are enough
                    writer.send((wire.END, b""))
                return
            except MemoryError:
                raise  # this process may have lost more than this query's results, so it must exit
            except FAILURES as error:
                if not (attempts_left and _is_stale_file_error(error) and writer.starts_anew()):
                    writer.send(_encode_error(error))
                    return
            self._store = None
            time.sleep(_PAUSE_S)

    def _run_dry_run(
        self, text: str, options: dict[str, Any], expected_form: str, expected_format: bytes
    ) -> None:
        if not self._is_reseeded:
            self._reseed_random_generator()
        writer = _ResultWriter(self._channel, expected_form, expected_format)
        try:
            solutions = rehearsed(self._opened(), text, options)
        except FAILURES as error:
            writer.send(_encode_error(error))
            return
        if writer.format_for(QueryForm.SELECT) is not None:
            pickle.dump(solutions, writer)
            writer.send((wire.END, b""))

    def _reseed_random_generator(self) -> None:
        """Make blank nodes, UUID() and RAND() differ from those in the broker and its other forks, by using up the seed."""
        for _ in range(_RANDOM_BYTES_PER_SEED // _RANDOM_BYTES_PER_BLANK_NODE + 1):
            BlankNode()
        self._is_reseeded = True

    def _last(self, frame: Frame) -> NoReturn:
        try:
            self._channel.send(frame)
        finally:
            os._exit(1)


def _encode_error(error: Exception) -> Frame:
    class_name = next(error_class.__name__ for error_class in FAILURES if isinstance(error, error_class))
    return wire.ERROR, f"{class_name}\n{error}".encode(errors="backslashreplace")


class _ResultWriter:
    """A writable binary file that collects Oxigraph's 8 KiB writes into large frames for the broker."""

    def __init__(self, channel: Channel, expected_form: str, format_id: bytes) -> None:
        self._channel = channel
        self._expected_form = expected_form
        self._format_id = format_id
        self._negotiated_form = ""
        self._first: list[Frame] = []
        self._parts: list[bytes] = []
        self._buffered_bytes = 0
        self._has_sent = False

    def format_for(self, form: QueryForm) -> QueryResultsFormat | RdfFormat | None:
        """Return the format for results of this form, and ask the broker if necessary. Return None if the broker cancels."""
        if form.value == self._negotiated_form:
            return _decode_format(self._format_id)
        if form.value == self._expected_form:
            self._first = [(wire.LIKELY, b"")]
            return _decode_format(self._format_id)
        self._channel.send((wire.FORM, form.value.encode()))
        kind, self._format_id = self._channel.receive()
        if kind == wire.FORGET:
            return None
        assert kind == wire.FORMAT, f"a frame of kind {kind} came instead of a format"
        self._negotiated_form = form.value
        return _decode_format(self._format_id)

    def starts_anew(self) -> bool:
        """Discard the buffered output, and return whether the query can be retried because nothing was sent yet."""
        self._first, self._parts, self._buffered_bytes = [], [], 0
        return not self._has_sent

    def write(self, data: bytes) -> int:
        self._parts.append(data)
        self._buffered_bytes += len(data)
        if self._buffered_bytes >= _FRAME_BYTES:
            self.send()
        return len(data)

    def flush(self) -> None:
        """Do nothing, because frames are sent when they are full."""

    def send(self, *final_frames: Frame) -> None:
        """Send the buffered output and the given final frames in one write."""
        data_frames: list[Frame] = [(wire.DATA, b"".join(self._parts))] if self._parts else []
        frames = (*self._first, *data_frames, *final_frames)
        self._first, self._parts, self._buffered_bytes, self._has_sent = [], [], 0, True
        try:
            self._channel.send(*frames)
        except wire.ChannelClosed:
            os._exit(0)  # Oxigraph would turn an exception into an error of its own


def _is_stale_file_error(error: Exception) -> bool:
    """Return whether an error means that the store's files have changed since opening. RocksDB opens some files lazily."""
    return isinstance(error, OSError | RuntimeError) and any(
        message in str(error) for message in _STALE_FILE_MESSAGES
    )


def form_of_result(result: _QueryResult) -> QueryForm:
    """Return the form of the query that produced an Oxigraph result."""
    if isinstance(result, QuerySolutions):
        return QueryForm.SELECT
    return QueryForm.ASK if isinstance(result, QueryBoolean) else QueryForm.CONSTRUCT


def format_name(writer: QueryResultsFormat | RdfFormat) -> bytes:
    """Encode a result format for a frame, because Oxigraph's format objects can't be pickled."""
    kind = "results" if isinstance(writer, QueryResultsFormat) else "graph"
    return f"{kind} {writer.media_type}".encode()


def _decode_format(format_id: bytes) -> QueryResultsFormat | RdfFormat:
    kind, _, media_type = format_id.decode().partition(" ")
    format_ = (QueryResultsFormat if kind == "results" else RdfFormat).from_media_type(media_type)
    assert format_ is not None, f"{media_type} is not a format of Oxigraph's"
    return format_
