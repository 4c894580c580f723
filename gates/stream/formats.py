"""Wire formats of a stream: Ztreamy's native format, line-delimited JSON, server-sent events, and WebSocket frames.

A batch is framed for WebSocket (RFC 6455) once for all consumers. Server frames are not masked and contain
nothing specific to a connection. For the same reason permessage-deflate is not offered: it needs a compressor per
connection, and each would cost as much as `/compressed` costs for all consumers together.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from websockets.frames import Frame, Opcode

from triplewire.broker.wire.event_json import encode_event_as_json, encode_events_as_json_lines
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, Item, encode_event
from triplewire.broker.wire.positions import NOTICE_SOURCE_ID, POSITION_EVENT_TYPE, get_position_after
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch

# Client libraries reject messages over 1 MiB by default. A single larger event is still sent as one message.
MAX_WEBSOCKET_MESSAGE_BYTES = 256 * 1024


@dataclass(frozen=True, slots=True)
class StreamFormat:
    """A format in which a stream is sent to consumers: its media type, and the encoder for a batch of events.

    Attributes:
        ignores_accept_encoding: Whether the format is compressed only at the `/compressed` endpoint.
        is_websocket: Whether `encode_batch` returns WebSocket frames.
    """

    media_type: str
    encode_batch: Callable[[StreamEntryBatch], bytes]
    ignores_accept_encoding: bool = False
    is_websocket: bool = False


def _encode_sse_batch(batch: StreamEntryBatch) -> bytes:
    return b"".join([_encode_sse_event(entry.event) for entry in batch.entries])


def _encode_sse_event(event: Item) -> bytes:
    """Encode a server-sent event whose `id` a browser returns as Last-Event-ID. A heartbeat becomes a comment."""
    if event.command == HEARTBEAT_COMMAND:
        return b":\n\n"
    # Some libraries ignore an ID without data, so a position is a whole event. Its name hides it from `onmessage`.
    is_position = event.event_type == POSITION_EVENT_TYPE and not event.aggregator_ids  # Published events have some.
    name_line = b"event: position\n" if is_position else b""
    return b"%bid: %b\ndata: %b\n\n" % (name_line, event.event_id.encode(), encode_event_as_json(event))


ZTREAMY_WIRE_FORMAT: Final = StreamFormat("application/ztreamy-stream", lambda batch: batch.ztreamy_format_bytes)
LDJSON_FORMAT: Final = StreamFormat("application/x-ldjson", lambda batch: batch.ldjson_bytes)
# Browsers always accept deflate.
SSE_FORMAT: Final = StreamFormat("text/event-stream", _encode_sse_batch, ignores_accept_encoding=True)


def create_position_event(position: str) -> Item:
    """Create the event that tells a consumer its position."""
    return Item(position, NOTICE_SOURCE_ID, "text/plain", event_type=POSITION_EVENT_TYPE)


def add_position_events(batch: StreamEntryBatch, wire_format: StreamFormat, epoch: str) -> StreamEntryBatch:
    """Return a batch with a position event at its end, or after each event if an EventSource resumes by itself."""
    entries = []
    for entry in batch.entries:
        entries.append(entry)
        if wire_format is SSE_FORMAT or entry is batch.entries[-1]:
            event = entry.event
            is_heartbeat = event.command == HEARTBEAT_COMMAND
            position = event.event_id if is_heartbeat else get_position_after(event, epoch).encode()
            entries.append(StreamEntry(entry.event_number, create_position_event(position), entry.accepted_at))
    return StreamEntryBatch(batch.stream_name, tuple(entries))


def encode_websocket_frame(opcode: Opcode, data: bytes = b"") -> bytes:
    """Encode an unfragmented WebSocket message or a control frame."""
    return Frame(opcode, data).serialize(mask=False)


# An unsolicited pong is a heartbeat that needs no response (RFC 6455, 5.5.3). A ping would make tens of thousands
# of clients respond at once. The kernel detects dead peers by their missing acknowledgments.
_HEARTBEAT_FRAME: Final = encode_websocket_frame(Opcode.PONG)


def _encode_websocket_text_batch(batch: StreamEntryBatch) -> bytes:
    return _encode_websocket_batch(
        batch,
        Opcode.TEXT,
        lambda data_batch: data_batch.ldjson_bytes,
        lambda entry: encode_events_as_json_lines([entry.event]),
    )


def _encode_websocket_binary_batch(batch: StreamEntryBatch) -> bytes:
    return _encode_websocket_batch(
        batch,
        Opcode.BINARY,
        lambda data_batch: data_batch.ztreamy_format_bytes,
        lambda entry: encode_event(entry.event),
    )


def _encode_websocket_batch(
    batch: StreamEntryBatch,
    opcode: Opcode,
    encode_batch: Callable[[StreamEntryBatch], bytes],
    encode_entry: Callable[[StreamEntry], bytes],
) -> bytes:
    """Encode a batch of events as WebSocket frames, packing as many events into each message as its size allows.

    A heartbeat becomes a control frame, which web pages do not see.
    """
    entries = tuple(entry for entry in batch.entries if entry.event.command != HEARTBEAT_COMMAND)
    heartbeat_frame = _HEARTBEAT_FRAME if len(entries) < len(batch) else b""
    if not entries:
        return heartbeat_frame
    data = encode_batch(batch if not heartbeat_frame else StreamEntryBatch(batch.stream_name, entries))
    messages = (
        [data] if len(data) <= MAX_WEBSOCKET_MESSAGE_BYTES else _pack_events_into_messages(map(encode_entry, entries))
    )
    return b"".join([*(encode_websocket_frame(opcode, message) for message in messages), heartbeat_frame])


def _pack_events_into_messages(encoded_events: Iterator[bytes]) -> Iterator[bytes]:
    """Concatenate encoded events into messages of at most `MAX_WEBSOCKET_MESSAGE_BYTES`."""
    message: list[bytes] = []
    size = 0
    for encoded_event in encoded_events:
        if message and size + len(encoded_event) > MAX_WEBSOCKET_MESSAGE_BYTES:
            yield b"".join(message)
            message = []
            size = 0
        message.append(encoded_event)
        size += len(encoded_event)
    yield b"".join(message)


WEBSOCKET_TEXT_FORMAT: Final = StreamFormat(
    LDJSON_FORMAT.media_type, _encode_websocket_text_batch, ignores_accept_encoding=True, is_websocket=True
)
WEBSOCKET_BINARY_FORMAT: Final = StreamFormat(
    ZTREAMY_WIRE_FORMAT.media_type,
    _encode_websocket_binary_batch,
    ignores_accept_encoding=True,
    is_websocket=True,
)
