"""The item in a history's queue: what one journal record means for that history."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import chain

from triplewire.broker.history.edit.edits import Edit
from triplewire.broker.history.points import KeyedPoint, Period, Position
from triplewire.broker.history.storage.present_rows import PresentRows

_BYTES_PER_POINT = 300  # in the queue, besides its texts
BATCH_BYTES = 2 * 1024 * 1024
_NO_POSITION = Position(0, 0)


@dataclass(slots=True)
class Change:
    """The changes that one journal record makes to a history.

    Attributes:
        time_ms: The time for the points that have none of their own.
        points: The points of the added rows.
        removed_points: The points of the removed rows. In a history with `time`, the list is empty if the update also
            deletes a time, because it then removes whole observations instead of correcting their values.
        displaced_points: The points of the readings that the dataset has not got, because it has newer ones.
        is_append_only: Whether the client may only append, so that its rows replace no point.
        missing_period: A period whose points are unknown, which the file must note as missing.
        lost_after_ms: The time after which a shared journal may have lost records that the file has applied.
        needs_reconciliation: Whether the changed rows are unknown, so that the next start must reconcile the file.
        present_rows: All rows of the query after the record, with which the file is to be reconciled.
        edit: The edit that the record carries.
        is_dry_run: Whether to only count what the edit would change. Such a change has no record.
        differs_since_ms: The time since which the writer has had another definition (`divergence.py`).
        agrees: Whether the writer has the same definition from now on.
        position: The record, which is set when the change enters a queue or a backlog.
    """

    time_ms: int
    points: list[KeyedPoint] = field(default_factory=list)
    removed_points: list[KeyedPoint] = field(default_factory=list)
    displaced_points: Sequence[KeyedPoint] = ()
    is_append_only: bool = False
    missing_period: Period | None = None
    lost_after_ms: int | None = None
    needs_reconciliation: bool = False
    present_rows: PresentRows | None = None
    edit: Edit | None = None
    is_dry_run: bool = False
    differs_since_ms: int | None = None
    agrees: bool = False
    position: Position = _NO_POSITION

    @property
    def is_comparison(self) -> bool:
        """Whether the change only notes how the definition compares with the writer's, and so has no record."""
        return self.agrees or self.differs_since_ms is not None

    @property
    def has_points(self) -> bool:
        """Whether the record adds or removes a point."""
        return bool(self.points or self.removed_points or self.displaced_points)


def find_start_of_loss(file_time_ms: int, journal_time_ms: int) -> int:
    """Return `Change.lost_after_ms`, given the times of the last records. It is 0 if the journal has newer ones."""
    return journal_time_ms if journal_time_ms < file_time_ms else 0


def estimate_bytes(change: Change) -> int:
    """Estimate the memory that a change takes."""
    size = _BYTES_PER_POINT + (0 if change.edit is None else len(change.edit.arguments))
    if change.present_rows is not None:
        size += BATCH_BYTES  # the cache of its database
    for key, _, value in chain(change.points, change.removed_points, change.displaced_points):
        size += _BYTES_PER_POINT + len(key) + len(value[2] or "")
    return size


def sort_by_value(points: list[KeyedPoint]) -> list[KeyedPoint]:
    """Order points alike on every broker, because the last of two values for one key and time stays."""
    if len(points) > 1:
        points.sort(key=lambda point: (point[2][1] is not None, point[2][1] or 0.0, point[2][0], point[2][2] or ""))
    return points
