"""Flushing an idle send queue writes its messages without waiting for its task."""

from __future__ import annotations

import asyncio

import pytest
from support.loop_control import run_ready_tasks
from support.outboxes import delta_of, notification, step

from triplewire.broker.config import LimitsConfig
from triplewire.gates.subscribers.send_queue import (
    MAX_ROWS_ENCODED_ON_EVENT_LOOP,
    BoundedSendQueue,
    SlowSubscriber,
)


class RecordingWriter:
    """A writer with a running send queue. `written` lists the sequence numbers in each write."""

    def __init__(self):
        self.outbox = BoundedSendQueue(LimitsConfig())
        self.written = []
        self.is_writable = True
        self.running = asyncio.create_task(self.outbox.run_send_loop(self.send, self))

    def write(self, batch):
        self.written.append([message.sequence for message, _ in batch])

    def send(self, batch):
        return self.write(batch)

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
