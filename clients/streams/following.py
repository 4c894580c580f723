"""Consuming a stream across reconnects, as a flow without I/O (see `clients/protocol/flows.py`).

As far as the server's history reaches, no event is lost or duplicated. Each connection requests the events
after one that was processed (`last-seen`), and events that were already processed are dropped.

**Detecting gaps.** The consumer's position names the server's history (`broker/wire/positions.py`). The server decides
whether events may be missing, and says so in the head of its response, so `on_gap` does not wait for an event.

Ztreamy's server has neither positions nor that header. There, the consumer requests the events after the *second to
last* one. If the history reaches back far enough, the last event arrives again first. Otherwise `on_gap` is called.

**Streams with several relays** (`servers.py`). Relays order the events of different publishers differently, so a new
connection starts some time before the last event (`seen_events.py`). A Triplewire server that has the requested event
reports how much of this overlap it covers. Then events can be missing only from an origin that was idle for
longer than that, and `on_gap` is called if the first event from such an origin is new. A server that lacks the
requested event starts at its maximum age (`away`). Relays replace events that they could not fetch by gap markers,
which also trigger `on_gap`.

**A relay that restarts** fetches the recent events again, one publisher after the other, and so has a new order at the
same URL. The consumer therefore always offers an overlap. A server that still has the position's history ignores it.

**A new consumer** resumes at the position that its first response named, until it has an event.

An event counts as processed when the application requests the next one or calls `done`. An event whose processing was
interrupted is delivered again.
"""

from __future__ import annotations

import logging
import time
import zlib
from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, TypeAlias

from triplewire.broker.errors import BrokerMisbehaved, ClientError, ConnectionLost
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE, MissingEvents, parse_gap_marker
from triplewire.broker.wire.items import (
    CONSUMED_EVENT_SIZE_LIMITS,
    HEARTBEAT_COMMAND,
    STREAM_FINISHED_COMMAND,
    Item,
    ItemError,
)
from triplewire.clients.protocol.authorization import Authorization, FetchTokenAction
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, SleepAction
from triplewire.clients.settings import create_reconnect_backoff

from .connecting import StreamConnector
from .last_seen import LastSeen, LastSeenPositionFile
from .progress import ConsumerProgress
from .seen_events import monotonic_time_s
from .servers import StreamServerSelector
from .settings import StreamSettings

logger = logging.getLogger("triplewire.clients")

_MAX_INFLATED_CHUNK_BYTES = 256 * 1024
_ZLIB_WINDOW_BITS = {"deflate": zlib.MAX_WBITS, "gzip": 16 + zlib.MAX_WBITS, "x-gzip": 16 + zlib.MAX_WBITS}


@dataclass(frozen=True, slots=True)
class ReadResponseChunkAction:
    """Request to the I/O driver to read the next chunk of a streamed response. The result is b"" at the end."""

    reply: HttpReply


@dataclass(frozen=True, slots=True)
class Gap:
    """A possible loss of events, reported to `on_gap`.

    Attributes:
        last_seen: ID of the last event before the gap, or "" if none was received.
        first: The gap marker if `missing` is set. Otherwise an event of the type `Triplewire-History-Gap` if the server
            has reported the gap, or else the first event after the gap.
        missing: Events that the relay could not fetch. If this is set, the loss is certain.
    """

    last_seen: str
    first: Item
    missing: MissingEvents | None = None


EventBatch: TypeAlias = tuple[Item, ...]
ConsumerActionOrBatch: TypeAlias = (
    HttpRequestAction | SleepAction | FetchTokenAction | ReadResponseChunkAction | EventBatch
)
ConsumerActionGenerator: TypeAlias = Generator[ConsumerActionOrBatch, Any, None]


@dataclass(frozen=True, slots=True)
class ConsumerHooks:
    """The application's filters and callbacks. They run on the consumer's thread, and an exception stops the consumer.

    `filters` are applied in order until one rejects the event. With `deliver_command_events`, source commands and
    gap markers are delivered like events, without filtering.
    """

    filters: tuple[Callable[[Item], bool], ...] = ()
    on_gap: Callable[[Gap], object] | None = None
    on_disconnect: Callable[[ClientError | None], object] | None = None
    on_reconnect: Callable[[], object] | None = None
    deliver_command_events: bool = False


