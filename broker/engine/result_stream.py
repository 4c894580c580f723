"""The serialized results of a query on their way from a reader thread to a connection.

The reader thread writes to a `QueryResultSink`, and blocks if the connection is slow. The event loop reads chunks from
the `QueryResultStream`. Closing the stream cancels the query. Results that fit into one chunk are marked as complete,
so that the gate can send them with a Content-Length. They need neither the queue of chunks nor backpressure, so both
are created with the first chunk of larger results.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import threading
import time
import traceback
import zlib
from collections.abc import AsyncIterator, Callable

from triplewire.broker.errors import (
    BrokerError,
    DeadlineExceeded,
    EngineError,
    RequestTooLarge,
    WaitTimedOut,
    strip_tracebacks,
)
from triplewire.broker.model import QueryForm
from triplewire.broker.wire.media import ResponseFormat

log = logging.getLogger("triplewire.broker.answer")

CHUNK_BYTES = 64 * 1024
MAX_BUFFERED_CHUNKS = 8  # written by the reader thread, and not yet read by the event loop
_GZIP_LEVEL = 2  # low, because the client waits while the reader thread compresses
_GZIP_WBITS = 31  # zlib: a window of 32 KiB, with a gzip header


class QueryCanceled(Exception):
    """The result stream was closed, so the reader thread should stop the query."""


class QueryResultStream:
    """Bounded stream of one query's serialized results. A reader thread fills it, and the event loop reads it.

    Attributes:
        query_form: The query's form, known after `wait_for_first_bytes`.
        response_format: The format of the results, known after `wait_for_first_bytes`.
        warning: Advice for the client about the results, or an empty string.
        sink: The file-like object to which the reader thread writes.
    """

    def __init__(
        self,
        run_timeout_s: float,
        *,
        queue_timeout_s: float = math.inf,
        max_bytes: int = 0,
        compress: bool = False,
    ) -> None:
        """Create a stream on the event loop.

        Args:
            run_timeout_s: The time limit for evaluating the query and sending its results.
            queue_timeout_s: The time limit for waiting for a reader thread.
            max_bytes: The maximum size of the results, or 0 for no limit.
            compress: Compress the results with gzip if they need more than one chunk.
        """
        self._loop = asyncio.get_running_loop()
        self._chunks: asyncio.Queue[bytes | None] | None = None
        self._first_bytes_future: asyncio.Future[None] = self._loop.create_future()
        self._error: BrokerError | None = None
        self._complete_body: bytes | None = None
        self._done_callback: Callable[[], None] = lambda: None
        self.query_form: QueryForm | None = None
        self.response_format: ResponseFormat | None = None
        self.warning = ""
        self.sink = QueryResultSink(self, run_timeout_s, queue_timeout_s, max_bytes, should_compress=compress)

    @property
    def is_compressed(self) -> bool:
        """Whether the chunks are gzip-compressed. This is known after the first chunk; small results never are."""
        return self.sink.compressor is not None

    async def wait_for_first_bytes(self) -> None:
        """Wait until the first bytes of the results are ready, and the query form and response format are known.

        Raises:
            BrokerError: The query failed before it produced any bytes.
        """
        try:
            await self._first_bytes_future
        except asyncio.CancelledError:
            self.close()
            raise

    async def wait_finished(self) -> None:
        """Wait until the reader thread is done, discarding any chunks.

        Raises:
            BrokerError: The query failed.
        """
        async for _ in self.chunks():
            pass

    @property
    def body_if_complete(self) -> bytes | None:
        """The entire results if they are small and complete, or None if they must be read with `chunks`."""
        return self._complete_body

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the serialized results chunk by chunk.

        Raises:
            BrokerError: The query failed.
        """
        await self.wait_for_first_bytes()
        if self._complete_body:
            yield self._complete_body
        while self._chunks is not None and (chunk := await self._chunks.get()) is not None:
            self.sink.acknowledge_chunk_read()
            yield chunk
        if self._error is not None:
            raise self._error

    def close(self) -> None:
        """Cancel the query. It stops at once in a reader process, and at its next output if it runs in a thread."""
        self.sink.cancel()

    def set_done_callback(self, callback: Callable[[], None]) -> None:
        """Set the function to call on the event loop when the reader thread has finished with this query."""
        self._done_callback = callback

    def run_evaluation(self, evaluate: Callable[[], None]) -> None:
        """Call `evaluate` on the reader thread, and report its success or error to the event loop."""
        error: BrokerError | None = None
        try:
            self.sink.start_timeout()
            evaluate()
        except QueryCanceled:
            error = DeadlineExceeded("the query was canceled")
        except BrokerError as failure:
            error = strip_tracebacks(failure)
        except BaseException as failure:  # a panic in Oxigraph must not end the thread
            log.exception("a query failed unexpectedly")
            error = EngineError(f"internal error: {type(failure).__name__}")
            traceback.clear_frames(failure.__traceback__)
        self.sink.end_overtime()
        call_on_loop(self._loop, self._on_finished, error, self.sink.drain_buffer(is_last=True))

    def push_chunk(self, chunk: bytes) -> None:
        """Pass a chunk from the reader thread to the event loop."""
        call_on_loop(self._loop, self._on_chunk, chunk)

    def _on_chunk(self, chunk: bytes) -> None:
        if self._chunks is None:
            self._chunks = asyncio.Queue()
        self._chunks.put_nowait(chunk)
        if not self._first_bytes_future.done():
            self._first_bytes_future.set_result(None)

    def _on_finished(self, error: BrokerError | None, last_chunk: bytes) -> None:
        self._error = error
        if self._chunks is not None:
            if last_chunk and error is None:
                self._chunks.put_nowait(last_chunk)
            self._chunks.put_nowait(None)
        self._done_callback()
        if self._first_bytes_future.done():
            return
        if error is not None:
            self._first_bytes_future.set_exception(error)
            self._first_bytes_future.exception()  # prevents asyncio's warning if the client has disconnected
        else:
            self._complete_body = last_chunk
            self._first_bytes_future.set_result(None)


