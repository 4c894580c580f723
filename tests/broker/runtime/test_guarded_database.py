"""An SQLite file that another program touches, overwrites or deletes."""

from __future__ import annotations

import os
import sqlite3
from contextlib import closing

import pytest
from support.waiting import wait_until

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.guarded_database import GuardedDatabase


@pytest.fixture
def path(tmp_path):
    return tmp_path / "a.db"


@pytest.fixture
def database(path):
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 1")
    os.utime(path, (0, 0))
    with closing(GuardedDatabase(path, lambda: sqlite3.connect(path))) as guarded:
        yield guarded


def read_rows(path):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute("SELECT * FROM t").fetchall()


def test_touched_file_is_not_reported_and_is_still_restored(database, path):
    path.touch()
    assert not database.restore_if_lost()
    path.unlink()
    assert database.restore_if_lost()
    assert read_rows(path) == [(1,)]


@pytest.mark.parametrize("keeps_times", [False, True], ids=["cp", "cp -p"])
def test_overwritten_file_stays_reported_and_is_still_restored(database, path, keeps_times):
    contents = path.read_bytes()
    wait_until(lambda: path.write_bytes(contents) and path.stat().st_mtime_ns > path.stat().st_atime_ns)
    if keeps_times:
        os.utime(path, (1, 1))
    for disturb in path.stat, path.touch, path.unlink:
        disturb()
        with pytest.raises(StoreError, match=path.name):
            database.restore_if_lost()
    assert read_rows(path) == [(1,)]
