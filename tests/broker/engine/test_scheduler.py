"""The scheduler with a real core and store: order, limits, timeouts and delivery."""

from __future__ import annotations

import asyncio

import pytest
from support.cores import insert, values
from support.scheduling import Inbox, let_tasks_start
from support.stores import EX
from support.waiting import until

from triplewire.broker.config import LimitsConfig, load
from triplewire.broker.errors import (
    DeadlineExceeded,
    EngineError,
    RequestError,
    TooManyRequests,
    UnknownSubscription,
)
from triplewire.broker.model import (
    GraphStoreOperation,
    GraphStoreWrite,
    UnsubscribeRequest,
    Update,
    UpdateResult,
)
from triplewire.broker.server.stores import open_store


async def test_requests_are_executed_and_delivered_in_arrival_order(running):
    engine = running()
    send_queue, _ = await engine.subscribed()
    requests = [insert(number) for number in range(200)]
    assert await asyncio.gather(*map(engine.scheduler.submit, requests)) == [UpdateResult(notification_count=1)] * 200
    assert engine.order[1:] == requests
    assert [message.sequence for message in send_queue.messages] == list(range(201))
    assert [values(message.delta.added) for message in send_queue.messages[1:]] == [[number] for number in range(200)]
    assert engine.scheduler.statistics.update_count == 200
    assert engine.scheduler.statistics.notification_count == 201


async def test_notifications_are_queued_before_the_response(running):
    engine = running()
    send_queue, _ = await engine.subscribed()
    assert await engine.scheduler.submit(insert(1)) == UpdateResult(notification_count=1)
    assert len(send_queue.messages) == 2


@pytest.mark.parametrize(("subscribers", "flushed"), [(1, 2), (8, 2), (9, 0)])
async def test_up_to_eight_notifications_are_flushed_before_the_response(running, subscribers, flushed):
    engine = running()
    send_queues = [(await engine.subscribed())[0] for _ in range(subscribers)]
    await engine.scheduler.submit(insert(1))
    assert {(len(send_queue.messages), send_queue.flushed) for send_queue in send_queues} == {(2, flushed)}


async def test_failed_flush_does_not_affect_other_subscribers(running):
    engine = running()
    (broken, _), (other, _) = await engine.subscribed(), await engine.subscribed()
    broken.flush = lambda: 1 / 0
    assert await engine.scheduler.submit(insert(1)) == UpdateResult(notification_count=2)
    assert other.flushed == 2


async def test_event_loop_keeps_queueing_updates_while_the_update_thread_is_stalled(running):
    engine = running()
    engine.gate.clear()
    requests = [insert(number) for number in range(10)]
    waiting = [engine.scheduler.enqueue_update(request) for request in requests]
    await until(lambda: engine.scheduler.current_request_seconds() > 0)
    assert not any(future.done() for future in waiting)
    assert engine.scheduler.write_queue_stalled_seconds() > 0
    engine.gate.set()
    assert await asyncio.gather(*waiting) == [UpdateResult()] * 10
    assert engine.order == requests


async def test_update_response_waits_until_the_journal_is_on_disk_if_fsync_is_always(running, tmp_path):
    store = open_store(load(overrides=[f"store.data={tmp_path}", "journal.fsync=always"]))
    engine = running(store=store)
    await engine.scheduler.enqueue_update(insert(1))
    assert store.dataset.persistent_storage.journal.statistics().unsynced_bytes == 0
    await engine.scheduler.close()
    store.close()


async def test_request_beyond_queue_size_is_refused_immediately(running):
    engine = running(queue_size=3)
    engine.gate.clear()
    waiting = [engine.submit(insert(number)) for number in range(3)]
    await let_tasks_start()
    assert engine.scheduler.pending_request_count == 3
    await until(lambda: engine.scheduler.current_request_seconds() > 0)
    with pytest.raises(TooManyRequests, match=r"3 \(scheduler.queue_size\)"):
        await engine.scheduler.submit(insert(9))
    engine.gate.set()
    await asyncio.gather(*waiting)
    await engine.scheduler.submit(insert(4))
    assert len(await engine.whole("SELECT ?o { ?s :p ?o }")) == 4
    assert (
        engine.scheduler.pending_request_count,
        engine.scheduler.current_request_seconds(),
        engine.scheduler.statistics.refused_request_count,
    ) == (
        0,
        0.0,
        1,
    )


async def test_request_is_refused_when_its_time_is_up_and_is_never_executed(running, advance):
    engine = running(timeout_s=100)
    engine.gate.clear()
    first, second = engine.submit(insert(1)), engine.submit(insert(2))
    await until(lambda: insert(1) in engine.order and engine.scheduler.pending_request_count == 2)
    advance(60)
    third, fourth = engine.submit(insert(3)), asyncio.ensure_future(engine.scheduler.submit(insert(4), bulk=True))
    await until(lambda: engine.scheduler.pending_request_count == 4)
    advance(41)
    with pytest.raises(DeadlineExceeded, match=r"100 s \(scheduler.timeout_s\)"):
        await second
    assert not third.done()
    advance(60)
    for refused in (third, fourth):
        with pytest.raises(DeadlineExceeded):
            await refused
    last = engine.submit(insert(5))
    engine.gate.set()
    assert await first == await last == UpdateResult()
    assert len(await engine.whole("SELECT ?o { ?s :p ?o }")) == 2
    await until(lambda: engine.scheduler.statistics.failed_request_count == 3)


