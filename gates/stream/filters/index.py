"""Lookups between filters and events by their keys (`index_keys.py`), which avoid evaluating every pair.

`FilterIndex` finds the filters that a new event may pass. Each filter is stored under just one of its requirements, the
one that the fewest other filters share. Filters for `event-type=reading&source=DEVICE` are thus stored by device.

`PastEventKeys` serves the other direction: it rules out most of the history for a new filter, and parses each past
event only once for all filters.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Generic, TypeVar

from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.buffer import ReplayBuffer

from .index_keys import Requirement, is_body_key, is_prefix_key, list_body_keys, list_header_keys
from .parsed_event import ParsedEvent

T = TypeVar("T")

# Every event has this key. A filter without requirements is stored under it.
_UNIVERSAL_KEY = "\n"
NO_REQUIREMENT: Requirement = (_UNIVERSAL_KEY,)
# Prefixed names let a body's keys be far longer than the body. Such keys are not cached.
_MAX_CACHED_CHARS_PER_BODY_BYTE = 4
_ALWAYS_CACHED_CHARS = 1024


class FilterIndex(Generic[T]):
    """Index of filters, or of objects that stand for them, by the keys that they require of an event."""

    def __init__(self) -> None:
        self._members_by_key: dict[str, list[T]] = {}
        self._body_key_count = 0
        self._prefix_count_by_length: Counter[int] = Counter()

    def choose_requirement(self, requirements: Iterable[Requirement]) -> Requirement:
        """Return the first of the requirements that the fewest members share, or `NO_REQUIREMENT` if there are none."""
        return min(requirements, key=self.count_members, default=NO_REQUIREMENT)

    def count_members(self, requirement: Requirement) -> int:
        """Return the largest number of members that are stored under one key of a requirement."""
        return max(len(self._members_by_key.get(key, ())) for key in requirement)

    def add(self, member: T, requirement: Requirement) -> None:
        """Store a member under each key of a requirement."""
        for key in requirement:
            if key in self._members_by_key:
                self._members_by_key[key].append(member)
            else:
                self._members_by_key[key] = [member]
                self._count_key(key, 1)

    def remove(self, member: T, requirement: Requirement) -> None:
        """Remove a member that was added with this requirement."""
        for key in requirement:
            self._members_by_key[key].remove(member)
            if not self._members_by_key[key]:
                del self._members_by_key[key]
                self._count_key(key, -1)

    def find_candidates(self, parsed: ParsedEvent) -> Iterable[T]:
        """Return each member whose requirement an event meets. The body is parsed only if some requirement needs it."""
        keys = [_UNIVERSAL_KEY, *list_header_keys(parsed)]
        if self._body_key_count:
            body_keys = list_body_keys(parsed)
            keys += dict.fromkeys(body_keys)
            for length in self._prefix_count_by_length:
                keys += {key[:length] for key in body_keys}
        return {member: None for key in keys for member in self._members_by_key.get(key, ())}

    def _count_key(self, key: str, delta: int) -> None:
        if is_body_key(key):
            self._body_key_count += delta
        if is_prefix_key(key):
            self._prefix_count_by_length[len(key)] += delta
            if not self._prefix_count_by_length[len(key)]:
                del self._prefix_count_by_length[len(key)]


class PastEventKeys:
    """Cache of the keys of the events in a history.

    An event's keys are one string, which is searched for substrings.
    """

    def __init__(self, history: ReplayBuffer, list_keys: Callable[[ParsedEvent], list[str]]) -> None:
        self._history = history
        self._list_keys = list_keys
        self._keys_by_event_number: dict[int, str] = {}

    def add(self, event_number: int, parsed: ParsedEvent) -> None:
        """Cache the keys of an event, unless they are too long, or it is a gap marker, which passes every filter."""
        if event_number in self._keys_by_event_number or parsed.event.event_type == GAP_EVENT_TYPE:
            return
        if len(self._keys_by_event_number) > 2 * len(self._history):
            first_number = self._history.first_event_number
            self._keys_by_event_number = {
                number: keys for number, keys in self._keys_by_event_number.items() if number >= first_number
            }
        keys = "".join([_UNIVERSAL_KEY, *self._list_keys(parsed)])
        if len(keys) <= _ALWAYS_CACHED_CHARS + _MAX_CACHED_CHARS_PER_BODY_BYTE * len(parsed.event.body):
            self._keys_by_event_number[event_number] = keys

    def select_candidates(self, entries: Sequence[StreamEntry], requirement: Requirement) -> list[StreamEntry]:
        """Return, in order, the entries that may meet a requirement. This includes all whose keys are not cached."""
        get_keys = self._keys_by_event_number.get
        candidates = {
            entry.event_number: entry
            for key in requirement
            for entry in entries
            if key in get_keys(entry.event_number, key)
        }
        return [candidates[number] for number in sorted(candidates)]
