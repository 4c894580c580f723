"""Memory of the events that a consumer has processed, and the choice of where to resume at another relay.

Two relays have the events of one publisher in the same order, but interleave different publishers
differently. At the new relay, an unseen event can therefore precede the last processed one, by as much as the relays
differ in delay. A relay that was cut off may also have delivered events that no other relay has. The consumer
therefore resumes at an event that arrived a while before the last one, requests `overlap_s` more seconds before that,
and drops duplicates by ID. If one publisher's events stopped at the old relay while others continued, the overlap
grows by that time, because the new relay may have received them all along.

The overlap must not reach back further than the remembered IDs. These go back to the first connection, or to
the oldest ID that has not been evicted; a margin is subtracted. Events that arrived late because of a lost connection
reached other relays earlier, which is also subtracted. So a stream that is too fast for `remembered_ids` gets a
shorter overlap, and still no duplicates.

**The maximum age of the resume event** is sent too (`away`), so that a relay that lacks the event can start
at that time instead of sending its whole history. An age that is too small loses events. The arrival time is no
bound, because a slow or returning consumer receives events that are minutes old. The age therefore counts from the
publication of the event that the connection resumed after, or from the first connection, and never from before the
remembered IDs. It is reduced only if the event's own timestamp is later.
"""

from __future__ import annotations

import math
import sys
import time
import zlib
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from triplewire.broker.wire.items import Item

# An event that arrived this long before the last one has reached the other relays.
RELAY_PROPAGATION_TIME_S = 2.0
# Maximum difference between the times at which two relays receive an event.
MAX_RELAY_ARRIVAL_SKEW_S = 1.0
# An origin without events for longer counts as idle. This is also the maximum overlap that servers accept.
_ORIGIN_STREAM_IDLE_TIMEOUT_S = 60.0
# The overlap grows in steps, so that consumers request the same range and the server encodes it once.
_REPLAY_OVERLAP_INCREMENT_S = 10.0
# A server has finished replaying its history after this time.
_MAX_REPLAY_DURATION_S = 60.0
_MAX_TRACKED_CONNECTIONS = 32  # Several connections without events may lie between two with events.
# Origins come from the events, so their number must be bounded.
_MAX_TRACKED_ORIGIN_STREAMS = 1024
# Publishers choose the length of IDs. If the average is longer than this, fewer IDs are remembered.
_MAX_AVERAGE_EVENT_ID_CHARS = 256
_MAX_TRACKED_GAP_MARKERS = 2048


