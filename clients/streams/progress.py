"""A consumer's progress through a stream: where to resume, and whether events may be missing after resuming.

`SeenEvents` remembers the processed events, and the state file stores the last of them. `following.py`
explains the rules.
"""

from __future__ import annotations

import math
import re
import time
import zlib
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from urllib.parse import unquote

from triplewire.broker.wire.gap_markers import parse_gap_marker
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, Item, ItemError
from triplewire.broker.wire.positions import (
    HISTORY_GAP_EVENT_TYPE,
    POSITION_PREFIX,
    Position,
    create_history_gap_event,
    get_position_after,
    parse_position,
)
from triplewire.clients.protocol.flows import HttpReply

from .connecting import QueryParameters
from .last_seen import LastSeen, LastSeenPositionFile
from .seen_events import EventChecksums, RelayResumePoint, SeenEvents, monotonic_time_s
from .servers import StreamServerSelector
from .settings import StreamSettings

# Seconds of overlap that the server covers. Present only if the server has the `last-seen` event.
_REPLAY_OVERLAP_HEADER = "triplewire-overlap"
_EPOCH_HEADER = "triplewire-epoch"
_GAP_HEADER = "triplewire-gap"
_HISTORY_START_HEADER = "triplewire-history-after"
# Start position of a connection without `last-seen` or with a gap, in case it is lost before its first event.
_RESUME_POSITION_HEADER = "triplewire-position"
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
        self._last_seen_position = self._saved_position = last_seen_position
        previous_ids = (
            filter(None, (last_seen_position.previous_event_id, last_seen_position.last_event_id))
            if last_seen_position is not None
            else ()
        )
        self._seen_events = SeenEvents(settings.remembered_ids, clock, previous_ids, self._saved_position_age_s())
        if last_seen_position is not None:
            event_ids = (last_seen_position.last_event_id, last_seen_position.previous_event_id)
            for event_id, checksum in zip(event_ids, last_seen_position.body_checksums, strict=False):
                if event_id is not None:
                    self._seen_events.checksums_by_id[event_id] = EventChecksums(checksum)
        self._chunk_received_at = math.inf  # Unix time of the current chunk
        self._publisher_clock_skew_s = 0.0  # lower bound of how far a publisher's clock is ahead
        self._resume_after_event_id: str | None = None  # `last-seen` of the current connection
        self._resume_point: RelayResumePoint | None = None
        self._first_event_may_follow_gap = False
        self._origin_streams_with_possible_gap: set[str] = set()  # Their first event may also follow a gap.
        self._epoch = ""  # of the current connection; empty if its server has no positions
        self._expected_stream_id: str | None = None  # if only the first event can show that the server has restarted

    def has_processed(self, event: Item) -> bool:
        """Return whether the consumer remembers that it has processed an event with this ID and body."""
        return self._seen_events.has_event(event)

    @property
    def last_seen(self) -> LastSeen | None:
        """The position after which the consumer would resume."""
        return self._last_seen_position

    @property
    def last_seen_event_id(self) -> str | None:
        """The ID of the last event that the application has finished with, after which the consumer would resume."""
        return self._last_seen_position.last_event_id if self._last_seen_position is not None else None

    def build_resume_query_parameters(self, url: str) -> QueryParameters:
        """Return the query parameters with which the consumer resumes after its last event at the server `url`.

        If that server may order events differently, they also request some seconds of earlier events (the overlap).
        """
        last_seen, servers = self._last_seen_position, self._servers
        self._resume_after_event_id = self._resume_point = self._expected_stream_id = None
        if last_seen is None:
            return ()
        if servers.has_several_servers:
            self._resume_point = self._seen_events.choose_resume_point(self._resume_replay_overlap_s)
        is_other_relay = servers.current_relay_url is not None and url != servers.current_relay_url
        position = last_seen.position or last_seen.last_event_id
        parameters: QueryParameters
        if is_other_relay or parse_position(position) is None:
            parameters = self._build_parameters_for_any_order(last_seen, is_other_relay=is_other_relay)
        else:
            self._resume_point = None
            parameters = (("last-seen", position),)
            # The server ignores the overlap unless it has restarted with another order.
            if "overlap=" not in url:
                parameters += (("overlap", _format_seconds(self._resume_replay_overlap_s)),)
        if "past-events-limit=" in url and _is_from_server(last_seen):
            parameters += (("past-events-limit", ""),)  # The limit was meant for the first connection.
        return parameters

    def _build_parameters_for_any_order(self, last_seen: LastSeen, *, is_other_relay: bool) -> QueryParameters:
        """Return the parameters for another relay, or for a server that has not named its history."""
        resume_point = self._resume_point
        event_id = last_seen.previous_event_id or last_seen.last_event_id
        if resume_point is not None:
            event_id = resume_point.event_id
        self._resume_after_event_id = event_id
        if not is_other_relay:
            self._expected_stream_id = last_seen.stream_id
        if resume_point is not None:
            overlap_s = resume_point.replay_before_event_s
        elif not is_other_relay:
            return (("last-seen", event_id),)
        elif event_id.startswith(POSITION_PREFIX):
            overlap_s = 0.0  # Earlier events precede the first connection.
        else:
            overlap_s = self._resume_replay_overlap_s
        parameters = {"last-seen": event_id, "overlap": _format_seconds(overlap_s)}
        age_s = self._seen_events.max_resume_event_age_s(resume_point)
        # The same relay has evicted an event that it does not know, so its whole history is newer and is needed.
        if is_other_relay and age_s <= _MAX_LAST_SEEN_AGE_S:
            parameters["away"] = str(math.ceil(age_s))
        if newest := parse_position(last_seen.position or last_seen.last_event_id):
            checksums = self._seen_events.checksums_by_id.get(event_id)
            start = parse_position(event_id) or Position(event_id, checksums.fingerprint if checksums else "")
            parameters["last-seen"] = start._replace(epoch="").encode()
            parameters["newest-seen"] = newest._replace(epoch="").encode()
        return tuple(parameters.items())

    def on_connected(self, reply: HttpReply) -> Item | None:
        """Read a new connection's response headers, and return the event that stands for the gap that they report.

        The connection must have been opened with the most recent `build_resume_query_parameters`. The caller must pass
        that event to `record_processed_event` once the application knows of the gap.
        """
        last_seen = self._last_seen_position
        resume_point = self._resume_point
        self._epoch = reply.headers.get(_EPOCH_HEADER, "")
        overlap_header = reply.headers.get(_REPLAY_OVERLAP_HEADER)
        has_server_decided = bool(self._epoch) or _GAP_HEADER in reply.headers or overlap_header is not None
        self._first_event_may_follow_gap = (
            not has_server_decided
            and last_seen is not None
            and self._resume_after_event_id not in {None, last_seen.last_event_id}
        )
        self._origin_streams_with_possible_gap.clear()
        if resume_point is not None and overlap_header is not None and _SECONDS_PATTERN.fullmatch(overlap_header):
            covered_s = float(overlap_header) + _OVERLAP_HEADER_PRECISION_S
            if covered_s < resume_point.replay_before_event_s:
                self._origin_streams_with_possible_gap = self._seen_events.origin_streams_idle_since(
                    resume_point.event_received_at - covered_s
                )
        self._seen_events.on_connected(
            self._seen_events.max_resume_event_age_s(resume_point) if last_seen is not None else None
        )
        start = unquote(reply.headers.get(_RESUME_POSITION_HEADER, ""))
        if last_seen is not None and self._is_gap_reported(reply, last_seen):
            self._expected_stream_id = None
            try:
                return create_history_gap_event(start or POSITION_PREFIX)
            except ItemError:
                return create_history_gap_event(POSITION_PREFIX)
        if last_seen is None and start:
            self._last_seen_position = LastSeen(start, relay_url=self._get_relay_url())
        else:
            self._move_to(start)
        return None

    def _is_gap_reported(self, reply: HttpReply, last_seen: LastSeen) -> bool:
        if _GAP_HEADER not in reply.headers:
            return False
        history_start = unquote(reply.headers.get(_HISTORY_START_HEADER, ""))
        if last_seen.position is None and history_start == last_seen.last_event_id:
            return False  # The server lacks only the last event, which the consumer has asked for again.
        # Programs start with a made-up ID to get all events. That is no gap if the server has dropped none.
        return bool(history_start) or _is_from_server(last_seen)

    def _move_to(self, position: str) -> None:
        """Resume at a position that the current server has sent, if it is one."""
        if self._last_seen_position is not None and parse_position(position) is not None:
            self._last_seen_position = replace(
                self._last_seen_position, position=position, relay_url=self._get_relay_url()
            )

    def on_data_received(self) -> None:
        """Record the current time as the arrival time of the events in the chunk that was just received."""
        self._seen_events.on_data_received()
        self._chunk_received_at = self._wall_clock()

    def may_have_missed_events_before(self, event: Item, *, is_duplicate: bool) -> bool:
        """Return whether `event` shows a gap that the server could not report when the consumer connected.

        This must be called for every received event except gap markers.
        """
        expected_stream_id = self._expected_stream_id
        self._expected_stream_id = None
        if expected_stream_id is not None and _get_stream_id(event) not in {None, expected_stream_id}:
            self._first_event_may_follow_gap = False
            return True
        first_may_follow_gap = self._first_event_may_follow_gap
        self._first_event_may_follow_gap = False
        origin = _get_origin_stream_id(event)
        is_outside_overlap = origin in self._origin_streams_with_possible_gap
        self._origin_streams_with_possible_gap.discard(origin)
        return not is_duplicate and (first_may_follow_gap or is_outside_overlap)

    def record_processed_event(self, event: Item) -> bool:
        """Remember an event's ID in order to drop duplicates, and make the event the position to resume after.

        Commands and gap markers are remembered, but do not change the position. The ID of a heartbeat is a position.
        Return whether the event is new, and was published by someone.
        """
        if event.command == HEARTBEAT_COMMAND or is_history_gap_event(event):
            self._move_to(event.event_id)
            return False
        if parse_gap_marker(event) is not None:
            # A gap marker is not a position, because another relay may have no gap.
            self._seen_events.add_gap_marker_id(event.event_id)
            return False
        position = get_position_after(event, self._epoch)
        if self.has_processed(event):
            if self._epoch:
                self._move_to(position.encode())
            return False
        checksums = EventChecksums(zlib.crc32(event.body), position.fingerprint)
        self._seen_events.add(event.event_id, _get_origin_stream_id(event), self._delivery_delay_s(event), checksums)
        if event.command is not None:
            return True
        previous = self._last_seen_position
        stream_id = _get_stream_id(event)
        # In another order, the previous event can come after events that have not arrived yet.
        if previous is not None and (
            previous.stream_id not in {None, stream_id} or previous.last_event_id == event.event_id
        ):
            previous = None
        self._last_seen_position = LastSeen(
            event.event_id,
            previous.last_event_id if previous else None,
            self._get_relay_url(),
            stream_id=stream_id,
            position=position.encode() if self._epoch else None,
            body_checksums=(checksums.body, *previous.body_checksums[:1]) if previous else (checksums.body,),
        )
        return True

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


def is_history_gap_event(event: Item) -> bool:
    """Return whether an event stands for a gap that a server has reported, and was not published by anyone."""
    return event.event_type == HISTORY_GAP_EVENT_TYPE and not event.aggregator_ids


def _is_from_server(last_seen: LastSeen) -> bool:
    """Return whether a position is more than an ID that the program has supplied."""
    if last_seen.last_event_id.startswith(POSITION_PREFIX):
        return True
    return last_seen != LastSeen(last_seen.last_event_id) or bool(last_seen.body_checksums)


def _format_seconds(seconds: float) -> str:
    return f"{seconds:.3f}".rstrip("0").rstrip(".")


def _get_stream_id(event: Item) -> str | None:
    """Return the ID of the stream that has sent an event, if the event has it."""
    return event.aggregator_ids[-1] if event.aggregator_ids else None


def _get_origin_stream_id(event: Item) -> str:
    """Return the ID of the stream to which an event was first published.

    All relays deliver the events that were first published to the same stream in the same order.
    """
    return event.aggregator_ids[0] if event.aggregator_ids else event.source_id
