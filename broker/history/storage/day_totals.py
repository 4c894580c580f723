"""The totals of each series and day in UTC, which spare a long read most points. They cover only merged points.

Triggers enter the day of each changed point in `stale_days`, in the transaction of the change. They are part of the
file, so they also run under an older broker. A reader takes the points of a stale day in place of its row in
`day_totals`. So no result depends on when the totals are refreshed, which the history's thread does in small slices.

An edit of many points marks each of their days once instead (`bypass_trigger`).

A file from before the totals starts with all its series in `unlisted_series`. Such a series is read without totals,
until a slice has listed its days as stale.

The column `day` is the time at which the day starts.
"""

# ruff: noqa: S608 - only constants are inserted

from __future__ import annotations

import sqlite3
import time
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Literal, TypeAlias

from triplewire.broker.history.points import DAY_US, NO_VALUE_TYPE, QUOTED_NUMBERS_END
from triplewire.broker.runtime.sqlite import insert_rows

from .packed_points import Point

# The ID of a series, and the start of a day.
SeriesDay: TypeAlias = tuple[int, int]
BEFORE_ALL_DAYS: SeriesDay = (-1, 0)

_SLICE_S = 0.05  # new points and reads wait for a slice
_MAX_DAYS_PER_STATEMENT = 64
# Dropping and creating a trigger costs about as much as running it this often.
_MIN_POINTS_TO_BYPASS_TRIGGER = 500

# The columns of `day_totals` after its key, computed from points.
TOTALS_SQL = (
    f"sum(type != {NO_VALUE_TYPE}), count(number), min(number), max(number), total(number), "
    f"min(text) < '{QUOTED_NUMBERS_END}'"
)
STALE_POINTS_SQL = (
    f"FROM stale_days CROSS JOIN merged_points USING (series) WHERE time >= day AND time < day + {DAY_US}"
)
_IS_DUE_SQL = "(series, day) > (:series, :day) AND day < :end"
_IN_BATCH_SQL = f"{_IS_DUE_SQL} AND (series, day) <= (:last_series, :last_day)"
_BATCH_END_SQL = (
    f"SELECT * FROM (SELECT * FROM stale_days WHERE {_IS_DUE_SQL} ORDER BY series, day LIMIT :count) "
    "ORDER BY series DESC, day DESC LIMIT 1"
)
_REFRESH_STATEMENTS = (
    f"DELETE FROM day_totals WHERE (series, day) IN (SELECT series, day FROM stale_days WHERE {_IN_BATCH_SQL})",
    f"INSERT INTO day_totals SELECT series, day, {TOTALS_SQL} {STALE_POINTS_SQL} AND {_IN_BATCH_SQL} GROUP BY 1, 2",
    f"DELETE FROM stale_days WHERE {_IN_BATCH_SQL}",
)


def _format_day(time_sql: str) -> str:
    """Return the SQL for the start of a time's day. In SQLite, a time before 1970 has a negative remainder."""
    return f"({time_sql} - ({time_sql} % {DAY_US} + {DAY_US}) % {DAY_US})"


def _format_trigger(event: str, row: str) -> str:
    """Return the SQL for a trigger. It cannot use OR IGNORE, which the triggering statement's REPLACE overrides."""
    day = _format_day(f"{row}.time")
    return (
        f"CREATE TRIGGER mark_{row}_day_on_{event} AFTER {event} ON merged_points "
        f"BEGIN INSERT INTO stale_days VALUES ({row}.series, {day}) ON CONFLICT DO NOTHING; END"
    )


