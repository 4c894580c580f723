"""The list of a history's edits, in which a client finds the one to undo. Reading it blocks."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from triplewire.broker.errors import StoreError
from triplewire.broker.history.edit.editing import UNDO_MS
from triplewire.broker.history.history import History
from triplewire.broker.history.points import format_time
from triplewire.broker.history.storage.schema import connect_for_reading
from triplewire.broker.runtime.sqlite import translate_sqlite_errors

_EDITS_SQL = "SELECT id, kind, time_ms, counts FROM edits WHERE kind != 'undo' AND time_ms >= ? ORDER BY number DESC"
_MAX_LISTED_EDITS = 1000
_CHANGED_POINT_COUNTS = ("deleted", "moved", "dropped", "stored")


def list_edits(history: History, timeout_s: float) -> list[dict[str, Any]]:
    """Describe the latest edits that have changed points and can be undone, newest first. Raises `StoreError`."""
    history.writer.flush(timeout_s)
    edits = []
    with (
        translate_sqlite_errors(StoreError, f"the history {history.definition.name}"),
        contextlib.closing(connect_for_reading(history.file.path)) as connection,
    ):
        rows = connection.execute(_EDITS_SQL, (history.clock.read_ns() // 1_000_000 - UNDO_MS,))
        for edit_id, kind, time_ms, counts in rows.fetchmany(_MAX_LISTED_EDITS):
            point_count = sum(count for name, count in json.loads(counts).items() if name in _CHANGED_POINT_COUNTS)
            if point_count:
                edits.append(
                    {"edit": edit_id, "kind": kind, "time": format_time(time_ms * 1000), "points": point_count}
                )
        rows.close()
    return edits
