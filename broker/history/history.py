"""One history, with the parts that record it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from triplewire.broker.deletion_clock import DeletionClock
from triplewire.broker.rights import Rights
from triplewire.broker.store.embedded import EmbeddedStore

from .catch_up import CatchUp, RecordSource
from .definition import HistoryDefinition
from .file import HistoryFile
from .schema import FILE_SUFFIX
from .tracker import PointTracker
from .writer import HistoryWriter


def locate_history_file(directory: Path, name: str) -> Path:
    """Return the path of a history's file."""
    return directory / f"{name}{FILE_SUFFIX}"


class History:
    """A history that has caught up with the dataset. Create it with `open`.

    Attributes:
        damage: The message for the health report after a read has found the file damaged, or an empty string.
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

    @classmethod
    async def open(
        cls, definition: HistoryDefinition, directory: Path, store: EmbeddedStore, source: RecordSource
    ) -> History:
        """Open or create a history's file, and bring it up to date. The dataset must not change meanwhile.

        Raises:
            InvalidSetting, StoreError: The file does not fit the settings, or cannot be used.
        """
        clock = store.dataset.deletion_clock
        read_latest_s = clock.read_latest_s if definition.time_index is None else None
        file = HistoryFile(locate_history_file(directory, definition.name), read_latest_s, len(definition.key_indexes))
        tracker = PointTracker(definition)
        try:
            await CatchUp(definition, file, tracker, store, source).run()
        except BaseException:
            file.close()
            raise
        return cls(definition, file, tracker, HistoryWriter(definition, file, clock), clock)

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
        return {
            "recorded": self.file.recorded_point_count,
            "waiting": self.writer.waiting_change_count,
            "skipped": self.tracker.skipped_row_count,
            "deleted": self.writer.deleted_point_count,
            "failures": self.writer.failure_count + self.tracker.failure_count,
            "size": self.file.size_bytes,
            "trouble": self.damage or self.writer.describe_problem() or self.tracker.error,
        }

    def close(self) -> None:
        """Commit the waiting points, and close the file, unless that has been done."""
        if self.is_closed:
            return
        self.is_closed = True
        self.writer.close()
        self.file.close()
