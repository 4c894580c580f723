"""Subscribes that are parked while their initial results are evaluated in the background."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from support.cores import ALL, insert
from support.scheduling import Inbox
from support.stores import embedded
from support.waiting import until

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.engine import write_queue
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import (
    BindingsDelta,
    CoreRequestOutcome,
    FollowUp,
    Notification,
    SubscribeRequest,
    UpdateResult,
)


class DeferringCore:
    """A fake core that answers subscribes only when the next update arrives."""

    def __init__(self):
        self.parked_requests = []
        self.next_clock_tick_at_ns = None
        self.clock = time.time_ns

    holds_updates = False

    def try_update_inline(self, _):
        """Refuse to run any update inline."""
        return

    def execute_request(self, request):
        """Park a subscribe, or answer all parked ones with initial results and one change each."""
        if isinstance(request, SubscribeRequest):
            self.parked_requests.append(request)
            return CoreRequestOutcome()
        empty_delta = BindingsDelta((), Counter(), Counter())
        subscribes, self.parked_requests = self.parked_requests, []
        responses = [
            (parked, Notification(f"spuid:{index}", None, 0, empty_delta)) for index, parked in enumerate(subscribes)
        ]
        changes = [(parked.subscriber, Notification(first.spuid, None, 1, empty_delta)) for parked, first in responses]
        return CoreRequestOutcome(UpdateResult(0), follow_up=FollowUp(tuple(changes), tuple(responses)))


@pytest.fixture
async def parked_subscribes():
    """Return a scheduler, a send queue, and the tasks of two parked subscribes."""
    core = DeferringCore()
    scheduler = Scheduler(core, embedded(), SchedulerConfig(queue_size=2), LimitsConfig())
    send_queue = Inbox()
    subscriber = scheduler.add_subscriber(send_queue)
    subscribes = [asyncio.create_task(scheduler.submit(SubscribeRequest(ALL, subscriber))) for _ in range(2)]
    await until(lambda: len(core.parked_requests) == 2)  # An update could overtake a subscribe that is still queued.
    yield scheduler, send_queue, subscribes
    await scheduler.close(1)


async def test_initial_results_evaluated_in_the_background_are_delivered_before_later_changes(
    parked_subscribes,
):
    scheduler, send_queue, subscribes = parked_subscribes
    await scheduler.submit(insert(1))
    await asyncio.gather(*subscribes)
    for spuid in ("spuid:0", "spuid:1"):
        assert [message.sequence for message in send_queue.messages if message.spuid == spuid] == [0, 1]


async def test_queue_full_of_subscribes_awaiting_results_refuses_subscribes_but_accepts_updates(
    parked_subscribes,
):
    scheduler, _, subscribes = parked_subscribes
    with pytest.raises(TooManyRequests):
        await scheduler.submit(SubscribeRequest(ALL, 1))
    assert await scheduler.submit(insert(1)) == UpdateResult(0)
    await asyncio.gather(*subscribes)


async def test_subscribes_awaiting_initial_results_do_not_count_as_a_stalled_write_queue(parked_subscribes):
    scheduler, _, _ = parked_subscribes
    later = write_queue.time.monotonic() + 100
    with patch.object(write_queue, "time", SimpleNamespace(monotonic=lambda: later)):
        for _ in range(3000):  # until the core thread has parked both subscribes
            await asyncio.sleep(0.01)
            if not scheduler.write_queue_stalled_seconds():
                break
        assert scheduler.write_queue_stalled_seconds() == 0
        update = asyncio.ensure_future(scheduler.submit(insert(1)))
        await asyncio.sleep(0)
        assert scheduler.write_queue_stalled_seconds() == 0
        await update
