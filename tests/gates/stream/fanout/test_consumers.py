"""Tests for writing the same bytes to an audience of fast and slow consumers."""

from __future__ import annotations

import random
import socket
import sys

from triplewire.gates.stream.fanout.consumers import ConsumerBroadcastSet, HttpConsumer


class FakeTransport:
    """A transport that accepts `room` bytes and buffers the rest."""

    def __init__(self, room=10**9):
        self.room = room
        self.waiting = 0
        self.written = []
        self.protocol = None

    def get_extra_info(self, name):
        return None

    def get_write_buffer_size(self):
        return self.waiting

    def write(self, data):
        self.written.append(data)
        over = max(0, len(data) - self.room)
        self.room -= len(data) - over
        if over and not self.waiting and self.protocol:
            self.protocol.pause_writing()
        self.waiting += over


def consumer(audience, room=10**9):
    created = HttpConsumer(FakeTransport(room), None, 0)
    created.transport.protocol = created
    audience.add(created)
    return created


class SocketTransport(FakeTransport):
    """A fake transport that exposes a real socket."""

    aborted = False

    def __init__(self, opened):
        super().__init__(0)
        self.opened = opened

    def get_extra_info(self, name):
        return self.opened if name == "socket" else None

    def abort(self):
        self.aborted = True


def test_broadcast_writes_straight_to_sockets_buffers_for_full_ones_and_aborts_broken_ones():
    audience = ConsumerBroadcastSet()
    pairs = [socket.socketpair() for _ in range(3)]
    consumers = []
    for here, _ in pairs:
        here.setblocking(False)
        consumers.append(HttpConsumer(SocketTransport(here), None, 0))
        consumers[-1].transport.protocol = consumers[-1]
        audience.add(consumers[-1])
    fine, narrow, broken = consumers
    pairs[2][1].close()
    data = random.Random(1).randbytes(1000)
    while narrow not in audience.slow_consumers:
        assert audience.write(data, 10_000) == []
        assert pairs[0][1].recv(2000) == data
    (rest,) = narrow.transport.written
    assert 0 < len(rest) <= len(data)
    assert data.endswith(rest)
    assert fine.transport.written == []
    assert broken.transport.aborted
    narrow.transport.waiting = 0
    narrow.resume_writing()
    assert list(audience.fast_consumers_by_descriptor.values()) == [fine, broken, narrow]
    for pair in pairs:
        for opened in pair:
            opened.close()


def test_all_consumers_receive_the_same_bytes_object():
    audience = ConsumerBroadcastSet()
    some = [consumer(audience) for _ in range(3)]
    data = bytes(100)
    assert audience.write(data, 10) == []
    assert all(each.transport.written[0] is data for each in some)


def test_consumer_that_becomes_slow_gets_each_batch_once():
    audience = ConsumerBroadcastSet()
    slow, other = consumer(audience, room=150), consumer(audience)
    for _ in range(3):
        assert audience.write(bytes(100), 120) == []
    assert list(audience.slow_consumers) == [slow]
    assert len(slow.transport.written) == 3
    assert audience.write(bytes(100), 120) == [slow]
    assert len(slow.transport.written) == 3
    assert len(other.transport.written) == 4


def test_consumer_is_no_longer_marked_as_slow_once_its_write_buffer_drains():
    audience = ConsumerBroadcastSet()
    slow = consumer(audience, room=50)
    audience.write(bytes(100), 120)
    slow.transport.waiting = 0
    slow.resume_writing()
    assert (list(audience.tls_consumers), list(audience.slow_consumers)) == ([slow], [])


def test_merging_two_consumer_sets_keeps_each_consumer_marked_as_fast_or_slow():
    audience, others = ConsumerBroadcastSet(), ConsumerBroadcastSet()
    slow, ready = consumer(others, room=50), consumer(others)
    others.write(bytes(100), 120)
    audience.move_consumers_from(others)
    assert (len(audience), len(others)) == (2, 0)
    assert (slow in audience.slow_consumers, ready in audience.tls_consumers) == (True, True)
    for each in (slow, ready):
        each.broadcast_set.remove(each)
    assert len(audience) == 0


def test_consumer_object_is_smaller_than_120_bytes():
    created = HttpConsumer(FakeTransport(), None, 0)
    assert not hasattr(created, "__dict__")
    assert sys.getsizeof(created) < 120
