"""Monitoring the pages that reader processes copy from the broker, which a limit on the address space can't see."""

from __future__ import annotations

import threading
import time

import pytest
from support.readers import quad
from support.waiting import wait_until

from triplewire.broker.errors import Overloaded
from triplewire.broker.readers.memory import ReaderProcessMemoryMonitor, measure_private_bytes

QUAD_COUNT = 150_000
COUNT_QUERY = "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }"


def make_many_quads():
    return [quad(f"s{number // 10}", f"{number}") for number in range(QUAD_COUNT)]


@pytest.mark.slow
def test_lone_query_over_the_memory_limit_succeeds_and_its_process_is_stopped_afterward(memory):
    world = memory(make_many_quads(), count=4, memory_bytes=8 << 20)
    assert world.values(COUNT_QUERY) == [str(QUAD_COUNT)]
    (pid,) = world.processes()
    assert measure_private_bytes(pid) > 8 << 20
    world.pool.run_maintenance(time.monotonic())
    wait_until(lambda: not measure_private_bytes(pid))
    assert world.values(COUNT_QUERY) == [str(QUAD_COUNT)]


@pytest.mark.slow
def test_some_concurrent_queries_over_the_memory_limit_are_rejected_as_overloaded(memory):
    world = memory(make_many_quads(), count=4, memory_bytes=8 << 20)
    results, rejections, done = [], [], threading.Barrier(4)

    def ask():
        for _ in range(3):
            try:
                results.append(world.values(COUNT_QUERY))
            except Overloaded as error:
                rejections.append(error.description)
        done.wait(60)  # a process dies with the thread that started it, and another thread may be using it

    threads = [threading.Thread(target=ask) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert results
    assert all(result == [str(QUAD_COUNT)] for result in results)
    assert rejections
    assert all("limits.query_bytes" in reason for reason in rejections)
    assert len(results) + len(rejections) == 12


def test_no_memory_check_is_added_without_a_limit():

    def check():
        raise AssertionError

    assert ReaderProcessMemoryMonitor(0, 4).wrap_with_memory_check(1, check) is check
