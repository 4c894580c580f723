"""Applying edits to a history's file: deletions, renames, backfills, and their undoing.

The table `edits` has a row for each edit. Its `number` is local to the file, whereas its `id` is the same on all
brokers. The table `edited_points` keeps the points that an edit has removed or replaced, so that the edit can be undone
for `UNDO_DAYS`. A row whose `type` is NULL stands for a point that a rename has created, and that an undo deletes.
A backfill can add millions of points, so `added_points` keeps those in the compressed form of its records.

In a history without `time`, the newest point of a key for which the query has rows is the *present point*: its value is
the one in the dataset. No edit changes that point or puts another one after it.
"""

from __future__ import annotations

import json
import logging
import sqlite3
import zlib
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Any

from triplewire.broker.errors import MalformedRequest, NotFound
from triplewire.broker.history.points import MAX_TIME_US, NO_VALUE_TYPE, Period, is_same_number
from triplewire.broker.history.storage.day_totals import bypass_trigger
from triplewire.broker.history.storage.packed_points import Point
from triplewire.broker.history.storage.point_store import PointStore
from triplewire.broker.history.storage.series import SeriesTable
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import insert_rows

from .edits import UNDO_DAYS, Edit, EditKind, EditOutcome, decode_backfill_chunk, encode_backfill_chunks
from .tombstones import Tombstones

log = logging.getLogger("triplewire.broker.history")

UNDO_MS = UNDO_DAYS * 86_400_000
_INVALID_ARGUMENT_ERRORS = (
    *(ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError, SyntaxError),
    *(sqlite3.IntegrityError, sqlite3.ProgrammingError),
)
_TO_DELETE = (
    "FROM merged_points WHERE series = :series AND time >= :from AND time < :to "
    "AND (:above IS NULL OR number > :above) AND (:below IS NULL OR number < :below)"
)
_OF_OLD_KEY = "FROM merged_points WHERE series = :old AND time < :old_end"
# The removal of the old key does not end a value that the new key has at that time.
_TO_MOVE = (
    f"FROM merged_points AS moved WHERE series = :old AND time < :new_end AND (type != {NO_VALUE_TYPE} OR "  # noqa: S608
    "coalesce((SELECT type FROM merged_points WHERE series = :new AND time < moved.time ORDER BY time DESC LIMIT 1), "
    f"{NO_VALUE_TYPE}) = {NO_VALUE_TYPE})"
)
_DELETE_ADDED_SQL = "DELETE FROM merged_points WHERE series = ? AND time = ? AND type = ? AND number IS ? AND text IS ?"
_IN_PERIOD = "FROM merged_points WHERE series = ? AND time BETWEEN ? AND ?"
_TO_UNDO = "FROM edited_points WHERE series = :series AND edit = :edit AND time < :end"
_DELETE_MOVED_SQL = (
    "DELETE FROM merged_points AS point WHERE series = :series AND EXISTS "  # noqa: S608 - only constants
    f"(SELECT 1 {_TO_UNDO} AND type IS NULL AND time = point.time AND number IS point.number AND text IS point.text)"
)


