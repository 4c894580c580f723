"""A consumer's progress through a stream: where to resume, and whether events may be missing after resuming.

`SeenEvents` remembers the processed events, and the state file stores the last of them. `following.py`
explains the rules.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime
from urllib.parse import unquote

from triplewire.broker.wire.gap_markers import parse_gap_marker
from triplewire.broker.wire.items import Item
from triplewire.clients.protocol.flows import HttpReply

from .connecting import QueryParameters
from .last_seen import LastSeen, LastSeenPositionFile
from .seen_events import RelayResumePoint, SeenEvents, monotonic_time_s
from .servers import StreamServerSelector
from .settings import StreamSettings

# Seconds of overlap that the server covers. Present only if the server has the `last-seen` event.
_REPLAY_OVERLAP_HEADER = "triplewire-overlap"
_GAP_HEADER = "triplewire-gap"
_HISTORY_START_HEADER = "triplewire-history-after"
# Start position of a connection without `last-seen`, in case the connection is lost before its first event.
_RESUME_POSITION_HEADER = "triplewire-position"
_START_POSITION_PREFIX = "alive:"
_SECONDS_PATTERN = re.compile(r"[0-9]{1,9}(\.[0-9]{1,9})?")
_OVERLAP_HEADER_PRECISION_S = 0.001  # The header has millisecond precision.
_MAX_LAST_SEEN_AGE_S = 999_999_999  # The protocol allows nine digits.


class ConsumerProgress:
    """A consumer's position in a stream, with the state for dropping duplicates and detecting lost events.

    `last_seen_position` is where a previous process stopped, and `state_file` the file to save it in. `clock` returns
    monotonic time, and `wall_clock` Unix time.
    """

    def __init__(
        self,
        settings: StreamSettings,
        servers: StreamServerSelector,
        last_seen_position: LastSeen | None,
        *,
        state_file: LastSeenPositionFile | None = None,
        clock: Callable[[], float] = monotonic_time_s,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self._resume_replay_overlap_s = settings.overlap_s
        self._servers = servers
        self._state_file = state_file
        self._wall_clock = wall_clock
        self._last_seen_position = self._saved_position = self._initial_position = last_seen_position
        previous_ids = (
            filter(None, (last_seen_position.previous_event_id, last_seen_position.last_event_id))
            if last_seen_position is not None
            else ()
        )
        self._seen_events = SeenEvents(settings.remembered_ids, clock, previous_ids, self._saved_position_age_s())
        self._chunk_received_at = math.inf  # Unix time of the current chunk
        self._publisher_clock_skew_s = 0.0  # lower bound of how far a publisher's clock is ahead
        self._resume_after_event_id: str | None = None  # `last-seen` of the current connection
        self._resume_point: RelayResumePoint | None = None
        self._first_event_may_follow_gap = False
        self._origin_streams_with_possible_gap: set[str] = set()  # Their first event may also follow a gap.
        self._stream_id: str | None = None  # of the current connection, once it has sent something
        self._should_check_order = False  # of the current connection
        self._is_position_in_old_order = False  # The server has restarted since it sent the last event.

    def __contains__(self, event_id: str) -> bool:
        """Return whether `event_id` is among the remembered IDs of events that the consumer has processed."""
        return event_id in self._seen_events

    @property
    def last_seen_event_id(self) -> str | None:
        """The ID of the last event that the application has finished with, after which the consumer would resume."""
        return self._last_seen_position.last_event_id if self._last_seen_position is not None else None

    def build_resume_query_parameters(self, url: str) -> QueryParameters:
        """Return the query parameters with which the consumer resumes after its last event at the server `url`.

        If that server may order events differently, they also request some seconds of earlier events (the overlap).
        """
        position, servers = self._last_seen_position, self._servers
        self._resume_after_event_id = self._resume_point = None
        if position is None:
            return ()
        is_other_relay = servers.current_relay_url is not None and url != servers.current_relay_url
        resume_point = (
            self._seen_events.choose_resume_point(self._resume_replay_overlap_s)
            if servers.has_several_servers
            else None
        )
        self._resume_point = resume_point
        self._resume_after_event_id = (
            resume_point.event_id if resume_point is not None else position.previous_event_id or position.last_event_id
        )
        if self._is_position_in_old_order:
            overlap_s = self._resume_replay_overlap_s
            if resume_point is not None:
                overlap_s = max(overlap_s, resume_point.replay_before_event_s)
        elif resume_point is not None:
            overlap_s = resume_point.replay_before_event_s
        elif not is_other_relay:
            self._should_check_order = True
            return (("last-seen", self._resume_after_event_id),)
        elif self._resume_after_event_id.startswith(_START_POSITION_PREFIX):
            overlap_s = 0.0  # Earlier events precede the first connection.
        else:
            overlap_s = self._resume_replay_overlap_s
        self._should_check_order = (
            not is_other_relay and not self._is_position_in_old_order and overlap_s < self._resume_replay_overlap_s
        )
        age_s = self._seen_events.max_resume_event_age_s(resume_point)
        # The same relay has evicted an event that it does not know, so its whole history is newer and is needed.
        should_send_away = is_other_relay and age_s <= _MAX_LAST_SEEN_AGE_S
        return (
            ("last-seen", self._resume_after_event_id),
            ("overlap", f"{overlap_s:.3f}".rstrip("0").rstrip(".")),
            *([("away", str(math.ceil(age_s)))] if should_send_away else []),
        )

    def on_connected(self, reply: HttpReply) -> None:
        """Determine from a new connection's response headers whether events may have been lost while reconnecting.

        The connection must have been opened with the most recent `build_resume_query_parameters`.
        """
        last_position = self._last_seen_position
        resume_point = self._resume_point
        overlap_header = reply.headers.get(_REPLAY_OVERLAP_HEADER)
        # If the server knows the `last-seen` event, it also has all later events.
        self._first_event_may_follow_gap = (
            last_position is not None
            and self._resume_after_event_id != last_position.last_event_id
            and overlap_header is None
        )
        self._stream_id = None
        if last_position is not None and _GAP_HEADER in reply.headers:
            self._should_check_order = False  # The server sends all that it has.
            # Nothing is missing if the history starts right after the last event, as is usual with a narrow filter.
            history_start = unquote(reply.headers.get(_HISTORY_START_HEADER, ""))
            # Programs start with a made-up ID to get all events. That is no gap if the server has dropped none.
            if history_start or last_position is not self._initial_position:
                self._first_event_may_follow_gap = history_start != last_position.last_event_id or (
                    self._servers.has_several_servers and self._first_event_may_follow_gap
                )
        self._origin_streams_with_possible_gap.clear()
        if self._is_position_in_old_order and overlap_header is not None:
            # The server may have evicted one publisher's new events while it fetched the old ones of another.
            self._origin_streams_with_possible_gap = self._seen_events.origin_streams_idle_since(math.inf)
        elif resume_point is not None and overlap_header is not None and _SECONDS_PATTERN.fullmatch(overlap_header):
            covered_s = float(overlap_header) + _OVERLAP_HEADER_PRECISION_S
            if covered_s < resume_point.replay_before_event_s:
                self._origin_streams_with_possible_gap = self._seen_events.origin_streams_idle_since(
                    resume_point.event_received_at - covered_s
                )
        self._seen_events.on_connected(
            self._seen_events.max_resume_event_age_s(resume_point) if last_position is not None else None
        )
        position_header = reply.headers.get(_RESUME_POSITION_HEADER)
        if last_position is None and position_header:
            self._last_seen_position = LastSeen(unquote(position_header), relay_url=self._get_relay_url())

    def check_for_new_order(self, events: Sequence[Item]) -> bool:
        """Return whether received events show that the server has another order than the request assumed.

        The caller must then discard them, and connect again. This must be called for all received events.
        """
        if self._stream_id is not None:
            return False
        self._stream_id = next((event.aggregator_ids[-1] for event in events if event.aggregator_ids), None)
        position = self._last_seen_position
        if position is None or self._stream_id is None:
            return False
        if position.stream_id is None:
            if position.last_event_id.startswith(_START_POSITION_PREFIX) and self._resume_after_event_id is None:
                self._last_seen_position = replace(position, stream_id=self._stream_id)
            return False
        if not self._should_check_order or position.stream_id == self._stream_id:
            return False
        self._is_position_in_old_order = True
        return True

    def on_data_received(self) -> None:
        """Record the current time as the arrival time of the events in the chunk that was just received."""
        self._seen_events.on_data_received()
        self._chunk_received_at = self._wall_clock()

    def may_have_missed_events_before(self, event: Item, *, is_duplicate: bool) -> bool:
        """Return whether events before `event` may have been lost while the consumer reconnected.

        This must be called for every received event except gap markers.
        """
        first_may_follow_gap = self._first_event_may_follow_gap
        self._first_event_may_follow_gap = False
        origin = _get_origin_stream_id(event)
        is_outside_overlap = origin in self._origin_streams_with_possible_gap
        self._origin_streams_with_possible_gap.discard(origin)
        return not is_duplicate and (first_may_follow_gap or is_outside_overlap)

    def record_processed_event(self, event: Item) -> None:
        """Remember an event's ID in order to drop duplicates, and make the event the position to resume after.

        Commands and gap markers are remembered, but do not change the position.
        """
        if parse_gap_marker(event) is not None:
            # A gap marker is not a position, because another relay may have no gap.
            self._seen_events.add_gap_marker_id(event.event_id)
            return
        self._seen_events.add(event.event_id, _get_origin_stream_id(event), self._delivery_delay_s(event))
        if event.command is None and self.last_seen_event_id != event.event_id:
            position = self._last_seen_position
            previous_id = self.last_seen_event_id
            if position is not None and position.stream_id not in {None, self._stream_id}:
                previous_id = None  # In this server's order, it can come after events that have not arrived yet.
            self._last_seen_position = LastSeen(
                event.event_id, previous_id, self._get_relay_url(), stream_id=self._stream_id
            )
            self._is_position_in_old_order = False

    def save_position(self) -> None:
        """Write the ID of the last processed event to the state file, if there is one and the ID has changed."""
        position = self._last_seen_position
        if self._state_file is not None and position is not None and position != self._saved_position:
            age_s = self._seen_events.max_resume_event_age_s() if position.relay_url is not None else math.inf
            timestamp = round(self._wall_clock() - age_s, 3) if math.isfinite(age_s) else None
            self._state_file.save(replace(position, published_at=timestamp))
            self._saved_position = position

    def _get_relay_url(self) -> str | None:
        """Return the URL of the current server if the stream has several, or else None."""
        return self._servers.current_relay_url if self._servers.has_several_servers else None

    def _delivery_delay_s(self, event: Item) -> float:
        """Return the time from an event's timestamp to its arrival, or infinity if it has no timestamp."""
        published = parse_event_timestamp(event)
        if published is None:
            return math.inf
        delay_s = self._chunk_received_at - published
        self._publisher_clock_skew_s = max(self._publisher_clock_skew_s, -delay_s)
        return delay_s + self._publisher_clock_skew_s

    def _saved_position_age_s(self) -> float:
        """Return the seconds since the last event that a previous process saw was published, or infinity if unknown."""
        timestamp = self._last_seen_position.published_at if self._last_seen_position is not None else None
        age_s = self._wall_clock() - timestamp if timestamp is not None else math.inf
        return age_s if age_s >= 0 else math.inf  # Negative if the clock was set back.


def parse_event_timestamp(event: Item) -> float | None:
    """Return an event's Timestamp as Unix time by the publisher's clock, or None if it is missing or invalid."""
    try:
        timestamp = datetime.fromisoformat(event.timestamp or "")
    except ValueError:
        return None
    return timestamp.timestamp() if timestamp.tzinfo is not None else None


def _get_origin_stream_id(event: Item) -> str:
    """Return the ID of the stream to which an event was first published.

    All relays deliver the events that were first published to the same stream in the same order.
    """
    return event.aggregator_ids[0] if event.aggregator_ids else event.source_id
