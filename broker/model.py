"""The data model that the gates, the core and the clients share. Importing this module starts nothing.

Terms are pyoxigraph's `NamedNode`, `BlankNode`, `Literal` and `Triple`, which are immutable and hashable. A row is a
tuple of terms in the order of the query's variables, with None for an unbound variable. Results are bags of rows. A
delta is two disjoint bags, and consecutive deltas can be added up.

Classes that are created for every update have `Final` fields instead of `frozen=True`, which makes construction five
times slower.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import Enum, StrEnum
from functools import partial
from itertools import chain, filterfalse
from typing import Final, NamedTuple, Protocol, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple, Variable

from .errors import BrokerError, SubscriptionEvaluationFailed
from .rights import ALL_RIGHTS, GraphSet, Rights, graph_name_for_rights

Term: TypeAlias = NamedNode | BlankNode | Literal | Triple
Row: TypeAlias = tuple[Term | None, ...]
SubscriberId: TypeAlias = int | str  # the number of a connection, or the name of a trigger
GraphName: TypeAlias = NamedNode | BlankNode | DefaultGraph

_MAX_SMALL_DELTA_QUADS = 5000
_ROWS_COUNTED_AT_ONCE = 2000

# Creates an empty bag of rows ten times faster than `Counter()`.
new_row_counter: Callable[[], Counter[Row]] = partial(Counter.__new__, Counter)


class QueryForm(Enum):
    """The four forms of a SPARQL query (SPARQL 1.1 Query, 16)."""

    SELECT = "SELECT"
    ASK = "ASK"
    CONSTRUCT = "CONSTRUCT"
    DESCRIBE = "DESCRIBE"

    @property
    def returns_triples(self) -> bool:
        """Whether the results are triples instead of rows."""
        return self in {QueryForm.CONSTRUCT, QueryForm.DESCRIBE}


@dataclass(frozen=True, slots=True)
class Query:
    """A query operation (SPARQL 1.1 Protocol, 2.1).

    If `default_graphs` or `named_graphs` is given, the two define the dataset and override FROM (2.1.4). The
    query sees only the part of that dataset that is in `readable_graphs`; None means all graphs. If the broker has
    added sort columns to the query, `original_sparql` is the client's text. A query that `has_own_clock` shares its
    NOW() with no client's subscription (`engine/clock_hold.py`).
    """

    sparql: str
    default_graphs: tuple[str, ...] = ()
    named_graphs: tuple[str, ...] = ()
    readable_graphs: GraphSet = None
    original_sparql: str = field(default="", compare=False, repr=False)
    has_own_clock: bool = field(default=False, repr=False)


class NamedCall(NamedTuple):
    """A request to run an update of the broker's settings. `values` is the text of a JSON object."""

    name: str
    values: str


@dataclass(slots=True, unsafe_hash=True)
class Update:
    """An update operation (SPARQL 1.1 Protocol, 2.2). The lists of graphs act as USING and USING NAMED.

    An update with an idempotency `idempotency_key` is applied once, however often it is sent
    (`broker/store/idempotency.py`). The broker sets `sender_client_id`, the client that owns the key, and
    `request_digest`, a digest of the request. The scheduler sets `is_bulk` if the update is part of a load. With
    `must_change`, the embedded store refuses an update that changes nothing, and so does not use up its key. The update
    of an input also lists its `elements`.

    An `is_trusted` update has its text from the settings. It may read and change every graph, but its sender learns
    only about those that `rights` allow reading (`gates/named_updates/`). A client that runs such an update has no
    text, but a `call`.

    `is_internal` is as in `GraphStoreWrite`.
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

    @property
    def planning_rights(self) -> Rights:
        """The rights with which the update's operations are carried out."""
        return ALL_RIGHTS if self.is_trusted else self.rights


