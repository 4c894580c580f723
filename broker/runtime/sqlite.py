"""Open an SQLite file for the exclusive use of one object."""

from __future__ import annotations

import sqlite3
import weakref


def connect_exclusively(path: str, owner: object) -> sqlite3.Connection:
    """Open an exclusive connection in autocommit mode, which is closed at the latest when `owner` is collected.

    Raises:
        sqlite3.Error: The file cannot be used, or another connection has locked it.
    """
    # A cached statement keeps the file locked after `close` until it is freed. Without the GIL, only the thread
    # that created it can free it.
    connection = sqlite3.connect(
        path, isolation_level=None, check_same_thread=False, timeout=0.2, cached_statements=0
    )
    weakref.finalize(owner, connection.close).atexit = False  # A thread may still use it at exit.
    connection.execute("PRAGMA locking_mode = EXCLUSIVE")
    connection.execute("PRAGMA journal_mode = WAL")
    return connection
