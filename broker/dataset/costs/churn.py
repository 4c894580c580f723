"""An estimate of what deleted quads cost, which decides when to compact the store.

In memory, Oxigraph never frees a deleted quad. The *dead* quad stays in the index lists of its subject, predicate,
object and graph, and every scan of such a list has to skip it. A quad that is inserted again is not stored twice, but
gains a version, and each access to it walks its versions. On disk, RocksDB's tombstones slow lookups down likewise.

A compaction is due when the dead quads take too much memory, or when they have cost as much time as the compaction
would. The first rule counts their weight (`weigh_quads`), so long values count for more. Whatever the workload, the
second rule costs at most twice the optimum (the ski rental problem). The time is estimated in one of two ways:

- On disk and in a small dataset, a compaction pauses clients only briefly. Each change is assumed to cause a few
  lookups of its subject.
- In a large dataset in memory, a compaction pauses all clients, and `LookupCache` answers most lookups. Only the work
  that updates still leave to Oxigraph counts. One-off queries do not, because they hold up no other client.
"""

from __future__ import annotations

import time
from array import array
from collections.abc import Iterator
from contextlib import contextmanager

from triplewire.broker.model import QuadDelta

# Measured with Oxigraph 0.5 in memory.
_SECONDS_TO_SKIP_DELETED_QUAD = 0.03e-6
_SECONDS_PER_VERSION_OF_REWRITTEN_QUAD = 0.003e-6  # for finding, deleting and inserting the quad
_SECONDS_TO_COMPACT_QUAD = 9e-6  # dumping, loading and freeing
_SECONDS_TO_FREE_QUAD = 2e-6
_SECONDS_TO_SKIP_DELETED_QUAD_ON_DISK = 0.2e-6
_SECONDS_TO_COMPACT_QUAD_ON_DISK = 3e-6
# The fixed cost of a compaction: forking, and restarting the reader processes.
_COMPACTION_OVERHEAD_S = 0.02
# Queries and subscriptions also look up what an update changes.
_ESTIMATED_LOOKUPS_PER_CHANGE = 4
_MAX_SMALL_DATASET_QUADS = 250_000
# An evaluation may take this long without any dead quads.
_ORDINARY_EVALUATION_S = 0.001
# To bound memory, the dead quads may weigh this allowance plus this fraction of the live quads.
_DELETED_QUADS_ALWAYS_TOLERATED = 20_000
_MAX_DELETED_QUAD_FRACTION = 0.5
_HASH_BUCKET_COUNT = 1 << 16


class DeletionCounter:
    """The number of deletions for each term or quad. Keys share 65,536 counters, so a count may be too high."""

    def __init__(self) -> None:
        self._counts = array("I", bytes(4 * _HASH_BUCKET_COUNT))

    def __getitem__(self, key: object) -> int:
        return self._counts[hash(key) % _HASH_BUCKET_COUNT]

    def add(self, key: object) -> int:
        """Count a deletion, and return the number of earlier ones."""
        bucket = hash(key) % _HASH_BUCKET_COUNT
        count = self._counts[bucket]
        self._counts[bucket] = count + 1
        return count


