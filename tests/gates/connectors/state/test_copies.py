"""The cases in which a copied state must not be taken for a second client of its original's session."""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from triplewire.gates.connectors.state.copies import NOTE_SUFFIX, find_running_original, write_origin_note

URL = "mqtt://ann@production:1883/building/+"
HOLD_LOCK = """
import sqlite3, sys
database = sqlite3.connect(sys.argv[1])
database.executescript("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; CREATE TABLE t (c)")
print(flush=True)
sys.stdin.read()
"""


@pytest.fixture
def original(tmp_path):
    """A state file that another process is using."""
    path = tmp_path / "data" / "sensors.db"
    path.parent.mkdir()
    write_origin_note(path, URL, "first")
    with subprocess.Popen(
        [sys.executable, "-c", HOLD_LOCK, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as user:
        user.stdout.readline()
        yield path


@pytest.fixture
def copy(original, tmp_path):
    path = shutil.copytree(original.parent, tmp_path / "copy") / original.name
    assert find_running_original(path, URL) == original
    return path


def test_original_is_no_copy(original):
    assert find_running_original(original, URL) is None


def test_copy_may_use_another_server_but_not_only_another_topic(original, copy):
    assert find_running_original(copy, "mqtt://staging:1883/building/+") is None
    assert find_running_original(copy, "mqtt://production:1883/other") == original


def test_copy_may_run_once_the_original_has_another_session(original, copy):
    write_origin_note(original, URL, "second")
    assert find_running_original(copy, URL) is None


@pytest.mark.parametrize("content", [b"", b"[]", b"{}", b"\xff"])
def test_damaged_note_is_ignored(copy, content):
    copy.with_suffix(NOTE_SUFFIX).write_bytes(content)
    assert find_running_original(copy, URL) is None
