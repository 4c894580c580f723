import asyncio

import pytest
from support.fake_stream import FakeStream
from support.waiting import until

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.commands.streams.mirror import copy_events
from triplewire.clients.streams import AsyncStreamConsumer, AsyncStreamPublisher


@pytest.fixture
def target():
    with FakeStream() as server:
        yield server


async def test_copying_a_stream_advances_its_position_only_after_the_target_accepts_the_events(
    stream, target, quick, item
):
    lost = []
    target.replies.extend([(503, {}, b"")] * 6)
    async with (
        AsyncStreamConsumer(f"{stream.url}/priority", settings=quick) as consumer,
        AsyncStreamPublisher(target.url, settings=quick) as publisher,
    ):
        task = asyncio.create_task(copy_events(consumer, publisher, quick, lost.append))
        await until(lambda: stream.followers)
        stream.publish(item(1), item(2))
        await until(lambda: lost)
        assert consumer.last_seen is None
        await until(lambda: len(target.items) == 2)
        await until(lambda: consumer.last_seen == "e2")
        stream.cut()
        stream.publish(item(3))
        await until(lambda: len(target.items) == 3)
        await consumer.close()
        await task

    assert list(target.items) == [item(1), item(2), item(3)]
    assert {error.status for error in lost} == {503}


async def test_copying_a_stream_raises_and_keeps_its_position_if_the_target_rejects_events(stream, target, quick, item):
    stream.publish(item(1))
    target.replies.append((403, {}, b"not you"))
    async with (
        AsyncStreamConsumer(stream.url, settings=quick, last_seen="none") as consumer,
        AsyncStreamPublisher(target.url, settings=quick) as publisher,
    ):
        with pytest.raises(BrokerRefused, match="not you"):
            await copy_events(consumer, publisher, quick, print)
    assert consumer.last_seen == "none"
