"""The cache of recent batches from which a node answers resend requests. It is bounded by size and by age.

The newest batch of each chain outlives the age limit as long as there is room, because its signature proves
to a returning
node that it has missed something. The newest batch of this node's own chain is never evicted.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from dataclasses import dataclass
from operator import attrgetter

from triplewire.gates.relay.protocol.parcels import Parcel


def _first(entry: _CacheEntry) -> int:
    return entry.parcel.first


def _last(entry: _CacheEntry) -> int:
    return entry.parcel.last


_get_added_at = attrgetter("added_at")


@dataclass(slots=True, eq=False)
class _CacheEntry:
    """A cached batch with its arrival time."""

    parcel: Parcel
    added_at: float
    forgotten: bool = False


class _ChainCache:
    """One chain's cached batches, sorted and without overlaps. Evicted entries at the front are deleted lazily."""

    __slots__ = ("entries", "start")

    def __init__(self) -> None:
        self.entries: list[_CacheEntry] = []
        self.start = 0

    def __len__(self) -> int:
        return len(self.entries) - self.start

    def put(self, entry: _CacheEntry) -> bool:
        """Insert an entry and return True, or return False if it overlaps a cached batch."""
        batch, entries = entry.parcel, self.entries
        if not len(self) or entries[-1].parcel.last < batch.first:
            entries.append(entry)
            return True
        index = bisect_left(entries, batch.first, lo=self.start, key=_last)
        if entries[index].parcel.first <= batch.last:
            return False
        entries.insert(index, entry)
        return True

    def drop(self, entry: _CacheEntry) -> None:
        if self.entries[self.start] is not entry:
            del self.entries[bisect_left(self.entries, entry.parcel.first, lo=self.start, key=_first)]
            return
        self.start += 1
        if self.start > len(self):
            del self.entries[: self.start]
            self.start = 0

    def between(self, first: int, last: int) -> list[Parcel]:
        first_index = bisect_left(self.entries, first, lo=self.start, key=_last)
        end_index = bisect_right(self.entries, last, lo=first_index, key=_first)
        return [entry.parcel for entry in self.entries[first_index:end_index]]

    def head(self, since: float | None) -> tuple[int, int] | None:
        first_index = self.start
        if since is not None:
            # The entries are sorted by number. Except for late batches that is also their order in time, which is
            # close enough.
            first_index = bisect_left(self.entries, since, lo=first_index, key=_get_added_at)
            if first_index == len(self.entries):
                return None
        return self.entries[first_index].parcel.first, self.entries[-1].parcel.last


