"""Closing aiokafka's clients."""

from __future__ import annotations

import asyncio
from operator import attrgetter

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

from triplewire.broker.runtime.kafka import close_quietly


async def test_cancellation_inside_aiokafka_does_not_cancel_the_caller():
    """Otherwise a broker that has just read a snapshot would exit silently."""
    fetch = asyncio.create_task(asyncio.sleep(60))
    fetch.cancel()
    closing = asyncio.create_task(close_quietly(60, fetch))
    await asyncio.wait({closing})
    assert not closing.cancelled()


async def test_cancelling_the_close_of_a_kafka_client_raises_cancelled_error():
    closing = asyncio.create_task(close_quietly(60, asyncio.sleep(60)))
    await asyncio.sleep(0)
    closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing


@pytest.mark.parametrize(
    ("client_class", "attribute"),
    [
        (AIOKafkaConsumer, "_fetcher"),
        (AIOKafkaConsumer, "_client.close"),
        (AIOKafkaProducer, "_closed"),
        (AIOKafkaProducer, "_sender.sender_task"),
    ],
)
async def test_aiokafka_has_the_private_attributes_that_we_use(client_class, attribute):
    client = client_class(bootstrap_servers="127.0.0.1:1")
    try:
        attrgetter(attribute)(client)
    except AttributeError:
        pytest.fail(f"{client_class.__name__}.{attribute} is gone: adapt broker/runtime/kafka.py to this aiokafka")
    finally:
        await client.stop()
