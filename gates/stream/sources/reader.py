"""Reading a stream inside the broker, without batching delay and with the history as the only queue.

A reader misses nothing, because the history retains its unread events even beyond its limits. The stream takes no
further events while that is so (`Stream.publish`), and the excess is therefore at most one request.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.feed import Feed

from .checkpoint import ReaderCheckpoint


class ReplayReader:
    """Iterator through which the broker itself reads a stream's history. It must be closed.

    It starts after the event that `checkpoint` records, and otherwise with the next new event.
    """

    def __init__(self, feed: Feed, checkpoint: ReaderCheckpoint | None = None) -> None:
        self.feed = feed
        self._checkpoint = checkpoint
        if checkpoint is None:
            self.last_read_event_number = feed.history.last_event_number
        else:
            self.last_read_event_number = max(checkpoint.event_number, feed.history.first_event_number - 1)
        self._remove_eviction_guard = feed.history.add_eviction_guard(lambda: self.last_read_event_number)

    @property
    def unread_event_count(self) -> int:
        """The number of accepted events that have not been read yet."""
        return self.feed.history.last_event_number - self.last_read_event_number

    def has_unread_events(self) -> bool:
        """Check whether any event waits to be read. Unlike `unread_event_count`, this ignores heartbeats."""
        return any(entry.event_number > self.last_read_event_number for entry in self.feed.history.newest_entries(1))

    async def iter_entry_batches(self, max_entries: int) -> AsyncIterator[tuple[StreamEntry, ...]]:
        """Yield the stream's events in order, up to `max_entries` at a time, until it has ended and all are read.

        A batch counts as read only when the next one is requested.
        """
        wakeup = asyncio.Event()
        listener_removers = [
            self.feed.add_event_listener(lambda _: wakeup.set()),
            self.feed.add_close_listener(wakeup.set),
        ]
        self.feed.adjust_consumer_count(1)
        try:
            while True:
                wakeup.clear()
                while entries := self.feed.history.read_entries_after(self.last_read_event_number, max_entries):
                    yield entries
                    self._mark_read(entries[-1].event_number)
                    if len(entries) == max_entries:
                        await asyncio.sleep(0)  # A long backlog must not block the event loop.
                # The remaining numbers are those of heartbeats, which are not retained.
                self.last_read_event_number = self.feed.history.last_event_number
                if self.feed.closed:
                    return
                await wakeup.wait()
        finally:
            self.feed.adjust_consumer_count(-1)
            for remove_listener in listener_removers:
                remove_listener()

    def close(self) -> None:
        """Let the history evict the unread events, and close the checkpoint. This method is idempotent."""
        self._remove_eviction_guard()
        if self._checkpoint is not None:
            self._checkpoint.close()

    def _mark_read(self, number: int) -> None:
        self.last_read_event_number = number
        if self._checkpoint is not None:
            self._checkpoint.save(number)
        self.feed.history.evict_entries_over_limits()
