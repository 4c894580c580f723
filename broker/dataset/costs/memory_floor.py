"""The free memory below which the dataset may not grow, however small the writes are.

A measurement is too expensive for each small write, so insertions are added up, and memory is checked when they reach a
threshold. A write that replaces a value counts too, because an in-memory store keeps the old value until a compaction.
The floor lies above the reserve (`broker/runtime/memory.py`), so that deletions still pass their own checks.
"""

from __future__ import annotations

from triplewire.broker.model.quad_sets import BYTES_PER_QUAD
from triplewire.broker.runtime.memory import (
    BYTES_TO_GROW_TABLES_PER_QUAD,
    RESERVE_BYTES,
    Purpose,
    describe_free_memory,
    has_memory,
    require_memory,
)

from .churn import DeletedQuadTracker
from .write_costs import MAX_UNCHECKED_GROWTH

_BYTES_FOR_DELETIONS = 16 * 1024 * 1024
# The warning comes when the store has room to grow by no more than this share, or these bytes.
_MIN_ROOM_SHARE = 0.2
_MIN_ROOM_BYTES = 48 * 1024 * 1024


class MemoryFloor:
    """The check that refuses insertions when memory is nearly used up, and the warning that precedes it."""

    def __init__(self, tracker: DeletedQuadTracker) -> None:
        self._tracker = tracker
        self._unchecked_weight = 0

    def admit(self, inserted_weight: int) -> None:
        """Count the insertions of a write. Raise `NotEnoughMemory` if the dataset may not grow."""
        weight = self._unchecked_weight + inserted_weight
        if weight > MAX_UNCHECKED_GROWTH and inserted_weight:
            self._unchecked_weight = MAX_UNCHECKED_GROWTH  # so that the smallest write is checked after a refusal
            require_memory(self._compute_bytes_above_reserve(), Purpose.GROWTH)
            weight = 0
        self._unchecked_weight = weight

    def describe_problem(self) -> str:
        """Say that insertions are refused or soon will be, or return an empty string. Any thread may call this."""
        floor_bytes = self._compute_bytes_above_reserve()
        room_bytes = max(self._count_quads_in_memory() * BYTES_PER_QUAD * _MIN_ROOM_SHARE, _MIN_ROOM_BYTES)
        if has_memory(floor_bytes + room_bytes):
            return ""
        return (
            f"{describe_free_memory()}, and writes that add data are refused below "
            f"{(floor_bytes + RESERVE_BYTES) / 1e6:.0f} MB"
        )

    def _compute_bytes_above_reserve(self) -> int:
        return _BYTES_FOR_DELETIONS + self._count_quads_in_memory() * BYTES_TO_GROW_TABLES_PER_QUAD

    def _count_quads_in_memory(self) -> int:
        tracker = self._tracker
        return 0 if tracker.is_on_disk else tracker.current_quad_count + tracker.deleted_quad_count