class ConsumerSession:
    """The logic of a stream consumer without I/O: it reconnects, resumes, drops duplicates and reports lost events."""

    def __init__(
        self,
        urls: Sequence[str],
        settings: StreamSettings,
        *,
        hooks: ConsumerHooks,
        rng: Random,
        authorization: Authorization | None = None,
        last_seen: str | LastSeen | None = None,
        state: LastSeenPositionFile | None = None,
        compressed: bool = True,
        clock: Callable[[], float] = monotonic_time_s,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        """Prepare to read a stream from any of `urls`, starting with the first.

        A position that is saved in the `state` file overrides `last_seen`.

        `clock` returns monotonic time, and `wall_clock` Unix time.

        Raises:
            ClientError: The state file is invalid.
            ValueError: An entry of `settings.trusted_redirects` is not a server URL.
        """
        self._settings = settings
        self._hooks = hooks
        self._backoff = create_reconnect_backoff(settings, rng)
        if isinstance(last_seen, str):
            last_seen = LastSeen(last_seen)
        seen = (state.read() if state is not None else None) or last_seen
        self._servers = StreamServerSelector(urls, settings, seen.relay_url if seen is not None else None)
        self._stream_progress = ConsumerProgress(
            settings, self._servers, seen, state_file=state, clock=clock, wall_clock=wall_clock
        )
        self._connector = StreamConnector(
            self._servers,
            settings,
            backoff=self._backoff,
            get_resume_parameters=self._stream_progress.build_resume_query_parameters,
            authorization=authorization,
            compressed=compressed,
        )
        # A relay sent invalid data, and no new event has arrived since.
        self._has_relay_sent_invalid_data = False
        self._unprocessed_events: deque[Item] = deque()  # including those that the filters rejected
        self._event_being_processed: Item | None = None  # the event that the application is processing
        self._disconnect_error: ClientError | None = None
        self.is_connected = False

    @property
    def connection_error(self) -> ClientError | None:
        """The reason why the last connection or attempt to connect failed, or None."""
        return self._connector.last_error or self._disconnect_error

    @property
    def last_seen(self) -> str | None:
        """The ID of the last event that the application has finished with, after which the consumer would resume."""
        return self._stream_progress.last_seen_event_id

    @property
    def position(self) -> LastSeen | None:
        """The position at which the consumer would resume."""
        return self._stream_progress.last_seen

    def iter_actions(self) -> ConsumerActionGenerator:
        """Yield the requests, reads and waits for the caller to perform, and the batches of events that result.

        The generator returns only if the stream ends and the setting `reconnect` is off.

        Raises:
            BrokerRefused: The server responded with a 4xx. Among relays that a tracker chose, two did, or the
                only one.
            BrokerMisbehaved: The server, or two such relays, sent something other than events.
            ConnectionLost: The first connection failed, or any connection if `reconnect` is off.
        """
        self._unprocessed_events.clear()  # left over from an abandoned iteration
        while True:
            is_reconnect = self._connector.has_connected
            reply = yield from self._connector.connect()
            self.is_connected = True
            self._disconnect_error = None
            gap_event = self._stream_progress.on_connected(reply)
            if is_reconnect and self._hooks.on_reconnect is not None:
                self._hooks.on_reconnect()
            try:
                if gap_event is not None:
                    yield from self._deliver_gap_event(gap_event)
                yield from self._read_stream(reply)
            except ConnectionLost as error:
                self._disconnect_error = error
            except BrokerMisbehaved as error:
                self._disconnect_error = error
                if self._has_relay_sent_invalid_data or not self._servers.was_relay_chosen_by_tracker:
                    raise
                self._has_relay_sent_invalid_data = True
            finally:
                self.is_connected = False
                self._stream_progress.save_position()
            if not self._settings.reconnect:
                if self._disconnect_error is not None:
                    raise self._disconnect_error
                return
            self._servers.record_disconnect()
            if self._hooks.on_disconnect is not None:
                self._hooks.on_disconnect(self._disconnect_error)
            yield SleepAction(self._backoff.next_delay_s())

    def mark_event_delivered(self, event: Item) -> None:
        """Record that the application is now processing `event` from the current batch."""
        self._event_being_processed = event

    def mark_delivered_events_processed(self) -> None:
        """Advance the resume position to the last event that the application has finished with."""
        delivered = self._event_being_processed
        self._event_being_processed = None
        while delivered is not None and self._unprocessed_events:
            event = self._unprocessed_events.popleft()
            self._record_processed_event(event)
            if event is delivered:
                return

    def mark_processed_and_save_position(self) -> None:
        """Mark the last delivered event as processed, and save the position to the state file."""
        self.mark_delivered_events_processed()
        self._stream_progress.save_position()

    def _deliver_gap_event(self, event: Item) -> ConsumerActionGenerator:
        """Report a gap before saving the new position, so that the report is repeated after a kill."""
        self._report_missed_events(event)
        self._unprocessed_events.append(event)
        if self._hooks.deliver_command_events:
            self._event_being_processed = event
            yield (event,)
        self._mark_all_events_processed()
        self._stream_progress.save_position()

    def _read_stream(self, reply: HttpReply) -> ConsumerActionGenerator:
        """Deliver the events of a response. One that the end of the connection has truncated is sent again."""
        reader = EventReader(CONSUMED_EVENT_SIZE_LIMITS, self._log_invalid_event)
        decompressor = StreamDecompressor(reply.headers.get("content-encoding", ""))
        while data := (yield ReadResponseChunkAction(reply)):
            self._backoff.reset()
            self._stream_progress.on_data_received()
            for chunk in decompressor.decompress(data):
                try:
                    events = reader.feed(chunk)
                except ItemError as error:
                    raise self._build_protocol_error(error) from error
                for part in _split_events_at_gap_markers(events):
                    if selected := self._select_events_to_deliver(part):
                        self._event_being_processed = selected[-1]
                        yield selected
                    self._mark_all_events_processed()
                if reader.error is not None:
                    raise self._build_protocol_error(reader.error)
            self._stream_progress.save_position()

    def _log_invalid_event(self, error: ItemError) -> None:
        """Log and skip an invalid event. Raising would not help, because every reconnect would deliver it again."""
        logger.warning("skipping an invalid event from %s: %s", self._servers.current_relay_url, error)

    def _build_protocol_error(self, error: ItemError) -> BrokerMisbehaved:
        return BrokerMisbehaved(f"{self._servers.current_relay_url} did not send a stream of events: {error}")

    def _select_events_to_deliver(self, events: list[Item]) -> EventBatch:
        """Drop duplicates and filtered events from the received ones, and return those to give the application.

        Gaps are reported, and all events are added to the unprocessed ones, because each moves the position.
        """
        new_events: dict[tuple[str, bytes], Item] = {}
        for event in events:
            if event.command == STREAM_FINISHED_COMMAND:
                continue
            self._unprocessed_events.append(event)
            if event.command == HEARTBEAT_COMMAND:
                continue
            key = (event.event_id, event.body)
            is_duplicate = self._stream_progress.has_processed(event) or key in new_events
            missing = parse_gap_marker(event)
            if missing is not None:
                if not is_duplicate:
                    self._report_missed_events(event, missing)
            elif self._stream_progress.may_have_missed_events_before(event, is_duplicate=is_duplicate):
                self._report_missed_events(event)
            if not is_duplicate:
                new_events[key] = event
        return tuple(event for event in new_events.values() if self._should_deliver_event(event))

    def _mark_all_events_processed(self) -> None:
        """Advance the resume position past all received events, including those that the filters rejected."""
        while self._unprocessed_events:
            self._record_processed_event(self._unprocessed_events.popleft())

    def _should_deliver_event(self, event: Item) -> bool:
        if event.command is not None or parse_gap_marker(event) is not None:
            return self._hooks.deliver_command_events
        return all(passes(event) for passes in self._hooks.filters)

    def _report_missed_events(self, first: Item, missing: MissingEvents | None = None) -> None:
        if self._hooks.on_gap is not None:
            self._hooks.on_gap(Gap(self.last_seen or "", first, missing))

    def _record_processed_event(self, event: Item) -> None:
        if self._stream_progress.record_processed_event(event):
            self._has_relay_sent_invalid_data = False


def _split_events_at_gap_markers(events: list[Item]) -> Iterator[list[Item]]:
    """Split a list of events before each marker of lost events, so that `on_gap` is called after the earlier events.

    Always yields at least one list, which may be empty.
    """
    start = 0
    for index, event in enumerate(events):
        if event.event_type == GAP_EVENT_TYPE and index > start:
            yield events[start:index]
            start = index
    yield events[start:]


class StreamDecompressor:
    """Incremental decoder for the Content-Encoding of a response that never ends.

    The server may send flushed blocks from several compressors after one header. To zlib that is a single
    stream (RFC 1950).
    """

    def __init__(self, coding: str) -> None:
        """Create a decoder for the Content-Encoding `coding`, which is "" for none.

        Raises:
            BrokerMisbehaved: The encoding is not one that the consumer requested.
        """
        name = coding.strip().lower()
        if name not in _ZLIB_WINDOW_BITS and name not in {"", "identity"}:
            raise BrokerMisbehaved(f"the stream is encoded as {name!r}, which was not asked for")
        self._window_bits = _ZLIB_WINDOW_BITS.get(name)
        self._inflater = None if self._window_bits is None else zlib.decompressobj(self._window_bits)
        self._has_received_input = False

    def decompress(self, data: bytes) -> Iterator[bytes]:
        """Yield the decompressed data in chunks of at most 256 KiB, which bounds the memory that a small input can use.

        Raises:
            BrokerMisbehaved: The data does not match the encoding.
        """
        if self._inflater is None:
            yield data
            return
        while True:
            chunk = self._inflate_chunk(data)
            data = self._inflater.unused_data if self._inflater.eof else self._inflater.unconsumed_tail
            if self._inflater.eof and self._window_bits is not None:
                self._inflater = zlib.decompressobj(self._window_bits)
            if chunk:
                yield chunk
            if not data and len(chunk) < _MAX_INFLATED_CHUNK_BYTES:
                return

    def _inflate_chunk(self, data: bytes) -> bytes:
        assert self._inflater is not None
        had_input = self._has_received_input
        self._has_received_input = self._has_received_input or bool(data)
        try:
            return self._inflater.decompress(data, _MAX_INFLATED_CHUNK_BYTES)
        except zlib.error as error:
            if had_input or self._window_bits != zlib.MAX_WBITS:
                raise BrokerMisbehaved(f"the stream does not match its Content-Encoding: {error}") from error
        # `deflate` without its zlib header is a common mistake (RFC 9110, 8.4.1.2).
        self._window_bits = -zlib.MAX_WBITS
        self._inflater = zlib.decompressobj(self._window_bits)
        return self._inflate_chunk(data)
