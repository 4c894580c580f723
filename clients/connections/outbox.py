"""The queue of updates that wait for their broker, in a file or in memory.

Each update has an idempotency key, `NAME:NUMBER`, by which the broker recognizes a retry. The name belongs to the run
of the program, not to the file: if an older copy of the file were restored, numbers would otherwise be used twice.

The call of a named update has its values in the column `sparql`, and `{"run": NAME}` in the column `graphs`. Earlier
versions fail on such a row, and so neither drop it nor send it as SPARQL.
"""

from __future__ import annotations

import ctypes
import json
import logging
import os
import uuid
import weakref
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager
from os import PathLike
from typing import NamedTuple
from urllib.parse import urlsplit

from triplewire.broker.errors import ClientError, OutboxFull
from triplewire.broker.model import NamedCall, Update
from triplewire.broker.runtime.sqlite import connect_exclusively, translate_sqlite_errors
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.protocol.flows import Method

SQLITE_IN_MEMORY_PATH = ":memory:"
logger = logging.getLogger("triplewire.clients")

_FORMAT = 0  # Raise it, and store it as `user_version`, if an earlier release would misread the file.
_open_file_outboxes: weakref.WeakSet[UpdateOutbox] = weakref.WeakSet()


class QueuedUpdate(NamedTuple):
    """An update that waits to be sent, with the sequence number that orders it in the queue."""

    sequence_number: int
    update: OperationWithEndpoint[Update]


def get_update_text(update: Update) -> str:
    """Return the SPARQL of an update, or the values of a call."""
    return update.sparql if update.call is None else update.call.values


