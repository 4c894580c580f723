"""Tests of `AsyncSubscriber` against a fake broker."""

import asyncio
from random import Random

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.model import Failure
from triplewire.clients import AsyncSubscriber, ClientSettings
from triplewire.clients.live_query import SubscriptionState

SELECT = "SELECT ?n { <a:b> <a:c> ?n }"
FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)


class CallbackRecorder:
    """A queue of callback calls. Any attribute is a callback that records its name and argument."""

    def __init__(self):
        self._queue = asyncio.Queue()

    def __getattr__(self, name):
        return lambda argument: self._queue.put_nowait((name, argument))

    async def next(self):
        async with asyncio.timeout(30):
            return await self._queue.get()

    @property
    def nothing_more(self):
        return self._queue.empty()

    def callbacks(self, *names):
        return {name: getattr(self, name) for name in names}


@pytest.fixture
async def recorded():
    return CallbackRecorder()


@pytest.fixture
async def subscriber(fake, recorded):
    async with AsyncSubscriber(
        fake.ws,
        settings=FAST_RECONNECT,
        rng=Random(1),
        on_disconnect=recorded.on_disconnect,
        on_reconnect=recorded.on_reconnect,
    ) as subscriber:
        yield subscriber


async def update(fake, sparql):
    # The fake broker blocks, so keep it off the event loop.
    await asyncio.to_thread(fake.update, sparql)


def insert(*numbers):
    return f"INSERT DATA {{ <a:b> <a:c> {', '.join(map(str, numbers))} }}"


def rows_with(*numbers):
    return [{"n": Literal(number)} for number in numbers]


async def test_callbacks_receive_initial_results_and_changes(fake, subscriber, recorded):
    await update(fake, insert(1))

    live = await subscriber.subscribe(SELECT, **recorded.callbacks("on_first_results", "on_added", "on_removed"))
    assert not recorded.nothing_more
    assert await recorded.next() == ("on_first_results", rows_with(1))
    await update(fake, insert(2))
    await update(fake, "DELETE DATA { <a:b> <a:c> 1 }")

    assert await recorded.next() == ("on_added", rows_with(2))
    assert await recorded.next() == ("on_removed", rows_with(1))
    assert live.answer == rows_with(2)


async def test_coroutine_callbacks_are_awaited_one_at_a_time(fake, subscriber, recorded):

    async def slow(rows):
        recorded.begin(rows)
        await asyncio.sleep(0)
        recorded.end(rows)

    await subscriber.subscribe(SELECT, on_added=slow)
    for number in range(3):
        await update(fake, insert(number))

    calls = [await recorded.next() for _ in range(6)]
    assert [name for name, _ in calls] == ["begin", "end"] * 3


async def test_refused_subscribe_raises_without_calling_on_error(fake, subscriber, recorded):
    fake.refusals.append(Failure("parsing failed", 400, "no such word"))

    with pytest.raises(BrokerRefused, match="no such word"):
        await subscriber.subscribe("SELEKT", on_error=recorded.on_error)

    assert recorded.nothing_more
    await subscriber.subscribe(SELECT)


async def test_callbacks_receive_only_the_difference_after_reconnect(fake, subscriber, recorded):
    await update(fake, insert(1, 2))
    await subscriber.subscribe(SELECT, **recorded.callbacks("on_first_results", "on_added", "on_removed"))
    await recorded.next()
    await asyncio.to_thread(fake.stop)
    assert (await recorded.next())[0] == "on_disconnect"
    await update(fake, "DELETE DATA { <a:b> <a:c> 1 } ; " + insert(3))
    fake.start()

    assert (await recorded.next())[0] == "on_reconnect"
    assert await recorded.next() == ("on_removed", rows_with(1))
    assert await recorded.next() == ("on_added", rows_with(3))
    await update(fake, insert(4))
    assert await recorded.next() == ("on_added", rows_with(4))


async def test_unsubscribe_stops_callbacks_and_removes_subscription_at_broker(fake, subscriber, recorded):
    live = await subscriber.subscribe(SELECT, **recorded.callbacks("on_added", "on_unsubscribe"))
    spuid = live.spuid

    await subscriber.unsubscribe(live)
    await update(fake, insert(1))

    assert await recorded.next() == ("on_unsubscribe", spuid)
    assert recorded.nothing_more
    assert fake.subscriptions == 0


