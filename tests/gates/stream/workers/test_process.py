"""Tests for detecting that a worker process must be replaced."""

from __future__ import annotations

import asyncio

from triplewire.broker.config import LimitsConfig
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import WorkerQuotaLedger
from triplewire.gates.stream.channel import BatchSendTimeReport, WorkerReady, WorkerStats
from triplewire.gates.stream.workers.process import UNRESPONSIVE_TIMEOUT_S, WorkerProcess


class FakeSupervisor:
    """A supervisor that records its callbacks."""

    def __init__(self):
        self.reports = []

    def on_batch_send_time_report(self, took):
        self.reports.append(took)

    def on_worker_lost(self, worker):
        self.reports.append(worker)


class FakeChannel:
    """A channel with only the state of its write buffer."""

    write_paused_at = None
    write_buffer_bytes = 0


async def test_worker_counts_as_healthy_during_startup_and_while_it_sends_messages():
    worker = WorkerProcess(FakeSupervisor(), 0, WorkerQuotaLedger(Quotas(LimitsConfig())))
    now = worker.started_at
    assert worker.check_health(now + UNRESPONSIVE_TIMEOUT_S + 1) is None
    assert worker.check_health(now + 60) is not None
    worker._on_message(WorkerReady())
    worker._on_message(WorkerStats(1, 2, 3))
    assert worker.ready_future.done()
    assert worker.stats == WorkerStats(1, 2, 3)
    assert worker.check_health(now + 1) is None


async def test_silent_stalled_or_backlogged_worker_is_unhealthy():
    worker = WorkerProcess(FakeSupervisor(), 0, WorkerQuotaLedger(Quotas(LimitsConfig())))
    worker._on_message(WorkerReady())
    now = asyncio.get_running_loop().time()
    worker.channel = FakeChannel()
    assert worker.check_health(now + UNRESPONSIVE_TIMEOUT_S + 1).startswith("sent nothing")
    worker.last_message_at = now + UNRESPONSIVE_TIMEOUT_S
    worker.channel.write_paused_at = now - 1
    assert worker.check_health(now + UNRESPONSIVE_TIMEOUT_S).startswith("read nothing")
    worker.channel.write_paused_at = now + UNRESPONSIVE_TIMEOUT_S - 1
    assert worker.check_health(now + UNRESPONSIVE_TIMEOUT_S) is None
    worker.channel.write_buffer_bytes = 1 << 30
    assert worker.check_health(now + UNRESPONSIVE_TIMEOUT_S) is not None


async def test_supervisor_is_notified_of_a_workers_send_durations_and_of_its_lost_connection():
    owner = FakeSupervisor()
    worker = WorkerProcess(owner, 0, WorkerQuotaLedger(Quotas(LimitsConfig())))
    worker._on_message(BatchSendTimeReport("e", 0.1))
    worker._on_channel_closed()
    assert owner.reports == [BatchSendTimeReport("e", 0.1), worker]
    assert worker.ready_future.exception() is not None
