from __future__ import annotations

import pytest
from support.fake_stream import FakeStream

from triplewire.clients.streams import Item, StreamSettings


@pytest.fixture
def stream():
    with FakeStream() as server:
        yield server


@pytest.fixture
def quick():
    """Return settings with very short retry and buffering delays."""
    return StreamSettings(
        timeout_s=30, backoff_first_s=0.001, backoff_longest_s=0.01, retry_after_max_s=0.01, buffering_s=0.001
    )


@pytest.fixture
def item():
    """Return a factory that creates an event from a number."""

    def made(number: int, **fields) -> Item:
        return Item(f"e{number}", "s", "text/plain", f"body {number}".encode(), **fields)

    return made
