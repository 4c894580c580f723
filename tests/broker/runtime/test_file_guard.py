"""Tests for the guard of open files, with SQLite databases as its files."""

from __future__ import annotations

import contextlib
import sqlite3
from functools import partial

import pytest

from triplewire.broker.runtime.file_guard import LOSS_REPORT_S, FileGuard
from triplewire.broker.runtime.guarded_database import GuardedDatabase


def connect(path):
    connection = sqlite3.connect(path, isolation_level=None)
    connection.execute("PRAGMA journal_mode = WAL")
    connection.execute("CREATE TABLE IF NOT EXISTS numbers (number)")
    return connection


def add_number(database, number):
    with database.use():
        database.execute("INSERT INTO numbers VALUES (?)", (number,))


def read_numbers(path):
    with contextlib.closing(connect(path)) as connection:
        return [number for (number,) in connection.execute("SELECT * FROM numbers")]


@pytest.fixture
def now():
    return [0.0]


@pytest.fixture
def guard(now):
    guard = FileGuard(lambda: now[0])
    with guard.collecting():
        yield guard


@pytest.fixture
def path(tmp_path):
    (tmp_path / "folder").mkdir()
    return tmp_path / "folder" / "numbers.db"


@pytest.fixture
def database(guard, path):
    with contextlib.closing(GuardedDatabase(path, partial(connect, path))) as database:
        add_number(database, 1)
        yield database


@pytest.mark.parametrize("pattern", ["*.db", "*-wal", "*-shm", "*"])
def test_deleted_database_is_written_again_and_reported_for_a_while(guard, database, path, now, pattern):
    guard.check()
    assert not guard.describe_problem()
    for file in list(path.parent.glob(pattern)):
        file.unlink()
    add_number(database, 2)
    guard.check()
    add_number(database, 3)
    assert read_numbers(path) == [1, 2, 3]
    guard.check()
    assert str(path) in guard.describe_problem()
    now[0] += LOSS_REPORT_S
    assert not guard.describe_problem()


def test_database_that_replaces_ours_is_set_aside(guard, database, path, tmp_path):
    with contextlib.closing(connect(tmp_path / "other.db")) as other:
        other.execute("INSERT INTO numbers VALUES (99)")
    (tmp_path / "other.db").replace(path)
    guard.check()
    assert read_numbers(path) == [1]
    assert [read_numbers(file) for file in path.parent.glob("*.aside")] == [[99]]


def test_loss_that_cannot_be_repaired_is_reported_until_it_is(guard, database, path, now):
    path.parent.rename(path.parent.with_name("moved"))
    path.parent.touch()
    guard.check()
    now[0] += LOSS_REPORT_S
    assert str(path) in guard.describe_problem()
    add_number(database, 2)
    path.parent.unlink()
    guard.check()
    assert read_numbers(path) == [1, 2]


def test_closed_database_may_be_deleted(guard, database, path):
    database.close()
    path.unlink()
    guard.check()
    assert not guard.describe_problem()
    assert not path.exists()
