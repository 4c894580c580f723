"""`Stream`, the feed that accepts events, adds them to the history, and notifies its listeners.

Publishing validates, numbers and stores events in a single iteration of the event loop, and then responds to
the publisher.
Listeners are notified in a later iteration, so a publisher never waits for consumers.

All consumers receive the same events in the same order, that of their numbers.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, fields, replace
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.errors import Forbidden, ShuttingDown
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.items import STREAM_FINISHED, TEST_CONNECTION, Item, command_item, encode_item
from triplewire.gates.stream.history.history import History
from triplewire.gates.stream.history.kept import KeptHistory

from .entry import Batch, Entry
from .feed import FeedListeners, Receipt
from .window import FULL_BYTES, FULL_ITEMS, Window

log = logging.getLogger("triplewire.gates.stream")

FOLDER = "streams"  # for persistent histories, below store.data
_DEFAULT_HEARTBEAT_AFTER_S = 300.0
_REACHABILITY_POLL_S = 1.0  # while heartbeats are suspended
# Consumers are disconnected when heartbeats have been suspended for this many intervals.
_ISOLATED_AFTER_INTERVALS = 3
_CONFLICT_LOG_INTERVAL_S = 60.0


@dataclass(slots=True)
class StreamCounts:
    """Counters of a stream since it was opened. The field names are keys of /health."""

    taken: int = 0
    duplicates: int = 0
    conflicts: int = 0  # duplicates whose body differs from the original
    loops: int = 0
    batches: int = 0


class Stream(FeedListeners):
    """The `Feed` that accepts events. It continues the numbering of `history`, and must be its only writer."""

    def __init__(
        self,
        config: StreamConfig,
        history: History,
        loop: asyncio.AbstractEventLoop,
        *,
        source_id: str = "",
        silence_s: float = _DEFAULT_HEARTBEAT_AFTER_S,
    ) -> None:
        super().__init__()
        self.name = history.name
        self.config = config
        self.history = history
        self.source_id = source_id or config.source_id or str(uuid4())
        self.window = Window(config.window_s, config.window_most_s)
        self.timer = time.perf_counter  # The event loop's clock does not advance within an iteration.
        self.counts = StreamCounts()
        self.sent = history.last
        self.closed = False
        # Heartbeats are suspended while the stream's other relays are unreachable.
        self.is_there: Callable[[], bool] = lambda: True
        self._loop = loop
        self._pending_entries: list[Entry] = []  # for the next batch
        self._pending_bytes = 0
        self._unbatched_entries: list[Entry] = []  # for the next iteration of the event loop
        self._send_handle: asyncio.Handle | None = None
        self._is_batch_full = False
        self._silence_s = silence_s
        self._last_batch_at = loop.time()
        self._conflict_logged_at = -math.inf
        self._unreachable_since: float | None = None  # when a due heartbeat was first withheld
        self._silence = loop.call_later(silence_s, self._break_silence) if silence_s else None

    @property
    def sign_of_life_s(self) -> float:
        """The longest time between two batches: the idle time before a heartbeat, plus the batching window."""
        window_s = max(self.config.window_s, self.config.window_most_s)
        return self._silence_s + window_s if self._silence_s else 0.0

    @property
    def absent(self) -> bool:
        """Whether the other relays have been unreachable for several heartbeat intervals."""
        since = self._unreachable_since
        is_overdue = (
            since is not None and self._loop.time() - since >= _ISOLATED_AFTER_INTERVALS * self._silence_s
        )
        return is_overdue and not self.is_there()

    def followed(self, delta: int) -> None:
        """Ignore changes in the number of consumers. A local stream runs regardless of them."""

    def took(self, seconds: float) -> None:
        """Report how long a worker process took to write the last batch."""
        self.window.took(seconds)

    async def publish(self, events: Sequence[Item], publisher: str) -> Receipt:
        """Accept all of the events or none. See `accept`."""
        return self.take(events, publisher)

    def take(self, events: Sequence[Item], publisher: str) -> Receipt:
        """Accept all of the events or none, synchronously.

        An event whose ID is in the history is dropped, because publishers retry when they get no response. An
        event that carries
        this stream's ID has looped back through relays, and is also dropped.

        Raises:
            Forbidden: An event is the `Stream-Finished` command.
            ShuttingDown: The stream is closed.
            StoreError: The events cannot be persisted.
        """
        if self.closed:
            raise ShuttingDown(f"the stream {self.name} has ended")
        if any(event.command == STREAM_FINISHED for event in events):
            # Every consumer would conclude that the stream has ended.
            raise Forbidden(f"{STREAM_FINISHED} may not be sent by publishers ({publisher})")
        entries, receipt, conflicts = self._classify_events(events)
        if entries:
            self.history.add(entries)
            self._queue_for_listeners(entries)
        self.counts.taken += receipt.taken
        self.counts.duplicates += receipt.duplicates
        self.counts.loops += receipt.loops
        if conflicts:
            self._report_conflicts(conflicts, publisher)
        return receipt

    def close(self) -> None:
        """Send the pending events, notify the close listeners, and stop accepting events. This method is idempotent."""
        if self.closed:
            return
        self.closed = True
        for timer in (self._silence, self._send_handle):
            if timer is not None:
                timer.cancel()
        self._send_now()
        self._send()
        self._close_listeners.tell(None)
        self.history.close()

    def _classify_events(self, events: Sequence[Item]) -> tuple[list[Entry], Receipt, list[Item]]:
        """Return the entries for the new events, the receipt, and the duplicates whose body differs from the original."""
        now = self.history.clock()
        default_timestamp = timestamp(now)
        number, loops = self.history.last, 0
        new_entries: dict[str, Entry] = {}
        conflicts: list[Item] = []
        for event in events:
            if self.source_id in event.aggregator_ids:
                loops += 1
                continue
            existing = new_entries.get(event.event_id) or self.history.entry(event.event_id)
            if existing is None:
                number += 1
                new_entries[event.event_id] = Entry(number, self._stamp_event(event, default_timestamp), now)
            elif existing.item.body != event.body:
                conflicts.append(event)
        accepted_count = len(new_entries)
        receipt = Receipt(
            accepted_count, len(events) - accepted_count - loops, loops, number if accepted_count else 0
        )
        return [*new_entries.values()], receipt, conflicts

    def _report_conflicts(self, conflicts: list[Item], publisher: str) -> None:
        """Count and log events that reuse an ID with another body, whether by mistake or to suppress the original."""
        self.counts.conflicts += len(conflicts)
        now = self._loop.time()
        if now - self._conflict_logged_at >= _CONFLICT_LOG_INTERVAL_S:
            self._conflict_logged_at = now
            event_id = conflicts[0].event_id
            log.warning(
                "%s already has a different event with the ID %.60s, now sent by %.60s",
                self.name,
                event_id,
                publisher,
            )

    def _stamp_event(self, event: Item, default_timestamp: str) -> Item:
        """Return a copy of an event with this stream's ID in Aggregator-Ids, and with a timestamp if it had none."""
        return replace(
            event,
            aggregator_ids=(*event.aggregator_ids, self.source_id),
            timestamp=event.timestamp if event.timestamp is not None else default_timestamp,
        )

    def _queue_for_listeners(self, entries: list[Entry]) -> None:
        if len(self._now_listeners):
            if not self._unbatched_entries:
                self._loop.call_soon(self._send_now)
            self._unbatched_entries += entries
        self._pending_entries += entries
        size = sum([len(encode_item(entry.item)) for entry in entries])
        self._pending_bytes += size
        metrics.STREAM_BYTES.inc(size)
        self._schedule_batch()

    def _schedule_batch(self) -> None:
        is_full = self._pending_bytes >= FULL_BYTES or len(self._pending_entries) >= FULL_ITEMS
        if self._send_handle is not None:
            if self._is_batch_full or not is_full:
                return
            self._send_handle.cancel()
        self._is_batch_full = is_full
        now = self._loop.time()
        wait_s = 0.0 if is_full else self.window.due(now) - now
        # Even without a window, wait one iteration so that the publisher gets its response first.
        if wait_s <= 0:
            self._send_handle = self._loop.call_soon(self._send)
        else:
            self._send_handle = self._loop.call_later(wait_s, self._send)

    def _send(self) -> None:
        self._send_handle = None
        if self._pending_entries:
            batch = Batch(self.name, tuple(self._pending_entries))
            self._pending_entries = []
            self._pending_bytes = 0
            self._last_batch_at = self._loop.time()
            self.window.sent(self._last_batch_at, len(batch))
            self.sent = batch.last
            self.counts.batches += 1
            started_at = self.timer()
            self._batch_listeners.tell(batch)
            self.window.took(self.timer() - started_at)  # includes the work for filtered feeds

    def _send_now(self) -> None:
        if self._unbatched_entries:
            batch = Batch(self.name, tuple(self._unbatched_entries))
            self._unbatched_entries = []
            self._now_listeners.tell(batch)

    def _break_silence(self) -> None:
        """Send a heartbeat if the stream has been idle, because proxies and clients drop idle connections."""
        idle_s = self._loop.time() - self._last_batch_at
        if self._pending_entries or idle_s < self._silence_s:
            wait_s = self._silence_s - idle_s
            self._unreachable_since = None
        elif not self.is_there():
            wait_s = min(
                _REACHABILITY_POLL_S, self._silence_s
            )  # No heartbeat, so that consumers move to another relay.
            if self._unreachable_since is None:
                self._unreachable_since = self._loop.time()
                log.warning("%s is cut off from the other relays; suspending heartbeats", self.name)
        else:
            wait_s = 0.0
            self._unreachable_since = None
            if len(self._batch_listeners) or len(self._now_listeners):
                self._send_sign_of_life()
        self._silence = self._loop.call_later(wait_s if wait_s > 0 else self._silence_s, self._break_silence)

    def _send_sign_of_life(self) -> None:
        entry = sign_of_life(self.history, self.history.last + 1)
        self.history.add([entry])
        self._queue_for_listeners([entry])


