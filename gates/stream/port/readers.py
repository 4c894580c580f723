"""Bookkeeping for the consumers and long polls on the stream port, and for the expiry of their tokens."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, ValuesView
from typing import NamedTuple, TypeAlias

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.errors import BrokerError, Overloaded
from triplewire.broker.rights import OPEN, Access, Scope
from triplewire.broker.security.authority import Judge
from triplewire.gates.stream.accounts import Hold
from triplewire.gates.stream.fanout.consumers import Consumer
from triplewire.gates.stream.fanout.fanout import Fanout
from triplewire.gates.stream.feed import Feed

from .delivery_mode import DeliveryMode
from .polls import Poll, Polls
from .protocol import Connection
from .requests import Past

Reader: TypeAlias = Fanout | Polls


class Readers:
    """One `Fanout` or `LongPollGroup` for each feed and endpoint, for as long as that group has clients."""

    def __init__(self, config: StreamGateConfig, expiry: TokenExpiry) -> None:
        """Create an empty registry. Consumers that disconnect are also removed from `expiry`."""
        self.consumers = 0
        self.shed = 0  # consumers over the limit
        self.skipped = 0
        self._config = config
        self._token_expiry = expiry
        self._readers: dict[tuple[Feed, str], Reader] = {}
        self._places: dict[Consumer, tuple[Hold, ...]] = {}  # only for consumers with a quota

    def __len__(self) -> int:
        return len(self._readers)

    def values(self) -> ValuesView[Reader]:
        """Return all fan-outs and long-poll groups."""
        return self._readers.values()

    @property
    def lanes(self) -> int:
        """The number of outputs with consumers, in all fan-outs."""
        return sum(group.lanes for group in self._readers.values() if isinstance(group, Fanout))

    @property
    def skipped_in_all(self) -> int:
        """The number of times that a slow consumer was skipped, in all past and present fan-outs."""
        skipped_in_open_fanouts = sum(
            group.skipped for group in self._readers.values() if isinstance(group, Fanout)
        )
        return self.skipped + skipped_in_open_fanouts

    def check(self) -> None:
        """Raise `Overloaded` if the limit `stream.consumers` is reached."""
        if self.consumers >= self._config.consumers:
            self.shed += 1
            raise Overloaded("too many consumers (stream.consumers)")

    def follow(  # noqa: PLR0913 - the parts of a consumer
        self,
        connection: Connection,
        feed: Feed,
        mode: DeliveryMode,
        replay: Past,
        *,
        now: bool,
        places: tuple[Hold, ...] = (),
    ) -> Consumer:
        """Turn a connection into a consumer, which holds `quota_slots` and the connection's slot until it leaves."""
        kind = "priority" if now else "stream"
        fanout = self._readers.get((feed, kind))
        if not isinstance(fanout, Fanout):
            fanout = self._readers[feed, kind] = Fanout(feed, self._config, self._left, now=now)
        self.consumers += 1
        feed.followed(1)
        if connection.place is not None:
            places = (*places, connection.place)
            connection.place = None
        consumer = fanout.follow(connection.leave(), mode.key, replay, mode.head)
        if places:
            self._places[consumer] = places
        return consumer

    def wait(self, connection: Connection, feed: Feed, started_at: float, *, json: bool, gzip: bool) -> None:
        """Make a long poll wait for the feed's next batch."""
        polls = self._readers.get((feed, "long-polling"))
        if not isinstance(polls, Polls):
            polls = self._readers[feed, "long-polling"] = Polls(feed, self._remove_if_empty)
        polls.wait(Poll(polls, connection, json, gzip, started_at))

    def expire(self, cutoff: float) -> None:
        """Send an empty response to the long polls that started waiting at or before `cutoff`."""
        for group in tuple(self._readers.values()):
            if isinstance(group, Polls):
                group.expire(cutoff)

    def end_absent(self) -> None:
        """End the responses for streams that are cut off from their overlay, so that clients go to another relay."""
        for group in tuple(self._readers.values()):
            if group.feed.absent:
                group.end()

    def end(self) -> None:
        """End the responses of all consumers and long polls."""
        for group in tuple(self._readers.values()):
            group.end()

    def cut(self) -> None:
        """Abort the consumers that have not read the end of their response."""
        for group in tuple(self._readers.values()):
            group.cut()

    def _left(self, fanout: Fanout, consumer: Consumer) -> None:
        self.consumers -= 1
        fanout.feed.followed(-1)
        for quota_slot in self._places.pop(consumer, ()):
            quota_slot.give()
        self._token_expiry.drop(consumer)
        self._remove_if_empty(fanout)

    def _remove_if_empty(self, group: Reader) -> None:
        """Remove a group without clients, so that its filtered feed or closed stream can be freed."""
        if len(group):
            return
        group.stop()
        kind = "long-polling" if isinstance(group, Polls) else "priority" if group.now else "stream"
        if self._readers.get((group.feed, kind)) is group:
            del self._readers[group.feed, kind]
        if isinstance(group, Fanout):
            self.skipped += group.skipped


class _TokenGrant(NamedTuple):
    token: str | None
    expires: float
    stream: str


class TokenExpiry:
    """Tracker that ends a consumer's response when its token expires or is revoked.

    Consumers of a broker without authentication are not tracked.
    """

    def __init__(self, authority: Judge, now: Callable[[], float] = time.time) -> None:
        self._authority = authority
        self._now = now
        self._held: dict[Consumer, _TokenGrant] = {}

    def __len__(self) -> int:
        return len(self._held)

    def hold(self, consumer: Consumer, token: str | None, access: Access, stream: str) -> None:
        """Start tracking the token with which a consumer reads `stream`."""
        if access is not OPEN:
            self._held[consumer] = _TokenGrant(token, access.expires, stream)

    def drop(self, consumer: Consumer) -> None:
        """Stop tracking a consumer."""
        self._held.pop(consumer, None)

    def expire(self) -> None:
        """End the responses of the consumers whose tokens have expired."""
        now = self._now()
        for consumer, grant in tuple(self._held.items()):
            if grant.expires <= now:
                self._end(consumer)

    async def judge_again(self) -> None:
        """Validate all tokens again after a revocation or a change of permissions, and end the invalid consumers."""
        valid_until: dict[tuple[str | None, str], float] = {}
        for consumer, grant in tuple(self._held.items()):
            key = (grant.token, grant.stream)
            if key not in valid_until:
                valid_until[key] = await self._valid_until(grant)
            if (
                consumer in self._held and valid_until[key] <= self._now()
            ):  # It may have disconnected meanwhile.
                self._end(consumer)

    async def _valid_until(self, grant: _TokenGrant) -> float:
        try:
            access = await self._authority.access(grant.token)
            access.need(Scope.SUBSCRIBE)
        except Overloaded:
            return grant.expires  # The token cannot be checked right now.
        except BrokerError:
            return -math.inf
        return access.expires if access.rights.may_follow(grant.stream) else -math.inf

    def _end(self, consumer: Consumer) -> None:
        self.drop(consumer)
        consumer.end()
