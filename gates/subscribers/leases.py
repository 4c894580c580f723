"""Token expiry for subscriptions: a subscriber receives notifications only while it has a valid token.

`SubscriptionLeases` sits between the scheduler and the send queue of one connection. There it sees which
subscription results from which subscribe request, and thus from which token. The subscriptions of a client are in
one of three states:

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
from triplewire.broker.errors import EvaluationFailed, Forbidden, UnknownSubscription
from triplewire.broker.model import BindingsDelta, Failure, Notification, Query, SubscriberMessage
from triplewire.broker.rights import Access, GraphSet, Scope
from triplewire.broker.security.authority import Authority, OpenAuthority
from triplewire.broker.telemetry import metrics

from .send_queue import BoundedSendQueue
from .withholding import WithholdingSendQueue

_EXPIRY_NOTICE_DELAY_S = 1.0
_MAX_TIMER_DELAY_S = 3600.0  # the system clock may be adjusted, so expiry is checked at least this often

_HolderKey: TypeAlias = "tuple[str, str, GraphSet]"
_AliasAndQuery: TypeAlias = "tuple[str | None, Query]"


class _Lease(NamedTuple):
    """The alias and query with which a client requested one subscription."""

    alias: str | None
    query: Query

    def build_failure(self, error: tuple[str, int, str], spuid: str) -> Failure:
        code, status, description = error
        return Failure(code, status, description, self.alias, spuid)


class _TokenHolder:
    """One client on one connection, with its subscriptions. A change of its readable graphs makes a new holder."""

    __slots__ = ("access", "expired_at", "leases", "was_notified")

    def __init__(self, access: Access) -> None:
        self.access = access  # from the token that expires last
        self.leases: dict[str, _Lease] = {}
        self.expired_at: float | None = None
        self.was_notified = False


_TOKEN_EXPIRED_ERROR = (
    "invalid_grant",
    401,
    "the token has expired: renew it to receive the changes since then",
)
_NOT_RENEWED_ERROR = (
    EvaluationFailed.code,
    401,
    "the token expired and was not renewed in time (security.renew_s)",
)
_RIGHTS_CHANGED_ERROR = (Forbidden.code, 403, "what this client may read has changed: subscribe again")
_SCOPE_LOST_ERROR = ("insufficient_scope", 403, f"the token has no scope {Scope.SUBSCRIBE.value} any more")


class SubscriptionLeases:
    """A wrapper around a connection's send queue that withholds and ends subscriptions whose tokens are no longer valid.

    Args:
        authority: Reports revoked tokens and changed permissions.
        send_queue: The queue to which the core's messages are passed on.
        renew_s: How long a subscription waits for a new token after its token has expired.
        unsubscribe: Asks the core to end subscriptions by spuid. The core's remaining messages for them are dropped.
        now: The clock, in Unix time.
    """

    def __init__(
        self,
        authority: Authority,
        send_queue: WithholdingSendQueue,
        renew_s: float,
        unsubscribe: Callable[[Iterable[str]], None] = lambda _: None,
        now: Callable[[], float] = time.time,
    ) -> None:
        self._authority = authority
        self._send_queue = send_queue
        self._renew_s = renew_s
        self._unsubscribe = unsubscribe
        self._now = now
        self._loop = asyncio.get_running_loop()
        self._holders: dict[_HolderKey, _TokenHolder] = {}
        self._holder_by_spuid: dict[str, _TokenHolder] = {}
        self._notified_spuids: dict[
            _AliasAndQuery, list[str]
        ] = {}  # subscriptions whose client was told that the token expired
        self._pending_subscribe: tuple[Access, _AliasAndQuery] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._stop_listening: Callable[[], None] | None = None
        self.on_subscription_end: Callable[[str], None] = lambda _: None  # called with the client ID
        send_queue.now, send_queue.on_expiry, send_queue.on_notice_sent = (
            now,
            self._check_expiry,
            self._record_expiry_notice,
        )

    # Requests from the client

    def expect_subscription(self, access: Access, alias: str | None, query: Query) -> None:
        """Record a subscribe request, so that the next initial results from the core are attributed to its token."""
        self._pending_subscribe = access, (alias, query)

    def end_replaced_subscription(self, access: Access, alias: str | None, query: Query) -> None:
        """End the expired subscription that a client replaces by subscribing again instead of renewing its token."""
        for spuid in self._notified_spuids.get((alias, query), ()):
            holder = self._holder_by_spuid[spuid]
            if _get_client_identity(holder.access) == _get_client_identity(access):
                self._end_subscriptions({spuid: None})
                return

    def renew(self, access: Access, *, is_explicit: bool = False) -> None:
        """Extend all subscriptions of the client of `access`, and release their withheld notifications.

        `is_explicit` means that the client sent a renew message, so it will not replace its expired subscriptions.
        """
        for key, holder in tuple(self._holders.items()):
            if key[:2] != _get_client_identity(access):
                continue
            if is_explicit:
                self._notified_spuids = {
                    request: remaining
                    for request, spuids in self._notified_spuids.items()
                    if (remaining := [spuid for spuid in spuids if spuid not in holder.leases])
                }
            is_expired = holder.expired_at is not None
            if key == _get_holder_key(access):
                if is_expired or access.expires_at > holder.access.expires_at:
                    holder.access, holder.expired_at, holder.was_notified = access, None, False
                    self._restart_timer()
                if is_expired:
                    metrics.TOKENS_RENEWED.inc()
                    self._send_queue.release(holder.leases)
            elif is_expired:
                self._end_holder(holder, _RIGHTS_CHANGED_ERROR)

    def check_owner(self, spuid: str, access: Access) -> None:
        """Check that the client of `access` owns a subscription, and so may unsubscribe.

        Raises:
            UnknownSubscription: The subscription does not exist or belongs to another client. The error does
                not reveal which.
        """
        holder = self._holder_by_spuid.get(spuid)
        if holder is None or _get_client_identity(holder.access) != _get_client_identity(access):
            raise UnknownSubscription(f"there is no subscription {spuid:.200} on this connection")

    @property
    def seconds_until_expiry(self) -> float | None:
        """The time in seconds until the next token expires, or None if no token does."""
        expires_at = self._send_queue.expires_at
        return None if expires_at == math.inf else expires_at - self._now()

    def close(self) -> None:
        """Cancel the timer and discard all leases, because the connection is closed."""
        if self._timer is not None:
            self._timer.cancel()
        if self._stop_listening is not None:
            self._stop_listening()
        self._timer = self._stop_listening = None
        self._holders.clear()
        self._holder_by_spuid.clear()
        self._notified_spuids.clear()
        self._send_queue.expires_at = math.inf

    # Messages from the core: the `SendQueue` interface

    def put(self, message: SubscriberMessage) -> None:
        """Queue a message, and create or remove the lease if the message starts or ends a subscription."""
        if isinstance(message, Notification):
            if not message.sequence:
                self._create_lease(message)
        elif message.spuid is not None:
            self._remove_lease(message.spuid)
        self._send_queue.put(message)

    def start_resumable(self, notification: Notification) -> None:
        """Create the lease of a resumable subscription, and queue its first notification."""
        self._create_lease(notification)
        self._send_queue.start_resumable(notification)

    def flush(self) -> None:
        """Write the queued messages now, if the connection is idle."""
        self._send_queue.flush()

    def finish(self) -> None:
        """Close the send queue to further messages."""
        self._send_queue.finish()

    def mark_lost(self) -> frozenset[str]:
        """Discard the leases of a lost connection, and return the IDs of the subscriptions that can be resumed."""
        self.close()
        return self._send_queue.mark_lost()

    def can_replay_from(self, spuid: str, sequence: int) -> bool:
        """Return whether all changes of a subscription after notification `sequence` are still available."""
        return self._send_queue.can_replay_from(spuid, sequence)

    def pop_missed_changes(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """Remove a subscription, and return its changes after notification `sequence`, or None if they are not available."""
        return self._send_queue.pop_missed_changes(spuid, sequence)

    def _create_lease(self, notification: Notification) -> None:
        pending, self._pending_subscribe = self._pending_subscribe, None
        assert pending is not None
        access, lease = pending
        holder = self._holders.get(_get_holder_key(access))
        if holder is None:
            holder = self._holders[_get_holder_key(access)] = _TokenHolder(access)
            if self._stop_listening is None:
                self._stop_listening = self._authority.listen(self._revalidate_tokens)
            self._restart_timer()
        holder.leases[notification.spuid] = _Lease(*lease)
        self._holder_by_spuid[notification.spuid] = holder

    def _remove_lease(self, spuid: str) -> None:
        holder = self._holder_by_spuid.pop(spuid, None)
        if holder is None:
            return
        lease = holder.leases.pop(spuid)
        self.on_subscription_end(holder.access.client)
        if not holder.leases:
            del self._holders[_get_holder_key(holder.access)]
        notified_spuids = self._notified_spuids.get(lease)
        if notified_spuids is not None and spuid in notified_spuids:
            notified_spuids.remove(spuid)
            if not notified_spuids:
                del self._notified_spuids[lease]

    # Expiry and revocation

    def _check_expiry(self) -> None:
        """Expire, notify or end each client whose deadline has passed, and restart the timer."""
        now = self._now()
        for holder in tuple(self._holders.values()):
            if holder.expired_at is None:
                if holder.access.expires_at <= now:
                    self._expire_holder(holder, now)
            elif holder.expired_at + self._renew_s <= now:
                self._end_holder(holder, _NOT_RENEWED_ERROR)
            elif holder.expired_at + _EXPIRY_NOTICE_DELAY_S <= now:
                self._notify_of_expiry(holder)
        self._restart_timer()

    def _revalidate_tokens(self) -> None:
        """Check every client's access again, after a revocation or a change of permissions."""
        for holder in tuple(self._holders.values()):
            access = self._authority.revalidate(holder.access)
            if access is None:
                if holder.expired_at is None:
                    self._expire_holder(holder, self._now())
                self._notify_of_expiry(holder)
            elif Scope.SUBSCRIBE not in access.scopes:
                self._end_holder(holder, _SCOPE_LOST_ERROR)
            elif _get_holder_key(access) != _get_holder_key(holder.access):
                self._end_holder(holder, _RIGHTS_CHANGED_ERROR)
            elif holder.expired_at is None:
                holder.access = access
        self._restart_timer()

    def _expire_holder(self, holder: _TokenHolder, now: float) -> None:
        metrics.TOKENS_EXPIRED.inc()
        holder.expired_at = now
        self._send_queue.withhold(
            {
                spuid: lease.build_failure(_TOKEN_EXPIRED_ERROR, spuid)
                for spuid, lease in holder.leases.items()
            }
        )

    def _notify_of_expiry(self, holder: _TokenHolder) -> None:
        holder.was_notified = True
        self._send_queue.send_expiry_notices(tuple(holder.leases))

    def _record_expiry_notice(self, spuid: str) -> None:
        """Remember that the client is being told that the token of this subscription has expired."""
        self._notified_spuids.setdefault(self._holder_by_spuid[spuid].leases[spuid], []).append(spuid)

    def _end_holder(self, holder: _TokenHolder, error: tuple[str, int, str]) -> None:
        self._end_subscriptions(
            {spuid: lease.build_failure(error, spuid) for spuid, lease in holder.leases.items()}
        )

    def _end_subscriptions(self, failures: dict[str, Failure | None]) -> None:
        for spuid in failures:
            self._remove_lease(spuid)
        self._send_queue.drop(failures)
        self._unsubscribe(failures)

    def _restart_timer(self) -> None:
        """Set the timer, and the send queue's deadline, to the next time at which a token or a grace period expires."""
        token_expiries = [
            holder.access.expires_at for holder in self._holders.values() if holder.expired_at is None
        ]
        grace_deadlines = [
            holder.expired_at
            + (self._renew_s if holder.was_notified else min(_EXPIRY_NOTICE_DELAY_S, self._renew_s))
            for holder in self._holders.values()
            if holder.expired_at is not None
        ]
        self._send_queue.expires_at = min(token_expiries, default=math.inf)
        next_deadline = min([self._send_queue.expires_at, *grace_deadlines])
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if next_deadline < math.inf:
            self._timer = self._loop.call_later(
                min(max(0.0, next_deadline - self._now()), _MAX_TIMER_DELAY_S), self._check_expiry
            )


def _get_client_identity(access: Access) -> tuple[str, str]:
    return access.issuer, access.client


def _get_holder_key(access: Access) -> _HolderKey:
    return access.issuer, access.client, access.rights.read


def create_send_queue(
    authority: Authority,
    limits: LimitsConfig,
    renew_s: float,
    unsubscribe: Callable[[Iterable[str]], None] = lambda _: None,
) -> tuple[BoundedSendQueue, SubscriptionLeases | None]:
    """Create the send queue of a connection, and the leases that wrap it if security is enabled."""
    if isinstance(authority, OpenAuthority):
        return BoundedSendQueue(limits), None
    send_queue = WithholdingSendQueue(limits)
    return send_queue, SubscriptionLeases(authority, send_queue, renew_s, unsubscribe)