class Kept:
    """Cache of the newest batches of all chains, limited to `max_bytes` of wire data and to `max_age_s` seconds.

    The age limit does not apply to the newest batch of a chain. Times are seconds on a monotonic clock.
    """

    def __init__(self, max_bytes: int, max_age_s: float) -> None:
        self._max_bytes = max_bytes
        self._seconds = max_age_s
        self._entries: deque[_CacheEntry] = deque()  # in order of arrival
        self._chain_caches: dict[bytes, _ChainCache] = {}
        # Each chain's newest batch, once it is past the age limit. These stay while there is room.
        self._expired_newest: dict[bytes, _CacheEntry] = {}
        self._own: set[bytes] = set()
        self.size = 0
        self._removed_count = 0  # Removed entries stay in `_entries` until they expire or are many.

    def __len__(self) -> int:
        return len(self._entries) - self._removed_count + len(self._expired_newest)

    def add(self, batch: Parcel, now: float, *, own: bool = False) -> None:
        """Cache a batch, evicting the oldest ones to make room.

        A batch is skipped if it overlaps a cached one, or if it is larger than the whole cache and not
        published by this node.
        """
        if own:
            self._own.add(batch.chain)
        if own or len(batch.data) <= self._max_bytes:
            self._put(_CacheEntry(batch, now))
        self.expire(now)

    def between(self, chain: bytes, first: int, last: int) -> list[Parcel]:
        """Return the cached batches that overlap the range, in order."""
        chain_cache = self._chain_caches.get(chain)
        return chain_cache.between(first, last) if chain_cache is not None else []

    def head(self, chain: bytes, since: float | None = None) -> tuple[int, int] | None:
        """Return the first and last cached sequence number of a chain, or None. The range may have holes.

        With `since`, only batches that arrived at or after that time count.
        """
        chain_cache = self._chain_caches.get(chain)
        return chain_cache.head(since) if chain_cache is not None else None

    def recent(self, chain: bytes, since: float) -> int | None:
        """Return the first sequence number cached at or after `since`, ignoring an expired newest batch, or None."""
        cached_range, expired_entry = self.head(chain, since), self._expired_newest.get(chain)
        return (
            cached_range[0]
            if cached_range is not None
            and (expired_entry is None or expired_entry.parcel.first != cached_range[0])
            else None
        )

    def forget(self, chain: bytes) -> None:
        """Remove all batches of a chain."""
        chain_cache = self._chain_caches.pop(chain, None)
        if chain_cache is None:
            return
        self._own.discard(chain)
        expired_entry = self._expired_newest.pop(chain, None)
        for entry in chain_cache.entries[chain_cache.start :]:
            self.size -= len(entry.parcel.data)
            if entry is not expired_entry:
                entry.forgotten = True
                self._removed_count += 1
        if self._removed_count > len(self._entries) // 2:
            self._entries = deque(entry for entry in self._entries if not entry.forgotten)
            self._removed_count = 0

    def expire(self, now: float) -> None:
        """Evict the batches that exceed the age or size limit. `add` also does this."""
        cutoff = now - self._seconds
        while self._entries and self._entries[0].added_at < cutoff:
            entry = self._entries.popleft()
            if entry.forgotten:
                self._removed_count -= 1
            elif self._is_newest_of_chain(entry):
                self._expired_newest[entry.parcel.chain] = entry
            else:
                self._evict(entry)
        while self.size > self._max_bytes and (victim := self._pop_eviction_candidate()) is not None:
            self._evict(victim)

    def _pop_eviction_candidate(self) -> _CacheEntry | None:
        """Remove and return the next entry to evict for lack of space, or None if only protected entries remain."""
        for chain in self._expired_newest:
            if chain not in self._own:
                return self._expired_newest.pop(chain)
        while self._entries:
            entry = self._entries.popleft()
            if entry.forgotten:
                self._removed_count -= 1
            elif entry.parcel.chain not in self._own or not self._is_newest_of_chain(entry):
                return entry
            else:
                self._expired_newest[entry.parcel.chain] = entry
        return None

    def _is_newest_of_chain(self, entry: _CacheEntry) -> bool:
        return self._chain_caches[entry.parcel.chain].entries[-1] is entry

    def _evict(self, entry: _CacheEntry) -> None:
        self.size -= len(entry.parcel.data)
        chain_cache = self._chain_caches[entry.parcel.chain]
        chain_cache.drop(entry)
        if not len(chain_cache):
            del self._chain_caches[entry.parcel.chain]

    def _put(self, entry: _CacheEntry) -> None:
        chain_cache = self._chain_caches.get(entry.parcel.chain)
        if chain_cache is None:
            chain_cache = self._chain_caches[entry.parcel.chain] = _ChainCache()
        if chain_cache.put(entry):
            self._entries.append(entry)
            self.size += len(entry.parcel.data)
            expired_entry = self._expired_newest.get(entry.parcel.chain)
            if expired_entry is not None and not self._is_newest_of_chain(expired_entry):
                self._evict(self._expired_newest.pop(entry.parcel.chain))


class Unreplicated:
    """Tracks this node's own events that no other node may have, in order to hand them to the next neighbor.

    Events are unreplicated if they were published without a neighbor, or within `detection_delay_s` seconds
    before the last
    neighbor was found to be gone. Only cached batches younger than `max_age_s` are handed over. Times are
    seconds on a monotonic
    clock.
    """

    def __init__(self, cache: Kept, max_age_s: float, detection_delay_s: float) -> None:
        self._kept = cache
        self._max_age_s = max_age_s
        self._detection_delay_s = detection_delay_s
        self._start: tuple[bytes, int] | None = None
        self._given: tuple[bytes, int] | None = None  # chain and first number, like `_start`
        self._last_handover_at = 0.0

    def __bool__(self) -> bool:
        """Return whether any events are unreplicated."""
        return self._start is not None

    def published(self, batch: Parcel) -> None:
        """Record a batch that was published while the node had no neighbor."""
        if self._start is None:
            self._start = batch.chain, batch.first

    def give(self, now: float) -> list[Parcel]:
        """Return the unreplicated batches for a new neighbor, and consider them replicated."""
        if self._start is None:
            return []
        chain, first = self._given = self._start
        self._start, self._last_handover_at = None, now
        oldest, newest = self._kept.head(chain, now - self._max_age_s) or (1, 0)
        return self._kept.between(chain, max(first, oldest), newest)

    def left(self, local_chain: bytes | None, now: float) -> None:
        """Mark the newest events of `local_chain` as unreplicated, because the lost neighbor may not have received them."""
        since = now - self._detection_delay_s
        if self._start is not None or local_chain is None:
            return
        if self._given is not None and self._given[0] == local_chain and self._last_handover_at >= since:
            self._start = self._given
        elif (cached_range := self._kept.head(local_chain, since)) is not None:
            self._start = local_chain, cached_range[0]

    def forget(self, chain: bytes) -> None:
        """Stop tracking a chain that has been removed."""
        if self._start is not None and self._start[0] == chain:
            self._start = None
