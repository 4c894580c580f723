"""The slow part of subscribing new triggers, done before a reload's commit and between the updates of clients.

Planning a trigger's query, compiling its joins and finding its first solutions takes milliseconds, and an alarm rule
has six such queries. So a *placeholder* subscribes to each query first, in a request of its own, and its notifications
are dropped. The commit then only adds the trigger to that placeholder's group, and gets the current results from the
cache. The old rules are in force until the commit, and the new ones from then on, so no update passes between them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable

from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, ShuttingDown, TooManyRequests
from triplewire.broker.model import ClockTick, Query, SubscribeRequest, SubscriberLeft
from triplewire.broker.server.engine import Engine

_RETRY_INTERVAL_S = 0.05


@contextlib.asynccontextmanager
async def warm_up(queries: Iterable[Query], engine: Engine, check_canceled: Callable[[], None]) -> AsyncIterator[None]:
    """Return a context in which the core can subscribe to each of the `queries` at almost no cost."""
    scheduler = engine.scheduler
    placeholders: list[str] = []
    try:
        for query in queries:
            check_canceled()
            placeholders.append(f"placeholder {len(placeholders)}")
            with contextlib.suppress(BrokerError):  # the trigger reports the error, if its own subscription has it too
                await scheduler.submit(SubscribeRequest(query, placeholders[-1], is_internal=True))
                while engine.core.has_rules_to_compile:
                    check_canceled()
                    await scheduler.submit(ClockTick())
        check_canceled()
        yield
    finally:
        for placeholder in placeholders:
            with contextlib.suppress(ShuttingDown):
                await _remove_placeholder(placeholder, scheduler)


async def _remove_placeholder(placeholder: str, scheduler: Scheduler) -> None:
    scheduler.remove_subscriber(placeholder)  # without a send queue, this does not reach the core
    while True:
        try:
            await scheduler.submit(SubscriberLeft(placeholder))
        except TooManyRequests:
            await asyncio.sleep(_RETRY_INTERVAL_S)
        else:
            return
