"""Encoding of the stream port's HTTP responses: streaming heads, chunks, complete responses and errors.

Nothing here blocks. Except for `half_close`, the functions only build bytes, which callers can share between
connections.
"""

from __future__ import annotations

import asyncio
import gzip
import time
from collections.abc import Iterable, Sequence
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from urllib.parse import quote

from triplewire.broker.errors import BrokerError, Overloaded, TooManyRequests
from triplewire.broker.model import Failure
from triplewire.broker.wire.subscribe import encode_failure, json_to_utf8
from triplewire.gates.http.response import JSON_CONTENT_TYPE, build_error_headers
from triplewire.gates.stream.formats import StreamFormat

CONTINUE_RESPONSE = b"HTTP/1.1 100 Continue\r\n\r\n"
TERMINATING_HTTP_CHUNK = b"0\r\n\r\n"
# Pages of any origin may read the responses, and must not interpret them as scripts.
_COMMON_HEADERS = b"Access-Control-Allow-Origin: *\r\nX-Content-Type-Options: nosniff\r\n"
_CORS_EXPOSED_HEADERS = (
    "Location, Retry-After, Content-Encoding, WWW-Authenticate, Triplewire-Position, Triplewire-Error"
)
_EXPOSED_HEADERS_FIELD = b"\r\nAccess-Control-Expose-Headers: "
_GZIP_LEVEL = 6


def encode_http_chunk(data: bytes) -> bytes:
    """Encode data as an HTTP chunk (RFC 9112, 7.1). Empty data gives b"", never the terminating chunk."""
    return b"%x\r\n%b\r\n" % (len(data), data) if data else b""


def build_streaming_response_head(wire_format: StreamFormat, *, deflate: bool, chunked: bool) -> bytes:
    """Build the head of an endless response, with headers that disable caching and proxy buffering."""
    return b"HTTP/1.1 200 OK\r\n" + _date_header() + _encode_stream_headers(wire_format.media_type, deflate, chunked)


@lru_cache(maxsize=32)
def _encode_stream_headers(media_type: str, deflate: bool, chunked: bool) -> bytes:
    # HTTP/1.0 has no chunks, so the body ends with the connection (RFC 9112, 6.1).
    fields = ["Transfer-Encoding: chunked" if chunked else "Connection: close", f"Content-Type: {media_type}"]
    if deflate:
        fields.append("Content-Encoding: deflate")
    fields += ["Cache-Control: no-store", _format_vary_field(("Accept", "Accept-Encoding")), "X-Accel-Buffering: no"]
    return "".join(f"{field}\r\n" for field in fields).encode() + _COMMON_HEADERS + b"\r\n"


def _format_vary_field(request_header_names: tuple[str, ...]) -> str:
    # Every response depends on Origin, because the same request gets 403 from a page that is not allowed. Without
    # Vary, a cache could give that page the response to another client (RFC 9110, 12.5.5).
    return "Vary: " + ", ".join((*request_header_names, "Origin"))


def add_exposed_headers(response: bytes, headers: Sequence[tuple[str, str]]) -> bytes:
    """Return an encoded response with more headers, which pages of any origin may read."""
    if not headers:
        return response
    names = ", ".join(name for name, _ in headers)
    fields = "".join(f"\r\n{name}: {value}" for name, value in headers).encode() + _EXPOSED_HEADERS_FIELD
    if response.find(_EXPOSED_HEADERS_FIELD, 0, response.find(b"\r\n\r\n")) >= 0:
        return response.replace(_EXPOSED_HEADERS_FIELD, fields + f"{names}, ".encode(), 1)
    return response.replace(b"\r\n", fields + f"{names}\r\n".encode(), 1)


def build_response(
    status: int,
    body: bytes = b"",
    content_type: str | None = None,
    headers: Iterable[tuple[str, str]] = (),
    *,
    vary: tuple[str, ...] = (),
    keep_alive: bool = True,
    head_only: bool = False,
) -> bytes:
    """Build a complete response with Content-Length.

    `vary` names the request headers, besides Origin, on which the response depends. `head_only` omits the body, for
    HEAD requests.
    """
    fields = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", _format_vary_field(vary)]
    if content_type is not None:
        fields.append(f"Content-Type: {content_type}")
    fields += [f"{name}: {value}" for name, value in headers]
    if not keep_alive:
        fields.append("Connection: close")
    fields.append(f"Content-Length: {len(body)}\r\n")
    head = "\r\n".join(fields).encode("latin-1", "replace")
    return b"".join([head, _date_header(), _COMMON_HEADERS, b"\r\n", b"" if head_only else body])


def build_error_response(
    error: BrokerError, *, keep_alive: bool = True, head_only: bool = False, publishing: bool = False
) -> bytes:
    """Build the HTTP response for an error. Its JSON body has `error`, `status_code` and `error_description`.

    Temporary errors become 503, because Ztreamy's consumers never reconnect after a 4xx. Publishers do retry,
    so they get 429 for quotas.

    A 5xx has a body only for publishers. Ztreamy's consumers feed any body to their event parser, which then fails on
    everything that it receives after reconnecting. Consumers find the description in the header `Triplewire-Error`.
    """
    is_publisher_quota = publishing and isinstance(error, TooManyRequests)
    status = 503 if isinstance(error, Overloaded) and not is_publisher_quota else error.status
    headers = [*build_error_headers(error), ("Access-Control-Expose-Headers", _CORS_EXPOSED_HEADERS)]
    if status >= 500 and not publishing:
        headers.append(("Triplewire-Error", quote(error.description[:200], safe=" (),:;'", errors="replace")))
        return build_response(status, headers=headers, keep_alive=keep_alive, head_only=head_only)
    body = json_to_utf8(encode_failure(Failure(error.code, status, error.description)))
    return build_response(status, body, JSON_CONTENT_TYPE, headers, keep_alive=keep_alive, head_only=head_only)


def build_preflight_response(allow: tuple[str, ...], *, keep_alive: bool = True) -> bytes:
    """Build the response to OPTIONS, which lists the allowed methods and permits requests from any origin."""
    headers = [
        ("Allow", ", ".join(allow)),
        ("Access-Control-Allow-Methods", ", ".join(allow)),
        ("Access-Control-Allow-Headers", "Authorization, Content-Type, Content-Encoding, Last-Event-ID"),
        ("Access-Control-Max-Age", "600"),
    ]
    return build_response(200, headers=headers, keep_alive=keep_alive)


def gzip_body(body: bytes) -> bytes:
    """Compress the complete body of a long-poll response."""
    return gzip.compress(body, _GZIP_LEVEL, mtime=0)


def _date_header() -> bytes:
    return _date_header_at(int(time.time()))


@lru_cache(maxsize=1)
def _date_header_at(second: int) -> bytes:
    return f"Date: {formatdate(second, usegmt=True)}\r\n".encode()


def half_close(transport: asyncio.Transport) -> None:
    """Close the sending side of a connection, so that the peer can still read what was written.

    A full close with unread input would send a reset, which can discard the last response. TLS has no
    half-close, so a TLS connection is closed.
    """
    if not transport.can_write_eof():
        transport.close()
        return
    try:
        transport.write_eof()
    except OSError:  # The peer has reset the connection, and the loop has not reported it yet.
        transport.abort()
