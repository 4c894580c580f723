"""An SQLite file that one object of one process has for itself."""

from __future__ import annotations

import sqlite3
import weakref


def exclusive(path: str, owner: object) -> sqlite3.Connection:
    """A connection without implicit transactions, which is closed with its `owner` at the latest.

    Raises:
        sqlite3.Error: the file can't be used, or somebody else has it.
    """
    # A statement that is kept has the file locked after `close`, until the thread that made it frees it: without
    # Python's lock no other thread can
    file = sqlite3.connect(
        path, isolation_level=None, check_same_thread=False, timeout=0.2, cached_statements=0
    )
    weakref.finalize(owner, file.close).atexit = False  # a thread may still use it then
    file.execute("PRAGMA locking_mode = EXCLUSIVE")
    file.execute("PRAGMA journal_mode = WAL")
    return file
