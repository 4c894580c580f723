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


def _get_first_event_number(entry: _CachedBatch) -> int:
    return entry.batch.first_event_number


def _get_last_event_number(entry: _CachedBatch) -> int:
    return entry.batch.last_event_number


_get_added_at = attrgetter("added_at")


@dataclass(slots=True, eq=False)
class _CachedBatch:
    """A cached batch with its arrival time."""

    batch: SignedBatch
    added_at: float
    is_removed: bool = False


class _ChainBatchCache:
    """The cached event batches of one publishing relay, sorted by event number and without overlaps.

    Evicted batches at the front of the list are deleted lazily.
    """

    __slots__ = ("entries", "start_index")

    def __init__(self) -> None:
        self.entries: list[_CachedBatch] = []
        self.start_index = 0

    def __len__(self) -> int:
        return len(self.entries) - self.start_index

    def insert(self, entry: _CachedBatch) -> bool:
        """Insert a batch in order of event number and return True, or return False if it overlaps a cached batch."""
        batch = entry.batch
        entries = self.entries
        if not len(self) or entries[-1].batch.last_event_number < batch.first_event_number:
            entries.append(entry)
            return True
        index = bisect_left(entries, batch.first_event_number, lo=self.start_index, key=_get_last_event_number)
        if entries[index].batch.first_event_number <= batch.last_event_number:
            return False
        entries.insert(index, entry)
        return True

    def remove(self, entry: _CachedBatch) -> None:
        if self.entries[self.start_index] is not entry:
            del self.entries[
                bisect_left(
                    self.entries,
                    entry.batch.first_event_number,
                    lo=self.start_index,
                    key=_get_first_event_number,
                )
            ]
            return
        self.start_index += 1
        if self.start_index > len(self):
            del self.entries[: self.start_index]
            self.start_index = 0

    def find_batches(self, first: int, last: int) -> list[SignedBatch]:
        first_index = bisect_left(self.entries, first, lo=self.start_index, key=_get_last_event_number)
        end_index = bisect_right(self.entries, last, lo=first_index, key=_get_first_event_number)
        return [entry.batch for entry in self.entries[first_index:end_index]]

    def get_event_number_range(self, since: float | None) -> tuple[int, int] | None:
        first_index = self.start_index
        if since is not None:
            # The entries are sorted by number. Except for late batches that is also their order in time, which is
            # close enough.
            first_index = bisect_left(self.entries, since, lo=first_index, key=_get_added_at)
            if first_index == len(self.entries):
                return None
        return self.entries[first_index].batch.first_event_number, self.entries[-1].batch.last_event_number


class BatchCache:
    """A cache of a stream's newest event batches, limited to `max_bytes` of wire data and `max_age_s` seconds.

    Batches are grouped by chain. A chain is the sequence of numbered events that one relay publishes.

    The age limit does not apply to the newest batch of a chain. Times are seconds on a monotonic clock.
    """

    def __init__(self, max_bytes: int, max_age_s: float) -> None:
        self._max_bytes = max_bytes
        self._max_age_s = max_age_s
        self._entries: deque[_CachedBatch] = deque()  # in order of arrival
        self._caches_by_chain_id: dict[bytes, _ChainBatchCache] = {}
        # Each chain's newest batch, once it is past the age limit. These stay while there is room.
        self._expired_newest_batch_by_chain: dict[bytes, _CachedBatch] = {}
        self._locally_published_chain_ids: set[bytes] = set()
        self.size_bytes = 0
        self._removed_entry_count = 0  # Removed entries stay in `_entries` until they expire or are many.

    def __len__(self) -> int:
        return len(self._entries) - self._removed_entry_count + len(self._expired_newest_batch_by_chain)

    def add(self, batch: SignedBatch, now: float, *, is_local: bool = False) -> None:
        """Cache a batch, evicting the oldest ones to make room.

        A batch is skipped if it overlaps a cached one, or if it is larger than the whole cache and not
        published by this node.
        """
        if is_local:
            self._locally_published_chain_ids.add(batch.chain_id)
        if is_local or len(batch.wire_bytes) <= self._max_bytes:
            self._insert(_CachedBatch(batch, now))
        self.evict_over_limits(now)

    def find_batches(self, chain: bytes, first: int, last: int) -> list[SignedBatch]:
        """Return, in order, a publisher's cached batches that contain any of the events `first` to `last`."""
        chain_cache = self._caches_by_chain_id.get(chain)
        return chain_cache.find_batches(first, last) if chain_cache is not None else []

    def get_event_number_range(self, chain: bytes, since: float | None = None) -> tuple[int, int] | None:
        """Return the numbers of a publisher's first and last cached events, or None. The range may have holes.

        With `since`, only batches that arrived at or after that time count.
        """
        chain_cache = self._caches_by_chain_id.get(chain)
        return chain_cache.get_event_number_range(since) if chain_cache is not None else None

    def get_first_recent_event_number(self, chain: bytes, since: float) -> int | None:
        """Return the number of a publisher's first event that was cached at or after the time `since`, or None.

        A batch that is past the age limit, and stays cached only because it is the chain's newest, does not count.
        """
        cached_range = self.get_event_number_range(chain, since)
        expired_entry = self._expired_newest_batch_by_chain.get(chain)
        return (
            cached_range[0]
            if cached_range is not None
            and (expired_entry is None or expired_entry.batch.first_event_number != cached_range[0])
            else None
        )

    def remove_batches_of_chain(self, chain: bytes) -> None:
        """Remove all cached batches of one publisher's chain of events."""
        chain_cache = self._caches_by_chain_id.pop(chain, None)
        if chain_cache is None:
            return
        self._locally_published_chain_ids.discard(chain)
        expired_entry = self._expired_newest_batch_by_chain.pop(chain, None)
        for entry in chain_cache.entries[chain_cache.start_index :]:
            self.size_bytes -= len(entry.batch.wire_bytes)
            if entry is not expired_entry:
                entry.is_removed = True
                self._removed_entry_count += 1
        if self._removed_entry_count > len(self._entries) // 2:
            self._entries = deque(entry for entry in self._entries if not entry.is_removed)
            self._removed_entry_count = 0

    def evict_over_limits(self, now: float) -> None:
        """Evict the batches that exceed the age or size limit. `add` also does this."""
        cutoff = now - self._max_age_s
        while self._entries and self._entries[0].added_at < cutoff:
            entry = self._entries.popleft()
            if entry.is_removed:
                self._removed_entry_count -= 1
            elif self._is_newest_batch_of_chain(entry):
                self._expired_newest_batch_by_chain[entry.batch.chain_id] = entry
            else:
                self._evict(entry)
        while self.size_bytes > self._max_bytes and (victim := self._pop_eviction_candidate()) is not None:
            self._evict(victim)

    def _pop_eviction_candidate(self) -> _CachedBatch | None:
        """Remove and return the next cached batch to evict for lack of space, or None if none may be evicted.

        The newest batch that this node has published is never evicted.
        """
        for chain in self._expired_newest_batch_by_chain:
            if chain not in self._locally_published_chain_ids:
                return self._expired_newest_batch_by_chain.pop(chain)
        while self._entries:
            entry = self._entries.popleft()
            if entry.is_removed:
                self._removed_entry_count -= 1
            elif entry.batch.chain_id not in self._locally_published_chain_ids or not self._is_newest_batch_of_chain(
                entry
            ):
                return entry
            else:
                self._expired_newest_batch_by_chain[entry.batch.chain_id] = entry
        return None

    def _is_newest_batch_of_chain(self, entry: _CachedBatch) -> bool:
        return self._caches_by_chain_id[entry.batch.chain_id].entries[-1] is entry

    def _evict(self, entry: _CachedBatch) -> None:
        self.size_bytes -= len(entry.batch.wire_bytes)
        chain_cache = self._caches_by_chain_id[entry.batch.chain_id]
        chain_cache.remove(entry)
        if not len(chain_cache):
            del self._caches_by_chain_id[entry.batch.chain_id]

    def _insert(self, entry: _CachedBatch) -> None:
        chain_cache = self._caches_by_chain_id.get(entry.batch.chain_id)
        if chain_cache is None:
            chain_cache = self._caches_by_chain_id[entry.batch.chain_id] = _ChainBatchCache()
        if chain_cache.insert(entry):
            self._entries.append(entry)
            self.size_bytes += len(entry.batch.wire_bytes)
            expired_entry = self._expired_newest_batch_by_chain.get(entry.batch.chain_id)
            if expired_entry is not None and not self._is_newest_batch_of_chain(expired_entry):
                self._evict(self._expired_newest_batch_by_chain.pop(entry.batch.chain_id))


