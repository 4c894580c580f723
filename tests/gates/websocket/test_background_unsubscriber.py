"""Unsubscribe requests that the gate makes on its own initiative."""

from __future__ import annotations

import asyncio

import pytest
from support.loop_control import run_ready_tasks

from triplewire.broker.errors import ShuttingDown, TooManyRequests, UnknownSubscription
from triplewire.broker.model import UnsubscribeRequest
from triplewire.gates.websocket import session
from triplewire.gates.websocket.session import BackgroundUnsubscriber


class ScriptedScheduler:
    """A scheduler that raises the given errors in order, and then succeeds."""

    def __init__(self, *errors):
        self.errors = list(errors)
        self.requests = []

    async def submit(self, request):
        await asyncio.sleep(0)
        self.requests.append(request)
        if self.errors:
            raise self.errors.pop(0)


@pytest.fixture(autouse=True)
def no_retry_delay(monkeypatch):
    monkeypatch.setattr(session, "_UNSUBSCRIBE_RETRY_DELAY_S", 0)


async def test_unsubscribe_is_retried_while_the_scheduler_is_overloaded():
    scheduler = ScriptedScheduler(TooManyRequests("full"), TooManyRequests("full"), UnknownSubscription("gone"))
    unsubscriber = BackgroundUnsubscriber(scheduler)
    unsubscriber.subscriber_id = 7
    unsubscriber.queue_unsubscribes(["a", "b"])
    unsubscriber.queue_unsubscribes(["c"])
    await run_ready_tasks()
    unsubscriber.queue_unsubscribes(["d"])
    await run_ready_tasks()

    assert scheduler.requests == [UnsubscribeRequest(spuid, 7) for spuid in "aaabcd"]


async def test_unsubscribing_stops_when_the_broker_or_the_connection_closes():
    scheduler = ScriptedScheduler(ShuttingDown("bye"))
    unsubscriber = BackgroundUnsubscriber(scheduler)
    unsubscriber.queue_unsubscribes(["a", "b"])
    await run_ready_tasks()
    assert len(scheduler.requests) == 1

    scheduler = ScriptedScheduler(*[TooManyRequests("full")] * 1000)
    unsubscriber = BackgroundUnsubscriber(scheduler)
    unsubscriber.queue_unsubscribes(["a"])
    await run_ready_tasks()
    unsubscriber.close()
    await run_ready_tasks()
    request_count = len(scheduler.requests)
    await run_ready_tasks()
    assert len(scheduler.requests) == request_count