def monotonic_time_s() -> float:
    """Return monotonic time in seconds, including time spent suspended if the system supports that."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if sys.platform == "linux" else time.monotonic()


class RelayResumePoint(NamedTuple):
    """The position from which a consumer asks another relay to replay a stream: some seconds before a known event.

    The replay starts `replay_before_event_s` seconds before the event `event_id`, which arrived at
    `event_received_at`.
    """

    event_id: str
    replay_before_event_s: float
    event_received_at: float


class EventChecksums(NamedTuple):
    """The CRC-32 of a body and the fingerprint of a position, which distinguish events with the same ID."""

    body: int
    fingerprint: str = ""


class SeenEvents:
    """The IDs and arrival times of a consumer's recent events, for dropping duplicates and choosing where to resume.

    At most `max_ids` IDs are remembered. `clock` returns monotonic time.
    """

    def __init__(
        self,
        max_ids: int,
        clock: Callable[[], float],
        previous_ids: Iterable[str] = (),
        age_s: float = math.inf,
    ) -> None:
        """Start with the IDs of the events that the consumer processed before a restart, `age_s` seconds ago.

        `age_s` is infinite if it is unknown.
        """
        self._max_ids = max_ids
        self._clock = clock
        self._initial_position_at = clock() - age_s
        # Arrival time of each event, and its earliest possible publication time according to its timestamp.
        self._arrival_and_publish_times_by_id: OrderedDict[str, tuple[float, float]] = OrderedDict(
            (event_id, (self._initial_position_at, -math.inf)) for event_id in previous_ids
        )
        self._total_id_chars = sum(map(len, self._arrival_and_publish_times_by_id))
        self.checksums_by_id: dict[str, EventChecksums] = {}  # A saved position may lack them.
        self._gap_marker_ids: OrderedDict[str, None] = OrderedDict()
        # All events that arrived since then are remembered.
        self._all_events_remembered_since: float | None = None
        self._last_event_received_at: float | None = None
        self._last_event_published_at = -math.inf
        self._chunk_received_at = self._resume_event_published_at = math.inf
        # Events up to this time were evicted, or precede the first connection.
        self._no_events_remembered_until = -math.inf
        # For each recent connection: when it was opened, and the maximum age of its first event.
        self._connection_times_and_delays: deque[tuple[float, float]] = deque(maxlen=_MAX_TRACKED_CONNECTIONS)
        self._last_arrival_by_origin_stream: OrderedDict[str, float] = OrderedDict()  # most recent last

    def __contains__(self, event_id: str) -> bool:
        return event_id in self._arrival_and_publish_times_by_id or event_id in self._gap_marker_ids

    def has_event(self, event: Item) -> bool:
        """Return whether an event is remembered. A publisher may use an old ID for another body."""
        if event.event_id not in self:
            return False
        checksums = self.checksums_by_id.get(event.event_id)
        return checksums is None or checksums.body == zlib.crc32(event.body)

    def on_connected(self, age_s: float | None = None) -> None:
        """Record when a new connection was opened, and how late the events that it replays may be.

        The connection resumes after an event that is `age_s` seconds old, or starts afresh if `age_s` is None.
        """
        now = self._chunk_received_at = self._clock()
        self._resume_event_published_at = now - (age_s or 0.0)
        if age_s is None:
            self._no_events_remembered_until = self._initial_position_at = now
        if self._last_event_received_at is not None:
            delay_s = (
                now - self._last_event_received_at + self._delay_caused_by_reconnect_s(self._last_event_received_at)
            )
        else:
            delay_s = age_s if age_s is not None and math.isfinite(age_s) else 0.0
        self._connection_times_and_delays.append((now, delay_s))
        if self._all_events_remembered_since is None:
            self._all_events_remembered_since = now - delay_s

    def on_data_received(self) -> None:
        """Record the current time as the arrival time of the events in the chunk that was just received."""
        self._chunk_received_at = self._clock()

    def add(
        self, event_id: str, origin: str = "", delay_s: float = math.inf, checksums: EventChecksums | None = None
    ) -> None:
        """Remember a processed event's ID and arrival time, and forget the oldest IDs if there are too many.

        `origin` is the stream to which the event was first published, at most `delay_s` seconds before it arrived
        (infinite if unknown).
        """
        now = self._last_event_received_at = self._chunk_received_at
        self._last_event_published_at = now - delay_s
        if event_id not in self._arrival_and_publish_times_by_id:
            self._total_id_chars += len(event_id)
        self._arrival_and_publish_times_by_id[event_id] = (now, self._last_event_published_at)
        self._arrival_and_publish_times_by_id.move_to_end(event_id)
        if checksums is not None:
            self.checksums_by_id[event_id] = checksums
        self._last_arrival_by_origin_stream[origin] = now
        self._last_arrival_by_origin_stream.move_to_end(origin)
        if len(self._last_arrival_by_origin_stream) > _MAX_TRACKED_ORIGIN_STREAMS:
            self._last_arrival_by_origin_stream.popitem(last=False)
        while (
            len(self._arrival_and_publish_times_by_id) > self._max_ids
            or self._total_id_chars > self._max_ids * _MAX_AVERAGE_EVENT_ID_CHARS
        ):
            evicted_id, (received_at, _) = self._arrival_and_publish_times_by_id.popitem(last=False)
            self._total_id_chars -= len(evicted_id)
            self.checksums_by_id.pop(evicted_id, None)
            self._all_events_remembered_since = max(
                received_at,
                self._all_events_remembered_since if self._all_events_remembered_since is not None else now,
            )
            self._no_events_remembered_until = max(received_at, self._no_events_remembered_until)

    def add_gap_marker_id(self, event_id: str) -> None:
        """Remember the ID of an event that reports missing events, so that a duplicate of it is dropped.

        Such a gap marker exists at only one relay, so it is never used as a resume point.
        """
        self._gap_marker_ids[event_id] = None
        if len(self._gap_marker_ids) > _MAX_TRACKED_GAP_MARKERS:
            self._gap_marker_ids.popitem(last=False)

    def choose_resume_point(self, overlap_s: float) -> RelayResumePoint | None:
        """Choose a recent event, and how many seconds before it another relay should start replaying the stream.

        `overlap_s` is the desired number of seconds. Return None if no event has arrived yet.
        """
        if (
            self._last_event_received_at is None
            or self._all_events_remembered_since is None
            or not self._arrival_and_publish_times_by_id
        ):
            return None
        remembered_s = self._last_event_received_at - self._all_events_remembered_since
        propagated_until = self._last_event_received_at - min(RELAY_PROPAGATION_TIME_S, remembered_s / 4)
        anchor_id = next(
            (
                event_id
                for event_id, (received_at, _) in reversed(self._arrival_and_publish_times_by_id.items())
                if received_at <= propagated_until
            ),
            next(iter(self._arrival_and_publish_times_by_id)),
        )
        received_at, _ = self._arrival_and_publish_times_by_id[anchor_id]
        max_overlap_s = (
            received_at
            - self._delay_caused_by_reconnect_s(received_at)
            - self._all_events_remembered_since
            - min(MAX_RELAY_ARRIVAL_SKEW_S, remembered_s / 2)
        )
        steps = math.ceil(max(received_at - self._most_idle_origin_last_event_at(), 0.0) / _REPLAY_OVERLAP_INCREMENT_S)
        desired_overlap_s = max(
            overlap_s, min(overlap_s + steps * _REPLAY_OVERLAP_INCREMENT_S, _ORIGIN_STREAM_IDLE_TIMEOUT_S)
        )
        return RelayResumePoint(anchor_id, min(max(max_overlap_s, 0.0), desired_overlap_s), received_at)

    def max_resume_event_age_s(self, resume_point: RelayResumePoint | None = None) -> float:
        """Return an upper bound on the seconds since the event to resume from was published, or infinity.

        That is the event of `resume_point`, by default the last event. Infinity means that its age is unknown.

        The age plus the overlap never reaches back beyond the remembered events.
        """
        received_at = self._last_event_received_at
        published_at = self._last_event_published_at
        overlap_s = 0.0
        if resume_point is not None:
            received_at, published_at = self._arrival_and_publish_times_by_id[resume_point.event_id]
            overlap_s = resume_point.replay_before_event_s
        if received_at is None:
            received_at = self._initial_position_at
        return self._clock() - max(
            published_at,
            min(
                received_at,
                max(self._resume_event_published_at, self._no_events_remembered_until + overlap_s),
            ),
        )

    def _delay_caused_by_reconnect_s(self, received_at: float) -> float:
        """Return how late an event that arrived at `received_at` may be, because it was replayed after a reconnect.

        Other relays may have had the event that much earlier.
        """
        for opened_at, delay_s in reversed(self._connection_times_and_delays):
            if opened_at <= received_at:
                return delay_s if received_at - opened_at < _MAX_REPLAY_DURATION_S else 0.0
        return 0.0

    def origin_streams_idle_since(self, since: float) -> set[str]:
        """Return the IDs of the streams that recent events were first published to, but none after the time `since`.

        An event's origin is the stream to which it was first published.
        """
        return {origin for origin, received_at in self._last_arrival_by_origin_stream.items() if received_at < since}

    def _most_idle_origin_last_event_at(self) -> float:
        """Return when the last event arrived from the longest-silent of the streams that events are first published to.

        Origins that have been idle for too long are evicted first.
        """
        assert self._last_event_received_at is not None  # checked by the caller
        while (
            received_at := next(iter(self._last_arrival_by_origin_stream.values()), self._last_event_received_at)
        ) < self._last_event_received_at - _ORIGIN_STREAM_IDLE_TIMEOUT_S:
            self._last_arrival_by_origin_stream.popitem(last=False)
        return received_at
