"""A clock that the tests of the engine can move forward."""

from __future__ import annotations

import asyncio
import time
from types import SimpleNamespace

import pytest

from triplewire.broker.engine import answer, scheduler


@pytest.fixture
async def advance(monkeypatch):
    """Return a function that moves the clock of the scheduler, the answers and the event loop forward by seconds."""
    offset_s = 0.0

    def monotonic():
        return time.monotonic() + offset_s

    def advance_by(seconds):
        nonlocal offset_s
        offset_s += seconds

    for module in (answer, scheduler):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=monotonic))
    monkeypatch.setattr(asyncio.get_running_loop(), "time", monotonic)
    return advance_by
