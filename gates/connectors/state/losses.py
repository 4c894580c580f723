"""The messages that an input will never get, although they were sent to it.

The last loss is stored while it is reported, and its reporting period restarts whenever the input starts. So a loss at
a stop is reported afterwards, however long the broker was off. The operator can dismiss the report.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager

from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.telemetry.losses import LossReport

LOSS_SCHEMA = "CREATE TABLE IF NOT EXISTS losses (id INTEGER PRIMARY KEY, description TEXT, count_at_stop INTEGER);"


class InputLosses:
    """The record of an input's last loss, in a table of its state file. Any thread may read the attributes.

    The methods raise `StoreError` if the file cannot be written. The loss is then still counted and reported.

    Attributes:
        message_count: The number of messages that are known to be lost since the input's start, or at its last stop.
        report: The report of the last loss.
    """

    def __init__(self, database: GuardedDatabase, transaction: Callable[[str], AbstractContextManager[None]]) -> None:
        self._database = database
        self._transaction = transaction
        with transaction("NORMAL"):
            row = database.execute("SELECT description, count_at_stop FROM losses").fetchone()
        self.report = LossReport("inputs")
        self.report.resume("" if row is None else row[0])
        self._is_stored = row is not None
        self._count_at_stop: int = 0 if row is None else row[1]
        self.message_count = self._count_at_stop

    @property
    def description(self) -> str:
        """The description of the last loss while it is reported, or else an empty string."""
        return self.report.description

    @property
    def needs_upkeep(self) -> bool:
        """Whether `run_upkeep` has something to do."""
        return bool(self._count_at_stop or (self._is_stored and not self.description))

    def record(self, section: str, description: str, message_count: int = 0, *, is_ongoing: bool = False) -> None:
        """Count, log and store a loss of the input `section`. An ongoing loss is stored as often as it is logged."""
        self.message_count += message_count
        if self.report.record(section, description, is_ongoing=is_ongoing):
            self._store()

    def record_at_stop(self, section: str, description: str, message_count: int) -> None:
        """Log and store a loss, and leave its count to the next start, because no one reads the metrics any more."""
        self._count_at_stop += message_count
        self.record(section, description)

    def run_upkeep(self) -> None:
        """Mark the loss of the last stop as counted, and delete a report whose time is over."""
        self._count_at_stop = 0
        self._store()

    def dismiss(self) -> None:
        """End the report."""
        if self.description:
            self.report.dismiss()
            self._store()

    def _store(self) -> None:
        description = self.description
        with self._transaction("FULL"):
            self._database.execute("DELETE FROM losses")
            if description:
                self._database.execute("INSERT INTO losses VALUES (1, ?, ?)", (description, self._count_at_stop))
        self._is_stored = bool(description)
