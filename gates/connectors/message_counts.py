"""Numbers of messages in the texts that connectors report."""

from __future__ import annotations


def format_messages(count: int) -> str:
    """Return a count with its noun, such as "1 message" or "2 messages"."""
    return f"{count} message" if count == 1 else f"{count} messages"
