"""Tests for the message channel between the main process and its workers."""

from __future__ import annotations

import asyncio
import socket

import pytest
from support.waiting import until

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
    AuthorizeCall,
    BatchSent,
    EventsAdded,
    MainProcessCalls,
    SerializedError,
    WorkerCallResponse,
    WorkerChannel,
    WorkerStats,
    pack_message,
)
from triplewire.gates.stream.entry import StreamEntry

from .serving import item

MESSAGES = [
    BatchSent("e", 3),
    EventsAdded("e", tuple(StreamEntry(n, item(n), 0.5) for n in range(50))),
    WorkerStats(1, 2, 3),
]


@pytest.mark.parametrize("size", [1, 3, 1000, 10**6])
def test_messages_are_decoded_for_any_chunk_size(size):
    received = []
    channel = WorkerChannel(received.append, lambda: None)
    data = b"".join(map(pack_message, MESSAGES))
    for start in range(0, len(data), size):
        channel.data_received(data[start : start + size])
    assert received == MESSAGES


@pytest.mark.parametrize(
    "error",
    [
        NotFound("no"),
        MethodNotAllowed("no", allowed_methods=("GET",)),
        Unauthorized("no", code="invalid_token", www_authenticate_challenge="Bearer x"),
        Forbidden("no", code="insufficient_scope"),
        SparqlSyntaxError("no", line=1, column=2),
    ],
)
def test_errors_sent_between_processes_keep_their_class_and_attributes(error):
    received = []
    WorkerChannel(received.append, lambda: None).data_received(
        pack_message(WorkerCallResponse(1, None, SerializedError.from_error(error)))
    )
    results = received[0].error.to_error()
    assert type(results) is type(error)
    assert (results.description, results.code, results.status) == (
        error.description,
        error.code,
        error.status,
    )
    assert vars(results) == vars(error)
    assert str(results) == "no"


async def test_calls_to_the_main_process_accept_replies_in_any_order_and_fail_on_disconnect():
    here, there = socket.socketpair()
    loop = asyncio.get_running_loop()
    lost = []
    asked = []
    answers = []
    channel = WorkerChannel(answers.append, lambda: (asking.fail_pending_calls(), lost.append(1)))
    asking = MainProcessCalls(channel)
    other = WorkerChannel(asked.append, lambda: None)
    await loop.create_unix_connection(lambda: channel, sock=here)
    await loop.create_unix_connection(lambda: other, sock=there)
    tasks = [asyncio.create_task(asking.call(AuthorizeCall(token))) for token in "abc"]
    await until(lambda: len(asked) == 3)
    other.send(WorkerCallResponse(asked[1].call_id, "B"))
    other.send(WorkerCallResponse(asked[0].call_id, None, SerializedError.from_error(NotFound("A"))))
    other.send(WorkerCallResponse(99, "nobody's"))
    await until(lambda: len(answers) == 3)
    for answer in answers:
        asking.complete_call(answer)
    assert await tasks[1] == "B"
    with pytest.raises(NotFound, match="A"):
        await tasks[0]
    other.close()
    with pytest.raises(EngineError):
        await tasks[2]
    assert lost == [1]
    assert isinstance(EngineError("x"), BrokerError)


async def test_worker_channel_is_marked_as_paused_while_the_other_process_does_not_read():
    here, there = socket.socketpair()
    channel = WorkerChannel(lambda _: None, lambda: None)
    await asyncio.get_running_loop().create_unix_connection(lambda: channel, sock=here)
    for _ in range(20):
        channel.write_packed_message(bytes(100_000))
    assert channel.write_paused_at is not None
    assert channel.write_buffer_bytes > 0
    there.setblocking(False)
    async with asyncio.timeout(30):
        while channel.write_paused_at is not None:
            try:
                there.recv(1 << 20)
            except BlockingIOError:
                await asyncio.sleep(0)
    there.close()
    channel.close()
    await asyncio.sleep(0)