class Elements(NamedTuple):
    """The parts of an input's update, for each of which the embedded store reports an outcome.

    Attributes:
        updates: One update for each element, all from the same template.
        before: An update that precedes the elements.
        times: The time of each element, if no element may replace a newer one.
        must_match: Whether to write nothing, and not use up the idempotency key, if an element matches nothing.
        is_trial: Whether to write nothing in any case, and only report the outcomes or the error.
    """

    updates: Sequence[Update]
    before: Update | None = None
    times: Sequence[datetime] = ()
    must_match: bool = False
    is_trial: bool = False


class ElementOutcome(StrEnum):
    """The fate of one element of an input's message. The values are the names in responses and metrics."""

    CHANGED = "changed"
    UNCHANGED = "unchanged"  # its data was already there
    LATE = "late"  # it replaces nothing, because the dataset has a newer reading
    FUTURE = "future"  # only histories get it, because its time is implausible
    UNMATCHED = "unmatched"
    SKIPPED = "skipped"  # it lacks a value
    REFUSED = "refused"


class GraphStoreOperation(Enum):
    """The operation that a Graph Store Protocol request performs on its graph."""

    REPLACE = "PUT"
    MERGE = "POST"
    DROP = "DELETE"


ANY_DIGEST = "*"  # matches a graph that exists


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
    def compares_digests(self) -> bool:
        """Whether the condition depends on the content, and not only on whether the graph exists."""
        return any(digest != ANY_DIGEST for digest in chain(self.required_digests or (), self.excluded_digests))

    def select_graphs(self, rights: Rights) -> GraphSet:
        """Return the graphs whose digest is compared, for a client with these rights."""
        return rights.readable_graphs if self.graph is None else frozenset({self.graph})