class DeletedQuadTracker:
    """A counter of the deleted quads that a store has not freed, and of the time that lookups waste on them.

    There is no lock: a count that is lost in a race only delays a compaction.

    Attributes:
        is_on_disk: Whether the store keeps its quads in files.
        deleted_weight: The weight of the dead quads. On disk, it is their number, because only a rewrite frees text.
        copied_weight: The weight of the live quads, as far as the last compaction in memory has copied them.
        deletions_by_subject, deletions_by_predicate, deletions_by_object: The deletions since the last compaction. The
            last two omit large deltas, and are not counted on disk.
    """

    def __init__(self, current_quad_count: int) -> None:
        self.current_quad_count = current_quad_count
        self.deleted_quad_count = self.deleted_weight = self.copied_weight = 0
        self.is_on_disk = False
        self._reset_estimates()

    def _reset_estimates(self) -> None:
        self.wasted_lookup_time_s = 0.0
        self.deletions_by_subject = DeletionCounter()
        self.deletions_by_predicate = DeletionCounter()
        self.deletions_by_object = DeletionCounter()
        self._deletions_by_quad = DeletionCounter()
        self._max_deletions_of_one_subject = 0

    def record_delta(self, delta: QuadDelta) -> None:
        """Count the quads that a written delta inserted and deleted."""
        self.current_quad_count += len(delta.inserted) - len(delta.deleted)
        if not delta.deleted:
            return
        self.deleted_quad_count += len(delta.deleted)
        self.deleted_weight += len(delta.deleted) if self.is_on_disk else delta.weigh_deleted()
        is_large = delta.is_large
        if is_large and self.exceeds_tolerated_weight:  # a compaction is due anyway
            return
        skipped_quads = 0
        for quad in delta.deleted:
            count = self.deletions_by_subject.add(quad.subject)
            skipped_quads += count
            if count > self._max_deletions_of_one_subject:  # noqa: PLR1730 - faster than `max`
                self._max_deletions_of_one_subject = count
        if self.is_on_disk:
            self.wasted_lookup_time_s += (
                skipped_quads * _ESTIMATED_LOOKUPS_PER_CHANGE * _SECONDS_TO_SKIP_DELETED_QUAD_ON_DISK
            )
            return
        if self.current_quad_count <= _MAX_SMALL_DATASET_QUADS:
            self.record_skipped_quads(skipped_quads * _ESTIMATED_LOOKUPS_PER_CHANGE)
        if not is_large:
            for quad in delta.deleted:
                self.deletions_by_predicate.add(quad.predicate)
                self.deletions_by_object.add(quad.object)
                self.wasted_lookup_time_s += self._deletions_by_quad.add(quad) * _SECONDS_PER_VERSION_OF_REWRITTEN_QUAD

    def record_reverted_insertion(self, delta: QuadDelta) -> None:
        """Count the quads that a delta inserts as dead, because its write has stopped halfway and was reverted."""
        self.deleted_quad_count += len(delta.inserted)
        self.deleted_weight += delta.weigh_inserted()

    def record_skipped_quads(self, count: int) -> None:
        """Count the time that a lookup in memory took to skip `count` dead quads."""
        self.wasted_lookup_time_s += count * _SECONDS_TO_SKIP_DELETED_QUAD

    @contextmanager
    def measure_evaluation(self) -> Iterator[None]:
        """Record the duration of a block in which Oxigraph reads past the cache, and so skips dead quads."""
        started_at = time.perf_counter()
        try:
            yield
        finally:
            self.record_evaluation(time.perf_counter() - started_at)

    def record_evaluation(self, duration_s: float) -> None:
        """Count the part of an evaluation by Oxigraph that dead quads can explain. Updates have waited for it.

        Oxigraph does not tell which lists it has scanned, so this assumes that of the most often changed subject.
        """
        if duration_s > _ORDINARY_EVALUATION_S and not self.is_on_disk:
            self.wasted_lookup_time_s += min(
                duration_s - _ORDINARY_EVALUATION_S, self._max_deletions_of_one_subject * _SECONDS_TO_SKIP_DELETED_QUAD
            )

    def record_compaction(self, removed_quads: int, removed_weight: int) -> None:
        """Subtract the deleted quads that a compaction has freed. Quads that were deleted meanwhile stay counted."""
        self.deleted_quad_count = max(0, self.deleted_quad_count - removed_quads)
        self.deleted_weight = max(0, self.deleted_weight - removed_weight)
        self._reset_estimates()

    @property
    def estimated_compaction_s(self) -> float:
        """The estimated processor time of a compaction, in seconds."""
        seconds_per_quad = _SECONDS_TO_COMPACT_QUAD_ON_DISK if self.is_on_disk else _SECONDS_TO_COMPACT_QUAD
        return _COMPACTION_OVERHEAD_S + self.current_quad_count * seconds_per_quad

    @property
    def estimated_pause_s(self) -> float:
        """The estimated time for which all clients wait after a compaction, while the old store is freed."""
        return 0.0 if self.is_on_disk else self.current_quad_count * _SECONDS_TO_FREE_QUAD

    @property
    def tolerated_weight(self) -> float:
        """The weight of dead quads above which a compaction is due."""
        live_weight = max(self.current_quad_count, self.copied_weight)
        return _DELETED_QUADS_ALWAYS_TOLERATED + live_weight * _MAX_DELETED_QUAD_FRACTION

    @property
    def exceeds_tolerated_weight(self) -> bool:
        """Whether the dead quads take too much memory."""
        return self.deleted_weight > self.tolerated_weight

    @property
    def is_compaction_due(self) -> bool:
        """Whether deleted quads that are not yet freed waste enough memory or lookup time to justify a compaction."""
        return self.exceeds_tolerated_weight or (
            self.deleted_quad_count > _ESTIMATED_LOOKUPS_PER_CHANGE
            and self.wasted_lookup_time_s > self.estimated_compaction_s
        )
