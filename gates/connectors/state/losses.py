"""The messages that an input will never get, although they were sent to it.

Nothing can repair such a loss, so it is a health problem for a limited time, or until the operator dismisses it. The
last loss is stored, and its reporting period restarts whenever the input starts. So a loss at a stop is reported
afterwards, however long the broker was off.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from contextlib import AbstractContextManager

from triplewire.broker.runtime.guarded_database import GuardedDatabase

log = logging.getLogger("triplewire.gates.connectors")

LOSS_SCHEMA = "CREATE TABLE IF NOT EXISTS losses (id INTEGER PRIMARY KEY, description TEXT, count_at_stop INTEGER);"
REPORT_DURATION_S = 3600.0
_LOG_INTERVAL_S = 60.0


class InputLosses:
    """The record of an input's last loss, in a table of its state file. Any thread may read the attributes.

    The methods raise `StoreError` if the file cannot be written. The loss is then still counted and reported.

    Attributes:
        message_count: The number of messages that are known to be lost since the input's start, or at its last stop.
        description: The description of the last loss while it is reported, or else an empty string.
    """

    def __init__(self, database: GuardedDatabase, transaction: Callable[[str], AbstractContextManager[None]]) -> None:
        self._database = database
        self._transaction = transaction
        self._report_ends_at = time.monotonic() + REPORT_DURATION_S
        self._next_log_at = 0.0
        with transaction("NORMAL"):
            row = database.execute("SELECT description, count_at_stop FROM losses").fetchone()
        self.description: str = "" if row is None else row[0]
        self._count_at_stop: int = 0 if row is None else row[1]
        self.message_count = self._count_at_stop

    @property
    def needs_upkeep(self) -> bool:
        """Whether `run_upkeep` has something to do."""
        return bool(self._count_at_stop or (self.description and time.monotonic() >= self._report_ends_at))

    def record(self, section: str, description: str, message_count: int = 0, *, is_ongoing: bool = False) -> None:
        """Count, log and store a loss of the input `section`. An ongoing loss is logged and stored once a minute."""
        self.message_count += message_count
        self.description = description
        now = time.monotonic()
        self._report_ends_at = now + REPORT_DURATION_S
        if not is_ongoing or now >= self._next_log_at:
            self._next_log_at = now + _LOG_INTERVAL_S
            log.warning("%s: %s", section, description)
            self._store()

    def record_at_stop(self, section: str, description: str, message_count: int) -> None:
        """Log and store a loss, and leave its count to the next start, because no one reads the metrics any more."""
        self._count_at_stop += message_count
        self.record(section, description)

    def run_upkeep(self) -> None:
        """Mark the loss of the last stop as counted, and end a report whose time is over."""
        self._count_at_stop = 0
        if time.monotonic() >= self._report_ends_at:
            self.description = ""
        self._store()

    def dismiss(self) -> None:
        """End the report."""
        if self.description:
            self.description = ""
            self._store()

    def _store(self) -> None:
        with self._transaction("FULL"):
            self._database.execute("DELETE FROM losses")
            if self.description:
                self._database.execute("INSERT INTO losses VALUES (1, ?, ?)", (self.description, self._count_at_stop))
