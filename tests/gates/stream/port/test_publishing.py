"""Tests for atomic and continuous publishing over HTTP."""

from __future__ import annotations

import asyncio
import gzip
import json
import zlib

import pytest
from support.loop_control import run_ready_tasks
from support.waiting import until

from triplewire.broker.errors import Overloaded
from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.port.publishing import PublishBodyMemoryBudget
from triplewire.gates.stream.sources.reader import ReplayReader

from ..serving import item, serving

NATIVE = "application/ztreamy-event"
JSON = "application/json"
JSON_EVENT = {"Event-Id": "j1", "Source-Id": "s", "Syntax": "text/plain", "Body": "x"}


@pytest.mark.parametrize(
    ("body", "media_type", "ids"),
    [
        (encode_event(item(1)), NATIVE, ["1"]),
        (encode_event(item(1)) + encode_event(item(2)), f"{NATIVE}; charset=utf-8", ["1", "2"]),
        (encode_event(item(1)), "application/x-ztreamy-event", ["1"]),
        (json.dumps(JSON_EVENT).encode(), JSON, ["j1"]),
        (json.dumps([JSON_EVENT, JSON_EVENT | {"Event-Id": "j2"}]).encode(), JSON, ["j1", "j2"]),
        (json.dumps(JSON_EVENT).encode() + b"\r\n", "application/x-ldjson", ["j1"]),
        (b"", NATIVE, []),
        (b"", JSON, []),
    ],
)
async def test_events_are_accepted_in_every_supported_format(body, media_type, ids):
    async with serving() as port:
        client = await port.request("POST", "/events/publish", f"Content-Type: {media_type}", body=body)
        assert (client.status, client.headers["content-length"]) == (200, "0")
        assert [entry.event.event_id for entry in port.stream.history] == ids


@pytest.mark.parametrize(
    ("body", "media_type", "status"),
    [
        (encode_event(item(1)) + b"\r\n", NATIVE, 400),
        (encode_event(item(1)) + b"Event-Id: 2\r\nSource-Id: s\r\n\r\n", NATIVE, 400),
        (encode_event(item(1))[:-1], NATIVE, 400),
        (encode_event(item(1)), "text/plain", 400),
        (json.dumps([JSON_EVENT, JSON_EVENT | {"Syntax": "none"}]).encode(), JSON, 400),
        (json.dumps(JSON_EVENT | {"X-A": "b\r\nX-C: d"}).encode(), JSON, 400),
        (b"{", JSON, 400),
        (encode_event(item(1, b"x" * 5000)), NATIVE, 400),
    ],
)
async def test_one_invalid_event_rejects_whole_request(body, media_type, status):
    async with serving(gate={"item_bytes": 4096}) as port:
        client = await port.request("POST", "/events/publish", f"Content-Type: {media_type}", body=body)
        assert client.status == status
        assert (await client.error())["error_description"]
        assert not len(port.stream.history)


@pytest.mark.parametrize(("coding", "pack"), [("gzip", gzip.compress), ("deflate", zlib.compress)])
async def test_compressed_body_is_accepted_up_to_inflated_size_limit(coding, pack):
    async with serving(gate={"body_bytes": 100_000}) as port:
        fine = pack(encode_event(item(1)) * 1)
        assert await port.post(fine, "/events/publish", NATIVE, f"Content-Encoding: {coding}") == 200
        bomb = pack(encode_event(item(2)) + encode_event(item(3, b"0" * 200_000)))
        assert len(bomb) < 2000
        assert await port.post(bomb, "/events/publish", NATIVE, f"Content-Encoding: {coding}") == 413
        assert await port.post(b"no", "/events/publish", NATIVE, f"Content-Encoding: {coding}") == 400
        assert await port.post(b"no", "/events/publish", NATIVE, "Content-Encoding: br") == 415
        assert [entry.event.event_id for entry in port.stream.history] == ["1"]


async def test_oversized_body_gets_413_before_it_is_complete():
    async with serving(gate={"body_bytes": 1000}) as port:
        client = await port.connect()
        await client.ask("POST", "/events/publish", f"Content-Type: {NATIVE}", "Content-Length: 1001")
        assert await client.head() == 413
        client = await port.connect()
        await client.ask("POST", "/events/publish", f"Content-Type: {NATIVE}", "Transfer-Encoding: chunked")
        client.writer.write(b"7d0\r\n" + encode_event(item(1, b"x" * 5000))[:2000] + b"\r\n")
        assert await client.head() == 413


async def test_publish_with_expect_100_continue_gets_100_and_then_200():
    async with serving() as port:
        client = await port.connect()
        body = encode_event(item(1))
        length = f"Content-Length: {len(body)}"
        await client.ask("POST", "/events/publish", f"Content-Type: {NATIVE}", length, "Expect: 100-continue")
        assert await client.head() == 100
        client.writer.write(body)
        assert await client.head() == 200


@pytest.mark.slow
async def test_body_timeout_aborts_request_without_publishing():
    async with serving(gate={"body_timeout_s": 0.05}) as port:
        client = await port.connect()
        await client.ask("POST", "/events/publish", f"Content-Type: {NATIVE}", "Content-Length: 1000")
        client.writer.write(encode_event(item(1)))
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            await client.head()
        assert not len(port.stream.history)


