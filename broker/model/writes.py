"""Requests that change the dataset, and their results."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from itertools import chain
from typing import Any, Final, NamedTuple

from triplewire.broker.rights import ALL_RIGHTS, Rights

from .deferrals import Claim, Deferral, Splitting
from .deltas import ElementOutcome, QuadCounts, QuadDelta
from .quad_sets import LargeQuadSet


class NamedCall(NamedTuple):
    """A request to run an update of the broker's settings. `values` is the text of a JSON object."""

    name: str
    values: str


class Refusal(NamedTuple):
    """A condition under which an update is refused. `sparql` is a trial update (`broker/update/refusals.py`)."""

    reason: str
    sparql: str


@dataclass(slots=True, unsafe_hash=True)
class Update:
    """An update operation (SPARQL 1.1 Protocol, 2.2). The lists of graphs act as USING and USING NAMED.

    An update with an `idempotency_key` is applied once, however often it is sent
    (`broker/store/idempotency.py`). The broker sets `sender_client_id`, the client that owns the key, and
    `request_digest`, a digest of the request. The scheduler sets `is_bulk` if the update is part of a load. With
    `must_change`, the embedded store refuses an update that changes nothing, and so does not use up its key. The update
    of an input also lists its `elements`.

    An `is_trusted` update has its text from the settings. It may read and change every graph, but its sender learns
    only about those that `rights` allow reading (`gates/named_updates/`). A client that runs such an update has no
    text, but a `call`. The store evaluates the `refusals` just before the update, except for the retry of an update
    that it has already applied.

    `is_internal` is as in `GraphStoreWrite`. The journal records the `author` (`broker/journal/authors.py`).

    An undo has no text either, but a `planner`. The core calls it with the asserted quads and with a function that lets
    other threads use the store, and writes the delta that it returns.
    """

    sparql: Final[str]
    using_graphs: Final[tuple[str, ...]] = ()
    using_named_graphs: Final[tuple[str, ...]] = ()
    rights: Final[Rights] = ALL_RIGHTS
    idempotency_key: Final[str] = ""
    sender_client_id: Final[str] = ""
    request_digest: Final[str] = ""
    is_bulk: Final[bool] = False
    must_change: Final[bool] = False
    elements: Final[Elements | None] = field(default=None, compare=False, repr=False)
    is_trusted: Final[bool] = False
    call: Final[NamedCall | None] = None
    is_internal: Final[bool] = False
    author: Final[str] = field(default="", compare=False)
    planner: Final[Callable[[Any, Callable[[], None] | None], QuadDelta] | None] = None
    refusals: Final[tuple[Refusal, ...]] = ()

    @property
    def planning_rights(self) -> Rights:
        """The rights with which the update's operations are carried out."""
        return ALL_RIGHTS if self.is_trusted else self.rights


class DeclaredReading(NamedTuple):
    """The IRIs in the update of an element in the short form, and its `content`: whatever else the update stores."""

    base: str
    sensor: str
    node: str
    quantity: str
    content: object


class FeedGraph(NamedTuple):
    """The graph that a feed's `before` empties, and into which its elements only insert, without reading it.

    Attributes:
        name: The graph's IRI.
        must_exist: Whether `before` fails if the graph is missing.
        read_graphs: The graphs that the elements can read, named as in `Rights`.
        read_predicates: The predicates that they can read there, or None for all.
        shared_subjects: The IRIs that are subjects for all elements.
    """

    name: str
    must_exist: bool
    read_graphs: frozenset[str]
    read_predicates: frozenset[str] | None
    shared_subjects: frozenset[str]


