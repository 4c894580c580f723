"""Result streams between a reader thread that writes and a connection that reads."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import zlib

import pytest
from support.waiting import until

from triplewire.broker.engine.result_stream import (
    CHUNK_BYTES,
    MAX_BUFFERED_CHUNKS,
    QueryCanceled,
    QueryResultStream,
    call_on_loop,
)
from triplewire.broker.errors import BrokerError, DeadlineExceeded, EngineError, RequestError
from triplewire.broker.model import QueryForm
from triplewire.broker.wire.media import JSON_RESULTS_FORMAT

QUARTER_CHUNK = b"0123456789abcdef" * 1024


class RunningQuery:
    """A result stream and the thread that fills it."""

    def __init__(self, work, limit_s=60.0, *, compress=False):
        self.answer = QueryResultStream(limit_s, compress=compress)
        self.done = asyncio.Event()
        self.answer.set_done_callback(self.done.set)
        self.written = 0
        self.thread = threading.Thread(target=self.answer.run_evaluation, args=(lambda: work(self),), daemon=True)
        self.thread.start()

    def write(self, data=QUARTER_CHUNK):
        """Write to the stream's sink from the reader thread."""
        self.answer.sink.write(data)
        self.written += len(data)

    async def read_all(self):
        """Read all chunks of the stream."""
        return [chunk async for chunk in self.answer.chunks()]

    async def wait_for_thread(self):
        """Wait until the reader thread has exited."""
        await asyncio.wait_for(self.done.wait(), 30)
        self.thread.join(30)
        assert not self.thread.is_alive()


def write_100_chunks(query):
    for _ in range(400):
        query.write()


def write_forever(query):
    while True:
        query.write()


def write_a_few_bytes(query):
    query.answer.sink.start(QueryForm.SELECT, JSON_RESULTS_FORMAT)
    query.write(b"one ")
    query.write(b"two")


async def test_small_results_are_complete_and_uncompressed():
    query = RunningQuery(write_a_few_bytes, compress=True)
    await query.answer.wait_for_first_bytes()
    assert (query.answer.query_form, query.answer.response_format) == (QueryForm.SELECT, JSON_RESULTS_FORMAT)
    assert query.answer.body_if_complete == b"one two"
    assert not query.answer.is_compressed
    await query.wait_for_thread()


async def test_small_results_can_be_read_as_chunks():
    query = RunningQuery(write_a_few_bytes)
    assert b"".join(await query.read_all()) == b"one two"
    await query.wait_for_thread()


async def test_empty_results_have_an_empty_complete_body():
    query = RunningQuery(lambda _: None)
    await query.answer.wait_for_first_bytes()
    assert query.answer.body_if_complete == b""
    await query.wait_for_thread()


async def test_large_results_arrive_in_order_in_full_chunks():

    def numbered(query):
        for number in range(100_000):
            query.write(b"%d," % number)

    query = RunningQuery(numbered)
    await query.answer.wait_for_first_bytes()
    assert query.answer.body_if_complete is None
    chunks = await query.read_all()
    assert b"".join(chunks) == b"".join(b"%d," % number for number in range(100_000))
    assert all(CHUNK_BYTES <= len(chunk) < CHUNK_BYTES + 100 for chunk in chunks[:-1])
    await query.wait_for_thread()


async def test_slow_client_blocks_the_reader_thread_at_the_buffer_limit():
    query = RunningQuery(write_100_chunks)
    await query.answer.wait_for_first_bytes()
    await until(lambda: query.written > MAX_BUFFERED_CHUNKS * CHUNK_BYTES)
    await asyncio.to_thread(query.thread.join, 0.05)  # an unbounded writer would run on
    assert query.written <= (MAX_BUFFERED_CHUNKS + 1) * CHUNK_BYTES
    assert sum(map(len, await query.read_all())) == 400 * len(QUARTER_CHUNK)
    await query.wait_for_thread()


@pytest.mark.parametrize("taken", [0, 3])
async def test_closing_the_stream_frees_a_blocked_or_writing_thread(taken):
    query = RunningQuery(write_forever)
    await query.answer.wait_for_first_bytes()
    chunks = query.answer.chunks()
    for _ in range(taken):
        await anext(chunks)
    if not taken:
        await until(lambda: query.written > MAX_BUFFERED_CHUNKS * CHUNK_BYTES)
    query.answer.close()
    await query.wait_for_thread()
    await chunks.aclose()


async def test_stream_closed_before_it_starts_is_never_evaluated():
    answer, calls = QueryResultStream(60.0), []
    answer.close()
    await asyncio.to_thread(answer.run_evaluation, lambda: calls.append(1))
    with pytest.raises(DeadlineExceeded, match="canceled"):
        await answer.wait_for_first_bytes()
    assert calls == []


