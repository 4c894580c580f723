"""Numbers of messages in reports."""

from __future__ import annotations

from triplewire.gates.connectors.message_counts import format_messages


def test_noun_agrees_with_the_count():
    assert [format_messages(count) for count in (0, 1, 2)] == ["0 messages", "1 message", "2 messages"]
