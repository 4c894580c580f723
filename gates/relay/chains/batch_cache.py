"""The cache of recent batches from which a node answers resend requests. It is bounded by size and by age.

The newest batch of each chain outlives the age limit as long as there is room, because its signature proves
to a returning node that it has missed something. The newest batch of this node's own chain is never evicted.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from dataclasses import dataclass
from operator import attrgetter

from triplewire.gates.relay.protocol.signed_batches import SignedBatch


def _get_first(entry: _CacheEntry) -> int:
    return entry.batch.first


def _get_last(entry: _CacheEntry) -> int:
    return entry.batch.last


_get_added_at = attrgetter("added_at")


@dataclass(slots=True, eq=False)
class _CacheEntry:
    """A cached batch with its arrival time."""

    batch: SignedBatch
    added_at: float
    is_removed: bool = False


class _ChainCache:
    """One chain's cached batches, sorted and without overlaps. Evicted entries at the front are deleted lazily."""

    __slots__ = ("entries", "start_index")

    def __init__(self) -> None:
        self.entries: list[_CacheEntry] = []
        self.start_index = 0

    def __len__(self) -> int:
        return len(self.entries) - self.start_index

    def insert(self, entry: _CacheEntry) -> bool:
        """Insert an entry and return True, or return False if it overlaps a cached batch."""
        batch, entries = entry.batch, self.entries
        if not len(self) or entries[-1].batch.last < batch.first:
            entries.append(entry)
            return True
        index = bisect_left(entries, batch.first, lo=self.start_index, key=_get_last)
        if entries[index].batch.first <= batch.last:
            return False
        entries.insert(index, entry)
        return True

    def remove(self, entry: _CacheEntry) -> None:
        if self.entries[self.start_index] is not entry:
            del self.entries[
                bisect_left(self.entries, entry.batch.first, lo=self.start_index, key=_get_first)
            ]
            return
        self.start_index += 1
        if self.start_index > len(self):
            del self.entries[: self.start_index]
            self.start_index = 0

    def find_batches(self, first: int, last: int) -> list[SignedBatch]:
        first_index = bisect_left(self.entries, first, lo=self.start_index, key=_get_last)
        end_index = bisect_right(self.entries, last, lo=first_index, key=_get_first)
        return [entry.batch for entry in self.entries[first_index:end_index]]

    def get_range(self, since: float | None) -> tuple[int, int] | None:
        first_index = self.start_index
        if since is not None:
            # The entries are sorted by number. Except for late batches that is also their order in time, which is
            # close enough.
            first_index = bisect_left(self.entries, since, lo=first_index, key=_get_added_at)
            if first_index == len(self.entries):
                return None
        return self.entries[first_index].batch.first, self.entries[-1].batch.last


