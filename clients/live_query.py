"""A query whose answer is followed: the client's end of a subscription."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from enum import Enum
from typing import Any, Protocol

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import BindingsDelta, Query, Resume, Row

from .solutions import Solution, solutions


class KeptAnswer:
    """A bag of rows over `vars`; every change of it is a delta over the same variables.

    The variables of a query do not change, but a broker may leave them out of an empty answer, and another release of
    it may put them in another order: rows are turned into the order that came first.
    """

    def __init__(self) -> None:
        self.vars: tuple[str, ...] = ()
        self.rows: Counter[Row] = Counter()

    def apply(self, delta: BindingsDelta) -> BindingsDelta:
        """Take a change in and return it over our variables.  The work is that of the change, not of the answer."""
        change = self._ours(delta)
        self.rows.update(change.added)
        for row, times in change.removed.items():
            left = self.rows[row] - times
            if left > 0:
                self.rows[row] = left
            else:
                del self.rows[row]
        return change

    def replace(self, whole: BindingsDelta) -> BindingsDelta:
        """Take a whole new answer (first results) in, and return what is different in it."""
        now = self._ours(whole)
        difference = BindingsDelta.between(self.vars, self.rows, now.added)
        # A copy: the delta belongs to whoever holds the notification.
        self.rows = Counter(now.added)
        return difference

    def _ours(self, delta: BindingsDelta) -> BindingsDelta:
        if delta.vars == self.vars:
            return delta
        if not self.rows:
            self.vars = delta.vars or self.vars
            return BindingsDelta(self.vars, delta.added, delta.removed)
        self._widen(tuple(name for name in delta.vars if name not in self.vars))
        places = [delta.vars.index(name) if name in delta.vars else None for name in self.vars]
        return BindingsDelta(self.vars, _moved(delta.added, places), _moved(delta.removed, places))

    def _widen(self, names: tuple[str, ...]) -> None:
        if names:
            self.vars += names
            unbound = (None,) * len(names)
            self.rows = Counter({row + unbound: times for row, times in self.rows.items()})


def _moved(rows: Counter[Row], places: list[int | None]) -> Counter[Row]:
    moved: Counter[Row] = Counter()
    for row, times in rows.items():
        moved[tuple(row[place] if place is not None else None for place in places)] += times
    return moved


class State(Enum):
    """Where a live query stands.

    ::

        WAITING --first results--> LIVE --unsubscribe--> LEAVING --unsubscribed--> ENDED
           ^---- connection lost ----'                      '---- connection lost ----^
    """

    WAITING = "waiting for first results"
    LIVE = "live"
    LEAVING = "being unsubscribed"
    ENDED = "ended"


class SubscriptionHandler(Protocol):
    """The part of `Callbacks` that a subscriber needs to report the events of a subscription."""

    def told(self, event: Any) -> Iterator[tuple[Callable[[Any], object], Any]]:
        """Yield the callbacks to call for an event, each with its argument."""
        ...

    def on_error(self, error: Exception) -> object:
        """Handle an error of the subscription or of another callback."""

    def on_disconnect(self, error: ConnectionLost) -> object:
        """Handle the loss of the connection."""

    def on_reconnect(self, _: None) -> object:
        """Handle the return of the connection."""


class LiveQuery:
    """A subscription.  It outlives connections; its `spuid` can change with each."""

    def __init__(self, query: Query, alias: str | None, callbacks: SubscriptionHandler) -> None:
        self.query = query
        self.alias = alias
        self.callbacks = callbacks
        self.state = State.WAITING
        self.spuid: str | None = None
        self.sequence = 0
        self.heard: Resume | None = None  # of the connection that was lost: what was heard last
        self.answered = False  # whether first results were ever told
        self.label = ""  # the alias on the wire: unique on its connection, as the user's need not be
        self.kept = KeptAnswer()
        self.waiter: asyncio.Future[None] | None = None  # of the caller that waits for the broker's response

    @property
    def vars(self) -> tuple[str, ...]:
        """The variables of the results."""
        return self.kept.vars

    @property
    def answer(self) -> list[Solution]:
        """The present results, by the notifications so far."""
        # Copied in one step of the interpreter, since another thread may be taking a notification in.
        rows: Counter[Any] = Counter()
        dict.update(rows, dict.copy(self.kept.rows))
        return solutions(self.kept.vars, rows.elements())

    def settle(self, error: Exception | None = None) -> bool:
        """Let the one who waits go on; False where nobody did."""
        waiter, self.waiter = self.waiter, None
        if waiter is None or waiter.done():
            return False
        if error is None:
            waiter.set_result(None)
        else:
            waiter.set_exception(error)
        return True

    def __repr__(self) -> str:
        return f"<LiveQuery {self.alias or self.spuid or self.label!r} {self.state.value}>"