class UnreplicatedEventTracker:
    """Tracks this node's own events that no other node may have, in order to hand them to the next neighbor.

    Events are unreplicated if they were published without a neighbor, or within `detection_delay_s` seconds
    before the last neighbor was found to be gone. Only cached batches younger than `max_batch_age_s` are handed over.
    Times are seconds on a monotonic clock.
    """

    def __init__(self, cache: BatchCache, max_batch_age_s: float, detection_delay_s: float) -> None:
        self._cache = cache
        self._max_batch_age_s = max_batch_age_s
        self._detection_delay_s = detection_delay_s
        self._first_unreplicated_position: tuple[bytes, int] | None = None
        # The chain ID and the first event number, like `_first_unreplicated_position`.
        self._last_resend_start_position: tuple[bytes, int] | None = None
        self._last_resent_at = 0.0

    def __bool__(self) -> bool:
        """Return whether any events are unreplicated."""
        return self._first_unreplicated_position is not None

    def record_unreplicated_batch(self, batch: SignedBatch) -> None:
        """Record a batch that was published while the node had no neighbor."""
        if self._first_unreplicated_position is None:
            self._first_unreplicated_position = batch.chain_id, batch.first_event_number

    def pop_unreplicated_batches(self, now: float) -> list[SignedBatch]:
        """Return the locally published batches that no other node may have, and consider them handed over."""
        if self._first_unreplicated_position is None:
            return []
        chain, first = self._last_resend_start_position = self._first_unreplicated_position
        self._first_unreplicated_position = None
        self._last_resent_at = now
        oldest, newest = self._cache.get_event_number_range(chain, now - self._max_batch_age_s) or (
            1,
            0,
        )
        return self._cache.find_batches(chain, max(first, oldest), newest)

    def handle_last_neighbor_lost(self, local_chain: bytes | None, now: float) -> None:
        """Mark this node's recently published events for resending, because the lost neighbor may have missed them."""
        since = now - self._detection_delay_s
        if self._first_unreplicated_position is not None or local_chain is None:
            return
        if (
            self._last_resend_start_position is not None
            and self._last_resend_start_position[0] == local_chain
            and self._last_resent_at >= since
        ):
            self._first_unreplicated_position = self._last_resend_start_position
        elif (cached_range := self._cache.get_event_number_range(local_chain, since)) is not None:
            self._first_unreplicated_position = local_chain, cached_range[0]

    def stop_tracking_chain(self, chain: bytes) -> None:
        """Forget the events that wait for a neighbor, if they belong to the removed chain of events `chain`."""
        if self._first_unreplicated_position is not None and self._first_unreplicated_position[0] == chain:
            self._first_unreplicated_position = None
