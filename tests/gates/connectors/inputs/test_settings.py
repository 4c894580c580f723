"""New settings, and updates that time out, for each kind of input, over a real scheduler and store."""

from __future__ import annotations

import asyncio
import contextlib
import uuid

import pytest
from aiokafka import AIOKafkaProducer
from support.connectors import changing_settings, running_connectors
from support.feeds import FeedServer, build_feed_settings, build_post_settings, encode_readings
from support.numbered_readings import build_input_settings, publish_readings
from support.waiting import until

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import (
    BrokerError,
    ConfigError,
    DeadlineExceeded,
    RequestError,
    UpdateOutcomeUnknown,
    UpdateTimedOut,
)
from triplewire.broker.runtime.backoff import Backoff
from triplewire.gates.connectors.post import OWNER_OF_GENERATED_KEYS, Post
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS


class Site:
    """The input `a`, which stores each reading with the version of its settings, and the executor of its updates.

    Attributes:
        events: The version of each update that has ended, and "commit" for each reload.
        error: What the updates of the version "old" raise. An `UpdateOutcomeUnknown` is raised after they are applied.
    """

    def __init__(self, engine, directory, settings):
        self.engine = engine
        self.settings = settings | {"directory": str(directory)}
        self.connectors = None
        self.events = []
        self.error = None
        self.has_submitted = asyncio.Event()
        self.may_proceed = asyncio.Event()
        self.may_proceed.set()

    def build_config(self, version, **more):
        update = f"INSERT {{ [] <urn:n> ?n ; <urn:at> ?at ; <urn:version> '{version}' }} WHERE {{}}"
        return build_section(Config, {"inputs": {"a": self.settings | {"update": update, **more}}})

    async def submit(self, update, **_):
        version = "old" if "'old'" in update.sparql else "new"
        self.has_submitted.set()
        await self.may_proceed.wait()
        try:
            if version == "new" or self.error is None:
                return await self.engine.scheduler.submit(update)
            if isinstance(self.error, UpdateOutcomeUnknown):
                await self.engine.scheduler.submit(update)
            raise self.error
        finally:
            self.events.append(version)

    async def reload(self, version="new", **more):
        async with changing_settings(self.connectors, self.build_config(version, **more)):
            self.events.append("commit")
            await self.engine.scheduler.call_on_core()
            self.events.append("commit")

    async def reload_during_update(self, **more):
        await self.has_submitted.wait()
        asyncio.get_running_loop().call_soon(self.may_proceed.set)
        await self.reload(**more)

    async def retry(self):
        return await self.connectors.get_retrier("a").retry_page(ALL_NUMBERS)

    def health(self):
        return self.connectors.status().report["inputs"]["of"]["a"]


@pytest.fixture
async def site(request, engine, tmp_path):
    """Yield a running `Site` of the kind in `request.param`. Its `send` does not wait for the outcome."""

    def send_with(send_one):
        return lambda *numbers: senders.extend(asyncio.create_task(send_one(number)) for number in numbers)

    async def post(number):
        with contextlib.suppress(BrokerError):
            await site.connectors.apply_post(Post("a", encode_readings(number)))

    senders = []
    async with contextlib.AsyncExitStack() as stack:
        if request.param == "mqtt":
            mosquitto = request.getfixturevalue("mosquitto")
            site = Site(engine, tmp_path, build_input_settings(f"mqtt://127.0.0.1:{mosquitto.port}/readings/+"))
            site.send = lambda *numbers: publish_readings(mosquitto, numbers)
        elif request.param == "kafka":
            address = request.getfixturevalue("kafka").address
            topic = uuid.uuid4().hex
            producer = await stack.enter_async_context(AIOKafkaProducer(bootstrap_servers=address))
            await producer.partitions_for(topic)  # creates the topic
            site = Site(engine, tmp_path, build_input_settings(f"kafka://{address}/{topic}"))
            site.send = send_with(lambda number: producer.send(topic, b"%d" % number))
        elif request.param == "feed":
            feed = stack.enter_context(FeedServer())
            site = Site(engine, tmp_path, build_feed_settings(feed.url))
            site.send = lambda *numbers: setattr(feed, "document", encode_readings(*numbers))
        else:
            site = Site(engine, tmp_path, build_post_settings())
            site.send = send_with(post)
        running = running_connectors(site.build_config("old"), engine.scheduler, site)
        site.connectors = await stack.enter_async_context(running)
        if request.param == "mqtt":
            await until(lambda: "SUBACK" in mosquitto.log.read_text())
        yield site
        site.may_proceed.set()


@pytest.fixture(autouse=True)
def short_backoff(monkeypatch):
    monkeypatch.setattr(Backoff, "next_delay_s", lambda _: 0.01)


KAFKA = pytest.param("kafka", marks=[pytest.mark.slow, pytest.mark.timeout(300)])


def for_kinds(*kinds):
    return pytest.mark.parametrize("site", kinds, indirect=True)


with_and_without_reconnect = pytest.mark.parametrize("more", [{}, {"timeout_s": 99}], ids=["in place", "reconnect"])


