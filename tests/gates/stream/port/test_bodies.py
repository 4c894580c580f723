"""Tests for reading a request body while it arrives."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.gates.http.request import ClientGone
from triplewire.gates.stream.port.requests import AHEAD_BYTES, Body


class Transport:
    """A transport that records whether reading is paused."""

    reading = True

    def pause_reading(self):
        self.reading = False

    def resume_reading(self):
        self.reading = True


async def collected(body):
    return [piece async for piece in body.pieces()]


async def test_body_chunks_are_yielded_as_they_arrive():
    body = Body(Transport())
    body.came(b"a")
    task = asyncio.create_task(collected(body))
    await asyncio.sleep(0)
    body.came(b"b")
    body.came(b"c")
    body.end()
    assert await task == [b"a", b"b", b"c"]


async def test_reading_pauses_while_buffer_is_full():
    transport = Transport()
    body = Body(transport)
    body.came(bytes(AHEAD_BYTES))
    assert transport.reading
    body.came(b"1")
    assert not transport.reading
    body.end()
    assert sum(map(len, await collected(body))) == AHEAD_BYTES + 1
    assert transport.reading


async def test_disconnect_before_end_raises_client_gone_after_buffered_chunks():
    body = Body(Transport())
    body.came(b"a")
    body.end(gone=True)
    pieces = body.pieces()
    assert await anext(pieces) == b"a"
    with pytest.raises(ClientGone):
        await anext(pieces)
    whole = Body(Transport())
    whole.end()
    whole.end(gone=True)
    assert await collected(whole) == []
