"""Tests of retrying updates in the example applications."""

from __future__ import annotations

import asyncio

import pytest
from support.waiting import until

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.conf.retries import retry_update


class FlakyUpdate:
    """Update that raises the given errors in turn and then succeeds."""

    def __init__(self, *errors: Exception) -> None:
        self.errors = list(errors)
        self.made = 0

    async def __call__(self) -> None:
        if self.errors:
            raise self.errors.pop(0)
        self.made += 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "error",
    [
        ConnectionLost("away"),
        BrokerRefused("busy", 429, ""),
        BrokerRefused("x", 500, ""),
        BrokerRefused("x", 503, ""),
    ],
    ids=str,
)
async def test_update_is_retried_after_temporary_errors(quick, error):
    updates = FlakyUpdate(error, error, error)
    await retry_update(updates, quick)
    assert updates.made == 1


@pytest.mark.parametrize("error", [BrokerRefused("syntax", 400, ""), BrokerMisbehaved("what?")], ids=str)
async def test_permanent_update_error_is_raised_without_retry(quick, error):
    updates = FlakyUpdate(error)
    with pytest.raises(type(error)):
        await retry_update(updates, quick)
    assert updates.made == 0


async def test_retrying_a_failing_update_ends_when_the_stop_event_is_set(quick):
    stopping = asyncio.Event()
    updates = FlakyUpdate(*[ConnectionLost("away")] * 1000)
    task = asyncio.create_task(retry_update(updates, quick, stopping))
    await until(lambda: len(updates.errors) <= 998)
    stopping.set()
    await asyncio.wait_for(task, 30)
    assert updates.made == 0


async def test_stop_event_ends_an_attempt_that_waits_for_the_broker_and_prevents_further_ones(quick):
    stopping, attempts = asyncio.Event(), []

    async def wait_forever():
        attempts.append(stopping.set())
        await asyncio.Event().wait()

    for _ in range(2):
        await asyncio.wait_for(retry_update(wait_forever, quick, stopping), 30)
    assert len(attempts) == 1