@dataclass(frozen=True, slots=True)
class GraphStoreWrite:
    """A write request of the Graph Store HTTP Protocol. A `graph` of None is the default graph.

    `triples` is N-Triples text, which every kind of store can read, or N-Quads if `is_whole_dataset` is set.
    `idempotency_key`, `sender_client_id`, `request_digest` and `is_bulk` are as in `Update`. An `is_internal` write
    stores events that a stream has accepted, so a broker that is stopping still applies it.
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


class QuadCounts(NamedTuple):
    """The numbers of quads that an update has added and removed, in the graphs that its sender may read."""

    added: int
    removed: int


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


@dataclass(frozen=True, slots=True)
class SubscriptionResumePoint:
    """The subscription that a reconnected client wants to resume, and the last notification that it received.

    A `last_sequence_number` of None means that the later notifications are no longer available, so the subscription
    starts over.
    """

    spuid: str
    last_sequence_number: int | None


@dataclass(frozen=True, slots=True)
class SubscribeRequest:
    """A request to notify `subscriber` of every change in the results of `query` (SPARQL 1.1 SE Protocol).

    A `resumable` subscription outlives its connection for a while. `resume_point` names an earlier subscription to
    continue. If authentication is on, that subscription must belong to the same `client_id`, which is an OAuth client
    ID. The event loop calls `on_start` with the spuid when it has queued the first notification, before that is sent.
    With `reports_lag`, the subscriber also gets `SubscriptionsBehind`. Any thread may call `is_abandoned`, which
    returns whether the client has asked to cancel the request.

    An `is_internal` request is the broker's own, as for an output. It should see each later write as a change. So no
    write overtakes it, and the core tries to evaluate its initial results even on a large dataset.
    """

    query: Query
    subscriber: SubscriberId
    alias: str | None = None
    resumable: bool = False
    resume_point: SubscriptionResumePoint | None = None
    client_id: str = ""
    on_start: Callable[[str], None] | None = field(default=None, compare=False, repr=False)
    reports_lag: bool = False
    is_abandoned: Callable[[], bool] | None = field(default=None, repr=False)
    is_internal: bool = False

    def __post_init__(self) -> None:
        if self.is_internal and "NOW" in self.query.sparql.upper():
            object.__setattr__(self, "query", replace(self.query, has_own_clock=True))

    @property
    def is_cancelled(self) -> bool:
        """Whether the request should fail instead of being evaluated. One that replaces a subscription must finish."""
        return self.is_abandoned is not None and self.resume_point is None and self.is_abandoned()


@dataclass(frozen=True, slots=True)
class SubscribesAbandoned:
    """A notice to the core that some of the subscribe requests which wait for their initial results are cancelled."""


@dataclass(frozen=True, slots=True)
class UnsubscribeRequest:
    """A request to end the subscription `spuid`. Only the subscriber that owns it may do so."""

    spuid: str
    subscriber: SubscriberId


@dataclass(frozen=True, slots=True)
class SubscriberLeft:
    """A notice to the core that a connection has closed. It is queued like any request, so no lock is needed.

    The connection's subscriptions end, except `resumable_subscription_ids`. These stay with the subscriber until a
    second notice ends them or the client resumes them.
    """

    subscriber: SubscriberId
    resumable_subscription_ids: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class JournalReplayRequest:
    """A request to apply the exact delta of another broker's journal record, whose number is `sequence_number`.

    A replay is accepted even if the queue is full. It is refused if it does not follow the last record, unless
    `allows_sequence_gap` says that the delta leads from any state to that record. `origin_client_id` is the origin of
    the update. With `is_rollback`, the delta takes back the change of that record. `time_ms` is the record's time, or 0
    if that is unknown. With `follows_lost_records`, the journal has lost records that this broker has applied.
    """

    delta: QuadDelta
    sequence_number: int
    allows_sequence_gap: bool = False
    origin_client_id: str = ""
    is_rollback: bool = False
    time_ms: int = 0
    follows_lost_records: bool = False


HISTORY_EDIT_PREFIX = "history-edit "  # starts the origin of a record that has no quads, but an edit of a history


@dataclass(frozen=True, slots=True)
class HistoryEditRequest:
    """A request to append a record with an edit of a history (`broker/history/edits.py`). Repeating it is harmless."""

    text: str


class OffloadedWork(Protocol):
    """A slow task, such as a query evaluation, that the core thread hands to a background thread."""

    @property
    def is_short(self) -> bool:
        """Whether the task has a short time limit, and so should not wait for long tasks."""

    def run(self) -> None:
        """Do the work. This method never raises."""

    def abandon(self) -> None:
        """Cancel the work, because its result is no longer needed."""


@dataclass(frozen=True, slots=True)
class OffloadedTaskDone:
    """A notice to the core that a background task, or a pending write to a remote store, has finished."""

    task: OffloadedWork | Future[bool]


@dataclass(frozen=True, slots=True)
class ClockTick:
    """A request to re-evaluate the subscriptions whose results depend on the current time."""

    clock_moved_back: bool = False


CoreRequest: TypeAlias = (
    Update
    | GraphStoreWrite
    | SubscribeRequest
    | SubscribesAbandoned
    | UnsubscribeRequest
    | SubscriberLeft
    | JournalReplayRequest
    | HistoryEditRequest
    | OffloadedTaskDone
    | ClockTick
)


@dataclass(frozen=True, slots=True)
class Bindings:
    """The results of a query: ordered rows over the variables `vars`.

    ASK gives one row over `boolean`. CONSTRUCT and DESCRIBE give distinct rows over `subject, predicate, object`.
    """

    vars: tuple[str, ...]
    rows: tuple[Row, ...]

    def bag(self) -> Counter[Row]:
        """Return the rows with their multiplicities."""
        counts = new_row_counter()
        for start in range(0, len(self.rows), _ROWS_COUNTED_AT_ONCE):  # one call for all rows would hold the GIL
            counts.update(self.rows[start : start + _ROWS_COUNTED_AT_ONCE])
        return counts


@dataclass(slots=True)  # not frozen, like `Notification`
class BindingsDelta:
    """A change in the results of one query: the added and the removed rows, as two disjoint bags."""

    vars: tuple[str, ...]
    added: Counter[Row]
    removed: Counter[Row]
    # The codec's cache. One delta goes to many subscribers, and is encoded once.
    encoded: list[bytes] = field(default_factory=list, repr=False, compare=False)

    @classmethod
    def between(cls, vars: tuple[str, ...], before: Counter[Row], after: Counter[Row]) -> BindingsDelta:  # noqa: A002 - head.vars is the format's own name
        """Return the delta that turns the bag `before` into the bag `after`."""
        added, removed = new_row_counter(), new_row_counter()
        # Most rows are usually equal, and `filterfalse` skips those much faster than `Counter.__sub__` does.
        for surplus, more, fewer in ((added, after, before), (removed, before, after)):
            for row, count in filterfalse(fewer.items().__contains__, more.items()):
                if count > fewer[row]:
                    surplus[row] = count - fewer[row]
        return cls(vars, added, removed)

    @classmethod
    def first(cls, answer: Bindings) -> BindingsDelta:
        """Return the delta that adds all rows of the initial results `answer`, in their order."""
        return cls(answer.vars, answer.bag(), Counter())

    def apply(self, before: Counter[Row]) -> Counter[Row]:
        """Return the bag that results from applying this delta to `before`."""
        after = before.copy()
        self.apply_in_place(after)
        return after

    def signed_counts(self) -> dict[Row, int]:
        """Return the change in each row's multiplicity, which is negative for removed rows."""
        return {row: -count for row, count in self.removed.items()} | self.added

    def apply_in_place(self, rows: Counter[Row]) -> None:
        """Add the added rows to the bag `rows`, and delete the removed ones from it."""
        rows.update(self.added)
        for row, count in self.removed.items():
            rows[row] -= count
            if rows[row] <= 0:
                del rows[row]

    def __bool__(self) -> bool:
        return bool(self.added or self.removed)