_CREATION_SCRIPT = f"""
BEGIN IMMEDIATE;
CREATE TABLE day_totals (
    series INTEGER,
    day INTEGER,
    value_count INTEGER,
    number_count INTEGER,
    minimum REAL,
    maximum REAL,
    total REAL,
    may_have_quoted_number INTEGER,
    PRIMARY KEY (series, day)
) WITHOUT ROWID;
CREATE TABLE stale_days (series INTEGER, day INTEGER, PRIMARY KEY (series, day)) WITHOUT ROWID;
CREATE TABLE unlisted_series (series INTEGER PRIMARY KEY);
INSERT INTO unlisted_series SELECT id FROM series;
{_format_trigger("insert", "new")};
{_format_trigger("update", "new")};
{_format_trigger("update", "old")};
{_format_trigger("delete", "old")};
COMMIT;
"""

# This looks up only the first point of each day.
_LIST_DAYS_SQL = f"""
WITH RECURSIVE days (day) AS (
    SELECT {_format_day("min(time)")} FROM merged_points WHERE series = :series
    UNION ALL
    SELECT (
        SELECT {_format_day("time")} FROM merged_points WHERE series = :series AND time >= day + {DAY_US}
        ORDER BY time LIMIT 1
    ) FROM days WHERE day NOT NULL
)
INSERT OR IGNORE INTO stale_days SELECT :series, day FROM days WHERE day NOT NULL
"""


def create_day_totals(connection: sqlite3.Connection) -> None:
    """Add the tables and triggers to a file in the open format, unless it has them. This reads no points."""
    if not connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'day_totals'").fetchall():
        connection.executescript(_CREATION_SCRIPT)


@contextmanager
def bypass_trigger(
    connection: sqlite3.Connection,
    event: Literal["insert", "delete"],
    points_by_series: Sequence[tuple[int, Sequence[Point]]],
) -> Iterator[None]:
    """Mark the days of some points as stale, so that the block can insert or delete those points without a trigger.

    The points of each series must be ordered by time. Call this inside a transaction, so that other connections never
    see the trigger missing, and roll back if the block raises.
    """
    if sum(len(points) for _, points in points_by_series) < _MIN_POINTS_TO_BYPASS_TRIGGER:
        yield
        return
    days = [(series, day) for series, points in points_by_series for day in _list_days(points)]
    insert_rows(connection, "INSERT OR IGNORE INTO stale_days", days)
    row = "new" if event == "insert" else "old"
    connection.execute(f"DROP TRIGGER mark_{row}_day_on_{event}")
    yield
    connection.execute(_format_trigger(event, row))


def _list_days(points: Sequence[Point]) -> Iterator[int]:
    index = 0
    while index < len(points):
        day = points[index][0] // DAY_US * DAY_US
        yield day
        index = bisect_left(points, (day + DAY_US,), index)


def has_day_totals(connection: sqlite3.Connection, series: int) -> bool:
    """Check whether each day with merged points of a series is in `day_totals` or in `stale_days`."""
    return not connection.execute("SELECT 1 FROM unlisted_series WHERE series = ?", (series,)).fetchall()


def refresh_day_totals(connection: sqlite3.Connection, after: SeriesDay, end_us: int) -> SeriesDay | None:
    """Run one slice of a pass over the stale days that start before `end_us`, within the caller's transaction.

    Returns:
        The value of `after` for the next slice, or None if the pass is complete.
    """
    execute = connection.execute
    ends_at = time.monotonic() + _SLICE_S
    while (series := execute("SELECT min(series) FROM unlisted_series").fetchone()[0]) is not None:
        execute(_LIST_DAYS_SQL, {"series": series})
        execute("DELETE FROM unlisted_series WHERE series = ?", (series,))
        if time.monotonic() >= ends_at:
            return after
    day_count = 1  # one day can have millions of points
    while True:
        arguments = {"series": after[0], "day": after[1], "end": end_us, "count": day_count}
        batch_end: tuple[int, int] | None = execute(_BATCH_END_SQL, arguments).fetchone()
        if batch_end is None:
            return None
        after = batch_end
        for statement in _REFRESH_STATEMENTS:
            execute(statement, arguments | {"last_series": after[0], "last_day": after[1]})
        if time.monotonic() >= ends_at:
            return after
        day_count = min(4 * day_count, _MAX_DAYS_PER_STATEMENT)
