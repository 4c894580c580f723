"""The log lines about long work."""

from __future__ import annotations

import logging

from support.waiting import wait_until

from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.runtime import progress as progress_module
from triplewire.broker.runtime.progress import Progress, log_progress
from triplewire.broker.runtime.threads import FairLock


def test_short_work_logs_nothing(caplog, monkeypatch):
    monkeypatch.setattr(progress_module, "FIRST_LINE_AFTER_S", 600)
    with caplog.at_level(logging.INFO), log_progress("counting", "sheep") as progress:
        progress.count = 1
    assert not caplog.messages


def test_long_work_logs_its_count(caplog, monkeypatch):
    monkeypatch.setattr(progress_module, "FIRST_LINE_AFTER_S", 0)
    monkeypatch.setattr(progress_module, "LINE_INTERVAL_S", 0.01)
    with caplog.at_level(logging.INFO), log_progress("counting", "sheep", 789) as progress:
        progress.count = 456
        wait_until(lambda: any(all(word in line for word in ("counting", "456", "789")) for line in caplog.messages))


def test_a_fork_can_set_the_count():
    progress = Progress()

    def work():
        progress.count = 456
        return b""

    run_job_in_forked_process(FairLock(), work, lambda: None)
    assert progress.count == 456
