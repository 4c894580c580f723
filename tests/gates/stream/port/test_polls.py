"""Tests for long polls, without sockets."""

from __future__ import annotations

import asyncio
import gzip
import json

from triplewire.broker.config import StreamConfig
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.port import polls
from triplewire.gates.stream.port.polls import LongPoll, LongPollGroup, build_poll_response
from triplewire.gates.stream.stream import open_stream

from ..serving import item


class FakeConnection:
    """A connection that records its responses."""

    can_keep_alive = True
    pending_response = None

    def __init__(self):
        self.answers = []

    def send_response(self, data):
        self.answers.append(data)


def stream_with_polls():
    stream = open_stream("events", StreamConfig(), asyncio.get_running_loop())
    left = []
    return stream, LongPollGroup(stream, left.append), left


async def test_waiting_polls_of_same_format_share_response_bytes():
    stream, polls, left = stream_with_polls()
    waiting = [FakeConnection() for _ in range(4)]
    for number, connection in enumerate(waiting):
        polls.add(LongPoll(polls, connection, number > 1, number == 3, 0.0))
    await stream.publish([item(1)], "")
    await asyncio.sleep(0)
    assert waiting[0].answers[0] is waiting[1].answers[0]
    body = waiting[2].answers[0].partition(b"\r\n\r\n")[2]
    assert [each["Event-Id"] for each in json.loads(body)] == ["1"]
    assert gzip.decompress(waiting[3].answers[0].partition(b"\r\n\r\n")[2]) == body
    assert (len(polls), len(left)) == (0, 4)
    stream.close()


async def test_heartbeat_does_not_complete_a_long_poll():
    stream, polls, _ = stream_with_polls()
    connection = FakeConnection()
    polls.add(LongPoll(polls, connection, False, False, 0.0))
    stream._send_heartbeat()
    stream._send_batch()
    assert not connection.answers
    await stream.publish([item(1)], "")
    stream._send_heartbeat()
    stream._send_batch()
    assert b"Test-Connection" not in connection.answers[0]
    stream.close()


async def test_disconnected_poll_is_removed_and_expired_poll_gets_empty_response():
    stream, polls, left = stream_with_polls()
    connections = [FakeConnection() for _ in range(3)]
    for since, connection in enumerate(connections):
        polls.add(LongPoll(polls, connection, False, False, float(since)))
    connections[0].pending_response.on_disconnect()
    polls.expire_old_polls(1.0)
    assert [len(connection.answers) for connection in connections] == [0, 1, 0]
    stream.close()
    assert [len(connection.answers) for connection in connections] == [0, 1, 1]
    assert b"Content-Length: 0\r\n" in connections[2].answers[0]
    assert len(left) == 3
    polls.stop_listening_to_feed()


async def test_empty_poll_keeps_a_position_that_is_ahead_of_the_last_batch():
    stream = open_stream("events", StreamConfig(window_s=600), asyncio.get_running_loop())
    await stream.publish([item(1), item(2)], "")
    assert stream.last_sent_event_number == 0
    position = polls.find_position_after_poll(stream, stream.history.select_events_to_replay(None, 0), seen_number=2)
    assert not len(stream.history.select_events_to_replay(position, None))
    stream.close()


def test_json_long_poll_without_events_returns_an_empty_array_and_head_request_has_no_body():
    assert build_poll_response(StreamEntryBatch("e", ()), json=True, gzip=False).endswith(b"\r\n\r\n[]")
    batch = StreamEntryBatch("e", (StreamEntry(1, item(1), 0.0),))
    assert build_poll_response(batch, json=False, gzip=False, head_only=True).endswith(b"\r\n\r\n")


def test_poll_body_is_encoded_once_per_format(monkeypatch):
    created = []
    monkeypatch.setattr(polls, "encode_events_as_json_array", lambda items: created.append(len(list(items))) or b"[]")
    monkeypatch.setattr(polls, "gzip_body", lambda body: created.append("gzip") or body)
    batch = StreamEntryBatch("e", (StreamEntry(1, item(1), 0.0),))
    for keep_alive in (True, False, True):
        build_poll_response(batch, json=True, gzip=False, keep_alive=keep_alive)
        build_poll_response(batch, json=True, gzip=True, keep_alive=keep_alive)
    assert created == [1, 1, "gzip"]
