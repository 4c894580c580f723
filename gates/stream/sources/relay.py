"""Source that mirrors a stream of another server. It reads /priority, so that a hop adds no batching delay.

Events keep their IDs, so duplicates are dropped. An event that returns to a stream it has passed through is
dropped there, so cycles of relays do not loop. After a lost connection the source resumes after its last event. With a
data directory it also does so after a restart: from its history if that is persistent, and otherwise from a position
file. If the other server no longer has all missed events, a gap marker takes their place.

A stream may be idle for minutes between heartbeats, and Ztreamy's server withholds even the head of a response until it
has an event. So only a separate request can tell whether a silent server is still there.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
import zlib
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import httpx

from triplewire.broker.config import PathsConfig, StreamConfig
from triplewire.broker.errors import ClientError, ConfigError, ConnectionLost, format_reason
from triplewire.broker.outbound.http import create_async_http_client
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.files import fsync_folder
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.telemetry.losses import LossReport
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.broker.wire.event_bodies import validate_event_body
from triplewire.broker.wire.gap_markers import MissedPeriodMarkers, parse_gap_marker
from triplewire.broker.wire.items import Item, ItemError
from triplewire.broker.wire.positions import get_position_after, parse_position
from triplewire.clients.streams.consumer import AsyncStreamConsumer
from triplewire.clients.streams.following import Gap
from triplewire.clients.streams.last_seen import LastSeen, LastSeenPositionFile
from triplewire.clients.streams.progress import is_history_gap_event, parse_event_timestamp
from triplewire.clients.streams.seen_events import MAX_RELAY_ARRIVAL_SKEW_S
from triplewire.clients.streams.settings import StreamSettings
from triplewire.clients.streams.urls import consume_url, is_tracker_url, publish_url
from triplewire.gates.identity import create_token_source
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.requests import MAX_REPLAY_OVERLAP_S

from .publishing import publish_with_retry

log = logging.getLogger("triplewire.gates.stream")

_FIRST_RETRY_DELAY_S = 0.2
_MAX_RETRY_DELAY_S = 10.0
_RESUME_REPLAY_OVERLAP_S = 10.0
_CHECK_INTERVAL_S = 0.5
_SILENCE_BEFORE_PROBE_S = 10.0
_PROBE_TIMEOUT_S = 10.0
_MAX_FAILING_ATTEMPT_S = 10.0  # including its backoff; a longer attempt is waiting for the head of its response
_GATEWAY_ERROR_STATUSES = frozenset({502, 503, 504})
_MAX_EVENTS_SEARCHED_FOR_POSITION = 100
_ALL_PAST_EVENTS = "past-events-limit=999999999"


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
    """Source that publishes the events of the remote stream at `target_feed.config.url` to `target_feed`.

    It saves its position in the remote stream at `position_path`, and continues from there.
    """

    def __init__(self, target_feed: Feed, paths: PathsConfig, position_path: Path | None = None) -> None:
        self.connection_count = 0  # initial attempts and successful reconnects
        self.upstream_gap_count = 0
        self._target_feed = target_feed
        self._upstream_url = upstream_url(target_feed.name, target_feed.config)
        self._pending_missed_event_markers: list[Item] = []  # published before the next events
        self._markers = MissedPeriodMarkers(target_feed.source_id)
        self._last_event_published_at = 0.0  # publication time of the last accepted event
        self._settings = StreamSettings(ca_file=target_feed.config.ca or None, backoff_longest_s=5.0)
        self._token_source = create_token_source(target_feed.config.login, target_feed.config, paths)
        self._losses = LossReport("streams")
        self._outage = ""
        self._last_contact_at = time.monotonic()
        self._position_file = None if position_path is None else LastSeenPositionFile(position_path)
        self._position_file_lock = threading.Lock()
        self._position = self._saved_position = self._read_saved_position()

    @property
    def last_error(self) -> str:
        """The reason why events of the remote stream do not arrive, or "" if there is none."""
        return join_problems((self._outage, self._losses.describe_problem()))

    async def run(self) -> None:
        """Mirror the remote stream, retrying after any client error, until the target stream ends."""
        backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S, jitter=False)
        while not self._target_feed.closed:
            previous_number = self._target_feed.history.last_event_number
            try:
                await self._consume_upstream()
            except ClientError as error:
                self._report_outage(str(error))
            if self._target_feed.history.last_event_number > previous_number:
                backoff.reset()
            await asyncio.sleep(backoff.next_delay_s())

    async def _consume_upstream(self) -> None:
        """Copy events until the connection must be replaced."""
        url = self._upstream_url
        if is_tracker_url(url):  # A tracker may choose a different relay, also after a restart.
            url = _add_url_parameter(url, f"overlap={self._choose_replay_overlap_s():g}")
        self._position = self._combine_with_history(self._position)
        if self._position is None and self._target_feed.config.store_mode == "copy":
            url = _add_url_parameter(url, _ALL_PAST_EVENTS)  # A copy needs the query's initial results.
        if self._position is not None and self._position.published_at is not None:
            self._last_event_published_at = self._position.published_at
        async with AsyncStreamConsumer(
            url,
            settings=self._settings,
            authorization=self._token_source,
            last_seen=self._position,
            compressed=False,
            commands=True,
            on_gap=self._on_upstream_events_missed,
            on_reconnect=self._count_connection,
        ) as consumer:
            self._count_connection()
            tasks = [asyncio.create_task(self._copy_events(consumer)), asyncio.create_task(self._watch(consumer))]
            try:
                ended_tasks, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for task in ended_tasks:
                    task.result()
            finally:
                for task in tasks:
                    task.cancel()
                await self._save_position(consumer)
                await asyncio.gather(*tasks, return_exceptions=True)

    async def _copy_events(self, consumer: AsyncStreamConsumer) -> None:
        async for batch in consumer.batches():
            self._record_contact()
            markers = self._pending_missed_event_markers
            self._pending_missed_event_markers = []
            events = tuple(event for event in batch if not is_history_gap_event(event))
            valid_events = [event for event in events if self._has_valid_event_body(event)]
            await publish_with_retry(self._target_feed, markers + valid_events, self._upstream_url)
            if events:
                self._last_event_published_at = _earliest_event_time(events[-1], self._target_feed.history.clock())

    async def _watch(self, consumer: AsyncStreamConsumer) -> None:
        """Save the position and report outages. Return when an outage has ended and no event has arrived yet.

        The consumer's connection may then never get data again, as after a power cut at the other end.
        """
        was_failing = False
        error: ClientError | None = None
        failed_at = 0.0
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            await self._save_position(consumer)
            if consumer.connection_error is not error:
                error = consumer.connection_error
                failed_at = time.monotonic()
            outage = await self._find_outage(error, time.monotonic() - failed_at)
            if outage and was_failing:  # A single failure may be an ordinary reconnect.
                self._report_outage(outage)
            elif not outage and self._outage:
                self._record_contact()
                if was_failing and not is_tracker_url(self._upstream_url):
                    return
            was_failing = bool(outage)

    async def _find_outage(self, error: ClientError | None, error_age_s: float) -> str:
        """Return why the other server cannot be read, or "". `error` is that of the consumer's last attempt."""
        # A tracker's failure does not stop a stream, and its relays send frequent heartbeats.
        if is_tracker_url(self._upstream_url):
            return "" if error is None else str(error)
        if error is not None:
            if error_age_s < _MAX_FAILING_ATTEMPT_S or not isinstance(error, ConnectionLost):
                return str(error)
        elif not self._outage and time.monotonic() - self._last_contact_at < _SILENCE_BEFORE_PROBE_S:
            return ""
        return await self._probe_server()

    async def _probe_server(self) -> str:
        """Send a request that needs no token, and return why it has failed, or ""."""
        try:
            async with (
                create_async_http_client(timeout=_PROBE_TIMEOUT_S, ca_file=self._settings.ca_file) as client,
                client.stream("OPTIONS", self._upstream_url) as response,
            ):
                status = response.status_code
        except httpx.HTTPError as error:
            return redact_url_credentials(f"no response: {format_reason(error)}")
        if status in _GATEWAY_ERROR_STATUSES:
            return f"the response has the status {status}"
        self._last_contact_at = time.monotonic()
        return ""

    def _report_outage(self, reason: str) -> None:
        url = redact_url_credentials(self._upstream_url)
        outage = f"{reason:.400}" if url in reason else f"cannot read from {url}: {reason:.300}"
        if not self._outage:
            log.warning("%s: %s", self._target_feed.name, outage)
        self._outage = outage

    def _record_contact(self) -> None:
        self._last_contact_at = time.monotonic()
        if self._outage:
            self._outage = ""
            log.info("%s reads from its source again", self._target_feed.name)

    def _has_valid_event_body(self, event: Item) -> bool:
        """Return whether an event's body is safe for local consumers, since the other server may not validate it."""
        try:
            validate_event_body(event)
        except ItemError as error:
            self._record_loss(f"the invalid event {event.event_id:.60} was skipped: {error!s:.200}")
            return False
        return True

    def _combine_with_history(self, known: LastSeen | None) -> LastSeen | None:
        """Return the position at which to resume, given the one that was last saved or that the consumer has reached.

        The local history says which events are here, because after a crash the saved position may be older or newer.
        Only the `known` position names the history of the other server.
        """
        local = self._find_position_in_history()
        if local is None or known is None:
            return local or known
        if known.last_event_id == local.last_event_id:
            return replace(local, position=known.position)
        position = parse_position(known.position or known.last_event_id)
        entry = self._target_feed.history.find_entry_by_event_id(local.last_event_id)
        if position is None or entry is None or known.stream_id not in {None, local.stream_id}:
            return local
        return replace(local, position=get_position_after(entry.event, position.epoch).encode())

    def _find_position_in_history(self) -> LastSeen | None:
        """Return the IDs of the last two local events, from which to resume reading the remote stream.

        Gap markers are ignored, because other relays may lack them.
        """
        newest: list[StreamEntry] = []
        for entry in reversed(self._target_feed.history.newest_entries(_MAX_EVENTS_SEARCHED_FOR_POSITION)):
            if len(newest) < 2 and parse_gap_marker(entry.event) is None:
                newest.append(entry)
        if not newest:
            return None
        last = newest[0].event
        stream_id = _get_upstream_id(last)
        previous_id = None
        if len(newest) > 1 and _get_upstream_id(newest[1].event) == stream_id:
            previous_id = newest[1].event.event_id
        published_at = _earliest_event_time(last, newest[0].accepted_at)
        checksums = tuple(zlib.crc32(entry.event.body) for entry in newest)
        return LastSeen(
            last.event_id, previous_id, published_at=published_at, stream_id=stream_id, body_checksums=checksums
        )

    def _read_saved_position(self) -> LastSeen | None:
        if self._position_file is None:
            return None
        try:
            return self._position_file.read()
        except (OSError, ClientError) as error:
            log.warning("%s cannot read its position: %s", self._target_feed.name, error)
            return None

    async def _save_position(self, consumer: AsyncStreamConsumer) -> None:
        """Update the position, and write it to the file if it has changed. A failed write is repeated next time."""
        self._position = self._combine_with_history(consumer.position or self._position)
        if self._position_file is not None and self._position != self._saved_position:
            with suppress(OSError):  # A full disk is reported by others, and must not stop the events.
                await asyncio.to_thread(self._write_position, self._position_file)

    def _write_position(self, file: LastSeenPositionFile) -> None:
        """Write and sync the latest position. After a power loss, an empty file would make the source skip events."""
        with self._position_file_lock:  # the thread of a cancelled call may still be writing an older position
            position = self._position
            if position is None:
                return
            if not file.path.parent.exists():
                file.path.parent.mkdir(parents=True, exist_ok=True)
                fsync_folder(file.path.parent.parent)
            file.save(position)
            self._saved_position = position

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

    def _record_loss(self, description: str) -> None:
        self._losses.record(f"streams.{self._target_feed.name}", description, is_ongoing=True)

    def _on_upstream_events_missed(self, gap: Gap) -> None:
        self.upstream_gap_count += 1
        if gap.missing is not None:
            self._record_loss(f"its source has missed events: {gap.missing}")
        else:
            self._record_loss(f"events after {gap.last_seen:.60} may be missing, as its source has dropped them")
            self._pending_missed_event_markers.append(self._create_missed_events_marker())

    def _create_missed_events_marker(self) -> Item:
        """Create an event that warns consumers that events published since the last accepted one may be missing."""
        # One of several publishers may have been idle for this long at the previous relay.
        since = self._last_event_published_at - (MAX_REPLAY_OVERLAP_S if is_tracker_url(self._upstream_url) else 0.0)
        return self._markers.create(since, self._target_feed.history.clock())

    def _count_connection(self) -> None:
        self.connection_count += 1


def _add_url_parameter(url: str, parameter: str) -> str:
    return f"{url}{'&' if '?' in url else '?'}{parameter}"


def _get_upstream_id(event: Item) -> str | None:
    """Return the ID of the stream from which a local event was copied. Its last Aggregator-Id is the local one."""
    return event.aggregator_ids[-2] if len(event.aggregator_ids) > 1 else None


def _earliest_event_time(event: Item, accepted_at: float) -> float:
    """Estimate when an event was published, as the earlier of its Timestamp header and `accepted_at`.

    `accepted_at` alone would be too late if a full disk delayed the event.
    """
    return min(accepted_at, parse_event_timestamp(event) or accepted_at)
