"""Tests for the lock on the data directory."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from triplewire.broker.errors import StoreError
from triplewire.broker.journal.journal import DirectoryLock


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
        "from triplewire.broker.journal.journal import DirectoryLock\n"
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
    with pytest.raises(StoreError, match="can't be written into"):
        DirectoryLock(tmp_path / "file" / "data")
