"""Queries run independently of updates and within their limits, and the scheduler shuts down in order."""

from __future__ import annotations

import asyncio
import contextlib
import gc
from collections import Counter

import pytest
from support.cores import insert
from support.scheduling import MANY, Inbox, choose_first_format, let_tasks_start
from support.stores import EX

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import (
    DeadlineExceeded,
    NotAcceptable,
    RequestTooLarge,
    ShuttingDown,
    TooManyRequests,
)
from triplewire.broker.model import Notification, Query, SubscribeRequest, UpdateResult
from triplewire.broker.wire.media import formats_for_query, negotiate_response_format

# --- queries ----------------------------------------------------------------------------------------------------


async def test_query_does_not_wait_for_a_stalled_update(running):
    engine = running()
    await engine.scheduler.submit(insert(1))
    engine.gate.clear()
    update = engine.submit(insert(2))
    await let_tasks_start()
    assert len(await engine.whole("SELECT ?o { ?s :p ?o }")) == 1
    assert not await engine.scheduler.check_graph_exists(f"{EX}g")
    assert not update.done()
    engine.gate.set()
    await update


@pytest.mark.slow
async def test_slow_client_occupies_only_its_own_reader_thread(running):
    engine = running(readers=2)
    stream = await engine.scheduler.query(MANY, choose_first_format)
    assert stream.body_if_complete is None
    assert engine.scheduler.pending_query_count == 1
    assert await engine.whole("SELECT ?o { ?s :p ?o }") == ()
    data = b"".join([chunk async for chunk in stream.chunks()])
    assert data.count(b'"a":{') == 100_000
    await let_tasks_start()
    assert engine.scheduler.pending_query_count == 0


async def test_queries_beyond_reader_queue_size_are_refused(running):
    engine = running(readers=1, reader_queue_size=1)
    stream = await engine.scheduler.query(MANY, choose_first_format)
    second = asyncio.create_task(engine.whole("ASK {}"))
    await let_tasks_start()
    for refused in (
        engine.scheduler.query(MANY, choose_first_format),
        engine.scheduler.check_graph_exists(f"{EX}g"),
    ):
        with pytest.raises(TooManyRequests, match=r"2 \(scheduler.reader_queue_size\)"):
            await refused
    stream.close()
    assert len(await asyncio.wait_for(second, 30)) == 1
    assert engine.scheduler.statistics.refused_request_count == 2


async def test_query_that_times_out_frees_its_reader_thread(running, advance):
    engine = running(LimitsConfig(query_s=100), readers=1)
    stream = await engine.scheduler.query(MANY, choose_first_format)
    advance(101)
    with pytest.raises(DeadlineExceeded, match=r"limits\.query_s"):
        async for _ in stream.chunks():
            pass
    assert len(await asyncio.wait_for(engine.whole("ASK {}"), 30)) == 1


async def test_unacceptable_format_is_refused_without_output_on_stderr(running, capfd):
    """Oxigraph complains on stderr if a result is dropped on another thread than the one that made it."""
    engine = running()
    for text in ("SELECT * { ?s ?p ?o }", "CONSTRUCT WHERE { ?s ?p ?o }", "ASK {}"):
        with pytest.raises(NotAcceptable):
            await engine.scheduler.query(
                Query(text), lambda form: negotiate_response_format("text/html", formats_for_query(form))
            )
    gc.collect()
    assert capfd.readouterr().err == ""


async def test_oversized_initial_results_are_refused_without_output_on_stderr(running, capfd):
    engine = running(LimitsConfig(result_rows=10))
    subscriber = engine.scheduler.add_subscriber(Inbox())
    with pytest.raises(RequestTooLarge):
        await engine.scheduler.submit(SubscribeRequest(MANY, subscriber))
    gc.collect()
    assert capfd.readouterr().err == ""


# --- shutdown ---------------------------------------------------------------------------------------------------


async def test_close_finishes_admitted_requests_and_refuses_new_ones(running):
    engine = running()
    send_queue, subscriber = await engine.subscribed()
    engine.gate.clear()
    waiting = [engine.submit(insert(number)) for number in range(3)]
    await let_tasks_start()
    closing = asyncio.create_task(engine.scheduler.close(30))
    await let_tasks_start()
    for refused in (
        engine.scheduler.submit(insert(9)),
        engine.scheduler.query(MANY, choose_first_format),
        engine.scheduler.check_graph_exists("urn:x"),
    ):
        with pytest.raises(ShuttingDown):
            await refused
    with pytest.raises(ShuttingDown):
        engine.scheduler.add_subscriber(Inbox())
    assert not send_queue.finished
    engine.gate.set()
    await closing
    assert [task.result() for task in waiting] == [UpdateResult(notification_count=1)] * 3
    assert Counter(map(type, send_queue.messages)) == {Notification: 4}
    assert send_queue.finished
    engine.scheduler.remove_subscriber(subscriber)


async def test_close_does_not_wait_for_a_stuck_reader_thread(running, caplog):
    engine = running()
    stream = await engine.scheduler.query(MANY, choose_first_format)
    await engine.scheduler.close(0.1)
    assert "0 requests and 1 queries" in caplog.text
    with contextlib.suppress(DeadlineExceeded):
        async for _ in stream.chunks():
            pass
    assert engine.scheduler.pending_query_count == 0


@pytest.mark.slow
async def test_scheduler_close_does_not_wait_for_a_stuck_update(running, caplog):
    engine = running()
    engine.gate.clear()
    task = engine.submit(insert(1))
    await let_tasks_start()
    await engine.scheduler.close(0.1)
    assert not task.done()
    assert "1 requests" in caplog.text
    engine.gate.set()
    assert await task == UpdateResult()
