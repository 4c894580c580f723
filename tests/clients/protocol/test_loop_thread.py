"""Tests of `EventLoopThread`."""

from __future__ import annotations

import asyncio
import multiprocessing
import sys
import threading

import pytest

from triplewire.clients.protocol.loop_thread import EventLoopThread


def test_run_returns_results_and_raises_errors_from_one_background_thread():
    loop = EventLoopThread()
    threads = set()

    async def work(fails):
        threads.add(threading.current_thread())
        await asyncio.sleep(0)
        if fails:
            raise ValueError("so")
        return 7

    assert loop.run(work(fails=False)) == 7
    with pytest.raises(ValueError, match="so"):
        loop.run(work(fails=True))
    assert len(threads) == 1
    assert threading.current_thread() not in threads


def test_waiting_thread_does_not_block_other_threads():
    loop, gate, results = EventLoopThread(), threading.Event(), []

    async def first():
        await asyncio.to_thread(gate.wait, 5)
        return "first"

    async def second():
        return "second"

    waiting = threading.Thread(target=lambda: results.append(loop.run(first())))
    waiting.start()
    results.append(loop.run(second()))
    gate.set()
    waiting.join(30)
    assert results == ["second", "first"]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")  # forking is what this tests
def test_forked_child_starts_its_own_loop():
    """Web servers import an application and then fork their workers."""
    loop = EventLoopThread()
    loop.run(asyncio.sleep(0))
    child = multiprocessing.get_context("fork").Process(target=lambda: loop.run(asyncio.sleep(0)))
    child.start()
    child.join(30)
    alive = child.is_alive()
    child.kill()
    assert (alive, child.exitcode) == (False, 0)


def test_loop_continues_after_a_callback_exits():
    loop_thread = EventLoopThread()
    loop_thread.call_soon(sys.exit)
    assert loop_thread.submit(asyncio.sleep(0, "done")).result(30) == "done"
