"""Tests for the environment variables of child processes."""

import ctypes

from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.runtime.threads import FairLock


def test_child_prints_no_backtrace_which_could_deadlock_without_memory(monkeypatch):
    monkeypatch.setenv("RUST_BACKTRACE", "1")
    getenv = ctypes.CDLL(None).getenv
    getenv.restype = ctypes.c_char_p
    value = run_job_in_forked_process(
        FairLock(), lambda: getenv(b"RUST_BACKTRACE"), lambda: None, has_low_priority=False
    )
    assert value == b"0"
