"""`SubscriptionChangeQueue` turns the events of a subscription into `Change` objects that a program iterates over.

Notifications are accepted as soon as they arrive, because other subscriptions share the connection. They wait
in the queue, one change for each. Once `COALESCE_THRESHOLD_ROWS` rows are waiting, further notifications are
coalesced with the last change, as the broker does for slow readers. The queue's size is therefore bounded by
the size of the results.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Iterator
from datetime import UTC, datetime
from queue import SimpleQueue

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import BindingsDelta
from triplewire.broker.model.coalescing import CoalescedDelta
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint

from .callbacks import (
    Callbacks,
    CallbackWithArgument,
    InitialResultsReceived,
    ResultsChanged,
    SortKeysChanged,
    SubscriptionEnded,
    SubscriptionEvent,
    SubscriptionFailed,
)
from .current_results import CurrentResults
from .row_order import remove_keys
from .rows import Row, rows

COALESCE_THRESHOLD_ROWS = 10_000


class Change:
    """One change of a subscription's results: the rows that were added, removed and modified.

    If rows have only changed places, all three lists are empty, and `rows` has the new order.

    Attributes:
        added: The added rows. In the first change, these are the initial results.
        removed: The removed rows.
        modified: Pairs of an old and a new row with the same key, if `follow` was given a `key`. These rows
            are in neither `added` nor `removed`.
        is_first: Whether this is the first change.
    """

    def __init__(
        self,
        delta: BindingsDelta,
        state: CurrentResults,
        key: tuple[str, ...],
        time: datetime,
        *,
        is_first: bool,
    ) -> None:
        self.added: list[Row] = rows(delta.vars, state.list_rows() if is_first else delta.added.elements())
        self.removed: list[Row] = rows(delta.vars, delta.removed.elements())
        self.modified: list[tuple[Row, Row]] = []
        self.time = time
        """The time at which the client received the change, in UTC."""
        self.is_first = is_first
        self._current_results: CurrentResults | None = state
        if key and self.added and self.removed:
            self._pair_old_and_new_rows_by_key(key)

    @property
    def rows(self) -> list[Row]:
        """All results after this change, in the query's order. They are readable until the next change is requested.

        Raises:
            RuntimeError: The next change has already been requested.
        """
        if self._current_results is None:
            raise RuntimeError("the results have changed since; read `rows` before requesting the next change")
        return self._current_results.list_value_rows()

    def mark_superseded(self) -> None:
        """Mark this change as superseded by the next one, so that reading `rows` raises `RuntimeError` from now on."""
        self._current_results = None

    def _pair_old_and_new_rows_by_key(self, key: tuple[str, ...]) -> None:
        removed_by_key: dict[tuple[object, ...], deque[Row]] = {}
        for row in self.removed:
            removed_by_key.setdefault(_get_key_variable_terms(row, key), deque()).append(row)
        added = self.added
        self.added = []
        for row in added:
            old_rows = removed_by_key.get(_get_key_variable_terms(row, key))
            if old_rows:
                self.modified.append((old_rows.popleft(), row))
            else:
                self.added.append(row)
        self.removed = [row for old_rows in removed_by_key.values() for row in old_rows]

    def __repr__(self) -> str:
        return f"<Change +{len(self.added)} -{len(self.removed)} ~{len(self.modified)}>"


def _get_key_variable_terms(row: Row, names: tuple[str, ...]) -> tuple[object, ...]:
    return tuple(map(row.terms.get, names))


class SubscriptionChangeQueue(Callbacks):
    """The changes of one subscription that the program has not read yet.

    The events arrive on an event loop. The only reader is a task of that loop, or another thread.
    """

    def __init__(self, row_key_variables: tuple[str, ...]) -> None:
        super().__init__()
        self._row_key_variables = row_key_variables
        self._unread_changes: deque[tuple[CoalescedDelta, datetime]] = deque()
        self._queued_row_count = 0
        self._current_results = CurrentResults()
        self._last_returned_change: Change | None = None
        self._reader_wakeup_event = asyncio.Event()
        self._thread_wakeups: SimpleQueue[None] = SimpleQueue()
        self._is_thread_waiting = False
        self._lock = threading.RLock()  # for the unread changes, and so that a waiting thread misses no event
        self.is_ended = False
        self._subscription_error: Exception | None = None

    def select_callbacks(self, event: SubscriptionEvent) -> Iterator[CallbackWithArgument]:
        """Yield the callback that records a change, a failure or the end in this queue, with `event` as argument."""
        yield self._handle_subscription_event, event

    async def next_change(self) -> Change | None:
        """Wait for the next change. Return None if the subscription has ended.

        Raises:
            ClientError: The subscription failed.
            ValueError: A key variable is not in the results.
        """
        while True:
            while self._unread_changes:
                if (change := self._pop_change()) is not None:
                    return change
            if self._has_finished():
                return None
            self._reader_wakeup_event.clear()
            await self._reader_wakeup_event.wait()

    def next_change_blocking(self) -> Change | None:
        """Wait for the next change on another thread than the event loop's. See `next_change`."""
        while True:
            with self._lock:
                is_empty = not self._unread_changes
                if is_empty and self._has_finished():
                    return None
                self._is_thread_waiting = is_empty
            if is_empty:
                self._thread_wakeups.get()
            if (change := self._pop_change()) is not None:
                return change

    def _has_finished(self) -> bool:
        error = self._subscription_error
        if error is not None and not (self.is_ended and isinstance(error, ConnectionLost)):  # not by closing
            raise error
        return self.is_ended

    def _wake_reader(self) -> None:
        self._reader_wakeup_event.set()
        with self._lock:
            if self._is_thread_waiting:
                self._is_thread_waiting = False
                self._thread_wakeups.put(None)

    def _pop_change(self) -> Change | None:
        """Apply the oldest unread delta, and return it as a change. Return None if the rows stay as they were."""
        with self._lock:
            if not self._unread_changes:
                return None
            coalesced, time = self._unread_changes.popleft()
            self._queued_row_count -= len(coalesced)
        delta = remove_keys(self._current_results.apply_delta(coalesced.net_delta()))
        if self._last_returned_change is not None:
            if not delta and not self._current_results.has_order_changed:
                return None
            self._last_returned_change.mark_superseded()
        for name in self._row_key_variables if delta.vars else ():
            if name not in delta.vars:
                raise ValueError(
                    f"key: there is no ?{name} in the results{format_similar_or_all_names_hint(name, delta.vars)}"
                    "; to give ?key a value, pass it in a mapping"
                )
        self._last_returned_change = Change(
            delta,
            self._current_results,
            self._row_key_variables,
            time,
            is_first=self._last_returned_change is None,
        )
        return self._last_returned_change

    def mark_ended(self) -> None:
        """Mark the subscription as ended, so that `next_change` returns None once the queued changes have been read."""
        self.is_ended = True
        self._wake_reader()

    def _handle_subscription_event(self, event: SubscriptionEvent) -> None:
        match event:
            case InitialResultsReceived(_, notification, keyed_delta) | ResultsChanged(_, notification, keyed_delta):
                with self._lock:
                    self._enqueue_delta(keyed_delta or notification.delta)
            case SortKeysChanged(_, keyed_delta):
                with self._lock:
                    self._enqueue_delta(keyed_delta)
            case SubscriptionFailed(_, error):
                self._subscription_error = error
            case SubscriptionEnded():
                self.is_ended = True
        self._wake_reader()

    def _enqueue_delta(self, delta: BindingsDelta) -> None:
        now = datetime.now(UTC)
        # Never coalesce with the first change, which may hold the initial results.
        if (
            self._queued_row_count < COALESCE_THRESHOLD_ROWS
            or len(self._unread_changes) < 2
            or self._unread_changes[-1][0].vars != delta.vars
        ):
            self._unread_changes.append((CoalescedDelta(delta.vars), now))
        last, _ = self._unread_changes[-1]
        previous_size = len(last)
        last.add(delta)
        self._queued_row_count += len(last) - previous_size
        self._unread_changes[-1] = last, now
        if not len(last) and len(self._unread_changes) > 1:
            self._unread_changes.pop()
