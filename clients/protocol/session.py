"""The client's state machine for the SPARQL 1.1 Secure Event Protocol, without I/O.

A session outlives its connections. The runner calls `handle_connected`, `handle_broker_message` and
`handle_disconnected`. The last two return events for the user's callbacks. `pop_outgoing_messages` returns the
messages to send on the current connection.

The invariant: for each subscription, the initial results plus all reported changes equal the broker's results
as of the last published step (`steps.py`). After reconnecting, the session sends the last sequence number that it
published, and the broker responds with all missed changes as one notification. A broker that cannot resume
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

from itertools import count

from triplewire.broker.errors import (
    BrokerMisbehaved,
    BrokerRefused,
    ConnectionLost,
    Forbidden,
    ProtocolError,
    SubscriptionEvaluationFailed,
)
from triplewire.broker.model import Failure, Notification, Query, SubscriptionResumePoint, Unsubscribed
from triplewire.broker.wire.subscribe import (
    CancelMessage,
    StepMessage,
    SubscribeMessage,
    SyncMessage,
    TokenRenewedMessage,
    UnsubscribeMessage,
    decode_broker_message,
    encode_client_message,
    failure_to_exception,
)
from triplewire.clients.callbacks import (
    Callbacks,
    SubscriptionEnded,
    SubscriptionEvent,
    SubscriptionFailed,
)
from triplewire.clients.current_results import CurrentResults
from triplewire.clients.live_query import LiveQuery, SubscriptionState, SubscriptionStatus

from .authorization import (
    RENEWAL_REQUEST_ALIAS,
    Authorization,
    BearerToken,
    SessionTokenState,
    TokenSource,
    as_token_source,
)
from .broker_warnings import WarningLog
from .retry_policy import SubscribeRetryPolicy
from .steps import StepPublisher

MAX_SUBSCRIBES_IN_FLIGHT = 64
# The alias of unsubscribe requests for replaced subscriptions. Their responses are ignored.
STALE_UNSUBSCRIBE_REQUEST_ALIAS = "left#"


class SubscriberSession:
    """The client's state machine for all subscriptions on one WebSocket. It does no I/O and is not thread-safe."""

    def __init__(
        self,
        *,
        should_reconnect: bool = True,
        authorization: Authorization | None = None,
        max_in_flight: int = MAX_SUBSCRIBES_IN_FLIGHT,
        is_patient: bool = False,
    ) -> None:
        self.should_reconnect = should_reconnect
        self.is_connected = False
        # False after an invalid message, which may have been a notification.
        self._can_resume_subscriptions = True
        self._token_state = SessionTokenState(as_token_source(authorization))
        self._max_in_flight = max_in_flight
        self._subscriptions_by_alias: dict[str, LiveQuery] = {}  # by wire alias, in the order of creation
        self._subscriptions_by_id: dict[str, LiveQuery] = {}
        # Waiting for a token, or for other requests to be answered.
        self._queued_subscribes: dict[str, LiveQuery] = {}
        self._subscribes_in_flight: dict[str, str | None] = {}  # the token sent, by wire alias
        self._queued_unsubscribes: dict[str, LiveQuery] = {}  # waiting for a token
        self._old_ids_to_unsubscribe: list[str] = []  # to be unsubscribed when there is a token
        # The broker sends nothing for these until it gets a token.
        self._subscriptions_awaiting_token: dict[str, LiveQuery] = {}
        # Wire aliases of requests whose token was refused.
        self._aliases_retried_with_new_token: set[str] = set()
        self._last_token_refusal: Failure | None = None
        self._subscribes_to_retry: dict[str, LiveQuery] = {}
        self._outgoing_messages: list[str] = []
        self._sent_sync_id = 0  # on this connection
        self._alias_suffix_counter = count(1)
        self._retry_policy = SubscribeRetryPolicy(should_restore=should_reconnect, is_patient=is_patient)
        self.warning_log = WarningLog()
        self.publisher = StepPublisher(self._subscriptions_by_alias.values())

    def subscribe(self, query: Query, alias: str | None, callbacks: Callbacks) -> LiveQuery:
        """Create a subscription, and request it now or as soon as there is a connection."""
        subscription = LiveQuery(query, alias, callbacks)
        subscription.wire_alias = self._choose_unique_subscription_alias(alias)
        self._subscriptions_by_alias[subscription.wire_alias] = subscription
        self._queue_subscribe(subscription)
        return subscription

    def unsubscribe(self, subscription: LiveQuery) -> list[SubscriptionEvent]:
        """Start to end a subscription, and report no more of its changes.

        Return its `SubscriptionEnded` event if it ends at once, or an empty list if the broker must confirm first.

        A subscription that has ended, or that belongs to another session, is ignored.
        """
        if (
            self._subscriptions_by_alias.get(subscription.wire_alias) is not subscription
            or subscription.state is SubscriptionState.UNSUBSCRIBING
        ):
            return []
        if (
            not self.is_connected
            or subscription.wire_alias in self._subscribes_to_retry
            or subscription.wire_alias in self._queued_subscribes
        ):
            return [self._end_subscription(subscription)]
        if subscription.state is SubscriptionState.LIVE:
            self._send_unsubscribe(subscription)
        elif self.publisher.has_steps:
            self._send_cancel(subscription)
        self.publisher.discard(subscription)
        self._finish_subscribe_and_send_next(subscription)
        # If the initial results have not arrived yet, the unsubscribe request waits for the ID that they carry.
        subscription.state = SubscriptionState.UNSUBSCRIBING
        return []

    def request_sync(self, position: str) -> int:
        """Ask for a step that includes the update whose receipt has this position. Return the ID of the request."""
        self.publisher.last_sync = SyncMessage(self.publisher.last_sync.sync_id + 1, position)
        return self.publisher.last_sync.sync_id

    def discard_unsent_subscription(self, subscription: LiveQuery) -> None:
        """Remove a subscription whose subscribe request could not be sent, without notifying its callbacks.

        The code that tried to subscribe already has the error.
        """
        if self._subscriptions_by_alias.get(subscription.wire_alias) is subscription:
            self._remove_subscription(subscription)

    def handle_connected(self) -> None:
        """Queue a subscribe request for every subscription, because a new WebSocket connection has opened."""
        self.is_connected = self._can_resume_subscriptions = True
        for collection in (
            self._queued_subscribes,
            self._subscribes_in_flight,
            self._subscribes_to_retry,
            self._queued_unsubscribes,
            self._subscriptions_awaiting_token,
        ):
            collection.clear()
        self._aliases_retried_with_new_token.clear()
        self._old_ids_to_unsubscribe.clear()
        self._sent_sync_id = 0  # this broker may lack an update that the last one had
        for subscription in self._subscriptions_by_alias.values():
            self._queue_subscribe(subscription)

    def handle_disconnected(self, error: ConnectionLost) -> list[SubscriptionEvent]:
        """Prepare the subscriptions to resume after a lost connection, or fail them if reconnecting is disabled."""
        self.is_connected = False
        self._token_state.reset()
        self.publisher.handle_disconnected()
        self._subscriptions_by_id.clear()
        self._outgoing_messages.clear()
        events: list[SubscriptionEvent] = []
        for subscription in tuple(self._subscriptions_by_alias.values()):
            if subscription.state is SubscriptionState.UNSUBSCRIBING:
                events.append(self._end_subscription(subscription))
            elif self.should_reconnect:
                if subscription.state is SubscriptionState.LIVE and subscription.spuid is not None:
                    subscription.resume_point = subscription.published_point
                if not self._can_resume_subscriptions:
                    subscription.resume_point = None
                subscription.state = SubscriptionState.WAITING
                subscription.error = error
            else:
                events.append(self._fail_subscription(subscription, error))
        return events

    def fail_all_subscriptions(self, error: Exception) -> list[SubscriptionFailed]:
        """Fail every subscription with `error`, because the client will not connect again."""
        self.is_connected = False
        self._outgoing_messages.clear()
        return [
            self._fail_subscription(subscription, error)
            for subscription in tuple(self._subscriptions_by_alias.values())
        ]

    @property
    def subscriptions(self) -> list[LiveQuery]:
        """The subscriptions, in the order of their creation."""
        return list(self._subscriptions_by_alias.values())

    @property
    def has_subscribes_to_retry(self) -> bool:
        """Whether a subscription has had a passing error, so that its request must be retried later."""
        return bool(self._subscribes_to_retry)

    def retry_subscribe_requests(self) -> None:
        """Request again the subscriptions that have had a passing error."""
        postponed = self._subscribes_to_retry
        self._subscribes_to_retry = {}
        for subscription in postponed.values():
            self._queue_subscribe(subscription)

    @property
    def token_source(self) -> TokenSource:
        """The provider of the bearer tokens that are sent with subscribe and unsubscribe requests."""
        return self._token_state.token_source

    @property
    def refused_token(self) -> str | None:
        """The token that the broker refused, if any."""
        return self._token_state.refused_token

    @property
    def needs_token(self) -> bool:
        """Whether the I/O code must fetch a bearer token, then call `handle_fetched_token` or `handle_token_denied`."""
        return self.is_connected and self._token_state.needs_token

    @property
    def renew_token_at(self) -> float | None:
        """The monotonic time at which to call `request_new_token`, or None if no token needs renewing."""
        return self._token_state.renew_at if self._subscriptions_by_id else None

    @property
    def is_renewing_token(self) -> bool:
        """Whether the broker has yet to answer a request to renew the token.

        If no answer comes, the runner calls `handle_token_renewal_unsupported`.
        """
        return self._token_state.is_renewing

    def request_new_token(self) -> None:
        """Set `needs_token`, so that the I/O code fetches a replacement for the expiring bearer token."""
        self._token_state.needs_token = True

    def handle_fetched_token(self, token: BearerToken) -> list[SubscriptionEvent]:
        """Queue the requests that waited for a bearer token, and pass the token to the broker if it is new.

        If the broker has just refused this same token, fail the waiting subscriptions instead, and return their
        events.
        """
        if not self._token_state.set_fetched_token(token):
            # A token is only marked as refused after such a failure.
            assert self._last_token_refusal is not None
            affected = [
                *self._subscriptions_awaiting_token.values(),
                *self._queued_subscribes.values(),
                *self._queued_unsubscribes.values(),
            ]
            return self._fail_subscriptions_without_token(affected, failure_to_exception(self._last_token_refusal))
        if self.is_connected:
            self._send_token_renewal()
            self._unsubscribe_old_subscription_ids()
            goodbyes = self._queued_unsubscribes
            self._queued_unsubscribes = {}
            for subscription in goodbyes.values():
                self._send_unsubscribe(subscription)
            self._send_queued_subscribes()
        self._token_state.set_fetched_token(None)
        return []

    def mark_paused_subscriptions_offline(self) -> None:
        """Mark the subscriptions that wait for a new token as offline, unless one is on its way to the broker.

        Tokens expire routinely, so the application does not see a pause that ends within a round trip.
        """
        if self._last_token_refusal is not None and not self._token_state.is_renewing:
            for subscription in self._subscriptions_awaiting_token.values():
                subscription.error = failure_to_exception(self._last_token_refusal)
                self.publisher.mark_offline(subscription)

    def handle_token_denied(self, error: Exception) -> list[SubscriptionEvent]:
        """Fail every subscription, because no token can be obtained, or the login is refused."""
        for subscription in self._subscriptions_by_alias.values():
            subscription.results = CurrentResults()
        return self._fail_subscriptions_without_token(list(self._subscriptions_by_alias.values()), error)

    def handle_token_renewal_unsupported(self) -> None:
        """Resubscribe to every query, because the broker seems unable to renew the token of open subscriptions."""
        self._token_state.is_renewing = self._token_state.broker_supports_renewal = False
        self._resubscribe_with_new_ids(list(self._subscriptions_by_id.values()))

    def pop_outgoing_messages(self) -> list[str]:
        """Remove and return the WebSocket messages that are queued for the broker, in order."""
        outgoing = self._outgoing_messages
        self._outgoing_messages = []
        sync = self.publisher.last_sync
        if self.publisher.has_steps and self._sent_sync_id < sync.sync_id:  # the last request stands for all before it
            self._sent_sync_id = sync.sync_id
            outgoing.append(encode_client_message(sync))
        return outgoing

    def handle_broker_message(self, text: str | bytes) -> list[SubscriptionEvent]:
        """Apply a WebSocket message from the broker to the subscriptions, and return the events for their callbacks.

        Raises:
            BrokerMisbehaved: The message is invalid. The results may now be wrong, so the runner must reconnect.
        """
        try:
            message = decode_broker_message(text)
        except ProtocolError as error:
            self._can_resume_subscriptions = False
            raise BrokerMisbehaved(str(error)) from error
        match message:
            case Notification():
                return self._handle_notification(message)
            case Unsubscribed(spuid):
                subscription = self._subscriptions_by_id.get(spuid)
                return [self._end_subscription(subscription)] if subscription is not None else []
            case TokenRenewedMessage():
                self._token_state.confirm_renewal()
                paused = self._subscriptions_awaiting_token
                self._subscriptions_awaiting_token = {}
                return [event for item in paused.values() for event in self.publisher.receive(item, None)]
            case StepMessage():
                return self._handle_step(message)
            case Failure():
                return self._handle_error_message(message)

    def _handle_step(self, step: StepMessage) -> list[SubscriptionEvent]:
        if not self.publisher.has_steps:  # only now is it known that the broker accepts these requests
            for subscription in self._subscriptions_by_alias.values():
                if subscription.state is SubscriptionState.UNSUBSCRIBING:
                    self._send_cancel(subscription)
        return self.publisher.end_step(step)

    def _handle_notification(self, message: Notification) -> list[SubscriptionEvent]:
        subscription = self._subscriptions_by_id.get(message.spuid)
        if subscription is None:
            subscription = self._match_subscribe_response(message)
        if subscription is None:
            return []
        if subscription.state is SubscriptionState.UNSUBSCRIBING:
            if subscription.spuid is None:
                subscription.spuid = message.spuid
                self._send_unsubscribe(subscription)
            return []
        subscription.state = SubscriptionState.LIVE
        subscription.resume_point = None
        subscription.spuid = message.spuid
        self._aliases_retried_with_new_token.discard(subscription.wire_alias)
        self._subscriptions_awaiting_token.pop(subscription.wire_alias, None)
        self._finish_subscribe_and_send_next(subscription)
        self._retry_policy.forget(subscription)
        if message.warning:
            self.warning_log.report(message.warning)
        return self.publisher.receive(subscription, message)

    def _match_subscribe_response(self, message: Notification) -> LiveQuery | None:
        """Return the subscription whose subscribe request a notification answers, and record the ID the broker gave it.

        Return None for any other notification, such as a late one for a subscription that has ended.
        """
        subscription = self._subscriptions_by_alias.get(message.alias or "")
        if subscription is None or subscription.state is SubscriptionState.LIVE:
            return None
        if (
            message.sequence != 0
            and SubscriptionResumePoint(message.spuid, message.sequence - 1) != subscription.resume_point
        ):
            return None
        self._subscriptions_by_id[message.spuid] = subscription
        return subscription

    def _handle_error_message(self, failure: Failure) -> list[SubscriptionEvent]:
        has_no_id = failure.alias is None and failure.spuid is None
        if failure.alias == RENEWAL_REQUEST_ALIAS or (self._token_state.expects_renewal_response and has_no_id):
            return self._handle_token_renewal_failure(failure)
        subscription = self._find_failed_subscription(failure)
        if subscription is None:
            # The broker could not parse one of the client's messages. No subscription is affected, and the
            # connection is still usable.
            return []
        if failure.status == 401 and self._retry_with_new_token(subscription, failure):
            return []
        if subscription.state is SubscriptionState.UNSUBSCRIBING:
            return [self._end_subscription(subscription)]
        error = failure_to_exception(failure)
        if not self._retry_policy.should_retry(subscription, failure):
            return [self._fail_subscription(subscription, error)]
        subscription.error = error
        self._prepare_new_subscribe(subscription)
        self._finish_subscribe_and_send_next(subscription)
        if failure.code == Forbidden.code:  # the rights have changed, and waiting would not help
            self._queue_subscribe(subscription)
        else:
            self._subscribes_to_retry[subscription.wire_alias] = subscription
        return []

    def _retry_with_new_token(self, subscription: LiveQuery, failure: Failure) -> bool:
        """Make a subscription that got a 401 wait for a new bearer token. Return False if a new token cannot help."""
        self._last_token_refusal = failure
        if subscription.state is SubscriptionState.LIVE:
            return self._token_state.is_authenticated and self._suspend_until_new_token(subscription, failure)
        if subscription.state is SubscriptionState.UNSUBSCRIBING and failure.spuid is not None:
            return True  # the response to the unsubscribe request is still to come
        if subscription.state is SubscriptionState.UNSUBSCRIBING and subscription.spuid is None:
            return False  # the broker never had this subscription
        sent_token = self._subscribes_in_flight.get(subscription.wire_alias, self._token_state.sent_token_text)
        if subscription.wire_alias in self._aliases_retried_with_new_token or not self._token_state.mark_token_refused(
            sent_token
        ):
            return False
        self._aliases_retried_with_new_token.add(subscription.wire_alias)
        (self._queued_subscribes if subscription.state is SubscriptionState.WAITING else self._queued_unsubscribes)[
            subscription.wire_alias
        ] = subscription
        self._finish_subscribe_and_send_next(subscription)
        return True

    def _suspend_until_new_token(self, subscription: LiveQuery, failure: Failure) -> bool:
        is_second_error = subscription.wire_alias in self._subscriptions_awaiting_token
        if is_second_error or failure.code == SubscriptionEvaluationFailed.code:  # the broker has dropped it
            subscription.error = failure_to_exception(failure)
            self._resubscribe_with_new_ids([subscription])
        else:
            self._subscriptions_awaiting_token[subscription.wire_alias] = subscription
            self._token_state.needs_token = True
        return True

    def _handle_token_renewal_failure(self, failure: Failure) -> list[SubscriptionEvent]:
        if not self._token_state.is_renewing:
            self._token_state.expects_renewal_response = False
            return []  # a late response: the subscriptions have already been replaced
        if failure.status != 401:
            self.handle_token_renewal_unsupported()
            self._token_state.expects_renewal_response = False
            return []
        return (
            []
            if self._token_state.handle_refused_renewal()
            else self.handle_token_denied(failure_to_exception(failure))
        )

    def _send_token_renewal(self) -> None:
        if not self._subscriptions_by_id:
            return
        text = self._token_state.start_renewal(has_suspended=bool(self._subscriptions_awaiting_token))
        if text is not None and self._token_state.broker_supports_renewal:
            self._outgoing_messages.append(text)
        elif text is not None:
            self.handle_token_renewal_unsupported()

    def _resubscribe_with_new_ids(self, subscriptions: list[LiveQuery]) -> None:
        """Subscribe to each of `subscriptions` again, and unsubscribe the ID that the broker gave it before.

        Notifications for the old IDs are ignored from now on.
        """
        for subscription in subscriptions:
            self._subscriptions_awaiting_token.pop(subscription.wire_alias, None)
            if subscription.state is not SubscriptionState.LIVE or subscription.spuid is None:
                continue
            self._old_ids_to_unsubscribe.append(subscription.spuid)
            self._prepare_new_subscribe(subscription)
            self._queue_subscribe(subscription)
        self._unsubscribe_old_subscription_ids()

    def _prepare_new_subscribe(self, subscription: LiveQuery) -> None:
        """Forget the ID that the broker gave a subscription, and keep its rows until new results arrive."""
        if subscription.state is SubscriptionState.LIVE:
            self._subscriptions_by_id.pop(subscription.spuid or "", None)
            self._subscriptions_awaiting_token.pop(subscription.wire_alias, None)
            subscription.state = SubscriptionState.WAITING
            subscription.resume_point = subscription.published_point = None
        self.publisher.discard(subscription)
        self.publisher.mark_offline(subscription)

    def _unsubscribe_old_subscription_ids(self) -> None:
        while self._old_ids_to_unsubscribe:
            token = self._token_state.token_for_outgoing_message()
            if token is None:
                return
            self._outgoing_messages.append(
                encode_client_message(
                    UnsubscribeMessage(self._old_ids_to_unsubscribe.pop(), STALE_UNSUBSCRIBE_REQUEST_ALIAS, token.text)
                )
            )

    def _find_failed_subscription(self, failure: Failure) -> LiveQuery | None:
        if failure.spuid is not None and failure.spuid in self._subscriptions_by_id:
            return self._subscriptions_by_id[failure.spuid]
        if failure.alias is not None:
            subscription = self._subscriptions_by_alias.get(failure.alias)
            return (
                None
                if subscription is not None and _is_error_for_old_subscription_id(subscription, failure)
                else subscription
            )
        # SEPA's engine omits the alias of a query that it cannot parse. If only one subscription is waiting, the
        # failure is for that one.
        waiting = [
            subscription
            for subscription in self._subscriptions_by_alias.values()
            if subscription.state is SubscriptionState.WAITING
        ]
        return waiting[0] if len(waiting) == 1 else None

    def _choose_unique_subscription_alias(self, alias: str | None) -> str:
        wire_alias = alias or f"q{next(self._alias_suffix_counter)}"
        while wire_alias in self._subscriptions_by_alias or wire_alias in {
            STALE_UNSUBSCRIBE_REQUEST_ALIAS,
            RENEWAL_REQUEST_ALIAS,
        }:
            wire_alias = f"{alias or 'q'}#{next(self._alias_suffix_counter)}"
        return wire_alias

    def _queue_subscribe(self, subscription: LiveQuery) -> None:
        subscription.spuid = None
        if self.is_connected:
            self._queued_subscribes[subscription.wire_alias] = subscription
            self._send_queued_subscribes()

    def _send_queued_subscribes(self) -> None:
        while self._queued_subscribes and len(self._subscribes_in_flight) < self._max_in_flight:
            token = self._token_state.token_for_outgoing_message()
            if token is None:
                return
            wire_alias = next(iter(self._queued_subscribes))
            subscription = self._queued_subscribes.pop(wire_alias)
            self._subscribes_in_flight[wire_alias] = token.text
            message = SubscribeMessage(
                subscription.query,
                wire_alias,
                token.text,
                self.should_reconnect,
                subscription.resume_point,
                wants_order=True,
                wants_steps=True,
                wants_lag=True,
            )
            self._outgoing_messages.append(encode_client_message(message))

    def _finish_subscribe_and_send_next(self, subscription: LiveQuery) -> None:
        """Stop counting a subscribe request against the limit of unanswered ones, and send the next queued request."""
        self._subscribes_in_flight.pop(subscription.wire_alias, None)
        self._send_queued_subscribes()

    def _send_cancel(self, subscription: LiveQuery) -> None:
        self._outgoing_messages.append(encode_client_message(CancelMessage(subscription.wire_alias)))

    def _send_unsubscribe(self, subscription: LiveQuery) -> None:
        assert subscription.spuid is not None
        token = self._token_state.token_for_outgoing_message()
        if token is None:
            self._queued_unsubscribes[subscription.wire_alias] = subscription
        else:
            self._outgoing_messages.append(
                encode_client_message(UnsubscribeMessage(subscription.spuid, subscription.wire_alias, token.text))
            )

    def _fail_subscriptions_without_token(
        self, subscriptions: list[LiveQuery], error: Exception
    ) -> list[SubscriptionEvent]:
        events: list[SubscriptionEvent] = [
            self._end_subscription(subscription)
            if subscription.state is SubscriptionState.UNSUBSCRIBING
            else self._fail_subscription(subscription, error)
            for subscription in dict.fromkeys(subscriptions)
        ]
        self._token_state.cancel_token_fetch()
        return events

    def _end_subscription(self, subscription: LiveQuery) -> SubscriptionEnded:
        self._remove_subscription(subscription)
        self.publisher.set_status(subscription, SubscriptionStatus.ENDED)
        return SubscriptionEnded(subscription, subscription.spuid)

    def _fail_subscription(self, subscription: LiveQuery, error: Exception) -> SubscriptionFailed:
        self._remove_subscription(subscription)
        subscription.error = error
        if isinstance(error, BrokerRefused) and error.status in {401, 403}:  # the user may no longer see the rows
            subscription.results = CurrentResults()
        self.publisher.set_status(subscription, SubscriptionStatus.FAILED)
        return SubscriptionFailed(subscription, error)

    def _remove_subscription(self, subscription: LiveQuery) -> None:
        subscription.state = SubscriptionState.ENDED
        self.publisher.discard(subscription)
        self._retry_policy.forget(subscription)
        self._subscriptions_by_alias.pop(subscription.wire_alias, None)
        if subscription.spuid is not None:
            self._subscriptions_by_id.pop(subscription.spuid, None)
        for collection in (
            self._queued_subscribes,
            self._subscribes_to_retry,
            self._queued_unsubscribes,
            self._subscriptions_awaiting_token,
        ):
            collection.pop(subscription.wire_alias, None)
        self._aliases_retried_with_new_token.discard(subscription.wire_alias)
        if self.is_connected:
            self._finish_subscribe_and_send_next(subscription)


def _is_error_for_old_subscription_id(subscription: LiveQuery, failure: Failure) -> bool:
    """Return whether an error message refers to the ID that a subscription had before it was resubscribed."""
    resumed_spuid = subscription.resume_point.spuid if subscription.resume_point is not None else None
    return (
        subscription.has_initial_results
        and subscription.state is SubscriptionState.WAITING
        and failure.spuid not in {None, resumed_spuid}
    )
