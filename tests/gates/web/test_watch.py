"""The latest errors: what the log marks as wrong, and nothing else."""

from __future__ import annotations

import asyncio
import logging

import pytest

from triplewire.gates.web import watch
from triplewire.gates.web.watch import RecentErrors


@pytest.fixture
def mistakes():
    """Listening to a logger of its own."""
    found = RecentErrors()
    logger = logging.getLogger("triplewire.test_mistakes")
    logger.setLevel(logging.INFO)
    logger.addHandler(found)
    yield logger, found
    logger.removeHandler(found)


def test_what_is_wrong_is_kept(mistakes):
    """Refusals as well as warnings; what comes again is counted."""
    logger, found = mistakes
    logger.info("update ok")
    logger.info("! %s refused", "one")
    logger.info("! %s refused", "one")
    logger.warning("a disk is full")
    told = found.told()
    assert [(one["level"], one["message"], one["count"]) for one in told] == [
        ("warning", "a disk is full", 1),
        ("info", "one refused", 2),
    ]
    assert told[0]["source"] == "test_mistakes"


def test_they_take_bounded_room(mistakes):
    """The newest stay, and of a long one its beginning."""
    logger, found = mistakes
    for number in range(300):
        logger.error("%d %s", number, "x" * 10_000)
    told = found.told()
    assert len(told) == 100
    assert told[0]["message"].startswith("299 x")
    assert all(len(one["message"]) == 500 for one in told)


async def test_the_rules_are_judged_again_after_a_failure(monkeypatch, caplog):
    """A moment without descriptors does not end it for good, and needs no traceback."""
    monkeypatch.setattr(watch, "_EVERY_S", 0.01)
    tried = asyncio.Semaphore(0)
    loop = asyncio.get_running_loop()

    def metrics():
        loop.call_soon_threadsafe(tried.release)
        raise OSError(24, "Too many open files")

    async with watch.Watch(metrics).running(), asyncio.timeout(30):
        for _ in range(2):
            await tried.acquire()
    assert "Too many open files" in caplog.text
    assert "Traceback" not in caplog.text
