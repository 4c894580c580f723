"""The values of several rows that compete for one point, as after an update that forgot to delete the old value.

The point has the value that was added last. When that row is removed, the point must get the value of a remaining row.
The dataflow reports only changed rows, so the file keeps the values of all rows for as long as there are several.
"""

from __future__ import annotations

from collections.abc import Sequence

from triplewire.broker.history.points import Value
from triplewire.broker.runtime.guarded_database import GuardedDatabase

_OF_POINT = "FROM competing_values WHERE series = ? AND time IS ?"
_WITH_VALUE = f"{_OF_POINT} AND type = ? AND number IS ? AND text IS ?"


class CompetingValues:
    """The table `competing_values`. In a history without `time`, all rows of a key compete, and the time is None."""

    def __init__(self, database: GuardedDatabase) -> None:
        self._database = database
        # This only grows, so that it stays valid after a rollback.
        self._series = {series for (series,) in database.execute("SELECT DISTINCT series FROM competing_values")}

    def may_include(self, series: int) -> bool:
        """Check without SQL whether a series may have competing values."""
        return series in self._series

    def update(
        self, series: int, time_us: int | None, current: Value | None, added: Sequence[Value], removed: Sequence[Value]
    ) -> Value | None:
        """Record the values of a point's added and removed rows. `current` is the value that the point has so far.

        Return the value of the newest remaining row if no row has `current` any more, and otherwise None.
        """
        execute, point = self._database.execute, (series, time_us)
        self._series.add(series)
        if current is not None and execute(f"SELECT 1 {_OF_POINT}", point).fetchone() is None:
            self._insert(point, [current])
        for value in removed:
            execute(f"DELETE FROM competing_values WHERE rowid = (SELECT min(rowid) {_WITH_VALUE})", (*point, *value))  # noqa: S608
        self._insert(point, added)
        newest: list[Value] = execute(
            f"SELECT type, number, text {_OF_POINT} ORDER BY rowid DESC LIMIT 2", point
        ).fetchall()
        has_lost_row = (
            current is not None
            and current in removed
            and execute(f"SELECT 1 {_WITH_VALUE}", (*point, *current)).fetchone() is None
        )
        if len(newest) < 2:
            execute(f"DELETE {_OF_POINT}", point)
        return newest[0] if newest and has_lost_row else None

    def _insert(self, point: tuple[int, int | None], values: Sequence[Value]) -> None:
        rows = [(*point, *value) for value in values]
        self._database.executemany("INSERT INTO competing_values VALUES (?, ?, ?, ?, ?)", rows)

    def clear(self) -> None:
        """Forget all values."""
        self._database.execute("DELETE FROM competing_values")