@dataclass(slots=True, unsafe_hash=True)
class QuadDelta:
    """The exact quads that an update adds to the dataset and removes from it. No quad is in both sets.

    Attributes:
        created_graphs: Graphs that are created without a quad.
        dropped_graphs: Graphs that cease to exist.
        emptied_graphs: Graphs that lose all their quads, if known. Clearing a graph is faster than deleting
            its quads.
        implicitly_created_graphs: Graphs that are created by their first quad, if known.
        is_append_only: Whether the client may not overwrite data, so that its quads replace no point of a history.
        displaced: For the histories, the readings of an input that the dataset does not get. Each is an alternative to
            this delta (`broker/update/elements.py`).
        element_outcomes: The outcome of each of the update's `elements`, if it has those.
    """

    inserted: Final[AbstractSet[Quad]]
    deleted: Final[AbstractSet[Quad]]
    created_graphs: Final[frozenset[NamedNode]] = frozenset()
    dropped_graphs: Final[frozenset[NamedNode]] = frozenset()
    emptied_graphs: Final[frozenset[GraphName]] = field(default=frozenset(), compare=False)
    implicitly_created_graphs: Final[frozenset[NamedNode]] = field(default=frozenset(), compare=False)
    is_append_only: Final[bool] = field(default=False, compare=False)
    displaced: Final[Sequence[QuadDelta]] = field(default=(), compare=False)
    element_outcomes: Final[Sequence[ElementOutcome] | None] = field(default=None, compare=False)
    _quads_by_predicate: dict[NamedNode, list[Quad]] | None = field(default=None, init=False, repr=False, compare=False)

    def __bool__(self) -> bool:
        return bool(self.inserted or self.deleted or self.created_graphs or self.dropped_graphs)

    @property
    def is_large(self) -> bool:
        """Whether the quads are so many that they should only be iterated. Their sets may be compressed."""
        return len(self.inserted) + len(self.deleted) > _MAX_SMALL_DELTA_QUADS

    def quads_with_predicate(self, predicate: NamedNode) -> Iterable[Quad]:
        """Return the inserted and deleted quads that have a predicate.

        A small delta is grouped once for all callers.
        """
        if self._quads_by_predicate is None:
            if self.is_large:
                return (quad for quad in chain(self.inserted, self.deleted) if quad.predicate == predicate)
            groups: dict[NamedNode, list[Quad]] = {}
            for quad in chain(self.inserted, self.deleted):
                groups.setdefault(quad.predicate, []).append(quad)
            self._quads_by_predicate = groups
        return self._quads_by_predicate.get(predicate, ())

    def with_elements(self, outcomes: Sequence[ElementOutcome], displaced: Sequence[QuadDelta] = ()) -> QuadDelta:
        """Return the same change with `element_outcomes` and `displaced`, several times faster than `replace`."""
        graphs = (self.created_graphs, self.dropped_graphs, self.emptied_graphs, self.implicitly_created_graphs)
        return QuadDelta(self.inserted, self.deleted, *graphs, self.is_append_only, displaced, outcomes)

    def inverse(self) -> QuadDelta:
        """Return the delta that undoes this one."""
        return QuadDelta(
            self.deleted,
            self.inserted,
            self.dropped_graphs,
            self.created_graphs | self.implicitly_created_graphs,
        )

    def count_quads(self, readable_graphs: GraphSet) -> QuadCounts:
        """Count the inserted and the deleted quads in `readable_graphs`. None means all graphs."""
        if readable_graphs is None:
            return QuadCounts(len(self.inserted), len(self.deleted))
        return QuadCounts._make(
            sum(graph_name_for_rights(quad.graph_name) in readable_graphs for quad in quads)
            for quads in (self.inserted, self.deleted)
        )

    def restricted_to_graphs(self, readable_graphs: GraphSet) -> QuadDelta:
        """Return only the changes to the graphs in `readable_graphs`. None means all graphs."""
        if readable_graphs is None:
            return self
        return QuadDelta(
            frozenset(quad for quad in self.inserted if graph_name_for_rights(quad.graph_name) in readable_graphs),
            frozenset(quad for quad in self.deleted if graph_name_for_rights(quad.graph_name) in readable_graphs),
            frozenset(graph for graph in self.created_graphs if graph.value in readable_graphs),
            frozenset(graph for graph in self.dropped_graphs if graph.value in readable_graphs),
        )


