"""Reading a stream inside the broker, without batching delay and with the history as the only queue.

A slow reader uses no memory and delays no other reader. Events that are evicted before it reads them are
counted as missed, unless `StreamHistory.get_last_evictable_event_number` protects them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.feed import Feed


class HistoryReader:
    """Iterator through which the broker itself reads a stream's history, starting after `last_read_event_number`."""

    def __init__(self, feed: Feed, last_read_event_number: int) -> None:
        self.last_read_event_number = last_read_event_number
        self.missed_event_count = 0  # events evicted before they were read
        self._feed = feed

    @property
    def unread_event_count(self) -> int:
        """The number of accepted events that have not been read yet."""
        return self._feed.history.last_event_number - self.last_read_event_number

    async def iter_entry_batches(self, max_entries: int) -> AsyncIterator[tuple[StreamEntry, ...]]:
        """Yield the stream's events in order, up to `max_entries` at a time, until it has ended and all are read.

        `last_read_event_number` advances only when the next batch is requested, so a batch in progress counts as
        backlog.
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
                while entries := self._read_next_entries(max_entries):
                    yield entries
                    self.last_read_event_number = max(self.last_read_event_number, entries[-1].event_number)
                if self._feed.closed:
                    return
                await wakeup.wait()
        finally:
            self._feed.adjust_consumer_count(-1)
            for remove_listener in listener_removers:
                remove_listener()

    def _read_next_entries(self, max_entries: int) -> tuple[StreamEntry, ...]:
        history = self._feed.history
        history.evict_entries_over_limits()  # Expire now, or the lookup below would evict events after the check.
        # Other missing numbers were heartbeats.
        if history.last_evicted_event_number > self.last_read_event_number:
            self.missed_event_count += history.last_evicted_event_number - self.last_read_event_number
            self.last_read_event_number = history.last_evicted_event_number
        entries = history.entries_after_event_number(self.last_read_event_number).entries
        if not entries:
            # Skip heartbeats, which are not retained.
            self.last_read_event_number = max(self.last_read_event_number, history.last_event_number)
        return entries[:max_entries]
