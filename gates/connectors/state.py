"""The SQLite file in which an output or an input persists its progress."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.shared_state import StateSession
from triplewire.broker.runtime.sqlite import connect_exclusively, translate_sqlite_errors

from .shared_tables import SharedTables


class ConnectorStateFile:
    """A connector's SQLite file, locked for one process and used by one thread at a time.

    Without a path, it is in memory.

    With a `session`, the state that brokers on Kafka share replaces the content of the file, and receives each
    transaction.
    """

    def __init__(self, path: Path | None, schema: str, session: StateSession | None = None) -> None:
        self._path = str(path) if path is not None else ":memory:"
        with self._translate_sqlite_errors():
            self._database = connect_exclusively(self._path, self)
            self._database.executescript(schema)
        self._session = session
        self._shared_tables: SharedTables | None = None
        if session is not None:
            with self._transaction("NORMAL"):
                self._shared_tables = SharedTables(self._database, session.initial_entries)

    async def wait_until_shared(self) -> None:
        """Wait until a later writer would find all transactions so far.

        Raise `Overloaded` if the writer has changed.
        """
        if self._session is not None:
            await self._session.flush()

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
                changes = {} if self._shared_tables is None else self._shared_tables.take_changes()
                self._database.execute("COMMIT")
            if self._session is not None:
                self._session.put(changes)
        finally:
            if self._database.in_transaction:
                self._database.execute("ROLLBACK")
