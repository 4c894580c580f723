import asyncio
from contextlib import asynccontextmanager, suppress

import pytest
from support.waiting import until

from triplewire.broker.errors import BrokerMisbehaved, ConnectionLost
from triplewire.clients.streams import StreamSettings
from triplewire.clients.streams.chunked_post import ChunkedPost, EarlyResponse

ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-A: b\r\n\r\nok"


@asynccontextmanager
async def server(work):
    """Run a server that calls `work(reader, writer)` for each connection, and yield its URL."""

    async def connected(reader, writer):
        with suppress(OSError, asyncio.IncompleteReadError):
            await work(reader, writer)
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()

    listening = await asyncio.start_server(connected, "127.0.0.1", 0)
    async with listening:
        yield f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}/events/publish-cont?a=b"


@asynccontextmanager
async def posting(work):
    async with server(work) as url:
        post = await ChunkedPost.open(url, {"X-Token": "t"}, StreamSettings())
        try:
            yield post
        finally:
            await post.close()


async def test_request_headers_and_each_body_chunk_are_sent_without_buffering():
    received = []

    async def work(reader, writer):
        received.append(await reader.readuntil(b"\r\n\r\n"))
        received.append(await reader.readexactly(len(b"3\r\none\r\n")))
        received.append(await reader.readuntil(b"0\r\n\r\n"))
        writer.write(ANSWER)

    async with posting(work) as post:
        await post.send(b"one")
        await until(lambda: len(received) == 2)
        assert received[1:] == [b"3\r\none\r\n"]
        await post.send(b"0123456789abcdefg")
        reply = await post.finish(30)

    head = received[0].split(b"\r\n")
    assert head[0] == b"POST /events/publish-cont?a=b HTTP/1.1"
    assert {b"Transfer-Encoding: chunked", b"X-Token: t"} < set(head)
    assert received[2] == b"11\r\n0123456789abcdefg\r\n0\r\n\r\n"
    assert (reply.status, reply.headers["x-a"], reply.body) == (200, "b", b"ok")


async def sending(post):
    for _ in range(1000):
        await post.send(b"x" * 1000)
        await asyncio.sleep(0.001)


async def test_response_before_the_request_body_ends_makes_send_raise_early_response():

    async def work(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
        await writer.drain()

    async with posting(work) as post:
        with pytest.raises(EarlyResponse):
            await sending(post)
        assert (await post.finish(30)).status == 401


async def test_closed_connection_raises_connection_lost():

    async def work(reader, writer):
        await reader.readuntil(b"\r\n\r\n")

    async with posting(work) as post:
        with pytest.raises(ConnectionLost):
            await post.finish(30)


async def test_response_timeout_raises_connection_lost():

    async def work(reader, writer):
        await reader.read()

    async with posting(work) as post:
        with pytest.raises(ConnectionLost, match="in time"):
            await post.finish(0.02)


@pytest.mark.parametrize("response_bytes", [b"SSH-2.0\r\n\r\n", b"HTTP/1.1 two\r\n\r\n"])
async def test_non_http_response_raises_broker_misbehaved(response_bytes):

    async def work(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response_bytes)
        await reader.read()

    async with posting(work) as post:
        with pytest.raises(BrokerMisbehaved, match="invalid HTTP response"):
            await post.finish(30)


async def test_response_without_content_length_is_read_until_the_connection_closes():

    async def work(reader, writer):
        await reader.readuntil(b"0\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nwell")

    async with posting(work) as post:
        reply = await post.finish(30)
    assert (reply.status, reply.body) == (200, b"well")


async def test_endless_response_body_is_truncated():

    async def work(reader, writer):
        await reader.readuntil(b"0\r\n\r\n")
        writer.write(b"HTTP/1.0 500 No\r\n\r\n")
        while True:
            writer.write(b"x" * 10_000)
            await writer.drain()

    async with posting(work) as post:
        reply = await post.finish(30)
    assert reply.status == 500
    assert len(reply.body) <= 64 * 1024


async def test_unreachable_server_error_includes_url():
    with pytest.raises(ConnectionLost, match=r"can't reach http://127\.0\.0\.1:1/e/publish-cont"):
        await ChunkedPost.open("http://127.0.0.1:1/e/publish-cont", {}, StreamSettings())
