"""Wire formats of a stream: Ztreamy's native format, line-delimited JSON, server-sent events, and WebSocket frames.

A batch is framed for WebSocket (RFC 6455) once for all consumers. Server frames are not masked and contain
nothing specific
to a connection. For the same reason permessage-deflate is not offered: it needs a compressor per connection, and each
would cost as much as `/compressed` costs for all consumers together.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from websockets.frames import Frame, Opcode

from triplewire.broker.wire.item_json import encode_lines, encode_object
from triplewire.broker.wire.items import TEST_CONNECTION, Item, encode_item
from triplewire.gates.stream.entry import Batch, Entry

# Client libraries reject messages over 1 MiB by default. A single larger event is still sent as one message.
MESSAGE_BYTES = 256 * 1024


@dataclass(frozen=True, slots=True)
class Form:
    """A media type and the function that encodes a batch in it.

    Attributes:
        ignores_accept_encoding: Whether the format is compressed only at the `/compressed` endpoint.
        is_websocket: Whether `encode` returns WebSocket frames.
    """

    media_type: str
    body: Callable[[Batch], bytes]
    alone: bool = False
    websocket: bool = False


def _encode_sse_batch(batch: Batch) -> bytes:
    return b"".join([_encode_sse_event(entry.item) for entry in batch.entries])


def _encode_sse_event(event: Item) -> bytes:
    """Encode a server-sent event whose `id` a browser returns as Last-Event-ID. A heartbeat becomes a comment."""
    if event.command == TEST_CONNECTION:
        return b":\n\n"
    return b"id: %b\ndata: %b\n\n" % (event.event_id.encode(), encode_object(event))


ZTREAMY: Final = Form("application/ztreamy-stream", lambda batch: batch.plain)
LDJSON: Final = Form("application/x-ldjson", lambda batch: batch.ldjson)
EVENTS: Final = Form("text/event-stream", _encode_sse_batch, alone=True)  # Browsers always accept deflate.


def frame(opcode: Opcode, data: bytes = b"") -> bytes:
    """Encode an unfragmented WebSocket message or a control frame."""
    return Frame(opcode, data).serialize(mask=False)


# An unsolicited pong is a heartbeat that needs no response (RFC 6455, 5.5.3). A ping would make tens of thousands
# of clients respond at once. The kernel detects dead peers by their missing acknowledgments.
_HEARTBEAT_FRAME: Final = frame(Opcode.PONG)


def _text(batch: Batch) -> bytes:
    return _encode_messages(
        batch, Opcode.TEXT, lambda data_batch: data_batch.ldjson, lambda entry: encode_lines([entry.item])
    )


def _encode_binary_messages(batch: Batch) -> bytes:
    return _encode_messages(
        batch, Opcode.BINARY, lambda data_batch: data_batch.plain, lambda entry: encode_item(entry.item)
    )


def _encode_messages(
    batch: Batch,
    opcode: Opcode,
    encode_batch: Callable[[Batch], bytes],
    encode_entry: Callable[[Entry], bytes],
) -> bytes:
    """Encode a batch as few WebSocket messages. A heartbeat becomes a control frame, which web pages do not see."""
    entries = tuple(entry for entry in batch.entries if entry.item.command != TEST_CONNECTION)
    heartbeat_frame = _HEARTBEAT_FRAME if len(entries) < len(batch) else b""
    if not entries:
        return heartbeat_frame
    data = encode_batch(batch if not heartbeat_frame else Batch(batch.stream, entries))
    messages = [data] if len(data) <= MESSAGE_BYTES else _parts(map(encode_entry, entries))
    return b"".join([*(frame(opcode, message) for message in messages), heartbeat_frame])


def _parts(encoded_events: Iterator[bytes]) -> Iterator[bytes]:
    """Concatenate encoded events into messages of at most `MAX_MESSAGE_BYTES`."""
    message: list[bytes] = []
    size = 0
    for encoded_event in encoded_events:
        if message and size + len(encoded_event) > MESSAGE_BYTES:
            yield b"".join(message)
            message, size = [], 0
        message.append(encoded_event)
        size += len(encoded_event)
    yield b"".join(message)


TEXT: Final = Form(LDJSON.media_type, _text, alone=True, websocket=True)
BINARY: Final = Form(ZTREAMY.media_type, _encode_binary_messages, alone=True, websocket=True)
