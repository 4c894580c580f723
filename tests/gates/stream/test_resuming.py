"""Tests that a consumer resumes without loss at a server that has its events in another order."""

from __future__ import annotations

import asyncio
import contextlib
from urllib.parse import quote

import pytest
from support.waiting import until

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.positions import get_position_after
from triplewire.clients.streams import AsyncStreamConsumer, StreamSettings
from triplewire.gates.stream.port.resuming import decide_resumption
from triplewire.gates.stream.requests import ReplayParameters
from triplewire.gates.stream.stream import open_stream

from .serving import item, serving

SETTINGS = StreamSettings(backoff_first_s=0.001, backoff_longest_s=0.01)


def get_url(port):
    return f"http://127.0.0.1:{port.number}/events"


def accept(port, names):
    """Add events to the stream. The first letter of each name is the relay at which it was published."""
    port.stream.accept_events([item(name, aggregator_ids=(name[0],), timestamp="t") for name in names.split()], "")


@contextlib.asynccontextmanager
async def consuming(*urls, **options):
    """Run a consumer, and provide the list of its events' IDs, with "gap" for each call of `on_gap`."""
    received = []

    async def consume():
        async for event in consumer:
            received.append(event.event_id)  # noqa: PERF401 - the stream never ends

    async with AsyncStreamConsumer(
        *urls, settings=SETTINGS, on_gap=lambda _: received.append("gap"), **options
    ) as consumer:
        assert not consumer.is_connected
        task = asyncio.create_task(consume())
        await until(lambda: consumer.is_connected)
        try:
            yield received
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def expect(port, received, names):
    """Check that the consumer has received exactly these events."""
    await port.publish("end")
    await until(lambda: "end" in received)
    assert received == [*names.split(), "end"]


@pytest.mark.parametrize(
    ("new_order", "expected"),
    [
        ("a1 a2 a3 b1 b2 b3", "a3 b3"),
        ("b1 b2 b3 a1 a2 a3", "b3 a3"),
        ("b3 b4 a1 a2 a3", "gap b4 a3"),  # b3 has been evicted
    ],
)
async def test_consumer_gets_all_events_of_a_relay_that_has_restarted(new_order, expected):
    async with contextlib.AsyncExitStack() as stack:
        async with serving() as old:
            received = await stack.enter_async_context(consuming(get_url(old)))
            accept(old, "a1 b1 a2 b2")
            await until(lambda: len(received) == 4)
        async with serving(
            {"overlay": True, "history_items": 4 if "gap" in expected else 100}, gate={"port": old.number}
        ) as new:
            accept(new, new_order)
            await until(lambda: "a3" in received)
            await expect(new, received, f"a1 b1 a2 b2 {expected}")


@pytest.mark.parametrize(("earlier_relays", "has_gap"), [((), True), (("other",), False)])
async def test_event_that_its_publisher_repeats_after_a_restart_does_not_hide_a_gap(earlier_relays, has_gap):
    config = StreamConfig(overlay=True, source_id="fixed")
    old, new = (open_stream("events", config, asyncio.get_running_loop()) for _ in range(2))
    for stream in (old, new):
        await stream.publish([item("a1", aggregator_ids=earlier_relays, timestamp="t")], "")
    position = get_position_after(old.history.find_entry_by_event_id("a1").event, old.history.identity.epoch)
    assert decide_resumption(new, ReplayParameters(position.encode(), None)).has_gap == has_gap
    old.close()
    new.close()


async def test_restarted_consumer_gets_all_events_of_a_restarted_relay(tmp_path):
    async with serving() as old, consuming(get_url(old), state=tmp_path / "seen") as received:
        accept(old, "a1 b1")
        await until(lambda: len(received) == 2)
    async with serving({"overlay": True}, gate={"port": old.number}) as new:
        accept(new, "b1 b2 a1 a2")
        async with consuming(get_url(new), state=tmp_path / "seen") as received:
            await until(lambda: "a2" in received)
            await expect(new, received, "b2 a2")


async def test_restarted_consumer_gets_no_old_events_from_a_server_that_kept_running(tmp_path):
    async with serving() as port:
        async with consuming(get_url(port), state=tmp_path / "seen") as received:
            accept(port, "a1 b1 a2 b2")
            await until(lambda: len(received) == 4)
        accept(port, "a3")
        async with consuming(get_url(port), state=tmp_path / "seen") as received:
            await expect(port, received, "a3")


@pytest.mark.parametrize(
    ("before", "at_second", "expected"),
    [("", "a2 a3", "a2 a3"), ("a0 a1", "a0 a1 a2 a3", "a2 a3"), ("a0 a1", "a3", "gap a3")],
)
async def test_consumer_that_loses_its_relay_before_the_first_event_resumes_at_another(before, at_second, expected):
    async with serving() as second, contextlib.AsyncExitStack() as stack:
        async with serving() as first:
            accept(first, before)
            received = await stack.enter_async_context(consuming(get_url(first), get_url(second)))
            accept(second, at_second)
        await expect(second, received, expected)


async def test_consumer_reports_why_it_is_not_connected():
    async with contextlib.AsyncExitStack() as stack:
        async with serving() as port:
            consumer = await stack.enter_async_context(AsyncStreamConsumer(get_url(port), settings=SETTINGS))
            task = asyncio.ensure_future(anext(aiter(consumer)))
            await until(lambda: consumer.is_connected)
        await until(lambda: consumer.connection_error is not None and not consumer.is_connected)
        async with serving(gate={"port": port.number}) as port:
            await until(lambda: consumer.is_connected)
            assert consumer.connection_error is None
            await port.publish("e")
            await task


async def test_browser_resumes_after_an_id_outside_ascii():
    async with serving() as port:
        await port.publish("one", "größe", "three")
        by_header = await port.follow("/events/stream", "Last-Event-ID: größe")
        by_parameter = await port.follow(f"/events/stream?last-seen={quote('größe')}")
        assert await by_header.ids(1) == await by_parameter.ids(1) == ["three"]


@pytest.mark.parametrize("path", ["stream", "long-polling?non-blocking=1", "stream?last-seen=e&overlap=1"])
async def test_web_pages_may_read_the_headers_for_resuming(path):
    async with serving() as port:
        await port.publish("e")
        headers = (await port.request("GET", f"/events/{path}")).headers
        exposed = headers["access-control-expose-headers"].lower().split(", ")
        assert sorted(exposed) == sorted(name for name in headers if name.startswith("triplewire-"))


async def test_relay_that_waits_in_vain_for_the_last_event_skips_no_later_one(monkeypatch):
    async with serving({"overlay": True}) as port:
        history = port.stream.history
        read_clock, offsets = history.clock, [0.0]
        history.clock = lambda: read_clock() + offsets[0]

        async def wait_for_a_minute(*_):
            offsets[0] = 60.0

        monkeypatch.setattr("triplewire.gates.stream.port.server.wait_for_relayed_event", wait_for_a_minute)
        accept(port, "a2")
        client = await port.follow("/events/stream?last-seen=alive:.:a1&away=30")
        accept(port, "a3")
        assert offsets == [60.0]
        assert await client.ids(1) == ["a2"]
