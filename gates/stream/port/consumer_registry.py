"""Bookkeeping for the consumers and long polls on the stream port, and for the expiry of their tokens."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import NamedTuple, TypeAlias

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.errors import BrokerError, Overloaded
from triplewire.broker.rights import NO_GRAPHS, UNRESTRICTED_ACCESS, Access, GraphSet, Scope
from triplewire.broker.security.authority import Authenticator
from triplewire.gates.stream.accounts import StreamQuotaReservation
from triplewire.gates.stream.fanout.consumers import HttpConsumer
from triplewire.gates.stream.fanout.fanout import FanoutCounts, StreamFanout
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.requests import ReplayParameters

from .delivery_mode import DeliveryMode
from .notices import Notices
from .polls import LongPoll, LongPollGroup
from .protocol import StreamPortConnection

FanoutOrLongPollGroup: TypeAlias = StreamFanout | LongPollGroup


class ConsumerRegistry:
    """Registry of the clients that read streams, grouped by the stream and the endpoint that they read.

    Each group is a `StreamFanout` or a `LongPollGroup`, and exists for as long as it has clients.
    """

    def __init__(self, config: StreamGateConfig, token_expiry_monitor: ConsumerTokenExpiryMonitor) -> None:
        """Create an empty registry.

        Consumers that disconnect are also removed from the token monitor `token_expiry_monitor`.
        """
        self.consumer_count = 0
        self.rejected_consumer_count = 0  # consumers over the limit
        self._fanout_counts = FanoutCounts()
        self._long_poll_groups: set[LongPollGroup] = set()
        self._config = config
        self._token_expiry_monitor = token_expiry_monitor
        self._groups_by_feed_and_endpoint: dict[tuple[Feed, str], FanoutOrLongPollGroup] = {}
        # Only for consumers with a quota.
        self._quota_reservations_by_consumer: dict[HttpConsumer, tuple[StreamQuotaReservation, ...]] = {}

    def __len__(self) -> int:
        return len(self._groups_by_feed_and_endpoint)

    @property
    def active_format_count(self) -> int:
        """The number of combinations of stream and wire format that have consumers."""
        return self._fanout_counts.active_formats

    @property
    def slow_consumer_skip_count(self) -> int:
        """The number of times since the start that a batch was not written to a consumer because it read too slowly."""
        return self._fanout_counts.slow_consumer_skips

    def check_consumer_limit(self) -> None:
        """Raise `Overloaded` if the limit `stream.consumers` is reached."""
        if self.consumer_count >= self._config.consumers:
            self.rejected_consumer_count += 1
            raise Overloaded("too many consumers (stream.consumers)")

    def add_consumer(
        self,
        connection: StreamPortConnection,
        feed: Feed,
        mode: DeliveryMode,
        replay: ReplayParameters,
        *,
        unbatched: bool,
        quota_slots: tuple[StreamQuotaReservation, ...] = (),
    ) -> HttpConsumer:
        """Start streaming the events of `feed` over an HTTP connection, and return the consumer that takes it over.

        The consumer holds the given quota reservations, and that of the connection, until it leaves.
        """
        kind = "priority" if unbatched else "stream"
        fanout = self._groups_by_feed_and_endpoint.get((feed, kind))
        if not isinstance(fanout, StreamFanout):
            fanout = self._groups_by_feed_and_endpoint[feed, kind] = StreamFanout(
                feed,
                self._config,
                self._on_consumer_disconnected,
                sends_events_immediately=unbatched,
                counts=self._fanout_counts,
            )
        self.consumer_count += 1
        feed.adjust_consumer_count(1)
        if connection.quota_reservation is not None:
            quota_slots = (*quota_slots, connection.quota_reservation)
            connection.quota_reservation = None
        consumer = fanout.add_consumer(
            connection.detach_transport(), mode.response_encoding, replay, mode.response_head
        )
        if quota_slots:
            self._quota_reservations_by_consumer[consumer] = quota_slots
        return consumer

    def add_long_poll(
        self,
        connection: StreamPortConnection,
        feed: Feed,
        started_at: float,
        *,
        json: bool,
        gzip: bool,
        notices: Notices = (),
        seen_number: int = 0,
    ) -> None:
        """Make a long poll wait for the feed's next batch."""
        polls = self._groups_by_feed_and_endpoint.get((feed, "long-polling"))
        if not isinstance(polls, LongPollGroup):
            polls = self._groups_by_feed_and_endpoint[feed, "long-polling"] = LongPollGroup(
                feed, self._remove_consumer_group_if_empty
            )
            self._long_poll_groups.add(polls)
        polls.add(
            LongPoll(
                poll_group=polls,
                connection=connection,
                wants_json=json,
                wants_gzip=gzip,
                started_at=started_at,
                notices=notices,
                seen_number=seen_number,
            )
        )

    def expire_long_polls(self, cutoff: float) -> None:
        """Send an empty response to the long polls that started waiting at or before `cutoff`."""
        for group in tuple(self._long_poll_groups):
            group.expire_old_polls(cutoff)

    def end_responses_of_cut_off_streams(self) -> None:
        """End the responses of streams that cannot reach their other relays, so that clients go elsewhere."""
        for group in tuple(self._groups_by_feed_and_endpoint.values()):
            if group.feed.is_cut_off_from_relays:
                group.end_all_responses()

    def end_all_responses(self) -> None:
        """End the responses of all consumers and long polls."""
        for group in tuple(self._groups_by_feed_and_endpoint.values()):
            group.end_all_responses()

    def abort_all_connections(self) -> None:
        """Abort the consumers that have not read the end of their response."""
        for group in tuple(self._groups_by_feed_and_endpoint.values()):
            group.abort_all_connections()

    def _on_consumer_disconnected(self, fanout: StreamFanout, consumer: HttpConsumer) -> None:
        self.consumer_count -= 1
        fanout.feed.adjust_consumer_count(-1)
        for quota_slot in self._quota_reservations_by_consumer.pop(consumer, ()):
            quota_slot.release()
        self._token_expiry_monitor.untrack_consumer(consumer)
        self._remove_consumer_group_if_empty(fanout)

    def _remove_consumer_group_if_empty(self, group: FanoutOrLongPollGroup) -> None:
        """Remove a group of a stream's readers if it has no clients left, and unregister its listeners from the stream.

        A filtered view or a closed stream can then be freed.
        """
        if len(group):
            return
        group.stop_listening_to_feed()
        kind = (
            "long-polling"
            if isinstance(group, LongPollGroup)
            else "priority"
            if group.sends_events_immediately
            else "stream"
        )
        if self._groups_by_feed_and_endpoint.get((group.feed, kind)) is group:
            del self._groups_by_feed_and_endpoint[group.feed, kind]
        if isinstance(group, LongPollGroup):
            self._long_poll_groups.discard(group)


