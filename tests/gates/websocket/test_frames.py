"""Outgoing frames, and compression that subscribers share, as the client of the websockets library decodes them."""

from __future__ import annotations

import random
import zlib

import pytest
from support.outboxes import SPUID, delta_of
from websockets.client import ClientProtocol
from websockets.extensions.permessage_deflate import ClientPerMessageDeflateFactory
from websockets.frames import Frame, Opcode
from websockets.server import ServerProtocol
from websockets.uri import parse_uri

from triplewire.broker.model import Notification, Unsubscribed
from triplewire.broker.wire.subscribe import StepMessage, encode_broker_message_bytes
from triplewire.gates.websocket.frames import SharedDeflateFactory, build_plain_frame


class Connection:
    """Both ends of a connection without I/O, after a handshake in which the client has made an offer."""

    def __init__(self, **offer):
        extensions = [ClientPerMessageDeflateFactory(**offer)]
        self.client = ClientProtocol(parse_uri("ws://localhost/"), extensions=extensions, max_size=None)
        self.server = ServerProtocol(extensions=[SharedDeflateFactory()])
        self.client.send_request(self.client.connect())
        self.server.receive_data(b"".join(self.client.data_to_send()))
        self.server.send_response(self.server.accept(*self.server.events_received()))
        self.receive(b"".join(self.server.data_to_send()))

    def receive(self, data):
        self.client.receive_data(data)
        (event,) = self.client.events_received()
        return event

    def deliver(self, message):
        """Check that a message arrives unchanged, and return the size of its frame."""
        text = encode_broker_message_bytes(message)
        frame = self.server.extensions[0].build_frame(message, text)
        assert self.receive(frame).data == text
        return len(frame)


@pytest.mark.parametrize("size", [0, 125, 126, 0xFFFF, 0x10000])
def test_plain_frame_equals_that_of_the_library(size):
    text = b"x" * size
    assert build_plain_frame(StepMessage(), text) == Frame(Opcode.TEXT, text).serialize(mask=False)


@pytest.mark.parametrize("window_bits", [None, 9, 15])
@pytest.mark.parametrize("has_context_takeover", [True, False])
def test_any_sequence_of_shared_and_own_messages_arrives_unchanged(window_bits, has_context_takeover):
    rng = random.Random(1)
    offer = {"server_max_window_bits": window_bits, "server_no_context_takeover": not has_context_takeover}
    connections = [Connection(), Connection(**offer)]
    deltas = [delta_of(row_count) for row_count in (0, 1, 5, 19, 20, 21, 100, 1000)]
    for sequence in range(100):
        for connection in connections:
            alias = rng.choice([None, None, "é\ud800", "a" * 70_000])
            notification = Notification(SPUID, alias, sequence, rng.choice(deltas))
            connection.deliver(rng.choice([notification] * 4 + [StepMessage(), Unsubscribed(SPUID * 3)]))
            if rng.random() < 0.2:
                text = encode_broker_message_bytes(notification)
                connection.server.send_text(text)
                assert connection.receive(b"".join(connection.server.data_to_send())).data == text


def test_large_notification_and_its_step_need_one_compressor_for_all_subscribers(monkeypatch):
    connections = [Connection() for _ in range(3)]
    compressors = []
    create_compressor = zlib.compressobj

    def record_compressor(*arguments, **options):
        compressors.append(create_compressor(*arguments, **options))
        return compressors[-1]

    monkeypatch.setattr(zlib, "compressobj", record_compressor)
    delta = delta_of(100)
    for number, connection in enumerate(connections):
        assert connection.deliver(Notification(f"{SPUID}{number}", None, number, delta)) < len(delta.encoded[0]) / 10
        connection.deliver(StepMessage())

    assert len(compressors) == 1


def test_small_notifications_refer_to_earlier_ones_again_after_a_shared_one():
    connection = Connection()
    sizes = [connection.deliver(Notification(SPUID, None, 1, delta_of(rows))) for rows in (1, 1, 100, 1, 1)]
    assert sizes[1] < sizes[0] / 4
    assert sizes[4] < sizes[3] / 4
