"""Source that mirrors a stream of another server. It reads /priority, so that a hop adds no batching delay.

Events keep their IDs, so duplicates are dropped. An event that returns to a stream it has passed through is
dropped there, so cycles of relays do not loop. After a lost connection the source resumes after its last event; a
persistent stream also does so after a restart. If the other server no longer has all missed events, a gap marker
takes their place.
"""

from __future__ import annotations

import asyncio
import logging
from itertools import islice

from triplewire.broker.config import PathsConfig, StreamConfig
from triplewire.broker.errors import ClientError, ConfigError
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.event_bodies import validate_event_body
from triplewire.broker.wire.gap_markers import parse_gap_marker
from triplewire.broker.wire.items import Item, ItemError
from triplewire.clients.streams.consumer import AsyncStreamConsumer
from triplewire.clients.streams.following import Gap
from triplewire.clients.streams.last_seen import LastSeen
from triplewire.clients.streams.progress import parse_event_timestamp
from triplewire.clients.streams.seen_events import MAX_RELAY_ARRIVAL_SKEW_S
from triplewire.clients.streams.settings import StreamSettings
from triplewire.clients.streams.urls import consume_url, is_tracker_url, publish_url
from triplewire.gates.identity import create_token_source
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.requests import MAX_REPLAY_OVERLAP_S

from .publishing import create_missed_period_marker, publish_with_retry

log = logging.getLogger("triplewire.gates.stream")

_FIRST_RETRY_DELAY_S = 0.2
_MAX_RETRY_DELAY_S = 60.0
_RESUME_REPLAY_OVERLAP_S = 10.0


def upstream_url(name: str, config: StreamConfig) -> str:
    """Return the URL from which to read the remote stream that the stream `name` mirrors.

    It is the /priority endpoint, which sends events without batching delay.

    Raises:
        ConfigError: The setting `url` is not the URL of a stream.
    """
    try:
        # Any of the stream's URLs may be configured.
        return consume_url(publish_url(config.url, "priority"))
    except ValueError as error:
        raise ConfigError(f"streams.{name}.url: {error}") from error


class RemoteStreamSource:
    """Source that publishes the events of the remote stream at `target_feed.config.url` to `target_feed`."""

    def __init__(self, target_feed: Feed, paths: PathsConfig) -> None:
        self.connection_count = 0  # initial attempts and successful reconnects
        self.upstream_gap_count = 0
        self.last_error = ""
        self._target_feed = target_feed
        self._upstream_url = upstream_url(target_feed.name, target_feed.config)
        self._pending_missed_event_markers: list[Item] = []  # published before the next events
        self._last_event_published_at = 0.0  # publication time of the last accepted event
        self._settings = StreamSettings(ca_file=target_feed.config.ca or None, backoff_longest_s=5.0)
        self._token_source = create_token_source(target_feed.config.login, target_feed.config, paths)

    async def run(self) -> None:
        """Mirror the remote stream, retrying after any client error, until the target stream ends."""
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        while not self._target_feed.closed:
            previous_number = self._target_feed.history.last_event_number
            try:
                await self._consume_upstream()
            except ClientError as error:
                self.last_error = str(error)
                log.warning("%s cannot read from %s: %.300s", self._target_feed.name, self._upstream_url, error)
            if self._target_feed.history.last_event_number > previous_number:
                backoff.reset()
            await asyncio.sleep(backoff.next_delay_s())

    async def _consume_upstream(self) -> None:
        url = self._upstream_url
        if is_tracker_url(url):  # A tracker may choose a different relay, also after a restart.
            url = f"{url}{'&' if '?' in url else '?'}overlap={self._choose_replay_overlap_s():g}"
        async with AsyncStreamConsumer(
            url,
            settings=self._settings,
            authorization=self._token_source,
            last_seen=self._resume_position(),
            compressed=False,
            commands=True,
            on_gap=self._on_upstream_events_missed,
            on_reconnect=self._on_connected,
        ) as consumer:
            self._on_connected()
            async for events in consumer.batches():
                markers = self._pending_missed_event_markers
                self._pending_missed_event_markers = []
                valid_events = [event for event in events if self._has_valid_event_body(event)]
                await publish_with_retry(self._target_feed, markers + valid_events, self._upstream_url)
                self._last_event_published_at = _earliest_event_time(events[-1], self._target_feed.history.clock())

    def _has_valid_event_body(self, event: Item) -> bool:
        """Return whether an event's body is safe for local consumers, since the other server may not validate it."""
        try:
            validate_event_body(event)
        except ItemError as error:
            log.warning(
                "%s skipped an invalid event from %s: %.200s",
                self._target_feed.name,
                self._upstream_url,
                error,
            )
            return False
        return True

    def _resume_position(self) -> LastSeen | None:
        """Return the IDs of the last two local events, from which to resume reading the remote stream.

        Gap markers are ignored, because other relays may lack them.
        """
        entries = (entry for entry in reversed([*self._target_feed.history]) if parse_gap_marker(entry.event) is None)
        newest = [*islice(entries, 2)]
        if not newest:
            return None
        self._last_event_published_at = _earliest_event_time(newest[0].event, newest[0].accepted_at)
        last_id = newest[0].event.event_id
        previous_id = newest[1].event.event_id if len(newest) > 1 else None
        return LastSeen(last_id, previous_id, published_at=self._last_event_published_at)

    def _choose_replay_overlap_s(self) -> float:
        """Return how many seconds of already received events to request again when reconnecting to the remote stream.

        The time is limited to the span of the local history, which detects the duplicates.

        No limit applies if nothing has been evicted yet.
        """
        history = self._target_feed.history
        if history.first_event_number == 1 or not len(history):
            return _RESUME_REPLAY_OVERLAP_S
        retained_s = history.newest_entries(1)[0].accepted_at - next(iter(history)).accepted_at
        return round(
            max(0.0, min(_RESUME_REPLAY_OVERLAP_S, retained_s - min(MAX_RELAY_ARRIVAL_SKEW_S, retained_s / 2))),
            3,
        )

    def _on_upstream_events_missed(self, gap: Gap) -> None:
        self.upstream_gap_count += 1
        if gap.missing is not None:
            log.warning("the upstream relay of %s could not fetch %s", self._target_feed.name, gap.missing)
        else:
            log.warning("%s may have missed events after %.60s", self._target_feed.name, gap.last_seen)
            self._pending_missed_event_markers.append(self._create_missed_events_marker())

    def _create_missed_events_marker(self) -> Item:
        """Create an event that warns consumers that events published since the last accepted one may be missing."""
        # One of several publishers may have been idle for this long at the previous relay.
        since = self._last_event_published_at - (MAX_REPLAY_OVERLAP_S if is_tracker_url(self._upstream_url) else 0.0)
        return create_missed_period_marker(self._target_feed, since, self._target_feed.history.clock())

    def _on_connected(self) -> None:
        self.connection_count += 1
        self.last_error = ""


def _earliest_event_time(event: Item, accepted_at: float) -> float:
    """Estimate when an event was published, as the earlier of its Timestamp header and `accepted_at`.

    `accepted_at` alone would be too late if a full disk delayed the event.
    """
    return min(accepted_at, parse_event_timestamp(event) or accepted_at)