class BatchCache:
    """Cache of the newest batches of all chains, limited to `max_bytes` of wire data and to `max_age_s` seconds.

    The age limit does not apply to the newest batch of a chain. Times are seconds on a monotonic clock.
    """

    def __init__(self, max_bytes: int, max_age_s: float) -> None:
        self._max_bytes = max_bytes
        self._max_age_s = max_age_s
        self._entries: deque[_CacheEntry] = deque()  # in order of arrival
        self._chain_caches: dict[bytes, _ChainCache] = {}
        # Each chain's newest batch, once it is past the age limit. These stay while there is room.
        self._expired_newest: dict[bytes, _CacheEntry] = {}
        self._local_chains: set[bytes] = set()
        self.size_bytes = 0
        self._removed_count = 0  # Removed entries stay in `_entries` until they expire or are many.

    def __len__(self) -> int:
        return len(self._entries) - self._removed_count + len(self._expired_newest)

    def add(self, batch: SignedBatch, now: float, *, is_local: bool = False) -> None:
        """Cache a batch, evicting the oldest ones to make room.

        A batch is skipped if it overlaps a cached one, or if it is larger than the whole cache and not
        published by this node.
        """
        if is_local:
            self._local_chains.add(batch.chain)
        if is_local or len(batch.data) <= self._max_bytes:
            self._insert(_CacheEntry(batch, now))
        self.expire(now)

    def find_batches(self, chain: bytes, first: int, last: int) -> list[SignedBatch]:
        """Return the cached batches that overlap the range, in order."""
        chain_cache = self._chain_caches.get(chain)
        return chain_cache.find_batches(first, last) if chain_cache is not None else []

    def get_range(self, chain: bytes, since: float | None = None) -> tuple[int, int] | None:
        """Return the first and last cached sequence number of a chain, or None. The range may have holes.

        With `since`, only batches that arrived at or after that time count.
        """
        chain_cache = self._chain_caches.get(chain)
        return chain_cache.get_range(since) if chain_cache is not None else None

    def get_backfill_start(self, chain: bytes, since: float) -> int | None:
        """Return the first sequence number cached at or after `since`, ignoring an expired newest batch, or None."""
        cached_range, expired_entry = self.get_range(chain, since), self._expired_newest.get(chain)
        return (
            cached_range[0]
            if cached_range is not None
            and (expired_entry is None or expired_entry.batch.first != cached_range[0])
            else None
        )

    def remove_chain(self, chain: bytes) -> None:
        """Remove all batches of a chain."""
        chain_cache = self._chain_caches.pop(chain, None)
        if chain_cache is None:
            return
        self._local_chains.discard(chain)
        expired_entry = self._expired_newest.pop(chain, None)
        for entry in chain_cache.entries[chain_cache.start_index :]:
            self.size_bytes -= len(entry.batch.data)
            if entry is not expired_entry:
                entry.is_removed = True
                self._removed_count += 1
        if self._removed_count > len(self._entries) // 2:
            self._entries = deque(entry for entry in self._entries if not entry.is_removed)
            self._removed_count = 0

    def expire(self, now: float) -> None:
        """Evict the batches that exceed the age or size limit. `add` also does this."""
        cutoff = now - self._max_age_s
        while self._entries and self._entries[0].added_at < cutoff:
            entry = self._entries.popleft()
            if entry.is_removed:
                self._removed_count -= 1
            elif self._is_newest_of_chain(entry):
                self._expired_newest[entry.batch.chain] = entry
            else:
                self._evict(entry)
        while self.size_bytes > self._max_bytes and (victim := self._pop_eviction_candidate()) is not None:
            self._evict(victim)

    def _pop_eviction_candidate(self) -> _CacheEntry | None:
        """Remove and return the next entry to evict for lack of space, or None if only protected entries remain."""
        for chain in self._expired_newest:
            if chain not in self._local_chains:
                return self._expired_newest.pop(chain)
        while self._entries:
            entry = self._entries.popleft()
            if entry.is_removed:
                self._removed_count -= 1
            elif entry.batch.chain not in self._local_chains or not self._is_newest_of_chain(entry):
                return entry
            else:
                self._expired_newest[entry.batch.chain] = entry
        return None

    def _is_newest_of_chain(self, entry: _CacheEntry) -> bool:
        return self._chain_caches[entry.batch.chain].entries[-1] is entry

    def _evict(self, entry: _CacheEntry) -> None:
        self.size_bytes -= len(entry.batch.data)
        chain_cache = self._chain_caches[entry.batch.chain]
        chain_cache.remove(entry)
        if not len(chain_cache):
            del self._chain_caches[entry.batch.chain]

    def _insert(self, entry: _CacheEntry) -> None:
        chain_cache = self._chain_caches.get(entry.batch.chain)
        if chain_cache is None:
            chain_cache = self._chain_caches[entry.batch.chain] = _ChainCache()
        if chain_cache.insert(entry):
            self._entries.append(entry)
            self.size_bytes += len(entry.batch.data)
            expired_entry = self._expired_newest.get(entry.batch.chain)
            if expired_entry is not None and not self._is_newest_of_chain(expired_entry):
                self._evict(self._expired_newest.pop(entry.batch.chain))


class UnreplicatedEvents:
    """Tracks this node's own events that no other node may have, in order to hand them to the next neighbor.

    Events are unreplicated if they were published without a neighbor, or within `detection_delay_s` seconds
    before the last neighbor was found to be gone. Only cached batches younger than `max_age_s` are handed over. Times
    are seconds on a monotonic clock.
    """

    def __init__(self, cache: BatchCache, max_age_s: float, detection_delay_s: float) -> None:
        self._cache = cache
        self._max_age_s = max_age_s
        self._detection_delay_s = detection_delay_s
        self._start: tuple[bytes, int] | None = None
        self._last_handover: tuple[bytes, int] | None = None  # chain and first number, like `_start`
        self._last_handover_at = 0.0

    def __bool__(self) -> bool:
        """Return whether any events are unreplicated."""
        return self._start is not None

    def add(self, batch: SignedBatch) -> None:
        """Record a batch that was published while the node had no neighbor."""
        if self._start is None:
            self._start = batch.chain, batch.first

    def pop_batches(self, now: float) -> list[SignedBatch]:
        """Return the unreplicated batches for a new neighbor, and consider them replicated."""
        if self._start is None:
            return []
        chain, first = self._last_handover = self._start
        self._start, self._last_handover_at = None, now
        oldest, newest = self._cache.get_range(chain, now - self._max_age_s) or (1, 0)
        return self._cache.find_batches(chain, max(first, oldest), newest)

    def handle_last_neighbor_lost(self, local_chain: bytes | None, now: float) -> None:
        """Mark the newest events of `local_chain` as unreplicated, because the lost neighbor may not have received them."""
        since = now - self._detection_delay_s
        if self._start is not None or local_chain is None:
            return
        if (
            self._last_handover is not None
            and self._last_handover[0] == local_chain
            and self._last_handover_at >= since
        ):
            self._start = self._last_handover
        elif (cached_range := self._cache.get_range(local_chain, since)) is not None:
            self._start = local_chain, cached_range[0]

    def remove_chain(self, chain: bytes) -> None:
        """Stop tracking a chain that has been removed."""
        if self._start is not None and self._start[0] == chain:
            self._start = None
