"""Which key the update of a message has, so that the message can come again and its update is carried out once.

The store knows an update by its key, exactly, also after a kill (`broker/store/repeats.py`).  So before the update is made,
the key is kept beside what tells the message from others.  Only the last messages can come again, and no others are kept.
"""

from __future__ import annotations

import sqlite3
import uuid
from typing import TYPE_CHECKING

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.sqlite import exclusive

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from .messages import Message

_TABLES = """
    CREATE TABLE IF NOT EXISTS input (name TEXT);
    CREATE TABLE IF NOT EXISTS taken (place INTEGER PRIMARY KEY AUTOINCREMENT, mark TEXT UNIQUE, key TEXT);
"""
_KEPT = 10_000  # more than a source gives before it hears that some are done


class TakenMessages:
    """For one thread at a time, and a file for one process; without a path it ends with the process."""

    def __init__(self, path: Path | None) -> None:
        """Open it, or begin it.

        Raises:
            StoreError: the file can't be used, or another process has it.
        """
        self.is_kept = path is not None
        self._path = str(path) if path is not None else ":memory:"
        self._run = uuid.uuid4().hex
        try:
            self._file = exclusive(self._path, self)
            self._file.execute(
                "PRAGMA synchronous = NORMAL"
            )  # a loss of power may take the last updates, too
            self._file.executescript(_TABLES)
            if self._file.execute("SELECT COUNT(*) FROM input").fetchone() == (0,):
                self._file.execute("INSERT INTO input VALUES (?)", (f"triplewire-{uuid.uuid4().hex[:16]}",))
            (name,) = self._file.execute("SELECT name FROM input").fetchone()
        except sqlite3.Error as error:
            raise self._failed(error) from error
        self.name: str = name  # of this input, for those where its messages come from

    def keys(self, messages: Sequence[Message]) -> list[str]:
        """A key for each: the one that it had, where it has come before.

        Raises:
            StoreError: the file can't be written.
        """
        try:
            self._file.execute("BEGIN IMMEDIATE")
            keys = [self._key(message) for message in messages]
            self._file.execute(
                "DELETE FROM taken WHERE place <= (SELECT MAX(place) FROM taken) - ?", (_KEPT,)
            )
            self._file.execute("COMMIT")
        except sqlite3.Error as error:
            raise self._failed(error) from error
        finally:
            if self._file.in_transaction:
                self._file.execute("ROLLBACK")
        return keys

    def close(self) -> None:
        """Let go of the file."""
        self._file.close()

    def _key(self, message: Message) -> str:
        if not message.mark:
            return ""
        if not message.is_new:
            found = self._file.execute("SELECT key FROM taken WHERE mark = ?", (message.mark,)).fetchone()
            if found is not None:
                return str(found[0])
        done = self._file.execute("INSERT OR REPLACE INTO taken (mark) VALUES (?)", (message.mark,))
        key = f"{self._run}:{done.lastrowid}"
        self._file.execute("UPDATE taken SET key = ? WHERE place = ?", (key, done.lastrowid))
        return key

    def _failed(self, error: sqlite3.Error) -> StoreError:
        reason = "another program has it" if "locked" in str(error) else error
        return StoreError(f"{self._path} can't be used: {reason}")
