"""Scheduler with a real core and store, whose updates a test can block."""

from __future__ import annotations

import asyncio
import threading

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.model import Query, SubscribeRequest
from triplewire.broker.wire.media import formats_for_query, negotiate_response_format
from triplewire.broker.wire.results import parse_results

from .cores import ALL
from .stores import PROLOGUE, embedded

DIGITS = "0 1 2 3 4 5 6 7 8 9"
MANY = Query(f"SELECT * {{ {' '.join(f'VALUES ?{name} {{ {DIGITS} }}' for name in 'abcde')} }}")


def choose_first_format(form):
    """Choose the first result format for a query form."""
    return negotiate_response_format(None, formats_for_query(form))


class Inbox:
    """Recorder of a subscriber's messages."""

    def __init__(self):
        self.messages = []
        self.flushed = 0  # number of flushed messages
        self.finished = False

    def put(self, message):
        self.messages.append(message)

    def flush(self):
        self.flushed = len(self.messages)

    def finish(self):
        self.finished = True


class SchedulerHarness:
    """Running scheduler over a store whose updates a test can block."""

    def __init__(self, limits=None, store=None, **config):
        limits = limits or LimitsConfig()
        self.store = store or embedded(limits=limits)
        self.gate = threading.Event()
        self.gate.set()
        apply, loop_thread = self.store.apply_update, threading.current_thread()

        def blocking_apply(*arguments):
            if threading.current_thread() is not loop_thread:  # blocking the loop thread would deadlock
                self.gate.wait(30)
            return apply(*arguments)

        self.store.apply_update = blocking_apply
        self.order = []
        core = Core(self.store, SubscriptionRegistry(limits))
        handle = core.execute_request
        core.execute_request = lambda request: (self.order.append(request), handle(request))[1]
        self.scheduler = Scheduler(core, self.store, SchedulerConfig(**config), limits)

    def submit(self, request):
        """Submit a request, and return a task that waits for the reply."""
        return asyncio.create_task(self.scheduler.submit(request))

    async def subscribed(self, query=ALL):
        """Subscribe to a query, and return the subscriber and an inbox that contains the initial results."""
        inbox = Inbox()
        subscriber = self.scheduler.add_subscriber(inbox)
        await self.scheduler.submit(SubscribeRequest(query, subscriber))
        return inbox, subscriber

    async def whole(self, text):
        """Run a small query and return all its rows."""
        return parse_results(
            (await self.scheduler.query(Query(PROLOGUE + text), choose_first_format)).body_if_complete
        ).rows


async def let_tasks_start():
    """Yield to the event loop until newly created tasks have started."""
    await asyncio.sleep(0.01)
