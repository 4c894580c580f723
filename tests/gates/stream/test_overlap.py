"""Tests for the `overlap` parameter and its response header, in every format and through workers."""

from __future__ import annotations

import asyncio
import json

import pytest
from websockets.asyncio.client import connect

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import CONSUMED_EVENT_SIZE_LIMITS

from .serving import serving
from .workers.test_workers import working

OVERLAP = "triplewire-overlap"
SEEN = "last-seen=3&overlap=10"


async def publish_sample_events(port):
    """Publish two events, and 20 s later five more within two seconds, by the history's clock."""
    clock = port.stream.history.clock
    now = clock()
    port.stream.history.clock = lambda: now
    for number, later in enumerate((0, 0, 20, 20.5, 21, 21, 22), -1):
        port.stream.history.clock = lambda later=later: now + later
        await port.publish(number)
    port.stream.history.clock = clock


@pytest.mark.parametrize(
    ("path", "header"),
    [
        ("/events/stream", "Accept: */*"),
        ("/events/stream", "Accept-Encoding: deflate"),
        ("/events/compressed", "Accept: */*"),
        ("/events/priority", "Accept: */*"),
        ("/events/stream", "Last-Event-ID: 3"),
    ],
)
async def test_overlap_parameter_replays_events_before_the_last_seen_one_then_continues_live(path, header):
    async with serving() as port:
        await publish_sample_events(port)
        query = SEEN if "Last-Event-ID" not in header else "last-seen=1&overlap=10"
        consumer = await port.follow(f"{path}?{query}", header)
        assert consumer.headers[OVERLAP] == "10.000"
        assert await consumer.ids(5) == ["1", "2", "3", "4", "5"]
        await port.publish(6)
        assert await consumer.ids(1) == ["6"]
        assert consumer.nothing_more()


async def test_overlap_parameter_replays_earlier_events_in_ldjson_sse_websocket_and_long_poll():
    async with serving() as port:
        await publish_sample_events(port)
        lines = await port.follow(f"/events/stream?{SEEN}", "Accept: application/x-ldjson")
        value = b""
        while value.count(b"\r\n") < 5:
            value += await lines.text()
        assert [json.loads(line)["Event-Id"] for line in value.splitlines()] == ["1", "2", "3", "4", "5"]
        events = await port.follow(f"/events/stream?{SEEN}", "Accept: text/event-stream")
        assert (await events.text()).startswith(b"id: 1\n")
        for access in ("stream", "priority"):
            url = f"ws://127.0.0.1:{port.number}/events/{access}?{SEEN}"
            async with connect(url, subprotocols=["ztreamy-stream"], proxy=None) as socket:
                assert socket.response.headers[OVERLAP] == "10.000"
                results = EventReader(CONSUMED_EVENT_SIZE_LIMITS).feed(await asyncio.wait_for(socket.recv(), 30))
                assert [each.event_id for each in results] == ["1", "2", "3", "4", "5"]
        poll = await port.request("GET", f"/events/long-polling?{SEEN}", "Accept: application/json")
        assert [each["Event-Id"] for each in json.loads(await poll.body())] == ["1", "2", "3", "4", "5"]


async def test_overlap_url_parameter_is_not_treated_as_an_event_filter():
    chosen = []

    def select(feed, conditions):
        chosen.append(conditions)
        return feed

    async with serving(get_filtered_feed=select) as port:
        await publish_sample_events(port)
        consumer = await port.follow(f"/events/stream?{SEEN}&source=src-1")
        assert await consumer.ids(5) == ["1", "2", "3", "4", "5"]
        await port.follow(f"/events/stream?{SEEN}")
        assert chosen == [(("source", "src-1"),)]


async def test_response_header_reports_how_many_seconds_before_the_last_seen_event_are_replayed():
    async with serving() as port:
        await publish_sample_events(port)
        for query, reported in (
            ("last-seen=3&overlap=60", "21.000"),
            ("last-seen=3&overlap=0", "0.000"),
            ("last-seen=none&overlap=10", None),
            ("last-seen=3", None),
            ("overlap=10", None),
        ):
            for method in ("GET", "HEAD"):
                client = await port.request(method, f"/events/stream?{query}")
                assert (client.status, client.headers.get(OVERLAP)) == (200, reported)
        client = await port.request("GET", "/events/stream?last-seen=3&overlap=soon")
        assert client.status == 400
        assert "overlap" in (await client.error())["error_description"]


async def test_unknown_last_seen_id_replays_the_whole_history_despite_an_overlap_parameter():
    async with serving() as port:
        await publish_sample_events(port)
        consumer = await port.follow("/events/stream?last-seen=none&overlap=1")
        assert await consumer.ids(7) == ["-1", "0", "1", "2", "3", "4", "5"]


@pytest.mark.parametrize("access", ["stream", "compressed", "priority"])
async def test_unknown_last_seen_id_replays_only_the_seconds_that_the_consumer_says_it_was_away(access):
    async with serving() as port:
        await publish_sample_events(port)
        history = port.stream.history
        clock = history.clock
        history.clock = lambda: clock() + 30.0  # 30 s after the first events
        consumer = await port.follow(f"/events/{access}?last-seen=none&overlap=1.5&away=8")
        assert OVERLAP not in consumer.headers, "the consumer must assume a gap"
        assert await consumer.ids(3) == ["3", "4", "5"]
        poll = await port.request("GET", "/events/long-polling?last-seen=none&away=8.6")
        results = EventReader(CONSUMED_EVENT_SIZE_LIMITS).feed(await poll.body())
        assert [each.event_id for each in results] == ["5"]


@pytest.mark.slow
async def test_worker_processes_replay_events_before_the_last_seen_one_if_overlap_is_requested():
    async with working(2) as port:
        await publish_sample_events(port)
        for _ in range(6):
            consumer = await port.follow(f"/events/compressed?{SEEN}")
            assert consumer.headers[OVERLAP] == "10.000"
            assert await consumer.ids(5) == ["1", "2", "3", "4", "5"]
