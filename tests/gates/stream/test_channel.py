"""Tests for the message channel between the main process and its workers."""

from __future__ import annotations

import asyncio
import socket

import pytest
from support.streams import until

from triplewire.broker.errors import (
    BrokerError,
    EngineError,
    Forbidden,
    MethodNotAllowed,
    NotFound,
    SparqlSyntaxError,
    Unauthorized,
)
from triplewire.gates.stream.channel import (
    Answer,
    Asking,
    Authorize,
    BatchSent,
    Channel,
    ItemsAdded,
    Stats,
    Wrong,
    packed,
)
from triplewire.gates.stream.entry import Entry

from .serving import item

MESSAGES = [
    BatchSent("e", 3),
    ItemsAdded("e", tuple(Entry(n, item(n), 0.5) for n in range(50))),
    Stats(1, 2, 3),
]


@pytest.mark.parametrize("size", [1, 3, 1000, 10**6])
def test_messages_are_decoded_for_any_chunk_size(size):
    received = []
    channel = Channel(received.append, lambda: None)
    data = b"".join(map(packed, MESSAGES))
    for start in range(0, len(data), size):
        channel.data_received(data[start : start + size])
    assert received == MESSAGES


@pytest.mark.parametrize(
    "error",
    [
        NotFound("no"),
        MethodNotAllowed("no", allow=("GET",)),
        Unauthorized("no", code="invalid_token", challenge="Bearer x"),
        Forbidden("no", code="insufficient_scope"),
        SparqlSyntaxError("no", line=1, column=2),
    ],
)
def test_errors_keep_class_and_attributes_across_channel(error):
    received = []
    Channel(received.append, lambda: None).data_received(packed(Answer(1, None, Wrong.of(error))))
    results = received[0].error.error()
    assert type(results) is type(error)
    assert (results.description, results.code, results.status) == (
        error.description,
        error.code,
        error.status,
    )
    assert vars(results) == vars(error)
    assert str(results) == "no"


async def test_calls_resolve_in_any_order_and_fail_on_disconnect():
    here, there = socket.socketpair()
    loop = asyncio.get_running_loop()
    lost = []
    asked = []
    answers = []
    channel = Channel(answers.append, lambda: (asking.lost(), lost.append(1)))
    asking = Asking(channel)
    other = Channel(asked.append, lambda: None)
    await loop.create_unix_connection(lambda: channel, sock=here)
    await loop.create_unix_connection(lambda: other, sock=there)
    tasks = [asyncio.create_task(asking.ask(Authorize(token))) for token in "abc"]
    await until(lambda: len(asked) == 3)
    other.send(Answer(asked[1].number, "B"))
    other.send(Answer(asked[0].number, None, Wrong.of(NotFound("A"))))
    other.send(Answer(99, "nobody's"))
    await until(lambda: len(answers) == 3)
    for answer in answers:
        asking.answered(answer)
    assert await tasks[1] == "B"
    with pytest.raises(NotFound, match="A"):
        await tasks[0]
    other.close()
    with pytest.raises(EngineError):
        await tasks[2]
    assert lost == [1]
    assert isinstance(EngineError("x"), BrokerError)


async def test_channel_records_when_peer_stops_reading():
    here, there = socket.socketpair()
    channel = Channel(lambda _: None, lambda: None)
    await asyncio.get_running_loop().create_unix_connection(lambda: channel, sock=here)
    for _ in range(20):
        channel.write(bytes(100_000))
    assert channel.unread_since is not None
    assert channel.unread_bytes > 0
    there.setblocking(False)
    async with asyncio.timeout(30):
        while channel.unread_since is not None:
            try:
                there.recv(1 << 20)
            except BlockingIOError:
                await asyncio.sleep(0)
    there.close()
    channel.close()
    await asyncio.sleep(0)
