"""The memory of edits that keeps a reconciliation from reverting them, in a history with `time`.

The dataset may still have the row of a point that an edit has deleted, moved or replaced. While the edit can be undone,
`edited_points` has that point. Afterwards a *tombstone* remains: the point's time, and hashes of its key and value.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Sequence
from dataclasses import dataclass

from triplewire.broker.history.points import Value
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import insert_rows

_POINTS_PER_BATCH = 10_000


@dataclass(frozen=True, slots=True)
class Tombstones:
    """The table `tombstones`. Use it within a transaction."""

    database: GuardedDatabase

    def add_for_edit(self, edit_number: int) -> None:
        """Add a tombstone for each point that an edit has removed or replaced."""
        cursor = self.database.execute(
            "SELECT time, key, type, number, text FROM edited_points JOIN series ON id = series "
            "WHERE edit = ? AND type NOT NULL",
            (edit_number,),
        )
        while rows := cursor.fetchmany(_POINTS_PER_BATCH):
            tombstones = [(row[0], _hash_key(row[1]), _hash_value(row[2:])) for row in rows]
            insert_rows(self.database, "INSERT OR IGNORE INTO tombstones", tombstones)

    def was_edited(self, key: str, time_us: int, values: Sequence[Value] | None) -> bool:
        """Check whether an edit has removed or replaced a point with one of `values`, or with any if that is None."""
        execute = self.database.execute
        recent_values = execute(
            "SELECT type, number, text FROM series JOIN edited_points ON id = series "
            "WHERE key = ? AND time = ? AND type NOT NULL",
            (key, time_us),
        )
        hashes = set(map(_hash_value, recent_values))
        sql = "SELECT value_hash FROM tombstones WHERE time = ? AND key_hash = ?"
        hashes.update(row[0] for row in execute(sql, (time_us, _hash_key(key))))
        return bool(hashes) and (values is None or not hashes.isdisjoint(map(_hash_value, values)))

    def has_edited_points(self) -> bool:
        """Check whether `was_edited` can be true for any point."""
        sql = "SELECT 1 FROM edited_points UNION ALL SELECT 1 FROM tombstones LIMIT 1"
        return self.database.execute(sql).fetchone() is not None

    def delete_before(self, time_us: int) -> None:
        """Delete the tombstones of points that `max_age` would have deleted by now."""
        self.database.execute("DELETE FROM tombstones WHERE time < ?", (time_us,))


# Both hashes are part of the file format.
def _hash_key(key: str) -> int:
    return int.from_bytes(hashlib.blake2b(key.encode(), digest_size=6).digest(), signed=True)


def _hash_value(value: Value) -> int:
    code, number, text = value
    return zlib.crc32((text or f"{code} {number!r}").encode())
