"""Filtered views of a stream, and the router that passes each event to the views that want it.

The router looks up an event in a `FilterIndex`, so the other views cost nothing. Entries keep their numbers from the
stream, so a view's numbers have gaps. An event's RDF is parsed once for all filters. Gap markers always pass, because
the missing events might have passed. If nothing passes for a long time, consumers receive a heartbeat.

There can be a view for each of tens of thousands of consumers, so a view holds little state of its own. It is evicted a
while after its last consumer has left, since consumers often reconnect.

Two kinds of work are deferred, and run in short steps between other clients' requests (`DeferredFilterJobs`):

- **Past events** are filtered only when a consumer asks for them (`Backfill`). The consumer gets the matches of each
  step, up to `find_first_unchecked_number`.
- **New events** wait in a *backlog* once the filter has used its share of the event loop's time. The view then lags
  behind its stream, and sends its batches later.

Both hold on to events that the stream has evicted. If that would double the stream's memory, the view is closed, as a
slow consumer's response would be. Its consumers reconnect, and learn that events are missing.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial

from triplewire.broker.errors import Overloaded
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.broker.wire.items import HEARTBEAT_COMMAND
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.feed import Feed, FeedWrapper
from triplewire.gates.stream.requests import ReplayParameters
from triplewire.gates.stream.stream import create_heartbeat

from .backfill import Backfill
from .filtered_history import FilteredReplayBuffer, MatchedEventPool
from .filters import UrlParameterFilter
from .index import FilterIndex, PastEventKeys
from .index_keys import Requirement, is_body_key, list_body_keys, list_header_keys
from .parsed_event import ParsedEvent
from .time_budget import DeferredFilterJobs, EventLoopTimeBudget

log = logging.getLogger("triplewire.gates.stream")

# Time for which an unused filtered feed is retained.
FILTER_RETENTION_S = 60.0
# Finding the views that need a heartbeat visits all views, so it is done only this often in a heartbeat interval.
_HEARTBEAT_CHECKS_PER_INTERVAL = 16
# A request for the newest matches searches this many events first, and then twice as many each time.
_FIRST_BACKWARD_SEARCH_EVENTS = 512


class _Signal(Enum):
    BATCH = auto()
    EVENTS = auto()
    PROGRESS = auto()  # of deferred work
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
        """Create the view with an empty history, starting with the events that wait for the stream's next batch."""
        super().__init__(router.feed)
        self.filter = event_filter
        self.requirement = requirement  # under which the view is indexed
        self.history = self._filtered_history = FilteredReplayBuffer(
            router.matched_events, router.feed.last_sent_event_number
        )
        self._router = router
        self._time_budget = EventLoopTimeBudget(router.clock) if event_filter.reads_body else None
        self._listeners: tuple[_Listener, ...] = ()
        self._is_closed = False
        self._last_event_at = self._last_batch_at = router.clock()
        self._backfills: tuple[Backfill, ...] = ()
        self._backlog: deque[StreamEntry] | None = None  # None instead of empty, which saves memory
        self._progress_event: asyncio.Event | None = None
        self._last_candidate_number = router.feed.last_sent_event_number
        self.on_events_accepted(router.list_pending_candidates(requirement))

    @property
    def last_sent_event_number(self) -> int:
        """The number up to which all matching events have been sent in batches."""
        number = self._wrapped_feed.last_sent_event_number
        return min(number, self._backlog[0].event_number - 1) if self._backlog else number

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
        """Whether any consumer or request waits for this view's events."""
        return self._progress_event is not None or any(each.signal is not _Signal.CLOSE for each in self._listeners)

    def add_batch_listener(self, on_batch: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_batch` with each batch of matching events. Return a function that removes the listener."""
        return self._add_listener(_Signal.BATCH, on_batch)

    def add_event_listener(self, on_entries: Callable[[StreamEntryBatch], None]) -> Callable[[], None]:
        """Call `on_entries` with new matching events immediately. Return a function that removes the listener."""
        return self._add_listener(_Signal.EVENTS, on_entries)

    def add_close_listener(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Call `on_close` when this view ends. Return a function that removes the listener."""
        return self._add_listener(_Signal.CLOSE, on_close)

    def add_progress_listener(self, on_progress: Callable[[], None]) -> Callable[[], None]:
        """Call `on_progress` when deferred filtering has found events or ended. Return a function that removes it."""
        return self._add_listener(_Signal.PROGRESS, on_progress)

    def remove_listener(self, listener: _Listener) -> None:
        """Remove a listener, if it is still registered."""
        self._listeners = tuple(other for other in self._listeners if other is not listener)
        self._router.update_idle_state(self)

    def record_batch_send_duration(self, seconds: float) -> None:
        """Ignore the time for one view, because the router reports the total for all views."""

    def on_events_accepted(self, candidates: Sequence[tuple[StreamEntry, ParsedEvent]]) -> None:
        """Filter newly accepted events, and add the matching ones to this view's history and next batch.

        Event listeners are notified immediately. Events for which the filter has no time left join the backlog.
        """
        if candidates and candidates[0][0].event_number <= self._last_candidate_number:
            # The view has read these from the history, before the stream announced them.
            candidates = [pair for pair in candidates if pair[0].event_number > self._last_candidate_number]
        if not candidates:
            return
        self._last_candidate_number = candidates[-1][0].event_number
        if self._backlog:
            self._extend_backlog(self._backlog, [entry for entry, _ in candidates])
            return
        if self._time_budget is None:
            matches = [entry for entry, parsed in candidates if self._accepts_entry(entry, parsed)]
        else:
            with self._time_budget as deadline:
                matches = self._filter_until(candidates, deadline)
        self._add_matches(matches)

    def start_replay(self, replay: ReplayParameters) -> int | None:
        """Start filtering the past events that a consumer requests, and return the number after which they begin.

        Return None if it requests none, or only the newest, for which the caller must have awaited `complete_replay`.
        """
        if replay.last_seen_event_id is None or replay.max_past_events is not None:
            return None
        start = self._filtered_history.find_replay_start(replay)
        self._start_backfill(start)
        return start

    def find_first_unchecked_number(self, position: int) -> int | None:
        """Return the number of the first past event after `position` that is still being filtered, or None."""
        numbers = (backfill.next_event_number for backfill in self._backfills if backfill.last_event_number > position)
        return min(filter(None, numbers), default=None)

    async def complete_replay(self, replay: ReplayParameters) -> None:
        """Wait until the view's history has all past events that a request needs.

        Raises:
            Overloaded: The view was closed meanwhile.
        """
        newest_number = self._wrapped_feed.history.last_event_number
        search_length = _FIRST_BACKWARD_SEARCH_EVENTS
        history, limit = self._filtered_history, replay.max_past_events
        start = history.unchecked_until
        if replay.last_seen_event_id is not None or limit is not None:
            start = history.find_replay_start(replay)
        if limit is None:
            self._start_backfill(start)
        while not self.closed:
            if self._backfills or (self._backlog and self._backlog[0].event_number <= newest_number):
                await self._wait_for_progress()
            elif history.unchecked_until <= start or self._has_sent_matches(limit or 0):
                return
            else:
                self._start_backfill(max(start, history.unchecked_until - search_length))
                search_length *= 2
        raise Overloaded(f"the filter cannot keep up with the stream {self.name:.100}", code="filter_too_slow")

    def send_batch(self, batch: StreamEntryBatch) -> None:
        """Pass a batch of matching events to the batch listeners."""
        self._last_batch_at = self._router.clock()
        self._notify(_Signal.BATCH, batch)

    def send_heartbeat_if_idle(self, cutoff: float) -> None:
        """Send a heartbeat if the listeners have received nothing since the time `cutoff`."""
        if (self._last_event_at <= cutoff or self._last_batch_at <= cutoff) and self.has_listeners:
            number = self.last_sent_event_number  # after all past matches, and before all future ones
            if self.history.last_event_number >= number:
                return
            self._last_event_at = self._last_batch_at = self._router.clock()
            self.history.last_event_number = number  # first, because the heartbeat's ID names the event there
            batch = StreamEntryBatch(self.name, (create_heartbeat(self.history, number, self.source_id),))
            self._notify(_Signal.EVENTS, batch)
            self._notify(_Signal.BATCH, batch)

    def close(self) -> None:
        """End the view, notify the close listeners, and release the history."""
        if not self._is_closed:
            self._is_closed = True
            self._backfills = ()
            self._backlog = None
            self._notify(_Signal.CLOSE)
            self._report_progress()
            self.history.close()

    def _accepts_entry(self, entry: StreamEntry, parsed: ParsedEvent) -> bool:
        return _passes_every_filter(entry) or self.filter.accepts_event(parsed)

    def _filter_until(
        self, candidates: Sequence[tuple[StreamEntry, ParsedEvent]], deadline: float
    ) -> list[StreamEntry]:
        """Return the matching entries. Those that are left at the time `deadline` become the backlog."""
        matches = []
        for index, (entry, parsed) in enumerate(candidates):
            if self._router.clock() > deadline:
                self._backlog = deque(entry for entry, _ in candidates[index:])
                self._router.deferred_jobs.add(self._filter_backlog)
                break
            if self._accepts_entry(entry, parsed):
                matches.append(entry)
        return matches

    def _add_matches(self, entries: list[StreamEntry]) -> None:
        if entries and not self._is_closed:
            self._last_event_at = self._router.clock()
            self.history.add(entries)
            self._router.queue_for_batch(self, entries)
            self._notify(_Signal.EVENTS, StreamEntryBatch(self.name, tuple(entries)))

    def _extend_backlog(self, backlog: deque[StreamEntry], entries: list[StreamEntry]) -> None:
        # The check waits for further events, so that a single batch gets through, however long it is.
        if not self._close_if_too_far_behind(backlog[0].event_number):
            backlog.extend(entries)

    def _filter_backlog(self, is_time_over: Callable[[], bool]) -> bool:
        matches = []
        while self._backlog:
            entry = self._backlog.popleft()
            if self._accepts_entry(entry, ParsedEvent(entry.event)):
                matches.append(entry)
            if is_time_over():
                break
        self._backlog = self._backlog or None
        self._add_matches(matches)
        self._router.send_due_matches(self)
        self._report_progress()
        return self._backlog is not None

    async def _wait_for_progress(self) -> None:
        # The waiting requests share one event, because there can be too many to give each a listener.
        if self._progress_event is None:
            self._progress_event = asyncio.Event()
            self._router.update_idle_state(self)
        await self._progress_event.wait()

    def _report_progress(self) -> None:
        if self._progress_event is not None:
            self._progress_event.set()
            self._progress_event = None
            self._router.update_idle_state(self)
        self._notify(_Signal.PROGRESS)

    def _has_sent_matches(self, count: int) -> bool:
        return len(self.history.select_events_to_replay(limit=count, up_to=self.last_sent_event_number)) == count

    def _start_backfill(self, after: int) -> None:
        if entries := self._filtered_history.take_unchecked_entries(after):
            backfill = Backfill(entries, self.filter, self.requirement, self._router.get_past_keys(self.requirement))
            self._backfills += (backfill,)
            self._router.deferred_jobs.add(partial(self._continue_backfill, backfill))

    def _continue_backfill(self, backfill: Backfill, is_time_over: Callable[[], bool]) -> bool:
        if self._is_closed or self._close_if_too_far_behind(backfill.next_event_number or backfill.last_event_number):
            return False
        matches = backfill.run_slice(is_time_over)
        self._filtered_history.insert_past_entries(matches)
        is_done = backfill.next_event_number is None
        if is_done:
            self._backfills = tuple(other for other in self._backfills if other is not backfill)
        if matches or is_done:
            self._report_progress()
        return not is_done

    def _close_if_too_far_behind(self, number: int) -> bool:
        """Close the view and return True, if the stream has evicted as many events after `number` as it retains."""
        full_history = self._wrapped_feed.history
        if full_history.last_evicted_event_number - number < len(full_history):
            return False
        log.warning("a filter cannot keep up with the stream %s: %.200s", self.name, self.filter.canonical_query_string)
        self._router.remove_view(self)
        return True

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

    def __init__(
        self, feed: Feed, clock: Callable[[], float], deferred_jobs: DeferredFilterJobs, max_idle_views: int
    ) -> None:
        """Start listening to `feed`. `clock` returns monotonic time.

        `max_idle_views` grows to the most views that were in use at once, so that all consumers can reconnect together.
        """
        self.feed = feed
        self.clock = clock
        self.deferred_jobs = deferred_jobs
        self.index: FilterIndex[FilteredFeed] = FilterIndex()
        self.matched_events = MatchedEventPool(feed.history, feed.config)
        self.limited_views: set[FilteredFeed] = set()  # those that count against `stream.unindexed_filters`
        self._views_by_query_string: dict[str, FilteredFeed] = {}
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
        """Return the stream's existing view for a filter, or None."""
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

    def list_pending_candidates(self, requirement: Requirement) -> list[tuple[StreamEntry, ParsedEvent]]:
        """Return the events that wait for the stream's next batch, and may meet a requirement."""
        past_keys = self.get_past_keys(requirement)
        pending = self.feed.history.entries_after_event_number(self.feed.last_sent_event_number).entries
        candidates = [(entry, ParsedEvent(entry.event)) for entry in past_keys.select_candidates(pending, requirement)]
        for entry, parsed in candidates:
            past_keys.add(entry.event_number, parsed)
        return candidates

    def queue_for_batch(self, view: FilteredFeed, entries: list[StreamEntry]) -> None:
        """Hold a view's matching entries until the stream sends the batch that contains them."""
        self._unsent_entries_by_view.setdefault(view, []).extend(entries)

    def send_due_matches(self, view: FilteredFeed) -> None:
        """Send those of a view's matching entries whose batch the stream has already sent."""
        if due := self._take_due_entries(view, self._unsent_entries_by_view.pop(view, [])):
            view.send_batch(StreamEntryBatch(self.feed.name, due))

    def _take_due_entries(self, view: FilteredFeed, entries: list[StreamEntry]) -> tuple[StreamEntry, ...]:
        """Return the entries whose batch the stream has sent, and queue the others again."""
        last_number = self.feed.last_sent_event_number
        due = tuple(entry for entry in entries if entry.event_number <= last_number)
        if len(due) < len(entries):
            self.queue_for_batch(view, entries[len(due) :])
        return due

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
            self.remove_view(view)

    def close(self) -> None:
        """Stop listening to the stream."""
        for remove_listener in self._listener_removers:
            remove_listener()

    def remove_view(self, view: FilteredFeed) -> None:
        """Close a view, and stop passing events to it."""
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

    def _on_batch_sent(self, batch: StreamEntryBatch) -> None:
        self._on_events_accepted(batch)  # Heartbeats may arrive only with a batch.
        started_at = self.clock()
        entries_by_view = self._unsent_entries_by_view
        self._unsent_entries_by_view = {}
        for view, entries in entries_by_view.items():
            if due := self._take_due_entries(view, entries):
                view.send_batch(batch if len(due) == len(batch) else StreamEntryBatch(batch.stream_name, due))
        if entries_by_view:
            self.feed.record_batch_send_duration(self.clock() - started_at)
        self._send_due_heartbeats()
        self.evict_idle_views(FILTER_RETENTION_S)

    def _send_due_heartbeats(self) -> None:
        """Send a heartbeat to the views that would be idle for a whole heartbeat interval before the next check."""
        interval_s = self.feed.heartbeat_interval_s
        now = self.clock()
        check_interval_s = interval_s / _HEARTBEAT_CHECKS_PER_INTERVAL
        if not interval_s or now - self._heartbeats_checked_at < check_interval_s:
            return
        self._heartbeats_checked_at = now
        for view in tuple(self._views_by_query_string.values()):
            if view not in self._unsent_entries_by_view:
                view.send_heartbeat_if_idle(now + check_interval_s - interval_s)

    def _on_stream_closed(self) -> None:
        for view in tuple(self._views_by_query_string.values()):
            # A restart loses the views' histories, so consumers need a position that the stream's own history has.
            view.send_heartbeat_if_idle(math.inf)
            view.close()
