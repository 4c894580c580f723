"""Open an SQLite file for the exclusive use of one object, insert many rows, and translate its errors."""

from __future__ import annotations

import sqlite3
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from typing import Any

from .guarded_database import GuardedDatabase

_ROWS_PER_STATEMENT = 128  # `executemany` would hand the GIL to another thread for each row


def connect_exclusively(path: str, owner: object, max_format: int) -> sqlite3.Connection:
    """Open an exclusive connection in autocommit mode, which is closed at the latest when `owner` is collected.

    A file's format is its `user_version`, which is 0 unless a program has set it.

    Raises:
        sqlite3.Error: The file cannot be used, has a format above `max_format`, or another connection has locked it.
    """
    # A cached statement keeps the file locked after `close` until it is freed. Without the GIL, only the thread
    # that created it can free it.
    connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False, timeout=0.2, cached_statements=0)
    weakref.finalize(owner, connection.close).atexit = False  # A thread may still use it at exit.
    connection.execute("PRAGMA locking_mode = EXCLUSIVE")
    (file_format,) = connection.execute("PRAGMA user_version").fetchone()
    if file_format > max_format:
        connection.close()
        raise sqlite3.OperationalError(f"a newer version of Triplewire has written it, in format {file_format}")
    connection.execute("PRAGMA journal_mode = WAL")
    connection.execute("PRAGMA fullfsync = ON")  # affects only macOS
    return connection


@contextmanager
def translate_sqlite_errors(error_class: Callable[[str], Exception], file_description: str) -> Iterator[None]:
    """Raise SQLite's errors as `error_class`, with a message that starts with `file_description`."""
    try:
        yield
    except sqlite3.Error as error:
        reason = "another program has locked it" if "locked" in str(error) else error
        raise error_class(f"{file_description} can't be used: {reason}") from error


def is_database_damage(error: BaseException | None) -> bool:
    """Return whether `error` is SQLite's report of a corrupt file, rather than of a lock or a failing disk."""
    return type(error) is sqlite3.DatabaseError


def insert_rows(
    database: GuardedDatabase | sqlite3.Connection,
    statement_start: str,
    rows: Sequence[tuple[Any, ...]],
    statement_end: str = "",
) -> None:
    """Insert rows in their order with a statement that starts like `INSERT INTO table`."""
    start = 0
    size = _ROWS_PER_STATEMENT
    while start < len(rows):
        while size > len(rows) - start:  # only powers of two, so that the statements stay in the cache
            size //= 2
        placeholders = f"({','.join('?' * len(rows[0]))})"
        values = [*chain.from_iterable(rows[start : start + size])]
        database.execute(f"{statement_start} VALUES {','.join([placeholders] * size)} {statement_end}", values)
        start += size
