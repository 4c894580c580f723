"""Tests that a stream continues while its tracker is away, with real nodes in simulated time."""

from __future__ import annotations

import asyncio
import contextlib

import pytest
from support.overlay import STREAM, LocalOverlay, items, tracker
from support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]

CHAIN_IDLE_S = 40.0


@pytest.mark.parametrize(("idle_before_s", "idle_after_s"), [(12, 0), (CHAIN_IDLE_S, 0), (0, 1.5 * CHAIN_IDLE_S)])
async def test_idle_relays_exchange_events_without_their_tracker(idle_before_s, idle_after_s):
    events = items(2)

    async def publish(event):
        await publisher.wait_until_allowed_to_publish(STREAM)
        await publisher.publish_events(STREAM, [event])
        await until(lambda: event.event_id in overlay.sinks["b"].ids)

    async with contextlib.AsyncExitStack() as stack:
        async with tracker() as url:
            overlay = await stack.enter_async_context(LocalOverlay(url, chain_idle_s=CHAIN_IDLE_S))
            publisher = await overlay.add("a", follows=False)
            await overlay.add("b", follows=False)
            await overlay.linked()
            await publish(events[0])
            await asyncio.sleep(idle_before_s)
        await asyncio.sleep(idle_after_s)
        await publish(events[1])
        assert overlay.sinks["b"].ids == [event.event_id for event in events]
        assert not overlay.sinks["b"].gaps
        assert not publisher.list_stream_problems()
