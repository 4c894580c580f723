"""Closing aiokafka's clients."""

from __future__ import annotations

import asyncio
import contextlib
from operator import attrgetter

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient
from support.cancellation import assert_closing_can_be_cancelled

from triplewire.broker.outbound.kafka import close_admin, close_consumer, close_producer, close_quietly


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


async def test_timeout_that_aiokafka_suppresses_does_not_cancel_the_caller():
    async def close():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(60)

    closing = asyncio.create_task(close_quietly(0.01, close()))
    await asyncio.wait({closing})
    assert not closing.cancelled()


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("client_class", "close"),
    [(AIOKafkaConsumer, close_consumer), (AIOKafkaProducer, close_producer), (AIOKafkaAdminClient, close_admin)],
)
async def test_cancellation_at_any_step_of_closing_reaches_the_caller(kafka, client_class, close):
    """Otherwise a broker that is stopped while it takes over would never exit."""

    async def connect():
        client = client_class(bootstrap_servers=kafka.address)
        await client.start()
        return client

    await assert_closing_can_be_cancelled(connect, close, closes_again=True)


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
        pytest.fail(f"{client_class.__name__}.{attribute} is gone: adapt broker/outbound/kafka.py to this aiokafka")
    finally:
        await client.stop()