class UpdateOutbox:
    """A queue of unsent updates in an SQLite database. Use it from one thread, and its file from one process.

    Without a path, the queue is in memory and ends with the process.
    """

    def __init__(self, path: str | PathLike[str] | None, max_bytes: int) -> None:
        """Open or create the queue's database. Updates that an earlier run left in the file stay first in the queue.

        Raises:
            ClientError: The file is unusable, or another process has locked it.
        """
        self.is_stored_in_file = path is not None
        self.path = os.fspath(path) if path is not None else SQLITE_IN_MEMORY_PATH
        self._max_bytes = max_bytes
        self._idempotency_key_prefix = uuid.uuid4().hex
        with self._translate_sqlite_errors():
            self._database = connect_exclusively(self.path, self, _FORMAT)
            # `put` must not wait for the disk. A power loss may lose the latest updates, but a crash loses none.
            self._database.execute("PRAGMA synchronous = NORMAL")
            self._database.execute(
                "CREATE TABLE IF NOT EXISTS updates (place INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT, url TEXT, "
                "method TEXT, sparql TEXT, graphs TEXT)"
            )
            totals = self._database.execute("SELECT COUNT(*), TOTAL(LENGTH(CAST(sparql AS BLOB))) FROM updates")
            count, size = totals.fetchone()
            self._update_count = int(count)
            self._size_bytes = int(size)
        if self.is_stored_in_file:
            _open_file_outboxes.add(self)

    def __len__(self) -> int:
        return self._update_count

    def put(self, request: OperationWithEndpoint[Update]) -> int:
        """Append an update to the queue, and return its sequence number, which is higher than all earlier ones.

        Raises:
            OutboxFull: The update would exceed the size limit.
            ClientError: The file cannot be written.
        """
        update = request.operation
        text = get_update_text(update)
        size = len(text.encode())
        if self._update_count and self._size_bytes + size > self._max_bytes:
            raise OutboxFull(
                f"the outbox is full: {self._update_count} updates of {self._size_bytes:,} "
                "bytes are waiting for the broker "
                "(outbox_bytes)"
            )
        graphs = [update.using_graphs, update.using_named_graphs] if update.call is None else {"run": update.call.name}
        row = (self._idempotency_key_prefix, request.url, request.http_method.value, text, json.dumps(graphs))
        with self._translate_sqlite_errors():
            cursor = self._database.execute(
                "INSERT INTO updates (key, url, method, sparql, graphs) VALUES (?, ?, ?, ?, ?)", row
            )
        self._update_count += 1
        self._size_bytes += size
        assert cursor.lastrowid is not None
        return cursor.lastrowid

    def rewrite_queued_update_urls(self, urls: Collection[str]) -> None:
        """Redirect the updates that an earlier run of the program queued to the current update endpoints, `urls`.

        An update whose URL is no longer among `urls` goes to the only one, or else to the only one with the same path.

        Raises:
            ClientError: The new URL of an update is ambiguous, or the file can't be written.
        """
        with self._translate_sqlite_errors():
            new_urls = {}
            for (old_url,) in self._database.execute("SELECT DISTINCT url FROM updates").fetchall():
                if old_url in urls:
                    continue
                matches = [url for url in urls if len(urls) == 1 or urlsplit(url).path == urlsplit(old_url).path]
                if len(matches) != 1:
                    raise ClientError(
                        f"the outbox {self.path} has updates for {old_url}, and it is not clear which of the profile's "
                        f"update URLs replaces it ({', '.join(sorted(urls))}); to send them, open the outbox once with "
                        "the URL of their broker instead of the profile"
                    )
                new_urls[old_url] = matches[0]
            for old_url, new_url in new_urls.items():
                logger.info("updates that waited for %s now go to %s", old_url, new_url)
                self._database.execute("UPDATE updates SET url = ? WHERE url = ?", (new_url, old_url))

    def peek_oldest_update(self) -> QueuedUpdate | None:
        """Return the oldest update, or None if the outbox is empty. Raise `ClientError` if the file cannot be read."""
        return self._peek_update_after(0)

    def __iter__(self) -> Iterator[QueuedUpdate]:
        """Yield the updates in order, reading each when it is requested. Raises like `peek_oldest_update`."""
        number = 0
        for _ in range(self._update_count):
            if (queued := self._peek_update_after(number)) is not None:
                number = queued.sequence_number
                yield queued

    def _peek_update_after(self, previous_number: int) -> QueuedUpdate | None:
        with self._translate_sqlite_errors():
            row = self._database.execute(
                "SELECT * FROM updates WHERE place > ? ORDER BY place LIMIT 1", (previous_number,)
            ).fetchone()
        if row is None:
            return None
        number, run_id, url, method, text, graphs_json = row
        key = f"{run_id}:{number}"
        graphs = json.loads(graphs_json)
        if isinstance(graphs, dict):
            update = Update("", idempotency_key=key, call=NamedCall(graphs["run"], text))
        else:
            update = Update(text, tuple(graphs[0]), tuple(graphs[1]), idempotency_key=key)
        return QueuedUpdate(number, OperationWithEndpoint(update, url, Method(method)))

    def remove(self, number: int) -> None:
        """Delete the update with sequence number `number`. Raise `ClientError` if the file cannot be written."""
        with self._translate_sqlite_errors():
            deleted_rows = self._database.execute(
                "DELETE FROM updates WHERE place = ? RETURNING sparql", (number,)
            ).fetchall()
        for (sparql,) in deleted_rows:
            self._update_count -= 1
            self._size_bytes -= len(sparql.encode())

    def close(self) -> None:
        """Close the database, and release the lock on its file."""
        _open_file_outboxes.discard(self)
        self._database.close()

    def _translate_sqlite_errors(self) -> AbstractContextManager[None]:
        return translate_sqlite_errors(ClientError, f"the outbox {self.path}")


def _leak_outbox_files_after_fork() -> None:
    """Keep a forked child from ever closing the outbox files of its parent.

    Closing makes SQLite delete the write-ahead log that the parent still writes to. Only a leaked reference also
    prevents this when the child's interpreter exits.
    """
    for outbox in _open_file_outboxes:
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(outbox))
    _open_file_outboxes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_leak_outbox_files_after_fork)
