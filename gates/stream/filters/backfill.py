"""The search of a stream's history for the events that pass a new filter."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.history.history import StreamHistory

from .filters import UrlParameterFilter
from .index import PastEventKeys
from .index_keys import Requirement
from .parsed_event import ParsedEvent

_MAX_BACKFILL_S = 0.5  # in total for a filter
_ENTRIES_PER_KEY_SEARCH = 512


class Backfill:
    """A search for the past events that pass a filter. It runs in steps, newest events first, and has a time limit."""

    def __init__(
        self,
        history: StreamHistory,
        event_filter: UrlParameterFilter,
        requirement: Requirement,
        past_keys: PastEventKeys,
    ) -> None:
        # Oldest first. The caller appends the matching events that arrive during the search.
        self.matching_entries: deque[StreamEntry] = deque()
        self.evaluation_count = 0
        self._filter = event_filter
        self._requirement = requirement
        self._past_keys = past_keys
        self._unsearched_entries = [*history]
        self._candidates: list[StreamEntry] = []  # newer than the unsearched entries
        self._remaining_s = _MAX_BACKFILL_S

    @property
    def newest_unchecked_entry(self) -> StreamEntry | None:
        """The entry at which the search has stopped, or None if it has covered the whole history."""
        entries = self._candidates or self._unsearched_entries
        return entries[-1] if entries else None

    def run_step(self, max_duration_s: float, clock: Callable[[], float]) -> bool:
        """Search for about `max_duration_s` at most. Return whether the search is complete or has run out of time."""
        started_at = clock()
        deadline = started_at + min(max_duration_s, self._remaining_s)
        while self.newest_unchecked_entry is not None:
            if self._candidates:
                self._check_entry(self._candidates.pop())
            else:
                entries = self._unsearched_entries[-_ENTRIES_PER_KEY_SEARCH:]
                del self._unsearched_entries[-_ENTRIES_PER_KEY_SEARCH:]
                self._candidates = self._past_keys.select_candidates(entries, self._requirement)
            if clock() > deadline:
                break
        self._remaining_s -= clock() - started_at
        return self.newest_unchecked_entry is None or self._remaining_s <= 0

    def _check_entry(self, entry: StreamEntry) -> None:
        # The keys of a gap marker are not cached, so that it is a candidate for every filter.
        if entry.event.event_type != GAP_EVENT_TYPE:
            parsed = ParsedEvent(entry.event)
            if not self._past_keys.select_candidates([entry], self._requirement):
                return  # Another filter's search has cached the keys meanwhile.
            self._past_keys.add(entry.event_number, parsed)
            self.evaluation_count += 1
            if not self._filter.accepts_event(parsed):
                return
        self.matching_entries.appendleft(entry)
