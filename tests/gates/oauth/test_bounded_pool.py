"""The thread pool with a bounded queue."""

from __future__ import annotations

import asyncio
import gc
import threading
import time

import pytest
from support.loop_control import run_ready_tasks
from support.waiting import until

from triplewire.broker.errors import TooManyRequests
from triplewire.gates.oauth.server import BoundedThreadPool


@pytest.fixture
def pool():
    bounded_pool = BoundedThreadPool("test", 2, 3)
    yield bounded_pool
    bounded_pool.close()


@pytest.fixture
def unblock(pool):
    """An event on which calls can block. It is set when the test ends."""
    event = threading.Event()
    yield event
    event.set()


async def test_concurrency_is_limited_to_the_number_of_threads(pool):
    working, peak, lock = 0, 0, threading.Lock()
    first_two = threading.Barrier(2)

    def work(number, *, factor):
        nonlocal working, peak
        with lock:
            working += 1
            peak = max(peak, working)
        if number < 2:
            first_two.wait(30)
        time.sleep(0.02)  # give a surplus thread time to start
        with lock:
            working -= 1
        return number * factor

    results = await asyncio.gather(*(pool.run(work, number, factor=2) for number in range(5)))
    assert results == [0, 2, 4, 6, 8]
    assert peak == 2


async def test_call_is_rejected_while_the_queue_is_full(pool, unblock):
    tasks = [asyncio.create_task(pool.run(unblock.wait)) for _ in range(5)]
    await asyncio.sleep(0)
    with pytest.raises(TooManyRequests):
        await asyncio.wait_for(pool.run(int), 30)
    unblock.set()
    assert await asyncio.gather(*tasks) == [True] * 5
    assert await pool.run(int) == 0


async def test_call_that_raises_frees_its_place_in_the_thread_pool(pool):
    for _ in range(10):
        with pytest.raises(ZeroDivisionError):
            await pool.run(lambda: 1 / 0)
    assert await pool.run(int) == 0


async def test_cancelled_call_frees_its_place_in_the_pool_only_when_its_thread_is_done(pool, unblock):
    """Otherwise cancelled calls would pile up in the executor's unbounded queue."""
    started = []
    tasks = [asyncio.create_task(pool.run(lambda: started.append(True) or unblock.wait())) for _ in range(5)]
    await until(lambda: len(started) == 2)
    for task in tasks:
        task.cancel()
    done = await asyncio.gather(*tasks, return_exceptions=True)
    assert all(isinstance(error, asyncio.CancelledError) for error in done)
    later = [asyncio.create_task(pool.run(int)) for _ in range(3)]
    await run_ready_tasks()
    with pytest.raises(TooManyRequests):
        await asyncio.wait_for(pool.run(int), 30)
    unblock.set()
    assert await asyncio.gather(*later) == [0] * 3
    await until(lambda: pool._remaining_capacity == 5)
    assert await asyncio.gather(*(pool.run(int) for _ in range(5))) == [0] * 5


async def test_failure_of_a_cancelled_call_is_not_reported_to_the_event_loop(pool, unblock):
    reported = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(context))

    started = threading.Event()

    def fail():
        started.set()
        unblock.wait()
        raise ValueError

    task = asyncio.create_task(pool.run(fail))
    await until(started.is_set)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    unblock.set()
    assert await pool.run(int) == 0
    await asyncio.sleep(0)
    gc.collect()
    assert reported == []


async def test_reserved_thread_runs_several_calls_in_order(pool):
    done = []
    async with pool.reserve_thread() as slot:
        await slot.run(done.append, 1)
        await slot.run(done.append, 2)
    assert done == [1, 2]
