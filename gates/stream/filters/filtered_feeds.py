"""Filtered views of a stream. All consumers with the same filter share one `FilteredFeed`.

A filtered feed is created for its first consumer and backfilled from the stream's history. It is evicted a
while after its last consumer has left, since consumers often reconnect. Its entries keep their numbers from the
stream, so the numbers have gaps. An event's RDF is parsed once for all filters, and the event is encoded once for all
consumers. Gap markers always pass, because the missing events might have passed. If nothing passes for a long time,
consumers receive a heartbeat.

Filters run on the event loop, and the backfill runs in short steps. A filter that uses more than a fifth of
the time is closed and refused for a while; parsing an event is charged to the first filter that needs it. Creating
filtered feeds is limited to the same share.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence

from triplewire.broker.config import LimitsConfig, StreamConfig, StreamGateConfig
from triplewire.broker.errors import Overloaded
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.items import HEARTBEAT_COMMAND
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.feed import Feed, FeedWrapper, ListenerSet
from triplewire.gates.stream.history.history import StreamHistory
from triplewire.gates.stream.stream import create_heartbeat

from .filters import UrlParameterFilter, parse_filter
from .parsed_event import ParsedEvent

log = logging.getLogger("triplewire.gates.stream")

# Time for which an unused filtered feed is retained, and for which a slow filter is refused.
FILTER_RETENTION_S = 60.0
_MAX_EVENT_LOOP_TIME_SHARE = 0.2
_MAX_FILTER_TIME_BURST_S = 1.0
_MAX_HISTORY_BACKFILL_S = 0.5  # in total for a new filtered feed, newest events first
_HISTORY_BACKFILL_STEP_S = 0.02  # without yielding to the event loop
_MIN_IDLE_BEFORE_EVICTION_S = 1.0  # A new consumer has started listening by then.


class _EventLoopTimeBudget:
    """Token bucket for event-loop time. The time spent inside a `with` block is charged to it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._remaining_s = _MAX_FILTER_TIME_BURST_S
        self._updated_at = clock()

    def is_exceeded(self) -> bool:
        """Return whether more time was used than the budget allows."""
        self._refill()
        return self._remaining_s < 0

    def __enter__(self) -> None:
        self._refill()

    def __exit__(self, *_: object) -> None:
        now = self._clock()
        self._remaining_s -= now - self._updated_at
        self._updated_at = now

    def _refill(self) -> None:
        now = self._clock()
        self._remaining_s = min(
            _MAX_FILTER_TIME_BURST_S,
            self._remaining_s + (now - self._updated_at) * _MAX_EVENT_LOOP_TIME_SHARE,
        )
        self._updated_at = now


class _FilteredHistory(StreamHistory):
    """History of the events that passed a filter. They keep their sequence numbers from the unfiltered stream.

    Events that did not pass can still be used as `last-seen`, because a heartbeat's ID may refer to one.
    """

    def __init__(self, name: str, config: StreamConfig, full_history: StreamHistory) -> None:
        super().__init__(name, config, full_history.clock)
        self._full_history = full_history
        self.first_checked_event_number = 0  # The backfill stopped before older events.

    def find_last_seen_entry(self, event_id: str) -> StreamEntry | None:
        """Return the history entry of the event that a consumer last saw, even if the filter rejected it.

        Return None if the event is unknown, or older than the oldest event that the filter has checked.
        """
        entry = super().find_last_seen_entry(event_id) or self._full_history.find_last_seen_entry(event_id)
        return None if entry is None or entry.event_number < self.first_checked_event_number else entry

    def seconds_retained_before_event(self, event_id: str, overlap_s: float) -> float | None:
        """Return how many of the `overlap_s` seconds before an event the unfiltered history can still replay.

        Events that the filter rejected are not missing. If the filter has checked only part of the history, that part
        is used.
        """
        covered_s = (
            None
            if self.first_checked_event_number
            else self._full_history.seconds_retained_before_event(event_id, overlap_s)
        )
        return super().seconds_retained_before_event(event_id, overlap_s) if covered_s is None else covered_s


