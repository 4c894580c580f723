"""Moving the points that a clock which was ahead has stamped, so that they do not hide later values."""

from __future__ import annotations

import logging
import sqlite3

from triplewire.broker.history.points import format_time

log = logging.getLogger("triplewire.broker.history")

_ALWAYS_A_JUMP_US = 86_400 * 10**6
_TIMES_AFTER_SQL = "SELECT time FROM merged_points WHERE series = ? AND time > ? ORDER BY time"
# Each of these looks up one point of each series, instead of reading the table.
_NEWEST_UNTIL_SQL = "SELECT max((SELECT max(time) FROM merged_points WHERE series = id AND time <= ?)) FROM series"
_SPANS_AFTER_SQL = (
    "SELECT id, (SELECT min(time) FROM merged_points WHERE series = id AND time > :time) AS first, "
    "(SELECT max(time) FROM merged_points WHERE series = id) FROM series WHERE first IS NOT NULL"
)


def move_future_points(connection: sqlite3.Connection, corrected_us: int, latest_us: int) -> int | None:
    """Move the points from the future to just before a corrected time, within the caller's transaction.

    All points must be merged. They keep their order, and their distances as far as they fit after the other points.

    Args:
        connection: The connection to the history's file.
        corrected_us: The time of the first update after the correction.
        latest_us: An upper bound of the true time. Only later points move, because the clock may now be behind.

    Returns:
        The newest time that a point has been moved to, or None if none has been moved.
    """
    execute = connection.execute
    present_us = max(corrected_us, latest_us)
    spans = execute(_SPANS_AFTER_SQL, {"time": present_us}).fetchall()
    if not spans:
        return None
    shift_us = max(last_us for _, _, last_us in spans) - corrected_us + 1
    floor_us = execute(_NEWEST_UNTIL_SQL, (present_us,)).fetchone()[0] or 0
    if min(first_us for _, first_us, _ in spans) - floor_us < min(shift_us // 2, _ALWAYS_A_JUMP_US):
        return None  # a clock that had jumped ahead would have left a gap
    newest_us = floor_us
    for series, _, _ in spans:
        moves = []
        new_us = floor_us
        for (old_us,) in execute(_TIMES_AFTER_SQL, (series, present_us)):
            new_us = max(old_us - shift_us, new_us + 1)
            moves.append((new_us, series, old_us))
        connection.executemany("UPDATE merged_points SET time = ? WHERE series = ? AND time = ?", moves)
        newest_us = max(newest_us, new_us)
    execute(
        "UPDATE missing SET start_time = min(start_time, ?), end_time = ? WHERE end_time > ?",
        (floor_us, newest_us + 1, present_us),
    )
    log.warning("the clock was ahead; moved the points of %d keys to before %s", len(spans), format_time(corrected_us))
    return newest_us
