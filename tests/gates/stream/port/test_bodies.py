"""Tests for reading a request body while it arrives."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.gates.http.request import ClientDisconnected
from triplewire.gates.stream.requests import MAX_BUFFERED_BODY_BYTES, StreamingBody


class Transport:
    """A transport that records whether reading is paused."""

    reading = True

    def pause_reading(self):
        self.reading = False

    def resume_reading(self):
        self.reading = True


async def collected(body):
    return [piece async for piece in body.iter_chunks()]


async def test_body_chunks_are_yielded_as_they_arrive():
    body = StreamingBody(Transport())
    body.add_chunk(b"a")
    task = asyncio.create_task(collected(body))
    await asyncio.sleep(0)
    body.add_chunk(b"b")
    body.add_chunk(b"c")
    body.end()
    assert await task == [b"a", b"b", b"c"]


async def test_reading_pauses_while_buffer_is_full():
    transport = Transport()
    body = StreamingBody(transport)
    body.add_chunk(bytes(MAX_BUFFERED_BODY_BYTES))
    assert transport.reading
    body.add_chunk(b"1")
    assert not transport.reading
    body.end()
    assert sum(map(len, await collected(body))) == MAX_BUFFERED_BODY_BYTES + 1
    assert transport.reading


async def test_body_cut_off_by_a_disconnect_yields_its_chunks_then_raises_client_disconnected():
    body = StreamingBody(Transport())
    body.add_chunk(b"a")
    body.end(disconnected=True)
    pieces = body.iter_chunks()
    assert await anext(pieces) == b"a"
    with pytest.raises(ClientDisconnected):
        await anext(pieces)
    whole = StreamingBody(Transport())
    whole.end()
    whole.end(disconnected=True)
    assert await collected(whole) == []
