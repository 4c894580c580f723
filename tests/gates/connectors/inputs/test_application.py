"""Messages of which only some elements can be applied. Each reading is a new resource, so a repetition shows."""

from __future__ import annotations

import json

import pytest
from support.feeds import build_feed_settings, build_post_settings, encode_readings, read_health, serve
from support.waiting import until

from triplewire.broker.errors import Overloaded
from triplewire.broker.model import Update
from triplewire.gates.connectors.post import Post
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS

UPDATE = "INSERT { [] <urn:n> ?n ; <urn:at> ?at } WHERE { <urn:register> <urn:has> ?n }"


class InterruptedWrites:
    """An executor that fails from its first write on, before or after that write, like a broker that is killed."""

    def __init__(self, scheduler, *, is_written):
        self._scheduler = scheduler
        self._is_written = is_written
        self.has_failed = False

    async def submit(self, update, **_):
        if update.elements is None or len(update.elements.updates) > 1:
            return await self._scheduler.submit(update)
        if self._is_written:
            await self._scheduler.submit(update)
        self.has_failed = True
        raise Overloaded("killed")


@pytest.fixture
def register(engine):
    return lambda *numbers: engine.scheduler.submit(
        Update(f"INSERT DATA {{ <urn:register> <urn:has> {', '.join(map(str, numbers))} }}")
    )


@pytest.fixture
def receive(run_connectors):
    return lambda writes=None, **more: run_connectors(
        writes, inputs={"a": build_post_settings(update=UPDATE, accept_refused=True, **more)}
    )


def post(connectors, *numbers, key=""):
    return connectors.apply_post(Post("a", encode_readings(*numbers), idempotency_key=key))


def retry(connectors):
    return connectors.get_retrier("a").retry_page(ALL_NUMBERS)


def list_stored(connectors):
    return connectors.get_retrier("a").read_page(ALL_NUMBERS)


@pytest.mark.parametrize("key", ["", "k"])
async def test_retries_apply_each_element_once_and_delete_no_other(receive, register, readings, key):
    await register(1)
    async with receive() as connectors:
        outcome = await post(connectors, 1, 2, 3, None, "N/A", key=key)
        counts = {name: count for name, count in outcome.elements.items() if count}
        assert counts == {"changed": 1, "unmatched": 2, "skipped": 1, "refused": 1}
        assert read_health(connectors)["elements"] == outcome.elements
    async with receive(filters=True, each="$.readings[?@.n != 1]") as connectors:
        for count in 1, 2, 2, 3:
            await register(count)
            assert (await retry(connectors)).refused
            assert await readings() == [1, 2, 3][:count]
        assert sorted(name for each in await list_stored(connectors) for name in each.element_names.values()) == [3, 4]


@pytest.mark.parametrize("is_written", [False, True])
async def test_interrupted_retry_applies_each_element_once(engine, receive, register, readings, is_written):
    async with receive(InterruptedWrites(engine.scheduler, is_written=is_written)) as connectors:
        await post(connectors, 1, 2)
        await register(1)
        with pytest.raises(Overloaded):
            await retry(connectors)
    await register(2)
    async with receive() as connectors:
        await retry(connectors)
        assert (await readings(), await list_stored(connectors)) == ([1, 2], [])


@pytest.mark.parametrize("is_written", [False, True])
async def test_redelivery_leaves_out_the_elements_that_are_set_aside(
    engine, run_connectors, feed, register, readings, *, is_written
):
    await register(1)
    feed.document = encode_readings(1, 2)
    inputs = {"a": build_feed_settings(feed.url, update=UPDATE)}
    writes = InterruptedWrites(engine.scheduler, is_written=is_written)
    async with run_connectors(writes, inputs=inputs):
        await until(lambda: writes.has_failed)
    await register(2)
    async with run_connectors(inputs=inputs) as connectors:
        await until(lambda: read_health(connectors)["taken"])
        assert await readings() == [1]
        await retry(connectors)
        assert (await readings(), await list_stored(connectors)) == ([1, 2], [])


@pytest.mark.parametrize("filters", [False, True])
@pytest.mark.parametrize("dropped", [None, 2])
async def test_input_that_drops_most_elements_is_a_problem_unless_it_filters(receive, register, dropped, filters):
    await register(1)
    async with receive(filters=filters) as connectors:
        await post(connectors, *[1] * 99, dropped)
        assert not read_health(connectors)["trouble"]
        await post(connectors, 1, *[dropped] * 99)
        health = read_health(connectors)
        assert ("filters" in health["trouble"], health["set_aside"]) == ((False, 0) if filters else (True, 2))


async def test_unmatched_messages_evict_no_refused_one(receive):
    async with receive(set_aside_bytes=1100) as connectors:
        for number in "x", 1, 2, 3, "y", "z", 4:
            await post(connectors, number)
        assert [each.message.body for each in await list_stored(connectors)] == [*map(encode_readings, "xyz")]
        assert read_health(connectors)["set_aside_lost"] == 4


async def test_large_document_is_stored_without_its_applied_elements(poll, feed, register, readings):
    await register(*range(1, 50))
    async with poll(update=UPDATE) as connectors:
        elements = [{"n": number, "note": "é" * 100, "level": 1.5} for number in range(1, 51)]
        await serve(feed, json.dumps({"readings": elements}).encode())
        (stored,) = await list_stored(connectors)
        assert json.loads(stored.message.body) == {"readings": [None] * 49 + elements[-1:]}
        await register(50)
        assert (await retry(connectors)).applied == 1
    assert await readings() == [*range(1, 51)]


async def test_typo_that_is_taken_back_leaves_the_elements_of_a_feed_set_aside(poll, feed, register):
    await register(1)
    for each in "readings", "typo", "readings":
        async with poll(update=UPDATE, each=each) as connectors:
            await serve(feed, encode_readings(1, 2))
            stored = await list_stored(connectors)
    assert [[*message.element_names.values()] for message in stored] == [[1]]


async def test_corrected_feed_deletes_the_elements_that_it_applies_again(poll, feed, register):
    await register(1)
    async with poll(update=UPDATE):
        await serve(feed, encode_readings(1, 2))
    async with poll() as connectors:
        await serve(feed, feed.document)
        assert not await list_stored(connectors)