class _ConsumerTokenGrant(NamedTuple):
    token: str | None
    expires_at: float
    stream_name: str
    source_graphs: GraphSet


class ConsumerTokenExpiryMonitor:
    """Monitor that ends a consumer's response when its token expires or is revoked.

    Consumers of a broker without authentication are not tracked.
    """

    def __init__(self, authenticator: Authenticator, wall_clock: Callable[[], float] = time.time) -> None:
        self._authenticator = authenticator
        self._wall_clock = wall_clock
        self._token_grants_by_consumer: dict[HttpConsumer, _ConsumerTokenGrant] = {}

    def __len__(self) -> int:
        return len(self._token_grants_by_consumer)

    def track_consumer(
        self,
        consumer: HttpConsumer,
        token: str | None,
        access: Access,
        stream: str,
        source_graphs: GraphSet = NO_GRAPHS,
    ) -> None:
        """Start tracking the token with which a consumer reads `stream`, whose data comes from `source_graphs`."""
        if access is not UNRESTRICTED_ACCESS:
            self._token_grants_by_consumer[consumer] = _ConsumerTokenGrant(
                token, access.expires_at, stream, source_graphs
            )

    def untrack_consumer(self, consumer: HttpConsumer) -> None:
        """Stop watching a consumer's token for expiry and revocation."""
        self._token_grants_by_consumer.pop(consumer, None)

    def disconnect_expired_consumers(self) -> None:
        """End the responses of the consumers whose tokens have expired."""
        now = self._wall_clock()
        for consumer, grant in tuple(self._token_grants_by_consumer.items()):
            if grant.expires_at <= now:
                self._end_consumer_response(consumer)

    async def revalidate_tokens(self) -> None:
        """Validate all consumers' tokens again, and end the responses of those that may no longer read their stream.

        This is called after a revocation or a change of permissions.
        """
        valid_until: dict[tuple[str | None, str], float] = {}
        for consumer, grant in tuple(self._token_grants_by_consumer.items()):
            key = (grant.token, grant.stream_name)
            if key not in valid_until:
                valid_until[key] = await self._fetch_token_expiry_time(grant)
            # The consumer may have disconnected meanwhile.
            if consumer in self._token_grants_by_consumer and valid_until[key] <= self._wall_clock():
                self._end_consumer_response(consumer)

    async def _fetch_token_expiry_time(self, grant: _ConsumerTokenGrant) -> float:
        try:
            access = await self._authenticator.verify_token(grant.token)
            access.require_scope(Scope.SUBSCRIBE)
        except Overloaded:
            return grant.expires_at  # The token cannot be checked right now.
        except BrokerError:
            return -math.inf
        return access.expires_at if access.rights.may_consume(grant.stream_name, grant.source_graphs) else -math.inf

    def _end_consumer_response(self, consumer: HttpConsumer) -> None:
        self.untrack_consumer(consumer)
        consumer.end_for_invalid_token()
