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

CHANGES_DATAFRAME_INDEX_NAMES = ("number", "at", "change")


@dataclass(frozen=True, slots=True)
class LoggedResultsChange:
    """The rows that one notification added and removed. Number 0 is the initial results."""

    sequence_number: int
    received_at: datetime
    added_rows: list[Solution]
    removed_rows: list[Solution]

    @property
    def row_count(self) -> int:
        """The number of added and removed rows."""
        return len(self.added_rows) + len(self.removed_rows)


class ResultsChangeLog:
    """The most recent changes of a subscription's results, in order, limited to `max_rows` rows in total.

    The oldest changes are dropped first.
    """

    def __init__(self, max_rows: int) -> None:
        self._max_rows = max_rows
        self._stored_row_count = 0
        self._changes: deque[LoggedResultsChange] = deque()
        self.dropped_change_count = 0  # the number of dropped changes

    def add(self, change: LoggedResultsChange) -> None:
        """Append a change, then drop the oldest changes until at most `max_rows` rows remain, even the new one."""
        self._changes.append(change)
        self._stored_row_count += change.row_count
        while self._stored_row_count > self._max_rows:
            self._stored_row_count -= self._changes.popleft().row_count
            self.dropped_change_count += 1

    def retained_changes(self) -> tuple[LoggedResultsChange, ...]:
        """Return the changes that have not been dropped."""
        return tuple(self._changes)


def changes_to_frame(variables: tuple[str, ...], changes: Iterable[LoggedResultsChange]) -> pd.DataFrame:
    """Return a DataFrame with one row for each added (`+`) or removed (`-`) row.

    The change's number, its time and the sign form the index, so that they cannot clash with a variable's name.
    """
    signed_rows = [
        (change.sequence_number, change.received_at, sign, row)
        for change in changes
        for sign, rows in (("+", change.added_rows), ("-", change.removed_rows))
        for row in rows
    ]
    result = solutions_to_frame(variables, [row for *_, row in signed_rows])
    result.index = pd.MultiIndex.from_arrays(
        [
            pd.Index([number for number, *_ in signed_rows], dtype="int64"),
            pd.DatetimeIndex([received_at for _, received_at, *_ in signed_rows], dtype="datetime64[us, UTC]"),
            pd.Index([sign for *_, sign, _ in signed_rows], dtype=object),
        ],
        names=CHANGES_DATAFRAME_INDEX_NAMES,
    )
    return result


class NotebookSubscriptionState:
    """The thread-safe state of a notebook's subscription: it logs result changes, and lets threads wait for them.

    `state_version` increases with every change of the results or of the connection's state.
    """

    def __init__(self, max_result_rows: int, history: int) -> None:
        self._state_change_condition = threading.Condition()
        self._change_log = ResultsChangeLog(history)
        self._max_result_rows = max_result_rows
        self._result_row_count = 0
        self._received_change_count = 0
        self._consumed_change_count = 0  # the changes that calls of `wait_for_changes` have consumed
        self.state_version = 0
        self.is_connected = True
        self.is_closed = False
        self.error: Exception | None = None
        self.close_subscriber: Callable[[], object] = lambda: None

    def subscription_callbacks(self) -> CallbackOptions:
        """Return the subscription callbacks that update this state."""
        return {
            "on_first_results": self._on_initial_results,
            "on_notification": self._on_notification,
            "on_reordered": lambda _: self._record_new_order(),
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
        with self._state_change_condition:
            self.is_closed = True
            self._notify_waiting_threads()

    def read_change_log(self) -> tuple[tuple[LoggedResultsChange, ...], int]:
        """Return the stored changes of the query's results, and the number of older ones dropped for lack of room."""
        with self._state_change_condition:
            return self._change_log.retained_changes(), self._change_log.dropped_change_count

    def wait_for_changes(self, changes: int, timeout_s: float | None) -> None:
        """Block until `changes` notifications have arrived that no earlier call has counted.

        Raises:
            TimeoutError: Too few changes arrived in time. Those that did arrive count for the next call.
            ClientError: The subscription has ended.
        """
        with self._state_change_condition:
            target_count = self._consumed_change_count + changes
            self._state_change_condition.wait_for(
                lambda: self._received_change_count >= target_count or self.is_closed, timeout_s
            )
            if self._received_change_count >= target_count:
                self._consumed_change_count = target_count
                return
            received = self._received_change_count - self._consumed_change_count
            if self.error is not None:
                raise ClientError(f"the live query has ended: {self.error}") from self.error
            if self.is_closed:
                raise ClientError(f"the live query is closed, and {received} of {changes} changes arrived before that")
            raise TimeoutError(f"{received} of {changes} changes arrived within {timeout_s:g} s")

    def wait_for_new_state_version(self, since: int, timeout_s: float) -> int:
        """Wait until `state_version` differs from `since`, the subscription ends, or the timeout passes.

        Return `state_version`.
        """
        with self._state_change_condition:
            self._state_change_condition.wait_for(lambda: self.state_version != since or self.is_closed, timeout_s)
            return self.state_version

    def _on_initial_results(self, rows: list[Solution]) -> None:
        self._record_results_change(0, rows, [])

    def _on_notification(self, notification: Notification) -> None:
        delta = notification.delta
        added, removed = (rows_to_solutions(delta.vars, bag.elements()) for bag in (delta.added, delta.removed))
        self._record_results_change(1, added, removed)

    def _record_results_change(self, changes: int, added: list[Solution], removed: list[Solution]) -> None:
        with self._state_change_condition:
            self._received_change_count += changes
            self._result_row_count += len(added) - len(removed)
            self._change_log.add(LoggedResultsChange(self._received_change_count, datetime.now(UTC), added, removed))
            exceeds_limit = self._result_row_count > self._max_result_rows
            if exceeds_limit:
                self._record_error(
                    ClientError(f"the results have more than {self._max_result_rows} rows (`rows_limit`)")
                )
            self._notify_waiting_threads()
        if exceeds_limit:
            self.close_subscriber()

    def _record_new_order(self) -> None:
        with self._state_change_condition:
            self._notify_waiting_threads()

    def _on_error(self, error: Exception) -> None:
        with self._state_change_condition:
            self._record_error(error)
            self._notify_waiting_threads()

    def _record_error(self, error: Exception) -> None:
        self.error = self.error or error
        self.is_closed = True

    def _set_connected(self, connected: bool) -> None:
        with self._state_change_condition:
            self.is_connected = connected
            self._notify_waiting_threads()

    def _notify_waiting_threads(self) -> None:
        self.state_version += 1
        self._state_change_condition.notify_all()
