"""The list of a history's edits, in which a client finds the one to undo. Reading it blocks."""

from __future__ import annotations

import contextlib
import json
import math
from typing import Any

from triplewire.broker.errors import NotFound, StoreError
from triplewire.broker.history.edit.editing import UNDO_MS
from triplewire.broker.history.history import History
from triplewire.broker.history.points import format_time
from triplewire.broker.history.storage.schema import connect_for_reading
from triplewire.broker.runtime.sqlite import translate_sqlite_errors

_EDITS_SQL = (
    "SELECT id, kind, time_ms, counts FROM edits WHERE kind != 'undo' AND time_ms >= ? AND number < ? "
    "ORDER BY number DESC LIMIT ?"
)
_EDITS_PER_PAGE = 1000
_CHANGED_POINT_COUNTS = ("deleted", "moved", "dropped", "stored")


def list_edits(history: History, timeout_s: float, before: str | None) -> dict[str, Any]:
    """Describe one page of the edits that have changed points and can be undone, newest first.

    The page's member `next` is the `before` of the following page, or None. It is an edit's ID, which unlike the
    edit's number is the same on all brokers.

    Raises:
        NotFound: The edit `before` is unknown.
        StoreError: The file cannot be read.
    """
    history.writer.flush(timeout_s)
    with (
        translate_sqlite_errors(StoreError, f"the history {history.definition.name}"),
        contextlib.closing(connect_for_reading(history.file.path)) as connection,
    ):
        end_number = math.inf
        if before is not None:
            row = connection.execute("SELECT number FROM edits WHERE id = ?", (before,)).fetchone()
            if row is None:
                raise NotFound(f"the edit {before!r:.100} is unknown or undone; list the edits from the start")
            end_number = row[0]
        cutoff_ms = history.clock.read_ns() // 1_000_000 - UNDO_MS
        rows = connection.execute(_EDITS_SQL, (cutoff_ms, end_number, _EDITS_PER_PAGE)).fetchall()
    edits = []
    for edit_id, kind, time_ms, counts in rows:
        point_count = sum(count for name, count in json.loads(counts).items() if name in _CHANGED_POINT_COUNTS)
        if point_count:
            edits.append({"edit": edit_id, "kind": kind, "time": format_time(time_ms * 1000), "points": point_count})
    return {"edits": edits, "next": rows[-1][0] if len(rows) == _EDITS_PER_PAGE else None}
