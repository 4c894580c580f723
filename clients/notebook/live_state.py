"""The state of a `Live` query that the subscriber's thread writes and the user's threads read, behind one lock."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

import pandas as pd

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Notification
from triplewire.clients.callbacks import CallbackOptions
from triplewire.clients.solutions import Solution, rows_to_solutions

from .frames import solutions_to_frame

CHANGES_INDEX_NAMES = ("number", "at", "change")


@dataclass(frozen=True, slots=True)
class LoggedChange:
    """The rows that one notification added and removed. Number 0 is the initial results."""

    number: int
    received_at: datetime
    added: list[Solution]
    removed: list[Solution]

    @property
    def row_count(self) -> int:
        """The number of added and removed rows."""
        return len(self.added) + len(self.removed)


class ChangeLog:
    """The most recent changes, in order. The oldest are dropped when the total number of rows exceeds `max_rows`."""

    def __init__(self, max_rows: int) -> None:
        self._max_rows = max_rows
        self._row_count = 0
        self._changes: deque[LoggedChange] = deque()
        self.dropped = 0  # the number of dropped changes

    def add(self, change: LoggedChange) -> None:
        """Append a change. A change that exceeds the limit by itself is dropped immediately, with all earlier ones."""
        self._changes.append(change)
        self._row_count += change.row_count
        while self._row_count > self._max_rows:
            self._row_count -= self._changes.popleft().row_count
            self.dropped += 1

    def snapshot(self) -> tuple[LoggedChange, ...]:
        """Return the changes that have not been dropped."""
        return tuple(self._changes)


def changes_to_frame(variables: tuple[str, ...], changes: Iterable[LoggedChange]) -> pd.DataFrame:
    """Return a DataFrame with one row for each added (`+`) or removed (`-`) row.

    The change's number, its time and the sign form the index, so that they cannot clash with a variable's name.
    """
    signed_rows = [
        (change.number, change.received_at, sign, row)
        for change in changes
        for sign, rows in (("+", change.added), ("-", change.removed))
        for row in rows
    ]
    result = solutions_to_frame(variables, [row for *_, row in signed_rows])
    result.index = pd.MultiIndex.from_arrays(
        [
            pd.Index([number for number, *_ in signed_rows], dtype="int64"),
            pd.DatetimeIndex(
                [received_at for _, received_at, *_ in signed_rows], dtype="datetime64[us, UTC]"
            ),
            pd.Index([sign for *_, sign, _ in signed_rows], dtype=object),
        ],
        names=CHANGES_INDEX_NAMES,
    )
    return result


class LiveState:
    """The thread-safe state of a `Live` query: it counts and logs changes, and lets threads wait for them.

    `version` increases with every change of the results or of the connection's state.
    """

    def __init__(self, rows_limit: int, history: int) -> None:
        self._state_changed = threading.Condition()
        self._log = ChangeLog(history)
        self._rows_limit = rows_limit
        self._row_count = 0
        self._change_count = 0
        self._awaited_count = 0  # the changes that calls of `wait` have consumed
        self.version = 0
        self.connected = True
        self.closed = False
        self.error: Exception | None = None
        self.disconnect: Callable[[], object] = lambda: None

    def callbacks(self) -> CallbackOptions:
        """Return the subscription callbacks that update this state."""
        return {
            "on_first_results": self._on_first_results,
            "on_notification": self._on_notification,
            "on_error": self._on_error,
            "on_unsubscribe": lambda _: self.close(),
        }

    def on_disconnect(self, _: object) -> None:
        """Record that the connection is lost."""
        self._set_connected(False)

    def on_reconnect(self, _: object) -> None:
        """Record that the connection is restored."""
        self._set_connected(True)

    def close(self) -> None:
        """Mark the subscription as ended, and wake all waiting threads."""
        with self._state_changed:
            self.closed = True
            self._notify_readers()

    def read_log(self) -> tuple[tuple[LoggedChange, ...], int]:
        """Return the logged changes and the number of dropped ones."""
        with self._state_changed:
            return self._log.snapshot(), self._log.dropped

    def wait(self, changes: int, timeout_s: float | None) -> None:
        """Wait for a number of changes that no earlier `wait` has consumed.

        Raises:
            TimeoutError: Too few changes arrived in time. Those that did arrive count for the next call.
            ClientError: The subscription has ended.
        """
        with self._state_changed:
            target_count = self._awaited_count + changes
            self._state_changed.wait_for(lambda: self._change_count >= target_count or self.closed, timeout_s)
            if self._change_count >= target_count:
                self._awaited_count = target_count
                return
            received = self._change_count - self._awaited_count
            if self.error is not None:
                raise ClientError(f"the live query has ended: {self.error}") from self.error
            if self.closed:
                raise ClientError(
                    f"the live query is closed, and {received} of {changes} changes arrived before that"
                )
            raise TimeoutError(f"{received} of {changes} changes arrived within {timeout_s:g} s")

    def wait_for_version(self, since: int, timeout_s: float) -> int:
        """Wait until `version` differs from `since`, the subscription ends, or the timeout passes. Return `version`."""
        with self._state_changed:
            self._state_changed.wait_for(lambda: self.version != since or self.closed, timeout_s)
            return self.version

    def _on_first_results(self, rows: list[Solution]) -> None:
        self._record_change(0, rows, [])

    def _on_notification(self, notification: Notification) -> None:
        delta = notification.delta
        added, removed = (
            rows_to_solutions(delta.vars, bag.elements()) for bag in (delta.added, delta.removed)
        )
        self._record_change(1, added, removed)

    def _record_change(self, changes: int, added: list[Solution], removed: list[Solution]) -> None:
        with self._state_changed:
            self._change_count += changes
            self._row_count += len(added) - len(removed)
            self._log.add(LoggedChange(self._change_count, datetime.now(UTC), added, removed))
            exceeds_limit = self._row_count > self._rows_limit
            if exceeds_limit:
                self._record_error(
                    ClientError(f"the results have more than {self._rows_limit} rows (`rows_limit`)")
                )
            self._notify_readers()
        if exceeds_limit:
            self.disconnect()

    def _on_error(self, error: Exception) -> None:
        with self._state_changed:
            self._record_error(error)
            self._notify_readers()

    def _record_error(self, error: Exception) -> None:
        self.error = self.error or error
        self.closed = True

    def _set_connected(self, connected: bool) -> None:
        with self._state_changed:
            self.connected = connected
            self._notify_readers()

    def _notify_readers(self) -> None:
        self.version += 1
        self._state_changed.notify_all()
