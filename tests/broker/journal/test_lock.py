"""Tests for the lock on the data directory."""

from __future__ import annotations

import os
import subprocess
import sys
import time

import pytest

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.lock import DirectoryLock


def test_second_lock_on_a_data_directory_fails_and_names_the_holding_process(tmp_path):
    lock = DirectoryLock(tmp_path / "data")
    with pytest.raises(StoreError, match=f"data is in use by another broker \\(process {os.getpid()}\\)"):
        DirectoryLock(tmp_path / "data")
    lock.release()
    lock.release()
    DirectoryLock(tmp_path / "data").release()


def test_lock_is_released_when_its_process_is_killed(tmp_path):
    code = (
        "import os, signal, sys; from pathlib import Path\n"
        "from triplewire.broker.journal.lock import DirectoryLock\n"
        "lock = DirectoryLock(Path(sys.argv[1])); print('held', flush=True); signal.pause()"
    )
    child = subprocess.Popen([sys.executable, "-P", "-c", code, str(tmp_path)], stdout=subprocess.PIPE)
    assert child.stdout.readline() == b"held\n"
    with pytest.raises(StoreError, match=f"process {child.pid}"):
        DirectoryLock(tmp_path)
    child.kill()
    child.communicate()
    DirectoryLock(tmp_path).release()


def test_lock_fails_if_the_directory_cannot_be_created(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(StoreError, match="is not writable"):
        DirectoryLock(tmp_path / "file" / "data")


# The child keeps the inherited lock until its input ends, like a reader process that has not been scheduled yet.
LOCK_AND_FORK = """
import os, pathlib, sys
from triplewire.broker.journal.lock import DirectoryLock
directory = pathlib.Path(sys.argv[1])
lock = DirectoryLock(directory)
if os.fork() == 0:
    sys.stdin.read()
    os._exit(0)
"""


def test_lock_waits_for_a_child_that_outlives_the_previous_holder(tmp_path, monkeypatch):
    with subprocess.Popen([sys.executable, "-c", LOCK_AND_FORK, tmp_path], stdin=subprocess.PIPE) as holder:
        assert holder.wait() == 0
        sleep = time.sleep
        monkeypatch.setattr(time, "sleep", lambda seconds: (holder.stdin.close(), sleep(seconds)))
        DirectoryLock(tmp_path).release()
        assert holder.stdin.closed


def test_released_lock_is_free_although_a_child_still_has_the_file_open(tmp_path):
    program = f"{LOCK_AND_FORK}lock.release()\nDirectoryLock(directory)"
    with subprocess.Popen([sys.executable, "-c", program, tmp_path], stdin=subprocess.PIPE) as holder:
        assert holder.wait() == 0


def test_deleting_the_lock_file_does_not_let_a_second_process_in(tmp_path):
    lock = DirectoryLock(tmp_path)
    (tmp_path / "lock").unlink()
    with pytest.raises(StoreError, match="in use"):
        DirectoryLock(tmp_path)
    assert "lock" in lock.restore_if_lost()
    assert not lock.restore_if_lost()
    with pytest.raises(StoreError, match=f"process {os.getpid()}"):
        DirectoryLock(tmp_path)
    lock.release()
    assert not lock.restore_if_lost()
