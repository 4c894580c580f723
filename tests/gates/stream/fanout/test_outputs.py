"""Tests that slow consumers use bounded memory, never get partial events, and catch up."""

from __future__ import annotations

import asyncio
import json
import random
from dataclasses import replace

import pytest
from support.loop_control import advance_loop_clock
from support.waiting import until

from triplewire.gates.stream.fanout import fanout as outputs
from triplewire.gates.stream.fanout.deflate import compress_self_contained_blocks

from ..serving import on_uvloop, serving

BODY = b"0123456789abcdef" * 4096  # 64 KiB; many of these overflow a socket's buffer


async def slow_consumer(port, path, *headers):
    """Connect a consumer that does not read from its socket."""
    consumer = await port.follow(path, *headers)
    consumer.reader._transport.pause_reading()
    return consumer


async def fill(port, numbers):
    for number in numbers:
        await port.publish(number, body=b"%d" % number + BODY)
        await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)


def fanouts(port):
    return list(port.server._consumers._groups_by_feed_and_endpoint.values())


def max_unread_bytes(port):
    """Return the size of the largest write buffer of any consumer."""
    return max(
        each.transport.get_write_buffer_size()
        for fanout in fanouts(port)
        for output in fanout._broadcasters
        for each in [
            *output._catching_up_consumers,
            *(some for audience in output._list_broadcast_sets() for some in audience.list_consumers()),
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "header"),
    [
        ("/events/stream", "X: y"),
        ("/events/compressed", "X: y"),
        ("/events/priority", "X: y"),
        ("/events/stream", "Accept: application/x-ldjson"),
    ],
)
@on_uvloop
async def test_writes_to_a_slow_consumer_pause_and_it_later_receives_every_event(path, header):
    body = {"level": 1, "history_bytes": 1 << 30}
    async with serving(body, gate={"unread_bytes": 300_000}) as port:
        consumer, other = await slow_consumer(port, path, header), await port.follow(path, header)
        reading = asyncio.create_task(_ids(other, 120, lines="ldjson" in header))
        rng = random.Random(1)  # Repeated bytes would compress to almost nothing.
        for number in range(120):
            await port.publish(number, body=rng.randbytes(40_000).hex().encode())
            await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)
            assert max_unread_bytes(port) < 300_000 + 120_000
        assert await reading == [str(number) for number in range(120)]
        assert port.server.slow_consumer_skip_count > 0
        assert port.server.slow_consumer_skip_count > 0
        consumer.reader._transport.resume_reading()
        assert await _ids(consumer, 120, lines="ldjson" in header) == [str(n) for n in range(120)]
        await port.publish("live")
        assert await _ids(consumer, 1, lines="ldjson" in header) == ["live"]
        assert not any(output._catching_up_consumers for fanout in fanouts(port) for output in fanout._broadcasters)


async def _ids(consumer, count, *, lines=False):
    if not lines:
        return await consumer.ids(count)
    results = []
    while len(results) < count:
        text = await consumer.text()
        assert text.endswith(b"\r\n")
        results += [json.loads(line)["Event-Id"] for line in text.splitlines()]
    return results


@pytest.mark.slow
@on_uvloop
async def test_slow_consumer_is_disconnected_if_its_unsent_events_were_evicted_from_the_history():
    async with serving({"history_items": 5}, gate={"unread_bytes": 100_000}) as port:
        consumer = await slow_consumer(port, "/events/stream")
        await fill(port, range(200))
        consumer.reader._transport.resume_reading()
        ids = await _ids_to_the_end(consumer)
        assert ids == list(range(len(ids)))
        assert 0 < len(ids) < 195
        assert port.server.slow_consumer_skip_count == 1
        again = await port.follow(f"/events/stream?last-seen={ids[-1]}")
        assert await again.ids(5) == ["195", "196", "197", "198", "199"]
        await port.publish("live")
        assert await again.ids(1) == ["live"]


@pytest.mark.parametrize(
    ("path", "header"),
    [
        ("/events/stream", "X: y"),
        ("/events/compressed", "X: y"),
        ("/events/priority", "X: y"),
    ],
)
@on_uvloop
@pytest.mark.slow
async def test_replay_ends_cleanly_when_history_evicts_unsent_events(path, header):
    async with serving({"history_items": 60, "history_bytes": 1 << 30, "level": 1}) as port:
        rng = random.Random(1)

        async def publish(number):
            await port.publish(number, body=rng.randbytes(200_000).hex().encode())
            await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)

        for number in range(60):
            await publish(number)
        consumer = await slow_consumer(port, f"{path}?last-seen=none", header)
        for number in range(60, 130):
            await publish(number)
        consumer.reader._transport.resume_reading()
        received = await _ids_to_the_end(consumer)
        assert received == list(range(len(received)))
        assert 0 < len(received) < 60
        await until(lambda: not port.server.consumer_count)
        again = await port.follow(f"{path}?last-seen={received[-1]}", header)
        assert await again.ids(60) == [str(number) for number in range(70, 130)]


