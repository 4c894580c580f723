"""`Stream`, the feed that accepts events, adds them to the history, and notifies its listeners.

Publishing validates, numbers and stores events in a single iteration of the event loop, and then responds to the
publisher. Listeners are notified in a later iteration, so a publisher never waits for consumers. A persistent stream
can first wait for its disk (`group_commit.py`).

All consumers receive the same events in the same order, that of their numbers.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, fields, replace
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.errors import Forbidden, MalformedRequest, Overloaded, ShuttingDown
from triplewire.broker.rights import NO_GRAPHS
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.items import (
    HEARTBEAT_COMMAND,
    STREAM_FINISHED_COMMAND,
    Item,
    create_command_event,
    encode_event,
)
from triplewire.gates.stream.replay.buffer import ReplayBuffer
from triplewire.gates.stream.replay.evicted import EvictedEvents
from triplewire.gates.stream.replay.persistent import PersistentReplayBuffer

from .entry import StreamEntry, StreamEntryBatch
from .feed import FeedListenersMixin, PublishEventsResult
from .group_commit import StreamGroupCommit
from .window import MAX_BATCH_BYTES, MAX_BATCH_EVENTS, BatchingWindow

log = logging.getLogger("triplewire.gates.stream")

STREAMS_FOLDER = "streams"  # for persistent histories, below store.data
_DEFAULT_IDLE_BEFORE_HEARTBEAT_S = 300.0
_RELAY_REACHABILITY_POLL_S = 1.0  # while heartbeats are suspended
# Consumers are disconnected when heartbeats have been suspended for this many intervals.
_MISSED_HEARTBEATS_UNTIL_CUT_OFF = 3
_ID_CONFLICT_LOG_INTERVAL_S = 60.0


class BacklogFull(Overloaded):
    """A stream takes no events until the store, or a stream that is derived from it, has caught up."""


@dataclass(slots=True)
class StreamCounts:
    """Counters of a stream since it was opened. The field names are keys of /health."""

    taken: int = 0
    duplicates: int = 0
    conflicts: int = 0  # duplicates whose body differs from the original
    loops: int = 0
    batches: int = 0


class Stream(FeedListenersMixin):
    """An event stream, which numbers published events, adds them to its history, and sends them to its listeners.

    It continues the numbering of `history`, and must be its only writer. With `syncs_events`, a persistent stream takes
    an event only when it is on the disk.
    """

    def __init__(
        self,
        config: StreamConfig,
        history: ReplayBuffer,
        loop: asyncio.AbstractEventLoop,
        *,
        source_id: str = "",
        idle_before_heartbeat_s: float = _DEFAULT_IDLE_BEFORE_HEARTBEAT_S,
        syncs_events: bool = False,
    ) -> None:
        super().__init__()
        self.name = history.name
        self.config = config
        self.history = history
        self.source_id = source_id or config.source_id or str(uuid4())
        self.source_graphs = NO_GRAPHS  # the hub sets them before it creates views of the stream
        self.batching_window = BatchingWindow(config.window_s, config.max_window_s)
        # The event loop's clock does not advance within an iteration.
        self.perf_counter_clock = time.perf_counter
        self.event_counters = StreamCounts()
        self.last_sent_event_number = history.last_event_number
        self.closed = False
        # Heartbeats are suspended while the stream's other relays are unreachable.
        self.are_other_relays_reachable: Callable[[], bool] = lambda: True
        self.initial_results_reader: Callable[[], Awaitable[StreamEntry]] | None = None  # the hub sets it for a query
        self._loop = loop
        self._group_commit = None
        if syncs_events and isinstance(history, PersistentReplayBuffer):
            self._group_commit = StreamGroupCommit(history, self._number_new_events, self._announce_entries)
        self._evicted_events = EvictedEvents(loop.time())
        # A replicated stream can send a repeated event to the other relays only if the history has it.
        if not config.overlay:
            history.on_eviction = self._evicted_events.add
        self._next_batch_entries: list[StreamEntry] = []  # for the next batch
        self._next_batch_bytes = 0
        self._entries_for_event_listeners: list[StreamEntry] = []  # for the next iteration of the event loop
        self._batch_send_timer: asyncio.Handle | None = None
        self._is_batch_full = False
        self._idle_before_heartbeat_s = idle_before_heartbeat_s
        self._last_batch_sent_at = loop.time()
        self._id_conflict_logged_at = -math.inf
        self._relays_unreachable_since: float | None = None  # when a due heartbeat was first withheld
        self._heartbeat_timer = (
            loop.call_later(idle_before_heartbeat_s, self._send_heartbeat_if_idle) if idle_before_heartbeat_s else None
        )

    @property
    def heartbeat_interval_s(self) -> float:
        """The longest time that a consumer waits for data: the idle time before a heartbeat, plus batching delay."""
        window_s = max(self.config.window_s, self.config.max_window_s)
        return self._idle_before_heartbeat_s + window_s if self._idle_before_heartbeat_s else 0.0

    @property
    def is_cut_off_from_relays(self) -> bool:
        """Whether the other brokers that relay this stream have been unreachable for several heartbeat intervals."""
        since = self._relays_unreachable_since
        is_overdue = (
            since is not None
            and self._loop.time() - since >= _MISSED_HEARTBEATS_UNTIL_CUT_OFF * self._idle_before_heartbeat_s
        )
        return is_overdue and not self.are_other_relays_reachable()

    def adjust_consumer_count(self, delta: int) -> None:
        """Ignore changes in the number of consumers. A local stream runs regardless of them."""

    def record_batch_send_duration(self, seconds: float) -> None:
        """Record how long writing the last batch to consumers took, so that the delay between batches adapts to it."""
        self.batching_window.record_batch_send_duration(seconds)

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Add all of the events to the stream or none, and return how many were new. See `accept_events`.

        Raises:
            BacklogFull: The history exceeds its limits, because a reader inside the broker still needs its events.
        """
        if self.history.exceeds_size_limits and not self.closed:
            self.history.evict_entries_over_limits()
            if self.history.exceeds_size_limits:
                raise BacklogFull(f"{len(self.history)} events of {self.name} wait to be stored or copied")
        if self._group_commit is None:
            return self.accept_events(events, publisher)
        self._check_may_accept(events, publisher)
        return await self._group_commit.submit(events, publisher)

    async def read_initial_results(self) -> StreamEntry:
        """Return an event with the present results of the stream's query. See `Feed`."""
        if self.initial_results_reader is None:
            raise MalformedRequest(f"initial-results needs a stream of the kind subscription, which {self.name} is not")
        return await self.initial_results_reader()

    def accept_events(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Add all of the events to the stream or none, without a sync, and count the accepted and dropped ones.

        An event whose ID is in the history, or that has recently left it, is dropped, because publishers retry when
        they get no response. So is an event that carries this stream's ID, and thus has looped back through relays.

        Raises:
            Forbidden: An event is the `Stream-Finished` command.
            ShuttingDown: The stream is closed.
            StoreError: The events cannot be persisted.
        """
        self._check_may_accept(events, publisher)
        entries_by_id: dict[str, StreamEntry] = {}
        receipt = self._number_new_events(events, publisher, entries_by_id)
        entries = list(entries_by_id.values())
        if entries:
            self.history.add(entries)
        self._announce_entries(entries, [receipt])
        return receipt

    def _check_may_accept(self, events: Sequence[Item], publisher: str) -> None:
        if self.closed:
            raise ShuttingDown(f"the stream {self.name} has ended")
        if any(event.command == STREAM_FINISHED_COMMAND for event in events):
            # Every consumer would conclude that the stream has ended.
            raise Forbidden(f"{STREAM_FINISHED_COMMAND} may not be sent by publishers ({publisher})")

    def _announce_entries(self, entries: list[StreamEntry], receipts: list[PublishEventsResult]) -> None:
        """Pass entries that the history has taken to the listeners, and count their requests."""
        if entries:
            self._queue_entries_for_listeners(entries)
        for receipt in receipts:
            self.event_counters.taken += receipt.accepted_event_count
            self.event_counters.duplicates += receipt.duplicate_event_count
            self.event_counters.loops += receipt.looped_back_event_count

    def close(self) -> None:
        """Send the pending events, notify the close listeners, and stop accepting events. This method is idempotent."""
        if self.closed:
            return
        self.closed = True
        if self._group_commit is not None:
            self._group_commit.drain()
        for timer in (self._heartbeat_timer, self._batch_send_timer):
            if timer is not None:
                timer.cancel()
        self._notify_event_listeners()
        self._send_batch()
        self._close_listeners.notify(None)
        self.history.close()

    def _number_new_events(
        self, events: Sequence[Item], publisher: str, new_entries: dict[str, StreamEntry]
    ) -> PublishEventsResult:
        """Drop the events that this stream has already seen, and add the others to `new_entries`, by their IDs.

        Their numbers follow those of the history and of `new_entries`. Return the counts for the publisher.
        """
        now = self.history.clock()
        default_timestamp = format_timestamp(now)
        earlier_count = len(new_entries)
        number = self.history.last_event_number + earlier_count
        loops = 0
        conflicts: list[Item] = []
        self._evicted_events.forget_old_events(self._loop.time())
        for event in events:
            if self.source_id in event.aggregator_ids:
                loops += 1
                continue
            existing = new_entries.get(event.event_id) or self.history.find_entry_by_event_id(event.event_id)
            if existing is None:
                if event in self._evicted_events:
                    continue
                number += 1
                new_entries[event.event_id] = StreamEntry(
                    number, self._add_stream_id_and_timestamp(event, default_timestamp), now
                )
            elif existing.event.body != event.body:
                conflicts.append(event)
        if conflicts:
            self._report_event_id_conflicts(conflicts, publisher)
        accepted_count = len(new_entries) - earlier_count
        return PublishEventsResult(
            accepted_count, len(events) - accepted_count - loops, loops, number if accepted_count else 0
        )

    def _report_event_id_conflicts(self, conflicts: list[Item], publisher: str) -> None:
        """Count and log events that were dropped because they reuse an earlier event's ID with a different body.

        That can be a mistake, or an attempt to suppress the original.
        """
        self.event_counters.conflicts += len(conflicts)
        now = self._loop.time()
        if now - self._id_conflict_logged_at >= _ID_CONFLICT_LOG_INTERVAL_S:
            self._id_conflict_logged_at = now
            event_id = conflicts[0].event_id
            log.warning(
                "%s already has a different event with the ID %.60s, now sent by %.60s",
                self.name,
                event_id,
                publisher,
            )

    def _add_stream_id_and_timestamp(self, event: Item, default_timestamp: str) -> Item:
        """Return a copy of an event with this stream's ID added to the streams that it passed through (Aggregator-Ids).

        An event without a timestamp gets `default_timestamp`.
        """
        return replace(
            event,
            aggregator_ids=(*event.aggregator_ids, self.source_id),
            timestamp=event.timestamp if event.timestamp is not None else default_timestamp,
        )

    def _queue_entries_for_listeners(self, entries: list[StreamEntry]) -> None:
        if len(self._event_listeners):
            if not self._entries_for_event_listeners:
                self._loop.call_soon(self._notify_event_listeners)
            self._entries_for_event_listeners += entries
        self._next_batch_entries += entries
        size = sum([len(encode_event(entry.event)) for entry in entries])
        self._next_batch_bytes += size
        metrics.STREAM_EVENT_BYTES_ACCEPTED.inc(size)
        self._schedule_batch_send()

    def _schedule_batch_send(self) -> None:
        is_full = self._next_batch_bytes >= MAX_BATCH_BYTES or len(self._next_batch_entries) >= MAX_BATCH_EVENTS
        if self._batch_send_timer is not None:
            if self._is_batch_full or not is_full:
                return
            self._batch_send_timer.cancel()
        self._is_batch_full = is_full
        now = self._loop.time()
        wait_s = 0.0 if is_full else self.batching_window.next_batch_due_at(now) - now
        # Even without a window, wait one iteration so that the publisher gets its response first.
        if wait_s <= 0:
            self._batch_send_timer = self._loop.call_soon(self._send_batch)
        else:
            self._batch_send_timer = self._loop.call_later(wait_s, self._send_batch)

    def _send_batch(self) -> None:
        self._batch_send_timer = None
        if self._next_batch_entries:
            batch = StreamEntryBatch(self.name, tuple(self._next_batch_entries))
            self._next_batch_entries = []
            self._next_batch_bytes = 0
            self._last_batch_sent_at = self._loop.time()
            self.batching_window.record_batch_sent(self._last_batch_sent_at, len(batch))
            self.last_sent_event_number = batch.last_event_number
            self.event_counters.batches += 1
            started_at = self.perf_counter_clock()
            self._batch_listeners.notify(batch)
            # The duration includes the work for filtered feeds.
            self.batching_window.record_batch_send_duration(self.perf_counter_clock() - started_at)

    def _notify_event_listeners(self) -> None:
        if self._entries_for_event_listeners:
            batch = StreamEntryBatch(self.name, tuple(self._entries_for_event_listeners))
            self._entries_for_event_listeners = []
            self._event_listeners.notify(batch)

    def _send_heartbeat_if_idle(self) -> None:
        """Send a heartbeat if the stream has been idle, because proxies and clients drop idle connections."""
        # Subtract the two times last. A difference of durations can be too small to advance the clock.
        due_at = self._last_batch_sent_at + self._idle_before_heartbeat_s
        wait_s = due_at - self._loop.time()
        is_syncing = self._group_commit is not None and self._group_commit.is_syncing
        if self._next_batch_entries or is_syncing or wait_s > 0:
            self._relays_unreachable_since = None
        elif not self.are_other_relays_reachable():
            # No heartbeat, so that consumers move to another relay.
            wait_s = min(_RELAY_REACHABILITY_POLL_S, self._idle_before_heartbeat_s)
            if self._relays_unreachable_since is None:
                self._relays_unreachable_since = self._loop.time()
                log.warning("%s is cut off from the other relays; suspending heartbeats", self.name)
        else:
            wait_s = 0.0
            self._relays_unreachable_since = None
            if len(self._batch_listeners) or len(self._event_listeners):
                self._send_heartbeat()
        self._heartbeat_timer = self._loop.call_later(
            wait_s if wait_s > 0 else self._idle_before_heartbeat_s, self._send_heartbeat_if_idle
        )

    def _send_heartbeat(self) -> None:
        entry = create_heartbeat(self.history, self.history.last_event_number + 1, self.source_id)
        self.history.add([entry])
        self._queue_entries_for_listeners([entry])


def create_heartbeat(history: ReplayBuffer, number: int, stream_id: str) -> StreamEntry:
    """Create a heartbeat event whose ID lets a consumer resume after the newest event in `history`.

    Like every event, it carries the stream's ID, by which older consumers notice that a relay has restarted.
    """
    now = history.clock()
    event = create_command_event(HEARTBEAT_COMMAND, history.new_heartbeat_id(), timestamp=format_timestamp(now))
    return StreamEntry(number, replace(event, aggregator_ids=(stream_id,)), now)


def format_timestamp(seconds: float) -> str:
    """Format a Unix time for the Timestamp header: RFC 3339 with milliseconds, as in Ztreamy."""
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


def configured_heartbeat_interval_s(config: Config, stream: StreamConfig) -> float:
    """Return the idle time in seconds after which a stream sends a heartbeat, or 0 for never.

    Streams in an overlay use a shorter time, so that consumers soon notice a failed relay and move to another.
    """
    default_s = config.stream.heartbeat_s
    overlay_s = config.relay.consumer_heartbeat_s if stream.overlay else 0.0
    return min(default_s or overlay_s, overlay_s or default_s)


def open_stream(
    name: str,
    config: StreamConfig,
    loop: asyncio.AbstractEventLoop,
    *,
    folder: Path | None = None,
    heartbeat_after_s: float = _DEFAULT_IDLE_BEFORE_HEARTBEAT_S,
    syncs_events: bool = False,
) -> Stream:
    """Create a stream from its settings. If `config.keep` is set, its recent events are persisted in `folder`.

    Raises:
        StoreError: The history file cannot be read or written.
    """
    if config.keep and folder is not None:
        history = PersistentReplayBuffer(name, config, folder / f"{name}.items")
        return Stream(
            config,
            history,
            loop,
            source_id=history.source_id,
            idle_before_heartbeat_s=heartbeat_after_s,
            syncs_events=syncs_events,
        )
    return Stream(config, ReplayBuffer(name, config), loop, idle_before_heartbeat_s=heartbeat_after_s)


def ensure_stream_folder(config: Config, stream: StreamConfig) -> Path | None:
    """Create and return the folder for a stream's files, or return None if the stream is not persistent."""
    if not (stream.keep and config.store.data):
        return None
    folder = Path(config.store.data) / STREAMS_FOLDER
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def sum_stream_counts(streams: Collection[Stream]) -> dict[str, int]:
    """Return the number of streams, the sums of their counters, and their total number of retained events."""
    names = [field.name for field in fields(StreamCounts)]
    counts = {name: sum(getattr(stream.event_counters, name) for stream in streams) for name in names}
    return {"count": len(streams), **counts, "kept": sum(len(stream.history) for stream in streams)}
