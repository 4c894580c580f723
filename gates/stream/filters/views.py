"""Filtered views of a stream, and the router that passes each event to the views that want it.

The router looks up an event in a `FilterIndex`, so the other views cost nothing. Entries keep their numbers from the
stream, so a view's numbers have gaps. An event's RDF is parsed once for all filters. Gap markers always pass, because
the missing events might have passed. If nothing passes for a long time, consumers receive a heartbeat.

There can be a view for each of tens of thousands of consumers, so a view holds little state of its own. It is evicted a
while after its last consumer has left, since consumers often reconnect. A filter that uses more than its share of the
event loop's time is closed, and refused for a while.
"""

from __future__ import annotations

import logging
import math
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from triplewire.broker.errors import Overloaded
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.items import HEARTBEAT_COMMAND
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.feed import Feed, FeedWrapper
from triplewire.gates.stream.stream import create_heartbeat

from .backfill import Backfill
from .filtered_history import FilteredHistory, MatchedEventPool
from .filters import UrlParameterFilter
from .index import FilterIndex, PastEventKeys
from .index_keys import Requirement, is_body_key, list_body_keys, list_header_keys
from .parsed_event import ParsedEvent
from .time_budget import EventLoopTimeBudget

log = logging.getLogger("triplewire.gates.stream")

# Time for which an unused filtered feed is retained, and for which a slow filter is refused.
FILTER_RETENTION_S = 60.0
# Finding the views that need a heartbeat visits all views, so it is done only this often in a heartbeat interval.
_HEARTBEAT_CHECKS_PER_INTERVAL = 16


class _Signal(Enum):
    BATCH = auto()
    EVENTS = auto()
    CLOSE = auto()


@dataclass(slots=True, eq=False)
class _Listener:
    """A callback that is registered with a view. It takes much less memory than a `ListenerSet` with one member."""

    view: FilteredFeed
    signal: _Signal
    callback: Callable[..., None]

    def __call__(self) -> None:
        """Remove this listener from its view."""
        self.view.remove_listener(self)


