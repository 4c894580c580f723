"""What is done again and again, whatever becomes of it once; and what is told of it."""

from __future__ import annotations

import asyncio
import logging
import threading

import pytest

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.clock import Clock
from triplewire.broker.runtime.threads import Workers
from triplewire.broker.server.app import background
from triplewire.broker.telemetry.health import PARTS, Health


class Store:
    """Fails in another way each time, and then works."""

    def __init__(self):
        self.failures = [
            OSError(24, "Too many open files"),
            StoreError("full"),
            MemoryError(),
            RuntimeError("no thread"),
        ]
        self.synced = threading.Event()
        self.keep, self.is_keep_due = self.sync, lambda: False

    def is_sync_due(self):
        return True

    def sync(self):
        if self.failures:
            raise self.failures.pop()
        self.synced.set()


async def test_syncing_outlives_any_error(caplog):
    """Each is logged once."""
    store, looked = Store(), asyncio.Event()
    async with background(store, 0.02, looked.set):
        assert await asyncio.to_thread(store.synced.wait, 30)
        await asyncio.wait_for(looked.wait(), 30)
    assert len(caplog.records) == 4


def test_a_thread_outlives_its_work(caplog):
    """Whatever that raises."""
    done = threading.Event()
    workers = Workers(1, "test")
    workers.submit(lambda: 1 // 0)
    workers.submit(done.set)
    assert done.wait(30)
    workers.stop()
    assert "ZeroDivisionError" in caplog.text


def test_problems_have_a_beginning_and_an_end(caplog):
    """Both are logged, once; since when, is told."""
    caplog.set_level(logging.INFO)
    found = {}
    health = Health(lambda: found)
    assert health.told() == {"status": "ok", "problems": {}}
    found["updates"] = "full"
    since = health.problems()["updates"].since
    found["updates"] = "still full"
    told = health.told()
    assert (told["status"], told["problems"]["updates"]["reason"]) == ("degraded", "still full")
    assert health.problems()["updates"].since == since
    found["core"] = "busy"
    assert health.told()["status"] == "stuck"
    found.clear()
    assert health.told()["status"] == "ok"
    said = [record.getMessage() for record in caplog.records]
    assert said[:2] == ["! updates: full", "! core: busy"]
    assert sorted(said[2:]) == ["= core: well again, after 0 s", "= updates: well again, after 0 s"]
    assert set(PARTS) >= {"updates", "core"}


@pytest.mark.parametrize(("by", "says"), [(3600, "forward by 3600 s"), (-60, "back by 60 s"), (2, "")])
def test_a_clock_that_is_set(by, says):
    """Until it is as before, or has been steady for long."""
    now, offset = [100.0], [1e9]
    clock = Clock(lambda: now[0] + offset[0], lambda: now[0])
    assert clock.trouble() == ""
    now[0] += 1
    offset[0] += by
    assert says in clock.trouble()
    assert bool(clock.trouble()) is bool(says)
    offset[0] -= by
    assert clock.trouble() == ""
    offset[0] += by
    clock.trouble()
    now[0] += 601
    assert clock.trouble() == ""