async def test_callback_can_subscribe_and_unsubscribe_without_deadlock(fake, subscriber, recorded):
    subscriptions = []

    async def resubscribe(_):
        subscriptions.append(await subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }", on_first_results=recorded.second))
        await subscriber.unsubscribe(subscriptions[0])

    subscriptions.append(await subscriber.subscribe(SELECT, on_added=resubscribe, on_unsubscribe=recorded.left))
    await update(fake, insert(1))

    assert {(await recorded.next())[0], (await recorded.next())[0]} == {"second", "left"}


async def test_cancelled_callback_does_not_end_connection(fake, subscriber, recorded):

    async def fail(_):
        raise asyncio.CancelledError

    await subscriber.subscribe(SELECT, on_first_results=fail, **recorded.callbacks("on_error", "on_added"))
    await update(fake, insert(1))

    assert "was cancelled" in str((await recorded.next())[1])
    assert await recorded.next() == ("on_added", rows_with(1))


async def test_cancelled_subscribe_leaves_no_subscription(fake, subscriber):
    fake.silent = True
    subscribing = asyncio.create_task(subscriber.subscribe(SELECT))
    await asyncio.to_thread(fake.until, lambda: fake.said)
    subscribing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await subscribing
    with fake.lock:
        fake.silent = False

    live = await subscriber.subscribe(SELECT)

    assert live.state is SubscriptionState.LIVE
    assert fake.subscriptions == 1


@pytest.mark.slow
async def test_subscribe_times_out_if_broker_does_not_respond(fake):
    fake.silent = True
    async with AsyncSubscriber(fake.ws, settings=ClientSettings(timeout_s=1)) as subscriber:
        with pytest.raises(ConnectionLost, match=r"within 1 s|can't connect"):
            await subscriber.subscribe(SELECT)


async def test_first_connection_failure_raises_and_can_be_retried(fake):
    await asyncio.to_thread(fake.stop)
    subscriber = AsyncSubscriber(fake.ws, settings=FAST_RECONNECT)

    with pytest.raises(ConnectionLost, match="can't connect"):
        await subscriber.subscribe(SELECT)
    fake.start()
    await subscriber.subscribe(SELECT)

    await subscriber.close()


async def test_lost_connection_fails_subscriptions_if_reconnect_is_disabled(fake, recorded):
    settings = ClientSettings(reconnect=False)
    async with AsyncSubscriber(fake.ws, settings=settings) as subscriber:
        live = await subscriber.subscribe(SELECT, on_error=recorded.on_error)
        task = subscriber._websocket_reader_task
        fake.drop()

        assert isinstance((await recorded.next())[1], ConnectionLost)
        assert live.state is SubscriptionState.ENDED
        await asyncio.wait({task}, timeout=30)
        await subscriber.subscribe(SELECT)


async def test_close_ends_reader_task_during_reconnect_delay(fake, recorded):
    subscriber = AsyncSubscriber(
        fake.ws,
        settings=ClientSettings(backoff_first_s=3600, backoff_longest_s=3600),
        on_disconnect=recorded.on_disconnect,
    )
    await subscriber.subscribe(SELECT)
    fake.drop()
    await recorded.next()

    await subscriber.close()
    await subscriber.close()

    assert subscriber._websocket_reader_task.done()
    with pytest.raises(ConnectionLost, match="closed"):
        await subscriber.subscribe(SELECT)


async def test_close_lets_running_callback_finish(fake, recorded):
    started = asyncio.Event()

    async def slow(_):
        started.set()
        await asyncio.sleep(0.05)
        recorded.finished(None)

    subscriber = AsyncSubscriber(fake.ws, settings=FAST_RECONNECT)
    subscribing = asyncio.ensure_future(subscriber.subscribe(SELECT, on_first_results=slow))
    await started.wait()

    await subscriber.close()

    assert (await recorded.next())[0] == "finished"
    await subscribing


async def test_callback_can_close_subscriber(fake):
    subscriber = AsyncSubscriber(fake.ws, settings=FAST_RECONNECT)

    async def close(_):
        await subscriber.close()

    await subscriber.subscribe(SELECT, on_first_results=close)

    await asyncio.wait({subscriber._websocket_reader_task}, timeout=30)
    assert subscriber._websocket_reader_task.done()


async def test_close_fails_pending_subscribe(fake):
    fake.silent = True
    subscriber = await AsyncSubscriber(fake.ws, settings=FAST_RECONNECT).open()
    waiting = asyncio.ensure_future(subscriber.subscribe(SELECT))
    await asyncio.to_thread(fake.until, lambda: fake.said)

    await subscriber.close()

    with pytest.raises(ConnectionLost, match="closed"):
        await waiting
