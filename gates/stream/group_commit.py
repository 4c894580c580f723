"""Group commit for a persistent stream: events enter the stream only when its file has been synced.

Until then, no consumer, reader or other relay can see them, and their publishers wait. So a power loss takes back
nothing that was acknowledged or passed on. One *group* of requests is being synced at a time. The requests that arrive
meanwhile form the next group, which is numbered only when the present one has entered the stream.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import NamedTuple

from triplewire.broker.errors import StoreError
from triplewire.broker.wire.items import Item

from .entry import StreamEntry
from .feed import PublishEventsResult
from .replay.persistent import PersistentReplayBuffer


class _Request(NamedTuple):
    events: Sequence[Item]
    publisher: str
    response: asyncio.Future[PublishEventsResult]


class _Group(NamedTuple):
    requests: list[_Request]
    receipts: list[PublishEventsResult]
    entries: list[StreamEntry]
    sync: Future[None]


class StreamGroupCommit:
    """The requests of a stream's publishers on their way to the disk. Only the event loop calls the methods.

    Args:
        history: The stream's replay buffer.
        number_events: Adds a publisher's new events to the entries of a group, by their IDs, and returns the receipt.
        on_added: Gets the entries that the replay buffer has just taken, and the receipts of their requests.
    """

    def __init__(
        self,
        history: PersistentReplayBuffer,
        number_events: Callable[[Sequence[Item], str, dict[str, StreamEntry]], PublishEventsResult],
        on_added: Callable[[list[StreamEntry], list[PublishEventsResult]], None],
    ) -> None:
        self._history = history
        self._number_events = number_events
        self._on_added = on_added
        self._loop = asyncio.get_running_loop()
        self._waiting_requests: list[_Request] = []
        self._group: _Group | None = None

    @property
    def is_syncing(self) -> bool:
        """Whether the next event numbers are taken by events that the stream does not have yet."""
        return self._group is not None

    def submit(self, events: Sequence[Item], publisher: str) -> asyncio.Future[PublishEventsResult]:
        """Return a future for the receipt, or for a `StoreError`. Canceling it does not withdraw the events."""
        response: asyncio.Future[PublishEventsResult] = self._loop.create_future()
        self._waiting_requests.append(_Request(events, publisher, response))
        if self._group is None:
            self._start_group()
        return response

    def drain(self) -> None:
        """Block until all requests have ended."""
        while self._group is not None:
            self._finish_group(self._group)

    def _start_group(self) -> None:
        requests = self._waiting_requests
        self._waiting_requests = []
        entries_by_id: dict[str, StreamEntry] = {}
        receipts = [self._number_events(request.events, request.publisher, entries_by_id) for request in requests]
        entries = list(entries_by_id.values())
        group = self._group = _Group(requests, receipts, entries, self._history.write_durably(entries))
        # The callback may run on the thread that syncs, and only the event loop may touch the stream.
        group.sync.add_done_callback(lambda _: self._loop.call_soon_threadsafe(self._finish_group, group))

    def _finish_group(self, group: _Group) -> None:
        if group is not self._group:  # `drain` has finished it
            return
        error = group.sync.exception()
        self._group = None
        # The publishers resume before the listeners are notified, as they do without a sync.
        for request, receipt in zip(group.requests, group.receipts, strict=True):
            if request.response.cancelled():
                continue
            if error is None:
                request.response.set_result(receipt)
            else:
                request.response.set_exception(StoreError(str(error)))
        if error is None:
            self._history.add_written(group.entries)
            self._on_added(group.entries, group.receipts)
        # Only now, because the numbers of the next group continue those that the stream has just taken.
        if self._waiting_requests:
            self._start_group()
