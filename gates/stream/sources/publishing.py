"""Publishing from inside the broker, with retries."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from triplewire.broker.errors import BrokerError, Overloaded, StoreError
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.feed import Feed

log = logging.getLogger("triplewire.gates.stream")

_OVERLOAD_RETRY_S = 0.05
_STORE_ERROR_RETRY_S = 1.0


async def publish_with_retry(target: Feed, events: Sequence[Item], publisher: str) -> None:
    """Publish events, retrying while the stream is overloaded or its disk is full. Log and skip rejected events.

    If the stream closes first, the events may not have been published.
    """
    has_logged = False
    while events and not target.closed:
        try:
            await target.publish(events, publisher)
        except Overloaded:
            await asyncio.sleep(_OVERLOAD_RETRY_S)
        except StoreError as error:
            if not has_logged:
                has_logged = True
                log.warning(
                    "%s is waiting to accept events from %s: %.200s",
                    target.name,
                    publisher,
                    error.description,
                )
            await asyncio.sleep(_STORE_ERROR_RETRY_S)
        except BrokerError as error:
            if len(events) == 1:
                log.warning("%s rejected an event from %s: %.200s", target.name, publisher, error.description)
                return
            for event in events:
                await publish_with_retry(target, [event], publisher)
            return
        else:
            return
