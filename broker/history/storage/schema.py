"""The formats of a history's SQLite file, and connections to it.

A closed file has format 1, with all points in the table `points`. While a broker records, and after it was killed, the
file has format 2: that table is called `merged_points`, the latest points are in `new_points`, and `points` is a view
of both. So other programs find all points under one name, and version 0.3.0 either reads all or refuses the file.

`docs/reference/history.md` describes the tables that other programs read. The others have these columns, whose times
are in microseconds since 1970 unless the name ends in `_ms`:

- `key_terms`: an index of the keys: the `text` of each term, its `position`, and the `series`.
- `state`: one row: the `sequence` and `record_time_ms` of the last record that the file covers, its `definition` and
  `graphs` as JSON, the last update's time as `stamp_ms` and `stamp_us`, and an unused `commit_count`.
- `last_point`: the last journal record that gave a point, from which a changed query is applied.
- `last_definition`: the `definition` with which the file is recorded, also while `state` has none because a
  reconciliation is due.
- `divergence`: the `start_ms` and `end_ms` of the periods in which the writer or leader had another definition.
- `competing_values`: the columns of `points`, for each row where the query has several for one point. `time` is null in
  a history of states.
- `edits`: the `number`, `id`, `kind`, `time_ms` and `counts` of each recent edit.
- `edited_points`: the number of an `edit`, and the columns of a point that it has removed or replaced. Without a
  `type`, a rename has created the point. They are deleted after eight days.
- `added_points`: the `edit_id` of a backfill, and the `points` that it has added, as JSON compressed with zlib. These
  rows are also deleted after eight days.
- `tombstones`: in a history of readings, the `time`, `key_hash` and `value_hash` of each point that an older edit has
  removed or replaced. Only `max_age` deletes them.
- `day_totals`, `stale_days` and `unlisted_series`: derived data, which `day_totals.py` describes.
"""

from __future__ import annotations

import contextlib
import sqlite3
from pathlib import Path

from triplewire.broker.errors import StoreError

from .day_totals import create_day_totals

HISTORY_FOLDER = "history"  # in the data directory
FILE_SUFFIX = ".sqlite"
_CLOSED_FORMAT, _OPEN_FORMAT = 1, 2
_APPLICATION_ID = int.from_bytes(b"TWHi")
MAX_WAL_BYTES = 32 * 1024 * 1024
_BUSY_TIMEOUT_S = 2.0

# `state.commit_count` is not used, but is part of format 1.
_SCHEMA = f"""
BEGIN;
PRAGMA application_id = {_APPLICATION_ID};
PRAGMA user_version = {_CLOSED_FORMAT};
CREATE TABLE state (
    definition TEXT NOT NULL,
    graphs TEXT NOT NULL,
    sequence INTEGER,
    record_time_ms INTEGER NOT NULL,
    stamp_ms INTEGER NOT NULL,
    stamp_us INTEGER NOT NULL,
    commit_count INTEGER NOT NULL
);
INSERT INTO state VALUES ('', '[]', NULL, 0, 0, 0, 0);
CREATE TABLE series (id INTEGER PRIMARY KEY AUTOINCREMENT, key TEXT NOT NULL UNIQUE, row_count INTEGER NOT NULL);
CREATE TABLE key_terms (
    text TEXT,
    position INTEGER,
    series INTEGER,
    PRIMARY KEY (text, position, series)
) WITHOUT ROWID;
CREATE TABLE points (
    series INTEGER,
    time INTEGER,
    type INTEGER NOT NULL,
    number REAL,
    text TEXT,
    PRIMARY KEY (series, time)
) WITHOUT ROWID;
CREATE TABLE missing (start_time INTEGER, end_time INTEGER NOT NULL);
COMMIT;
"""  # noqa: S608 - only constants are inserted

# A primary key's columns come first, or the integrity check of SQLite 3.40 reports damage.
_OPENING_SCRIPT = f"""
BEGIN IMMEDIATE;
PRAGMA user_version = {_OPEN_FORMAT};
ALTER TABLE points RENAME TO merged_points;
CREATE TABLE new_points (series INTEGER, time INTEGER, type INTEGER NOT NULL, number REAL, text TEXT);
CREATE VIEW points AS SELECT * FROM merged_points UNION ALL
    SELECT * FROM new_points WHERE rowid IN (SELECT max(rowid) FROM new_points GROUP BY series, time);
CREATE TABLE IF NOT EXISTS competing_values (series INTEGER, time INTEGER, type INTEGER, number REAL, text TEXT);
CREATE INDEX IF NOT EXISTS competing_values_by_point ON competing_values (series, time);
CREATE TABLE IF NOT EXISTS edits (number INTEGER PRIMARY KEY, id TEXT UNIQUE, kind TEXT, time_ms INTEGER, counts TEXT);
CREATE TABLE IF NOT EXISTS edited_points (
    edit INTEGER,
    series INTEGER,
    time INTEGER,
    type INTEGER,
    number REAL,
    text TEXT,
    PRIMARY KEY (edit, series, time)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS edited_points_by_point ON edited_points (series, time);
CREATE TABLE IF NOT EXISTS added_points (edit_id TEXT, points BLOB);
CREATE INDEX IF NOT EXISTS added_points_by_edit ON added_points (edit_id);
CREATE TABLE IF NOT EXISTS tombstones (
    time INTEGER,
    key_hash INTEGER,
    value_hash INTEGER,
    PRIMARY KEY (time, key_hash, value_hash)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS last_point (
    id INTEGER PRIMARY KEY,
    sequence INTEGER,
    time_ms INTEGER,
    stamp_us INTEGER,
    state_stamp_us INTEGER
);
CREATE TABLE IF NOT EXISTS last_definition (id INTEGER PRIMARY KEY, definition TEXT);
CREATE TABLE IF NOT EXISTS divergence (start_ms INTEGER, end_ms INTEGER);
COMMIT;
"""  # noqa: S608 - only constants are inserted