class Elements(NamedTuple):
    """The parts of an input's update, for each of which the embedded store reports an outcome.

    Attributes:
        updates: One update for each element, all from the same template.
        before: An update that precedes the elements.
        times: The time of each element, if no element may replace a newer one.
        must_match: Whether to write nothing, and not use up the idempotency key, if an element matches nothing.
        is_trial: Whether to write nothing in any case, and only report the outcomes or the error. The trial of a
            batch gets its cuts instead.
        message_sizes: For a batch, the number of elements from each of its messages.
        repeats_past: Whether the message is a feed's document, which lists old readings beside the new ones.
        claim: A new object for each submission. Without it, the store never defers the update.
        outdated: For a portion, the indexes of the elements that count as late in any case.
        message_delta: For any portion but the last, the `delta` of its `Portions`.
        content_digest: For a message without a key of its sender, the digest by which its repetition is recognized.
        declared: In the short form, what each element replaces. A follower does not forward this.
        may_be_applied: Whether an earlier delivery may have applied some of the elements.
        feed_graph: The graph of a feed of present state, also if a faulty document comes without `before`.
    """

    updates: Sequence[Update]
    before: Update | None = None
    times: Sequence[datetime] = ()
    must_match: bool = False
    is_trial: bool = False
    message_sizes: Sequence[int] = ()
    splitting: Splitting = Splitting.NEVER
    repeats_past: bool = False
    claim: Claim | None = None
    outdated: AbstractSet[int] = frozenset()
    message_delta: QuadDelta | None = None
    content_digest: str = ""
    declared: Sequence[DeclaredReading] = ()
    may_be_applied: bool = False
    feed_graph: FeedGraph | None = None

    @property
    def is_batch(self) -> bool:
        """Whether the elements are from several messages."""
        return len(self.message_sizes) > 1


class GraphStoreOperation(Enum):
    """The operation that a Graph Store Protocol request performs on its graph."""

    REPLACE = "PUT"
    MERGE = "POST"
    DROP = "DELETE"


ANY_DIGEST = "*"  # matches a graph that exists
_CONTENT_DIGEST = re.compile("[0-9a-f]{32}")


def is_content_digest(text: str) -> bool:
    """Return whether the start of an entity tag can be a hash of quads, which only a scan can confirm."""
    return _CONTENT_DIGEST.fullmatch(text) is not None


def create_version_name() -> str:
    """Return a new start for an entity tag, which matches no other content and is never taken for a hash."""
    return f"v{secrets.token_hex(16)}"


class GraphPrecondition(NamedTuple):
    """The condition of a Graph Store write, from If-Match and If-None-Match, in terms of digests of content.

    Attributes:
        graph: The IRI of the graph to check, "" for the default graph, or None for all that the client may read.
        required_digests: The digests of which one must match, or None.
        excluded_digests: The digests of which none may match.
    """

    graph: str | None
    required_digests: Sequence[str] | None
    excluded_digests: Sequence[str]

    @property
    def digests(self) -> set[str]:
        """The digests that the condition names. That of a large graph can be the name of a version."""
        return set(chain(self.required_digests or (), self.excluded_digests))

    @property
    def compares_digests(self) -> bool:
        """Whether the condition needs a hash of the content, and not only its version or the graph's existence."""
        return any(map(is_content_digest, self.digests))

    def replace_digest(self, old: str, new: str) -> GraphPrecondition:
        """Return the same condition with another name for some content."""

        def rename(digests: Sequence[str]) -> list[str]:
            return [new if digest == old else digest for digest in digests]

        required = None if self.required_digests is None else rename(self.required_digests)
        return GraphPrecondition(self.graph, required, rename(self.excluded_digests))


class EarlyPlan:
    """The `delta` of a write that has yet to run. It becomes None if another write has made it stale."""

    delta: QuadDelta | None = None


@dataclass(frozen=True, slots=True)
class GraphStoreWrite:
    """A write request of the Graph Store HTTP Protocol. A `graph` of None is the default graph.

    `triples` is N-Triples text, which every kind of store can read, or N-Quads if `is_whole_dataset` is set.
    `idempotency_key`, `sender_client_id`, `request_digest`, `is_bulk` and `author` are as in `Update`. An `is_internal`
    write stores events that a stream has accepted, so a broker that is stopping still applies it.

    `prepared_quads` is a second copy of a large document, in the form that the embedded store would hold, and with new
    blank nodes. If it is given, the embedded store does not parse `triples` (`broker/update/document_lines.py`). The
    scheduler can then add an `early_plan` (`broker/store/early_plans.py`).
    """

    operation: GraphStoreOperation
    graph: str | None
    triples: str = ""
    rights: Rights = ALL_RIGHTS
    is_whole_dataset: bool = False
    idempotency_key: str = ""
    sender_client_id: str = ""
    request_digest: str = ""
    is_bulk: bool = False
    precondition: GraphPrecondition | None = None
    is_internal: bool = False
    author: str = field(default="", compare=False)
    prepared_quads: LargeQuadSet | None = field(default=None, compare=False, repr=False)
    early_plan: EarlyPlan | None = field(default=None, compare=False, repr=False)


