"""Publishing from inside the broker: retries, and markers for events that a source missed."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Sequence

from triplewire.broker.errors import BrokerError, Overloaded, StoreError
from triplewire.broker.wire.gap_items import ANY_CHAIN, Missing, gap_item
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.feed import Feed

log = logging.getLogger("triplewire.gates.stream")

_AGAIN_S = 0.05
_AGAIN_KEEPING_S = 1.0


def gap_marker(into: Feed, since: float, until: float) -> Item:
    """The item that stands in a stream in the place of what it may have missed between two moments."""
    first = max(1, math.floor(since))
    return gap_item(Missing(ANY_CHAIN, "", first, max(first, math.ceil(until))), into.source_id)


async def publish_with_retry(into: Feed, items: Sequence[Item], publisher: str) -> None:
    """Have a stream take items of ours, if need be later, as when its disk is full; what it refuses is logged, and left out.

    Where it ends before, they may not have been taken.
    """
    is_told = False
    while items and not into.closed:
        try:
            await into.publish(items, publisher)
        except Overloaded:
            await asyncio.sleep(_AGAIN_S)
        except StoreError as error:
            if not is_told:
                is_told = True
                log.warning("! %s waits to take items of %s: %.200s", into.name, publisher, error.description)
            await asyncio.sleep(_AGAIN_KEEPING_S)
        except BrokerError as error:
            if len(items) == 1:
                log.warning(
                    "! %s does not take an item of %s: %.200s", into.name, publisher, error.description
                )
                return
            for item in items:
                await publish_with_retry(into, [item], publisher)
            return
        else:
            return
