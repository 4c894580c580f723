"""Tests for HTTP parsing on the stream port: fragmented, pipelined and invalid requests."""

from __future__ import annotations

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.loop_control import run_ready_tasks
from support.waiting import until

from triplewire.broker.wire.items import encode_event

from ..serving import item, serving

POST = (
    b"POST /events/publish HTTP/1.1\r\nHost: x\r\nContent-Type: application/ztreamy-event\r\nContent-Length: "
    b"%d\r\n\r\n%b"
)


def post(event_id):
    body = encode_event(item(event_id))
    return POST % (len(body), body)


@pytest.mark.parametrize("size", [1, 7, 10_000])
async def test_pipelined_requests_are_served_in_order_for_any_chunk_size(size):
    async with serving() as port:
        client = await port.connect()
        data = post(1) + post(2) + b"GET /events/stream?last-seen=1 HTTP/1.1\r\nHost: x\r\n\r\n"
        for start in range(0, len(data), size):
            client.writer.write(data[start : start + size])
            if size == 1:
                await asyncio.sleep(0)
        assert [await client.head() for _ in range(3)] == [200, 200, 200]
        assert await client.ids(1) == ["2"]


async def test_requests_beyond_pipeline_limit_are_all_served():
    async with serving() as port:
        client = await port.connect()
        client.writer.write(b"".join(post(number) for number in range(300)))
        assert [await client.head() for _ in range(300)] == [200] * 300
        assert [entry.event.event_id for entry in port.stream.history] == [str(n) for n in range(300)]


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"nonsense\r\n\r\n", 400),
        (b"GET /events/stream HTTP/1.1\r\nno colon\r\n\r\n", 400),
        (b"CONNECT x:1 HTTP/1.1\r\nHost: x\r\n\r\n", 400),
        (b"GET /events/stream HTTP/1.1\r\nX: " + b"x" * 70_000, 413),
        (b"GET /" + b"x" * 70_000, 413),
        (POST % (20, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"), 400),
        (b"GET /%ff%00/stream HTTP/1.1\r\nHost: x\r\n\r\n", 404),
        (b"GET /events/stream?" + b"a=b&" * 200 + b" HTTP/1.1\r\nHost: x\r\n\r\n", 400),
    ],
)
async def test_invalid_request_gets_error_and_port_keeps_working(data, status):
    async with serving() as port:
        client = await port.connect()
        client.writer.write(data)
        assert await client.head() == status
        await client.error()
        assert await port.post([item(1)]) == 200


async def test_h2c_upgrade_is_ignored():
    """Java's client sends it with every first request, even one with a body."""
    async with serving() as port:
        h2c = ("Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABkAAQAAP__")
        consumer = await port.follow("/events/stream", *h2c)
        body = encode_event(item(1))
        client = await port.request(
            "POST", "/events/publish", "Content-Type: application/ztreamy-event", *h2c, body=body
        )
        assert client.status == 200
        assert await consumer.ids(1) == ["1"]


async def test_connection_closes_after_connection_close_or_http_1_0():
    async with serving() as port:
        for version, header in (("1.1", "Connection: close"), ("1.0", "X: y")):
            path = "/events/long-polling?non-blocking=1"
            client = await port.request("GET", path, header, version=version)
            assert client.status == 200
            assert await asyncio.wait_for(client.reader.read(), 30) == b""


async def test_bytes_sent_by_a_streaming_consumer_are_ignored_and_it_still_gets_events():
    async with serving() as port:
        consumer = await port.follow()
        consumer.writer.write(b"GET / HTTP/1.1\r\n\r\n" * 1000)
        await consumer.writer.drain()
        await port.publish(1)
        assert await consumer.ids(1) == ["1"]


async def test_aborted_connections_are_unregistered():
    async with serving() as port:
        for data in (b"", b"GET / HT", post(1)[:-5], b"GET /events/stream HTTP/1.1\r\n\r\n"):
            client = await port.connect()
            client.writer.write(data)
            await client.writer.drain()
            await run_ready_tasks()
            client.writer.transport.abort()
        await until(lambda: not port.server._connections and not port.server.consumer_count)


@settings(deadline=None, max_examples=examples(60))
@given(
    st.lists(
        st.one_of(
            st.binary(max_size=60),
            st.sampled_from(
                [
                    b"GET /events/stream HTTP/1.1\r\n",
                    b"Host: x\r\n",
                    b"\r\n",
                    b"\r\n\r\n",
                    post(1),
                    b"HTTP/1.1",
                ]
            ),
        ),
        max_size=8,
    )
)
def test_arbitrary_bytes_do_not_affect_other_clients(parts):

    async def meet():
        async with serving() as port:
            client = await port.connect()
            for part in parts:
                client.writer.write(part)
                await asyncio.sleep(0)
            client.writer.transport.abort()
            consumer = await port.follow("/events/stream?last-seen=x")
            assert await port.post([item("last")]) == 200
            while (await consumer.ids(1)) != ["last"]:
                pass

    asyncio.run(meet())
