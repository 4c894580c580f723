"""The list of recent errors, and the periodic evaluation of alert rules."""

from __future__ import annotations

import asyncio
import logging

import pytest

from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.gates.web import monitor
from triplewire.gates.web.monitor import RecentErrors


@pytest.fixture
def logger_and_handler():
    """Return a logger and a RecentErrors handler that is attached to it."""
    handler = RecentErrors()
    logger = logging.getLogger("triplewire.test_errors")
    logger.setLevel(logging.INFO)
    logger.addHandler(handler)
    yield logger, handler
    logger.removeHandler(handler)


def test_recent_errors_list_keeps_warnings_and_rejected_requests_and_counts_repeats(logger_and_handler):
    logger, handler = logger_and_handler
    logger.info("update ok")
    logger.info("%s refused", "one", extra={"is_failure": True})
    logger.info("%s refused", "one", extra={"is_failure": True})
    logger.warning("a disk is full")
    entries = handler.list_entries()
    assert [(entry["level"], entry["message"], entry["count"]) for entry in entries] == [
        ("warning", "a disk is full", 1),
        ("info", "one refused", 2),
    ]
    assert entries[0]["source"] == "test_errors"


def test_number_and_length_of_recent_errors_are_bounded(logger_and_handler):
    logger, handler = logger_and_handler
    for number in range(300):
        logger.error("%d %s", number, "x" * 10_000)
    entries = handler.list_entries()
    assert len(entries) == 100
    assert entries[0]["message"].startswith("299 x")
    assert all(len(entry["message"]) == 500 for entry in entries)


async def test_alert_evaluation_is_retried_after_an_os_error(monkeypatch, caplog):
    monkeypatch.setattr(monitor, "_ALERT_EVALUATION_INTERVAL_S", 0.01)
    attempts = asyncio.Semaphore(0)
    loop = asyncio.get_running_loop()

    def metrics():
        loop.call_soon_threadsafe(attempts.release)
        raise OSError(24, "Too many open files")

    async with monitor.OperationsMonitor(metrics).running(Supervisor()), asyncio.timeout(30):
        for _ in range(2):
            await attempts.acquire()
    assert "Too many open files" in caplog.text
    assert "Traceback" not in caplog.text
