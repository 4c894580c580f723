"""Token expiry for subscriptions: a subscriber receives notifications only while it has a valid token.

`SubscriptionTokenGuard` sits between the scheduler and the send queue of one connection. Each subscribe request ties
its subscription to its own token, because the requests of a connection can finish in any order. The subscriptions of a
client are in one of three states:

1. Valid. Any valid token of the same client renews all its subscriptions on the connection.
2. Expired, because the last token has expired or was revoked. Notifications are withheld, and the client gets an
   error for each subscription: as soon as there is something to withhold, and otherwise after a second. The delay
   lets the client renew on its own, because SEPA's JavaScript client fetches a token only when it needs one, and
   starts over after any error.
3. Ended, if no new token arrives within security.renew_s. Subscriptions also end immediately if the client's
   readable graphs change, because earlier and later results would not fit together.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple, TypeAlias

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import Forbidden, SubscriptionEvaluationFailed, UnknownSubscription
from triplewire.broker.model import BindingsDelta, Failure, Notification, Query, SubscriberMessage
from triplewire.broker.rights import Access, GraphSet, Scope
from triplewire.broker.security.authority import AllowAllAuthority, Authority
from triplewire.broker.telemetry import metrics

from .send_queue import BoundedSendQueue
from .withholding import WithholdingSendQueue

_TOKEN_EXPIRY_NOTICE_DELAY_S = 1.0
# The system clock may be adjusted, so expiry is checked at least this often.
_MAX_EXPIRY_CHECK_INTERVAL_S = 3600.0

_ClientAndReadRightsKey: TypeAlias = "tuple[str, str, GraphSet]"
_AliasAndQuery: TypeAlias = "tuple[str | None, Query]"


class _RequestedSubscription(NamedTuple):
    """The query of one subscription, and the name (alias) that the client gave it."""

    alias: str | None
    query: Query

    def build_error_message(self, error: tuple[str, int, str], spuid: str) -> Failure:
        code, status, description = error
        return Failure(code, status, description, self.alias, spuid)


class _ClientTokenState:
    """The token and subscriptions of one client on one connection.

    If the client's readable graphs change, it gets a new instance.
    """

    __slots__ = ("expired_at", "granted_access", "subscriptions_by_id", "was_notified_of_expiry")

    def __init__(self, granted_access: Access) -> None:
        self.granted_access = granted_access  # from the token that expires last
        self.subscriptions_by_id: dict[str, _RequestedSubscription] = {}
        self.expired_at: float | None = None
        self.was_notified_of_expiry = False


_TOKEN_EXPIRED_ERROR = (
    "invalid_grant",
    401,
    "the token has expired: renew it to receive the changes since then",
)
_TOKEN_NOT_RENEWED_ERROR = (
    SubscriptionEvaluationFailed.code,
    401,
    "the token expired and was not renewed in time (security.renew_s)",
)
_READ_RIGHTS_CHANGED_ERROR = (Forbidden.code, 403, "what this client may read has changed: subscribe again")
_SUBSCRIBE_SCOPE_LOST_ERROR = (
    "insufficient_scope",
    403,
    f"this client has no scope {Scope.SUBSCRIBE.value} any more",
)


class SubscriptionTokenGuard:
    """A wrapper around a connection's send queue that stops notifications while a subscriber has no valid token.

    It holds the notifications back, and ends the subscriptions if the token is not renewed in time.

    Args:
        authority: Reports revoked tokens and changed permissions.
        send_queue: The queue to which the core's messages are passed on.
        renewal_grace_s: How long a subscription waits for a new token after its token has expired.
        unsubscribe: Asks the core to end subscriptions by spuid. The core's remaining messages for them are dropped.
        wall_clock: The clock, in Unix time.
    """

    def __init__(
        self,
        authority: Authority,
        send_queue: WithholdingSendQueue,
        renewal_grace_s: float,
        unsubscribe: Callable[[Iterable[str]], None] = lambda _: None,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self._authority = authority
        self._send_queue = send_queue
        self._renewal_grace_s = renewal_grace_s
        self._unsubscribe = unsubscribe
        self._wall_clock = wall_clock
        self._loop = asyncio.get_running_loop()
        self._client_token_states: dict[_ClientAndReadRightsKey, _ClientTokenState] = {}
        self._token_state_by_subscription_id: dict[str, _ClientTokenState] = {}
        self._subscriptions_notified_of_expiry: dict[_AliasAndQuery, list[str]] = {}
        self._expiry_timer: asyncio.TimerHandle | None = None
        self._unregister_revocation_listener: Callable[[], None] | None = None
        self.on_subscription_end: Callable[[str], None] = lambda _: None  # called with the client ID
        send_queue.wall_clock = wall_clock
        send_queue.on_token_expiry = self._check_token_expiry
        send_queue.on_token_expiry_notice_sent = self._record_expiry_notice

    # Requests from the client

    def track_subscription(self, access: Access, alias: str | None, query: Query, spuid: str) -> None:
        """Tie a subscription, whose first notification has just been queued, to the token of its subscribe request.

        The token may have expired, or have been revoked, while the initial results were computed.
        """
        holder = self._client_token_states.setdefault(
            _get_client_and_read_rights_key(access), _ClientTokenState(access)
        )
        subscription = holder.subscriptions_by_id[spuid] = _RequestedSubscription(alias, query)
        self._token_state_by_subscription_id[spuid] = holder
        if self._unregister_revocation_listener is None:
            self._unregister_revocation_listener = self._authority.add_permission_change_listener(
                self._revalidate_tokens
            )
        if holder.expired_at is not None:
            self._send_queue.withhold_notifications(
                {spuid: subscription.build_error_message(_TOKEN_EXPIRED_ERROR, spuid)}
            )
        elif len(holder.subscriptions_by_id) == 1:  # otherwise the listener has seen every change
            self._revalidate_token(holder)
            self._restart_expiry_timer()

    def end_expired_duplicate_subscription(self, access: Access, alias: str | None, query: Query) -> None:
        """End the expired subscription that a client replaces by subscribing again instead of renewing its token."""
        for spuid in self._subscriptions_notified_of_expiry.get((alias, query), ()):
            holder = self._token_state_by_subscription_id[spuid]
            if _get_client_identity(holder.granted_access) == _get_client_identity(access):
                self._end_subscriptions({spuid: None})
                return

    def renew_client_token(self, access: Access, *, is_explicit: bool = False) -> None:
        """Apply a client's new token to all its subscriptions, and send the notifications held back since expiry.

        `is_explicit` means that the client sent a renew message, so it will not replace its expired subscriptions.
        """
        for key, holder in tuple(self._client_token_states.items()):
            if key[:2] != _get_client_identity(access):
                # The connection has a new user, whose steps must not wait for the token of the previous one.
                if holder.expired_at is not None and self._send_queue.has_steps:
                    self._end_client_subscriptions(holder, _TOKEN_NOT_RENEWED_ERROR)
                continue
            if is_explicit:
                self._subscriptions_notified_of_expiry = {
                    request: remaining
                    for request, spuids in self._subscriptions_notified_of_expiry.items()
                    if (remaining := [spuid for spuid in spuids if spuid not in holder.subscriptions_by_id])
                }
            is_expired = holder.expired_at is not None
            if key == _get_client_and_read_rights_key(access):
                if is_expired or access.expires_at > holder.granted_access.expires_at:
                    holder.granted_access = access
                    holder.expired_at = None
                    holder.was_notified_of_expiry = False
                    self._restart_expiry_timer()
                if is_expired:
                    metrics.TOKENS_RENEWED.inc()
                    self._send_queue.release_withheld_notifications(holder.subscriptions_by_id)
            elif is_expired:
                self._end_client_subscriptions(holder, _READ_RIGHTS_CHANGED_ERROR)

    def check_subscription_owner(self, spuid: str, access: Access) -> None:
        """Check that the client of `access` owns a subscription, and so may unsubscribe.

        Raises:
            UnknownSubscription: The subscription does not exist or belongs to another client. The error does
                not reveal which.
        """
        holder = self._token_state_by_subscription_id.get(spuid)
        if holder is None or _get_client_identity(holder.granted_access) != _get_client_identity(access):
            raise UnknownSubscription(f"there is no subscription {spuid:.200} on this connection")

    @property
    def seconds_until_token_expiry(self) -> float | None:
        """The time in seconds until the next token expires, or None if no token does."""
        expires_at = self._send_queue.token_expires_at
        return None if expires_at == math.inf else expires_at - self._wall_clock()

    def close(self) -> None:
        """Cancel the expiry timer and forget all subscriptions, because the connection is closed."""
        if self._expiry_timer is not None:
            self._expiry_timer.cancel()
        if self._unregister_revocation_listener is not None:
            self._unregister_revocation_listener()
        self._expiry_timer = self._unregister_revocation_listener = None
        self._client_token_states.clear()
        self._token_state_by_subscription_id.clear()
        self._subscriptions_notified_of_expiry.clear()
        self._send_queue.token_expires_at = math.inf

    # Messages from the core: the `SendQueue` interface

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message, and stop tracking the token of a subscription that it ends."""
        if not isinstance(message, Notification) and message.spuid is not None:
            self._untrack_subscription(message.spuid)
        self._send_queue.put(message)

    def start_resumable(self, notification: Notification) -> None:
        """Queue the first notification of a resumable subscription."""
        self._send_queue.start_resumable(notification)

    def report_behind(self, spuids: frozenset[str]) -> None:
        """Tell the client which of its subscriptions wait for a background evaluation."""
        self._send_queue.report_behind(spuids)

    def flush(self) -> None:
        """Write the queued messages now, if the connection is idle."""
        self._send_queue.flush()

    def finish(self) -> None:
        """Close the send queue to further messages."""
        self._send_queue.finish()

    def mark_lost(self) -> frozenset[str]:
        """Stop tracking the tokens of a lost connection, and return the IDs of its resumable subscriptions."""
        self.close()
        return self._send_queue.mark_lost()

    def can_replay_from(self, spuid: str, sequence: int) -> bool:
        """Return whether all changes of a subscription after notification `sequence` are still available."""
        return self._send_queue.can_replay_from(spuid, sequence)

    def pop_missed_changes(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription that a client resumes, and return its result changes after notification `sequence`.

        Return None if they are no longer available.
        """
        return self._send_queue.pop_missed_changes(spuid, sequence)

    def _untrack_subscription(self, spuid: str) -> None:
        holder = self._token_state_by_subscription_id.pop(spuid, None)
        if holder is None:
            return
        lease = holder.subscriptions_by_id.pop(spuid)
        self.on_subscription_end(holder.granted_access.client_id)
        if not holder.subscriptions_by_id:
            del self._client_token_states[_get_client_and_read_rights_key(holder.granted_access)]
        notified_spuids = self._subscriptions_notified_of_expiry.get(lease)
        if notified_spuids is not None and spuid in notified_spuids:
            notified_spuids.remove(spuid)
            if not notified_spuids:
                del self._subscriptions_notified_of_expiry[lease]

    # Expiry and revocation

    def _check_token_expiry(self) -> None:
        """Pause subscriptions with expired tokens, end those not renewed in time, and schedule the next check."""
        now = self._wall_clock()
        for holder in tuple(self._client_token_states.values()):
            if holder.expired_at is None:
                if holder.granted_access.expires_at <= now:
                    self._withhold_for_expired_token(holder, now)
            elif holder.expired_at + self._renewal_grace_s <= now:
                self._end_client_subscriptions(holder, _TOKEN_NOT_RENEWED_ERROR)
            elif holder.expired_at + _TOKEN_EXPIRY_NOTICE_DELAY_S <= now:
                self._notify_of_expiry(holder)
        self._restart_expiry_timer()

    def _revalidate_tokens(self) -> None:
        for holder in tuple(self._client_token_states.values()):
            self._revalidate_token(holder)
        self._restart_expiry_timer()

    def _revalidate_token(self, holder: _ClientTokenState) -> None:
        """Pause a client's subscriptions if its token was revoked, and end them if its read permissions have changed.

        The subscriptions also end if the client has lost the subscribe scope.
        """
        access = self._authority.revalidate_access(holder.granted_access)
        if access is None:
            if holder.expired_at is None:
                self._withhold_for_expired_token(holder, self._wall_clock())
            self._notify_of_expiry(holder)
        elif Scope.SUBSCRIBE not in access.scopes:
            self._end_client_subscriptions(holder, _SUBSCRIBE_SCOPE_LOST_ERROR)
        elif _get_client_and_read_rights_key(access) != _get_client_and_read_rights_key(holder.granted_access):
            self._end_client_subscriptions(holder, _READ_RIGHTS_CHANGED_ERROR)
        elif holder.expired_at is None:
            holder.granted_access = access

    def _withhold_for_expired_token(self, holder: _ClientTokenState, now: float) -> None:
        metrics.TOKENS_EXPIRED.inc()
        holder.expired_at = now
        self._send_queue.withhold_notifications(
            {
                spuid: lease.build_error_message(_TOKEN_EXPIRED_ERROR, spuid)
                for spuid, lease in holder.subscriptions_by_id.items()
            }
        )

    def _notify_of_expiry(self, holder: _ClientTokenState) -> None:
        holder.was_notified_of_expiry = True
        self._send_queue.send_token_expiry_notices(tuple(holder.subscriptions_by_id))

    def _record_expiry_notice(self, spuid: str) -> None:
        """Remember that the client is being notified that the token of this subscription has expired."""
        self._subscriptions_notified_of_expiry.setdefault(
            self._token_state_by_subscription_id[spuid].subscriptions_by_id[spuid], []
        ).append(spuid)

    def _end_client_subscriptions(self, holder: _ClientTokenState, error: tuple[str, int, str]) -> None:
        self._end_subscriptions(
            {spuid: lease.build_error_message(error, spuid) for spuid, lease in holder.subscriptions_by_id.items()}
        )

    def _end_subscriptions(self, failures: dict[str, Failure | None]) -> None:
        for spuid in failures:
            self._untrack_subscription(spuid)
        self._send_queue.drop_subscriptions(failures)
        self._unsubscribe(failures)

    def _restart_expiry_timer(self) -> None:
        """Schedule the next expiry check for when a token expires, or the wait for a token's renewal ends.

        Also tell the send queue when the next token expires.
        """
        token_expiries = [
            holder.granted_access.expires_at
            for holder in self._client_token_states.values()
            if holder.expired_at is None
        ]
        grace_deadlines = [
            holder.expired_at
            + (
                self._renewal_grace_s
                if holder.was_notified_of_expiry
                else min(_TOKEN_EXPIRY_NOTICE_DELAY_S, self._renewal_grace_s)
            )
            for holder in self._client_token_states.values()
            if holder.expired_at is not None
        ]
        self._send_queue.token_expires_at = min(token_expiries, default=math.inf)
        next_deadline = min([self._send_queue.token_expires_at, *grace_deadlines])
        if self._expiry_timer is not None:
            self._expiry_timer.cancel()
            self._expiry_timer = None
        if next_deadline < math.inf:
            self._expiry_timer = self._loop.call_later(
                min(max(0.0, next_deadline - self._wall_clock()), _MAX_EXPIRY_CHECK_INTERVAL_S),
                self._check_token_expiry,
            )


def _get_client_identity(access: Access) -> tuple[str, str]:
    return access.issuer, access.client_id


def _get_client_and_read_rights_key(access: Access) -> _ClientAndReadRightsKey:
    return access.issuer, access.client_id, access.rights.readable_graphs


def create_send_queue(
    authority: Authority,
    limits: LimitsConfig,
    renew_s: float,
    unsubscribe: Callable[[Iterable[str]], None] = lambda _: None,
) -> tuple[BoundedSendQueue, SubscriptionTokenGuard | None]:
    """Create a connection's send queue and, if security is enabled, a wrapper that enforces token expiry."""
    if isinstance(authority, AllowAllAuthority):
        return BoundedSendQueue(limits), None
    send_queue = WithholdingSendQueue(limits)
    return send_queue, SubscriptionTokenGuard(authority, send_queue, renew_s, unsubscribe)
