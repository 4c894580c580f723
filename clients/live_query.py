"""`LiveQuery`: the client's side of a subscription, with its state and its current results."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Generator, Iterator
from dataclasses import dataclass
from enum import Enum, StrEnum
from typing import Any, Protocol

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Query, SubscriptionResumePoint

from .current_results import CurrentResults
from .rows import Row
from .solutions import Solution, rows_to_solutions


class SubscriptionStatus(StrEnum):
    """The status of a subscription, which says whether its rows are current. Each equals its name in lowercase."""

    LOADING = "loading"
    """The initial results have not arrived yet."""
    LIVE = "live"
    """The rows are current."""
    BEHIND = "behind"
    """The rows may lack an update: the query is evaluated in the background, or the broker has lost its leader."""
    OFFLINE = "offline"
    """The rows are the last known ones. The client is reconnecting, retrying, or getting a new token."""
    FAILED = "failed"
    """An error has ended the subscription. If the login was refused, the rows are cleared."""
    ENDED = "ended"
    """The program has unsubscribed."""


@dataclass(frozen=True, slots=True)
class LiveState:
    """The rows and the status of a live query at one moment.

    Attributes:
        rows: The results with Python values, in the order of the query's ORDER BY.
        status: Whether the rows are current: `live`, `behind` or `offline`.
        error: The reason for being offline, if any.
    """

    rows: list[Row]
    status: SubscriptionStatus
    error: Exception | None


class SubscriptionState(Enum):
    """The state of a subscription in the protocol.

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

    def on_status_changed(self, status: SubscriptionStatus) -> object:
        """React to a new `LiveQuery.status`."""

    def on_error(self, error: Exception) -> object:
        """Receive the error that ended the subscription, or an exception that another callback raised."""

    def on_disconnect(self, error: ConnectionLost) -> object:
        """React to the loss of the connection to the broker."""

    def on_reconnect(self, _: None) -> object:
        """React to the connection to the broker being restored."""


class LiveQuery:
    """A subscription to a SPARQL query and its current results, from `live` or `subscribe`. It survives reconnects.

    Iterating over it, with `for` or `async for`, yields the current `LiveState`, and then waits until the rows or the
    status differ. States in between are skipped, and so are those that lack an update which `Connection.update` has
    returned from. The loop ends with the subscription, and raises the error of a failed one.

    Attributes:
        query: The subscribed query.
        alias: The name that the program gave the subscription, if any.
        status: Whether the rows are current, as a `SubscriptionStatus`.
        error: The error for which the subscription has failed or is offline, if any.
        state: Whether the subscription is waiting, live, being unsubscribed, or ended.
        spuid: The broker's ID of the subscription, which can change after reconnecting.
        sequence: The sequence number of the last notification.
    """

    def __init__(self, query: Query, alias: str | None, callbacks: SubscriptionHandler) -> None:
        self.query = query
        self.alias = alias
        self.callbacks = callbacks
        self.status = SubscriptionStatus.LOADING
        self.error: Exception | None = None
        self.state = SubscriptionState.WAITING
        self.spuid: str | None = None
        self.sequence = 0
        # The last notification before the connection was lost.
        self.resume_point: SubscriptionResumePoint | None = None
        self.published_point: SubscriptionResumePoint | None = None  # the last notification that `results` include
        self.has_initial_results = False
        self.wire_alias = ""  # unique within the session, unlike `alias`
        self.results = CurrentResults()
        self.waiter: asyncio.Future[None] | None = None  # of the caller that waits for the broker's response
        self.rows_version = 0  # rises when the list of rows changes
        # While the rows are not kept current: the last sync request that they include, and that the next ones will.
        self.included_sync_id = self.evaluated_sync_id = 0
        # The subscriber sets these, because they wait for its messages.
        self.iter_states: Callable[[], AsyncGenerator[LiveState]]
        self.iter_states_blocking: Callable[[], Generator[LiveState]]

    def __aiter__(self) -> AsyncGenerator[LiveState]:
        return self.iter_states()

    def __iter__(self) -> Generator[LiveState]:
        return self.iter_states_blocking()

    @property
    def vars(self) -> tuple[str, ...]:
        """The names of the SPARQL variables in the query's results."""
        return self.results.vars

    @property
    def answer(self) -> list[Solution]:
        """The current results as RDF terms, in the order of the query's ORDER BY."""
        current_rows = self.results.list_rows()
        return rows_to_solutions(self.vars, current_rows)

    @property
    def rows(self) -> list[Row]:
        """The current results with Python values, in the order of the query's ORDER BY."""
        return self.results.list_value_rows()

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