async def test_disconnect_ends_subscriptions_even_if_the_queue_is_full_and_its_timeout_passes(running, advance):
    """A subscription must not outlive its connection."""
    engine = running(timeout_s=100, queue_size=1)
    send_queue, subscriber = await engine.subscribed()
    engine.gate.clear()
    first = engine.submit(insert(1))
    await until(lambda: insert(1) in engine.order)
    engine.scheduler.remove_subscriber(subscriber)
    engine.scheduler.remove_subscriber(subscriber)
    advance(101)
    engine.gate.set()
    await first
    while engine.scheduler.pending_request_count:
        await let_tasks_start()
    assert await engine.scheduler.submit(insert(2)) == UpdateResult(notification_count=0)
    assert len(send_queue.messages) == 1, "a subscriber that has left gets no messages"
    assert engine.scheduler.subscriber_count == 0


async def test_canceled_sender_does_not_cancel_its_update(running):
    engine = running()
    send_queue, _ = await engine.subscribed()
    engine.gate.clear()
    tasks = [engine.submit(insert(number)) for number in range(3)]
    await let_tasks_start()
    for task in tasks[:2]:
        task.cancel()
    engine.gate.set()
    assert await tasks[2] == UpdateResult(notification_count=1)
    assert [values(message.delta.added) for message in send_queue.messages[1:]] == [[0], [1], [2]]
    for task in tasks[:2]:
        with pytest.raises(asyncio.CancelledError):
            await task


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (Update("nonsense"), RequestError),
        (UnsubscribeRequest("x", 1), UnknownSubscription),
        (GraphStoreWrite(GraphStoreOperation.DROP, f"{EX}x"), RequestError),
    ],
)
async def test_error_of_a_failed_request_is_raised_to_its_sender_and_later_requests_succeed(running, request_, error):
    engine = running()
    with pytest.raises(error):
        await engine.scheduler.submit(request_)
    assert await engine.scheduler.submit(insert(1)) == UpdateResult()


async def test_internal_error_is_logged_and_hidden_from_the_sender(running, caplog):
    engine = running()
    apply = engine.store.apply_update
    engine.store.apply_update = lambda *_: 1 / 0
    with pytest.raises(EngineError, match="internal error"):
        await engine.scheduler.submit(insert(1))
    assert "ZeroDivisionError" in caplog.text
    engine.store.apply_update = apply
    assert await engine.scheduler.submit(insert(1)) == UpdateResult()


async def test_failing_send_queue_affects_neither_other_subscribers_nor_the_sender(running, caplog):
    engine = running()
    (broken, _), (send_queue, _) = await engine.subscribed(), await engine.subscribed()
    broken.put = lambda _: 1 / 0
    assert await engine.scheduler.submit(insert(1)) == UpdateResult(notification_count=2)
    assert len(send_queue.messages) == 2
    assert "ZeroDivisionError" in caplog.text


class Panic(BaseException):
    """A stand-in for the BaseException that PyO3 raises after a panic."""


async def test_rust_panic_fails_one_update_and_later_updates_succeed(running, caplog):
    engine = running()
    apply = engine.store.apply_update

    def panic(*_):
        raise Panic

    engine.store.apply_update = panic
    with pytest.raises(EngineError):
        await engine.scheduler.submit(insert(1))
    assert "Panic" in caplog.text
    engine.store.apply_update = apply
    assert await engine.scheduler.submit(insert(1)) == UpdateResult()


async def test_removing_a_subscriber_after_the_scheduler_closed_queues_no_request(running):
    engine = running()
    subscriber = engine.scheduler.add_subscriber(Inbox())
    await engine.scheduler.close()
    engine.scheduler.remove_subscriber(subscriber)
    assert engine.scheduler.pending_request_count == 0
    assert engine.scheduler.subscriber_count == 0


async def test_subscribers_beyond_the_socket_limit_are_refused_and_ids_are_never_reused(running):
    engine = running(LimitsConfig(sockets=2))
    first, second = (engine.scheduler.add_subscriber(Inbox()) for _ in range(2))
    with pytest.raises(TooManyRequests, match=r"limits\.sockets"):
        engine.scheduler.add_subscriber(Inbox())
    engine.scheduler.remove_subscriber(first)
    assert engine.scheduler.add_subscriber(Inbox()) not in {first, second}


async def test_held_writes_follow_later_subscribes_and_calls_in_their_own_order(running):
    engine = running()
    with engine.scheduler.hold_writes(60):
        writes = [asyncio.create_task(engine.scheduler.submit(insert(number))) for number in range(3)]
        await let_tasks_start()
        send_queue, _ = await engine.subscribed()
        await engine.scheduler.call_on_core()
        assert not any(write.done() for write in writes)
    await asyncio.gather(*writes)
    assert [values(message.delta.added) for message in send_queue.messages] == [[], [0], [1], [2]]


async def test_hold_of_writes_ends_after_its_time(running):
    engine = running()
    with engine.scheduler.hold_writes(0.01):
        assert await engine.scheduler.submit(insert(1)) == UpdateResult()
