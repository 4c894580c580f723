"""A `Fanout` writes one stream to all of its consumers, through one `FormatOutput` for each wire format.

A batch is encoded once, compressed once per compression group, framed once, and written to every live consumer. A
consumer with too much buffered data is skipped, always between two batches, so it never receives half a
batch. When its
buffer is empty, it catches up from the history, chunk by chunk, and becomes live again. A new consumer that
requests past
events is handled the same way: it starts at an earlier position. Consumers at the same position share the chunks.

If events that a consumer still needs have been evicted from the history, its response ends. When it
reconnects, it learns
that events may be missing.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import NamedTuple

from websockets.frames import CloseCode

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.wire.items import encode_item
from triplewire.gates.stream.entry import Batch
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.port.requests import Past
from triplewire.gates.stream.responses import chunk, stream_head

from .consumers import Audience, Consumer, SocketConsumer
from .deflate import HEADER, Groups, alone
from .forms import Form

# A replay chunk ends after the event that reaches this size, or at an event number that is a multiple of this
# count. Consumers that start at different positions therefore soon share chunks.
REPLAY_CHUNK_BYTES = 256 * 1024
REPLAY_CHUNK_EVENTS = 256
_MAX_TRANSIENT_CHUNKS = 16


class Fanout:
    """Writer of one stream to all of its consumers, in batches or, with `unbatched`, immediately (/priority).

    It listens to the feed until `stop`, and calls `on_disconnect` when a consumer leaves.
    """

    def __init__(
        self,
        feed: Feed,
        config: StreamGateConfig,
        on_disconnect: Callable[[Fanout, Consumer], None],
        *,
        now: bool = False,
    ) -> None:
        self.feed = feed
        self.gate = config
        self.now = now
        self.skipped = 0  # times that a slow consumer was skipped
        self._on_disconnect = on_disconnect
        self._lanes: dict[OutputKey, FormatOutput] = {}
        # Number of the last event that was written to the live consumers.
        self.told = feed.history.last if now else feed.sent
        self._remove_batch_listener = (feed.listen_now if now else feed.listen)(self._on_batch)
        self._remove_close_listener = feed.when_closed(self.end)

    def __len__(self) -> int:
        return sum(map(len, self._lanes.values()))

    @property
    def lanes(self) -> int:
        """The number of outputs that have at least one consumer."""
        return sum(len(output) > 0 for output in self._lanes.values())

    def follow(
        self, transport: asyncio.Transport, key: OutputKey, replay: Past, head: bytes = b""
    ) -> Consumer:
        """Attach a new consumer to `transport` as its protocol, and start sending the past events that it requested.

        See `FormatOutput.add_consumer` for `head`.
        """
        history = self.feed.history
        batch = history.replay(
            replay.last_seen,
            replay.limit,
            upto=self.told,
            overlap_s=replay.overlap_s or 0.0,
            away_s=replay.away_s,
        )
        # A consumer that saw a still pending event on /priority must not receive it again.
        seen_number = None if replay.last_seen is None else history.place(replay.last_seen)
        output = self._lanes.get(key)
        if output is None:
            output = self._lanes[key] = FormatOutput(self, key)
        position = batch.first - 1 if len(batch) else max(self.told, seen_number or 0)
        return output.follow(transport, position, head)

    def left(self, consumer: Consumer) -> None:
        """Report a disconnected consumer to the owner of this fan-out."""
        self._on_disconnect(self, consumer)

    def stop(self) -> None:
        """Stop listening to the feed."""
        self._remove_batch_listener()
        self._remove_close_listener()

    def end(self) -> None:
        """End the responses of all consumers."""
        for output in self._lanes.values():
            output.end()

    def cut(self) -> None:
        """Abort the connections of all remaining consumers."""
        for output in self._lanes.values():
            output.cut()

    def _on_batch(self, batch: Batch) -> None:
        started_at = time.perf_counter()
        previous_number = self.told
        batch = batch.after(
            previous_number
        )  # The batch may contain events from before this fan-out was created.
        if not len(batch):
            return
        self.told = batch.last
        for output in tuple(self._lanes.values()):
            if len(output):
                output.send(batch, previous_number)
            else:
                del self._lanes[output.key]
        if not self.now:
            self.feed.took(time.perf_counter() - started_at)


class OutputKey(NamedTuple):
    """The wire format, compression and transfer encoding that all consumers of one output share."""

    form: Form
    deflate: bool
    framed: bool


class Piece(NamedTuple):
    """Encoded past events up to `last_number`. `data` is empty if there are no more events."""

    data: bytes
    last: int
    full: bool = False  # New events will not extend it.


class FormatOutput:
    """The consumers of one stream that share a wire format, compression and transfer encoding."""

    def __init__(self, fanout: Fanout, key: OutputKey) -> None:
        self.key = key
        self.framed = key.framed
        self._fanout = fanout
        self._compression_level = fanout.feed.config.level
        self._audience = Audience()
        self._groups: Groups[Audience] = Groups(self._compression_level, Audience)
        self._behind: dict[Consumer, None] = {}
        self._closing_consumers = Audience()  # were sent the end of the response
        self._ahead: list[Consumer] = []
        self._pieces: dict[int, Piece] = {}  # by start position; cleared by each batch
        # Complete compressed chunks, cached for as long as their events are in the history.
        self._kept: dict[int, Piece] = {}
        self._kept_bytes = 0

    def __len__(self) -> int:
        return sum(map(len, self._audiences())) + len(self._behind) + len(self._closing_consumers)

    def follow(self, transport: asyncio.Transport, position: int, head: bytes = b"") -> Consumer:
        """Add a consumer, and send it the response head and the events after `position`.

        `head` is required for WebSocket, whose handshake differs for each client. Otherwise it defaults to
        the shared head.
        """
        key = self.key
        head = head or stream_head(key.form, deflate=key.deflate, framed=key.framed)
        # With a limit of 0, `pause_writing` reports any buffered byte. A TLS transport would then stay paused
        # forever, so it gets a limit of 1.
        is_tls = transport.get_extra_info("ssl_object") is not None
        transport.set_write_buffer_limits(high=int(is_tls), low=0)
        transport.write(head + self._frame_chunk(HEADER) if key.deflate else head)
        consumer_class = SocketConsumer if key.form.websocket else Consumer
        consumer = consumer_class(transport, self, position)
        transport.set_protocol(consumer)
        self._behind[consumer] = None
        self.catch_up(consumer)
        return consumer

    def remove(self, consumer: Consumer) -> None:
        """Remove a consumer that has disconnected."""
        if consumer.audience is not None:
            consumer.audience.remove(consumer)
        self._behind.pop(consumer, None)
        self._fanout.left(consumer)

    def send(self, batch: Batch, previous_number: int) -> None:
        """Write a batch to the live consumers. `previous_number` is the last event number of the previous batch."""
        self._pieces.clear()
        self._evict_stale_chunks()
        for audience, data in self._encode_batch(batch):
            for consumer in audience.write(self._frame_chunk(data), self.unread_bytes):
                audience.remove(consumer)
                self._skip_slow_consumer(consumer, previous_number)
        ahead_consumers, self._ahead = self._ahead, []
        for consumer in ahead_consumers:
            if consumer in self._behind:
                self.catch_up(consumer)

    def catch_up(self, consumer: Consumer) -> None:
        """Send a consumer its missed events until its buffer fills. Make it live once it has all of them."""
        while consumer in self._behind and not consumer.paused:  # False for a consumer that is closing.
            if self._has_missed_events(consumer):
                self.end_one(consumer, CloseCode.TRY_AGAIN_LATER)
                return
            replay_chunk = self._get_replay_chunk(consumer.position)
            if not replay_chunk.data:
                self._make_live(consumer)
                return
            consumer.position = replay_chunk.last
            consumer.transport.write(replay_chunk.data)

    @property
    def unread_bytes(self) -> int:
        """The maximum size of a consumer's write buffer before the consumer is skipped."""
        return self._fanout.gate.unread_bytes

    def end_one(self, consumer: Consumer, code: CloseCode = CloseCode.GOING_AWAY) -> None:
        """End one consumer's response. A WebSocket consumer receives `code` as the reason."""
        self.retire(consumer)
        consumer.say_goodbye(code)

    def retire(self, consumer: Consumer) -> None:
        """Stop writing events to a consumer, and track it until it disconnects."""
        if consumer.audience is not None:
            consumer.audience.remove(consumer)
        self._behind.pop(consumer, None)
        self._closing_consumers.add(consumer)

    def end(self) -> None:
        """End all responses that are still open."""
        for consumer in [
            *self._behind,
            *(member for audience in self._audiences() for member in audience.all()),
        ]:
            self.end_one(consumer)

    def cut(self) -> None:
        """End all responses and abort the connections that have not closed."""
        self.end()
        for consumer in self._closing_consumers.all():
            consumer.transport.abort()

    def _audiences(self) -> list[Audience]:
        return self._groups.members() if self.key.deflate else [self._audience]

    def _encode_batch(self, batch: Batch) -> list[tuple[Audience, bytes]]:
        if not any(map(len, self._audiences())):
            return []
        body = self.key.form.body(batch)
        return self._groups.blocks(body) if self.key.deflate else [(self._audience, body)]

    def _frame_chunk(self, data: bytes) -> bytes:
        return chunk(data) if self.key.framed else data

    def _skip_slow_consumer(self, consumer: Consumer, previous_number: int) -> None:
        consumer.position = previous_number
        self._behind[consumer] = None
        self._fanout.skipped += 1
        if self._fanout.gate.unread == "close":
            consumer.dismiss()

    def _has_missed_events(self, consumer: Consumer) -> bool:
        """Return whether the history has evicted an event that the consumer still needs."""
        history = self._fanout.feed.history
        history.expire()  # Expire now, or the next lookup would evict events after this check.
        last_evicted = min(history.gone, self._fanout.told)  # Pending events are still sent, even if evicted.
        return last_evicted > consumer.position

    def _make_live(self, consumer: Consumer) -> None:
        if consumer.position > self._fanout.told:
            # The consumer has already seen pending events. It gets the rest when their batch is sent.
            self._ahead.append(consumer)
            return
        del self._behind[consumer]
        (self._groups.newcomers() if self.key.deflate else self._audience).add(consumer)

    def _get_replay_chunk(self, position: int) -> Piece:
        self._evict_stale_chunks()
        replay_chunk = self._kept.get(position) or self._pieces.get(position)
        if replay_chunk is None:
            replay_chunk = self._build_replay_chunk(position)
            if replay_chunk.full and self.key.deflate:
                self._cache_chunk(position, replay_chunk)
            else:
                if len(self._pieces) >= _MAX_TRANSIENT_CHUNKS:
                    self._pieces.clear()
                self._pieces[position] = replay_chunk
        return replay_chunk

    def _cache_chunk(self, position: int, replay_chunk: Piece) -> None:
        """Cache a compressed chunk. Compressing takes milliseconds, and every unknown `last-seen` replays everything."""
        if self._kept_bytes + len(replay_chunk.data) > self._fanout.feed.config.history_bytes:
            self._kept.clear()
            self._kept_bytes = 0
        self._kept[position] = replay_chunk
        self._kept_bytes += len(replay_chunk.data)

    def _evict_stale_chunks(self) -> None:
        first_number = self._fanout.feed.history.first
        for position in [start for start in self._kept if start + 1 < first_number]:
            self._kept_bytes -= len(self._kept.pop(position).data)

    def _build_replay_chunk(self, position: int) -> Piece:
        missed = self._fanout.feed.history.since(position, upto=self._fanout.told)
        count = size = 0
        is_complete = False
        while count < len(missed) and not is_complete:
            size += len(encode_item(missed.entries[count].item))
            is_complete = (
                size >= REPLAY_CHUNK_BYTES or missed.entries[count].number % REPLAY_CHUNK_EVENTS == 0
            )
            count += 1
        if not count:
            return Piece(b"", position)
        batch = Batch(missed.stream, missed.entries[:count])
        body = self.key.form.body(batch)
        return Piece(
            self._frame_chunk(alone(body, self._compression_level) if self.key.deflate else body),
            batch.last,
            is_complete,
        )
