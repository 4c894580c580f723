"""Copies of files that are being changed."""

import sqlite3
import stat
from contextlib import closing

import pytest

from triplewire.broker.runtime import file_copies
from triplewire.broker.runtime.file_copies import check_database, copy_file, copy_locked_database


def test_copy_keeps_the_mode_and_ends_at_the_given_size(tmp_path):
    (tmp_path / "a").write_bytes(b"123456")
    (tmp_path / "a").chmod(0o440)
    for size, content in ((None, b"123456"), (4, b"1234"), (9, b"123456")):
        copy_file(tmp_path / "a", tmp_path / "b", size)
        assert (tmp_path / "b").read_bytes() == content
        assert stat.S_IMODE((tmp_path / "b").stat().st_mode) == 0o440


@pytest.fixture
def database(tmp_path):
    """A locked database with rows on many pages, all of which have the same version after each transaction."""
    with closing(sqlite3.connect(tmp_path / "a.db", isolation_level=None)) as connection:
        connection.executescript(
            "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;"
            "CREATE TABLE rows (version, padding)"
        )
        connection.executemany("INSERT INTO rows VALUES (0, ?)", [(bytes(2000),)] * 40)
        connection.execute("PRAGMA wal_checkpoint")
        connection.execute("UPDATE rows SET version = 1")
        yield connection


def change_in_the_middle_of_copies(monkeypatch, change, count):
    """Call `change` when half of the database has been read, in each of the next `count` attempts."""
    changes = [change] * count

    def copy_in_halves(source, target):
        content = source.read_bytes()
        if source.suffix == ".db" and changes:
            changes.pop()()
            middle = len(content) // 8192 * 4096
            content = content[:middle] + source.read_bytes()[middle:]
        target.write_bytes(content)

    monkeypatch.setattr(file_copies, "copy_file", copy_in_halves)


@pytest.mark.parametrize(
    "script",
    [
        "UPDATE rows SET version = 2",
        "UPDATE rows SET version = 2; PRAGMA wal_checkpoint",
        "UPDATE rows SET version = 2; PRAGMA wal_checkpoint; INSERT INTO rows VALUES (2, '')",  # restarts the log
        "UPDATE rows SET version = 2; PRAGMA wal_checkpoint(TRUNCATE)",
    ],
)
def test_copy_of_a_locked_database_is_one_committed_state(database, tmp_path, monkeypatch, script):
    change_in_the_middle_of_copies(monkeypatch, lambda: database.executescript(script), 1)
    copy_locked_database(tmp_path / "a.db", tmp_path / "b.db")
    with closing(sqlite3.connect(tmp_path / "b.db")) as copy:
        check_database(copy)
        assert copy.execute("SELECT DISTINCT version FROM rows").fetchall() == [(2,)]


def test_copy_fails_if_the_log_restarts_during_every_attempt(database, tmp_path, monkeypatch):
    script = "PRAGMA wal_checkpoint; INSERT INTO rows VALUES (2, '')"
    change_in_the_middle_of_copies(monkeypatch, lambda: database.executescript(script), 1000)
    with pytest.raises(OSError, match=r"a\.db"):
        copy_locked_database(tmp_path / "a.db", tmp_path / "b.db")
