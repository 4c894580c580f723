"""All rows that a history's query has at one moment, with which its file is reconciled."""

from __future__ import annotations

import sqlite3
import weakref
from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter

from triplewire.broker.history.points import KeyedPoint, Value
from triplewire.broker.runtime.sqlite import insert_rows


class PresentRows:
    """The rows as points. They can outgrow the memory, so they are in a temporary SQLite database.

    One thread may add the points, and another one may read them afterwards.

    Attributes:
        fingerprint: The `HistoryDefinition.fingerprint` that the file gets when it has been reconciled with the rows.
        replaces_points: Whether a row with a time of its own replaces a stored point with another value.
        sequence: The record after which the query had these rows, if they are to follow later records.
    """

    def __init__(self, fingerprint: str, *, replaces_points: bool) -> None:
        self.fingerprint = fingerprint
        self.replaces_points = replaces_points
        self.sequence = 0
        self._database = sqlite3.connect("", check_same_thread=False)  # in one transaction, which is never committed
        weakref.finalize(self, self._database.close)
        self._database.execute("CREATE TABLE points (key TEXT, time INTEGER, type INTEGER, number REAL, text TEXT)")

    def add(self, points: Iterable[KeyedPoint]) -> None:
        """Add the points of some rows."""
        rows = [(key, time_us, *value) for key, time_us, value in points]
        insert_rows(self._database, "INSERT INTO points", rows)

    def apply_record(self, sequence: int, added: Iterable[KeyedPoint], removed: Iterable[KeyedPoint]) -> None:
        """Add and remove the points of the rows that a later record has changed."""
        for key, time_us, value in removed:
            self._database.execute("CREATE INDEX IF NOT EXISTS points_by_key ON points (key, time)")
            self._database.execute(
                "DELETE FROM points WHERE rowid = (SELECT rowid FROM points "
                "WHERE key = ? AND time IS ? AND type = ? AND number IS ? AND text IS ?)",
                (key, time_us, *value),
            )
        self.add(added)
        self.sequence = sequence

    def has_points(self) -> bool:
        """Check whether any row has a point."""
        return self._database.execute("SELECT 1 FROM points").fetchone() is not None

    def __iter__(self) -> Iterator[tuple[str, int | None, list[Value]]]:
        """Yield each key and time with its values, in the order of `PointTracker.convert_rows`."""
        rows = self._database.execute("SELECT * FROM points ORDER BY key, time, number, type, text")
        for (key, time_us), group in groupby(rows, itemgetter(0, 1)):
            yield key, time_us, [row[2:] for row in group]
