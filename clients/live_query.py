"""`LiveQuery`: the client's side of a subscription, with its state and its current results."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from enum import Enum
from typing import Any, Protocol

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import BindingsDelta, Query, Row, SubscriptionResumePoint

from .solutions import Solution, rows_to_solutions


class CurrentResults:
    """The current results of a subscription: a multiset of rows, with one column for each variable in `vars`.

    The variables of a query never change. But a broker may omit them from empty results, and another version
    of the broker may order them differently. So rows are converted to the order that was seen first.
    """

    def __init__(self) -> None:
        self.vars: tuple[str, ...] = ()
        self.rows: Counter[Row] = Counter()

    def apply_delta(self, delta: BindingsDelta) -> BindingsDelta:
        """Add and remove the rows of `delta`, and return `delta` with its columns in the order of `vars`.

        The cost is proportional to the size of the delta.
        """
        change = self._match_delta_column_order(delta)
        self.rows.update(change.added)
        for row, count in change.removed.items():
            remaining = self.rows[row] - count
            if remaining > 0:
                self.rows[row] = remaining
            else:
                del self.rows[row]
        return change

    def replace_all_rows(self, initial_results: BindingsDelta) -> BindingsDelta:
        """Replace all rows with `initial_results`, and return the rows that this added and removed."""
        new_results = self._match_delta_column_order(initial_results)
        difference = BindingsDelta.between(self.vars, self.rows, new_results.added)
        # Copy the rows, because the delta belongs to the receiver of the notification.
        self.rows = Counter(new_results.added)
        return difference

    def _match_delta_column_order(self, delta: BindingsDelta) -> BindingsDelta:
        if delta.vars == self.vars:
            return delta
        if not self.rows:
            self.vars = delta.vars or self.vars
            return BindingsDelta(self.vars, delta.added, delta.removed)
        self._add_variables(tuple(name for name in delta.vars if name not in self.vars))
        source_indexes = [delta.vars.index(name) if name in delta.vars else None for name in self.vars]
        return BindingsDelta(
            self.vars,
            _reorder_row_columns(delta.added, source_indexes),
            _reorder_row_columns(delta.removed, source_indexes),
        )

    def _add_variables(self, names: tuple[str, ...]) -> None:
        if names:
            self.vars += names
            unbound = (None,) * len(names)
            self.rows = Counter({row + unbound: count for row, count in self.rows.items()})


def _reorder_row_columns(rows: Counter[Row], source_indexes: list[int | None]) -> Counter[Row]:
    reordered: Counter[Row] = Counter()
    for row, count in rows.items():
        reordered[tuple(row[index] if index is not None else None for index in source_indexes)] += count
    return reordered


class SubscriptionState(Enum):
    """The state of a subscription.

    ::

        WAITING --initial results--> LIVE --unsubscribe--> UNSUBSCRIBING --confirmation--> ENDED
           ^----- connection lost -----'                         '----- connection lost -----^
    """

    WAITING = "waiting for first results"
    LIVE = "live"
    UNSUBSCRIBING = "being unsubscribed"
    ENDED = "ended"


class SubscriptionHandler(Protocol):
    """The callback interface through which a subscription reports its results, errors and connection losses.

    `Callbacks` implements it.
    """

    def select_callbacks(self, event: Any) -> Iterator[tuple[Callable[[Any], object], Any]]:
        """Yield the callbacks to call for a subscription event, such as changed results, each with its argument."""
        ...

    def on_error(self, error: Exception) -> object:
        """Receive the error that ended the subscription, or an exception that another callback raised."""

    def on_disconnect(self, error: ConnectionLost) -> object:
        """React to the loss of the connection to the broker."""

    def on_reconnect(self, _: None) -> object:
        """React to the connection to the broker being restored."""


class LiveQuery:
    """A subscription to a SPARQL query and its current results, as returned by `subscribe`. It survives reconnects.

    Attributes:
        query: The subscribed query.
        alias: The name that the program gave the subscription, if any.
        state: Whether the subscription is waiting, live, being unsubscribed, or ended.
        spuid: The broker's ID of the subscription, which can change after reconnecting.
        sequence: The sequence number of the last notification.
    """

    def __init__(self, query: Query, alias: str | None, callbacks: SubscriptionHandler) -> None:
        self.query = query
        self.alias = alias
        self.callbacks = callbacks
        self.state = SubscriptionState.WAITING
        self.spuid: str | None = None
        self.sequence = 0
        # The last notification before the connection was lost.
        self.resume_point: SubscriptionResumePoint | None = None
        self.has_initial_results = False
        self.wire_alias = ""  # unique within the session, unlike `alias`
        self.results = CurrentResults()
        self.waiter: asyncio.Future[None] | None = None  # of the caller that waits for the broker's response

    @property
    def vars(self) -> tuple[str, ...]:
        """The names of the SPARQL variables in the query's results."""
        return self.results.vars

    @property
    def answer(self) -> list[Solution]:
        """The current results, with all notifications so far applied."""
        # Copy in one atomic step, because another thread may be applying a notification.
        rows: Counter[Any] = Counter()
        dict.update(rows, dict.copy(self.results.rows))
        return rows_to_solutions(self.results.vars, rows.elements())

    def settle(self, error: Exception | None = None) -> bool:
        """Wake the caller that awaits the response to a subscribe or unsubscribe. Return whether one was waiting.

        If `error` is given, that caller raises it.
        """
        waiter = self.waiter
        self.waiter = None
        if waiter is None or waiter.done():
            return False
        if error is None:
            waiter.set_result(None)
        else:
            waiter.set_exception(error)
        return True

    def __repr__(self) -> str:
        return f"<LiveQuery {self.alias or self.spuid or self.wire_alias!r} {self.state.value}>"
