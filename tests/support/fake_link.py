"""A fake link between nodes, whose other end is the test."""

from __future__ import annotations

from triplewire.gates.relay.protocol.messages import decode_frame


class FakeLink:
    """A link that records all messages sent over it in `sent_messages`."""

    queued_bytes = 0
    rtt_ms = 7.0

    def __init__(self, peer):
        self.peer_id = peer
        self.sent_messages = []
        self.bytes = 0

    def send_control_message(self, message):
        """Decode and record a message."""
        self.sent_messages += decode_frame(message)
        self.bytes += len(message)

    send_batch = send_control_message

    def of(self, kind):
        """Return the recorded messages of one class."""
        return [message for message in self.sent_messages if isinstance(message, kind)]
