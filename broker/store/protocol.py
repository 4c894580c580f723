"""The interface between the engine and a store. `EmbeddedStore` and `EndpointStore` implement it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, TypeAlias

from triplewire.broker.model import (
    Bindings,
    GraphWrite,
    PossibleChanges,
    QuadDelta,
    QuadMatcher,
    Query,
    ReplayRequest,
    Update,
    VariableValues,
)
from triplewire.broker.readers.query import CancelCheck, FormatChooser, SerializedResultSink
from triplewire.broker.runtime.threads import FairLock

# Called just before a write with its delta, with an upper bound of the delta, or with None if nothing is known about it.
# It is not called if the request fails earlier.
BeforeWrite: TypeAlias = Callable[[QuadDelta | PossibleChanges | None], None]


class CancelableSink(SerializedResultSink, Protocol):
    """A destination for query results that can also cancel the query."""

    def check(self) -> None:
        """Raise an exception if the client has disconnected or the query's deadline has passed."""


def no_deadline() -> None:
    """Do nothing. This is the cancellation check of a query that is never canceled."""


def ignore_change(_: QuadDelta | PossibleChanges | None) -> None:
    """Do nothing. This is the default for the callback that precedes a write."""


class Store(Protocol):
    """The database that holds the dataset, as the core and the reader threads use it."""

    now_ns: int  # the value of NOW() for `evaluate`, in nanoseconds since 1970; 0 means the system clock

    @property
    def match(self) -> QuadMatcher:
        """A function that returns the quads that match a subject, predicate, object and graph."""

    def evaluate(
        self, query: Query, given: Sequence[VariableValues] | None = None, as_values: bool = False
    ) -> Bindings:
        """Evaluate a query on the core thread, and return its rows. The arguments are described in `broker.model`."""

    def write_results(self, query: Query, choose_format: FormatChooser, sink: CancelableSink) -> None:
        """Evaluate a query, and write its results into `sink` in the format that is chosen for the query's form."""

    def answer_by_lookup(self, query: Query) -> Bindings | None:
        """Return the results of a query that needs only a few index lookups. Return None otherwise, or if busy."""

    def apply(self, update: Update, before_write: BeforeWrite = ignore_change) -> QuadDelta | None:
        """Apply an update atomically. Return its delta, or None if the store does not know the exact delta."""

    def write_graph(self, write: GraphWrite, before_write: BeforeWrite = ignore_change) -> bool:
        """Apply a Graph Store write atomically, and return whether it created its graph."""

    def replay(self, change: ReplayRequest, before_write: BeforeWrite = ignore_change) -> None:
        """Apply a delta from another broker's journal."""

    @property
    def sequence(self) -> int | None:
        """The sequence number of the journal's last record, or None if there is no journal."""

    def has_graph(self, graph: str, check_canceled: CancelCheck = no_deadline) -> bool:
        """Return whether a named graph exists. Reader threads call this; `check_canceled` raises to cancel the wait."""

    @property
    def store_lock(self) -> FairLock:
        """The lock that the core holds while it uses the store. The core releases it while it waits for a reader process."""

    def set_inline_mode(self, *, enabled: bool) -> bool:
        """Turn inline mode on or off, and return whether the store supports that mode.

        In inline mode, updates run on the event loop. The store then rejects any work that is not certain to be short,
        before it changes anything, so that the caller can retry on the core thread.
        """

    @property
    def requires_sync_before_response(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""

    def sync(self) -> None:
        """Make the writes so far durable, so that they survive a power loss. Any thread may call this."""

    def is_sync_due(self) -> bool:
        """Return whether `sync` has work. This does not block, and any thread may call it."""

    def maintain(self) -> None:
        """Run the background tasks that are due. One thread calls this, which is not the core thread."""

    def is_maintenance_due(self) -> bool:
        """Return whether `maintain` may have work. This does not block, and any thread may call it."""

    def close(self) -> None:
        """Flush all writes, and close the store's files and connections."""
