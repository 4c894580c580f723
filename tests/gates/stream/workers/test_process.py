"""Tests for detecting that a worker process must be replaced."""

from __future__ import annotations

import asyncio

from triplewire.broker.config import LimitsConfig
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import Ledger
from triplewire.gates.stream.channel import Ready, Stats, Took
from triplewire.gates.stream.workers.process import SILENT_S, WorkerProcess


class FakeSupervisor:
    """A supervisor that records its callbacks."""

    def __init__(self):
        self.told = []

    def took(self, took):
        self.told.append(took)

    def lost(self, worker):
        self.told.append(worker)


class FakeChannel:
    """A channel with only the state of its write buffer."""

    unread_since = None
    unread_bytes = 0


async def test_worker_is_healthy_during_startup_and_while_it_reports():
    worker = WorkerProcess(FakeSupervisor(), 0, Ledger(Quotas(LimitsConfig())))
    now = worker.began
    assert worker.trouble(now + SILENT_S + 1) is None
    assert worker.trouble(now + 60) is not None
    worker._on_message(Ready())
    worker._on_message(Stats(1, 2, 3))
    assert worker.ready.done()
    assert worker.stats == Stats(1, 2, 3)
    assert worker.trouble(now + 1) is None


async def test_silent_stalled_or_backlogged_worker_is_unhealthy():
    worker = WorkerProcess(FakeSupervisor(), 0, Ledger(Quotas(LimitsConfig())))
    worker._on_message(Ready())
    now = asyncio.get_running_loop().time()
    worker.channel = FakeChannel()
    assert worker.trouble(now + SILENT_S + 1).startswith("sent nothing")
    worker.heard = now + SILENT_S
    worker.channel.unread_since = now - 1
    assert worker.trouble(now + SILENT_S).startswith("read nothing")
    worker.channel.unread_since = now + SILENT_S - 1
    assert worker.trouble(now + SILENT_S) is None
    worker.channel.unread_bytes = 1 << 30
    assert worker.trouble(now + SILENT_S) is not None


async def test_send_time_and_channel_loss_reach_supervisor():
    owner = FakeSupervisor()
    worker = WorkerProcess(owner, 0, Ledger(Quotas(LimitsConfig())))
    worker._on_message(Took("e", 0.1))
    worker._on_lost()
    assert owner.told == [Took("e", 0.1), worker]
    assert worker.ready.exception() is not None