@dataclass(slots=True)
class Editing:
    """The executor of edits within one transaction of a `HistoryFile`."""

    database: GuardedDatabase
    series: SeriesTable
    points: PointStore

    def apply(self, edit: Edit, time_ms: int, *, is_dry_run: bool = False) -> EditOutcome:
        """Apply the edit of a record with the time `time_ms`, and return its counts.

        If the edit is invalid, or undoes an unknown edit, change nothing and return the error instead of raising it. A
        dry run of a deletion only counts. Any other dry run is applied, and then rolled back.
        """
        execute = self.database.execute
        row = execute("SELECT number, counts FROM edits WHERE id = ?", (edit.id,)).fetchone()
        if row is not None and edit.kind is not EditKind.BACKFILL:  # sent again, after the writer on Kafka changed
            return dict(json.loads(row[1]))
        self.points.merge()
        execute("SAVEPOINT edit")
        outcome: EditOutcome
        try:
            if is_dry_run and edit.kind is EditKind.DELETE:
                outcome = self._count_deletion(json.loads(edit.arguments))
            else:
                outcome = self._apply_and_list(edit, time_ms, row)
        except NotFound as error:
            outcome = error
        except _INVALID_ARGUMENT_ERRORS as error:  # to fail would stop the recording for ever
            log.exception("history %s ignores the invalid edit %s", edit.history, edit.id)
            outcome = MalformedRequest(f"the edit is invalid: {error!r:.200}")
        if is_dry_run or not isinstance(outcome, dict):
            execute("ROLLBACK TO edit")
            self.series.clear_cache()
        execute("RELEASE edit")
        return outcome

    def _apply_and_list(self, edit: Edit, time_ms: int, earlier_chunks: tuple[int, str] | None) -> dict[str, int]:
        """Apply an edit, and enter it in the table `edits`. `earlier_chunks` is the row of a backfill in progress."""
        execute, arguments = self.database.execute, json.loads(edit.arguments)
        number, totals = earlier_chunks or (
            execute("INSERT INTO edits VALUES (NULL, ?, ?, ?, '{}')", (edit.id, edit.kind.value, time_ms)).lastrowid,
            "{}",
        )
        assert number is not None
        match edit.kind:
            case EditKind.DELETE:
                counts = self._delete(number, arguments)
            case EditKind.RENAME:
                counts = self._rename(number, arguments)
            case EditKind.BACKFILL:
                counts = self._backfill(number, edit, arguments, MAX_TIME_US if edit.has_time else time_ms * 1000)
            case EditKind.UNDO:
                counts = self._undo(arguments["edit"], time_ms, removes_added=arguments.get("removes_added", False))
        new_totals = Counter(json.loads(totals))
        new_totals.update(counts)
        execute("UPDATE edits SET counts = ? WHERE number = ?", (json.dumps(new_totals), number))
        return counts

    def _find_present_point(self, series: int) -> Point | None:
        """Return a series' present point, or None if the history has `time` or the query has no row for the key."""
        return self.points.reader.find_last(series, MAX_TIME_US) if self.series.read_row_count(series) else None

    def _find_editable_end(self, series: int) -> int:
        """Return the time from which an edit must leave a series alone, which is that of its present point, if any."""
        point = self._find_present_point(series)
        return MAX_TIME_US if point is None else point[0]

    def _select_for_deletion(self, arguments: dict[str, Any]) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
        """Yield for each series the parameters of `_TO_DELETE` for the points to delete, and for those to keep."""
        execute, keys = self.database.execute, arguments["keys"]
        all_series = (
            [row[0] for row in execute("SELECT id FROM series")] if keys is None else map(self.series.find, keys)
        )
        for series in filter(None, dict.fromkeys(all_series)):
            end_us = self._find_editable_end(series)
            selection = arguments | {"series": series}
            yield selection | {"to": min(end_us, arguments["to"])}, selection | {"from": max(end_us, arguments["from"])}

    def _count_points(self, selection: dict[str, Any]) -> int:
        return int(self.database.execute(f"SELECT count(*) {_TO_DELETE}", selection).fetchone()[0])

    def _count_deletion(self, arguments: dict[str, Any]) -> dict[str, int]:
        counts = {"deleted": 0, "kept": 0}
        for selection, kept_selection in self._select_for_deletion(arguments):
            counts["deleted"] += self._count_points(selection)
            counts["kept"] += self._count_points(kept_selection)
        return counts

    def _delete(self, number: int, arguments: dict[str, Any]) -> dict[str, int]:
        execute = self.database.execute
        deleted_count = kept_count = 0
        for selection, kept_selection in self._select_for_deletion(arguments | {"edit": number}):
            kept_count += self._count_points(kept_selection)
            execute(f"INSERT INTO edited_points SELECT :edit, * {_TO_DELETE}", selection)
            deleted_count += execute(f"DELETE {_TO_DELETE}", selection).rowcount
        return {"deleted": deleted_count, "kept": kept_count}

    def _rename(self, number: int, key_pairs: list[list[str]]) -> dict[str, int]:
        execute = self.database.execute
        moved_count = total_count = 0
        for old_key, new_key in key_pairs:
            old = self.series.find(old_key)
            if old is None:
                continue
            new = self.series.find_or_add(new_key)
            names = {"old": old, "new": new, "edit": number}
            names |= {"old_end": self._find_editable_end(old), "new_end": self._find_editable_end(new)}
            total_count += execute("SELECT count(*) FROM merged_points WHERE series = :old", names).fetchone()[0]
            execute(f"INSERT INTO edited_points SELECT :edit, * {_OF_OLD_KEY}", names)
            execute(
                f"INSERT INTO edited_points SELECT :edit, :new, time, NULL, number, text {_TO_MOVE} "  # noqa: S608
                "AND NOT EXISTS (SELECT 1 FROM merged_points WHERE series = :new AND time = moved.time)",
                names,
            )
            moved_count += execute(
                f"INSERT OR IGNORE INTO merged_points SELECT :new, time, type, number, text {_TO_MOVE}", names
            ).rowcount
            execute(f"DELETE {_OF_OLD_KEY}", names)
        return {"moved": moved_count, "dropped": total_count - moved_count}

    def _backfill(self, number: int, edit: Edit, chunk: list[Any], end_us: int) -> dict[str, int]:
        counts = {"stored": 0, "replaced": 0, "skipped": 0}
        runs: list[tuple[str, int, list[Point]]] = []
        for key, all_points in decode_backfill_chunk(chunk):
            series = self.series.find_or_add(key)
            present_point = self._find_present_point(series)
            series_end_us = end_us if present_point is None else min(end_us, present_point[0])
            points = all_points[: bisect_left(all_points, (series_end_us,))]
            stored_count = len(points) + (present_point in all_points[len(points) :])
            counts["stored"] += stored_count
            counts["skipped"] += len(all_points) - stored_count
            if points:
                runs.append((key, series, points))
        added_points: list[tuple[str, list[Point]]] = []
        with bypass_trigger(self.database.connection, "insert", [run[1:] for run in runs]):
            for key, series, points in runs:
                replaced_count, new_points = self._replace_points(number, series, points)
                counts["replaced"] += replaced_count
                added_points.append((key, new_points))
        added_count = sum(len(points) for _, points in added_points)
        if unchanged_count := counts["stored"] - counts["replaced"] - added_count:
            counts["unchanged"] = unchanged_count
        texts = [edit.arguments]
        if added_count < counts["stored"] + counts["skipped"]:
            values_by_key = {key: {point[0]: point[1:] for point in points} for key, points in added_points}
            texts = list(encode_backfill_chunks(values_by_key))
        rows = [(edit.id, zlib.compress(text.encode(), level=1)) for text in texts]
        insert_rows(self.database, "INSERT INTO added_points", rows)
        return counts

    def _replace_points(self, number: int, series: int, points: list[Point]) -> tuple[int, list[Point]]:
        """Store points that are ordered by time. Return how many replace another value, and those with a new time."""
        old_points = []
        # The stored points between the new ones can be any number, so look up only the new times.
        if self.points.reader.find_first_time(series, points[0][0], points[-1][0] + 1) is not None:
            old_points = self.database.execute(
                "SELECT time, type, number, text FROM merged_points "
                "WHERE series = ? AND time IN (SELECT value FROM json_each(?))",
                (series, json.dumps([point[0] for point in points])),
            ).fetchall()
        unchanged_points = set(old_points).intersection(points) if old_points else set()
        replaced_rows = [(number, series, *point) for point in old_points if point not in unchanged_points]
        insert_rows(self.database, "INSERT OR IGNORE INTO edited_points", replaced_rows)
        changed_points = [point for point in points if point not in unchanged_points] if unchanged_points else points
        # Binding None doubles the cost of a row in Python's sqlite3, so numbers are inserted without their text.
        rows = [(series, time_us, code, value) for time_us, code, value, text in changed_points if text is None]
        insert_rows(self.database, "REPLACE INTO merged_points (series, time, type, number)", rows)
        rows_with_text = [(series, *point) for point in changed_points if point[3] is not None]
        insert_rows(self.database, "REPLACE INTO merged_points", rows_with_text)
        if not old_points:
            return 0, points
        old_values = {point[0]: point[1:] for point in old_points}
        overwriting_points = (point for point in changed_points if point[0] in old_values)
        replaced_count = sum(not is_same_number(old_values[point[0]], point[1:]) for point in overwriting_points)
        return replaced_count, [point for point in points if point[0] not in old_values]

    def _undo(self, edit_id: str, time_ms: int, *, removes_added: bool) -> dict[str, int]:
        """Undo an edit. The records of version 0.4.0 lack `removes_added`, and keep the points of a backfill."""
        execute = self.database.execute
        row = execute(
            "SELECT number, kind FROM edits WHERE id = ? AND kind != 'undo' AND time_ms >= ?",
            (edit_id, time_ms - UNDO_MS),
        ).fetchone()
        if row is None:
            raise NotFound(f"the edit {edit_id!r:.100} is unknown, undone, or older than {UNDO_DAYS} days")
        number, kind = row
        # A point that has been stored since a deletion or a rename stays.
        insert = "REPLACE" if kind == EditKind.BACKFILL else "INSERT OR IGNORE"
        count = 0
        for (series,) in execute("SELECT DISTINCT series FROM edited_points WHERE edit = ?", (number,)).fetchall():
            names = {"series": series, "edit": number, "end": self._find_editable_end(series)}
            execute(_DELETE_MOVED_SQL, names)
            count += execute(
                f"{insert} INTO merged_points SELECT series, time, type, number, text {_TO_UNDO} AND type NOT NULL",
                names,
            ).rowcount
        counts = {"restored": count}
        if kind == EditKind.BACKFILL and removes_added:
            counts["removed"] = self._remove_added_points(edit_id)
        self._forget(number)
        return counts

    def _read_added_points(self, edit_id: str) -> Iterator[list[tuple[str, list[Point]]]]:
        """Yield the keys and the added points for each record of a backfill."""
        sql = "SELECT points FROM added_points WHERE edit_id = ?"
        for (compressed,) in self.database.execute(sql, (edit_id,)).fetchall():
            yield list(decode_backfill_chunk(json.loads(zlib.decompress(compressed))))

    def _remove_added_points(self, edit_id: str) -> int:
        """Delete the points that a backfill has added, unless they have changed since, and return their number."""
        count = 0
        for added_points in self._read_added_points(edit_id):
            runs = [
                (key, series, points[: bisect_left(points, (self._find_editable_end(series),))])
                for key, points in added_points
                if (series := self.series.find(key)) is not None
            ]
            with bypass_trigger(self.database.connection, "delete", [run[1:] for run in runs]):
                count += sum(self._delete_unchanged_points(series, points) for _, series, points in runs if points)
            for key, series, _ in runs:
                if self.points.reader.find_time_span(series) is None:
                    self.series.delete_if_unused(series, key)
        return count

    def _delete_unchanged_points(self, series: int, points: list[Point]) -> int:
        """Delete the stored points that equal `points`, and return their number."""
        period = (series, points[0][0], points[-1][0])
        sql = f"SELECT time, type, number, text {_IN_PERIOD} LIMIT ?"
        if self.database.execute(sql, (*period, len(points) + 1)).fetchall() == points:
            return self.database.execute(f"DELETE {_IN_PERIOD}", period).rowcount
        return self.database.executemany(_DELETE_ADDED_SQL, [(series, *point) for point in points]).rowcount

    def list_edited_periods(self, after_ms: int) -> Iterator[Period]:
        """Yield the period of the changed points for each edit after a time that can still be undone."""
        execute = self.database.execute
        for number, edit_id in execute("SELECT number, id FROM edits WHERE time_ms > ?", (after_ms,)).fetchall():
            span = execute("SELECT min(time), max(time) FROM edited_points WHERE edit = ?", (number,)).fetchone()
            times = [time_us for time_us in span if time_us is not None]
            for _, points in chain.from_iterable(self._read_added_points(edit_id)):
                times += (points[0][0], points[-1][0])
            if times:
                yield Period(min(times), max(times) + 1)

    def forget_old_edits(self, cutoff_ms: int, *, has_time: bool) -> None:
        """Delete what is kept to undo the edits from before a time."""
        for (number,) in self.database.execute("SELECT number FROM edits WHERE time_ms < ?", (cutoff_ms,)).fetchall():
            if has_time:
                Tombstones(self.database).add_for_edit(number)
            self._forget(number)
        # This also covers the edits that were undone, or that an older version has forgotten.
        self.database.execute("DELETE FROM added_points WHERE edit_id NOT IN (SELECT id FROM edits)")

    def _forget(self, number: int) -> None:
        execute = self.database.execute
        edited_series = execute(
            "SELECT id, key FROM series WHERE id IN (SELECT series FROM edited_points WHERE edit = ?)", (number,)
        ).fetchall()
        execute("DELETE FROM edited_points WHERE edit = ?", (number,))
        execute("DELETE FROM edits WHERE number = ?", (number,))
        for series, key in edited_series:
            if self.points.reader.find_time_span(series) is None:
                self.series.delete_if_unused(series, key)