# This order visits each page once, and keeps the last row for each time. No merged point has such a time. REPLACE could
# fail halfway, so SQLite would also write each changed page to a statement journal.
MERGE_SQL = "INSERT OR IGNORE INTO merged_points SELECT * FROM new_points ORDER BY series, time, rowid DESC"

_CLOSING_SCRIPT = f"""
BEGIN IMMEDIATE;
PRAGMA user_version = {_CLOSED_FORMAT};
{MERGE_SQL};
DROP VIEW points;
DROP TABLE new_points;
ALTER TABLE merged_points RENAME TO points;
COMMIT;
"""


def connect_for_writing(path: Path) -> sqlite3.Connection:
    """Open or create a history's file, in autocommit mode.

    Raises:
        StoreError: The file is not a history, or has a newer format.
        sqlite3.Error: The file cannot be used.
    """
    connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False, timeout=_BUSY_TIMEOUT_S)
    try:
        is_new = connection.execute("SELECT 1 FROM sqlite_master").fetchone() is None
        if not is_new:
            check_format(connection, path)
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute(f"PRAGMA journal_size_limit = {MAX_WAL_BYTES}")
        # The journal may delete a record as soon as a commit covers it.
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("PRAGMA fullfsync = ON")  # affects only macOS
        connection.execute("PRAGMA cache_size = -16384")  # in KiB; a merge changes a page for each key
        if is_new:
            connection.executescript(_SCHEMA)
    except BaseException:
        connection.close()
        raise
    return connection


def convert_to_open_format(connection: sqlite3.Connection) -> None:
    """Prepare a file for recording. Afterwards `new_points` is empty. Raises `sqlite3.Error`."""
    convert_to_closed_format(connection)
    connection.executescript(_OPENING_SCRIPT)
    create_day_totals(connection)


def convert_to_closed_format(connection: sqlite3.Connection) -> None:
    """Merge all points into the table `points`, unless they are there. Raises `sqlite3.Error`."""
    if has_open_format(connection):
        connection.executescript(_CLOSING_SCRIPT)


def has_open_format(connection: sqlite3.Connection) -> bool:
    """Check whether a file is being recorded, or was when its broker was killed. Raises `sqlite3.Error`."""
    return _read_format(connection) == _OPEN_FORMAT


def connect_for_reading(path: Path) -> sqlite3.Connection:
    """Open an existing file, and start a transaction that sees one state of it. Raises `sqlite3.Error`."""
    connection = sqlite3.connect(
        f"{path.absolute().as_uri()}?mode=ro", uri=True, isolation_level=None, timeout=_BUSY_TIMEOUT_S
    )
    connection.execute("BEGIN")
    return connection


def read_last_sequence(path: Path) -> int:
    """Return the last record that a closed file covers, or 0 if that is unknown. This works on a full disk."""
    try:
        with contextlib.closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=rw", uri=True)) as connection:
            connection.execute("PRAGMA locking_mode = EXCLUSIVE")  # keeps the write-ahead log's index in memory
            return int(connection.execute("SELECT sequence FROM state").fetchone()[0] or 0)
    except sqlite3.Error:
        return 0


def check_format(connection: sqlite3.Connection, path: Path) -> None:
    """Raise `StoreError` if a file is not a history, or has a newer format."""
    if connection.execute("PRAGMA application_id").fetchone()[0] != _APPLICATION_ID:
        raise StoreError(f"{path} is not a history; move it away")
    if (version := _read_format(connection)) not in {_CLOSED_FORMAT, _OPEN_FORMAT}:
        raise StoreError(f"{path} has format {version}, but this broker knows only up to {_OPEN_FORMAT}; upgrade it")


def _read_format(connection: sqlite3.Connection) -> int:
    return int(connection.execute("PRAGMA user_version").fetchone()[0])
