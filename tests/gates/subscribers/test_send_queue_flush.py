"""An idle send queue writes its messages without its task: when it is flushed, or in the loop's next iteration."""

from __future__ import annotations

import asyncio
import random

import pytest
from support.examples import slow_after
from support.loop_control import run_ready_tasks
from support.outboxes import SPUID, delta_of, notification, step

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import Failure, Unsubscribed
from triplewire.gates.subscribers.encoding import MAX_ROWS_ENCODED_ON_EVENT_LOOP
from triplewire.gates.subscribers.send_queue import (
    BoundedSendQueue,
    ResumedOnAnotherConnection,
    SlowSubscriber,
)


class RecordingWriter:
    """A writer with a running send queue. `written` lists the sequence numbers in each write."""

    def __init__(self, **limits):
        self.outbox = BoundedSendQueue(LimitsConfig(**limits))
        self.task_send_count = 0
        self.drained = asyncio.Event()
        self.written = []
        self.is_writable = True
        self.running = asyncio.create_task(self.outbox.run_send_loop(self.send, self))

    def write(self, batch):
        self.written.append([message.sequence for message, _ in batch])

    def send(self, batch):
        self.task_send_count += 1
        return self.write(batch)

    async def drain(self):
        await self.drained.wait()
        self.is_writable = True

    def fill_buffer_with_next_write(self):
        def write(batch):
            del self.write
            self.write(batch)
            self.is_writable = False

        self.write = write

    def flushed(self, *messages):
        for message in messages:
            self.outbox.put(message)
            self.outbox.flush()
        return self.written

    async def all_written(self):
        self.outbox.finish()
        await self.running
        assert self.outbox._queued_bytes == 0
        return self.written


@pytest.fixture
async def connection():
    writer = RecordingWriter()
    await asyncio.sleep(0)
    yield writer
    writer.running.cancel()


async def test_first_flush_writes_immediately_and_later_messages_are_batched(connection):
    assert connection.flushed(step(1), step(2), step(3)) == [[1]]
    await run_ready_tasks()
    assert connection.flushed(step(4)) == [[1], [2, 3], [4]]
    assert await connection.all_written() == [[1], [2, 3], [4]]


async def test_flush_leaves_messages_queued_while_the_socket_buffer_is_full(connection):
    connection.is_writable = False
    assert connection.flushed(step(1)) == []
    assert await connection.all_written() == [[1]]


async def test_flush_leaves_a_large_notification_to_the_send_loop_and_keeps_message_order(connection):
    assert connection.flushed(notification(1, delta_of(20 * MAX_ROWS_ENCODED_ON_EVENT_LOOP)), step(2)) == []
    await asyncio.sleep(0)
    assert connection.flushed(step(3)) == []
    assert [sequence for batch in await connection.all_written() for sequence in batch] == [1, 2, 3]


async def test_flush_does_not_overtake_a_send_in_progress():
    connection, gate = RecordingWriter(), asyncio.Event()

    async def send_slowly(batch):
        await gate.wait()
        connection.write(batch)

    connection.running.cancel()
    connection.running = asyncio.create_task(connection.outbox.run_send_loop(send_slowly, connection))
    connection.outbox.put(step(1))
    await run_ready_tasks()
    assert connection.flushed(step(2)) == []
    gate.set()
    assert await connection.all_written() == [[1], [2]]


async def test_flush_checks_token_expiry_before_writing(connection):
    noticed = []

    def expire():
        noticed.append(list(connection.written))
        connection.outbox.token_expires_at = float("inf")

    connection.outbox.token_expires_at, connection.outbox.on_token_expiry = 0, expire
    connection.flushed(step(1))
    assert noticed == [[]]


async def test_failed_flush_closes_the_connection(connection):
    """Otherwise the subscriber would miss one change and receive the next."""
    connection.write = lambda _: 1 / 0
    with pytest.raises(ZeroDivisionError):
        connection.flushed(step(1))
    with pytest.raises(SlowSubscriber):
        await connection.running


async def test_messages_of_many_subscriptions_take_one_write_and_do_not_wake_the_task(connection):
    for number in range(100):
        connection.outbox.start_resumable(notification(0, spuid=str(number)))
    await run_ready_tasks()
    for sequence in (1, 2):
        for number in range(100):
            connection.outbox.put(step(sequence, str(number)))
        await run_ready_tasks()
    assert connection.written == [[0] * 100, [1] * 100, [2] * 100]
    assert connection.task_send_count == 1


async def test_failed_scheduled_write_closes_the_connection(connection):
    connection.write = lambda _: 1 / 0
    connection.outbox.put(step(1))
    with pytest.raises(SlowSubscriber):
        await connection.running


async def test_overflow_of_an_idle_queue_closes_the_connection():
    connection = RecordingWriter(send_queue_bytes=1000, send_queue_coalesced_bytes=1000)
    await run_ready_tasks()
    connection.outbox.put(step(1))
    connection.outbox.put(notification(2, delta_of(100)))
    with pytest.raises(SlowSubscriber):
        await connection.running


async def test_last_write_that_fills_the_buffer_is_subject_to_the_send_timeout():
    connection = RecordingWriter(send_s=0.01)
    await run_ready_tasks()
    connection.fill_buffer_with_next_write()
    connection.outbox.put(step(1))
    with pytest.raises(SlowSubscriber, match=r"limits\.send_s"):
        await connection.running


async def test_messages_wait_until_a_filled_buffer_has_drained(connection):
    connection.fill_buffer_with_next_write()
    for sequence in (1, 2, 3):
        connection.flushed(step(sequence))
        await run_ready_tasks()
    assert connection.written == [[1]]
    connection.drained.set()
    assert await connection.all_written() == [[1], [2, 3]]


@pytest.mark.parametrize("is_draining", [False, True])
async def test_losing_a_connection_with_a_filled_buffer_stops_the_task(connection, is_draining):
    connection.fill_buffer_with_next_write()
    connection.flushed(step(1))
    if is_draining:
        await run_ready_tasks()
    connection.outbox.mark_lost()
    with pytest.raises(ResumedOnAnotherConnection):
        await connection.running


@pytest.mark.parametrize("seed", slow_after(4, range(20)))
async def test_direct_writes_equal_the_batches_of_the_task(seed):
    """Bursts over the limit are coalesced, and status messages wake the task."""

    async def deliver(*, is_direct):
        rng, batches = random.Random(seed), []
        writer = RecordingWriter()
        writer.running.cancel()
        writer.write = batches.append
        queue = BoundedSendQueue(LimitsConfig(send_queue_messages=4, resume_messages=5))
        running = asyncio.create_task(queue.run_send_loop(batches.append, writer if is_direct else None))
        sequences = {SPUID: 0, "plain": 0}
        queue.start_resumable(notification(0))
        for _ in range(30):
            for spuid in rng.choices(list(sequences), k=rng.choice([1, 1, 2, 8])):
                sequences[spuid] += 1
                queue.put(step(sequences[spuid], spuid))
            if rng.random() < 0.1:
                queue.put_status_message(Failure("unsupported", 400, "no"))
            if rng.random() < 0.1:
                queue.put(Unsubscribed("other"))
            await run_ready_tasks()
        queue.finish()
        await running
        return batches, [queue.can_replay_from(SPUID, sequence) for sequence in range(sequences[SPUID] + 1)]

    assert await deliver(is_direct=True) == await deliver(is_direct=False)
