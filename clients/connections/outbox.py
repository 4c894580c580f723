"""The queue of updates that wait for their broker, in a file or in memory.

Each update has an idempotency key, `NAME:NUMBER`, by which the broker recognizes a retry. The name belongs to the run of
the program, not to the file: if an older copy of the file were restored, numbers would otherwise be used twice.
"""

from __future__ import annotations

import ctypes
import json
import logging
import os
import sqlite3
import uuid
import weakref
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from os import PathLike
from typing import NamedTuple
from urllib.parse import urlsplit

from triplewire.broker.errors import ClientError, OutboxFull
from triplewire.broker.model import Update
from triplewire.broker.runtime.sqlite import exclusive
from triplewire.clients.application import Addressed
from triplewire.clients.protocol.flows import Method

MEMORY = ":memory:"
logger = logging.getLogger("triplewire.clients")

_open_files: weakref.WeakSet[Outbox] = weakref.WeakSet()


class QueuedUpdate(NamedTuple):
    """An update and its place in the outbox."""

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
        with self._own_errors():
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
        if self.is_file:
            _open_files.add(self)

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
        with self._own_errors():
            done = self._file.execute(
                "INSERT INTO updates (key, url, method, sparql, graphs) VALUES (?, ?, ?, ?, ?)", row
            )
        self._count += 1
        self._size += size
        assert done.lastrowid is not None
        return done.lastrowid

    def readdress(self, urls: Collection[str]) -> None:
        """Direct the updates of an earlier run to the update URLs that the connection has now.

        An update whose URL is no longer among `urls` goes to the only one, or else to the only one with the same path.

        Raises:
            ClientError: The new URL of an update is ambiguous, or the file can't be written.
        """
        with self._own_errors():
            new_urls = {}
            for (old_url,) in self._file.execute("SELECT DISTINCT url FROM updates").fetchall():
                if old_url in urls:
                    continue
                matches = [
                    url for url in urls if len(urls) == 1 or urlsplit(url).path == urlsplit(old_url).path
                ]
                if len(matches) != 1:
                    raise ClientError(
                        f"the outbox {self.path} has updates for {old_url}, and it is not clear which of the profile's "
                        f"update URLs replaces it ({', '.join(sorted(urls))}); to send them, open the outbox once with "
                        "the URL of their broker instead of the profile"
                    )
                new_urls[old_url] = matches[0]
            for old_url, new_url in new_urls.items():
                logger.info("= updates that waited for %s now go to %s", old_url, new_url)
                self._file.execute("UPDATE updates SET url = ? WHERE url = ?", (new_url, old_url))

    def first(self) -> QueuedUpdate | None:
        """The update whose turn it is; raises ClientError where the file can't be read."""
        with self._own_errors():
            found = self._file.execute("SELECT * FROM updates ORDER BY place LIMIT 1").fetchone()
        if found is None:
            return None
        place, name, url, method, sparql, graphs = found
        using, named = json.loads(graphs)
        update = Update(sparql, tuple(using), tuple(named), key=f"{name}:{place}")
        return QueuedUpdate(place, Addressed(update, url, Method(method)))

    def drop(self, place: int) -> None:
        """It is done, or not wanted any more; raises ClientError where the file can't be written."""
        with self._own_errors():
            gone = self._file.execute(
                "DELETE FROM updates WHERE place = ? RETURNING sparql", (place,)
            ).fetchall()
        for (sparql,) in gone:
            self._count -= 1
            self._size -= len(sparql.encode())

    def close(self) -> None:
        """Let go of the file."""
        _open_files.discard(self)
        self._file.close()

    @contextmanager
    def _own_errors(self) -> Iterator[None]:
        """Raises ClientError for an error of SQLite."""
        try:
            yield
        except sqlite3.Error as error:
            why = "another program has it" if "locked" in str(error) else error
            raise ClientError(f"the outbox {self.path} can't be used: {why}") from error


def _abandon_files() -> None:
    """Keep a forked child from ever closing the outbox files of its parent.

    Closing makes SQLite delete the write-ahead log that the parent still writes to. Only a leaked reference also prevents
    this when the child's interpreter exits.
    """
    for outbox in _open_files:
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(outbox))
    _open_files.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_files)
