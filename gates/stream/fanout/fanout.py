"""A `Fanout` writes one stream to all of its consumers, through one `FormatOutput` for each wire format.

A batch is encoded once, compressed once per compression group, framed once, and written to every live consumer. A
consumer with too much buffered data is skipped, always between two batches, so it never receives half a
batch. When its buffer is empty, it catches up from the history, chunk by chunk, and becomes live again. A new
consumer that requests past events is handled the same way: it starts at an earlier position. Consumers at the same
position share the chunks.

If events that a consumer still needs have been evicted from the history, its response ends. When it
reconnects, it learns that events may be missing.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import NamedTuple

from websockets.frames import CloseCode

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.entry import EntryBatch
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.formats import StreamFormat
from triplewire.gates.stream.requests import ReplayParameters
from triplewire.gates.stream.responses import build_stream_head, encode_chunk

from .consumers import Audience, HttpConsumer, WebSocketConsumer
from .deflate import ZLIB_HEADER, CompressionGroups, compress_standalone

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
        on_disconnect: Callable[[Fanout, HttpConsumer], None],
        *,
        unbatched: bool = False,
    ) -> None:
        self.feed = feed
        self.config = config
        self.is_unbatched = unbatched
        self.skipped_count = 0  # times that a slow consumer was skipped
        self._on_disconnect = on_disconnect
        self._outputs: dict[OutputKey, FormatOutput] = {}
        # Number of the last event that was written to the live consumers.
        self.last_sent_number = feed.history.last_number if unbatched else feed.last_sent_number
        self._remove_batch_listener = (feed.add_event_listener if unbatched else feed.add_batch_listener)(
            self._on_batch
        )
        self._remove_close_listener = feed.add_close_listener(self.end_all)

    def __len__(self) -> int:
        return sum(map(len, self._outputs.values()))

    @property
    def output_count(self) -> int:
        """The number of outputs that have at least one consumer."""
        return sum(len(output) > 0 for output in self._outputs.values())

    def add_consumer(
        self, transport: asyncio.Transport, key: OutputKey, replay: ReplayParameters, head: bytes = b""
    ) -> HttpConsumer:
        """Attach a new consumer to `transport` as its protocol, and start sending the past events that it requested.

        See `FormatOutput.add_consumer` for `head`.
        """
        history = self.feed.history
        batch = history.replay(
            replay.last_seen,
            replay.limit,
            up_to=self.last_sent_number,
            overlap_s=replay.overlap_s or 0.0,
            away_s=replay.away_s,
        )
        # A consumer that saw a still pending event on /priority must not receive it again.
        seen_number = None if replay.last_seen is None else history.find_last_seen_number(replay.last_seen)
        output = self._outputs.get(key)
        if output is None:
            output = self._outputs[key] = FormatOutput(self, key)
        position = batch.first_number - 1 if len(batch) else max(self.last_sent_number, seen_number or 0)
        return output.add_consumer(transport, position, head)

    def on_consumer_disconnected(self, consumer: HttpConsumer) -> None:
        """Report a disconnected consumer to the owner of this fan-out."""
        self._on_disconnect(self, consumer)

    def stop(self) -> None:
        """Stop listening to the feed."""
        self._remove_batch_listener()
        self._remove_close_listener()

    def end_all(self) -> None:
        """End the responses of all consumers."""
        for output in self._outputs.values():
            output.end_all()

    def abort_all(self) -> None:
        """Abort the connections of all remaining consumers."""
        for output in self._outputs.values():
            output.abort_all()

    def _on_batch(self, batch: EntryBatch) -> None:
        started_at = time.perf_counter()
        previous_number = self.last_sent_number
        # The batch may contain events from before this fan-out was created.
        batch = batch.after(previous_number)
        if not len(batch):
            return
        self.last_sent_number = batch.last_number
        for output in tuple(self._outputs.values()):
            if len(output):
                output.send(batch, previous_number)
            else:
                del self._outputs[output.key]
        if not self.is_unbatched:
            self.feed.record_send_time(time.perf_counter() - started_at)


class OutputKey(NamedTuple):
    """The wire format, compression and transfer encoding that all consumers of one output share."""

    wire_format: StreamFormat
    deflate: bool
    is_chunked: bool


class ReplayChunk(NamedTuple):
    """Encoded past events up to `last_number`. `data` is empty if there are no more events."""

    data: bytes
    last_number: int
    is_complete: bool = False  # New events will not extend it.


class FormatOutput:
    """The consumers of one stream that share a wire format, compression and transfer encoding."""

    def __init__(self, fanout: Fanout, key: OutputKey) -> None:
        self.key = key
        self.is_chunked = key.is_chunked
        self._fanout = fanout
        self._compression_level = fanout.feed.config.level
        self._audience = Audience()
        self._compression_groups: CompressionGroups[Audience] = CompressionGroups(
            self._compression_level, Audience
        )
        self._catching_up: dict[HttpConsumer, None] = {}
        self._closing_consumers = Audience()  # were sent the end of the response
        self._ahead_of_stream: list[HttpConsumer] = []
        self._transient_chunks: dict[int, ReplayChunk] = {}  # by start position; cleared by each batch
        # Complete compressed chunks, cached for as long as their events are in the history.
        self._cached_chunks: dict[int, ReplayChunk] = {}
        self._cached_bytes = 0

    def __len__(self) -> int:
        return sum(map(len, self._audiences())) + len(self._catching_up) + len(self._closing_consumers)

    def add_consumer(self, transport: asyncio.Transport, position: int, head: bytes = b"") -> HttpConsumer:
        """Add a consumer, and send it the response head and the events after `position`.

        `head` is required for WebSocket, whose handshake differs for each client. Otherwise it defaults to
        the shared head.
        """
        key = self.key
        head = head or build_stream_head(key.wire_format, deflate=key.deflate, chunked=key.is_chunked)
        # With a limit of 0, `pause_writing` reports any buffered byte. A TLS transport would then stay paused
        # forever, so it gets a limit of 1.
        is_tls = transport.get_extra_info("ssl_object") is not None
        transport.set_write_buffer_limits(high=int(is_tls), low=0)
        transport.write(head + self._frame_chunk(ZLIB_HEADER) if key.deflate else head)
        consumer_class = WebSocketConsumer if key.wire_format.is_websocket else HttpConsumer
        consumer = consumer_class(transport, self, position)
        transport.set_protocol(consumer)
        self._catching_up[consumer] = None
        self.catch_up(consumer)
        return consumer

    def remove(self, consumer: HttpConsumer) -> None:
        """Remove a consumer that has disconnected."""
        if consumer.audience is not None:
            consumer.audience.remove(consumer)
        self._catching_up.pop(consumer, None)
        self._fanout.on_consumer_disconnected(consumer)

    def send(self, batch: EntryBatch, previous_number: int) -> None:
        """Write a batch to the live consumers. `previous_number` is the last event number of the previous batch."""
        self._transient_chunks.clear()
        self._evict_stale_chunks()
        for audience, data in self._encode_batch(batch):
            for consumer in audience.write(self._frame_chunk(data), self.max_unread_bytes):
                audience.remove(consumer)
                self._skip_slow_consumer(consumer, previous_number)
        ahead_consumers, self._ahead_of_stream = self._ahead_of_stream, []
        for consumer in ahead_consumers:
            if consumer in self._catching_up:
                self.catch_up(consumer)

    def catch_up(self, consumer: HttpConsumer) -> None:
        """Send a consumer its missed events until its buffer fills. Make it live once it has all of them."""
        while consumer in self._catching_up and not consumer.paused:  # False for a consumer that is closing.
            if self._has_missed_events(consumer):
                self.end_consumer(consumer, CloseCode.TRY_AGAIN_LATER)
                return
            replay_chunk = self._get_replay_chunk(consumer.position)
            if not replay_chunk.data:
                self._make_live(consumer)
                return
            consumer.position = replay_chunk.last_number
            consumer.transport.write(replay_chunk.data)

    @property
    def max_unread_bytes(self) -> int:
        """The maximum size of a consumer's write buffer before the consumer is skipped."""
        return self._fanout.config.unread_bytes

    def end_consumer(self, consumer: HttpConsumer, code: CloseCode = CloseCode.GOING_AWAY) -> None:
        """End one consumer's response. A WebSocket consumer receives `code` as the reason."""
        self.retire(consumer)
        consumer.close_gracefully(code)

    def retire(self, consumer: HttpConsumer) -> None:
        """Stop writing events to a consumer, and track it until it disconnects."""
        if consumer.audience is not None:
            consumer.audience.remove(consumer)
        self._catching_up.pop(consumer, None)
        self._closing_consumers.add(consumer)

    def end_all(self) -> None:
        """End all responses that are still open."""
        for consumer in [
            *self._catching_up,
            *(member for audience in self._audiences() for member in audience.list_consumers()),
        ]:
            self.end_consumer(consumer)

    def abort_all(self) -> None:
        """End all responses and abort the connections that have not closed."""
        self.end_all()
        for consumer in self._closing_consumers.list_consumers():
            consumer.transport.abort()

    def _audiences(self) -> list[Audience]:
        return self._compression_groups.member_sets() if self.key.deflate else [self._audience]

    def _encode_batch(self, batch: EntryBatch) -> list[tuple[Audience, bytes]]:
        if not any(map(len, self._audiences())):
            return []
        body = self.key.wire_format.encode(batch)
        return self._compression_groups.compress(body) if self.key.deflate else [(self._audience, body)]

    def _frame_chunk(self, data: bytes) -> bytes:
        return encode_chunk(data) if self.key.is_chunked else data

    def _skip_slow_consumer(self, consumer: HttpConsumer, previous_number: int) -> None:
        consumer.position = previous_number
        self._catching_up[consumer] = None
        self._fanout.skipped_count += 1
        if self._fanout.config.unread == "close":
            consumer.disconnect_slow()

    def _has_missed_events(self, consumer: HttpConsumer) -> bool:
        """Return whether the history has evicted an event that the consumer still needs."""
        history = self._fanout.feed.history
        history.expire()  # Expire now, or the next lookup would evict events after this check.
        # Pending events are still sent, even if evicted.
        last_evicted = min(history.last_evicted_number, self._fanout.last_sent_number)
        return last_evicted > consumer.position

    def _make_live(self, consumer: HttpConsumer) -> None:
        if consumer.position > self._fanout.last_sent_number:
            # The consumer has already seen pending events. It gets the rest when their batch is sent.
            self._ahead_of_stream.append(consumer)
            return
        del self._catching_up[consumer]
        (self._compression_groups.members_for_new_consumer() if self.key.deflate else self._audience).add(
            consumer
        )

    def _get_replay_chunk(self, position: int) -> ReplayChunk:
        self._evict_stale_chunks()
        replay_chunk = self._cached_chunks.get(position) or self._transient_chunks.get(position)
        if replay_chunk is None:
            replay_chunk = self._build_replay_chunk(position)
            if replay_chunk.is_complete and self.key.deflate:
                self._cache_chunk(position, replay_chunk)
            else:
                if len(self._transient_chunks) >= _MAX_TRANSIENT_CHUNKS:
                    self._transient_chunks.clear()
                self._transient_chunks[position] = replay_chunk
        return replay_chunk

    def _cache_chunk(self, position: int, replay_chunk: ReplayChunk) -> None:
        """Cache a compressed chunk. Compressing takes milliseconds, and every unknown `last-seen` replays everything."""
        if self._cached_bytes + len(replay_chunk.data) > self._fanout.feed.config.history_bytes:
            self._cached_chunks.clear()
            self._cached_bytes = 0
        self._cached_chunks[position] = replay_chunk
        self._cached_bytes += len(replay_chunk.data)

    def _evict_stale_chunks(self) -> None:
        first_number = self._fanout.feed.history.first_number
        for position in [start for start in self._cached_chunks if start + 1 < first_number]:
            self._cached_bytes -= len(self._cached_chunks.pop(position).data)

    def _build_replay_chunk(self, position: int) -> ReplayChunk:
        missed = self._fanout.feed.history.entries_after(position, up_to=self._fanout.last_sent_number)
        count = size = 0
        is_complete = False
        while count < len(missed) and not is_complete:
            size += len(encode_event(missed.entries[count].event))
            is_complete = (
                size >= REPLAY_CHUNK_BYTES or missed.entries[count].number % REPLAY_CHUNK_EVENTS == 0
            )
            count += 1
        if not count:
            return ReplayChunk(b"", position)
        batch = EntryBatch(missed.stream, missed.entries[:count])
        body = self.key.wire_format.encode(batch)
        return ReplayChunk(
            self._frame_chunk(
                compress_standalone(body, self._compression_level) if self.key.deflate else body
            ),
            batch.last_number,
            is_complete,
        )