@pytest.mark.parametrize(
    ("media_type", "wire"),
    [
        ("application/ztreamy-stream", [encode_event(item(n)) for n in range(3)]),
        (
            "application/x-ldjson",
            [json.dumps(JSON_EVENT | {"Event-Id": str(n)}).encode() + b"\r\n" for n in range(3)],
        ),
    ],
)
async def test_continuous_publish_accepts_events_as_they_arrive(media_type, wire):
    async with serving() as port:
        client = await port.connect()
        headers = (f"Content-Type: {media_type}", "Transfer-Encoding: chunked")
        await client.ask("POST", "/events/publish-cont", *headers)
        for number, data in enumerate(wire):
            for part in (data[:9], data[9:]):
                client.writer.write(b"%x\r\n%b\r\n" % (len(part), part))
                await run_ready_tasks()
            await until(lambda number=number: port.stream.history.last_event_number == number + 1)
        client.writer.write(b"0\r\n\r\n")
        assert await client.head() == 200
        assert [entry.event.event_id for entry in port.stream.history] == ["0", "1", "2"]


async def test_invalid_event_ends_a_streaming_publish_with_400_but_earlier_events_are_kept():
    async with serving() as port:
        client = await port.connect()
        headers = ("Content-Type: application/ztreamy-stream", "Transfer-Encoding: chunked")
        await client.ask("POST", "/events/publish-cont", *headers)
        part = encode_event(item(1)) + b"\r\n" + encode_event(item(2))
        client.writer.write(b"%x\r\n%b\r\n" % (len(part), part))
        assert await client.head() == 400
        await client.body()
        assert await client.reader.read() == b""
        assert [entry.event.event_id for entry in port.stream.history] == ["1"]


async def test_disconnect_during_event_keeps_only_complete_events():
    async with serving() as port:
        consumer = await port.follow()
        client = await port.connect()
        headers = ("Content-Type: application/ztreamy-stream", "Transfer-Encoding: chunked")
        await client.ask("POST", "/events/publish-cont", *headers)
        part = encode_event(item(1)) + encode_event(item(2))[:-4]
        client.writer.write(b"%x\r\n%b\r\n" % (len(part), part))
        await until(lambda: port.stream.history.last_event_number == 1)
        client.writer.transport.abort()
        assert await consumer.ids(1) == ["1"]
        assert await port.post([item(3)]) == 200
        assert await consumer.ids(1) == ["3"]


@pytest.mark.parametrize(("path", "published_ids"), [("publish", []), ("publish-cont", ["1"])])
async def test_stream_with_store_graph_refuses_unreadable_rdf_with_the_place_of_the_error(path, published_ids):
    body = encode_event(item(1)) + encode_event(item("broken", b"<a> <b> <c> .\nex:a <b> <c> ."))
    async with serving({"store_graph": "urn:g"}) as port:
        client = await port.request("POST", f"/events/{path}", f"Content-Type: {NATIVE}", body=body)
        assert client.status == 400
        description = (await client.error())["error_description"]
        assert "broken" in description
        assert "line 2" in description
        assert [entry.event.event_id for entry in port.stream.history] == published_ids
    async with serving() as port:
        assert await port.post(body, f"/events/{path}") == 200


@pytest.mark.parametrize("path", ["publish", "publish-cont"])
@pytest.mark.parametrize(("is_stopping", "status"), [(False, 200), (True, 503)])
async def test_publisher_waits_for_a_backlog_until_it_ends_or_the_server_stops(path, is_stopping, status):
    async with serving({"history_items": 1}) as port:
        reader = ReplayReader(port.stream)
        await port.publish(1, 2)
        waiting = await port.connect()
        await waiting.ask("POST", f"/events/{path}", f"Content-Type: {NATIVE}", body=encode_event(item(3)))
        assert await port.post([]) == 200
        assert port.stream.history.last_event_number == 2
        if is_stopping:
            port.server.refuse_new_clients()
        reader.close()
        assert await waiting.head() == status
        assert port.stream.history.last_event_number == (2 if is_stopping else 3)


async def test_publishing_to_closed_stream_gets_404():
    async with serving() as port:
        port.stream.close()
        assert await port.post([item(1)]) == 404


def test_memory_budget_admits_one_oversized_request_body_but_no_other_alongside_it():
    budget = PublishBodyMemoryBudget(100)
    budget.reserve(150)
    with pytest.raises(Overloaded):
        budget.reserve(1)
    budget.reserved_bytes -= 150
    budget.reserve(60)
    budget.reserve(40)
    assert budget.reserved_bytes == 100


async def test_refused_publish_does_not_free_body_memory_reserved_by_other_requests():
    async with serving(limits={"bodies_bytes": 1000}) as port:
        pending = await port.connect()
        await pending.ask("POST", "/events/publish", f"Content-Type: {JSON}", "Content-Length: 2000")
        pending.writer.write(b" " * 900)
        await until(lambda: port.server._publish_handler._body_memory_budget.reserved_bytes == 900)

        event = item(1, b"x" * 500)
        assert [await port.post([event]) for _ in range(3)] == [503, 503, 503]
