"""One history, with the parts that record it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from triplewire.broker.rights import Rights
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.runtime.problems import join_problems

from .definition import HistoryDefinition
from .record.file import HistoryFile
from .record.tracker import PointTracker
from .record.writer import HistoryWriter
from .storage.schema import FILE_SUFFIX


def locate_history_file(directory: Path, name: str) -> Path:
    """Return the path of a history's file."""
    return directory / f"{name}{FILE_SUFFIX}"


class History:
    """A history under one definition. The one for the next definition takes over its file and its writer.

    Attributes:
        is_closed: Whether the history has been closed or replaced, so that nothing may read it any more.
        damage: The message for the health report after a read has found the file damaged, or an empty string.
        differs_from_writer: Whether the writer has another definition, or None if it has none or that is unknown.
        compared_at_ms: The time of the last record before that was last checked.
    """

    def __init__(
        self,
        definition: HistoryDefinition,
        file: HistoryFile,
        tracker: PointTracker,
        writer: HistoryWriter,
        clock: DeletionClock,
    ) -> None:
        self.definition = definition
        self.file = file
        self.tracker = tracker
        self.writer = writer
        self.clock = clock
        self.is_closed = False
        self.damage = ""
        self.differs_from_writer: bool | None = None
        self.compared_at_ms = 0

    def is_readable_with(self, rights: Rights) -> bool:
        """Check whether a client may read every graph from which points have been or will be recorded."""
        if rights.readable_graphs is None:
            return True
        return all(
            graphs is not None and graphs <= rights.readable_graphs
            for graphs in (self.file.graphs, self.definition.graphs)
        )

    def health(self) -> dict[str, Any]:
        """Return the history's entry in the health report."""
        skipping = "" if self.definition.settings.filters else self.tracker.skipped_rows.describe_problem()
        failures = self.damage, self.writer.describe_problem(), self.tracker.error
        loss = self.file.loss_report.describe_problem()
        return {
            "recorded": self.file.recorded_point_count,
            "waiting": self.writer.waiting_change_count,
            "skipped": self.tracker.skipped_row_count,
            "deleted": self.writer.deleted_point_count,
            "failures": self.writer.failure_count + self.tracker.failure_count,
            "size": self.file.size_bytes,
            "recovered": bool(loss) and not (any(failures) or skipping),
            "trouble": join_problems((*failures, skipping, loss)),
        }

    def close(self) -> None:
        """Commit the waiting points, and close the file."""
        self.is_closed = True
        self.writer.close()
        self.file.close()
