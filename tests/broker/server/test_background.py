"""Periodic tasks survive errors, and problems are reported."""

from __future__ import annotations

import asyncio
import logging
import threading

import pytest

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.clock import ClockJumpDetector
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.server.app import run_periodic_tasks
from triplewire.broker.telemetry.health import HEALTH_COMPONENTS, HealthMonitor


class FlakyStore:
    """A store whose sync fails with four different errors and then succeeds."""

    def __init__(self):
        self.failures = [
            OSError(24, "Too many open files"),
            StoreError("full"),
            MemoryError(),
            RuntimeError("no thread"),
        ]
        self.synced = threading.Event()
        self.run_maintenance, self.is_maintenance_due = self.sync, lambda: False

    def is_sync_due(self):
        return True

    def sync(self):
        if self.failures:
            raise self.failures.pop()
        self.synced.set()


@pytest.mark.slow
async def test_periodic_store_sync_keeps_running_after_errors_and_logs_each_once(caplog):
    store, health_checked = FlakyStore(), asyncio.Event()
    async with run_periodic_tasks(Supervisor(), store, 0.02, health_checked.set):
        assert await asyncio.to_thread(store.synced.wait, 30)
        await asyncio.wait_for(health_checked.wait(), 30)
    assert len(caplog.records) == 4


def test_worker_thread_survives_an_exception(caplog):
    done = threading.Event()
    workers = WorkerThreads(1, "test")
    workers.submit(lambda: 1 // 0)
    workers.submit(done.set)
    assert done.wait(30)
    workers.stop()
    assert "ZeroDivisionError" in caplog.text


def test_start_and_end_of_a_health_problem_are_each_logged_once(caplog):
    caplog.set_level(logging.INFO)
    problems = {}
    health = HealthMonitor(lambda: problems)
    assert health.report() == {"status": "ok", "problems": {}}
    problems["updates"] = "full"
    since = health.poll_component_failures()["updates"].failing_since
    problems["updates"] = "still full"
    report = health.report()
    assert (report["status"], report["problems"]["updates"]["reason"]) == ("degraded", "still full")
    assert health.poll_component_failures()["updates"].failing_since == since
    problems["core"] = "busy"
    assert health.report()["status"] == "stuck"
    problems.clear()
    assert health.report()["status"] == "ok"
    messages = [record.getMessage() for record in caplog.records]
    assert len(messages) == 4
    assert [sum(part in message for message in messages) for part in ("updates", "core")] == [2, 2]
    assert set(HEALTH_COMPONENTS) >= {"updates", "core"}


@pytest.mark.parametrize(("by", "expected_text"), [(3600, "forward by 3600 s"), (-60, "back by 60 s"), (2, "")])
def test_system_clock_jump_is_reported_until_it_is_undone_or_ten_minutes_old(by, expected_text):
    now, offset = [100.0], [1e9]
    clock = ClockJumpDetector(lambda: now[0] + offset[0], lambda: now[0])
    assert clock.describe_jump() == ""
    now[0] += 1
    offset[0] += by
    assert expected_text in clock.describe_jump()
    assert bool(clock.describe_jump()) is bool(expected_text)
    offset[0] -= by
    assert clock.describe_jump() == ""
    offset[0] += by
    clock.describe_jump()
    now[0] += 601
    assert clock.describe_jump() == ""
