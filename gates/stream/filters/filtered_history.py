"""The histories of a stream's filtered views.

All views of a stream share one `MatchedEventPool`, which has the limits of the stream's history but holds only events
that passed some filter. A view therefore reaches back at least as far as the stream, and further if few events pass,
while the number of retained events does not grow with the number of filters.

A view starts without past events. Those up to `unchecked_until` are only in the stream's history, until a consumer asks
for them. If the stream evicts them first, they count as evicted from the view too.
"""

from __future__ import annotations

import heapq
import math
from bisect import bisect_left
from collections.abc import Iterable, Sequence

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, encode_event
from triplewire.broker.wire.positions import get_position_after
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.replay.buffer import ReplayBuffer
from triplewire.gates.stream.requests import ReplayParameters


class MatchedEventPool:
    """The events that the filtered histories of one stream retain. It evicts the oldest from all of them at once."""

    def __init__(self, full_history: ReplayBuffer, config: StreamConfig) -> None:
        self.full_history = full_history
        self.config = config
        self.entries_by_event_id: dict[str, StreamEntry] = {}
        self._holders_by_event_number: dict[int, set[FilteredReplayBuffer]] = {}
        self._entry_heap: list[tuple[int, StreamEntry]] = []  # A new filter adds old events.
        self._size_bytes = 0
        self._last_replay = StreamEntryBatch(full_history.name, ())

    def get_replay_batch(self, entries: tuple[StreamEntry, ...]) -> StreamEntryBatch:
        """Return a batch of entries. Clients that poll together get the same object, so it is encoded only once."""
        if entries != self._last_replay.entries:
            self._last_replay = StreamEntryBatch(self.full_history.name, entries)
        return self._last_replay

    def retain(self, entry: StreamEntry, holder: FilteredReplayBuffer | None = None) -> None:
        """Record that a filtered history contains an entry. Without `holder`, it serves only as a position."""
        holders = self._holders_by_event_number.get(entry.event_number)
        if holders is None:
            holders = self._holders_by_event_number[entry.event_number] = set()
            heapq.heappush(self._entry_heap, (entry.event_number, entry))
            self.entries_by_event_id[entry.event.event_id] = entry
            self._size_bytes += len(encode_event(entry.event))
        if holder is not None:
            holders.add(holder)

    def release(self, holder: FilteredReplayBuffer) -> None:
        """Forget a filtered history that is no longer used."""
        for entry in holder:
            self._holders_by_event_number[entry.event_number].discard(holder)

    def evict_entries_over_limits(self) -> None:
        """Evict the oldest events until the pool is within the count, size and age limits of the stream's history."""
        config, heap = self.config, self._entry_heap
        # The stream exceeds its limits while other streams or the store still need its oldest events.
        while heap and (
            (len(heap) > config.max_history_events and len(heap) > len(self.full_history))
            or (self._size_bytes > config.history_bytes and self._size_bytes > self.full_history.size_bytes)
            or (config.history_s and heap[0][1].accepted_at < self.full_history.clock_for_max_age() - config.history_s)
        ):
            number, entry = heapq.heappop(heap)
            self._size_bytes -= len(encode_event(entry.event))
            if self.entries_by_event_id.get(entry.event.event_id) is entry:
                del self.entries_by_event_id[entry.event.event_id]
            for holder in self._holders_by_event_number.pop(number):
                holder.drop_oldest_entry()


