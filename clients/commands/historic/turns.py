"""Lets the imports and undos of one user take turns.

Each of them first looks at the broker's data and at the log of imports, and relies on what it saw until it has ended.
The lock is that of an empty SQLite database, which works on all systems, and ends with its process.
"""

from __future__ import annotations

import os
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress

from triplewire.clients.historic.loading.resume import ensure_state_folder, short_hash


def lock_target(history: str | None) -> AbstractContextManager[None]:
    """Lock a history, or else the dataset. The lock covers all brokers, because one can have several addresses."""
    return _lock("dataset" if history is None else f"history-{short_hash(history)}")


def lock_parts(directory: str) -> AbstractContextManager[None]:
    """Lock a folder of parts. Take this lock before that of the target."""
    return _lock(f"parts-{short_hash(directory)[:4]}")  # Lock files stay, so folders share a limited number of them.


@contextmanager
def _lock(name: str) -> Iterator[None]:
    with ExitStack() as stack:
        with suppress(OSError, RuntimeError, sqlite3.Error):  # An import also works without a state folder.
            folder = ensure_state_folder(os.environ) / "locks"
            folder.mkdir(exist_ok=True)
            database = stack.enter_context(closing(sqlite3.connect(folder / name, timeout=0.2)))
            if not _try_lock(database):
                print("waiting for another import", file=sys.stderr)
                while not _try_lock(database):
                    pass
        yield


def _try_lock(database: sqlite3.Connection) -> bool:
    """Wait a moment for the lock, and return whether this process has it. A longer wait would delay Ctrl+C."""
    try:
        database.execute("BEGIN IMMEDIATE")
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode != sqlite3.SQLITE_BUSY:
            raise
        return False
    return True
