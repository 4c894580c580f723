"""Bookkeeping for the consumers and long polls on the stream port, and for the expiry of their tokens."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, ValuesView
from typing import NamedTuple, TypeAlias

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.errors import BrokerError, Overloaded
from triplewire.broker.rights import OPEN_ACCESS, Access, Scope
from triplewire.broker.security.authority import Authenticator
from triplewire.gates.stream.accounts import QuotaSlot
from triplewire.gates.stream.fanout.consumers import HttpConsumer
from triplewire.gates.stream.fanout.fanout import Fanout
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.requests import ReplayParameters

from .delivery_mode import DeliveryMode
from .polls import LongPoll, LongPollGroup
from .protocol import StreamPortConnection

ConsumerGroup: TypeAlias = Fanout | LongPollGroup


class ConsumerRegistry:
    """One `Fanout` or `LongPollGroup` for each feed and endpoint, for as long as that group has clients."""

    def __init__(self, config: StreamGateConfig, expiry: TokenExpiry) -> None:
        """Create an empty registry. Consumers that disconnect are also removed from `expiry`."""
        self.consumer_count = 0
        self.rejected_count = 0  # consumers over the limit
        self.skipped_in_closed_fanouts = 0
        self._config = config
        self._token_expiry = expiry
        self._groups: dict[tuple[Feed, str], ConsumerGroup] = {}
        self._quota_slots: dict[HttpConsumer, tuple[QuotaSlot, ...]] = {}  # only for consumers with a quota

    def __len__(self) -> int:
        return len(self._groups)

    def values(self) -> ValuesView[ConsumerGroup]:
        """Return all fan-outs and long-poll groups."""
        return self._groups.values()

    @property
    def output_count(self) -> int:
        """The number of outputs with consumers, in all fan-outs."""
        return sum(group.output_count for group in self._groups.values() if isinstance(group, Fanout))

    @property
    def skipped_count(self) -> int:
        """The number of times that a slow consumer was skipped, in all past and present fan-outs."""
        skipped_in_open_fanouts = sum(
            group.skipped_count for group in self._groups.values() if isinstance(group, Fanout)
        )
        return self.skipped_in_closed_fanouts + skipped_in_open_fanouts

    def check_capacity(self) -> None:
        """Raise `Overloaded` if the limit `stream.consumers` is reached."""
        if self.consumer_count >= self._config.consumers:
            self.rejected_count += 1
            raise Overloaded("too many consumers (stream.consumers)")

    def add_consumer(  # noqa: PLR0913 - the parts of a consumer
        self,
        connection: StreamPortConnection,
        feed: Feed,
        mode: DeliveryMode,
        replay: ReplayParameters,
        *,
        unbatched: bool,
        quota_slots: tuple[QuotaSlot, ...] = (),
    ) -> HttpConsumer:
        """Turn a connection into a consumer, which holds `quota_slots` and the connection's slot until it leaves."""
        kind = "priority" if unbatched else "stream"
        fanout = self._groups.get((feed, kind))
        if not isinstance(fanout, Fanout):
            fanout = self._groups[feed, kind] = Fanout(
                feed, self._config, self._on_consumer_disconnected, unbatched=unbatched
            )
        self.consumer_count += 1
        feed.adjust_consumer_count(1)
        if connection.quota_slot is not None:
            quota_slots = (*quota_slots, connection.quota_slot)
            connection.quota_slot = None
        consumer = fanout.add_consumer(connection.detach_transport(), mode.key, replay, mode.head)
        if quota_slots:
            self._quota_slots[consumer] = quota_slots
        return consumer

    def add_long_poll(
        self, connection: StreamPortConnection, feed: Feed, started_at: float, *, json: bool, gzip: bool
    ) -> None:
        """Make a long poll wait for the feed's next batch."""
        polls = self._groups.get((feed, "long-polling"))
        if not isinstance(polls, LongPollGroup):
            polls = self._groups[feed, "long-polling"] = LongPollGroup(feed, self._remove_if_empty)
        polls.add(LongPoll(polls, connection, json, gzip, started_at))

    def expire_long_polls(self, cutoff: float) -> None:
        """Send an empty response to the long polls that started waiting at or before `cutoff`."""
        for group in tuple(self._groups.values()):
            if isinstance(group, LongPollGroup):
                group.expire(cutoff)

    def end_isolated(self) -> None:
        """End the responses for streams that are cut off from their overlay, so that clients go to another relay."""
        for group in tuple(self._groups.values()):
            if group.feed.is_isolated:
                group.end_all()

    def end_all(self) -> None:
        """End the responses of all consumers and long polls."""
        for group in tuple(self._groups.values()):
            group.end_all()

    def abort_all(self) -> None:
        """Abort the consumers that have not read the end of their response."""
        for group in tuple(self._groups.values()):
            group.abort_all()

    def _on_consumer_disconnected(self, fanout: Fanout, consumer: HttpConsumer) -> None:
        self.consumer_count -= 1
        fanout.feed.adjust_consumer_count(-1)
        for quota_slot in self._quota_slots.pop(consumer, ()):
            quota_slot.release()
        self._token_expiry.untrack(consumer)
        self._remove_if_empty(fanout)

    def _remove_if_empty(self, group: ConsumerGroup) -> None:
        """Remove a group without clients, so that its filtered feed or closed stream can be freed."""
        if len(group):
            return
        group.stop()
        kind = (
            "long-polling"
            if isinstance(group, LongPollGroup)
            else "priority"
            if group.is_unbatched
            else "stream"
        )
        if self._groups.get((group.feed, kind)) is group:
            del self._groups[group.feed, kind]
        if isinstance(group, Fanout):
            self.skipped_in_closed_fanouts += group.skipped_count