def sign_of_life(history: History, number: int) -> Entry:
    """Create a heartbeat entry whose ID identifies the current end of `history`."""
    now = history.clock()
    return Entry(number, command_item(TEST_CONNECTION, history.sign_id(), timestamp=timestamp(now)), now)


def timestamp(seconds: float) -> str:
    """Format a Unix time for the Timestamp header: RFC 3339 with milliseconds, as in Ztreamy."""
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


def silence_of(config: Config, stream: StreamConfig) -> float:
    """Return the idle time in seconds after which a stream sends a heartbeat, or 0 for never.

    Streams in an overlay use a shorter time, so that consumers soon notice a failed relay and move to another.
    """
    default_s = config.stream.heartbeat_s
    overlay_s = config.relay.sign_of_life_s if stream.overlay else 0.0
    return min(default_s or overlay_s, overlay_s or default_s)


def open_stream(
    name: str,
    config: StreamConfig,
    loop: asyncio.AbstractEventLoop,
    *,
    folder: Path | None = None,
    silence_s: float = _DEFAULT_HEARTBEAT_AFTER_S,
) -> Stream:
    """Create a stream from its settings. If `config.keep` is set, its history is a file in `folder`.

    Raises:
        StoreError: The history file cannot be read or written.
    """
    if config.keep and folder is not None:
        history = KeptHistory(name, config, folder / f"{name}.items")
        return Stream(config, history, loop, source_id=history.source_id, silence_s=silence_s)
    return Stream(config, History(name, config), loop, silence_s=silence_s)


def folder_of(config: Config, stream: StreamConfig) -> Path | None:
    """Create and return the folder for a stream's files, or return None if the stream is not persistent."""
    if not (stream.keep and config.store.data):
        return None
    folder = Path(config.store.data) / FOLDER
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def totals(streams: Collection[Stream]) -> dict[str, int]:
    """Return the number of streams, the sums of their counters, and their total number of retained events."""
    names = [field.name for field in fields(StreamCounts)]
    counts = {name: sum(getattr(stream.counts, name) for stream in streams) for name in names}
    return {"count": len(streams), **counts, "kept": sum(len(stream.history) for stream in streams)}
