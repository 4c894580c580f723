"""Downloads may exceed the time limit of a query while they make progress."""

from __future__ import annotations

import threading
from dataclasses import replace

import pytest
from support.scheduling import MANY, choose_first_format

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.result_stream import CHUNK_BYTES
from triplewire.broker.errors import DeadlineExceeded

DOWNLOAD = replace(MANY, is_download=True)
LIMIT_S = 1000


async def read_slowly(streams, advance):
    """Read some streams in turn, while several time limits pass. Return whether each has reached its end."""
    readers = [stream.chunks() for stream in streams]
    outcomes = [None] * len(streams)
    while None in outcomes:
        advance(LIMIT_S / 20)
        for number, reader in enumerate(readers):
            try:
                if outcomes[number] is None and await anext(reader, None) is None:
                    outcomes[number] = True
            except DeadlineExceeded:
                outcomes[number] = False
    return outcomes


async def test_download_outlasts_the_limit_that_ends_a_query(running, advance):
    scheduler = running(limits=LimitsConfig(query_s=LIMIT_S)).scheduler
    streams = [await scheduler.query(query, choose_first_format) for query in (DOWNLOAD, MANY)]
    assert await read_slowly(streams, advance) == [True, False]


async def test_long_downloads_leave_a_reader_to_queries(running, advance):
    scheduler = running(limits=LimitsConfig(query_s=LIMIT_S), readers=2).scheduler
    for _ in range(2):  # the first round must free its slot
        streams = [await scheduler.query(DOWNLOAD, choose_first_format) for _ in range(2)]
        assert sorted(await read_slowly(streams, advance)) == [False, True]


async def test_download_without_progress_ends(running, advance):
    engine = running(limits=LimitsConfig(query_s=LIMIT_S))
    is_late = threading.Event()

    def stall(_query, _choose_format, sink):
        sink.write(bytes(CHUNK_BYTES))
        is_late.wait(30)
        sink.raise_if_canceled()

    engine.store.write_query_results = stall
    stream = await engine.scheduler.query(DOWNLOAD, choose_first_format)
    advance(LIMIT_S + 1)
    is_late.set()
    with pytest.raises(DeadlineExceeded):
        await stream.wait_finished()


async def test_download_exceeds_the_default_limit_on_results(running):
    engine = running()
    block = bytes(LimitsConfig().result_bytes // 1000)
    engine.store.write_query_results = lambda _query, _choose, sink: [sink.write(block) for _ in range(1001)]
    stream = await engine.scheduler.query(DOWNLOAD, choose_first_format)
    assert sum([len(chunk) async for chunk in stream.chunks()]) > LimitsConfig().result_bytes
