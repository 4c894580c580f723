"""The rules by which changed rows become points, and by which a file is reconciled with the query's present rows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from triplewire.broker.history.edit.tombstones import Tombstones
from triplewire.broker.history.points import MAX_TIME_US, NO_VALUE, Value
from triplewire.broker.history.storage.point_store import PointRow, PointStore
from triplewire.broker.history.storage.present_rows import PresentRows
from triplewire.broker.history.storage.series import SeriesTable
from triplewire.broker.runtime.guarded_database import GuardedDatabase

from .change import Change
from .competing_values import CompetingValues


@dataclass(slots=True)
class Recording:
    """The recorder of changes within one transaction. `stamp_us` is the time for the points of rows without one."""

    database: GuardedDatabase
    series: SeriesTable
    points: PointStore
    competing_values: CompetingValues

    def record(self, change: Change, stamp_us: int) -> list[PointRow]:
        """Store the points that follow from a record's added and removed rows, and return them."""
        values: dict[tuple[str, int | None], tuple[list[Value], list[Value]]] = defaultdict(lambda: ([], []))
        for side, points in enumerate((change.points, change.removed_points)):
            for key, time_us, value in points:
                values[key, time_us][side].append(value)
        rows = self._record_displaced(change) if change.displaced_points else []
        for (key, time_us), (added, removed) in values.items():
            series = self.series.find_or_add(key) if added else self.series.find(key)
            if series is None:
                continue
            if time_us is None:
                new_value = self._change_rows_of_key(series, added, removed)
            else:
                new_value = self._change_rows_at_time(series, time_us, added, removed, change)
            if new_value is not None:
                rows.append((series, stamp_us if time_us is None else time_us, *new_value))
                self.points.add(rows[-1])
        return rows

    def _record_displaced(self, change: Change) -> list[PointRow]:
        """Store the displaced readings that are new. They have no row in the dataset, so they compete with no value."""
        rows: list[PointRow] = []
        added = {point[:2] for point in change.points}
        for key, time_us, value in change.displaced_points:
            assert time_us is not None
            series = self.series.find_or_add(key)
            current = self._find_value(series, time_us)
            if (key, time_us) not in added and (current is None or (current != value and not change.is_append_only)):
                rows.append((series, time_us, *value))
                self.points.add(rows[-1])
        return rows

    def _change_rows_of_key(self, series: int, added: Sequence[Value], removed: Sequence[Value]) -> Value | None:
        """Return the new value of a key in a history without `time`, or None if the key keeps its value."""
        if len(added) == len(removed) == 1 and not self.competing_values.may_include(series):
            return added[0]
        old_count = self.series.read_row_count(series)
        new_count = max(0, old_count + len(added) - len(removed))
        if new_count != old_count:
            self.series.write_row_count(series, new_count)
        remaining = None
        if max(old_count, new_count) > 1:
            current = self._find_latest_value(series) if old_count else None
            remaining = self.competing_values.update(series, None, current, added, removed)
        if added:
            return added[-1]
        return remaining if new_count else NO_VALUE

    def _change_rows_at_time(
        self, series: int, time_us: int, added: Sequence[Value], removed: Sequence[Value], change: Change
    ) -> Value | None:
        """Return the new value of a point with a time of its own, or None if the point stays as it is."""
        current = self._find_value(series, time_us)
        if change.is_append_only and current is not None:
            return None
        values = {*added} if current is None or current in removed else {*added, current}
        remaining = None
        if len(values) > 1 or (self.competing_values.may_include(series) and current is not None):
            remaining = self.competing_values.update(series, time_us, current, added, removed)
        return added[-1] if added else remaining

    def _find_latest_value(self, series: int) -> Value | None:
        point = self.points.reader.find_last(series, MAX_TIME_US)
        return None if point is None else point[1:]

    def _find_value(self, series: int, time_us: int) -> Value | None:
        point = self.points.reader.find_last(series, time_us + 1)
        return point[1:] if point is not None and point[0] == time_us else None

    # --- reconciling --------------------------------------------------------------------------------------------

    def reconcile(self, present_rows: PresentRows, stamp_us: int, *, has_time: bool) -> int:
        """Make the points, row counts and competing values agree with the rows. Return the number of stored points.

        In a history with `time`, a point stays as an edit has left it. The exception is a row that has got
        another value in records that the file has missed.
        """
        count = 0
        self.database.execute("UPDATE series SET row_count = 0 WHERE row_count")
        self.competing_values.clear()
        tombstones = Tombstones(self.database)
        has_edits = tombstones.has_edited_points()
        for key, time_us, values in present_rows:
            series = self.series.find_or_add(key)
            if time_us is None:
                self.series.write_row_count(series, len(values))
                is_outdated = self._find_latest_value(series) not in values
            else:
                current = self._find_value(series, time_us)
                is_outdated = current is None or (present_rows.replaces_points and current not in values)
                if is_outdated and has_edits:
                    edited_values = values if present_rows.replaces_points else None
                    is_outdated = not tombstones.was_edited(key, time_us, edited_values)
            if len(set(values) if has_time else values) > 1:
                self.competing_values.update(series, time_us, None, values, ())
            if is_outdated:
                self.points.add((series, stamp_us if time_us is None else time_us, *values[-1]))
                count += 1
        return count if has_time else count + self._end_values_without_rows(stamp_us)

    def _end_values_without_rows(self, stamp_us: int) -> int:
        """Store a removal for each key that still has a value but no row, and return the number of those keys."""
        count = 0
        for (series,) in self.database.execute("SELECT id FROM series WHERE NOT row_count").fetchall():
            if self._find_latest_value(series) not in {None, NO_VALUE}:
                self.points.add((series, stamp_us, *NO_VALUE))
                count += 1
        return count
