"""The report of a history that records little or nothing, as after a typo, or if its times are strings."""

from __future__ import annotations

import logging

from pyoxigraph import Triple

from triplewire.broker.history.definition import HistoryDefinition
from triplewire.broker.model import Row
from triplewire.broker.telemetry.drop_share import DropShare

log = logging.getLogger("triplewire.broker.history")

_MAX_UPDATES_WITHOUT_ROWS = 10


class SkippedRowMonitor:
    """The `share` of a history's recent rows that were skipped, and the reason for the last one.

    Attributes:
        has_lost_rows: Whether the query has changed, and then had no rows although the history has points.
        update_count: The number of updates since that change.
    """

    def __init__(self, definition: HistoryDefinition) -> None:
        self.share = DropShare()
        self.has_lost_rows = False
        self.update_count = 0
        self._definition = definition
        self._last_reason = ""

    def record_skipped(self, row_count: int, skipped_count: int, example: Row) -> None:
        """Count the added rows of an update, of which `example` was skipped. Log the first skipped row."""
        is_first = not self._last_reason
        self._last_reason = self._explain(example)
        self.share.record(row_count, skipped_count)
        if is_first and not self._definition.settings.filters:
            log.warning("history %s skips a row: %s", self._definition.name, self._last_reason)

    def describe_problem(self) -> str:
        """Return why the history records little or nothing and what to do, or an empty string."""
        if self.has_lost_rows and self.share.is_empty and self.update_count >= _MAX_UPDATES_WITHOUT_ROWS:
            return (
                f"the changed query has had no rows for {self.update_count} updates; correct it, which recovers their "
                "points, or set filters = true if that is intended"
            )
        if not self.share.is_dropping_most:
            return ""
        return (
            f"most of the recent rows gave no point, the last because {self._last_reason}; "
            "set filters = true if that is intended"
        )

    def _explain(self, row: Row) -> str:
        """Name the variable at fault. Its value is left out, because a reader of /health may lack the right to it."""
        definition = self._definition
        names = (*definition.key_variables, definition.value_variable)
        for name, index in zip(names, (*definition.key_indexes, definition.value_index), strict=True):
            if row[index] is None or isinstance(row[index], Triple):
                return f"?{name} is {'unbound' if row[index] is None else 'a triple term'}"
        return f"?{definition.time_variable} is no valid xsd:dateTime or xsd:date (check the `types` of its input)"
