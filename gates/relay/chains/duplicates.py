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

SequenceRange: TypeAlias = tuple[int, int]  # first and last number, inclusive

_range_last = itemgetter(1)
_range_first = itemgetter(0)


@dataclass(slots=True, eq=False)
class _SeenNumbers:
    """The seen sequence numbers of one chain: all up to `newest`, except for the sorted, disjoint `gaps`."""

    newest: int
    used_at: float
    has_started: bool  # Before the first batch, `newest` is only a neighbor's claim.
    gaps: list[SequenceRange] = field(default_factory=list)

    def find_unseen(self, first: int, last: int) -> list[SequenceRange]:
        """Return the parts of a range that have not been seen."""
        ranges: list[SequenceRange] = []
        if first <= self.newest and self.gaps:
            index = bisect_left(self.gaps, first, key=_range_last)
            while index < len(self.gaps) and self.gaps[index][0] <= last:
                gap_first, gap_last = self.gaps[index]
                ranges.append((max(gap_first, first), min(gap_last, last)))
                index += 1
        if last > self.newest:
            ranges.append((max(first, self.newest + 1), last))
        return ranges

    def mark_seen(self, first: int, last: int) -> int:
        """Mark a range as seen, and return the change in the number of gaps."""
        previous_gap_count = len(self.gaps)
        if first <= self.newest and self.gaps:
            self._remove_from_gaps(first, last)
        if last > self.newest:
            if first > self.newest + 1:
                self.gaps.append((self.newest + 1, first - 1))
            self.newest = last
        return len(self.gaps) - previous_gap_count

    def _remove_from_gaps(self, first: int, last: int) -> None:
        start = bisect_left(self.gaps, first, key=_range_last)
        end = bisect_right(self.gaps, last, lo=start, key=_range_first)
        if start < end:
            remainders: list[SequenceRange] = []
            if self.gaps[start][0] < first:
                remainders.append((self.gaps[start][0], first - 1))
            if self.gaps[end - 1][1] > last:
                remainders.append((last + 1, self.gaps[end - 1][1]))
            self.gaps[start:end] = remainders


class DuplicateFilter:
    """Records which events of each chain have been seen, for at most `max_chains` chains and `max_gaps` gaps in total.

    A chain is evicted after `idle_s` seconds without a batch, or earlier if there are too many. Its highest
    number is remembered, for up to `max_chains` evicted chains, so that replayed batches are still recognized. If
    there are too many gaps, the lowest gaps of the chain that has most are treated as seen.

    Times are seconds on a monotonic clock.
    """

    def __init__(self, max_chains: int = 10_000, max_gaps: int = 10_000, idle_s: float = 600.0) -> None:
        self._max_chains = max_chains
        self._max_gaps = max_gaps
        self._idle_s = idle_s
        self._chains: OrderedDict[bytes, _SeenNumbers] = OrderedDict()  # least recently used first
        self._evicted_newest: OrderedDict[bytes, int] = OrderedDict()  # highest number, by chain
        self._gap_count = 0

    def start_after(self, chain: bytes, after: int, now: float) -> None:
        """Treat a chain's events after the number `after` as new, unless a batch of the chain has already been seen.

        By default, everything before a chain's first batch counts as seen. `after` is only a neighbor's
        claim, so a signed first batch with a lower number still counts as new.
        """
        seen = self._chains.get(chain)
        if seen is None:
            if chain not in self._evicted_newest:
                self._add_chain(chain, _SeenNumbers(after, now, has_started=False), now)
        elif not seen.has_started:
            seen.newest = min(seen.newest, after)

    def is_duplicate(self, chain: bytes, first: int, last: int) -> bool:
        """Return whether all events in the range have been seen. This records nothing, because the batch may be forged."""
        return not self.find_unseen(chain, first, last)

    def find_unseen(self, chain: bytes, first: int, last: int) -> list[SequenceRange]:
        """Return the sorted parts of the range that have not been seen, without recording anything."""
        seen = self._chains.get(chain)
        if seen is not None:
            return [(first, last)] if not seen.has_started else seen.find_unseen(first, last)
        newest = self._evicted_newest.get(chain, 0)
        return [(max(first, newest + 1), last)] if last > newest else []

    def mark_seen(self, chain: bytes, first: int, last: int, now: float) -> list[SequenceRange]:
        """Mark the events of a verified batch as seen, and return the ranges that were new."""
        seen = self._chains.get(chain)
        if seen is None:
            newest = self._evicted_newest.pop(chain, None)
            seen = _SeenNumbers(first - 1 if newest is None else newest, now, has_started=newest is not None)
            self._add_chain(chain, seen, now)
        else:
            seen.used_at = now
            self._chains.move_to_end(chain)
        if not seen.has_started:
            seen.has_started = True
            seen.newest = min(seen.newest, first - 1)
        if first == seen.newest + 1:
            seen.newest = last
            return [(first, last)]
        new_ranges = seen.find_unseen(first, last)
        if new_ranges:
            self._gap_count += seen.mark_seen(first, last)
            if self._gap_count > self._max_gaps:
                self._evict_gaps()
        return new_ranges

    def expire(self, now: float) -> None:
        """Evict the chains that have been idle for too long. Adding a chain also does this."""
        while self._chains:
            chain, seen = next(iter(self._chains.items()))
            if len(self._chains) <= self._max_chains and seen.used_at + self._idle_s > now:
                return
            self._evict_chain(chain, seen)

    def _add_chain(self, chain: bytes, seen: _SeenNumbers, now: float) -> None:
        self._chains[chain] = seen
        self.expire(now)

    def _evict_chain(self, chain: bytes, seen: _SeenNumbers) -> None:
        del self._chains[chain]
        self._gap_count -= len(seen.gaps)
        if seen.has_started:
            self._evicted_newest[chain] = seen.newest
            if len(self._evicted_newest) > self._max_chains:
                self._evicted_newest.popitem(last=False)

    def _evict_gaps(self) -> None:
        worst_chain = max(self._chains.values(), key=lambda seen: len(seen.gaps))
        # Evict several gaps at a time, because finding the chain takes a scan of all chains.
        evicted_count = max(len(worst_chain.gaps) // 8, self._gap_count - self._max_gaps)
        del worst_chain.gaps[:evicted_count]
        self._gap_count -= evicted_count
