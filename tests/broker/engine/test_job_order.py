"""Writes overtake a crowd of subscribers, and everything else is first in, first out."""

from __future__ import annotations

import asyncio

from support.scheduling import let_tasks_start

from triplewire.broker.engine import job_order
from triplewire.broker.engine.job_order import MAX_DELAY_BY_SUBSCRIBERS_S, JobLanes
from triplewire.broker.model import Query, SubscribeRequest, Update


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


async def test_update_overtakes_the_subscribe_of_a_client_but_not_that_of_an_output(running, monkeypatch):
    monkeypatch.setattr(job_order, "MAX_DELAY_BY_SUBSCRIBERS_S", 0)
    engine = running()
    engine.gate.clear()
    update = Update("INSERT DATA { [] <urn:p> 1 }")
    client, output = SubscribeRequest(Query("ASK {}"), 1), SubscribeRequest(Query("ASK {}"), 2, is_internal=True)
    results = list(map(engine.submit, [update, client, output, update]))
    await let_tasks_start()
    engine.gate.set()
    await asyncio.gather(*results)
    assert engine.order == [update, output, update, client]