class QueryResultSink:
    """File-like object to which Oxigraph's serializer writes on a reader thread. It enforces the query's limits."""

    def __init__(
        self,
        stream: QueryResultStream,
        run_timeout_s: float,
        queue_timeout_s: float,
        max_bytes: int,
        *,
        should_compress: bool,
    ) -> None:
        self._stream = stream
        self._should_compress = should_compress
        self.compressor: zlib._Compress | None = None
        self._run_timeout_s = run_timeout_s
        self._queue_timeout_s = queue_timeout_s
        self._queue_wait_deadline = time.monotonic() + queue_timeout_s
        self._max_bytes = max_bytes
        self._total_bytes = 0
        self._run_deadline = math.inf
        # Set if work on the query began before it was queued. The time limit then counts from this monotonic time.
        self.started_at = math.inf
        # Set if the query may exceed its time limit while it makes progress, for which it needs one of these slots.
        self.overtime_slots: threading.Semaphore | None = None
        self._is_in_overtime = False
        self._progress_at = -math.inf
        self._backpressure_semaphore: threading.Semaphore | None = None
        self._is_canceled = False
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0

    def start_timeout(self) -> None:
        """Start the query's time limit, or raise WaitTimedOut if the query has waited too long for a thread."""
        now = time.monotonic()
        if now > self._queue_wait_deadline:
            raise WaitTimedOut(f"the query waited more than {self._queue_timeout_s} s (scheduler.timeout_s)")
        self._run_deadline = min(now, self.started_at) + self._run_timeout_s
        self.raise_if_canceled()

    def start(self, form: QueryForm, format_: ResponseFormat) -> None:
        """Record the query's form and the format of its results, before the first write."""
        self._stream.query_form = form
        self._stream.response_format = format_

    def write(self, data: bytes) -> int:
        """Buffer serialized results and pass on full chunks.

        Raises QueryCanceled, DeadlineExceeded or RequestTooLarge.
        """
        self.raise_if_canceled()
        self._buffer.append(bytes(data))
        self._buffered_bytes += len(data)
        self._total_bytes += len(data)
        if self._max_bytes and self._total_bytes > self._max_bytes:
            raise RequestTooLarge(f"the results have more than {self._max_bytes} bytes (limits.result_bytes)")
        if self._buffered_bytes >= CHUNK_BYTES:
            self._send_chunk()
        return len(data)

    def flush(self) -> None:
        """Do nothing. The serializer calls this method, but chunks are only passed on when they are full."""

    def drain_buffer(self, *, is_last: bool = False) -> bytes:
        """Empty the buffer and return its bytes, compressed if compression has started."""
        chunk = b"".join(self._buffer)
        self._buffer = []
        self._buffered_bytes = 0
        if self.compressor is None:
            return chunk
        return self.compressor.compress(chunk) + (self.compressor.flush() if is_last else b"")

    def _send_chunk(self) -> None:
        if self._backpressure_semaphore is None:
            self._backpressure_semaphore = threading.Semaphore(MAX_BUFFERED_CHUNKS)
        while not self._backpressure_semaphore.acquire(timeout=0.5):
            self._progress_at = time.monotonic()  # the gate decides how long to wait for the client
            self.raise_if_canceled()
        self._progress_at = time.monotonic()
        self.raise_if_canceled()
        if self._should_compress and self.compressor is None:
            self.compressor = zlib.compressobj(_GZIP_LEVEL, wbits=_GZIP_WBITS)
        self._stream.push_chunk(self.drain_buffer())

    def raise_if_canceled(self) -> None:
        """Raise QueryCanceled if the stream was closed, or DeadlineExceeded if the query has timed out."""
        if self._is_canceled:
            raise QueryCanceled
        if time.monotonic() > self._run_deadline and not self._extend_deadline():
            raise DeadlineExceeded(f"the query ran longer than {self._run_timeout_s} s (limits.query_s)")

    def _extend_deadline(self) -> bool:
        """Count the time limit from the last progress, if the query may do so. Return whether it can continue."""
        deadline = self._progress_at + self._run_timeout_s
        if self.overtime_slots is None or time.monotonic() > deadline:
            return False
        if not self._is_in_overtime and not self.overtime_slots.acquire(blocking=False):
            return False
        self._is_in_overtime = True
        self._run_deadline = deadline
        return True

    def end_overtime(self) -> None:
        """Release the slot that the query has taken to exceed its time limit, if any."""
        if self.overtime_slots is not None and self._is_in_overtime:
            self._is_in_overtime = False
            self.overtime_slots.release()

    def acknowledge_chunk_read(self) -> None:
        """Let the reader thread write another chunk. The event loop calls this for each chunk that it reads."""
        if self._backpressure_semaphore is not None:
            self._backpressure_semaphore.release()

    def cancel(self) -> None:
        """Cancel the query from the event loop, and wake the reader thread if it is blocked."""
        self._is_canceled = True
        if self._backpressure_semaphore is not None:
            self._backpressure_semaphore.release()


def call_on_loop(loop: asyncio.AbstractEventLoop, function: Callable[..., None], *arguments: object) -> None:
    """Schedule a call on the event loop from another thread. Do nothing if the loop is closed."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(function, *arguments)