class QuadPattern(NamedTuple):
    """A pattern of quads. None matches any term, or any graph including the default graph."""

    subject: Term | None
    predicate: Term | None
    object: Term | None
    graph: GraphName | None


@dataclass(frozen=True, slots=True)
class PossibleDatasetChanges:
    """Patterns that cover all quads an update may change, for stores that do not report the exact changes.

    They are never sent to clients.

    Every added or removed quad matches one of `quad_patterns`. `created_or_dropped_graphs` may be created or dropped
    without a quad.
    """

    quad_patterns: frozenset[QuadPattern]
    created_or_dropped_graphs: frozenset[NamedNode] = frozenset()

    def __or__(self, other: PossibleDatasetChanges) -> PossibleDatasetChanges:
        return PossibleDatasetChanges(
            self.quad_patterns | other.quad_patterns,
            self.created_or_dropped_graphs | other.created_or_dropped_graphs,
        )

    def __bool__(self) -> bool:
        return bool(self.quad_patterns or self.created_or_dropped_graphs)


@dataclass(slots=True)
class Subscription:
    """One subscriber's registration of a query.

    `last_sequence_number` numbers its last notification; the initial results are 0.
    """

    spuid: str
    query: Query
    subscriber: SubscriberId
    alias: str | None = None
    last_sequence_number: int = 0
    client_id: str = ""


@dataclass(slots=True)  # not frozen, which would make it four times as slow to create
class Notification:
    """A message with the added and removed rows of one subscription's results.

    Sequence number 0 has the initial results, and confirms the subscription.
    """

    spuid: str
    alias: str | None
    sequence: int
    delta: BindingsDelta


@dataclass(frozen=True, slots=True)
class SubscriptionResumed:
    """A notice that a subscription has a new connection. The changes after `sequence` become its next notification."""

    spuid: str
    alias: str | None
    sequence: int


@dataclass(frozen=True, slots=True)
class SubscriptionsBehind:
    """A notice of all subscriptions of a subscriber whose results wait for a background evaluation."""

    spuids: frozenset[str]


