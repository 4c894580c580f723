"""What reader processes really use: copies of the broker's memory, which no limit on the address space sees."""

from __future__ import annotations

import threading
import time

import pytest
from support.faults import until
from support.readers import quad

from triplewire.broker.errors import Overloaded
from triplewire.broker.readers.memory import Usage, private_bytes

COUNT = 150_000
ALL = "SELECT (COUNT(*) AS ?n) { ?s ?p ?o }"


def many():
    return [quad(f"s{number // 10}", f"{number}") for number in range(COUNT)]


@pytest.mark.slow
def test_one_that_reads_everything_is_answered_and_not_kept(memory):
    """Whatever it copies; its memory is given back with the answer."""
    world = memory(many(), count=4, memory_bytes=8 << 20)
    assert world.values(ALL) == [str(COUNT)]
    (pid,) = world.processes()
    assert private_bytes(pid) > 8 << 20
    world.pool.tend(time.monotonic())
    until(lambda: not private_bytes(pid))
    assert world.values(ALL) == [str(COUNT)]


@pytest.mark.slow
def test_several_make_room_for_each_other(memory):
    """As far as there is room all are answered; the others are told to come back."""
    world = memory(many(), count=4, memory_bytes=8 << 20)
    answers, refused, done = [], [], threading.Barrier(4)

    def ask():
        for _ in range(3):
            try:
                answers.append(world.values(ALL))
            except Overloaded as error:
                refused.append(error.description)
        done.wait(60)  # a process ends with the thread that made it, and another thread may be using it

    threads = [threading.Thread(target=ask) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert answers
    assert all(answer == [str(COUNT)] for answer in answers)
    assert refused
    assert all("limits.query_bytes" in reason for reason in refused)
    assert len(answers) + len(refused) == 12


def test_without_a_limit_nobody_looks():
    """And what is to be checked is what it was."""

    def check():
        raise AssertionError

    assert Usage(0, 4).watched(1, check) is check
