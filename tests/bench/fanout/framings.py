"""Incremental, copyable message parsers for each benchmarked protocol.

Invalid input raises `Garbled`, because a server that sends wrong frames must not be measured.
"""

from __future__ import annotations

import copy
import zlib
from typing import Self


class Garbled(Exception):
    """Error for bytes that violate the protocol."""


class Framing:
    """Base class of the parsers. `_parse_message` returns the next payload, or None if it is incomplete."""

    def __init__(self) -> None:
        self._buffer = b""
        self._offset = 0

    def feed(self, data: bytes) -> list[bytes]:
        """Add data and return the payloads that it completes.

        Raises:
            Garbled: The bytes violate the protocol.
        """
        self._buffer, self._offset = self._buffer + data, 0
        payloads = []
        while (payload := self._parse_message()) is not None:
            payloads.append(payload)
        self._buffer = self._buffer[self._offset :]
        return payloads

    @property
    def rest(self) -> bytes:
        """Buffered bytes of an incomplete message."""
        return self._buffer

    def copy(self) -> Self:
        """Return an independent parser with the same state."""
        return copy.copy(self)

    def _parse_message(self) -> bytes | None:
        raise NotImplementedError

    def _take_payload(self, header: int, size: int) -> bytes | None:
        """Consume a header and a payload of the given sizes. Return the payload, or None if it is incomplete."""
        start = self._offset + header
        if len(self._buffer) < start + size:
            return None
        self._offset = start + size
        return self._buffer[start : self._offset]

    def _has_bytes(self, size: int) -> bool:
        return len(self._buffer) >= self._offset + size


class Chunks(Framing):
    """Parser for HTTP/1.1 chunked coding (RFC 9112, section 7.1), optionally with zlib inside (RFC 1950)."""

    def __init__(self, *, deflate: bool = False) -> None:
        super().__init__()
        self._inflater = zlib.decompressobj() if deflate else None

    def copy(self) -> Self:
        other = super().copy()
        if self._inflater is not None:
            other._inflater = self._inflater.copy()
        return other

    def _parse_message(self) -> bytes | None:
        end = self._buffer.find(b"\r\n", self._offset, self._offset + 20)
        if end < 0:
            if self._has_bytes(20):
                raise Garbled(f"no chunk begins with {self._buffer[self._offset : self._offset + 20]!r}")
            return None
        try:
            size = int(self._buffer[self._offset : end].split(b";")[0], 16)
        except ValueError as error:
            raise Garbled(f"no chunk begins with {self._buffer[self._offset : end]!r}") from error
        payload = self._take_payload(end + 2 - self._offset, size + 2)
        if payload is None:
            return None
        if payload[-2:] != b"\r\n":
            raise Garbled(f"a chunk of {size} bytes ends with {payload[-2:]!r}")
        return payload[:-2] if self._inflater is None else self._inflater.decompress(payload[:-2])


class WebSocketFrames(Framing):
    """Parser for a server's unmasked, unfragmented WebSocket frames (RFC 6455, section 5.2)."""

    def _parse_message(self) -> bytes | None:
        if not self._has_bytes(2):
            return None
        first, size = self._buffer[self._offset], self._buffer[self._offset + 1]
        if first & 0x70 or not first & 0x80 or size & 0x80:
            raise Garbled(f"a frame begins with {first:#x} {size:#x}")
        width = {126: 2, 127: 8}.get(size, 0)
        if not self._has_bytes(2 + width):
            return None
        if width:
            size = int.from_bytes(self._buffer[self._offset + 2 : self._offset + 2 + width], "big")
        return self._take_payload(2 + width, size)


class ZmtpFrames(Framing):
    """ZeroMQ's frames (ZMTP 3.0: flags, size, body)."""

    def _parse_message(self) -> bytes | None:
        if not self._has_bytes(2):
            return None
        flags = self._buffer[self._offset]
        if flags & ~0x07:
            raise Garbled(f"a frame has the flags {flags:#x}")
        width = 8 if flags & 0x02 else 1
        if not self._has_bytes(1 + width):
            return None
        size = int.from_bytes(self._buffer[self._offset + 1 : self._offset + 1 + width], "big")
        return self._take_payload(1 + width, size)


class MqttPackets(Framing):
    """MQTT 3.1.1's packets (section 2.2); the payload is the packet with its first byte and without its length."""

    def _parse_message(self) -> bytes | None:
        size = 0
        for index in range(4):
            if not self._has_bytes(index + 2):
                return None
            digit = self._buffer[self._offset + 1 + index]
            size |= (digit & 0x7F) << 7 * index
            if not digit & 0x80:
                first = self._buffer[self._offset : self._offset + 1]
                body = self._take_payload(index + 2, size)
                return None if body is None else first + body
        raise Garbled(f"a packet's length begins with {self._buffer[self._offset + 1 : self._offset + 5]!r}")


def mqtt_packet(first: int, body: bytes) -> bytes:
    """Build an MQTT packet with its remaining length (MQTT 3.1.1, section 2.2.3)."""
    size, digits = len(body), bytearray()
    while True:
        size, digit = divmod(size, 128)
        digits.append(digit | (0x80 if size else 0))
        if not size:
            return bytes([first]) + digits + body


def websocket_frame(payload: bytes) -> bytes:
    """Build a client's text frame with a mask of zero (RFC 6455, section 5.3)."""
    size = len(payload)
    if size < 126:
        return bytes([0x81, 0x80 | size]) + bytes(4) + payload
    return b"\x81\xfe" + size.to_bytes(2, "big") + bytes(4) + payload