async def test_event_too_large_for_the_history_is_still_delivered_to_connected_consumers():
    settings = {"history_bytes": 1_000, "window_s": 60, "max_window_s": 60}
    async with serving(settings) as port:
        await port.publish("e1")
        await until(lambda: port.stream.last_sent_event_number == 1)
        await port.publish("large", body=b"x" * 2_000)
        consumer = await port.follow("/events/stream?last-seen=e1")
        await advance_loop_clock(60)
        assert await consumer.ids(1) == ["large"]
        await port.publish("e3")
        await advance_loop_clock(60)
        assert await consumer.ids(1) == ["e3"]


async def _ids_to_the_end(consumer):
    """Read a response to its clean end, and return its event IDs as integers."""
    results = []
    while items := consumer._items.feed(await consumer.text()):
        results += [int(each.event_id) for each in items]
    assert await consumer.reader.read() == b""
    return results


@pytest.mark.slow
@on_uvloop
async def test_slow_consumer_is_disconnected_if_the_policy_for_unread_data_is_close():
    async with serving(gate={"unread_bytes": 100_000, "unread": "close"}) as port:
        await slow_consumer(port, "/events/stream")
        good = await port.follow()
        reading = asyncio.create_task(good.ids(200))
        await fill(port, range(200))
        assert await reading == [str(number) for number in range(200)]
        await until(lambda: port.server.consumer_count == 1)


@pytest.mark.slow
@on_uvloop
async def test_long_history_is_replayed_with_bounded_buffer():
    async with serving({"history_bytes": 1 << 30}, gate={"unread_bytes": 300_000}) as port:
        await fill(port, range(300))
        consumers = [await slow_consumer(port, "/events/stream?last-seen=none") for _ in range(3)]
        assert max_unread_bytes(port) < 600_000
        await fill(port, [300])
        for consumer in consumers:
            consumer.reader._transport.resume_reading()
            assert await consumer.ids(301) == [str(number) for number in range(301)]


@on_uvloop
async def test_consumers_resuming_from_the_same_event_share_the_compressed_replay_data():
    async with serving() as port:
        await port.publish(*range(50))
        await until(lambda: port.stream.last_sent_event_number == 50)
        for _ in range(20):
            await port.follow("/events/compressed?last-seen=9")
        (fanout,) = fanouts(port)
        (output,) = fanout._broadcasters
        assert len(output._temporary_replay_chunks) == 1
        assert len(output._shared_compressors) == 1


async def publish_small(port, numbers):
    """Publish small events in one request, and wait until they are sent."""
    await port.publish(*numbers)
    await until(lambda: port.stream.last_sent_event_number == port.stream.history.last_event_number)


@on_uvloop
@pytest.mark.slow
async def test_repeated_replays_of_the_whole_history_reuse_already_compressed_chunks(monkeypatch):
    compressed = []
    monkeypatch.setattr(
        outputs,
        "compress_self_contained_blocks",
        lambda plain, level: compressed.append(len(plain)) or compress_self_contained_blocks(plain, level),
    )
    async with serving({"history_items": 2000}) as port:
        await port.follow("/events/compressed")
        await publish_small(port, range(2000))
        for first in range(0, 400, 10):
            consumer = await port.follow("/events/compressed?last-seen=unknown")
            assert await consumer.ids(2000) == [str(number) for number in range(first, first + 2000)]
            await consumer.close()
            await publish_small(port, range(first + 2000, first + 2010))
        assert sum(compressed) < 9 * port.stream.history.size_bytes  # for 40 consumers


@on_uvloop
async def test_compressed_replay_cache_drops_evicted_events_and_obeys_the_history_size_limit(monkeypatch):
    async with serving({"history_items": 600}) as port:
        await port.follow("/events/compressed")
        await publish_small(port, range(600))
        (fanout,) = fanouts(port)
        (output,) = fanout._broadcasters
        await (await port.follow("/events/compressed?last-seen=unknown")).ids(600)
        assert [*output._cached_replay_chunks] == [0, 256]
        assert output._replay_cache_bytes == sum(len(piece.data) for piece in output._cached_replay_chunks.values())
        await publish_small(port, range(600, 700))
        assert [*output._cached_replay_chunks] == [256]
        await publish_small(port, range(700, 1300))
        assert (output._cached_replay_chunks, output._replay_cache_bytes) == ({}, 0)
        monkeypatch.setattr(fanout.feed, "config", replace(fanout.feed.config, history_bytes=1))
        await (await port.follow("/events/compressed?last-seen=unknown")).ids(600)
        assert len(output._cached_replay_chunks) == 1


@pytest.mark.slow
@on_uvloop
async def test_no_events_are_written_after_response_has_ended():
    async with serving({"history_bytes": 1 << 30}, gate={"unread_bytes": 10_000_000}) as port:
        consumer = await slow_consumer(port, "/events/stream")
        await fill(port, range(80))
        (fanout,) = fanouts(port)
        (output,) = fanout._broadcasters
        (served,) = (each for audience in output._list_broadcast_sets() for each in audience.list_consumers())
        assert served.is_writing_paused
        served.end_for_invalid_token()
        await fill(port, range(80, 90))
        consumer.reader._transport.resume_reading()
        assert await consumer.ids(80) == [str(number) for number in range(80)]
        assert await consumer.chunk() == b""
        assert await consumer.reader.read() == b""
        await until(lambda: not port.server.consumer_count)
