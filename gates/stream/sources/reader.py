"""Reading a stream inside the broker, without batching delay and with the history as the only queue.

A slow reader uses no memory and delays no other reader. Events that are evicted before it reads them are
counted as missed, unless `StreamHistory.max_evictable_number` protects them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.feed import Feed


class HistoryReader:
    """Internal reader of one stream, which starts after the event number `position`."""

    def __init__(self, feed: Feed, position: int) -> None:
        self.position = position
        self.missed_count = 0  # events evicted before they were read
        self._feed = feed

    @property
    def backlog(self) -> int:
        """The number of accepted events that have not been read yet."""
        return self._feed.history.last_number - self.position

    async def batches(self, max_entries: int) -> AsyncIterator[tuple[StreamEntry, ...]]:
        """Yield up to `max_entries` entries at a time, in order, until the stream has ended and all are read.

        `position` advances only when the next batch is requested, so a batch in progress counts as backlog.
        """
        wakeup = asyncio.Event()
        listener_removers = [
            self._feed.add_event_listener(lambda _: wakeup.set()),
            self._feed.add_close_listener(wakeup.set),
        ]
        self._feed.adjust_consumer_count(1)
        try:
            while True:
                wakeup.clear()
                while entries := self._read_next(max_entries):
                    yield entries
                    self.position = max(self.position, entries[-1].number)
                if self._feed.closed:
                    return
                await wakeup.wait()
        finally:
            self._feed.adjust_consumer_count(-1)
            for remove_listener in listener_removers:
                remove_listener()

    def _read_next(self, max_entries: int) -> tuple[StreamEntry, ...]:
        history = self._feed.history
        history.expire()  # Expire now, or the lookup below would evict events after the check.
        if history.last_evicted_number > self.position:  # Other missing numbers were heartbeats.
            self.missed_count += history.last_evicted_number - self.position
            self.position = history.last_evicted_number
        entries = history.entries_after(self.position).entries
        if not entries:
            # Skip heartbeats, which are not retained.
            self.position = max(self.position, history.last_number)
        return entries[:max_entries]
