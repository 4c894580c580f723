"""The periods in which a file has been recorded with another definition than the writer's file of the same name.

Such a difference may be intended, so a period becomes *missing* only when the two definitions agree again. All
functions run within a transaction of the file.
"""

from __future__ import annotations

from triplewire.broker.runtime.guarded_database import GuardedDatabase


def start_divergence(database: GuardedDatabase, since_ms: int) -> None:
    """Begin a period, unless one has not ended yet."""
    database.execute(
        "INSERT INTO divergence SELECT ?, NULL WHERE NOT EXISTS (SELECT 1 FROM divergence WHERE end_ms IS NULL)",
        (since_ms,),
    )


def end_divergence_at_correction(database: GuardedDatabase, last_point_ms: int) -> None:
    """End the present period with the file's last point, because a new definition gets all later records."""
    database.execute("DELETE FROM divergence WHERE end_ms IS NULL AND start_ms >= ?", (last_point_ms,))
    database.execute("UPDATE divergence SET end_ms = ? WHERE end_ms IS NULL", (last_point_ms,))


def mark_divergence_as_missing(database: GuardedDatabase, now_ms: int) -> None:
    """Turn all periods into missing ones. The present period ends at `now_ms`, and is dropped if it has no record."""
    database.execute(
        "INSERT INTO missing SELECT nullif(start_ms, 0) * 1000, (coalesce(end_ms, :now) + 1) * 1000 FROM divergence "
        "WHERE start_ms < coalesce(end_ms, :now)",
        {"now": now_ms},
    )
    database.execute("DELETE FROM divergence WHERE true")
