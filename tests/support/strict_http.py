"""A raw streaming HTTP GET that sends another client's exact bytes and decodes the response like libcurl."""

from __future__ import annotations

import socket
import zlib
from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from collections.abc import Iterator

BITS = {"deflate": 15, "gzip": 31}


class ResponseTruncated(Exception):
    """Error raised when the connection closes before the response is complete."""


class StreamingGet:
    """Single GET request on its own connection. `status` and the lowercase `headers` are set on construction.

    Raises:
        OSError: The connection fails or times out.
        ResponseTruncated: The response head is incomplete.
    """

    def __init__(self, url: str, headers: list[tuple[str, str]], timeout_s: float) -> None:
        parts = urlsplit(url)
        self.connection = socket.create_connection((parts.hostname, parts.port), timeout_s)
        self._data = b""
        try:
            target = url[url.index(parts.netloc) + len(parts.netloc) :]  # sent without escaping
            lines = [f"GET {target} HTTP/1.1", f"Host: {parts.netloc}"]
            lines += [f"{name}: {value}" for name, value in headers]
            self.connection.sendall("\r\n".join([*lines, "", ""]).encode())
            status, *fields = self._until(b"\r\n\r\n").decode("latin-1").split("\r\n")
        except BaseException:
            self.connection.close()
            raise
        self.status = int(status.split()[1])
        pairs = (field.partition(":") for field in fields if field)
        self.headers = {name.lower(): value.strip() for name, _, value in pairs}

    def chunks(self) -> Iterator[bytes]:
        """Yield the body's chunks as they appear on the wire.

        Raises:
            ResponseTruncated: The connection closed in the middle of the body.
        """
        if self.headers.get("transfer-encoding") == "chunked":
            while size := int(self._until(b"\r\n").split(b";")[0], 16):
                yield self._exactly(size)
                assert self._exactly(2) == b"\r\n", "a chunk must end behind its length"
        elif "content-length" in self.headers:
            yield self._exactly(int(self.headers["content-length"]))
        else:
            if self._data:
                yield self._data
            while data := self.connection.recv(65_536):
                yield data

    def decoded(self) -> Iterator[bytes]:
        """Yield the decompressed body. Like libcurl, accept deflate data without its header."""
        coding = self.headers.get("content-encoding")
        if coding is None:
            yield from self.chunks()
            return
        stream, began = zlib.decompressobj(BITS[coding]), False
        for chunk in self.chunks():
            try:
                yield stream.decompress(chunk)
            except zlib.error:
                assert not began and coding == "deflate", "the body is not what its encoding says"
                stream = zlib.decompressobj(-15)
                yield stream.decompress(chunk)
            began = True

    def close(self) -> None:
        """Close the connection from any thread, waking a blocked read."""
        with suppress(OSError):  # already closed
            self.connection.shutdown(socket.SHUT_RDWR)
        self.connection.close()

    def _until(self, end: bytes) -> bytes:
        while end not in self._data:
            self._more()
        found, _, self._data = self._data.partition(end)
        return found

    def _exactly(self, size: int) -> bytes:
        while len(self._data) < size:
            self._more()
        found, self._data = self._data[:size], self._data[size:]
        return found

    def _more(self) -> None:
        data = self.connection.recv(65_536)
        if not data:
            raise ResponseTruncated
        self._data += data