class _TokenGrant(NamedTuple):
    token: str | None
    expires: float
    stream: str


class TokenExpiry:
    """Tracker that ends a consumer's response when its token expires or is revoked.

    Consumers of a broker without authentication are not tracked.
    """

    def __init__(self, authority: Authenticator, now: Callable[[], float] = time.time) -> None:
        self._authority = authority
        self._now = now
        self._grants: dict[HttpConsumer, _TokenGrant] = {}

    def __len__(self) -> int:
        return len(self._grants)

    def track(self, consumer: HttpConsumer, token: str | None, access: Access, stream: str) -> None:
        """Start tracking the token with which a consumer reads `stream`."""
        if access is not OPEN_ACCESS:
            self._grants[consumer] = _TokenGrant(token, access.expires_at, stream)

    def untrack(self, consumer: HttpConsumer) -> None:
        """Stop tracking a consumer."""
        self._grants.pop(consumer, None)

    def end_expired(self) -> None:
        """End the responses of the consumers whose tokens have expired."""
        now = self._now()
        for consumer, grant in tuple(self._grants.items()):
            if grant.expires <= now:
                self._end_consumer(consumer)

    async def revalidate(self) -> None:
        """Validate all tokens again after a revocation or a change of permissions, and end the invalid consumers."""
        valid_until: dict[tuple[str | None, str], float] = {}
        for consumer, grant in tuple(self._grants.items()):
            key = (grant.token, grant.stream)
            if key not in valid_until:
                valid_until[key] = await self._valid_until(grant)
            if (
                consumer in self._grants and valid_until[key] <= self._now()
            ):  # It may have disconnected meanwhile.
                self._end_consumer(consumer)

    async def _valid_until(self, grant: _TokenGrant) -> float:
        try:
            access = await self._authority.access(grant.token)
            access.require_scope(Scope.SUBSCRIBE)
        except Overloaded:
            return grant.expires  # The token cannot be checked right now.
        except BrokerError:
            return -math.inf
        return access.expires_at if access.rights.may_consume(grant.stream) else -math.inf

    def _end_consumer(self, consumer: HttpConsumer) -> None:
        self.untrack(consumer)
        consumer.end_unauthorized()
