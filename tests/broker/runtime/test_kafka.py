"""Closing aiokafka's clients."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.broker.runtime.kafka import within


async def test_a_task_that_the_client_cancels_ends_nobody_else():
    """Else a broker that has just read a snapshot ends without a word."""
    fetch = asyncio.create_task(asyncio.sleep(60))
    fetch.cancel()
    closing = asyncio.create_task(within(60, fetch))
    await asyncio.wait({closing})
    assert not closing.cancelled()


async def test_who_closes_can_be_cancelled():
    """A broker's end does not wait for Kafka."""
    closing = asyncio.create_task(within(60, asyncio.sleep(60)))
    await asyncio.sleep(0)
    closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing
