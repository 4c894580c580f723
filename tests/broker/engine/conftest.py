"""Fixtures for the tests of the engine: a clock that can jump forward, and a core with scripted SPUs."""

from __future__ import annotations

import asyncio
import time
from types import SimpleNamespace

import pytest

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine import core_thread, result_stream, write_queue
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry

from .scripted_spu import ScriptedSpu


@pytest.fixture
async def advance(monkeypatch):
    """Return a function that advances the clocks of the scheduler, the result streams and the event loop."""
    offset_s = 0.0

    def monotonic():
        return time.monotonic() + offset_s

    def advance_by(seconds):
        nonlocal offset_s
        offset_s += seconds

    for module in (result_stream, core_thread, write_queue):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=monotonic))
    monkeypatch.setattr(asyncio.get_running_loop(), "time", monotonic)
    return advance_by


@pytest.fixture
def scripted_core(memory):
    """Return a core whose SPUs are `ScriptedSpu`s, and a dictionary of those SPUs by query."""
    spus = {}
    subscriptions = SubscriptionRegistry(LimitsConfig(), lambda query: spus.setdefault(query, ScriptedSpu(query)))
    return Core(memory, subscriptions), spus
