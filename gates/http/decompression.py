"""Incremental decompression of request bodies (RFC 9110, 8.4.1).

One kilobyte can decompress to a megabyte. Output is therefore produced one chunk at a time, so that the caller can
check the size before it asks for more.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator

from triplewire.broker.errors import MalformedRequest, UnsupportedMediaType

MAX_DECOMPRESSED_CHUNK_BYTES = 256 * 1024
_GZIP_WBITS = 16 + zlib.MAX_WBITS
_WBITS_BY_CODING = {"gzip": _GZIP_WBITS, "x-gzip": _GZIP_WBITS, "deflate": zlib.MAX_WBITS}
# A gzip file may consist of several members (RFC 1952, 2.2). Each takes time, even if it is empty.
_MAX_GZIP_MEMBERS = 1000


class BodyDecompressor:
    """An incremental gzip or deflate decompressor for one request body."""

    def __init__(self, coding: str) -> None:
        """Create a decompressor for `coding`, the value of the Content-Encoding header.

        Raises:
            UnsupportedMediaType: The value is not exactly one of gzip and deflate.
        """
        name = coding.strip().lower()
        if name not in _WBITS_BY_CODING:
            raise UnsupportedMediaType(
                f"Content-Encoding {coding:.100} is not supported: use gzip, deflate, or no coding"
            )
        self._content_encoding = name
        self._wbits = _WBITS_BY_CODING[name]
        self._zlib_decompressor: zlib._Decompress | None = None
        self._gzip_member_count = 0

    def decompress(self, data: bytes) -> Iterator[bytes]:
        """Decompress the next bytes of the body, and yield chunks of at most `MAX_DECOMPRESSED_CHUNK_BYTES`.

        Raises:
            MalformedRequest: The data is not valid in the content coding.
        """
        chunk = b""
        # After a full chunk, zlib may hold more output even though it has consumed all input.
        while data or (self._zlib_decompressor is not None and len(chunk) == MAX_DECOMPRESSED_CHUNK_BYTES):
            stream = self._zlib_decompressor or self._start_gzip_member(data)
            try:
                chunk = stream.decompress(data, MAX_DECOMPRESSED_CHUNK_BYTES)
            except zlib.error as error:
                raise MalformedRequest(f"the body is not {self._content_encoding}: {error}") from error
            data = stream.unused_data if stream.eof else stream.unconsumed_tail
            if stream.eof:
                self._zlib_decompressor = None
            yield chunk

    @staticmethod
    def is_max_size_chunk(chunk: bytes) -> bool:
        """Return whether a decompressed chunk has the maximum size, so that more output may follow from the same input.

        Such a chunk takes about 0.25 ms to produce.
        """
        return len(chunk) == MAX_DECOMPRESSED_CHUNK_BYTES

    def check_not_truncated(self) -> None:
        """Check that the compressed data was complete. Raise MalformedRequest if it was truncated."""
        if self._zlib_decompressor is not None or not self._gzip_member_count:
            raise MalformedRequest(f"the body is not {self._content_encoding}: it ends in the middle")

    def _start_gzip_member(self, data: bytes) -> zlib._Decompress:
        if self._gzip_member_count and self._wbits != _GZIP_WBITS:
            raise MalformedRequest(f"the body is not {self._content_encoding}: something follows its end")
        if self._gzip_member_count == _MAX_GZIP_MEMBERS:
            raise MalformedRequest(f"the body has more than {_MAX_GZIP_MEMBERS} gzip members")
        self._gzip_member_count += 1
        wbits = self._wbits
        # `deflate` means the zlib format, but some clients send a raw deflate stream (RFC 9110, 8.4.1.2).
        if wbits != _GZIP_WBITS and data[0] & 0x0F != zlib.DEFLATED:
            wbits = -zlib.MAX_WBITS
        self._zlib_decompressor = zlib.decompressobj(wbits)
        return self._zlib_decompressor
