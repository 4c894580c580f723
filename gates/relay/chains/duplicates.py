"""Duplicate detection, so that a node forwards each event once, whichever link it arrives on first.

For each chain, the filter stores the highest sequence number seen and a sorted list of the unseen ranges
below it. A batch that arrives in order needs no search, and a chain without losses needs only one number.

The caller must add only certified chains. Otherwise an attacker could evict the active chains with invented ones.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from dataclasses import dataclass, field
from operator import itemgetter
from typing import TypeAlias

EventNumberRange: TypeAlias = tuple[int, int]  # first and last number, inclusive

_get_range_last = itemgetter(1)
_get_range_first = itemgetter(0)


@dataclass(slots=True, eq=False)
class _SeenEventNumbers:
    """The numbers of the events seen from one publisher: all up to `highest_seen_number`, except `unseen_ranges`.

    The unseen ranges are sorted and disjoint.
    """

    highest_seen_number: int
    last_used_at: float
    has_seen_batch: bool  # Before the first batch, `newest` is only a neighbor's claim.
    unseen_ranges: list[EventNumberRange] = field(default_factory=list)

    def find_unseen_ranges(self, first: int, last: int) -> list[EventNumberRange]:
        """Return the ranges of event numbers from `first` to `last` that have not been seen."""
        ranges: list[EventNumberRange] = []
        if first <= self.highest_seen_number and self.unseen_ranges:
            index = bisect_left(self.unseen_ranges, first, key=_get_range_last)
            while index < len(self.unseen_ranges) and self.unseen_ranges[index][0] <= last:
                gap_first, gap_last = self.unseen_ranges[index]
                ranges.append((max(gap_first, first), min(gap_last, last)))
                index += 1
        if last > self.highest_seen_number:
            ranges.append((max(first, self.highest_seen_number + 1), last))
        return ranges

    def mark_seen(self, first: int, last: int) -> int:
        """Mark the events `first` to `last` as seen, and return the change in the number of unseen ranges."""
        previous_gap_count = len(self.unseen_ranges)
        if first <= self.highest_seen_number and self.unseen_ranges:
            self._remove_from_unseen_ranges(first, last)
        if last > self.highest_seen_number:
            if first > self.highest_seen_number + 1:
                self.unseen_ranges.append((self.highest_seen_number + 1, first - 1))
            self.highest_seen_number = last
        return len(self.unseen_ranges) - previous_gap_count

    def _remove_from_unseen_ranges(self, first: int, last: int) -> None:
        start = bisect_left(self.unseen_ranges, first, key=_get_range_last)
        end = bisect_right(self.unseen_ranges, last, lo=start, key=_get_range_first)
        if start < end:
            remainders: list[EventNumberRange] = []
            if self.unseen_ranges[start][0] < first:
                remainders.append((self.unseen_ranges[start][0], first - 1))
            if self.unseen_ranges[end - 1][1] > last:
                remainders.append((last + 1, self.unseen_ranges[end - 1][1]))
            self.unseen_ranges[start:end] = remainders


class DuplicateEventFilter:
    """A record of which events have been seen from each publisher, so that a node forwards every event once.

    It holds at most `max_chains` chains (the numbered events of one publisher) and `max_unseen_ranges` gaps in total.

    A chain is evicted after `chain_idle_timeout_s` seconds without a batch, or earlier if there are too many. Its
    highest number is remembered, for up to `max_chains` evicted chains, so that replayed batches are still recognized.
    If there are too many gaps, the lowest gaps of the chain that has most are treated as seen.

    Times are seconds on a monotonic clock.
    """

    def __init__(
        self, max_chains: int = 10_000, max_unseen_ranges: int = 10_000, chain_idle_timeout_s: float = 600.0
    ) -> None:
        self._max_chains = max_chains
        self._max_unseen_ranges = max_unseen_ranges
        self._chain_idle_timeout_s = chain_idle_timeout_s
        # Least recently used first.
        self._seen_numbers_by_chain_id: OrderedDict[bytes, _SeenEventNumbers] = OrderedDict()
        self._highest_number_by_evicted_chain: OrderedDict[bytes, int] = OrderedDict()
        self._unseen_range_count = 0

    def start_after_event_number(self, chain: bytes, after: int, now: float) -> None:
        """Treat a publisher's events after the number `after` as new, unless one of its batches has been seen.

        By default, everything before a chain's first batch counts as seen. `after` is only a neighbor's
        claim, so a signed first batch with a lower number still counts as new.
        """
        seen = self._seen_numbers_by_chain_id.get(chain)
        if seen is None:
            if chain not in self._highest_number_by_evicted_chain:
                self._add_chain(chain, _SeenEventNumbers(after, now, has_seen_batch=False), now)
        elif not seen.has_seen_batch:
            seen.highest_seen_number = min(seen.highest_seen_number, after)

    def is_duplicate(self, chain: bytes, first: int, last: int) -> bool:
        """Return whether all of a publisher's events from `first` to `last` have been seen.

        This records nothing, because the batch may be forged.
        """
        return not self.find_unseen_ranges(chain, first, last)

    def find_unseen_ranges(self, chain: bytes, first: int, last: int) -> list[EventNumberRange]:
        """Return the sorted ranges of a publisher's unseen events from `first` to `last`, without recording them."""
        seen = self._seen_numbers_by_chain_id.get(chain)
        if seen is not None:
            return [(first, last)] if not seen.has_seen_batch else seen.find_unseen_ranges(first, last)
        newest = self._highest_number_by_evicted_chain.get(chain, 0)
        return [(max(first, newest + 1), last)] if last > newest else []

    def mark_seen(self, chain: bytes, first: int, last: int, now: float) -> list[EventNumberRange]:
        """Mark the events of a verified batch as seen, and return the ranges that were new."""
        seen = self._seen_numbers_by_chain_id.get(chain)
        if seen is None:
            newest = self._highest_number_by_evicted_chain.pop(chain, None)
            seen = _SeenEventNumbers(first - 1 if newest is None else newest, now, has_seen_batch=newest is not None)
            self._add_chain(chain, seen, now)
        else:
            seen.last_used_at = now
            self._seen_numbers_by_chain_id.move_to_end(chain)
        if not seen.has_seen_batch:
            seen.has_seen_batch = True
            seen.highest_seen_number = min(seen.highest_seen_number, first - 1)
        if first == seen.highest_seen_number + 1:
            seen.highest_seen_number = last
            return [(first, last)]
        new_ranges = seen.find_unseen_ranges(first, last)
        if new_ranges:
            self._unseen_range_count += seen.mark_seen(first, last)
            if self._unseen_range_count > self._max_unseen_ranges:
                self._evict_unseen_ranges()
        return new_ranges

    def evict_idle_chains(self, now: float) -> None:
        """Stop tracking the publishers that have been idle for too long, or that exceed the maximum number.

        Adding a publisher's chain also does this.
        """
        while self._seen_numbers_by_chain_id:
            chain, seen = next(iter(self._seen_numbers_by_chain_id.items()))
            if (
                len(self._seen_numbers_by_chain_id) <= self._max_chains
                and seen.last_used_at + self._chain_idle_timeout_s > now
            ):
                return
            self._evict_chain(chain, seen)

    def _add_chain(self, chain: bytes, seen: _SeenEventNumbers, now: float) -> None:
        self._seen_numbers_by_chain_id[chain] = seen
        self.evict_idle_chains(now)

    def _evict_chain(self, chain: bytes, seen: _SeenEventNumbers) -> None:
        del self._seen_numbers_by_chain_id[chain]
        self._unseen_range_count -= len(seen.unseen_ranges)
        if seen.has_seen_batch:
            self._highest_number_by_evicted_chain[chain] = seen.highest_seen_number
            if len(self._highest_number_by_evicted_chain) > self._max_chains:
                self._highest_number_by_evicted_chain.popitem(last=False)

    def _evict_unseen_ranges(self) -> None:
        worst_chain = max(self._seen_numbers_by_chain_id.values(), key=lambda seen: len(seen.unseen_ranges))
        # Evict several gaps at a time, because finding the chain takes a scan of all chains.
        evicted_count = max(len(worst_chain.unseen_ranges) // 8, self._unseen_range_count - self._max_unseen_ranges)
        del worst_chain.unseen_ranges[:evicted_count]
        self._unseen_range_count -= evicted_count
