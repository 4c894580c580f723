"""An outbox that has nothing else to do sends when it is flushed, without its task."""

from __future__ import annotations

import asyncio

import pytest
from support.loop_control import run_ready_tasks
from support.outboxes import delta_of, notification, step

from triplewire.broker.config import LimitsConfig
from triplewire.gates.subscribers.outbox import ROWS_ENCODED_HERE, Outbox, SlowSubscriber


class Connection:
    """`written` has the sequence numbers of each write."""

    def __init__(self):
        self.outbox = Outbox(LimitsConfig())
        self.written = []
        self.is_writable = True
        self.running = asyncio.create_task(self.outbox.run(self.send, self))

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
        assert self.outbox._bytes == 0
        return self.written


@pytest.fixture
async def one():
    found = Connection()
    await asyncio.sleep(0)
    yield found
    found.running.cancel()


async def test_the_first_of_a_turn_leaves_at_once_and_the_rest_together(one):
    assert one.flushed(step(1), step(2), step(3)) == [[1]]
    await run_ready_tasks()
    assert one.flushed(step(4)) == [[1], [2, 3], [4]]
    assert await one.all_written() == [[1], [2, 3], [4]]


async def test_nothing_is_added_to_a_full_buffer(one):
    one.is_writable = False
    assert one.flushed(step(1)) == []
    assert await one.all_written() == [[1]]


async def test_what_takes_long_to_encode_is_left_to_the_task(one):
    """And is not overtaken, also while it is being encoded."""
    assert one.flushed(notification(1, delta_of(20 * ROWS_ENCODED_HERE)), step(2)) == []
    await asyncio.sleep(0)
    assert one.flushed(step(3)) == []
    assert [sequence for batch in await one.all_written() for sequence in batch] == [1, 2, 3]


async def test_nothing_overtakes_what_is_being_sent():
    one, gate = Connection(), asyncio.Event()

    async def slowly(batch):
        await gate.wait()
        one.write(batch)

    one.running.cancel()
    one.running = asyncio.create_task(one.outbox.run(slowly, one))
    one.outbox.put(step(1))
    await run_ready_tasks()
    assert one.flushed(step(2)) == []
    gate.set()
    assert await one.all_written() == [[1], [2]]


async def test_a_token_that_has_run_out_is_noticed_first(one):
    noticed = []

    def expire():
        noticed.append(list(one.written))
        one.outbox.until = float("inf")

    one.outbox.until, one.outbox.expire = 0, expire
    one.flushed(step(1))
    assert noticed == [[]]


async def test_a_write_that_fails_ends_the_connection(one):
    """Its subscriber would else miss one change, and hear the next."""
    one.write = lambda _: 1 / 0
    with pytest.raises(ZeroDivisionError):
        one.flushed(step(1))
    with pytest.raises(SlowSubscriber):
        await one.running
