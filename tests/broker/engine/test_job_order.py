"""Writes overtake a crowd of subscribers, and everything else is first in, first out."""

from __future__ import annotations

from triplewire.broker.engine.job_order import MAX_DELAY_BY_SUBSCRIBERS_S, JobLanes


def run_jobs(names, *, writes_repeat=0):
    """Return the order of jobs. Digits are writes. Letters are subscribes, of which three use up the delay."""
    order = []
    lanes = JobLanes(lambda: sum(map(str.isalpha, order)) * MAX_DELAY_BY_SUBSCRIBERS_S * 0.4)
    for name in names:
        lanes.add(name, is_from_subscriber=name.isalpha())
    while lanes:
        order.append(name := lanes.pop())
        if name.isdigit() and order.count(name) <= writes_repeat:
            lanes.add(name, is_from_subscriber=False)
    return "".join(order)


def test_a_few_jobs_keep_their_order():
    assert run_jobs("1a2b3cdef") == "1a2b3cdef"


def test_writes_overtake_a_crowd_in_their_own_order():
    assert run_jobs("abcdefg12h3") == "abc123defgh"
    assert run_jobs("ab1cd2ef3gh4") == "ab1c234defgh"


def test_busy_publishers_do_not_starve_subscribers():
    assert run_jobs("abcdefg12", writes_repeat=3) == "abc12def12g1212"
