"""The interface between the engine and a store. `EmbeddedStore` and `EndpointStore` implement it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, TypeAlias

from triplewire.broker.model import (
    Bindings,
    Candidates,
    Given,
    GraphWrite,
    Match,
    QuadDelta,
    Query,
    Replay,
    Update,
)
from triplewire.broker.readers.question import Check, Choose, Sink
from triplewire.broker.runtime.threads import FairLock

# Called just before a write with its delta, with an upper bound of the delta, or with None if nothing is known about it.
# It is not called if the request fails earlier.
Before: TypeAlias = Callable[[QuadDelta | Candidates | None], None]


class CheckedSink(Sink, Protocol):
    """A destination for query results that can also cancel the query."""

    def check(self) -> None:
        """Raise an exception if the client has disconnected or the query's deadline has passed."""


def no_deadline() -> None:
    """Do nothing. This is the cancellation check of a query that is never canceled."""


def ignore_change(_: QuadDelta | Candidates | None) -> None:
    """Do nothing. This is the default for the callback that precedes a write."""


class Store(Protocol):
    """The database that holds the dataset, as the core and the reader threads use it."""

    now: int  # the value of NOW() for `evaluate`, in nanoseconds since 1970; 0 means the system clock

    @property
    def match(self) -> Match:
        """A function that returns the quads that match a subject, predicate, object and graph."""

    def evaluate(
        self, query: Query, given: Sequence[Given] | None = None, as_values: bool = False
    ) -> Bindings:
        """Evaluate a query on the core thread, and return its rows. The arguments are described in `broker.model`."""

    def answer(self, query: Query, choose_format: Choose, sink: CheckedSink) -> None:
        """Evaluate a query, and write its results into `sink` in the format that is chosen for the query's form."""

    def look_up(self, query: Query) -> Bindings | None:
        """Return the results of a query that needs only a few index lookups. Return None otherwise, or if busy."""

    def apply(self, update: Update, before_write: Before = ignore_change) -> QuadDelta | None:
        """Apply an update atomically. Return its delta, or None if the store does not know the exact delta."""

    def write_graph(self, write: GraphWrite, before_write: Before = ignore_change) -> bool:
        """Apply a Graph Store write atomically, and return whether it created its graph."""

    def replay(self, change: Replay, before_write: Before = ignore_change) -> None:
        """Apply a delta from another broker's journal."""

    @property
    def sequence(self) -> int | None:
        """The sequence number of the journal's last record, or None if there is no journal."""

    def has_graph(self, graph: str, check_canceled: Check = no_deadline) -> bool:
        """Return whether a named graph exists. Reader threads call this; `check_canceled` raises to cancel the wait."""

    @property
    def quiet(self) -> FairLock:
        """The lock that the core thread holds while it handles a request."""

    def hurry(self, *, hurried: bool) -> bool:
        """Turn inline mode on or off, and return whether the store supports that mode.

        In inline mode, updates run on the event loop. The store then rejects any work that is not certain to be short,
        before it changes anything, so that the caller can retry on the core thread.
        """

    @property
    def answers_when_synced(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""

    def sync(self) -> None:
        """Make the writes so far durable, so that they survive a power loss. Any thread may call this."""

    def is_sync_due(self) -> bool:
        """Return whether `sync` has work. This does not block, and any thread may call it."""

    def keep(self) -> None:
        """Run the background tasks that are due. One thread calls this, which is not the core thread."""

    def is_keep_due(self) -> bool:
        """Return whether `maintain` may have work. This does not block, and any thread may call it."""

    def close(self) -> None:
        """Flush all writes, and close the store's files and connections."""
