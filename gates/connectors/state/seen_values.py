"""The entries of an input's setting `values` that some message has had, so that a restart does not warn of them."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import AbstractContextManager

from triplewire.broker.runtime.guarded_database import GuardedDatabase

# `is_seen` is never read, but `shared_tables.py` needs a column besides the key.
SEEN_VALUES_SCHEMA = "CREATE TABLE IF NOT EXISTS seen_values (entry TEXT PRIMARY KEY, is_seen INTEGER) WITHOUT ROWID;"


class SeenValues:
    """A table in an input's state file. Any thread may read its `entries`."""

    def __init__(self, database: GuardedDatabase, transaction: Callable[[str], AbstractContextManager[None]]) -> None:
        self._database = database
        self._transaction = transaction
        with transaction("NORMAL"):
            self.entries = frozenset[str](entry for (entry,) in database.execute("SELECT entry FROM seen_values"))

    def add(self, entries: Collection[str]) -> None:
        """Store further entries. If that raises `StoreError`, they still count until the input stops."""
        self.entries = self.entries.union(entries)
        with self._transaction("NORMAL"):
            self._database.executemany("REPLACE INTO seen_values VALUES (?, 1)", [(entry,) for entry in entries])
