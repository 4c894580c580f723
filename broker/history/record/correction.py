"""Recovering the points that a history has missed while its query matched nothing, as after a misspelled predicate.

A file remembers the last record that gave a point. When the query changes, the records after that one are replayed with
the new query. The earlier query gave no point for them, so nothing is recorded twice.

In a history without `time`, the wrong query has also ended every value with a removal. Such a removal is taken back if
the new query shows that the key still had its value.
"""

from __future__ import annotations

from typing import NamedTuple

from triplewire.broker.history.points import NO_VALUE_TYPE, Position, Value
from triplewire.broker.history.storage.present_rows import PresentRows
from triplewire.broker.runtime.guarded_database import GuardedDatabase

from .change import Change
from .recording import Recording


class LastPoint(NamedTuple):
    """The last record that gave a point, and the stamp of that point."""

    position: Position
    stamp_us: int


def load_last_point(database: GuardedDatabase) -> LastPoint | None:
    """Return a file's last point, or None if a version that does not maintain the table has recorded since."""
    row = database.execute(
        "SELECT last_point.sequence, time_ms, last_point.stamp_us FROM last_point, state "
        "WHERE state_stamp_us = state.stamp_us"
    ).fetchone()
    return None if row is None else LastPoint(Position(*row[:2]), row[2])


def save_last_point(database: GuardedDatabase, last_point: LastPoint) -> None:
    """Store a file's last point. The table `state` must be up to date."""
    database.execute(
        "REPLACE INTO last_point SELECT 1, ?, ?, ?, stamp_us FROM state", (*last_point.position, last_point.stamp_us)
    )


class DoubtfulRemovals:
    """The removals with the time `stamp_us`, within one transaction. A key's next change decides about its removal."""

    def __init__(self, recording: Recording, stamp_us: int) -> None:
        self._recording = recording
        self._stamp_us = stamp_us
        recording.points.merge()
        sql = "SELECT key, id FROM series CROSS JOIN merged_points ON series = id AND time = ? WHERE type = ?"
        self._series_by_key: dict[str, int] = dict(recording.database.execute(sql, (stamp_us, NO_VALUE_TYPE)))

    def compare_with_change(self, change: Change) -> None:
        """Take back the removals of the values that a later record removes. Call this before recording the change."""
        for key, _, value in change.removed_points:
            self._decide(key, [value])
        for key, _, _ in change.points:
            self._series_by_key.pop(key, None)

    def compare_with_rows(self, rows: PresentRows) -> None:
        """Take back the removals of the values that no record has changed, and that the query still has."""
        if self._series_by_key:
            for key, _, values in rows:
                self._decide(key, values)

    def _decide(self, key: str, values: list[Value]) -> None:
        if (series := self._series_by_key.pop(key, None)) is None:
            return
        recording = self._recording
        earlier = recording.points.reader.find_last(series, self._stamp_us)
        if earlier is not None and earlier[1:] in values:
            sql = "DELETE FROM merged_points WHERE series = ? AND time = ?"
            recording.database.execute(sql, (series, self._stamp_us))
            recording.series.write_row_count(series, 1)
