"""Tests of the notices about ignored parameters, duplicates, missed events and refusals, with and without workers."""

from __future__ import annotations

import json
import re

import pytest
from websockets.asyncio.client import connect

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.wire.items import Item, encode_event
from triplewire.broker.wire.positions import POSITION_EVENT_TYPE, parse_position
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.filters.parsed_event import ParsedEvent
from triplewire.gates.stream.filters.unparsed_events import UNPARSED_EVENTS

from ..serving import item, serving
from ..workers.test_workers import working


@pytest.fixture(params=[0, pytest.param(1, marks=pytest.mark.slow)])
async def port(request):
    stream, gate = {"history_items": 2}, {"unindexed_filters": 1, "poll_s": 0.01}
    select = FilteredFeedCache(StreamGateConfig(**gate), LimitsConfig()).get_feed
    async with (
        working(1, stream=stream, gate=gate)
        if request.param
        else serving(stream, gate=gate, get_filtered_feed=select) as port
    ):
        yield port


async def test_misspelled_or_empty_parameter_is_refused(port):
    for method, endpoint in (("GET", "stream"), ("HEAD", "compressed"), ("GET", "long-polling"), ("POST", "publish")):
        for parameters in ("event_type=t", "event-type=t&source="):
            client = await port.request(method, f"/events/{endpoint}?{parameters}")
            assert client.status == 400
    assert (await port.follow("/events/stream?source=a&away=1&region=north")).status == 200


async def test_cache_buster_is_ignored(port):
    for parameters in ("_=1799157600000", "_="):
        assert (await port.request("GET", f"/events/long-polling?non-blocking=1&{parameters}")).status == 200


async def test_publisher_is_told_the_number_of_duplicates(port):
    for endpoint, names, count in (
        ("publish", "a", None),
        ("publish", "ab", "1"),
        ("publish-cont", "ab", "2"),
    ):
        body = b"".join(encode_event(item(name)) for name in names)
        client = await port.request("POST", f"/events/{endpoint}", "Content-Type: application/ztreamy-event", body=body)
        assert (client.status, client.headers.get("triplewire-duplicates")) == (200, count)


async def test_gap_is_reported_only_if_events_may_be_missing(port):
    start = (await port.follow()).headers["triplewire-position"]
    assert "triplewire-gap" not in (await port.follow(f"/events/stream?last-seen={start}")).headers
    await port.post([item(name) for name in "abcd"])
    for path in ("stream", "priority?source=src-1", "long-polling"):
        for last_seen, gap in ((start, "true"), ("a", "true"), ("b", None), ("c", None)):
            client = await port.follow(f"/events/{path}", f"Last-Event-ID: {last_seen}")
            assert client.headers.get("triplewire-gap") == gap
            assert client.headers.get("triplewire-history-after") == (gap and "b")


async def test_browser_can_ask_for_a_gap_event_and_resume_from_it(port):
    await port.post([item(name) for name in "abcd"])
    path = "/events/stream?gap-event=1&last-seen="
    assert b"Triplewire-History-Gap" in await (await port.follow(f"{path}a", "Accept: text/event-stream")).text()
    async with connect(f"ws://127.0.0.1:{port.number}{path}a", proxy=None) as websocket:
        event = json.loads(await websocket.recv())
    assert event["Event-Type"] == "Triplewire-History-Gap"
    assert await (await port.follow(path + event["Event-Id"])).ids(2) == ["c", "d"]


async def test_refusal_of_a_filter_names_the_setting(port):
    await port.follow("/events/stream?triple=*+*+*")
    await port.follow("/events/stream?source=a")
    refused = await port.request("GET", "/events/stream?triple=?x+*+?x")
    assert (refused.status, await refused.body()) == (503, b"")
    assert "stream.unindexed_filters" in refused.headers["triplewire-error"]


async def test_past_events_limit_does_not_apply_to_a_reconnect():
    async with serving() as port:
        await port.publish(*"abc")
        assert await (await port.follow("/events/stream?past-events-limit=1", "Last-Event-ID: a")).ids(1) == ["b"]
        assert await (await port.follow("/events/stream?past-events-limit=1&last-seen=a")).ids(1) == ["c"]


async def test_only_an_event_source_gets_a_retry_delay_instead_of_a_temporary_refusal():
    browser = ("Accept: text/event-stream", "User-Agent: Mozilla/5.0")
    async with serving() as port:
        assert (await port.request("GET", "/other/stream", *browser, "Cache-Control: no-cache")).status == 404
        port.server.refuse_new_clients()
        assert (await port.request("GET", "/events/stream", *browser)).status == 503
        client = await port.request("GET", "/events/stream", *browser, "Cache-Control: no-cache")
        assert (client.status, (await client.body())[:6]) == (200, b"retry:")


async def test_json_numbers_keep_their_digits():
    body = b'{"a":[12345678901234567.891,21.50,1.5]}'
    event = b'{"Event-Id":"e","Source-Id":"s","Syntax":"application/json","Body":%b}' % body
    async with serving() as port:
        assert await port.post(event, media_type="application/json") == 200
        assert body in await (await port.follow("/events/stream?last-seen=x", "Accept: Application/X-LDJSON")).text()


async def test_events_with_invalid_rdf_are_counted_once():
    count = UNPARSED_EVENTS.count
    for syntax in ("text/turtle", "text/turtle", "text/ttl", "text/plain"):
        assert not ParsedEvent(Item(f"unparsed {syntax}", "s", syntax, b"<a> <b> <c>")).quads
    assert UNPARSED_EVENTS.count == count + 2


@pytest.mark.parametrize(
    ("head", "expected"),
    [
        (b"GET /events/stream HTTP/1.1", b"HTTP/1.1 200"),
        (b"GET /events/stream HTTP/1.0\r\nExpect: 100-continue", b"HTTP/1.1 200"),
        (b"GET /events/stream HTTP/1.0\r\nAccept: text/event-stream;q=0", b"application/ztreamy-stream"),
        (
            b"GET /events/stream HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            b"Sec-WebSocket-Version: 8",
            b"Sec-WebSocket-Version: 13",
        ),
    ],
)
async def test_unusual_requests_get_the_right_responses(head, expected):
    async with serving() as port:
        client = await port.connect()
        client.writer.write(head + b"\r\n\r\n")
        assert expected in await client.reader.readuntil(b"\r\n\r\n")


@pytest.mark.parametrize("query", ["gap-event=1", "positions=1"])
async def test_requested_positions_are_named_server_sent_events_with_data(port, query):
    client = await port.follow(f"/events/stream?{query}", "Accept: text/event-stream")
    opening = await client.text()
    await port.publish("a")
    first, event, last, _ = (opening + await client.text()).decode().split("\n\n")
    assert event.startswith("id: a\ndata: ")
    for position, event_id in ((first, ""), (last, "a")):
        fields = dict(line.split(": ", 1) for line in position.split("\n"))
        assert fields["event"] == "position"
        assert fields["id"] == json.loads(fields["data"])["Event-Id"]
        assert parse_position(fields["id"]).event_id == event_id


async def test_other_server_sent_events_start_with_only_an_id(port):
    client = await port.follow("/events/stream", "Accept: text/event-stream")
    assert await client.text() == f"id: {client.headers['triplewire-position']}\n\n".encode()
    await port.post([item("a", event_type=POSITION_EVENT_TYPE)])
    assert re.fullmatch(rb"id: a\ndata: .*\n\n", await client.text())
