"""Sending and receiving frames over a socket."""

from __future__ import annotations

import socket
import threading

import pytest
from support.readers import deadline

from triplewire.broker.errors import DeadlineExceeded
from triplewire.broker.readers.wire import (
    END_OF_RESULTS_FRAME,
    RESULT_DATA_FRAME,
    ChannelClosed,
    FrameChannel,
)


@pytest.fixture
def pair():
    """Provide two connected channels and their raw sockets."""
    first_socket, second_socket = socket.socketpair()
    first_socket.settimeout(0.01)
    channels = FrameChannel(first_socket), FrameChannel(second_socket)
    yield (*channels, first_socket, second_socket)
    for channel in channels:
        channel.close()


def test_empty_and_large_frames_arrive_unchanged_and_in_order(pair):
    local, remote, *_ = pair
    frames = [(RESULT_DATA_FRAME, b"x" * 1_000_000), (RESULT_DATA_FRAME, b""), (END_OF_RESULTS_FRAME, b"y")]
    sender = threading.Thread(target=remote.send, args=frames)
    sender.start()
    assert [local.receive() for _ in frames] == frames
    sender.join()


def test_frame_is_reassembled_from_single_bytes(pair):
    local, remote, _, raw = pair
    frames = [(RESULT_DATA_FRAME, b"abc"), (END_OF_RESULTS_FRAME, b"")]
    for byte in b"\x0c\x03\x00\x00\x00abc":
        raw.send(bytes([byte + (RESULT_DATA_FRAME - 12) if byte == 12 else byte]))
    remote.send((END_OF_RESULTS_FRAME, b""))
    assert [local.receive() for _ in frames] == frames


def test_closed_peer_raises_channel_closed_on_send_and_receive(pair):
    local, _, _, raw = pair
    raw.send(b"\x0d\x03\x00\x00")
    raw.close()
    with pytest.raises(ChannelClosed):
        local.receive()
    with pytest.raises(ChannelClosed):
        local.send((END_OF_RESULTS_FRAME, b""))


def test_blocked_send_and_receive_can_be_canceled(pair):
    local, *_ = pair
    with pytest.raises(DeadlineExceeded):
        local.receive(deadline(0.03))
    with pytest.raises(DeadlineExceeded):
        local.send((RESULT_DATA_FRAME, b"x" * 10_000_000), check_canceled=deadline(0.03))
