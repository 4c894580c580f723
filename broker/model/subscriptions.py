"""Subscriptions, the requests that start and end them, and the messages to subscribers."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeAlias

from triplewire.broker.errors import BrokerError, SubscriptionEvaluationFailed

from .queries import BindingsDelta, Query
from .terms import Term

SubscriberId: TypeAlias = int | str  # the number of a connection, or the name of a trigger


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
    returns whether the client has asked to cancel the request. The initial results carry the `warning`.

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
    warning: str = ""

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
    failure: Failure | None = None  # what the subscriber receives in place of the confirmation


@dataclass(frozen=True, slots=True)
class SubscriberLeft:
    """A notice to the core that a connection has closed. It is queued like any request, so no lock is needed.

    The connection's subscriptions end, except `resumable_subscription_ids`. These stay with the subscriber until a
    second notice ends them or the client resumes them.
    """

    subscriber: SubscriberId
    resumable_subscription_ids: frozenset[str] = frozenset()


@dataclass(slots=True)  # not frozen, which would make it four times as slow to create
class Notification:
    """A message with the added and removed rows of one subscription's results.

    Sequence number 0 has the initial results, and confirms the subscription. Only it can have a `warning`, with one
    line for each mistake in the query.
    """

    spuid: str
    alias: str | None
    sequence: int
    delta: BindingsDelta
    warning: str = ""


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
