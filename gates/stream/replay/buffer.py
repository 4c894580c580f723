"""The in-memory history of a stream: its newest events, limited by count, size and age.

An event enters the history when it is accepted, before it is sent in a batch. A consumer that resumes after a
known event therefore cannot miss the events that wait for the next batch.
"""

from __future__ import annotations

import math
import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from operator import attrgetter
from typing import NamedTuple
from uuid import uuid4

from triplewire.broker.config import StreamConfig
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, Item, encode_event
from triplewire.broker.wire.positions import Position, find_named_event, get_position_after
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch

_get_event_number = attrgetter("event_number")
_get_accepted_at = attrgetter("accepted_at")
# Consumers that connect together request the same few replays. Each can be as large as the history.
_MAX_CACHED_REPLAYS = 4
# A consumer that resumes after a heartbeat saw a recent one. Streams in an overlay send one every ten seconds, so
# this covers more than an hour.
_MAX_REMEMBERED_HEARTBEATS = 512


class BufferIdentity(NamedTuple):
    """The epoch that a history's positions name, and the Unix time since which it has been collecting events."""

    epoch: str
    created_at: float


class ReplayBuffer:
    """The most recent events of one stream, retained in memory for replay to consumers that reconnect.

    `config` limits their number, size and age. `clock` returns Unix time.
    """

    def __init__(self, name: str, config: StreamConfig, clock: Callable[[], float] = time.time) -> None:
        self.name = name
        self._max_events = config.max_history_events
        self._max_bytes = config.history_bytes
        self._max_age_s = config.history_s  # 0 means no limit
        self.clock = clock
        self.identity = BufferIdentity(uuid4().hex[:12], clock())
        self.clock_for_max_age = clock  # a server replaces it with one that holds deletions after a step
        # Entries before `_first_retained_index` are evicted, and are deleted from the list from time to time.
        self._entries: list[StreamEntry] = []
        self._first_retained_index = 0
        self.size_bytes = 0  # encoded size of the retained events
        self._number_by_event_id: dict[str, int] = {}
        self._heartbeats_by_event_id: dict[str, StreamEntry] = {}  # Heartbeats are not retained as entries.
        self._replay_batch_cache: dict[tuple[int, int], StreamEntryBatch] = {}
        self.last_event_number = 0  # even if that event is not retained
        self.last_evicted_event_number = 0
        # The history has all events after this one. Its ID is "" if no event is gone.
        self.starts_after = Position()
        self.on_eviction: Callable[[Item], None] | None = None
        self._eviction_guards: list[Callable[[], int]] = []

    def __len__(self) -> int:
        return len(self._entries) - self._first_retained_index

    def __iter__(self) -> Iterator[StreamEntry]:
        """Iterate over the retained events with their numbers and acceptance times, oldest first."""
        return iter(self._entries[self._first_retained_index :])

    @property
    def first_event_number(self) -> int:
        """The number of the oldest retained event, or of the next event if the history is empty."""
        return self._entries[self._first_retained_index].event_number if len(self) else self.last_event_number + 1

    @property
    def exceeds_size_limits(self) -> bool:
        """Whether the history has too many events or bytes, as happens while old events cannot be evicted."""
        return len(self) > self._max_events or self.size_bytes > self._max_bytes

    @property
    def last_persistence_error(self) -> str:
        """The reason why events cannot be persisted, or "" if there is none."""
        return ""

    def find_entry_by_event_id(self, event_id: str) -> StreamEntry | None:
        """Return the retained entry with the given event ID, or None."""
        number = self._number_by_event_id.get(event_id)
        if number is None:
            return None
        return self._entries[bisect_left(self._entries, number, lo=self._first_retained_index, key=_get_event_number)]

    def newest_entries(self, max_events: int) -> list[StreamEntry]:
        """Return the newest `max_events` events with their numbers and acceptance times, oldest first."""
        return self._entries[max(self._first_retained_index, len(self._entries) - max_events) :]

    def read_entries_after(self, number: int, max_events: int) -> tuple[StreamEntry, ...]:
        """Return the oldest `max_events` retained events whose number is greater than `number`."""
        start = bisect_right(self._entries, number, lo=self._first_retained_index, key=_get_event_number)
        return tuple(self._entries[start : start + max_events])

    def count_events_since(self, timestamp: float) -> int:
        """Return the number of retained events that were accepted after `timestamp`."""
        return len(self._entries) - bisect_right(
            self._entries, timestamp, lo=self._first_retained_index, key=_get_accepted_at
        )

    def find_last_seen_event_number(self, event_id: str) -> int | None:
        """Return the sequence number of the event or heartbeat that a consumer last saw, or None if unknown."""
        entry = self.find_last_seen_entry(event_id)
        return None if entry is None else entry.event_number

    def find_last_seen_entry(self, event_id: str) -> StreamEntry | None:
        """Return the history entry of the event or heartbeat that a consumer last saw, or None if its ID is unknown.

        For a heartbeat of another relay, this is the event that its ID names.
        """
        return self._heartbeats_by_event_id.get(event_id) or self._find_named_entry(event_id)

    def has_all_events_after(self, event_id: str) -> bool:
        """Return whether a consumer that resumes after this event or heartbeat is known to miss nothing."""
        self.evict_entries_over_limits()
        entry = self.find_last_seen_entry(event_id)
        if entry is not None:
            return entry.event_number >= self.last_evicted_event_number
        return find_named_event(event_id).names_same_event(self.starts_after)

    def has_other_origins_before(self, entry: StreamEntry, seconds: float) -> bool:
        """Return whether an event that was first published at another relay arrived in the `seconds` before `entry`."""
        start, end = self._index_range_before_entry(entry, seconds)
        origin = entry.event.aggregator_ids[:1]
        return any(self._entries[index].event.aggregator_ids[:1] != origin for index in range(start, end))

    def _find_named_entry(self, event_id: str) -> StreamEntry | None:
        """Return the entry with this ID or, for a position, the entry that it names."""
        if (entry := self.find_entry_by_event_id(event_id)) is not None:
            return entry
        named = find_named_event(event_id)
        entry = self.find_entry_by_event_id(named.event_id)
        return entry if entry is not None and named.names_same_event(get_position_after(entry.event)) else None

    def new_heartbeat_id(self, up_to: float = math.inf) -> str:
        """Create a unique position, which can be a heartbeat's ID, and from which a consumer can resume at any relay.

        The ID names the newest event up to number `up_to`. If there is none, it stands for the start of the history.
        """
        newest_positions = (
            get_position_after(entry.event)
            for entry in islice(reversed(self._entries), len(self))
            if entry.event_number <= up_to
            and entry.event.event_type != GAP_EVENT_TYPE  # Other relays may lack the marker.
        )
        position = next(newest_positions, self.starts_after)
        return position._replace(epoch=self.identity.epoch).encode(nonce=uuid4().hex[:12])

    def restore_entries(self, entries: Iterable[StreamEntry], last_number: int) -> None:
        """Load a stream's earlier events and its last assigned event number, after a restart or in a worker process.

        Nothing is evicted until the next call, so that the caller can first protect entries that still have
        to be stored.
        """
        self._append_entries(entries)
        self.last_event_number = max(last_number, self.last_event_number)
        if self.first_event_number > 1:
            # The real ID is not stored. This substitute serves the heartbeats that stand for the start of the history.
            self.starts_after = Position(f"before:{self.first_event_number}")

    def add(self, entries: Iterable[StreamEntry]) -> None:
        """Append events to the history, and evict the oldest events that exceed its limits.

        A heartbeat uses up an event number but, as in Ztreamy, is not replayed.

        Raises:
            StoreError: A persistent history cannot be written. None of the entries were added.
        """
        self._append_entries(entries)
        self.evict_entries_over_limits()

    def close(self) -> None:
        """Release the history's resources. No entries may be added afterwards."""

    def _append_entries(self, entries: Iterable[StreamEntry]) -> None:
        for entry in entries:
            self.last_event_number = entry.event_number
            if entry.event.command == HEARTBEAT_COMMAND:
                self._add_heartbeat(entry)
            else:
                self._entries.append(entry)
                self.size_bytes += len(encode_event(entry.event))
                self._number_by_event_id[entry.event.event_id] = entry.event_number
        self._replay_batch_cache.clear()

    def add_eviction_guard(self, get_last_evictable_number: Callable[[], int]) -> Callable[[], None]:
        """Retain the events after the number that a callback returns, even beyond the limits.

        Return an idempotent function that removes the guard.
        """
        self._eviction_guards.append(get_last_evictable_number)

        def remove() -> None:
            self._eviction_guards = [guard for guard in self._eviction_guards if guard is not get_last_evictable_number]

        return remove

    def evict_entries_over_limits(self) -> None:
        """Evict the oldest events until the history is within its count, size and age limits, or a guard objects."""
        cutoff = self.clock_for_max_age() - self._max_age_s
        max_evictable = self.last_event_number
        for guard in self._eviction_guards:
            max_evictable = min(max_evictable, guard())
        while (
            len(self)
            and self._entries[self._first_retained_index].event_number <= max_evictable
            and (
                self.exceeds_size_limits
                or (self._max_age_s and self._entries[self._first_retained_index].accepted_at < cutoff)
            )
        ):
            self._evict_oldest()
        # Compact only when most of the list is evicted, so that the amortized cost per event is constant.
        if self._first_retained_index > len(self):
            del self._entries[: self._first_retained_index]
            self._first_retained_index = 0

    def select_events_to_replay(
        self,
        event_id: str | None = None,
        limit: int | None = None,
        *,
        up_to: int | None = None,
        overlap_s: float = 0.0,
        away_s: float | None = None,
        max_events: int | None = None,
    ) -> StreamEntryBatch:
        """Return the past events that a consumer requests, as a batch.

        Identical requests get the same object until the next event arrives, so it is encoded only once.

        Args:
            event_id: Return the events after this one. If it is unknown, return the whole history, as Ztreamy
                does. Without `event_id` and `limit`, return nothing.
            limit: Return only this many of the newest matching events.
            up_to: Number of the last event to return.
            overlap_s: Start this many seconds before `event_id`. Another relay interleaves publishers
                differently, so an event that came later there may come earlier here.
            away_s: Maximum age of `event_id`. If the event is unknown, omit events older than this age plus
                the overlap, since the consumer may come from another relay.
            max_events: Stop after this many events, not counting the overlap. The consumer can request the rest.
        """
        if event_id is None and limit is None:
            return self._get_batch_for_index_range(0, 0)
        seen_entry = None if event_id is None else self.find_last_seen_entry(event_id)
        after_number = count_from = 0 if seen_entry is None else seen_entry.event_number
        if seen_entry is not None and overlap_s > 0:
            start, end = self._index_range_before_entry(seen_entry, overlap_s)
            after_number = self._entries[start].event_number - 1 if start < end else after_number
        elif event_id is not None and seen_entry is None and away_s is not None:
            after_number = count_from = self.find_last_event_number_before(self.clock() - away_s - overlap_s)
        if max_events is not None:
            self.evict_entries_over_limits()
            up_to = self._last_event_number_of_page(count_from, max_events, up_to)
        return self._batch_between_event_numbers(after_number, up_to, limit)

    def seconds_retained_before_event(self, event_id: str, overlap_s: float) -> float | None:
        """Return how many of the `overlap_s` seconds before an event are still retained in the history.

        Return None if the event is unknown.
        """
        seen_entry = self.find_last_seen_entry(event_id)
        if seen_entry is None:
            return None
        start, end = self._index_range_before_entry(seen_entry, overlap_s)
        if self._first_retained_index < start or start == end:
            return overlap_s
        return min(seen_entry.accepted_at - self._entries[start].accepted_at, overlap_s)

    def entries_after_event_number(self, number: int, *, up_to: int | None = None) -> StreamEntryBatch:
        """Return a batch of the retained events whose number is greater than `number` and at most `up_to`.

        If `first_event_number` exceeds `number + 1`, some of the requested events are missing.
        """
        return self._batch_between_event_numbers(number, up_to, None)

    def _index_range_before_entry(self, seen_entry: StreamEntry, overlap_s: float) -> tuple[int, int]:
        """Return the start and end index of the events accepted in the `overlap_s` seconds up to `seen_entry`.

        This uses binary search, because thousands of consumers can reconnect at once. If the clock was set
        back, the range may be too long, but never too short.
        """
        end = bisect_right(self._entries, seen_entry.event_number, lo=self._first_retained_index, key=_get_event_number)
        cutoff = seen_entry.accepted_at - overlap_s
        return bisect_left(self._entries, cutoff, lo=self._first_retained_index, hi=end, key=_get_accepted_at), end

    def find_last_event_number_before(self, timestamp: float) -> int:
        """Return the number of the last entry accepted before `timestamp`, or 0 if none is retained."""
        start = bisect_left(self._entries, timestamp, lo=self._first_retained_index, key=_get_accepted_at)
        return self._entries[start - 1].event_number if start > self._first_retained_index else 0

    def _last_event_number_of_page(self, after: int, max_events: int, up_to: int | None) -> int:
        """Return the number of the last event on a page of `max_events` events that starts after event number `after`.

        The result is at most `up_to`.
        """
        start = bisect_right(self._entries, after, lo=self._first_retained_index, key=_get_event_number)
        last_number = (
            self._entries[min(start + max_events, len(self._entries)) - 1].event_number if len(self) else after
        )
        return last_number if up_to is None else min(last_number, up_to)

    def _batch_between_event_numbers(self, after: int, up_to: int | None, limit: int | None) -> StreamEntryBatch:
        self.evict_entries_over_limits()
        start = bisect_right(self._entries, after, lo=self._first_retained_index, key=_get_event_number)
        end = len(self._entries)
        if up_to is not None:
            end = bisect_right(self._entries, up_to, lo=start, key=_get_event_number)
        if limit is not None:
            start = max(start, end - limit)
        return self._get_batch_for_index_range(start, end)

    def _get_batch_for_index_range(self, start: int, end: int) -> StreamEntryBatch:
        if start >= end:
            return StreamEntryBatch(self.name, ())
        key = (self._entries[start].event_number, self._entries[end - 1].event_number)
        replay = self._replay_batch_cache.get(key)
        if replay is None:
            if len(self._replay_batch_cache) >= _MAX_CACHED_REPLAYS:
                del self._replay_batch_cache[next(iter(self._replay_batch_cache))]
            replay = self._replay_batch_cache[key] = StreamEntryBatch(self.name, tuple(self._entries[start:end]))
        return replay

    def _add_heartbeat(self, entry: StreamEntry) -> None:
        self._heartbeats_by_event_id[entry.event.event_id] = entry
        if len(self._heartbeats_by_event_id) > _MAX_REMEMBERED_HEARTBEATS:
            del self._heartbeats_by_event_id[next(iter(self._heartbeats_by_event_id))]

    def _evict_oldest(self) -> None:
        entry = self._entries[self._first_retained_index]
        self._first_retained_index += 1
        self.last_evicted_event_number = entry.event_number
        self.starts_after = get_position_after(entry.event)
        self._replay_batch_cache.clear()
        self.size_bytes -= len(encode_event(entry.event))
        if self.on_eviction is not None:
            self.on_eviction(entry.event)
        # The ID may already belong to a newer event.
        if self._number_by_event_id.get(entry.event.event_id) == entry.event_number:
            del self._number_by_event_id[entry.event.event_id]
