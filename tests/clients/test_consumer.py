"""Tests of `Consumer` and `AsyncConsumer`."""

import asyncio
import queue

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import BrokerRefused, ProfileError
from triplewire.broker.model import Failure
from triplewire.clients import AsyncConsumer, Consumer

INSERT_SEVEN = "INSERT DATA { <http://example.org/one> <http://example.org/value> 7 }"
INSERT_EIGHT = "INSERT DATA { <http://example.org/two> <http://example.org/value> 8 }"


def values(*numbers):
    return [{"value": Literal(number)} for number in numbers]


@pytest.fixture
def recorded():
    return queue.Queue()


def test_consumer_passes_initial_and_added_rows_to_callbacks_given_as_keywords(fake, profile, recorded):
    with Consumer(profile, "VALUES", on_first_results=recorded.put, on_added=recorded.put) as consumer:
        consumer.subscribe()
        fake.update(INSERT_SEVEN)

        assert recorded.get(timeout=30) == []
        assert recorded.get(timeout=30) == values(7)


def test_consumer_passes_added_rows_to_on_added_overridden_in_a_subclass(fake, profile, recorded):

    class Mine(Consumer):
        def on_added(self, rows):
            recorded.put((self, rows))

    with Mine(profile, "VALUES") as consumer:
        consumer.subscribe()
        fake.update(INSERT_SEVEN)

        assert recorded.get(timeout=30) == (consumer, values(7))


def test_second_subscribe_replaces_the_first(fake, profile, recorded):
    with Consumer(profile, "VALUES", on_added=recorded.put, on_unsubscribe=recorded.put) as consumer:
        first = consumer.subscribe()
        consumer.subscribe(sensor="ex:two")
        assert recorded.get(timeout=30) == first.spuid
        fake.update(INSERT_SEVEN)
        fake.update(INSERT_EIGHT)

        assert recorded.get(timeout=30) == values(8)
        assert fake.subscriptions == 1


def test_unsubscribe_is_idempotent(fake, profile, recorded):
    with Consumer(profile, "VALUES", on_added=recorded.put) as consumer:
        consumer.subscribe()
        consumer.unsubscribe()
        consumer.unsubscribe()

        assert fake.subscriptions == 0
        assert consumer.live is None


def test_subscribe_with_unknown_variable_raises_and_keeps_previous_subscription(fake, profile):
    with Consumer(profile, "VALUES") as consumer:
        consumer.subscribe()
        with pytest.raises(ProfileError):
            consumer.subscribe(colour="red")

        assert fake.subscriptions == 1


def test_refused_subscribe_raises(fake, profile):
    fake.refusals.append(Failure("parsing failed", 400, "no"))
    with Consumer(profile, "VALUES") as consumer, pytest.raises(BrokerRefused):
        consumer.subscribe()


def test_consumer_can_be_closed_without_subscribing(profile):
    Consumer(profile, "VALUES").close()


async def test_async_consumer_delivers_added_rows_to_a_coroutine_callback(fake, profile):
    recorded = asyncio.Queue()

    class Mine(AsyncConsumer):
        async def on_added(self, rows):
            await recorded.put(rows)

    async with Mine(profile, "VALUES", on_first_results=recorded.put_nowait) as consumer:
        live = await consumer.subscribe(sensor="ex:two")
        await asyncio.to_thread(fake.update, INSERT_EIGHT)
        async with asyncio.timeout(30):
            assert await recorded.get() == []
            assert await recorded.get() == values(8)
        assert live.answer == values(8)
        await consumer.subscribe()
        assert fake.subscriptions == 1
        await consumer.unsubscribe()
        assert fake.subscriptions == 0
