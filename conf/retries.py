"""Retries for updates that must not be lost while the broker is unreachable or overloaded."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients import ClientSettings
from triplewire.clients.settings import create_reconnect_backoff

logger = logging.getLogger("triplewire.conf")


async def retry_update(
    update: Callable[[], Awaitable[object]],
    settings: ClientSettings | None = None,
    stopping: asyncio.Event | None = None,
) -> None:
    """Run an update, retrying with backoff after temporary failures until it succeeds or `stopping` is set.

    The update must be idempotent, because it is applied twice if only the response was lost.

    Raises:
        BrokerRefused: The update is invalid, so a retry would also fail.
    """
    backoff = create_reconnect_backoff(settings or ClientSettings())
    while True:
        try:
            await update()
        except (ConnectionLost, BrokerRefused) as error:
            # After status 429 or 5xx, the same request may succeed later.
            if isinstance(error, BrokerRefused) and error.status != 429 and error.status < 500:
                raise
            delay_s = backoff.next_delay_s()
            logger.warning("%s; retrying in %.1f s", error, delay_s)
            if await _wait_for_event_or_timeout(stopping or asyncio.Event(), delay_s):
                return
        else:
            return


async def _wait_for_event_or_timeout(event: asyncio.Event, timeout_s: float) -> bool:
    try:
        async with asyncio.timeout(timeout_s):
            return await event.wait()
    except TimeoutError:
        return False