class FilteredReplayBuffer(ReplayBuffer):
    """History of the events that passed a filter. They keep their sequence numbers from the unfiltered stream.

    Events that did not pass can still be used as `last-seen`, because a heartbeat's ID may refer to one.
    """

    def __init__(self, pool: MatchedEventPool, start_number: int) -> None:
        """Create an empty history, to which the matching events after `start_number` will be added."""
        # There can be a history for each consumer, so the base class's limits and lookup tables are left to the pool.
        full_history = pool.full_history
        self.name = full_history.name
        self.clock = full_history.clock
        self.identity = full_history.identity
        self.last_event_number = start_number
        self.last_evicted_event_number = full_history.last_evicted_event_number
        self.starts_after = full_history.starts_after
        self._first_retained_index = 0
        self._entries = []
        self._pool = pool
        self._set_unchecked_until(start_number)

    def _set_unchecked_until(self, number: int) -> None:
        entry = self._find_stream_entry_up_to(number)
        self.unchecked_until = number
        self._last_unchecked_position = (
            self._pool.full_history.starts_after if entry is None else get_position_after(entry.event)
        )

    def _find_stream_entry_up_to(self, number: int) -> StreamEntry | None:
        """Return the newest entry of the unfiltered history whose number is at most `number`, or None."""
        entries = self._pool.full_history.select_events_to_replay(limit=1, up_to=number).entries
        return entries[0] if entries else None

    def find_replay_start(self, replay: ReplayParameters) -> int:
        """Return the number after which a request needs the matching events, if it had no `past-events-limit`."""
        full_history = self._pool.full_history
        self.evict_entries_over_limits()
        if replay.last_seen_event_id is None:
            return self.last_evicted_event_number
        seen_entry = self.find_last_seen_entry(replay.last_seen_event_id)
        batch = full_history.select_events_to_replay(
            replay.last_seen_event_id,
            overlap_s=replay.replay_before_last_seen_s or 0.0,
            away_s=replay.last_seen_max_age_s if seen_entry is None else None,
        )
        start = batch.first_event_number - 1 if len(batch) else full_history.last_event_number
        # The filter may still be checking events that the stream has evicted.
        if seen_entry is not None:
            start = min(start, seen_entry.event_number)
        elif start < full_history.first_event_number:
            start = 0
        return max(start, self.last_evicted_event_number)

    def take_unchecked_entries(self, after: int) -> Sequence[StreamEntry]:
        """Return the unchecked events after a number. The caller must pass their matches to `insert_past_entries`."""
        if after >= self.unchecked_until:
            return ()
        entries = self._pool.full_history.entries_after_event_number(after, up_to=self.unchecked_until).entries
        self._record_evictions_of_stream()
        self._set_unchecked_until(after)
        return entries

    def insert_past_entries(self, entries: Sequence[StreamEntry]) -> None:
        """Add consecutive matching events at their place in the history."""
        entries = [entry for entry in entries if entry.event_number > self.last_evicted_event_number]
        if entries:
            index = bisect_left(self._entries, entries[0].event_number, key=lambda entry: entry.event_number)
            self._entries[index:index] = entries
            for entry in entries:
                self._pool.retain(entry, self)
            self._pool.evict_entries_over_limits()

    def new_heartbeat_id(self, up_to: float = math.inf) -> str:
        """Create a heartbeat ID that names an event up to number `up_to`, which the filter may have rejected."""
        up_to = int(min(up_to, self.last_event_number))
        entry = self._find_stream_entry_up_to(up_to)
        if entry is None:
            self._record_evictions_of_stream()
            return super().new_heartbeat_id(up_to)
        self._pool.retain(entry)  # A consumer may resume here after the stream has evicted the event.
        self._pool.evict_entries_over_limits()
        return self._pool.full_history.new_heartbeat_id(up_to)

    def find_entry_by_event_id(self, event_id: str) -> StreamEntry | None:
        """Return the entry with the given event ID if any filtered history of the stream retains it, or else None."""
        return self._pool.entries_by_event_id.get(event_id)

    def find_last_seen_entry(self, event_id: str) -> StreamEntry | None:
        """Return the history entry of the event that a consumer last saw, even if the filter rejected it.

        Return None if the event is unknown, or if matching events after it may have been evicted.
        """
        entry = self._pool.full_history.find_last_seen_entry(event_id) or self._find_named_entry(event_id)
        return None if entry is None or entry.event_number < self.last_evicted_event_number else entry

    def seconds_retained_before_event(self, event_id: str, overlap_s: float) -> float | None:
        """Return how many of the `overlap_s` seconds before an event the unfiltered history can still replay.

        Events that the filter rejected are not missing.
        """
        if self.find_last_seen_entry(event_id) is None:
            return None
        covered_s = self._pool.full_history.seconds_retained_before_event(event_id, overlap_s)
        return super().seconds_retained_before_event(event_id, overlap_s) if covered_s is None else covered_s

    def evict_entries_over_limits(self) -> None:
        """Evict the oldest events of the stream's filtered histories, until they are within their shared limits."""
        self._pool.evict_entries_over_limits()
        if self.last_evicted_event_number < self.unchecked_until:
            self._pool.full_history.evict_entries_over_limits()
            self._record_evictions_of_stream()

    def add(self, entries: Iterable[StreamEntry]) -> None:
        """Append new matching events, and evict the oldest events that exceed the shared limits."""
        self._append_entries(entries)
        self._pool.evict_entries_over_limits()

    def _record_evictions_of_stream(self) -> None:
        """Count the unchecked events that the stream has evicted as evicted from this history."""
        full_history = self._pool.full_history
        number = min(full_history.last_evicted_event_number, self.unchecked_until)
        if number > self.last_evicted_event_number:
            self.last_evicted_event_number = number
            are_all_evicted = number == self.unchecked_until
            self.starts_after = self._last_unchecked_position if are_all_evicted else full_history.starts_after

    def drop_oldest_entry(self) -> None:
        """Remove the oldest entry, which the pool has evicted."""
        entry = self._entries.pop(0)
        if entry.event_number > self.last_evicted_event_number:
            self.last_evicted_event_number = entry.event_number
            self.starts_after = get_position_after(entry.event)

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
