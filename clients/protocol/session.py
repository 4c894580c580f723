"""The client's state machine for the SPARQL 1.1 Secure Event Protocol, without I/O.

A session outlives its connections. The runner calls `handle_connected`, `handle_message` and
`handle_disconnected`. The last two return events for the user's callbacks. `pop_outgoing` returns the
messages to send on the current connection.

The invariant: for each subscription, the initial results plus all reported changes equal the broker's results
as of the last message received. After reconnecting, the session sends the last sequence number that it
received, and the broker responds with all missed changes as one notification. A broker that cannot resume
sends new initial results, and the session reports their difference from the current results.

The session chooses a unique *wire alias* for each subscription, so that it can match responses to requests
even if the user gives the same alias twice, or none. Users see only their own aliases.

The session sends a new token before the old one expires (see `SessionTokenState`). If the broker has
*suspended* a subscription for lack of a valid token, the subscription continues with the next token, and its
missed changes arrive as one notification. If the broker has dropped the subscription, or does not support
renewals, the session *replaces* it: it subscribes again, unsubscribes the old ID, and reports the difference.

At most `MAX_SUBSCRIBES_IN_FLIGHT` subscribe requests are unanswered at a time. Initial results can be large,
and a broker disconnects a client that subscribes faster than it reads.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import count

from triplewire.broker.errors import BrokerMisbehaved, ConnectionLost, ProtocolError
from triplewire.broker.model import Failure, Notification, Query, Resume, Unsubscribed
from triplewire.broker.wire.subscribe import (
    Renewed,
    SubscribeMessage,
    UnsubscribeMessage,
    decode_broker,
    encode_client,
    refusal,
)
from triplewire.clients.callbacks import Callbacks, Changed, Ended, Event, Failed, FirstResults
from triplewire.clients.live_query import LiveQuery, State

from .authorization import RENEW, Authorization, Bearer, Token, TokenSource, source_of

MAX_SUBSCRIBES_IN_FLIGHT = 64
# The alias of unsubscribe requests for replaced subscriptions. Their responses are ignored.
LEFT = "left#"

_BUSY_STATUSES = {429, 503, 504}
# On a WebSocket, SEPA sends too_many_requests with status 500, so the error code counts as well.
_BUSY_CODES = {"too_many_requests", "overloaded", "shutting_down", "timeout"}


class Session:
    """The protocol state of all subscriptions of one subscriber. It is not thread-safe."""

    def __init__(
        self,
        *,
        reconnect: bool = True,
        authorization: Authorization | None = None,
        window: int = MAX_SUBSCRIBES_IN_FLIGHT,
    ) -> None:
        self.reconnect = reconnect
        self.connected = False
        self._can_resume = True  # false after an invalid message, which may have been a notification
        self._bearer = Bearer(source_of(authorization))
        self._max_in_flight = window
        self._subscriptions: dict[str, LiveQuery] = {}  # by wire alias, in the order of creation
        self._by_spuid: dict[str, LiveQuery] = {}
        self._queued_subscribes: dict[
            str, LiveQuery
        ] = {}  # waiting for a token, or for other requests to be answered
        self._asked: dict[str, str | None] = {}  # the token sent, by wire alias
        self._queued_unsubscribes: dict[str, LiveQuery] = {}  # waiting for a token
        self._left: list[str] = []  # to be unsubscribed when there is a token
        self._suspended: dict[str, LiveQuery] = {}  # the broker sends nothing for these until it gets a token
        self._retried: set[str] = set()  # wire aliases of requests whose token was refused
        self._last_token_refusal: Failure | None = None
        self._postponed_subscribes: dict[str, LiveQuery] = {}
        self._outgoing: list[str] = []
        self._alias_numbers = count(1)

    def subscribe(self, query: Query, alias: str | None, callbacks: Callbacks) -> LiveQuery:
        """Create a subscription, and request it now or as soon as there is a connection."""
        subscription = LiveQuery(query, alias, callbacks)
        subscription.label = self._choose_wire_alias(alias)
        self._subscriptions[subscription.label] = subscription
        self._queue_subscribe(subscription)
        return subscription

    def unsubscribe(self, subscription: LiveQuery) -> list[Event]:
        """Start to end a subscription, and report no more of its changes. Return the events that need no response.

        A subscription that has ended, or that belongs to another session, is ignored.
        """
        if (
            self._subscriptions.get(subscription.label) is not subscription
            or subscription.state is State.LEAVING
        ):
            return []
        if (
            not self.connected
            or subscription.label in self._postponed_subscribes
            or subscription.label in self._queued_subscribes
        ):
            return [self._end(subscription)]
        if subscription.state is State.LIVE:
            self._send_unsubscribe(subscription)
        self._release_request_slot(subscription)
        # If the initial results have not arrived yet, the unsubscribe request waits for the ID that they carry.
        subscription.state = State.LEAVING
        return []

    def forget(self, subscription: LiveQuery) -> None:
        """Remove a subscription whose request could not be sent. There is no event, because the caller has the error."""
        if self._subscriptions.get(subscription.label) is subscription:
            self._remove_subscription(subscription)

    def opened(self) -> None:
        """Request every subscription on a new connection."""
        self.connected = self._can_resume = True
        for collection in (
            self._queued_subscribes,
            self._asked,
            self._postponed_subscribes,
            self._queued_unsubscribes,
            self._suspended,
        ):
            collection.clear()
        self._retried.clear()
        self._left.clear()
        for subscription in self._subscriptions.values():
            self._queue_subscribe(subscription)

    def lost(self, error: ConnectionLost) -> list[Event]:
        """Prepare the subscriptions to resume after a lost connection, or fail them if reconnecting is disabled."""
        self.connected = False
        self._bearer.lost()
        self._by_spuid.clear()
        self._outgoing.clear()
        events: list[Event] = []
        for subscription in tuple(self._subscriptions.values()):
            if subscription.state is State.LEAVING:
                events.append(self._end(subscription))
            elif self.reconnect:
                if subscription.state is State.LIVE and subscription.spuid is not None:
                    subscription.heard = Resume(subscription.spuid, subscription.sequence)
                if not self._can_resume:
                    subscription.heard = None
                subscription.state = State.WAITING
            else:
                events.append(self._fail_subscription(subscription, error))
        return events

    def abandon(self, error: Exception) -> list[Failed]:
        """Fail every subscription, because the runner will not connect again."""
        self.connected = False
        self._outgoing.clear()
        return [
            self._fail_subscription(subscription, error)
            for subscription in tuple(self._subscriptions.values())
        ]

    @property
    def followed(self) -> list[LiveQuery]:
        """The subscriptions, in the order of their creation."""
        return list(self._subscriptions.values())

    @property
    def postponed(self) -> bool:
        """Whether the broker was too busy to restore a subscription, so that `retry_postponed` is due after a delay."""
        return bool(self._postponed_subscribes)

    def ask_again(self) -> None:
        """Request again the subscriptions that the broker was too busy for."""
        postponed, self._postponed_subscribes = self._postponed_subscribes, {}
        for subscription in postponed.values():
            self._queue_subscribe(subscription)

    @property
    def tokens(self) -> TokenSource:
        """The source of the session's tokens."""
        return self._bearer.source

    @property
    def refused_token(self) -> str | None:
        """The token that the broker refused, if any."""
        return self._bearer.refused

    @property
    def token_wanted(self) -> bool:
        """Whether the runner must fetch a token, and then call `handle_token` or `handle_token_denied`."""
        return self.connected and self._bearer.wanted

    @property
    def renew_at(self) -> float | None:
        """The monotonic time at which to call `request_new_token`, or None if no token needs renewing."""
        return self._bearer.renew_at if self._by_spuid else None

    @property
    def renewing(self) -> bool:
        """Whether a renewal is unanswered. If it stays so, the runner calls `handle_unsupported_renewal`."""
        return self._bearer.pending

    def want_token(self) -> None:
        """Mark the current token as due for renewal."""
        self._bearer.wanted = True

    def authorized(self, token: Token) -> list[Event]:
        """Send the requests that waited for a token, and a renewal if the broker does not have this token yet."""
        if not self._bearer.brings(token):
            assert (
                self._last_token_refusal is not None
            )  # a token is only marked as refused after such a failure
            affected = [
                *self._suspended.values(),
                *self._queued_subscribes.values(),
                *self._queued_unsubscribes.values(),
            ]
            return self._fail_without_token(affected, refusal(self._last_token_refusal))
        if self.connected:
            self._send_renewal()
            self._unsubscribe_replaced()
            goodbyes, self._queued_unsubscribes = self._queued_unsubscribes, {}
            for subscription in goodbyes.values():
                self._send_unsubscribe(subscription)
            self._send_queued_subscribes()
        self._bearer.brings(None)
        return []

    def denied(self, error: Exception) -> list[Event]:
        """Fail every subscription, because no token can be obtained."""
        return self._fail_without_token(list(self._subscriptions.values()), error)

    def renew_unanswered(self) -> None:
        """Replace all subscriptions, because the broker does not seem to support renewals."""
        self._bearer.pending = self._bearer.understood = False
        self._replace_subscriptions(list(self._by_spuid.values()))

    def outgoing(self) -> list[str]:
        """Remove and return the messages to send, in order."""
        outgoing, self._outgoing = self._outgoing, []
        return outgoing

    def received(self, text: str | bytes) -> list[Event]:
        """Process a message from the broker, and return the resulting events.

        Raises:
            BrokerMisbehaved: The message is invalid. The results may now be wrong, so the runner must reconnect.
        """
        try:
            message = decode_broker(text)
        except ProtocolError as error:
            self._can_resume = False
            raise BrokerMisbehaved(str(error)) from error
        match message:
            case Notification():
                return self._handle_notification(message)
            case Unsubscribed(spuid):
                subscription = self._by_spuid.get(spuid)
                return [self._end(subscription)] if subscription is not None else []
            case Renewed():
                self._bearer.renewed()
                self._suspended.clear()
                return []
            case Failure():
                return self._failed(message)

    def _handle_notification(self, message: Notification) -> list[Event]:
        subscription = self._by_spuid.get(message.spuid)
        if subscription is None:
            subscription = self._match_subscribe_response(message)
        if subscription is None:
            return []
        if subscription.state is State.LEAVING:
            if subscription.spuid is None:
                subscription.spuid = message.spuid
                self._send_unsubscribe(subscription)
            return []
        subscription.state = State.LIVE
        subscription.heard = None
        subscription.spuid = message.spuid
        self._retried.discard(subscription.label)
        self._suspended.pop(subscription.label, None)
        self._release_request_slot(subscription)
        return self._apply_notification(subscription, message)

    def _match_subscribe_response(self, message: Notification) -> LiveQuery | None:
        """Return the subscription whose request a notification answers, or None for a late one of an ended subscription."""
        subscription = self._subscriptions.get(message.alias or "")
        if subscription is None or subscription.state is State.LIVE:
            return None
        if message.sequence != 0 and Resume(message.spuid, message.sequence - 1) != subscription.heard:
            return None
        self._by_spuid[message.spuid] = subscription
        return subscription

    def _apply_notification(self, subscription: LiveQuery, message: Notification) -> list[Event]:
        subscription.sequence = message.sequence
        if not subscription.answered:
            subscription.answered = True
            change = subscription.kept.apply(message.delta)
            return [FirstResults(subscription, replace(message, alias=subscription.alias, delta=change))]
        # Sequence 0 means new initial results: the broker could not resume the subscription.
        change = (
            subscription.kept.apply(message.delta)
            if message.sequence
            else subscription.kept.replace(message.delta)
        )
        return (
            [Changed(subscription, replace(message, alias=subscription.alias, delta=change))]
            if change
            else []
        )

    def _failed(self, failure: Failure) -> list[Event]:
        has_no_id = failure.alias is None and failure.spuid is None
        if failure.alias == RENEW or (self._bearer.owed and has_no_id):
            return self._handle_renewal_failure(failure)
        subscription = self._find_failed_subscription(failure)
        if subscription is None:
            # The broker could not parse one of the client's messages. No subscription is affected, and the
            # connection is still usable.
            return []
        if failure.status == 401 and self._retry_with_new_token(subscription, failure):
            return []
        if subscription.state is State.LEAVING:
            return [self._end(subscription)]
        if subscription.state is State.WAITING and subscription.answered and _is_busy_error(failure):
            self._postponed_subscribes[subscription.label] = subscription
            self._release_request_slot(subscription)
            return []
        return [self._fail_subscription(subscription, refusal(failure))]

    def _retry_with_new_token(self, subscription: LiveQuery, failure: Failure) -> bool:
        """Handle a 401 by waiting for another token. Return False if another token cannot help."""
        self._last_token_refusal = failure
        if subscription.state is State.LIVE:
            return self._bearer.speaks_by_name and self._suspend(subscription)
        if subscription.state is State.LEAVING and failure.spuid is not None:
            return True  # the response to the unsubscribe request is still to come
        if subscription.state is State.LEAVING and subscription.spuid is None:
            return False  # the broker never had this subscription
        sent_token = self._asked.get(subscription.label, self._bearer.told_text)
        if subscription.label in self._retried or not self._bearer.refuse(sent_token):
            return False
        self._retried.add(subscription.label)
        (self._queued_subscribes if subscription.state is State.WAITING else self._queued_unsubscribes)[
            subscription.label
        ] = subscription
        self._release_request_slot(subscription)
        return True

    def _suspend(self, subscription: LiveQuery) -> bool:
        if (
            subscription.label in self._suspended
        ):  # a second 401 means that the broker has dropped the subscription
            self._replace_subscriptions([subscription])
        else:
            self._suspended[subscription.label] = subscription
            self._bearer.wanted = True
        return True

    def _handle_renewal_failure(self, failure: Failure) -> list[Event]:
        if not self._bearer.pending:
            self._bearer.owed = False
            return []  # a late response: the subscriptions have already been replaced
        if failure.status != 401:
            self.renew_unanswered()
            self._bearer.owed = False
            return []
        return [] if self._bearer.renewal_refused() else self.denied(refusal(failure))

    def _send_renewal(self) -> None:
        if not self._by_spuid:
            return
        text = self._bearer.renew(muted=bool(self._suspended))
        if text is not None and self._bearer.understood:
            self._outgoing.append(text)
        elif text is not None:
            self.renew_unanswered()

    def _replace_subscriptions(self, subscriptions: list[LiveQuery]) -> None:
        """Subscribe again, and unsubscribe the old IDs. Notifications for the old IDs are ignored from now on."""
        for subscription in subscriptions:
            self._suspended.pop(subscription.label, None)
            if subscription.state is not State.LIVE or subscription.spuid is None:
                continue
            self._by_spuid.pop(subscription.spuid, None)
            self._left.append(subscription.spuid)
            subscription.state, subscription.heard = State.WAITING, None
            self._queue_subscribe(subscription)
        self._unsubscribe_replaced()

    def _unsubscribe_replaced(self) -> None:
        while self._left:
            token = self._bearer.speaks()
            if token is None:
                return
            self._outgoing.append(encode_client(UnsubscribeMessage(self._left.pop(), LEFT, token.text)))

    def _find_failed_subscription(self, failure: Failure) -> LiveQuery | None:
        if failure.spuid is not None and failure.spuid in self._by_spuid:
            return self._by_spuid[failure.spuid]
        if failure.alias is not None:
            subscription = self._subscriptions.get(failure.alias)
            return (
                None
                if subscription is not None and _concerns_replaced_subscription(subscription, failure)
                else subscription
            )
        # SEPA's engine omits the alias of a query that it cannot parse. If only one subscription is waiting, the
        # failure is for that one.
        waiting = [
            subscription
            for subscription in self._subscriptions.values()
            if subscription.state is State.WAITING
        ]
        return waiting[0] if len(waiting) == 1 else None

    def _choose_wire_alias(self, alias: str | None) -> str:
        wire_alias = alias or f"q{next(self._alias_numbers)}"
        while wire_alias in self._subscriptions or wire_alias in {LEFT, RENEW}:
            wire_alias = f"{alias or 'q'}#{next(self._alias_numbers)}"
        return wire_alias

    def _queue_subscribe(self, subscription: LiveQuery) -> None:
        subscription.spuid = None
        if self.connected:
            self._queued_subscribes[subscription.label] = subscription
            self._send_queued_subscribes()

    def _send_queued_subscribes(self) -> None:
        while self._queued_subscribes and len(self._asked) < self._max_in_flight:
            token = self._bearer.speaks()
            if token is None:
                return
            wire_alias = next(iter(self._queued_subscribes))
            subscription = self._queued_subscribes.pop(wire_alias)
            self._asked[wire_alias] = token.text
            message = SubscribeMessage(
                subscription.query, wire_alias, token.text, self.reconnect, subscription.heard
            )
            self._outgoing.append(encode_client(message))

    def _release_request_slot(self, subscription: LiveQuery) -> None:
        """Stop counting a subscription's request as in flight, and send the next queued request."""
        self._asked.pop(subscription.label, None)
        self._send_queued_subscribes()

    def _send_unsubscribe(self, subscription: LiveQuery) -> None:
        assert subscription.spuid is not None
        token = self._bearer.speaks()
        if token is None:
            self._queued_unsubscribes[subscription.label] = subscription
        else:
            self._outgoing.append(
                encode_client(UnsubscribeMessage(subscription.spuid, subscription.label, token.text))
            )

    def _fail_without_token(self, subscriptions: list[LiveQuery], error: Exception) -> list[Event]:
        events: list[Event] = [
            self._end(subscription)
            if subscription.state is State.LEAVING
            else self._fail_subscription(subscription, error)
            for subscription in dict.fromkeys(subscriptions)
        ]
        self._bearer.denied()
        return events

    def _end(self, subscription: LiveQuery) -> Ended:
        self._remove_subscription(subscription)
        return Ended(subscription, subscription.spuid)

    def _fail_subscription(self, subscription: LiveQuery, error: Exception) -> Failed:
        self._remove_subscription(subscription)
        return Failed(subscription, error)

    def _remove_subscription(self, subscription: LiveQuery) -> None:
        subscription.state = State.ENDED
        self._subscriptions.pop(subscription.label, None)
        if subscription.spuid is not None:
            self._by_spuid.pop(subscription.spuid, None)
        for collection in (
            self._queued_subscribes,
            self._postponed_subscribes,
            self._queued_unsubscribes,
            self._suspended,
        ):
            collection.pop(subscription.label, None)
        self._retried.discard(subscription.label)
        if self.connected:
            self._release_request_slot(subscription)


def _concerns_replaced_subscription(subscription: LiveQuery, failure: Failure) -> bool:
    """Return whether a failure refers to the old ID of a subscription that has been replaced."""
    resumed_spuid = subscription.heard.spuid if subscription.heard is not None else None
    return (
        subscription.answered
        and subscription.state is State.WAITING
        and failure.spuid not in {None, resumed_spuid}
    )


def _is_busy_error(failure: Failure) -> bool:
    return failure.status in _BUSY_STATUSES or failure.code in _BUSY_CODES