@pytest.mark.slow
@for_kinds("mqtt", KAFKA, "feed", "post")
@with_and_without_reconnect
async def test_old_updates_end_before_the_commit_and_new_ones_begin_after_it(site, more):
    site.may_proceed.clear()
    site.send(*range(20))
    await site.reload_during_update(**more)
    site.send(20)
    await until(lambda: "new" in site.events and not site.health()["waiting"])
    assert site.events[0] == "old"
    assert site.events == sorted(site.events, key=["old", "commit", "new"].index)


@pytest.mark.slow
@for_kinds("mqtt", KAFKA, "post")
@with_and_without_reconnect
@pytest.mark.parametrize("is_refused", [False, True])
async def test_messages_during_a_commit_get_the_settings_that_follow_it(site, readings, more, is_refused):
    with contextlib.suppress(ConfigError):
        async with changing_settings(site.connectors, site.build_config("new", **more)):
            site.send(1, 2, 3)
            await site.engine.scheduler.call_on_core()
            if is_refused:
                raise ConfigError("another part has failed")
    await until(lambda: site.health()["taken"] == 3)
    assert (site.events, await readings()) == (["old" if is_refused else "new"] * 3, [1, 2, 3])


@for_kinds("post")
async def test_retry_changes_its_settings_between_two_messages(site, readings):
    site.error = RequestError("refused")
    site.send(1, 2, 3)
    await until(lambda: site.health()["refused"] == 3)
    site.error = None
    for state in site.events, site.has_submitted, site.may_proceed:
        state.clear()
    await asyncio.gather(site.retry(), site.reload_during_update())
    assert (site.events, await readings()) == (["old", "commit", "commit", "new", "new"], [1, 2, 3])


@pytest.mark.slow
@for_kinds("mqtt", KAFKA)
@pytest.mark.parametrize("path", ["$body", "$.missing"])
async def test_batch_with_a_lost_response_is_not_applied_again_by_new_settings(site, readings, path):
    site.error = UpdateOutcomeUnknown("the response was lost")
    await site.reload("old", batch=3)
    site.send(*range(10))
    await until(lambda: "old" in site.events)
    await site.reload(batch=10, bindings={"n": path, "at": "$time"})
    await until(lambda: site.health()["taken"] == 10)
    await site.reload()
    await site.retry()
    assert await readings() == [*range(10)]


@for_kinds("mqtt", KAFKA, "feed")
async def test_overload_sets_nothing_aside_and_a_reload_ends_the_wait(site, readings, monkeypatch):
    monkeypatch.setattr(Backoff, "next_delay_s", lambda _: 0 if len(site.events) < 10 else 3600)
    site.error = DeadlineExceeded("the request has waited too long in the queue")
    site.send(1)
    await until(lambda: len(site.events) == 10)
    assert (site.health()["refused"], site.health()["waiting"]) == (0, 1)
    await site.reload()
    await until(lambda: "new" in site.events)
    assert await readings() == [1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("site", "attempt_count"),
    [("mqtt", 3), pytest.param("kafka", 3, marks=KAFKA.marks), ("feed", 3), ("post", 1)],
    indirect=["site"],
)
async def test_update_that_always_times_out_is_set_aside_and_reported(site, readings, attempt_count):
    site.error = UpdateTimedOut("longer than limits.update_s")
    for number in 1, 2:
        site.send(number)
        await until(lambda: site.health()["refused"] == number and not site.health()["waiting"])  # noqa: B023
        assert "limits.update_s" in site.health()["trouble"]
    assert len(site.events) == attempt_count + 1
    assert (await site.retry()).refused == 2
    await site.reload()
    await site.retry()
    assert (await readings(), site.health()["set_aside"], site.health()["trouble"]) == ([1, 2], 0, "")


@for_kinds("mqtt", KAFKA)
async def test_update_that_times_out_once_is_applied(site, readings, monkeypatch):
    monkeypatch.setattr(Backoff, "next_delay_s", lambda _: setattr(site, "error", None) or 0)
    for number in range(1, 5):
        site.error = UpdateTimedOut("longer than limits.update_s")
        site.send(number)
        await until(lambda: site.health()["taken"] == number)  # noqa: B023
    assert (await readings(), len(site.events)) == ([1, 2, 3, 4], 8)


@for_kinds("post")
@pytest.mark.parametrize(
    ("sender", "choose_key"), [("", str), ("cloud", lambda: "k"), (OWNER_OF_GENERATED_KEYS, lambda: uuid.uuid4().hex)]
)
async def test_post_that_is_repeated_after_timeouts_leaves_no_copy(site, sender, choose_key):
    def post():
        return site.connectors.apply_post(Post("a", encode_readings(1), sender=sender, idempotency_key=choose_key()))

    site.error = UpdateTimedOut("longer than limits.update_s")
    for _ in range(2):
        with pytest.raises(UpdateTimedOut):
            await post()
        assert site.health()["set_aside"] == 1
    site.error = None
    await post()
    assert (site.health()["set_aside"], site.health()["trouble"]) == (0, "")


@for_kinds("post")
async def test_totals_keep_the_counts_of_replaced_and_removed_inputs(site):
    for count, config in (2, site.build_config("new", timeout_s=99)), (4, Config()):
        site.send(1, "no number")
        await until(lambda: site.health()["taken"] == 2)
        async with changing_settings(site.connectors, config):
            pass
        totals = site.connectors.status().report["inputs"]
        assert (totals["taken"], totals["refused"]) == (count, count // 2)
    assert (totals["set_aside"], totals["of"]) == (0, {})