class FilteredFeed(FeedWrapper):
    """View of a stream with only the events that pass one filter. Publishing goes to the underlying stream."""

    def __init__(self, feed: Feed, event_filter: UrlParameterFilter, clock: Callable[[], float]) -> None:
        """Create the view with an empty history, for `backfill_from_history` to fill. `clock` returns monotonic time."""
        super().__init__(feed)
        self.filter = event_filter
        self.idle_since = clock()
        self.history = self._filtered_history = _FilteredHistory(feed.name, feed.config, feed.history)
        self._clock = clock
        self._time_budget = _EventLoopTimeBudget(clock)
        self._last_checked_event_number = feed.history.last_event_number
        self._unsent_event_numbers: set[int] = set()  # passed, but not yet sent in a batch
        self._batch_listeners: ListenerSet[StreamEntryBatch] = ListenerSet()
        self._event_listeners: ListenerSet[StreamEntryBatch] = ListenerSet()
        self._close_listeners: ListenerSet[None] = ListenerSet()
        self._is_closed = False
        self._last_event_at = self._last_batch_at = clock()
        self._unchecked_history_entries = [*feed.history]  # newest last
        # Includes events that arrive during the backfill.
        self._backfill_matching_entries: deque[StreamEntry] = deque()
        self._backfill_remaining_s = _MAX_HISTORY_BACKFILL_S
        self._is_backfilled = False

    @property
    def heartbeat_interval_s(self) -> float:
        """Twice the stream's heartbeat interval, since an event that does not pass can delay the stream's heartbeat."""
        return 2 * self._wrapped_feed.heartbeat_interval_s

    @property
    def closed(self) -> bool:
        """Whether this view or the underlying stream has ended."""
        return self._is_closed or self._wrapped_feed.closed

    @property
    def has_listeners(self) -> bool:
        """Whether any batch or event listener is registered."""
        return bool(len(self._batch_listeners) or len(self._event_listeners))

    def add_batch_listener(self, on_batch: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_batch` with each batch of matching events. Return a function that removes the listener."""
        return self._add_listener(self._batch_listeners, on_batch)

    def add_event_listener(self, on_entries: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_entries` with new matching events immediately. Return a function that removes the listener."""
        return self._add_listener(self._event_listeners, on_entries)

    def add_close_listener(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Call `on_close` when this view ends. Return a function that removes the listener."""
        return self._close_listeners.add(lambda _: on_close())

    def on_events_accepted(self, entries: Sequence[tuple[StreamEntry, ParsedEvent]]) -> None:
        """Filter the stream's newly accepted events, and add the matching ones to this view's history and next batch.

        Event listeners are notified immediately. While past events are still being filtered, the matches are only
        collected.
        """
        passed = self._filter_entries(entries)
        if passed and not self._is_backfilled:
            self._backfill_matching_entries.extend(passed)
        elif passed:
            self._last_event_at = self._clock()
            self._filtered_history.add(passed)
            self._unsent_event_numbers.update(entry.event_number for entry in passed)
            if len(self._event_listeners):
                self._event_listeners.notify(StreamEntryBatch(self.name, tuple(passed)))

    def on_batch_sent(self, batch: StreamEntryBatch) -> None:
        """Pass the events of a batch that match the filter to this view's listeners, or else a heartbeat if one is due."""
        pending_numbers = self._unsent_event_numbers
        passed = tuple(entry for entry in batch.entries if entry.event_number in pending_numbers)
        pending_numbers.difference_update(entry.event_number for entry in passed)
        if passed:
            self._last_batch_at = self._clock()
            if len(self._batch_listeners):
                self._batch_listeners.notify(
                    batch if len(passed) == len(batch) else StreamEntryBatch(self.name, passed)
                )
        elif self.has_listeners and not pending_numbers:
            self._send_heartbeat_if_due(batch.last_event_number)

    def backfill_from_history(self, max_duration_s: float) -> bool:
        """Fill this view's history with the stream's past events that match the filter, and return whether it is done.

        One call works for about `max_duration_s` at most. Call it again until it returns True.
        """
        if self._is_backfilled:
            return True
        self.idle_since = started_at = self._clock()
        deadline = started_at + min(max_duration_s, self._backfill_remaining_s)
        while self._unchecked_history_entries:
            entry = self._unchecked_history_entries.pop()
            if entry.event.event_type == GAP_EVENT_TYPE or self.filter.accepts_event(
                ParsedEvent(entry.event)
            ):
                self._backfill_matching_entries.appendleft(entry)
            if self._clock() > deadline:
                break
        self._backfill_remaining_s -= self._clock() - started_at
        if self._unchecked_history_entries and self._backfill_remaining_s > 0:
            return False
        self._is_backfilled = True
        if self._unchecked_history_entries:
            log.info("a filter on %s ran out of time and covers only part of the history", self.name)
            self._filtered_history.first_checked_event_number = (
                self._unchecked_history_entries[-1].event_number + 1
            )
            self._unchecked_history_entries.clear()
        self._filtered_history.add(self._backfill_matching_entries)
        self._unsent_event_numbers.update(
            entry.event_number
            for entry in self._backfill_matching_entries
            if entry.event_number > self._wrapped_feed.last_sent_event_number
        )
        self._backfill_matching_entries.clear()
        return True

    def is_over_time_budget(self) -> bool:
        """Return whether the filter has used more than its share of the event loop's time."""
        return self._time_budget.is_exceeded()

    def close(self) -> None:
        """End the view and notify the close listeners."""
        if not self._is_closed:
            self._is_closed = True
            self._close_listeners.notify(None)

    def _send_heartbeat_if_due(self, number: int) -> None:
        """Send a heartbeat if the filtered feed has been idle for the stream's heartbeat interval.

        `number` places it after all past matches and before all future ones.
        """
        interval_s, now = self._wrapped_feed.heartbeat_interval_s, self._clock()
        if interval_s and now - min(self._last_event_at, self._last_batch_at) >= interval_s:
            self._last_event_at = self._last_batch_at = now
            heartbeat = create_heartbeat(self._filtered_history, number)
            self._filtered_history.add([heartbeat])
            for listeners in (self._event_listeners, self._batch_listeners):
                listeners.notify(StreamEntryBatch(self.name, (heartbeat,)))

    def _filter_entries(self, entries: Sequence[tuple[StreamEntry, ParsedEvent]]) -> list[StreamEntry]:
        with self._time_budget:
            passed = [
                entry
                for entry, parsed in entries
                if entry.event_number > self._last_checked_event_number
                and (
                    entry.event.command == HEARTBEAT_COMMAND
                    or entry.event.event_type == GAP_EVENT_TYPE
                    or self.filter.accepts_event(parsed)
                )
            ]
        if entries:
            self._last_checked_event_number = max(
                self._last_checked_event_number, entries[-1][0].event_number
            )
        return passed

    def _add_listener(
        self, listeners: ListenerSet[StreamEntryBatch], listener: Callable[[StreamEntryBatch], None]
    ) -> Callable[[], None]:
        unregister = listeners.add(listener)

        def remove() -> None:
            unregister()
            self.idle_since = self._clock()

        return remove


class _FilteredFeedsOfStream:
    """All filtered views of one stream. It listens to the stream once, and passes the events on to every view."""

    def __init__(self, feed: Feed, clock: Callable[[], float]) -> None:
        self.unfiltered_feed = feed
        self.feeds_by_filter_key: dict[str, FilteredFeed] = {}
        self.refused_until_by_filter_key: dict[str, float] = {}  # by filter key
        self._clock = clock
        self._last_checked_event_number = feed.history.last_event_number
        self._listener_removers = [
            feed.add_event_listener(self._on_events_accepted),
            feed.add_batch_listener(self._on_batch_sent),
            feed.add_close_listener(self._on_stream_closed),
        ]

    def find_feed_for_filter(self, event_filter: UrlParameterFilter) -> FilteredFeed | None:
        """Return the stream's existing view for a filter, or None. Raise `Overloaded` if it was recently too slow."""
        now = self._clock()
        self.refused_until_by_filter_key = {
            key: until for key, until in self.refused_until_by_filter_key.items() if until > now
        }
        if event_filter.canonical_query_string in self.refused_until_by_filter_key:
            raise Overloaded("the filter takes too long", code="filter_too_slow")
        return self.feeds_by_filter_key.get(event_filter.canonical_query_string)

    def evict_idle_feeds(self, idle_s: float) -> None:
        """Remove the filtered feeds that have had no listeners for `idle_s` seconds."""
        cutoff = self._clock() - idle_s
        for key, filtered_feed in tuple(self.feeds_by_filter_key.items()):
            if not filtered_feed.has_listeners and filtered_feed.idle_since <= cutoff:
                del self.feeds_by_filter_key[key]

    def close(self) -> None:
        """Stop listening to the stream."""
        for remove_listener in self._listener_removers:
            remove_listener()

    def _on_events_accepted(self, batch: StreamEntryBatch) -> None:
        parsed = [
            (entry, ParsedEvent(entry.event))
            for entry in batch.entries
            if entry.event_number > self._last_checked_event_number
        ]
        if not parsed:
            return
        self._last_checked_event_number = parsed[-1][0].event_number
        for key, filtered_feed in tuple(self.feeds_by_filter_key.items()):
            filtered_feed.on_events_accepted(parsed)
            if filtered_feed.is_over_time_budget():
                log.warning(
                    "closing a filter on %s that takes too long: %.200s", self.unfiltered_feed.name, key
                )
                del self.feeds_by_filter_key[key]
                self.refused_until_by_filter_key[key] = self._clock() + FILTER_RETENTION_S
                filtered_feed.close()

    def _on_batch_sent(self, batch: StreamEntryBatch) -> None:
        self._on_events_accepted(batch)  # Heartbeats may arrive only with a batch.
        for filtered_feed in tuple(self.feeds_by_filter_key.values()):
            filtered_feed.on_batch_sent(batch)
        self.evict_idle_feeds(FILTER_RETENTION_S)

    def _on_stream_closed(self) -> None:
        for filtered_feed in tuple(self.feeds_by_filter_key.values()):
            filtered_feed.close()


class FilteredFeedCache:
    """Cache of filtered views of streams, so that consumers with the same filter share one view.

    The setting `stream.selections` limits the number of views.
    """

    def __init__(
        self, config: StreamGateConfig, limits: LimitsConfig, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._max_feeds = config.selections
        self._limits = limits
        self._clock = clock
        self._feed_creation_time_budget = _EventLoopTimeBudget(clock)
        self._backfill_lock = asyncio.Lock()
        self._filtered_feeds_by_stream: dict[Feed, _FilteredFeedsOfStream] = {}

    def __len__(self) -> int:
        return sum(len(group.feeds_by_filter_key) for group in self._filtered_feeds_by_stream.values())

    def get_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> Feed:
        """Return a view of the stream `feed` with the filter in a URL's `parameters`, or `feed` if there is no filter.

        Raises:
            RequestError: A parameter is invalid.
            Overloaded: The limit `stream.selections` is reached, or this filter was recently too slow.
        """
        filtered_feed = self._find_or_create_feed(feed, parameters)
        if filtered_feed is None:
            return feed
        self._backfill_feed_from_history(filtered_feed, math.inf)
        return filtered_feed

    async def create_and_backfill_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> None:
        """Create a filtered view of a stream and fill it with the matching past events, yielding to the loop in between.

        A later call to `get_feed` then finds the view ready, and does not block the event loop.

        Raises:
            BrokerError: See `get_feed`.
        """
        filtered_feed = self._find_or_create_feed(feed, parameters)
        while filtered_feed is not None:
            async with self._backfill_lock:
                if self._backfill_feed_from_history(filtered_feed, _HISTORY_BACKFILL_STEP_S):
                    return
                await asyncio.sleep(0)

    def _backfill_feed_from_history(self, filtered_feed: FilteredFeed, max_duration_s: float) -> bool:
        with self._feed_creation_time_budget:
            return filtered_feed.backfill_from_history(max_duration_s)

    def _find_or_create_feed(self, feed: Feed, parameters: Iterable[tuple[str, str]]) -> FilteredFeed | None:
        event_filter = parse_filter(parameters, self._limits)
        if not event_filter:
            return None
        self._drop_closed_streams()
        group = self._filtered_feeds_by_stream.get(feed)
        if group is None:
            group = self._filtered_feeds_by_stream[feed] = _FilteredFeedsOfStream(feed, self._clock)
        filtered_feed = group.find_feed_for_filter(event_filter)
        if filtered_feed is None:
            self._ensure_capacity()
            with self._feed_creation_time_budget:
                filtered_feed = group.feeds_by_filter_key[event_filter.canonical_query_string] = FilteredFeed(
                    feed, event_filter, self._clock
                )
        return filtered_feed

    def _ensure_capacity(self) -> None:
        if self._feed_creation_time_budget.is_exceeded():
            raise Overloaded("too many different filters are being requested")
        if len(self) < self._max_feeds:
            return
        for group in self._filtered_feeds_by_stream.values():
            group.evict_idle_feeds(_MIN_IDLE_BEFORE_EVICTION_S)
        if len(self) >= self._max_feeds:
            raise Overloaded(f"there are {len(self)} different filters (stream.selections)")

    def _drop_closed_streams(self) -> None:
        for feed in [feed for feed in self._filtered_feeds_by_stream if feed.closed]:
            self._filtered_feeds_by_stream.pop(feed).close()
