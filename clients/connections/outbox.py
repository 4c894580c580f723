"""The queue of updates that wait for their broker, in a file or in memory."""

from __future__ import annotations

import os
import threading
import uuid
from collections import OrderedDict
from collections.abc import Collection, Iterator
from itertools import count
from os import PathLike

from triplewire.broker.errors import OutboxFull
from triplewire.broker.model import Update
from triplewire.clients.application import OperationWithEndpoint

from .outbox_file import OutboxFile
from .queued_update import QueuedUpdate, get_update_text


class _OutboxMemory:
    """The updates of an outbox without a file. The methods are those of `OutboxFile`."""

    def __init__(self, key_prefix: str) -> None:
        self._key_prefix = key_prefix
        self._numbers = count(1)
        # A plain dictionary finds its first item slowly after many removals.
        self._updates: OrderedDict[int, QueuedUpdate] = OrderedDict()

    def read_sizes(self) -> dict[int, int]:
        return {}

    def append(self, request: OperationWithEndpoint[Update], *, sync: bool) -> QueuedUpdate:
        queued = QueuedUpdate.create(next(self._numbers), self._key_prefix, request)
        self._updates[queued.sequence_number] = queued
        return queued

    def rewrite_urls(self, urls: Collection[str]) -> None:
        """Do nothing, because all updates are from this run."""

    def __iter__(self) -> Iterator[QueuedUpdate]:
        return iter(self._updates.values())

    def remove(self, number: int) -> None:
        self._updates.pop(number, None)

    def close(self) -> None:
        self._updates.clear()


class UpdateOutbox:
    """A queue of unsent updates, which threads can share. Without a path, it is in memory and ends with the process.

    Attributes:
        lock: Held by each method. A caller holds it to combine several calls, and while it iterates.
    """

    def __init__(self, path: str | PathLike[str] | None, max_bytes: int) -> None:
        """Open or create the queue. Updates that an earlier run left in the file stay first in the queue.

        Raises:
            ClientError: The file is unusable, or another process has locked it.
        """
        self.path = None if path is None else os.fspath(path)
        self.is_stored_in_file = path is not None
        self.lock = threading.RLock()
        self._max_bytes = max_bytes
        key_prefix = uuid.uuid4().hex
        self._storage = _OutboxMemory(key_prefix) if self.path is None else OutboxFile(self.path, key_prefix)
        self._sizes_by_number = self._storage.read_sizes()
        self._size_bytes = sum(self._sizes_by_number.values())

    def __len__(self) -> int:
        return len(self._sizes_by_number)

    def put(self, request: OperationWithEndpoint[Update], *, sync: bool = True) -> QueuedUpdate:
        """Append an update to the queue, with a sequence number that is higher than all earlier ones.

        Args:
            request: The update.
            sync: Whether a file must keep the update through a power loss. A caller that waits for the broker's
                confirmation does not need that.

        Raises:
            OutboxFull: The update would exceed the size limit.
            ClientError: The file cannot be written.
        """
        size = len(get_update_text(request.operation).encode())
        with self.lock:
            # An empty outbox takes an update of any size, which could otherwise never be sent.
            if self._sizes_by_number and self._size_bytes + size > self._max_bytes:
                raise OutboxFull(
                    f"the outbox is full: {len(self)} updates of {self._size_bytes:,} bytes are waiting for the broker "
                    "(outbox_bytes)"
                )
            queued = self._storage.append(request, sync=sync)
            self._sizes_by_number[queued.sequence_number] = size
            self._size_bytes += size
        return queued

    def rewrite_queued_update_urls(self, urls: Collection[str]) -> None:
        """Redirect the updates of an earlier run to the current endpoints. See `OutboxFile.rewrite_urls`."""
        with self.lock:
            self._storage.rewrite_urls(urls)

    def peek_oldest_update(self) -> QueuedUpdate | None:
        """Return the oldest update, or None if the outbox is empty. Raise `ClientError` if the file cannot be read."""
        with self.lock:
            return next(iter(self._storage), None)

    def __iter__(self) -> Iterator[QueuedUpdate]:
        """Yield the updates in order. Raises like `peek_oldest_update`."""
        return iter(self._storage)

    def remove(self, number: int) -> None:
        """Delete the update with sequence number `number`. Raise `ClientError` if the file cannot be written."""
        with self.lock:
            self._storage.remove(number)
            self._size_bytes -= self._sizes_by_number.pop(number, 0)

    def close(self) -> None:
        """Close the queue, and release the lock on its file."""
        with self.lock:
            self._storage.close()
