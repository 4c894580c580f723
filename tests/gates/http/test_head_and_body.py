"""Many clients write a head, and then its body: both are taken together, and nobody waits for a body that does not come."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest
import uvicorn
from support.loop_control import advance_loop_clock, run_ready_tasks
from uvicorn.server import ServerState

from triplewire.gates.http import fast_path
from triplewire.gates.http.connection import ConnectionLimits
from triplewire.gates.http.fast_path import FastPath, FastPathConnection
from triplewire.gates.http.held_bodies import Bodies
from triplewire.gates.http.response import Written

HEAD = b"POST /update HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\n"


class Application:
    """Answers 200 with the body where it is not called, else 201; at /early 404, without reading one."""

    def prepared(self, _):
        return lambda body, *_: Written(200, b"content-length: 4\r\n", body)

    async def __call__(self, scope, receive, send):
        body, more = b"", scope["path"] != "/early"
        while more:
            part = await receive()
            body, more = body + part.get("body", b""), part.get("more_body")
        status, headers = 201 if body else 404, [(b"content-length", b"%d" % len(body))]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})


class Client:
    def __init__(self, reader, writer, state):
        self.reader, self.writer, self.state = reader, writer, state

    async def send(self, *parts):
        """Each comes by itself."""
        for part in parts:
            self.writer.write(part)
            await run_ready_tasks()

    async def response(self):
        head = await asyncio.wait_for(self.reader.readuntil(b"\r\n\r\n"), 30)
        status = int(head.split()[1])
        return status, await self.reader.readexactly(4 if status in {200, 201} else 0)


@pytest.fixture
def connected(monkeypatch):
    """A client of a server that waits so long for a body."""

    @asynccontextmanager
    async def connect(wait_s, keep_alive_s=60):
        monkeypatch.setattr(fast_path, "_MAX_BODY_WAIT_S", wait_s)
        application, state = Application(), ServerState()
        config = uvicorn.Config(
            application, log_config=None, access_log=False, timeout_keep_alive=keep_alive_s
        )
        limits = ConnectionLimits(600, 10, Bodies(2**20))
        protocol = partial(
            FastPathConnection, FastPath(application), limits, config=config, server_state=state, app_state={}
        )
        loop = asyncio.get_running_loop()
        async with await loop.create_server(protocol, "127.0.0.1", 0) as server:
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
            try:
                yield Client(reader, writer, state)
            finally:
                writer.close()
                await writer.wait_closed()
                await run_ready_tasks()

    return connect


async def test_they_are_answered_as_if_they_had_come_at_once(connected):
    async with connected(60) as client:
        for body in (b"abcd", b"\r\n\r\n", b"efgh"):
            await client.send(HEAD, body)
            assert await client.response() == (200, body)
        await client.send(HEAD + b"\r\n\r\n")
        assert await client.response() == (200, b"\r\n\r\n")
        await client.send(HEAD, b"abcd" + HEAD + b"efgh")
        assert [await client.response() for _ in range(2)] == [(200, b"abcd"), (200, b"efgh")]


@pytest.mark.parametrize(("delay_s", "parts"), [(61, [b"abcd"]), (0, [b"ab", b"cd"])])
async def test_a_body_that_is_late_or_in_parts_takes_the_longer_way(connected, delay_s, parts):
    async with connected(60, keep_alive_s=600) as client:
        await client.send(HEAD)
        await advance_loop_clock(delay_s)
        await client.send(*parts)
        assert await client.response() == (201, b"abcd")


async def test_a_refusal_needs_no_body(connected):
    async with connected(0.05) as client:
        await client.send(HEAD.replace(b"update", b"early"))
        assert await client.response() == (404, b"")


@pytest.mark.parametrize(
    ("head", "status"),
    [
        (HEAD.replace(b"Host: x", b"Host: x\r\nExpect: 100-continue"), 100),
        (HEAD.replace(b"4\r\n", b"4\r\nexpect: 100-continue\r\n"), 100),
        (HEAD.replace(b"update", b"early").replace(b": 4", b": 40000"), 404),
        (HEAD.replace(b"update", b"early").replace(b"Content-Length: 4", b"Transfer-Encoding: chunked"), 404),
    ],
)
async def test_other_heads_are_read_at_once(connected, head, status):
    async with connected(60) as client:
        await client.send(head)
        assert await client.response() == (status, b"")


async def test_a_request_that_has_begun_outlasts_keep_alive_and_the_server_s_end(connected):
    async with connected(600) as client:
        await client.send(HEAD + b"abcd", HEAD)
        assert await client.response() == (200, b"abcd")
        await advance_loop_clock(61)
        (served,) = client.state.connections
        served.shutdown()
        await client.send(b"efgh")
        assert await client.response() == (201, b"efgh")


async def test_keep_alive_is_counted_from_the_last_request(connected):
    async with connected(600, keep_alive_s=100) as client:
        for _ in range(4):
            await client.send(HEAD + b"abcd")
            assert await client.response() == (200, b"abcd")
            await advance_loop_clock(60)
        await advance_loop_clock(41)
        assert await asyncio.wait_for(client.reader.read(), 30) == b""
