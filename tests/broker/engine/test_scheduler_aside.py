"""Subscribes that the core answers later, with what is worked out beside it."""

from __future__ import annotations

import asyncio
from collections import Counter
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from support.cores import ALL, insert
from support.scheduling import Inbox, turn
from support.stores import embedded

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.engine import write_queue
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import (
    BackgroundResults,
    BindingsDelta,
    Notification,
    Outcome,
    Subscribe,
    Updated,
)


class Later:
    """A core that answers subscribes when there is an update."""

    def __init__(self):
        self.asked = []
        self.next_tick = None

    def at_once(self, _):
        """Nothing is surely short."""
        return

    def handle(self, request):
        """First results, and a change of them."""
        if isinstance(request, Subscribe):
            self.asked.append(request)
            return Outcome()
        nothing = BindingsDelta((), Counter(), Counter())
        asked, self.asked = self.asked, []
        told = [(one, Notification(f"spuid:{place}", None, 0, nothing)) for place, one in enumerate(asked)]
        changes = [(one.subscriber, Notification(first.spuid, None, 1, nothing)) for one, first in told]
        return Outcome(Updated(0), aside=BackgroundResults(tuple(changes), tuple(told)))


@pytest.fixture
async def waiting():
    """A scheduler, an inbox, and two subscribes that wait."""
    made = Scheduler(Later(), embedded(), SchedulerConfig(queue_size=2), LimitsConfig())
    inbox = Inbox()
    subscriber = made.join(inbox)
    asked = [asyncio.create_task(made.submit(Subscribe(ALL, subscriber))) for _ in range(2)]
    await turn()
    yield made, inbox, asked
    await made.close(1)


async def test_first_results_come_before_their_changes(waiting):
    """Also where the core has both to tell at once."""
    scheduler, inbox, asked = waiting
    await scheduler.submit(insert(1))
    await asyncio.gather(*asked)
    for spuid in ("spuid:0", "spuid:1"):
        assert [one.sequence for one in inbox.messages if one.spuid == spuid] == [0, 1]


async def test_who_waits_for_first_results_keeps_no_publisher_out(waiting):
    """Other subscribers wait in the same line."""
    scheduler, _, asked = waiting
    with pytest.raises(TooManyRequests):
        await scheduler.submit(Subscribe(ALL, 1))
    assert await scheduler.submit(insert(1)) == Updated(0)
    await asyncio.gather(*asked)


async def test_a_core_that_waits_for_first_results_is_not_stuck(waiting):
    """It would answer at once, if anybody asked."""
    scheduler, _, _ = waiting
    later = write_queue.time.monotonic() + 100
    with patch.object(write_queue, "time", SimpleNamespace(monotonic=lambda: later)):
        assert scheduler.unanswered_s() == 0
        update = asyncio.ensure_future(scheduler.submit(insert(1)))
        await asyncio.sleep(0)
        assert scheduler.unanswered_s() == 0
        await update
