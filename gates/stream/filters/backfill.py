"""The search of a stream's past events for those that pass a filter."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence

from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.gates.stream.entry import StreamEntry

from .filters import UrlParameterFilter
from .index import PastEventKeys
from .index_keys import Requirement
from .parsed_event import ParsedEvent

_ENTRIES_PER_KEY_SEARCH = 512


class Backfill:
    """A search of consecutive past events, oldest first, which runs in slices.

    It holds the entries itself. A consumer that resumes at the start of a full history would otherwise lose them to
    the next event.
    """

    def __init__(
        self,
        entries: Sequence[StreamEntry],
        event_filter: UrlParameterFilter,
        requirement: Requirement,
        past_keys: PastEventKeys,
    ) -> None:
        self.last_event_number = entries[-1].event_number
        self._filter = event_filter
        self._requirement = requirement
        self._past_keys = past_keys
        self._entries = entries
        self._next_index = 0
        self._candidates: deque[StreamEntry] = deque()  # from before that index

    @property
    def next_event_number(self) -> int | None:
        """The number of the oldest event that has not been checked, or None if the search is complete."""
        if self._candidates:
            return self._candidates[0].event_number
        return self._entries[self._next_index].event_number if self._next_index < len(self._entries) else None

    def run_slice(self, is_time_over: Callable[[], bool]) -> list[StreamEntry]:
        """Continue the search until it is complete or `is_time_over`, and return the entries that have passed."""
        matches = []
        while self.next_event_number is not None:
            if not self._candidates:
                entries = self._entries[self._next_index : self._next_index + _ENTRIES_PER_KEY_SEARCH]
                self._next_index += len(entries)
                self._candidates.extend(self._past_keys.select_candidates(entries, self._requirement))
            elif self._accepts_entry(entry := self._candidates.popleft()):
                matches.append(entry)
            if is_time_over():
                break
        return matches

    def _accepts_entry(self, entry: StreamEntry) -> bool:
        if entry.event.event_type == GAP_EVENT_TYPE:
            return True
        if not self._past_keys.select_candidates([entry], self._requirement):
            return False  # Another filter's search has cached the keys meanwhile.
        parsed = ParsedEvent(entry.event)
        self._past_keys.add(entry.event_number, parsed)
        # The keys are cached now, and may spare the evaluation.
        return bool(self._past_keys.select_candidates([entry], self._requirement)) and self._filter.accepts_event(
            parsed
        )