class MergedRecord(NamedTuple):
    """One of several journal records that a follower applies as one change. `read_delta` decodes its own delta."""

    sequence_number: int
    time_ms: int
    origin: str
    read_delta: Callable[[], QuadDelta]


@dataclass(frozen=True, slots=True)
class JournalReplayRequest:
    """A request to apply the exact delta of another broker's journal record, whose number is `sequence_number`.

    A replay is accepted even if the queue is full. It is refused if it does not follow the last record, unless
    `allows_sequence_gap` says that the delta leads from any state to that record. `origin_client_id` is the origin of
    the update. With `is_rollback`, the delta takes back the change of that record. `time_ms` is the record's time, or 0
    if that is unknown. With `follows_lost_records`, the journal has lost records that this broker has applied.
    If the delta includes directly preceding records, `merged_records` lists those, and then the record itself.
    """

    delta: QuadDelta
    sequence_number: int
    allows_sequence_gap: bool = False
    origin_client_id: str = ""
    is_rollback: bool = False
    time_ms: int = 0
    follows_lost_records: bool = False
    merged_records: tuple[MergedRecord, ...] = ()


HISTORY_EDIT_PREFIX = "history-edit "  # starts the origin of a record that has no quads, but an edit of a history


@dataclass(frozen=True, slots=True)
class HistoryEditRequest:
    """A request to append a record with an edit of a history (`broker/history/edit/`). Repeating it is harmless."""

    text: str


class IdempotencyReceipt(NamedTuple):
    """The record of an applied request that had an idempotency key.

    An empty `request_digest` matches any request. `journal_sequence_number` is the number of the journal record, and
    `has_changed_dataset` whether the request changed the dataset. `was_graph_created` says that a Graph Store write
    created a graph, and `created_graph_iri` names that graph. Only the receipt of an update has `quad_counts`.
    """

    sender_client_id: str
    key: str
    request_digest: str = ""
    journal_sequence_number: int = 0
    applied_at_ms: int = 0
    has_changed_dataset: bool = True
    was_graph_created: bool = False
    created_graph_iri: str = ""
    quad_counts: QuadCounts | None = None


class LateReading(NamedTuple):
    """A reading that has not replaced the `stored_time` of a property. Equal readings have the same `checksum`."""

    subject: str
    predicate: str
    time: datetime
    stored_time: datetime
    checksum: int


@dataclass(slots=True)
class UpdateResult:
    """The result of an update. `was_graph_created` is true if a Graph Store write created its graph.

    `delta` is the exact change, or None if a remote store does not report it. `journal_sequence_number` is the number
    of the journal record, or None without a journal. With `was_already_applied`, an earlier request with the same
    idempotency key made the change: `was_graph_created` and `journal_sequence_number` describe that request,
    `created_graph_iri` is the graph that it created, and `earlier_quad_counts` says what it changed, if that is known.
    For a request of a load, `expired_time_count` is the number of inserted times that are too old for a retention
    policy, in the graphs that the sender may read. `element_outcomes` is None unless the store has reported those.
    A follower gets no `delta` for an input's update, and `late_readings` in its place. With a `deferral`, an input's
    update has not been written.
    """

    notification_count: Final[int] = 0
    was_graph_created: Final[bool] = False
    delta: Final[QuadDelta | None] = field(default=None, compare=False)
    journal_sequence_number: Final[int | None] = field(default=None, compare=False)
    was_already_applied: Final[bool] = False
    created_graph_iri: Final[str] = ""
    expired_time_count: Final[int] = 0
    earlier_quad_counts: Final[QuadCounts | None] = field(default=None, compare=False)
    element_outcomes: Final[Sequence[ElementOutcome] | None] = field(default=None, compare=False)
    late_readings: Final[Sequence[LateReading]] = field(default=(), compare=False)
    deferral: Final[Deferral | None] = field(default=None, compare=False)
