"""The SQLite file in which an output or an input persists its progress."""

from __future__ import annotations

import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from triplewire.broker.errors import StoreError
from triplewire.broker.model.shared_state import StateSession
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import connect_exclusively, translate_sqlite_errors

from .shared_tables import SharedTables

_FORMAT = 0  # Raise it, and store it as `user_version`, if an earlier release would misread the files.


class ConnectorStateFile:
    """A connector's SQLite file, locked for one process and used by one thread at a time.

    Without a path, it is in memory.

    With a `session`, the state that brokers on Kafka share replaces the content of the file, and receives each
    transaction.
    """

    def __init__(self, path: Path | None, schema: str, session: StateSession | None = None) -> None:
        self._path = str(path) if path is not None else ":memory:"
        name, owner = self._path, weakref.ref(self)  # without a cycle, so that the file is unlocked at once
        with translate_sqlite_errors(StoreError, self._path):
            # On Kafka, the file is only a working copy of the shared state.
            self._database = GuardedDatabase(
                path if session is None else None, lambda: connect_exclusively(name, owner(), _FORMAT)
            )
            self._database.connection.executescript(schema)
        self._session = session
        self._shared_tables: SharedTables | None = None
        if session is not None:
            with self._transaction("NORMAL"):
                self._shared_tables = SharedTables(self._database.connection, session.initial_entries)

    async def wait_until_shared(self) -> None:
        """Wait until a later writer would find all transactions so far.

        Raise `Overloaded` if the writer has changed.
        """
        if self._session is not None:
            await self._session.flush()

    def share_deferred_changes(self) -> None:
        """Queue the changes of the transactions with `defers_sharing`. Raise `StoreError` if the file fails."""
        if self._session is not None:
            with self._transaction("NORMAL"):
                pass

    def close(self) -> None:
        """Close the database and release its lock."""
        self._database.close()

    @contextmanager
    def _translate_sqlite_errors(self) -> Iterator[None]:
        with self._database.use(), translate_sqlite_errors(StoreError, self._path):
            yield

    @contextmanager
    def _transaction(self, synchronous: str, *, defers_sharing: bool = False) -> Iterator[None]:
        """Run the block in a transaction. With `defers_sharing`, its changes are shared with those of the next one."""
        with self._translate_sqlite_errors():
            try:
                self._database.execute(f"PRAGMA synchronous = {synchronous}")
                self._database.execute("BEGIN IMMEDIATE")
                yield
                changes = {} if defers_sharing or self._shared_tables is None else self._shared_tables.take_changes()
                self._database.execute("COMMIT")
            finally:
                self._database.connection.rollback()
        if self._session is not None:
            self._session.put(changes)
