"""An estimate of what deleted quads cost, which decides when to compact the store.

In memory, Oxigraph never frees a deleted quad. The *dead* quad stays in the index lists of its subject,
predicate, object and graph, and every scan of such a list has to skip it. On disk, RocksDB's tombstones have
the same effect until it compacts. So replacing one sensor's value again and again slows down every lookup of
that sensor without bound.

A compaction is due when the dead quads have cost as much time as the compaction would. Whatever the workload,
this costs at most twice the optimum (the ski rental problem).
"""

from __future__ import annotations

from array import array

from triplewire.broker.model import QuadDelta

# Measured with Oxigraph 0.5 in memory: skipping a dead quad, and dumping and loading a live quad.
_SECONDS_TO_SKIP_DELETED_QUAD = 0.2e-6
_SECONDS_TO_COPY_QUAD = 3e-6
# The fixed cost of a compaction: forking, and restarting the reader processes.
_COMPACTION_OVERHEAD_S = 0.02
# Queries and subscriptions also look up what an update changes.
_ESTIMATED_LOOKUPS_PER_CHANGE = 4
# To bound memory, the dead quads may number this allowance plus this fraction of the live quads.
_DELETED_QUADS_ALWAYS_TOLERATED = 20_000
_MAX_DELETED_QUAD_FRACTION = 0.5
_SUBJECT_HASH_BUCKET_COUNT = 1 << 16


class DeletedQuadTracker:
    """A counter of the deleted quads that a store has not freed, and of the time that lookups waste on them.

    Subjects are hashed into 65,536 buckets, so the memory is bounded. Only the core thread counts; there is no lock.
    """

    def __init__(self, current_quad_count: int) -> None:
        self.current_quad_count = current_quad_count
        self.deleted_quad_count = 0
        self.wasted_lookup_time_s = 0.0
        self._deleted_count_by_subject_hash = array("I", bytes(4 * _SUBJECT_HASH_BUCKET_COUNT))

    def record_delta(self, delta: QuadDelta) -> None:
        """Count the quads that a written delta inserted and deleted."""
        self.current_quad_count += len(delta.inserted) - len(delta.deleted)
        if not delta.deleted:
            return
        self.deleted_quad_count += len(delta.deleted)
        if self._has_too_many_deleted_quads:  # a compaction is due anyway, so the subjects no longer matter
            return
        skipped_quads = 0
        dead_by_subject = self._deleted_count_by_subject_hash
        for quad in delta.deleted:
            bucket = hash(quad.subject) % _SUBJECT_HASH_BUCKET_COUNT
            skipped_quads += dead_by_subject[bucket]
            dead_by_subject[bucket] += 1
        self.wasted_lookup_time_s += skipped_quads * _SECONDS_TO_SKIP_DELETED_QUAD * _ESTIMATED_LOOKUPS_PER_CHANGE

    def record_compaction(self, removed_quads: int) -> None:
        """Subtract the deleted quads that a compaction has freed. Quads that were deleted meanwhile stay counted."""
        self.deleted_quad_count = max(0, self.deleted_quad_count - removed_quads)
        self.wasted_lookup_time_s = 0.0
        self._deleted_count_by_subject_hash = array("I", bytes(4 * _SUBJECT_HASH_BUCKET_COUNT))

    @property
    def estimated_compaction_s(self) -> float:
        """The estimated processor time of a compaction, in seconds."""
        return _COMPACTION_OVERHEAD_S + self.current_quad_count * _SECONDS_TO_COPY_QUAD

    @property
    def _has_too_many_deleted_quads(self) -> bool:
        return (
            self.deleted_quad_count
            > _DELETED_QUADS_ALWAYS_TOLERATED + self.current_quad_count * _MAX_DELETED_QUAD_FRACTION
        )

    @property
    def is_compaction_due(self) -> bool:
        """Whether deleted quads that are not yet freed waste enough memory or lookup time to justify a compaction."""
        return self._has_too_many_deleted_quads or (
            self.deleted_quad_count > _ESTIMATED_LOOKUPS_PER_CHANGE
            and self.wasted_lookup_time_s > self.estimated_compaction_s
        )