async def test_canceling_the_wait_for_first_bytes_cancels_the_query():
    cancelled = threading.Event()
    query = RunningQuery(lambda query: (cancelled.wait(30), write_forever(query)))
    waiting = asyncio.create_task(query.answer.wait_for_first_bytes())
    await asyncio.sleep(0)
    waiting.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await waiting
    cancelled.set()
    await query.wait_for_thread()


async def test_query_ends_at_its_time_limit_although_the_client_keeps_up(advance):
    query = RunningQuery(write_forever, limit_s=600)
    chunks = query.answer.chunks()
    await anext(chunks)
    advance(500)
    for _ in range(2 * MAX_BUFFERED_CHUNKS):
        await anext(chunks)
    advance(101)
    with pytest.raises(DeadlineExceeded, match=r"600 s.*limits\.query_s"):
        async for _ in chunks:
            pass
    await query.wait_for_thread()


@pytest.mark.slow
async def test_client_that_never_reads_holds_the_thread_only_until_the_time_limit(advance):
    query = RunningQuery(write_forever)
    await until(lambda: query.written > MAX_BUFFERED_CHUNKS * CHUNK_BYTES)
    advance(61)
    await query.wait_for_thread()
    with pytest.raises(DeadlineExceeded):
        await query.read_all()


async def test_time_limit_excludes_the_wait_for_a_thread(advance):
    answer = QueryResultStream(60.0)
    advance(61)
    await asyncio.to_thread(answer.run_evaluation, lambda: answer.sink.write(b"x"))
    await answer.wait_for_first_bytes()
    assert answer.body_if_complete == b"x"


@pytest.mark.parametrize("work", [write_100_chunks, lambda reading: reading.write(b"x" * CHUNK_BYTES)])
async def test_large_results_are_compressed_as_one_gzip_stream(work):
    query = RunningQuery(work, compress=True)
    await query.answer.wait_for_first_bytes()
    assert query.answer.is_compressed
    assert query.answer.body_if_complete is None
    chunks = await query.read_all()
    unpacked = zlib.decompressobj(wbits=31)
    data = b"".join(map(unpacked.decompress, chunks))
    assert len(data) == query.written
    assert unpacked.eof
    assert sum(map(len, chunks)) < len(data) / 10
    await query.wait_for_thread()


@pytest.mark.parametrize("error", [RequestError("no such thing"), ValueError("secret"), MemoryError()])
async def test_error_before_the_first_bytes_is_raised_without_internal_details(error):

    def fail(query):
        query.write(b"x")
        raise error

    query = RunningQuery(fail)
    with pytest.raises(BrokerError) as caught:
        await query.answer.wait_for_first_bytes()
    if isinstance(error, RequestError):
        assert caught.value is error
    else:
        assert isinstance(caught.value, EngineError)
        assert caught.value.description == f"internal error: {type(error).__name__}"
    assert query.answer.body_if_complete is None
    await query.wait_for_thread()


async def test_error_after_the_first_bytes_is_raised_after_the_sent_chunks():

    def fail(query):
        for _ in range(9):
            query.write()
        raise RequestError("half-way")

    query, chunk_sizes = RunningQuery(fail), []

    async def take():
        async for chunk in query.answer.chunks():
            chunk_sizes.append(len(chunk))  # noqa: PERF401 - the chunks before the error must be recorded

    with pytest.raises(RequestError, match="half-way"):
        await take()
    assert chunk_sizes == [CHUNK_BYTES] * 2
    assert query.answer.body_if_complete is None
    await query.wait_for_thread()


async def test_waiting_for_a_stream_to_finish_discards_its_chunks_and_raises_late_errors():
    await RunningQuery(write_100_chunks).answer.wait_finished()

    def fail(query):
        write_100_chunks(query)
        raise RequestError("late")

    with pytest.raises(RequestError, match="late"):
        await RunningQuery(fail).answer.wait_finished()


async def test_flush_does_not_send_a_partial_chunk():
    query = RunningQuery(lambda query: (query.write(b"x"), query.answer.sink.flush(), query.write(b"y")))
    await query.answer.wait_for_first_bytes()
    assert query.answer.body_if_complete == b"xy"


def test_reader_thread_that_outlives_the_event_loop_exits_cleanly():
    loop_closed = threading.Event()

    async def start():
        return RunningQuery(lambda query: (loop_closed.wait(30), query.write(b"x" * CHUNK_BYTES)))

    query = asyncio.run(start())
    loop_closed.set()
    query.thread.join(30)
    assert not query.thread.is_alive()
    assert query.written == CHUNK_BYTES
    call_on_loop(query.answer._loop, pytest.fail)


async def test_canceled_query_logs_nothing(caplog):
    query = RunningQuery(write_forever)
    await query.answer.wait_for_first_bytes()
    query.answer.close()
    await query.wait_for_thread()
    assert not issubclass(QueryCanceled, BrokerError)
    assert not caplog.records
