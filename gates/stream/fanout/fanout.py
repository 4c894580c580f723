"""A `StreamFanout` writes one stream to all of its consumers, through one `WireFormatBroadcaster` for each wire format.

A batch is encoded once, compressed once per compression group, framed once, and written to every live consumer. A
consumer with too much buffered data is skipped, always between two batches, so it never receives half a
batch. When its buffer is empty, it catches up from the history, chunk by chunk, and becomes live again. A new
consumer that requests past events is handled the same way: it starts at an earlier position. Consumers at the same
position share the chunks. With a filter, a consumer also waits whenever it reaches past events that the filter has not
checked yet.

If events that a consumer still needs have been evicted from the history, its response ends. When it
reconnects, it learns that events may be missing.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from websockets.frames import CloseCode

from triplewire.broker.config import StreamGateConfig
from triplewire.broker.wire.items import encode_event
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.filters.views import FilteredFeed
from triplewire.gates.stream.formats import StreamFormat, add_position_events
from triplewire.gates.stream.requests import ReplayParameters
from triplewire.gates.stream.responses import build_streaming_response_head, encode_http_chunk

from .consumers import ConsumerBroadcastSet, HttpConsumer, WebSocketConsumer
from .deflate import ZLIB_HEADER, SharedCompressorPool, compress_self_contained_blocks

# A replay chunk ends after the event that reaches this size, or at an event number that is a multiple of this
# count. Consumers that start at different positions therefore soon share chunks.
TARGET_REPLAY_CHUNK_BYTES = 256 * 1024
MAX_EVENTS_PER_REPLAY_CHUNK = 256
_MAX_TEMPORARY_REPLAY_CHUNKS = 16
# A compressor takes 256 KiB, too much for each of thousands of filters. With more active formats than this, the first
# few consumers of each further format receive batches that are compressed independently, which needs no state.
_MAX_FORMATS_WITH_OWN_COMPRESSOR = 64
_MAX_CONSUMERS_WITHOUT_COMPRESSOR = 16


@dataclass(slots=True)
class FanoutCounts:
    """Totals of several fan-outs, which they update themselves because there can be too many to sum up."""

    active_formats: int = 0  # combinations of feed and response encoding that have consumers
    slow_consumer_skips: int = 0


class StreamFanout:
    """Writer of one stream's events to all of its consumers, in batches unless `sends_events_immediately` is set.

    It listens to the feed until `stop_listening_to_feed`, and calls `on_disconnect` when a consumer leaves.
    """

    def __init__(
        self,
        feed: Feed,
        config: StreamGateConfig,
        on_disconnect: Callable[[StreamFanout, HttpConsumer], None],
        *,
        sends_events_immediately: bool = False,
        counts: FanoutCounts | None = None,
    ) -> None:
        self.feed = feed
        self.config = config
        self.sends_events_immediately = sends_events_immediately
        self.counts = counts or FanoutCounts()
        self._on_disconnect = on_disconnect
        self._broadcasters: tuple[WireFormatBroadcaster, ...] = ()
        # Number of the last event that was written to the live consumers.
        self.last_sent_event_number = (
            feed.history.last_event_number if sends_events_immediately else feed.last_sent_event_number
        )
        self._remove_batch_listener = (
            feed.add_event_listener if sends_events_immediately else feed.add_batch_listener
        )(self._send_batch_to_consumers)
        self._remove_close_listener = feed.add_close_listener(self.end_all_responses)
        self._filtered_feed = feed if isinstance(feed, FilteredFeed) else None
        self._remove_progress_listener: Callable[[], None] | None = None

    def __len__(self) -> int:
        return sum(map(len, self._broadcasters))

    def add_consumer(
        self, transport: asyncio.Transport, key: ResponseEncoding, replay: ReplayParameters, head: bytes = b""
    ) -> HttpConsumer:
        """Attach a new consumer to `transport` as its protocol, and start sending the past events that it requested.

        See `WireFormatBroadcaster.add_consumer` for `head`.
        """
        history = self.feed.history
        batch = history.select_events_to_replay(
            replay.last_seen_event_id,
            replay.max_past_events,
            up_to=self.last_sent_event_number,
            overlap_s=replay.replay_before_last_seen_s or 0.0,
            away_s=replay.last_seen_max_age_s,
        )
        # A consumer that saw a still pending event on /priority must not receive it again.
        seen_number = (
            None
            if replay.last_seen_event_id is None
            else history.find_last_seen_event_number(replay.last_seen_event_id)
        )
        output = next((each for each in self._broadcasters if each.response_encoding == key), None)
        if output is None:
            output = WireFormatBroadcaster(self, key)
            self._broadcasters += (output,)
        if replay.initial_results is not None:
            return output.add_consumer(transport, replay.initial_results.event_number, head, replay.initial_results)
        position = batch.first_event_number - 1 if len(batch) else max(self.last_sent_event_number, seen_number or 0)
        if self._filtered_feed is not None and (start := self._filtered_feed.start_replay(replay)) is not None:
            position = min(position, start)
        return output.add_consumer(transport, position, head)

    def find_first_unchecked_number(self, position: int) -> int | None:
        """Return the number of the first event after `position` that the feed's filter has yet to check, or None."""
        return None if self._filtered_feed is None else self._filtered_feed.find_first_unchecked_number(position)

    def continue_after_filtering(self) -> None:
        """Let the consumers that are catching up continue whenever the feed's filter has checked more events."""
        if self._filtered_feed is not None and self._remove_progress_listener is None:
            self._remove_progress_listener = self._filtered_feed.add_progress_listener(self._continue_catching_up)

    def _continue_catching_up(self) -> None:
        for output in self._broadcasters:
            output.continue_catching_up()

    def on_consumer_disconnected(self, consumer: HttpConsumer) -> None:
        """Report a disconnected consumer to the `on_disconnect` callback that was given to the constructor."""
        self._on_disconnect(self, consumer)

    def stop_listening_to_feed(self) -> None:
        """Unregister the callbacks through which the stream reports its new events and its end."""
        self._remove_batch_listener()
        self._remove_close_listener()
        if self._remove_progress_listener is not None:
            self._remove_progress_listener()

    def end_all_responses(self) -> None:
        """End the responses of all consumers."""
        for output in self._broadcasters:
            output.end_all_responses()

    def abort_all_connections(self) -> None:
        """Abort the connections of all remaining consumers."""
        for output in self._broadcasters:
            output.abort_all_connections()

    def _send_batch_to_consumers(self, batch: StreamEntryBatch) -> None:
        started_at = time.perf_counter()
        previous_number = self.last_sent_event_number
        # The batch may contain events from before this fan-out was created.
        batch = batch.slice_after_event_number(previous_number)
        if not len(batch):
            return
        self.last_sent_event_number = batch.last_event_number
        for output in self._broadcasters:
            if len(output):
                output.broadcast_batch(batch, previous_number)
            else:
                self._broadcasters = tuple(each for each in self._broadcasters if each is not output)
        if not self.sends_events_immediately:
            self.feed.record_batch_send_duration(time.perf_counter() - started_at)


