"""The frames of outgoing text messages, with permessage-deflate (RFC 7692) that compresses shared rows only once.

A notification is a short prefix, which differs for each subscription, followed by rows that all subscribers of the
query share. Compressing the rows for each connection would cost several times as much as sending them. A compressed
message may consist of any DEFLATE blocks (RFC 7692, 7.2.1), so a large notification is sent as a stored block with the
prefix, followed by blocks with the rows that are compressed once and cached on the delta.

The shared blocks refer to nothing before them, so a client decodes them with or without context takeover. They do
enter the client's window, however, which the connection's own compressor does not know. That compressor must therefore
forget its history before it compresses another message.

Each connection compresses its smaller messages itself, because those shrink mainly by referring to earlier messages.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Sequence

from websockets.extensions.base import Extension
from websockets.extensions.permessage_deflate import PerMessageDeflate, ServerPerMessageDeflateFactory
from websockets.frames import Frame, Opcode
from websockets.typing import ExtensionParameter

from triplewire.broker.model import Notification
from triplewire.broker.wire.results import encode_added_and_removed_rows
from triplewire.broker.wire.subscribe import NOTIFICATION_SUFFIX, BrokerMessage

MIN_SHARED_ROWS_BYTES = 2048
# A step follows most notifications. It has little to gain, and would need the connection's own compressor.
MIN_COMPRESSED_BYTES = 64
# Use windows of 4 KiB, because the default of 32 KiB would be most of a subscriber's memory.
_WINDOW_BITS = 12
# Level 3 takes about 40 % less time than the default. Notifications become about a quarter larger.
_COMPRESSION_LEVEL = 3
_MEMORY_LEVEL = 5

# The first byte of an unfragmented text message, without and with RSV1 (RFC 6455, 5.2, and RFC 7692, 6).
_PLAIN_TEXT = 0x81
_COMPRESSED_TEXT = 0xC1
_STORED_BLOCK_HEADER = struct.Struct("<xHH")  # RFC 1951, 3.2.4: the length, and its complement
_MAX_STORED_BLOCK_BYTES = 0xFFFF


def build_plain_frame(_message: BrokerMessage, text: bytes) -> bytes:
    """Return the frame of an uncompressed message. The arguments are those of `SharedDeflate.build_frame`."""
    return _build_frame(_PLAIN_TEXT, text)


def _build_frame(first_byte: int, payload: bytes) -> bytes:
    size = len(payload)
    if size < 126:
        return struct.pack("!BB", first_byte, size) + payload
    if size <= 0xFFFF:
        return struct.pack("!BBH", first_byte, 126, size) + payload
    return struct.pack("!BBQ", first_byte, 127, size) + payload


class SharedDeflateFactory(ServerPerMessageDeflateFactory):
    """The negotiation of permessage-deflate by the websockets library, which results in a `SharedDeflate`."""

    def __init__(self) -> None:
        super().__init__(
            server_max_window_bits=_WINDOW_BITS,
            client_max_window_bits=_WINDOW_BITS,
            compress_settings={"memLevel": _MEMORY_LEVEL},
        )

    def process_request_params(  # type: ignore[override]  # any extension will do for the library
        self, params: Sequence[ExtensionParameter], accepted_extensions: Sequence[Extension]
    ) -> tuple[list[ExtensionParameter], SharedDeflate]:
        """Return the response to a client's offer, and the connection's extension. Raise as the library does."""
        response, negotiated = super().process_request_params(params, accepted_extensions)
        return response, SharedDeflate(negotiated)


class SharedDeflate(Extension):
    """The permessage-deflate extension of one connection. Send its frames in the order in which they are built."""

    name = PerMessageDeflate.name

    def __init__(self, negotiated: PerMessageDeflate) -> None:
        # This copy only decodes. Without local context takeover, it holds no compressor.
        self._decoder = PerMessageDeflate(
            remote_no_context_takeover=negotiated.remote_no_context_takeover,
            local_no_context_takeover=True,
            remote_max_window_bits=negotiated.remote_max_window_bits,
            local_max_window_bits=negotiated.local_max_window_bits,
        )
        self._window_bits = negotiated.local_max_window_bits
        self._has_context_takeover = not negotiated.local_no_context_takeover
        self._compressor: zlib._Compress | None = None
        self._is_history_outdated = False

    def decode(self, frame: Frame, *, max_size: int | None = None) -> Frame:
        """Decompress a frame from the client."""
        return self._decoder.decode(frame, max_size=max_size)

    def encode(self, frame: Frame) -> Frame:
        """Compress a frame that the library sends, if it is a whole message."""
        if frame.opcode in {Opcode.TEXT, Opcode.BINARY} and frame.fin and len(frame.data) >= MIN_COMPRESSED_BYTES:
            return Frame(frame.opcode, self._compress(bytes(frame.data)), rsv1=True)
        return frame

    def build_frame(self, message: BrokerMessage, text: bytes) -> bytes:
        """Return the frame of a message, whose `text` is from `encode_broker_message_bytes`."""
        if len(text) < MIN_COMPRESSED_BYTES:
            return _build_frame(_PLAIN_TEXT, text)
        # The shared blocks could refer back further than a smaller window allows.
        if isinstance(message, Notification) and self._window_bits == _WINDOW_BITS:
            delta = message.delta
            rows = encode_added_and_removed_rows(delta)
            prefix_size = len(text) - len(rows) - len(NOTIFICATION_SUFFIX)
            if len(rows) >= MIN_SHARED_ROWS_BYTES and prefix_size <= _MAX_STORED_BLOCK_BYTES:
                if delta.compressed is None:
                    delta.compressed = _deflate(_create_compressor(_WINDOW_BITS), rows + NOTIFICATION_SUFFIX)
                self._is_history_outdated = True
                header = _STORED_BLOCK_HEADER.pack(prefix_size, prefix_size ^ 0xFFFF)
                return _build_frame(_COMPRESSED_TEXT, header + text[:prefix_size] + delta.compressed)
        return _build_frame(_COMPRESSED_TEXT, self._compress(text))

    def _compress(self, data: bytes) -> bytes:
        if not self._has_context_takeover:
            return _deflate(_create_compressor(self._window_bits), data)
        if self._compressor is None:
            self._compressor = _create_compressor(self._window_bits)
        elif self._is_history_outdated:
            self._compressor.flush(zlib.Z_FULL_FLUSH)  # its output is an empty block, which need not be sent
        self._is_history_outdated = False
        return _deflate(self._compressor, data)


def _create_compressor(window_bits: int) -> zlib._Compress:
    return zlib.compressobj(_COMPRESSION_LEVEL, wbits=-window_bits, memLevel=_MEMORY_LEVEL)


def _deflate(compressor: zlib._Compress, data: bytes) -> bytes:
    """Compress the end of a message, and remove the four bytes that the receiver appends (RFC 7692, 7.2.1)."""
    return (compressor.compress(data) + compressor.flush(zlib.Z_SYNC_FLUSH))[:-4]
