"""Updates that wait for their broker, in order, in a file or in memory.

Each has a key from the beginning on, `NAME:NUMBER`, by which the broker knows it when it comes again.  The name is that of
this run, not of the file: were an older copy of the file put in its place, numbers would come twice.
"""

from __future__ import annotations

import json
import os
import sqlite3
import uuid
from typing import TYPE_CHECKING, NamedTuple

from triplewire.broker.errors import ClientError, OutboxFull
from triplewire.broker.model import Update
from triplewire.broker.runtime.sqlite import exclusive
from triplewire.clients.application import Addressed
from triplewire.clients.protocol.flows import Method

if TYPE_CHECKING:
    from os import PathLike

MEMORY = ":memory:"


class Kept(NamedTuple):
    """An update in its place."""

    place: int
    update: Addressed[Update]


class Outbox:
    """For one thread, and a file for one process.  Without a path it ends with the process."""

    def __init__(self, path: str | PathLike[str] | None, most_bytes: int) -> None:
        """Open it; what waits in the file goes first.

        Raises:
            ClientError: the file can't be used, or another process has it.
        """
        self.is_file = path is not None
        self.path = os.fspath(path) if path is not None else MEMORY
        self._most = most_bytes
        self._name = uuid.uuid4().hex
        try:
            self._file = exclusive(self.path, self)
            # As the broker by default: a loss of power may take the last moment, the end of a process nothing
            self._file.execute("PRAGMA synchronous = NORMAL")
            self._file.execute(
                "CREATE TABLE IF NOT EXISTS updates (place INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT, url TEXT, "
                "method TEXT, sparql TEXT, graphs TEXT)"
            )
            found = self._file.execute("SELECT COUNT(*), TOTAL(LENGTH(CAST(sparql AS BLOB))) FROM updates")
            count, size = found.fetchone()
            self._count, self._size = int(count), int(size)
        except sqlite3.Error as error:
            raise self._failed(error) from error

    def __len__(self) -> int:
        return self._count

    def put(self, to: Addressed[Update]) -> int:
        """Take an update in; returns its place, which is higher than any before.

        Raises:
            OutboxFull: there is no room for it.
            ClientError: the file can't be written.
        """
        update = to.operation
        size = len(update.sparql.encode())
        if self._count and self._size + size > self._most:
            raise OutboxFull(
                f"{self._count} updates of {self._size:,} bytes wait for the broker already: there is no room for more "
                "(outbox_bytes)"
            )
        graphs = json.dumps([update.using_graphs, update.using_named_graphs])
        row = (self._name, to.url, to.method.value, update.sparql, graphs)
        try:
            done = self._file.execute(
                "INSERT INTO updates (key, url, method, sparql, graphs) VALUES (?, ?, ?, ?, ?)", row
            )
        except sqlite3.Error as error:
            raise self._failed(error) from error
        self._count += 1
        self._size += size
        assert done.lastrowid is not None
        return done.lastrowid

    def first(self) -> Kept | None:
        """The update whose turn it is; raises ClientError where the file can't be read."""
        try:
            found = self._file.execute("SELECT * FROM updates ORDER BY place LIMIT 1").fetchone()
        except sqlite3.Error as error:
            raise self._failed(error) from error
        if found is None:
            return None
        place, name, url, method, sparql, graphs = found
        using, named = json.loads(graphs)
        update = Update(sparql, tuple(using), tuple(named), key=f"{name}:{place}")
        return Kept(place, Addressed(update, url, Method(method)))

    def drop(self, place: int) -> None:
        """It is done, or not wanted any more; raises ClientError where the file can't be written."""
        try:
            gone = self._file.execute(
                "DELETE FROM updates WHERE place = ? RETURNING sparql", (place,)
            ).fetchall()
        except sqlite3.Error as error:
            raise self._failed(error) from error
        for (sparql,) in gone:
            self._count -= 1
            self._size -= len(sparql.encode())

    def close(self) -> None:
        """Let go of the file."""
        self._file.close()

    def _failed(self, error: sqlite3.Error) -> ClientError:
        locked = "locked" in str(error)
        return ClientError(
            f"the outbox {self.path} can't be used: {'another program has it' if locked else error}"
        )
