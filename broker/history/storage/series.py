"""The keys in a history's file, and the integer IDs by which the other tables refer to each key's series."""

from __future__ import annotations

from triplewire.broker.history.points import parse_key
from triplewire.broker.runtime.guarded_database import GuardedDatabase

_MAX_CACHED_SERIES = 100_000
_MAX_CACHED_KEY_CHARS = 1000


class SeriesTable:
    """The tables `series` and `key_terms`, with a cache of the IDs. Use it within a transaction.

    `key_terms` is an index from the text of each term in a key to the series, with which reads find their keys.
    """

    def __init__(self, database: GuardedDatabase) -> None:
        self._database = database
        self._ids: dict[str, int] = {}

    def find(self, key: str) -> int | None:
        """Return the ID of a key's series, or None if the key is unknown."""
        series = self._ids.get(key)
        if series is not None:
            return series
        row = self._database.execute("SELECT id FROM series WHERE key = ?", (key,)).fetchone()
        return None if row is None else self._remember(key, row[0])

    def find_or_add(self, key: str) -> int:
        """Return the ID of a key's series. Create the series if the key is unknown."""
        series = self.find(key)
        if series is None:
            series = self._database.execute("INSERT INTO series VALUES (NULL, ?, 0)", (key,)).lastrowid or 0
            self._database.executemany("INSERT INTO key_terms VALUES (?, ?, ?)", _list_key_terms(key, series))
            self._remember(key, series)
        return series

    def _remember(self, key: str, series: int) -> int:
        if len(self._ids) >= _MAX_CACHED_SERIES:
            self._ids.clear()
        if len(key) <= _MAX_CACHED_KEY_CHARS:
            self._ids[key] = series
        return series

    def read_row_count(self, series: int) -> int:
        """Return the number of rows that the query has for a series. It is 0 in a history with `time`."""
        return int(self._database.execute("SELECT row_count FROM series WHERE id = ?", (series,)).fetchone()[0])

    def write_row_count(self, series: int, row_count: int) -> None:
        """Store the number of rows that the query has for a series."""
        self._database.execute("UPDATE series SET row_count = ? WHERE id = ?", (row_count, series))

    def delete_if_unused(self, series: int, key: str) -> None:
        """Delete a series, unless the query has rows for it or an edit of it can be undone.

        The caller must have checked that the series has no points.
        """
        if self._database.execute(
            "DELETE FROM series WHERE id = ? AND NOT row_count "
            "AND NOT EXISTS (SELECT 1 FROM edited_points WHERE series = id)",
            (series,),
        ).rowcount:
            self._ids.pop(key, None)
            self._database.executemany(
                "DELETE FROM key_terms WHERE text = ? AND position = ? AND series = ?", _list_key_terms(key, series)
            )

    def clear_cache(self) -> None:
        """Forget the cached series. Call this after a rollback."""
        self._ids.clear()


def _list_key_terms(key: str, series: int) -> list[tuple[str, int, int]]:
    return [(term.value, position, series) for position, term in enumerate(parse_key(key))]
