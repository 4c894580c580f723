"""The tick timer fires at the core's deadlines, and notices when the system clock is set."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.broker.engine.tick_timer import ClockTickTimer
from triplewire.broker.model import ClockTick

SECOND = 10**9


class FakeLoop:
    """An event loop whose time the test controls."""

    def __init__(self):
        self.now = 1000 * SECOND
        self.timers = []

    def time(self):
        return self.now / SECOND

    def call_later(self, seconds, callback):
        self.timers.append([self.now + int(seconds * SECOND), callback])
        return self

    def cancel(self):
        self.timers.clear()


@pytest.fixture
async def fake_timer():
    """Return a tick timer on a fake loop.

    `wanted` is the core's next deadline, and `after` returns the ticks of an interval.
    """

    class Woken:
        wanted = None
        offset = 0  # of the clock

        def __init__(self):
            self.loop, self.rung = FakeLoop(), []
            self.alarm = ClockTickTimer(self.loop, lambda: self.wanted, self.ring, lambda: self.loop.now + self.offset)

        def ring(self, tick):
            self.rung.append(tick)
            self.wanted = None
            done = asyncio.get_running_loop().create_future()
            done.set_result(None)
            return done

        async def after(self, seconds):
            until = self.loop.now + int(seconds * SECOND)
            await asyncio.sleep(0)
            while self.loop.timers and self.loop.timers[0][0] <= until:
                at, callback = self.loop.timers.pop(0)
                self.loop.now = max(at, self.loop.now)
                callback()
                await asyncio.sleep(0)
            self.loop.now = until
            ticks, self.rung = self.rung, []
            return ticks

    return Woken()


async def test_timer_ticks_once_at_the_earliest_deadline(fake_timer):
    fake_timer.wanted = fake_timer.loop.now + 5 * SECOND
    fake_timer.alarm.reschedule()
    assert await fake_timer.after(1.5) == []
    fake_timer.wanted = fake_timer.loop.now + SECOND
    fake_timer.alarm.reschedule()
    assert await fake_timer.after(0.9) == []
    assert await fake_timer.after(0.2) == [ClockTick()]
    assert await fake_timer.after(5) == []


async def test_clock_set_forward_causes_a_tick_within_a_second(fake_timer):
    fake_timer.wanted = fake_timer.loop.now + 3600 * SECOND
    fake_timer.alarm.reschedule()
    assert await fake_timer.after(10) == []
    fake_timer.offset = 3600 * SECOND
    assert await fake_timer.after(1) == [ClockTick()]


async def test_clock_set_back_causes_a_tick_even_without_a_deadline(fake_timer):
    """Deadlines that had passed are in the future again."""
    fake_timer.wanted = fake_timer.loop.now
    fake_timer.alarm.reschedule()
    assert await fake_timer.after(10) == [ClockTick()]
    fake_timer.offset = -3 * SECOND
    assert await fake_timer.after(10) == []
    fake_timer.offset = -3600 * SECOND
    assert await fake_timer.after(2) == [ClockTick(True)]
    assert await fake_timer.after(10) == []


async def test_stopped_timer_queues_no_further_ticks(fake_timer):
    fake_timer.wanted = fake_timer.loop.now
    fake_timer.alarm.reschedule()
    fake_timer.alarm.stop()
    fake_timer.wanted = fake_timer.loop.now
    await asyncio.sleep(0)
    assert await fake_timer.after(10) == [ClockTick()]
    assert not fake_timer.loop.timers
