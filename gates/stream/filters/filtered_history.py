"""The histories of a stream's filtered views.

All views of a stream share one `MatchedEventPool`, which has the limits of the stream's history but holds only events
that passed some filter. A view therefore reaches back at least as far as the stream, and further if few events pass,
while the number of retained events does not grow with the number of filters.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, encode_event
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.history.history import StreamHistory


class MatchedEventPool:
    """The events that the filtered histories of one stream retain. It evicts the oldest from all of them at once."""

    def __init__(self, full_history: StreamHistory, config: StreamConfig) -> None:
        self.full_history = full_history
        self.config = config
        self.entries_by_event_id: dict[str, StreamEntry] = {}
        self._holders_by_event_number: dict[int, set[FilteredHistory]] = {}
        self._entry_heap: list[tuple[int, StreamEntry]] = []  # A new filter adds old events.
        self._size_bytes = 0
        self._last_replay = StreamEntryBatch(full_history.name, ())

    def get_replay_batch(self, entries: tuple[StreamEntry, ...]) -> StreamEntryBatch:
        """Return a batch of entries. Clients that poll together get the same object, so it is encoded only once."""
        if entries != self._last_replay.entries:
            self._last_replay = StreamEntryBatch(self.full_history.name, entries)
        return self._last_replay

    def retain(self, entry: StreamEntry, holder: FilteredHistory) -> None:
        """Record that a filtered history contains an entry."""
        holders = self._holders_by_event_number.get(entry.event_number)
        if holders is None:
            holders = self._holders_by_event_number[entry.event_number] = set()
            heapq.heappush(self._entry_heap, (entry.event_number, entry))
            self.entries_by_event_id[entry.event.event_id] = entry
            self._size_bytes += len(encode_event(entry.event))
        holders.add(holder)

    def release(self, holder: FilteredHistory) -> None:
        """Forget a filtered history that is no longer used."""
        for entry in holder:
            self._holders_by_event_number[entry.event_number].discard(holder)

    def evict_entries_over_limits(self) -> None:
        """Evict the oldest events until the pool is within the count, size and age limits of the stream's history."""
        config, heap = self.config, self._entry_heap
        while heap and (
            len(heap) > config.max_history_events
            or self._size_bytes > config.history_bytes
            or (config.history_s and heap[0][1].accepted_at < self.full_history.clock_for_max_age() - config.history_s)
        ):
            number, entry = heapq.heappop(heap)
            self._size_bytes -= len(encode_event(entry.event))
            if self.entries_by_event_id.get(entry.event.event_id) is entry:
                del self.entries_by_event_id[entry.event.event_id]
            for holder in self._holders_by_event_number.pop(number):
                holder.drop_oldest_entry()


class FilteredHistory(StreamHistory):
    """History of the events that passed a filter. They keep their sequence numbers from the unfiltered stream.

    Events that did not pass can still be used as `last-seen`, because a heartbeat's ID may refer to one.
    """

    def __init__(self, pool: MatchedEventPool) -> None:
        # There can be a history for each consumer, so the base class's limits and lookup tables are left to the pool.
        self.name = pool.full_history.name
        self.clock = pool.full_history.clock
        self.last_event_number = self.last_evicted_event_number = self._first_retained_index = 0
        self.starts_after_event_id = pool.full_history.starts_after_event_id
        # The filter has checked no older events.
        self.first_checked_event_number = pool.full_history.first_event_number
        self._entries = []
        self._pool = pool

    def find_entry_by_event_id(self, event_id: str) -> StreamEntry | None:
        """Return the entry with the given event ID if any filtered history of the stream retains it, or else None."""
        return self._pool.entries_by_event_id.get(event_id)

    def find_last_seen_entry(self, event_id: str) -> StreamEntry | None:
        """Return the history entry of the event that a consumer last saw, even if the filter rejected it.

        Return None if the event is unknown, or older than the oldest event that the filter has checked.
        """
        entry = self._pool.full_history.find_last_seen_entry(event_id) or self._find_named_entry(event_id)
        return None if entry is None or entry.event_number < self.first_checked_event_number else entry

    def seconds_retained_before_event(self, event_id: str, overlap_s: float) -> float | None:
        """Return how many of the `overlap_s` seconds before an event the unfiltered history can still replay.

        Events that the filter rejected are not missing. If the filter has checked only part of the history, that part
        is used.
        """
        full_history = self._pool.full_history
        covered_s = (
            None
            if self.first_checked_event_number > full_history.first_event_number
            else full_history.seconds_retained_before_event(event_id, overlap_s)
        )
        return super().seconds_retained_before_event(event_id, overlap_s) if covered_s is None else covered_s

    def evict_entries_over_limits(self) -> None:
        """Evict the oldest events of the stream's filtered histories, until they are within their shared limits."""
        self._pool.evict_entries_over_limits()

    def drop_oldest_entry(self) -> None:
        """Remove the oldest entry, which the pool has evicted."""
        entry = self._entries.pop(0)
        self.last_evicted_event_number = entry.event_number
        self.starts_after_event_id = entry.event.event_id

    def close(self) -> None:
        """Release the retained events."""
        self._pool.release(self)
        self._entries.clear()

    def _append_entries(self, entries: Iterable[StreamEntry]) -> None:
        for entry in entries:
            self.last_event_number = entry.event_number
            if entry.event.command != HEARTBEAT_COMMAND:
                self._entries.append(entry)
                self._pool.retain(entry, self)

    def _get_batch_for_index_range(self, start: int, end: int) -> StreamEntryBatch:
        return self._pool.get_replay_batch(tuple(self._entries[start:end]))
