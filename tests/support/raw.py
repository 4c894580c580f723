"""Raw HTTP over a socket, for requests that no client library would send."""

from __future__ import annotations

import http.client
import socket
from typing import Any, Self
from urllib.parse import urlsplit


class RawHttpConnection:
    """TCP connection that sends arbitrary bytes and parses HTTP responses."""

    def __init__(self, url: str, timeout_s: float = 30) -> None:
        address = urlsplit(url)
        self.socket = socket.create_connection((address.hostname, address.port), timeout_s)
        self._file = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._file.close()
        self.socket.close()

    def send(self, *parts: str | bytes) -> None:
        """Send bytes, encoding strings as UTF-8."""
        self.socket.sendall(b"".join(part.encode() if isinstance(part, str) else part for part in parts))

    def response(self, method: str = "GET") -> tuple[int, http.client.HTTPMessage, bytes]:
        """Read the next response, and return its status, headers and body."""
        response = http.client.HTTPResponse(_SocketAdapter(self._file), method=method)  # type: ignore[arg-type]
        response.begin()
        return response.status, response.headers, response.read()

    def line(self) -> bytes:
        """Read the next line."""
        return self._file.readline()

    def rest(self) -> bytes:
        """Read all bytes until the broker closes the connection."""
        return self._file.read()


class _SocketAdapter:
    """Socket substitute that lets an HTTP response read its own bytes without closing the shared file."""

    def __init__(self, file: Any) -> None:
        self._file = file

    def makefile(self, _: str) -> Self:
        return self

    def close(self) -> None:
        """Leave the file open for the next response."""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)


def exchange(url: str, *parts: str | bytes, method: str = "GET") -> tuple[int, http.client.HTTPMessage, bytes]:
    """Send bytes on a new connection, and return the response's status, headers and body."""
    with RawHttpConnection(url) as raw:
        raw.send(*parts)
        return raw.response(method)
