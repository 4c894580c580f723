"""The interface between the engine and a store. `EmbeddedStore` and `EndpointStore` implement it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Protocol, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.config import SparqlConfig
from triplewire.broker.model import (
    Bindings,
    GraphStoreWrite,
    JournalReplayRequest,
    PossibleDatasetChanges,
    QuadDelta,
    QuadMatcher,
    Query,
    Update,
    VariableValues,
)
from triplewire.broker.model.proofs import Proof
from triplewire.broker.readers.query import CancelCheck, ResultFormatChooser, SerializedResultSink
from triplewire.broker.rights import Rights
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# Called just before a write with its delta, with an upper bound of the delta, or with None if nothing is known about
# it. It is not called if the request fails earlier.
BeforeWriteCallback: TypeAlias = Callable[[QuadDelta | PossibleDatasetChanges | None], None]


class CancelableResultSink(SerializedResultSink, Protocol):
    """A destination for query results that can also cancel the query."""

    def raise_if_canceled(self) -> None:
        """Raise an exception if the client has disconnected or the query's deadline has passed."""


def never_cancel() -> None:
    """Do nothing. This is the cancellation check of a query that is never canceled."""


def ignore_before_write(_: QuadDelta | PossibleDatasetChanges | None) -> None:
    """Do nothing. This is the default for the callback that precedes a write."""


class GraphDeriver(Protocol):
    """The part of an embedded store that maintains one kind of derived graph (`broker/model/derived_graphs.py`)."""

    def recompute(self) -> QuadDelta:
        """Return the delta that makes the derived graphs agree with their sources, whatever they contain now."""

    def write_stamp(self) -> None:
        """Let the next start skip the recomputation, because the derived graphs now agree with the settings."""

    def remove_stamp(self) -> None:
        """Make the next start recompute, because other settings are about to apply."""

    def detach(self) -> None:
        """Stop following the dataset, because this deriver is not used any more."""


class Reasoner(GraphDeriver, Protocol):
    """The part of an embedded store that maintains inferred triples. `broker.inference` implements it."""

    @property
    def has_negation(self) -> bool:
        """Whether an insertion can remove an inferred triple, and a deletion can add one."""

    def view_asserted_quads(self) -> OxigraphStore:
        """Return a view of the store for which `in` is false of inferred quads."""

    def add_consequences(self, delta: QuadDelta, rights: Rights = ...) -> QuadDelta:
        """Turn a change of the asserted quads into the change of the store. Errors name only graphs in `rights`."""

    def list_rule_predicates(self) -> list[tuple[set[object], set[object]]]:
        """Return the predicates in each rule's head, and those in its body. A string is the name of a variable."""

    def prove(self, quad: Quad, check_canceled: CancelCheck) -> Proof:
        """Return why a graph has a triple. The caller is not the core, and holds the store lock, which this pauses."""

    def health(self) -> dict[str, Any]:
        """Return the `inference` section of the health report."""

    def resume_from_stamp(self) -> bool:
        """Return whether the inferred triples of a newly opened dataset are known to agree with the rules."""

    def is_maintenance_due(self) -> bool:
        """Return whether `run_maintenance` may have work. This does not block, and any thread may call it."""

    def run_maintenance(self) -> None:
        """Tidy what the reasoner stores for the next start. The caller does not hold the store lock."""

    def close(self) -> None:
        """Close the reasoner's files. No write may follow."""


class Validator(GraphDeriver, Protocol):
    """The part of an embedded store that maintains the validation reports. `broker.validation` implements it."""

    has_queries: bool  # whether the shapes have SPARQL constraints or targets, which need the automation

    def add_results(self, delta: QuadDelta, *, is_refusable: bool) -> QuadDelta:
        """Return a delta together with its change of the reports. Limits apply only if it `is_refusable`."""

    def revalidate(self, delta: QuadDelta, *, may_omit: bool = False) -> QuadDelta:
        """Return a change of inferred triples together with what makes the reports agree with the data after it."""

    def resume_from_stamp(self) -> QuadDelta | None:
        """Return the start's change of the reports if a newly opened dataset needs no validation, and else None."""

    def check_violations(self, delta: QuadDelta, rights: Rights) -> None:
        """Raise `ValidationFailed` if a delta from `add_results` must be refused to a sender with these rights."""

    def evaluate_queries_once(self, evaluate: Callable[[Query], Bindings], write: Callable[[QuadDelta], None]) -> None:
        """Add the results of the SPARQL constraints and targets to the reports of a store that has no core."""

    def count_stored_results(self) -> None:
        """Count the results again, because the dataset was filled without a write."""

    def describe_problem(self) -> str:
        """Describe which results the reports lack, or return an empty text."""

    def health(self) -> dict[str, Any]:
        """Return the `validation` section of the health report."""


