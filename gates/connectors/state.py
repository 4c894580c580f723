"""The SQLite file in which an output or an input persists its progress."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.sqlite import connect_exclusively, translate_sqlite_errors


class ConnectorStateFile:
    """A connector's SQLite file, locked for one process and used by one thread at a time. Without a path, it is in memory."""

    def __init__(self, path: Path | None, schema: str) -> None:
        self._path = str(path) if path is not None else ":memory:"
        with self._translate_sqlite_errors():
            self._database = connect_exclusively(self._path, self)
            self._database.executescript(schema)

    def close(self) -> None:
        """Close the database and release its lock."""
        self._database.close()

    def _translate_sqlite_errors(self) -> AbstractContextManager[None]:
        return translate_sqlite_errors(StoreError, self._path)

    @contextmanager
    def _transaction(self, synchronous: str) -> Iterator[None]:
        try:
            with self._translate_sqlite_errors():
                self._database.execute(f"PRAGMA synchronous = {synchronous}")
                self._database.execute("BEGIN IMMEDIATE")
                yield
                self._database.execute("COMMIT")
        finally:
            if self._database.in_transaction:
                self._database.execute("ROLLBACK")