@dataclass(frozen=True, slots=True)
class Unsubscribed:
    """The confirmation that a subscription has ended at the client's request."""

    spuid: str


@dataclass(frozen=True, slots=True)
class Failure:
    """An error message for a client, in the SEPA protocol's flat JSON form, over both WebSocket and HTTP."""

    code: str
    status: int
    description: str
    alias: str | None = None
    spuid: str | None = None
    results: Sequence[Mapping[str, Term]] = ()  # as in `ValidationFailed`

    @classmethod
    def for_subscription(cls, subscription: Subscription, error: BrokerError) -> Failure:
        """Build the message that ends `subscription` because of `error`."""
        return cls(
            SubscriptionEvaluationFailed.code,
            error.status,
            error.description,
            subscription.alias,
            subscription.spuid,
        )


SubscriberMessage: TypeAlias = Notification | Unsubscribed | Failure
# The messages that the core produces. The send queue turns a SubscriptionResumed into a Notification.
CoreOutputMessage: TypeAlias = SubscriberMessage | SubscriptionResumed | SubscriptionsBehind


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
    A follower gets no `delta` for an input's update, and `late_readings` in its place.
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


@dataclass(frozen=True, slots=True)
class FollowUp:
    """The output that is delivered after a request's own: messages, replies to earlier subscribes, and new tasks.

    It comes from background evaluation, and from the updates of triggers and retention.
    """

    subscriber_messages: tuple[tuple[SubscriberId, CoreOutputMessage], ...] = ()
    subscribe_replies: tuple[tuple[SubscribeRequest, Notification | BrokerError], ...] = ()
    tasks_to_start: tuple[OffloadedWork, ...] = ()


@dataclass(slots=True)
class CoreRequestOutcome:
    """The result of one request to the core: the sender's reply, and the messages for subscribers in delivery order.

    The reply to a subscribe request is its first message. If there is none, the reply comes later, in the
    `follow_up` of another outcome. If `remote_write_future` is set, the real outcome is that of the
    `OffloadedTaskDone` request for that future.
    """

    update_result: Final[UpdateResult | None] = None
    subscriber_messages: Final[tuple[tuple[SubscriberId, CoreOutputMessage], ...]] = ()
    follow_up: Final[FollowUp | None] = None
    remote_write_future: Final[Future[bool] | None] = None


VariableValues: TypeAlias = "Mapping[Variable, Term]"
# Finds the quads with the given subject, predicate, object and graph. None matches anything.
QuadMatcher: TypeAlias = (
    "Callable[[NamedNode | BlankNode | None, NamedNode | None, Term | None, GraphName | None], Iterable[Quad]]"
)


class SnapshotPurpose(Enum):
    """The work for which a snapshot of the dataset is taken."""

    FIRST_RESULTS = "first results"
    TRIAL = "trial"  # the same, but a query that is not short raises EvaluationTooSlow
    REEVALUATION = "reevaluation"  # can repeat without end, and so runs at a low priority


class DatasetView(Protocol):
    """The read-only view of the store against which the queries of subscriptions are evaluated.

    `now_ns` is the value of NOW() in nanoseconds since 1970. If it is 0, the system clock is used.
    """

    now_ns: int

    @property
    def match_quads(self) -> QuadMatcher:
        """A function that finds quads by subject, predicate, object and graph. It is valid until the next write.

        Only stores that report the exact quads of each write have one.
        """

    def try_check_query(self, query: Query) -> bool:
        """Return True if the store accepts a query, or False if only an evaluation can tell. Raises RequestError."""

    def evaluate(self, query: Query, given: Sequence[VariableValues] | None = None) -> Bindings:
        """Evaluate `query` and return all its results, or only the rows that agree with one of the mappings in `given`.

        All mappings in `given` bind the same variables. The store plans its joins from those variables.

        Raises:
            RequestError: The query cannot be evaluated.
            EngineError: The store failed.
        """
