"""The setting `repeat_s`, with which a webhook gets the present rows again."""

from __future__ import annotations

import threading

import pytest
from support.waiting import until

from triplewire.broker.model import Update

REPLACE_ROW = Update("DELETE DATA { <urn:a> <urn:v> 1 } ; INSERT DATA { <urn:a> <urn:v> 2 }")


@pytest.fixture
async def output(engine, connector, receiver):
    await engine.scheduler.submit(Update("INSERT DATA { <urn:a> <urn:v> 1 }"))
    settings = {"query": "SELECT ?v { ?s <urn:v> ?v }", "body": "+$v", "body_removed": "-$v"}
    return lambda **more: connector("outputs", url=receiver.url, content_type="text/plain", **settings, **more)


def list_bodies(receiver):
    return [request.body.decode() for request in receiver.came]


async def test_only_present_rows_are_repeated_and_each_time_with_a_new_id(engine, receiver, output):
    async with output(repeat_s=0.01):
        await until(lambda: len(receiver.came) >= 3)
        await engine.scheduler.submit(REPLACE_ROW)
        await until(lambda: list_bodies(receiver).count("+2") >= 3)
    bodies = list_bodies(receiver)
    assert set(bodies[bodies.index("-1") + 1 :]) == {"+2"}
    assert len({request.id for request in receiver.came}) == len(bodies)


async def test_repeats_do_not_pile_up_while_the_receiver_fails(receiver, output):
    receiver.answer = lambda number: 503 if number else 200
    async with output(repeat_s=0.001) as health:
        await until(lambda: receiver.tries >= 3)
        assert health()["waiting"] == 1


@pytest.mark.slow
async def test_outdated_rows_are_not_repeated_while_changes_are_coalesced(engine, receiver, output):
    receiver.answer = lambda _: 503
    async with output(repeat_s=0.001, waiting_bytes=1):
        await until(lambda: receiver.tries and not engine.scheduler.subscriber_count)
        await engine.scheduler.submit(REPLACE_ROW)
        receiver.answer = lambda _: 200
        await until(lambda: len(receiver.came) >= 4)
    assert list_bodies(receiver)[:4] == ["+1", "-1", "+2", "+2"]


@pytest.mark.slow
async def test_change_overtakes_the_reminders_and_ends_those_of_its_rows(engine, receiver, output):
    row_count = 600
    is_released = threading.Event()
    receiver.answer = lambda number: 200 if number < row_count or is_released.wait(30) else 503
    values = ", ".join(map(str, range(row_count)))
    await engine.scheduler.submit(Update(f"INSERT DATA {{ <urn:a> <urn:v> {values} }}"))
    async with output(repeat_s=0.01) as health:
        await until(lambda: receiver.tries > row_count)  # the receiver is slow to accept the first reminder
        await engine.scheduler.submit(
            Update("DELETE DATA { <urn:a> <urn:v> 1 } ; INSERT DATA { <urn:a> <urn:v> 1000 }")
        )
        await until(lambda: health()["waiting"] >= 3)
        is_released.set()
        await until(lambda: list_bodies(receiver).count("+10") == 2)
    assert list_bodies(receiver)[row_count : row_count + 4] == ["+0", "-1", "+1000", "+10"]
