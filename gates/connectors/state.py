"""The SQLite file in which an output or an input persists its progress."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.sqlite import exclusive


class StateFile:
    """A connector's SQLite file, locked for one process and used by one thread at a time. Without a path, it is in memory."""

    def __init__(self, path: Path | None, schema: str) -> None:
        self._path = str(path) if path is not None else ":memory:"
        with self._errors():
            self._file = exclusive(self._path, self)
            self._file.executescript(schema)

    def close(self) -> None:
        """Close the database and release its lock."""
        self._file.close()

    @contextmanager
    def _errors(self) -> Iterator[None]:
        """Convert SQLite errors to StoreError."""
        try:
            yield
        except sqlite3.Error as error:
            reason = "another program has it" if "locked" in str(error) else error
            raise StoreError(f"{self._path} can't be used: {reason}") from error

    @contextmanager
    def _transaction(self, synchronous: str) -> Iterator[None]:
        try:
            with self._errors():
                self._file.execute(f"PRAGMA synchronous = {synchronous}")
                self._file.execute("BEGIN IMMEDIATE")
                yield
                self._file.execute("COMMIT")
        finally:
            if self._file.in_transaction:
                self._file.execute("ROLLBACK")