class ResponseEncoding(NamedTuple):
    """The wire format, compression and transfer encoding of a response that streams events."""

    wire_format: StreamFormat
    uses_deflate: bool
    uses_chunked_encoding: bool
    has_position_events: bool = False


class EncodedReplayChunk(NamedTuple):
    """Encoded past events up to `last_event_number`. `data` is empty if there are no more events."""

    data: bytes
    last_event_number: int
    is_full: bool = False  # New events will not extend it.


class WireFormatBroadcaster:
    """The consumers of one stream that share a wire format, compression and transfer encoding."""

    def __init__(self, fanout: StreamFanout, response_encoding: ResponseEncoding) -> None:
        self.response_encoding = response_encoding
        self.uses_chunked_encoding = response_encoding.uses_chunked_encoding
        self._fanout = fanout
        self._compression_level = fanout.feed.config.level
        # Live consumers without a shared compressor. Their batches are uncompressed, or compressed independently.
        self._direct_consumers = ConsumerBroadcastSet()
        self._shared_compressors: SharedCompressorPool[ConsumerBroadcastSet] | None = None
        self._catching_up_consumers: dict[HttpConsumer, None] = {}
        self._closing_consumers: ConsumerBroadcastSet | None = None  # were sent the end of the response
        self._consumers_ahead_of_last_batch: dict[HttpConsumer, None] = {}
        # By start position; cleared by each batch.
        self._temporary_replay_chunks: dict[int, EncodedReplayChunk] = {}
        # Complete compressed chunks, cached for as long as their events are in the history.
        self._cached_replay_chunks: dict[int, EncodedReplayChunk] = {}
        self._replay_cache_bytes = 0
        self._consumer_count = 0

    def __len__(self) -> int:
        return self._consumer_count

    def add_consumer(
        self, transport: asyncio.Transport, position: int, head: bytes = b"", first_entry: StreamEntry | None = None
    ) -> HttpConsumer:
        """Add a consumer, and send it the HTTP response head and the events whose number is greater than `position`.

        `head` is required for WebSocket, whose handshake differs for each client. Otherwise it defaults to
        the shared head. `first_entry` is an event for this consumer alone, which precedes the others.
        """
        key = self.response_encoding
        head = head or build_streaming_response_head(
            key.wire_format, deflate=key.uses_deflate, chunked=key.uses_chunked_encoding
        )
        # With a limit of 0, `pause_writing` reports any buffered byte. A TLS transport would then stay paused
        # forever, so it gets a limit of 1.
        is_tls = transport.get_extra_info("ssl_object") is not None
        transport.set_write_buffer_limits(high=int(is_tls), low=0)
        transport.write(head + self._apply_transfer_encoding(ZLIB_HEADER) if key.uses_deflate else head)
        consumer_class = WebSocketConsumer if key.wire_format.is_websocket else HttpConsumer
        consumer = consumer_class(transport, self, position)
        transport.set_protocol(consumer)
        if not self._consumer_count:
            self._fanout.counts.active_formats += 1
        self._consumer_count += 1
        self._catching_up_consumers[consumer] = None
        if first_entry is not None:  # only now, so that the consumer learns if the transport pauses
            transport.write(self._encode_for_replay(StreamEntryBatch(self._fanout.feed.name, (first_entry,))))
        self.send_missed_events(consumer)
        return consumer

    def remove_consumer(self, consumer: HttpConsumer) -> None:
        """Remove a consumer that has disconnected."""
        if consumer.broadcast_set is not None:
            consumer.broadcast_set.remove(consumer)
        self._catching_up_consumers.pop(consumer, None)
        self._consumer_count -= 1
        if not self._consumer_count:
            self._fanout.counts.active_formats -= 1
        self._fanout.on_consumer_disconnected(consumer)

    def broadcast_batch(self, batch: StreamEntryBatch, previous_number: int) -> None:
        """Write a batch to the consumers that have received all earlier events.

        `previous_number` is the last event number of the previous batch.
        """
        self._temporary_replay_chunks.clear()
        self._evict_stale_replay_chunks()
        for audience, data in self._encode_batch(batch):
            for consumer in audience.write(self._apply_transfer_encoding(data), self.max_write_buffer_bytes):
                audience.remove(consumer)
                self._skip_slow_consumer(consumer, previous_number)
        ahead_consumers = self._consumers_ahead_of_last_batch
        self._consumers_ahead_of_last_batch = {}
        for consumer in ahead_consumers:
            if consumer in self._catching_up_consumers:
                self.send_missed_events(consumer)

    def send_missed_events(self, consumer: HttpConsumer) -> None:
        """Send a consumer the past events that it lacks, until its write buffer fills.

        Once it has all of them, it receives new batches together with the other consumers.
        """
        # The loop also ends if the consumer is closing.
        while consumer in self._catching_up_consumers and not consumer.is_writing_paused:
            if self._needs_evicted_events(consumer):
                self.end_consumer_response(consumer, CloseCode.TRY_AGAIN_LATER)
                return
            replay_chunk = self._get_replay_chunk(consumer.last_sent_event_number)
            if not replay_chunk.data:
                if self._fanout.find_first_unchecked_number(consumer.last_sent_event_number) is None:
                    self._finish_consumer_catch_up(consumer)
                else:
                    self._fanout.continue_after_filtering()
                return
            consumer.last_sent_event_number = replay_chunk.last_event_number
            consumer.transport.write(replay_chunk.data)

    def continue_catching_up(self) -> None:
        """Send the past events that have become available to all consumers that lack them."""
        for consumer in tuple(self._catching_up_consumers):
            self.send_missed_events(consumer)

    @property
    def max_write_buffer_bytes(self) -> int:
        """The maximum size of a consumer's write buffer before the consumer is skipped."""
        return self._fanout.config.unread_bytes

    def end_consumer_response(self, consumer: HttpConsumer, code: CloseCode = CloseCode.GOING_AWAY) -> None:
        """End one consumer's response. A WebSocket consumer receives `code` as the reason."""
        self.stop_writing_to_consumer(consumer)
        consumer.close_gracefully(code)

    def stop_writing_to_consumer(self, consumer: HttpConsumer) -> None:
        """Stop writing events to a consumer, and track it until it disconnects."""
        if consumer.broadcast_set is not None:
            consumer.broadcast_set.remove(consumer)
        self._catching_up_consumers.pop(consumer, None)
        if self._closing_consumers is None:
            self._closing_consumers = ConsumerBroadcastSet()
        self._closing_consumers.add(consumer)

    def end_all_responses(self) -> None:
        """End all responses that are still open."""
        for consumer in [
            *self._catching_up_consumers,
            *(member for audience in self._list_broadcast_sets() for member in audience.list_consumers()),
        ]:
            self.end_consumer_response(consumer)

    def abort_all_connections(self) -> None:
        """End all responses and abort the connections that have not closed."""
        self.end_all_responses()
        if self._closing_consumers is not None:
            for consumer in self._closing_consumers.list_consumers():
                consumer.transport.abort()

    def _list_broadcast_sets(self) -> list[ConsumerBroadcastSet]:
        if self._shared_compressors is None:
            return [self._direct_consumers]
        return [*self._shared_compressors.list_consumer_sets(), self._direct_consumers]

    def _choose_broadcast_set(self) -> ConsumerBroadcastSet:
        if self._shared_compressors is None:
            if not self.response_encoding.uses_deflate or (
                self._fanout.counts.active_formats > _MAX_FORMATS_WITH_OWN_COMPRESSOR
                and len(self) <= _MAX_CONSUMERS_WITHOUT_COMPRESSOR
            ):
                return self._direct_consumers
            self._shared_compressors = SharedCompressorPool(self._compression_level, ConsumerBroadcastSet)
        return self._shared_compressors.choose_set_for_new_consumer()

    def _encode_batch(self, batch: StreamEntryBatch) -> list[tuple[ConsumerBroadcastSet, bytes]]:
        if not any(map(len, self._list_broadcast_sets())):
            return []
        body = self._encode_events(batch)
        if not self.response_encoding.uses_deflate:
            return [(self._direct_consumers, body)]
        outputs = [] if self._shared_compressors is None else self._shared_compressors.compress(body)
        if len(self._direct_consumers):
            outputs.append((self._direct_consumers, compress_self_contained_blocks(body, self._compression_level)))
        return outputs

    def _apply_transfer_encoding(self, data: bytes) -> bytes:
        return encode_http_chunk(data) if self.response_encoding.uses_chunked_encoding else data

    def _skip_slow_consumer(self, consumer: HttpConsumer, previous_number: int) -> None:
        consumer.last_sent_event_number = previous_number
        self._catching_up_consumers[consumer] = None
        self._fanout.counts.slow_consumer_skips += 1
        if self._fanout.config.unread == "close":
            consumer.disconnect_for_slow_reading()

    def _needs_evicted_events(self, consumer: HttpConsumer) -> bool:
        """Return whether the history has evicted an event that the consumer still needs."""
        history = self._fanout.feed.history
        history.evict_entries_over_limits()  # Expire now, or the next lookup would evict events after this check.
        # Pending events are still sent, even if evicted.
        last_evicted = min(history.last_evicted_event_number, self._fanout.last_sent_event_number)
        return last_evicted > consumer.last_sent_event_number

    def _finish_consumer_catch_up(self, consumer: HttpConsumer) -> None:
        if consumer.last_sent_event_number > self._fanout.last_sent_event_number:
            # The consumer has already seen pending events. It gets the rest when their batch is sent.
            self._consumers_ahead_of_last_batch[consumer] = None
            return
        del self._catching_up_consumers[consumer]
        if not self._catching_up_consumers:
            self._catching_up_consumers.clear()  # frees the hash table
        if len(self) == 1:
            self._temporary_replay_chunks.clear()  # The next batch of a filter may be hours away.
        self._choose_broadcast_set().add(consumer)

    def _encode_events(self, batch: StreamEntryBatch) -> bytes:
        wire_format = self.response_encoding.wire_format
        if self.response_encoding.has_position_events:
            batch = add_position_events(batch, wire_format, self._fanout.feed.history.identity.epoch)
        return wire_format.encode_batch(batch)

    def _get_replay_chunk(self, position: int) -> EncodedReplayChunk:
        self._evict_stale_replay_chunks()
        replay_chunk = self._cached_replay_chunks.get(position) or self._temporary_replay_chunks.get(position)
        if replay_chunk is None:
            replay_chunk = self._build_replay_chunk(position)
            if replay_chunk.is_full and self.response_encoding.uses_deflate:
                self._cache_replay_chunk(position, replay_chunk)
            elif replay_chunk.data:
                if len(self._temporary_replay_chunks) >= _MAX_TEMPORARY_REPLAY_CHUNKS:
                    self._temporary_replay_chunks.clear()
                self._temporary_replay_chunks[position] = replay_chunk
        return replay_chunk

    def _cache_replay_chunk(self, position: int, replay_chunk: EncodedReplayChunk) -> None:
        """Cache a compressed chunk of past events, first clearing the cache if it would grow too large.

        Compressing takes milliseconds, and every unknown `last-seen` replays everything.
        """
        if self._replay_cache_bytes + len(replay_chunk.data) > self._fanout.feed.config.history_bytes:
            self._cached_replay_chunks.clear()
            self._replay_cache_bytes = 0
        self._cached_replay_chunks[position] = replay_chunk
        self._replay_cache_bytes += len(replay_chunk.data)

    def _evict_stale_replay_chunks(self) -> None:
        first_number = self._fanout.feed.history.first_event_number
        for position in [start for start in self._cached_replay_chunks if start + 1 < first_number]:
            self._replay_cache_bytes -= len(self._cached_replay_chunks.pop(position).data)

    def _build_replay_chunk(self, position: int) -> EncodedReplayChunk:
        unchecked_number = self._fanout.find_first_unchecked_number(position)
        up_to = self._fanout.last_sent_event_number if unchecked_number is None else unchecked_number - 1
        missed = self._fanout.feed.history.entries_after_event_number(position, up_to=up_to)
        count = size = 0
        is_complete = False
        while count < len(missed) and not is_complete:
            size += len(encode_event(missed.entries[count].event))
            is_complete = (
                size >= TARGET_REPLAY_CHUNK_BYTES
                or missed.entries[count].event_number % MAX_EVENTS_PER_REPLAY_CHUNK == 0
            )
            count += 1
        if not count:
            return EncodedReplayChunk(b"", position)
        batch = StreamEntryBatch(missed.stream_name, missed.entries[:count])
        return EncodedReplayChunk(self._encode_for_replay(batch), batch.last_event_number, is_complete)

    def _encode_for_replay(self, batch: StreamEntryBatch) -> bytes:
        """Encode events for consumers that are not live yet, and so share no compressor."""
        body = self._encode_events(batch)
        if self.response_encoding.uses_deflate:
            body = compress_self_contained_blocks(body, self._compression_level)
        return self._apply_transfer_encoding(body)
