"""The SQLite file in which an outbox can store its updates.

The call of a named update has its values in the column `sparql`, and `{"run": NAME}` in the column `graphs`. Earlier
versions fail on such a row, and so neither drop it nor send it as SPARQL.
"""

from __future__ import annotations

import ctypes
import json
import logging
import os
import weakref
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager
from urllib.parse import urlsplit

from triplewire.broker.errors import ClientError
from triplewire.broker.model import NamedCall, Update
from triplewire.broker.runtime.sqlite import connect_exclusively, translate_sqlite_errors
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.protocol.flows import Method

from .queued_update import QueuedUpdate, get_update_text

logger = logging.getLogger("triplewire.clients")

_FORMAT = 0  # Raise it, and store it as `user_version`, if an earlier release would misread the file.
_open_file_outboxes: weakref.WeakSet[OutboxFile] = weakref.WeakSet()


class OutboxFile:
    """The updates of an outbox in a file, which one process locks. Each method raises `ClientError` if the file fails.

    Args:
        path: The file. Updates that an earlier run left in it stay first in the queue.
        key_prefix: The name in the idempotency keys of new updates.
    """

    def __init__(self, path: str, key_prefix: str) -> None:
        self._path = path
        self._key_prefix = key_prefix
        with self._translate_sqlite_errors():
            self._database = connect_exclusively(path, self, _FORMAT)
            self._database.execute("PRAGMA synchronous = NORMAL")
            # `place` is in the idempotency key. Without AUTOINCREMENT, SQLite would reuse it once the table is empty.
            self._database.execute(
                "CREATE TABLE IF NOT EXISTS updates (place INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT, url TEXT, "
                "method TEXT, sparql TEXT, graphs TEXT)"
            )
        _open_file_outboxes.add(self)

    def read_sizes(self) -> dict[int, int]:
        """Return the size of each update in bytes, by its sequence number."""
        with self._translate_sqlite_errors():
            return dict(self._database.execute("SELECT place, LENGTH(CAST(sparql AS BLOB)) FROM updates"))

    def append(self, request: OperationWithEndpoint[Update], *, sync: bool) -> QueuedUpdate:
        """Store an update. With `sync`, it and all earlier ones survive a power loss."""
        update = request.operation
        graphs = [update.using_graphs, update.using_named_graphs] if update.call is None else {"run": update.call.name}
        row = (self._key_prefix, request.url, request.http_method.value, get_update_text(update), json.dumps(graphs))
        with self._translate_sqlite_errors():
            try:
                if sync:
                    self._database.execute("PRAGMA synchronous = FULL")
                cursor = self._database.execute(
                    "INSERT INTO updates (key, url, method, sparql, graphs) VALUES (?, ?, ?, ?, ?)", row
                )
            finally:
                self._database.execute("PRAGMA synchronous = NORMAL")
        assert cursor.lastrowid is not None
        return QueuedUpdate.create(cursor.lastrowid, self._key_prefix, request)

    def rewrite_urls(self, urls: Collection[str]) -> None:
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
                        f"the outbox {self._path} has updates for {old_url}, and it is not clear which of the "
                        f"profile's update URLs replaces it ({', '.join(sorted(urls))}); to send them, open the outbox "
                        "once with the URL of their broker instead of the profile"
                    )
                new_urls[old_url] = matches[0]
            # In a second pass, so that nothing is redirected if any URL is ambiguous.
            for old_url, new_url in new_urls.items():
                logger.info("updates that waited for %s now go to %s", old_url, new_url)
                self._database.execute("UPDATE updates SET url = ? WHERE url = ?", (new_url, old_url))

    def __iter__(self) -> Iterator[QueuedUpdate]:
        """Yield the updates in order, reading each when it is requested."""
        number = 0
        while (queued := self._read_update_after(number)) is not None:
            number = queued.sequence_number
            yield queued

    def _read_update_after(self, previous_number: int) -> QueuedUpdate | None:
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
        """Delete an update. That needs no sync: the broker recognizes an update that a power loss restores."""
        with self._translate_sqlite_errors():
            self._database.execute("DELETE FROM updates WHERE place = ?", (number,))

    def close(self) -> None:
        """Close the database, and release the lock on its file."""
        _open_file_outboxes.discard(self)
        self._database.close()

    def _translate_sqlite_errors(self) -> AbstractContextManager[None]:
        return translate_sqlite_errors(ClientError, f"the outbox {self._path}")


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