class Store(Protocol):
    """The database that holds the dataset, as the core and the reader threads use it."""

    now_ns: int  # the value of NOW() for `evaluate`, in nanoseconds since 1970; 0 means the system clock
    sparql_config: SparqlConfig

    def set_sparql_config(self, config: SparqlConfig) -> None:
        """Replace `sparql_config`, on the core thread. Each subscription's query must keep its meaning."""

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that returns the quads that match a subject, predicate, object and graph."""

    def try_check_query(self, query: Query) -> bool:
        """Return True if the store accepts a query, or False if only an evaluation can tell. Raises RequestError."""

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate a query on the core thread, and return its rows. The arguments are described in `broker.model`."""

    def write_query_results(self, query: Query, choose_format: ResultFormatChooser, sink: CancelableResultSink) -> None:
        """Evaluate a query, and write its results into `sink` in the format that is chosen for the query's form."""

    def apply_update(self, update: Update, before_write: BeforeWriteCallback = ignore_before_write) -> QuadDelta | None:
        """Apply an update atomically. Return its delta, or None if the store does not know the exact delta."""

    def prepare_graph_write(self, write: GraphStoreWrite) -> GraphStoreWrite:
        """Do the work for a write with `prepared_quads` that need not hold up the core. Not for the core thread."""

    def write_graph(self, write: GraphStoreWrite, before_write: BeforeWriteCallback = ignore_before_write) -> bool:
        """Apply a Graph Store write atomically, and return whether it created its graph."""

    def apply_replicated_delta(
        self, change: JournalReplayRequest, before_write: BeforeWriteCallback = ignore_before_write
    ) -> None:
        """Apply a delta from another broker's journal."""

    def write_history_edit(self, text: str) -> int:
        """Append a record that has an edit of a history and no quads, and return its sequence number."""

    @property
    def quad_count(self) -> int:
        """The number of quads in the dataset, or 0 if the store reports no exact deltas."""

    @property
    def last_sequence_number(self) -> int | None:
        """The sequence number of the journal's last record, or None if there is no journal."""

    def has_graph(self, graph: str, check_canceled: CancelCheck = never_cancel) -> bool:
        """Return whether a named graph exists. Reader threads call this; `check_canceled` raises to cancel the wait."""

    @property
    def store_lock(self) -> FairLock:
        """The lock that the core holds while it uses the store.

        The core releases it while it waits for a reader process.
        """

    def set_runs_on_event_loop(self, *, enabled: bool) -> bool:
        """Set whether updates run directly on the event loop (inline mode), and return whether that is supported.

        In inline mode, updates run on the event loop. The store then rejects any work that is not certain to be short,
        before it changes anything, so that the caller can retry on the core thread.
        """

    @property
    def requires_sync_before_response(self) -> bool:
        """Whether a write must be made durable with `sync` before the client gets its response."""

    @property
    def has_local_journal(self) -> bool:
        """Whether `sync` waits only for a disk of this machine."""

    def sync(self) -> None:
        """Make the writes so far durable, so that they survive a power loss. Any thread may call this."""

    def is_sync_due(self) -> bool:
        """Return whether some writes still need `sync` to be durable. This does not block; any thread may call it."""

    def run_maintenance(self) -> None:
        """Run the background tasks that are due. One thread calls this, which is not the core thread."""

    def is_maintenance_due(self) -> bool:
        """Return whether `run_maintenance` may have work. This does not block, and any thread may call it."""

    def close(self) -> None:
        """Flush all writes, and close the store's files and connections."""