class FilteredFeed(FeedWrapper):
    """View of a stream with only the events that pass one filter. Publishing goes to the underlying stream."""

    def __init__(self, router: FilterRouter, event_filter: UrlParameterFilter, requirement: Requirement) -> None:
        """Create the view with an empty history, for `backfill_from_history` to fill."""
        super().__init__(router.feed)
        self.filter = event_filter
        self.requirement = requirement  # under which the view is indexed
        self.history = self._filtered_history = FilteredHistory(router.matched_events)
        self._router = router
        self._time_budget = EventLoopTimeBudget(router.clock) if event_filter.reads_body else None
        self._last_backfill_event_number = router.feed.history.last_event_number
        self._listeners: tuple[_Listener, ...] = ()
        self._is_closed = False
        self._last_event_at = self._last_batch_at = router.clock()
        self.backfill: Backfill | None = Backfill(
            router.feed.history, event_filter, requirement, router.get_past_keys(requirement)
        )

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
        return any(listener.signal is not _Signal.CLOSE for listener in self._listeners)

    def add_batch_listener(self, on_batch: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_batch` with each batch of matching events. Return a function that removes the listener."""
        return self._add_listener(_Signal.BATCH, on_batch)

    def add_event_listener(self, on_entries: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_entries` with new matching events immediately. Return a function that removes the listener."""
        return self._add_listener(_Signal.EVENTS, on_entries)

    def add_close_listener(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Call `on_close` when this view ends. Return a function that removes the listener."""
        return self._add_listener(_Signal.CLOSE, on_close)

    def remove_listener(self, listener: _Listener) -> None:
        """Remove a listener, if it is still registered."""
        self._listeners = tuple(other for other in self._listeners if other is not listener)
        self._router.update_idle_state(self)

    def record_batch_send_duration(self, seconds: float) -> None:
        """Ignore the time for one view, because the router reports the total for all views."""

    def on_events_accepted(self, candidates: Sequence[tuple[StreamEntry, ParsedEvent]]) -> None:
        """Filter newly accepted events, and add the matching ones to this view's history and next batch.

        Event listeners are notified immediately. While past events are still being filtered, the matches are only
        collected.
        """
        if self._time_budget is None:
            passed = self._filter_entries(candidates)
        else:
            with self._time_budget:
                passed = self._filter_entries(candidates)
        if self.backfill is not None:
            self.backfill.matching_entries.extend(passed)
        elif passed and not self._is_closed:
            self._last_event_at = self._router.clock()
            self.history.add(passed)
            self._router.queue_for_batch(self, passed)
            self._notify(_Signal.EVENTS, StreamEntryBatch(self.name, tuple(passed)))

    def send_batch(self, batch: StreamEntryBatch) -> None:
        """Pass a batch of matching events to the batch listeners."""
        self._last_batch_at = self._router.clock()
        self._notify(_Signal.BATCH, batch)

    def send_heartbeat_if_idle(self, number: int, cutoff: float) -> None:
        """Send a heartbeat if the listeners have received nothing since the time `cutoff`.

        `number` places it after all past matches and before all future ones.
        """
        if (self._last_event_at <= cutoff or self._last_batch_at <= cutoff) and self.has_listeners:
            self._last_event_at = self._last_batch_at = self._router.clock()
            batch = StreamEntryBatch(self.name, (create_heartbeat(self.history, number, self.source_id),))
            self.history.add(batch.entries)
            self._notify(_Signal.EVENTS, batch)
            self._notify(_Signal.BATCH, batch)

    def backfill_from_history(self, max_duration_s: float) -> bool:
        """Fill this view's history with the stream's past events that match the filter, and return whether it is done.

        One call works for about `max_duration_s` at most. Call it again until it returns True.
        """
        backfill, history = self.backfill, self._filtered_history
        if backfill is None:
            return True
        self._router.update_idle_state(self)
        if not backfill.run_step(max_duration_s, self._router.clock):
            return False
        self.backfill = None
        if (unchecked := backfill.newest_unchecked_entry) is not None:
            log.info("a filter on %s ran out of time and covers only part of the replay buffer", self.name)
            history.first_checked_event_number = unchecked.event_number + 1
            history.starts_after_event_id = unchecked.event.event_id
        history.add(backfill.matching_entries)
        last_sent_number = self.last_sent_event_number
        if unsent := [entry for entry in backfill.matching_entries if entry.event_number > last_sent_number]:
            self._router.queue_for_batch(self, unsent)
        return True

    def is_over_time_budget(self) -> bool:
        """Return whether the filter has used more than its share of the event loop's time."""
        return self._time_budget is not None and self._time_budget.is_exceeded()

    def close(self) -> None:
        """End the view, notify the close listeners, and release the history."""
        if not self._is_closed:
            self._is_closed = True
            self.backfill = None
            self._notify(_Signal.CLOSE)
            self.history.close()

    def _filter_entries(self, candidates: Sequence[tuple[StreamEntry, ParsedEvent]]) -> list[StreamEntry]:
        return [
            entry
            for entry, parsed in candidates
            if entry.event_number > self._last_backfill_event_number
            and (_passes_every_filter(entry) or self.filter.accepts_event(parsed))
        ]

    def _add_listener(self, signal: _Signal, callback: Callable[..., None]) -> Callable[[], None]:
        listener = _Listener(self, signal, callback)
        self._listeners += (listener,)
        self._router.update_idle_state(self)
        return listener

    def _notify(self, signal: _Signal, *arguments: StreamEntryBatch) -> None:
        for listener in self._listeners:
            if listener.signal is signal and listener in self._listeners:
                try:
                    listener.callback(*arguments)
                except Exception:
                    log.exception("stream listener failed")


def _passes_every_filter(entry: StreamEntry) -> bool:
    return entry.event.command == HEARTBEAT_COMMAND or entry.event.event_type == GAP_EVENT_TYPE


class FilterRouter:
    """All filtered views of one stream.

    It listens to the stream once, and passes each event to the views that it may match.
    """

    def __init__(self, feed: Feed, clock: Callable[[], float], max_idle_views: int) -> None:
        """Start listening to `feed`. `clock` returns monotonic time.

        `max_idle_views` grows to the most views that were in use at once, so that all consumers can reconnect together.
        """
        self.feed = feed
        self.clock = clock
        self.index: FilterIndex[FilteredFeed] = FilterIndex()
        self.matched_events = MatchedEventPool(feed.history, feed.config)
        self.limited_views: set[FilteredFeed] = set()  # those that count against `stream.unindexed_filters`
        self._views_by_query_string: dict[str, FilteredFeed] = {}
        self._refused_until_by_query_string: dict[str, float] = {}
        self._idle_since_by_view: OrderedDict[FilteredFeed, float] = OrderedDict()  # oldest first
        self._max_idle_views = max_idle_views
        self._unsent_entries_by_view: dict[FilteredFeed, list[StreamEntry]] = {}
        self._past_header_keys = PastEventKeys(feed.history, list_header_keys)
        self._past_body_keys = PastEventKeys(feed.history, list_body_keys)
        self._last_checked_event_number = feed.history.last_event_number
        self._heartbeats_checked_at = -math.inf
        self._listener_removers = [
            feed.add_event_listener(self._on_events_accepted),
            feed.add_batch_listener(self._on_batch_sent),
            feed.add_close_listener(self._on_stream_closed),
        ]

    def __len__(self) -> int:
        return len(self._views_by_query_string)

    def find_view(self, event_filter: UrlParameterFilter) -> FilteredFeed | None:
        """Return the stream's existing view for a filter, or None. Raise `Overloaded` if it was recently too slow."""
        now = self.clock()
        self._refused_until_by_query_string = {
            key: until for key, until in self._refused_until_by_query_string.items() if until > now
        }
        if event_filter.canonical_query_string in self._refused_until_by_query_string:
            raise Overloaded("the filter takes too long", code="filter_too_slow")
        return self._views_by_query_string.get(event_filter.canonical_query_string)

    def add_view(self, event_filter: UrlParameterFilter, requirement: Requirement) -> FilteredFeed:
        """Create the view for a filter, and index it under one of the filter's requirements."""
        self.evict_idle_views(FILTER_RETENTION_S)
        view = FilteredFeed(self, event_filter, requirement)
        self._views_by_query_string[event_filter.canonical_query_string] = view
        self.index.add(view, requirement)
        self.update_idle_state(view)
        return view

    def get_past_keys(self, requirement: Requirement) -> PastEventKeys:
        """Return the cache with the kind of keys that a requirement has: those of headers, or those of bodies."""
        return self._past_body_keys if is_body_key(requirement[0]) else self._past_header_keys

    def queue_for_batch(self, view: FilteredFeed, entries: list[StreamEntry]) -> None:
        """Hold a view's matching entries until the stream sends the batch that contains them."""
        self._unsent_entries_by_view.setdefault(view, []).extend(entries)

    def update_idle_state(self, view: FilteredFeed) -> None:
        """Restart a view's retention time if it has no listeners, or else protect it from eviction."""
        self._idle_since_by_view.pop(view, None)
        if view.has_listeners:
            self._max_idle_views = max(self._max_idle_views, len(self) - len(self._idle_since_by_view))
        elif not view.closed:
            self._idle_since_by_view[view] = self.clock()

    def evict_idle_views(self, idle_s: float) -> None:
        """Remove the views that have had no listeners for `idle_s` seconds, and the oldest if too many have none."""
        while self._idle_since_by_view:
            view, idle_since = next(iter(self._idle_since_by_view.items()))
            if idle_since > self.clock() - idle_s and len(self._idle_since_by_view) <= self._max_idle_views:
                return
            self._remove_view(view)

    def close(self) -> None:
        """Stop listening to the stream."""
        for remove_listener in self._listener_removers:
            remove_listener()

    def _remove_view(self, view: FilteredFeed) -> None:
        del self._views_by_query_string[view.filter.canonical_query_string]
        self.index.remove(view, view.requirement)
        self.limited_views.discard(view)
        self._idle_since_by_view.pop(view, None)
        self._unsent_entries_by_view.pop(view, None)
        view.close()

    def _on_events_accepted(self, batch: StreamEntryBatch) -> None:
        candidates_by_view: dict[FilteredFeed, list[tuple[StreamEntry, ParsedEvent]]] = {}
        for entry in batch.entries:
            if entry.event_number <= self._last_checked_event_number:
                continue
            self._last_checked_event_number = entry.event_number
            parsed = ParsedEvent(entry.event)
            candidate = (entry, parsed)
            views = (
                self._views_by_query_string.values()
                if _passes_every_filter(entry)
                else self.index.find_candidates(parsed)
            )
            for view in views:
                candidates_by_view.setdefault(view, []).append(candidate)
        for view, candidates in candidates_by_view.items():
            view.on_events_accepted(candidates)
            if view.is_over_time_budget():
                query_string = view.filter.canonical_query_string
                log.warning("closing a filter on %s that takes too long: %.200s", self.feed.name, query_string)
                self._refused_until_by_query_string[query_string] = self.clock() + FILTER_RETENTION_S
                self._remove_view(view)

    def _on_batch_sent(self, batch: StreamEntryBatch) -> None:
        self._on_events_accepted(batch)  # Heartbeats may arrive only with a batch.
        started_at = self.clock()
        last_number = batch.last_event_number
        entries_by_view = self._unsent_entries_by_view
        self._unsent_entries_by_view = {}
        for view, entries in entries_by_view.items():
            due = tuple(entry for entry in entries if entry.event_number <= last_number)
            if len(due) < len(entries):
                self.queue_for_batch(view, entries[len(due) :])
            if due:
                view.send_batch(batch if len(due) == len(batch) else StreamEntryBatch(batch.stream_name, due))
        if entries_by_view:
            self.feed.record_batch_send_duration(self.clock() - started_at)
        self._send_due_heartbeats(last_number)
        self.evict_idle_views(FILTER_RETENTION_S)

    def _send_due_heartbeats(self, number: int) -> None:
        """Send a heartbeat to the views that would be idle for a whole heartbeat interval before the next check."""
        interval_s = self.feed.heartbeat_interval_s
        now = self.clock()
        check_interval_s = interval_s / _HEARTBEAT_CHECKS_PER_INTERVAL
        if not interval_s or now - self._heartbeats_checked_at < check_interval_s:
            return
        self._heartbeats_checked_at = now
        for view in tuple(self._views_by_query_string.values()):
            if view not in self._unsent_entries_by_view and view.history.last_event_number < number:
                view.send_heartbeat_if_idle(number, now + check_interval_s - interval_s)

    def _on_stream_closed(self) -> None:
        for view in tuple(self._views_by_query_string.values()):
            view.close()
