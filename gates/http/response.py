"""HTTP responses: complete, streamed, or an error in SEPA's format. All of them carry CORS headers."""

from __future__ import annotations

import asyncio
import gzip
import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import quote

from triplewire.broker.config.origins import ANY_ORIGIN, is_explicit_choice
from triplewire.broker.errors import (
    BrokerError,
    Forbidden,
    MethodNotAllowed,
    Overloaded,
    Unauthorized,
    ValidationFailed,
)
from triplewire.broker.model import Failure
from triplewire.broker.wire.subscribe import encode_failure, json_to_utf8

from .asgi import DISABLE_CHUNKING_EXTENSION, SEND_COMPLETE_RESPONSE_EXTENSION, get_extension
from .request import HttpRequest

# A browser must not interpret a response as a script or page that an attacker stored in the dataset.
NOSNIFF_HEADER = ("X-Content-Type-Options", "nosniff")
JOURNAL_SEQUENCE_HEADER = "Triplewire-Sequence"  # the sequence number of an update's journal record
EXPIRED_TIMES_HEADER = "Triplewire-Expired"  # the number of loaded times that are too old for a retention policy
IDEMPOTENT_REPLAYED_HEADER = "Idempotent-Replayed"  # marks the response to a repeated request
CURSOR_HEADER = "Triplewire-Cursor"  # where the next read of a history can continue
NEXT_PAGE_HEADER = "Triplewire-Next-Page"  # where the further rows of a history start
MISSING_PERIODS_HEADER = "Triplewire-Missing"  # the periods that a history lacks on this broker
WARNING_HEADER = "Triplewire-Warning"  # advice about a successful response, percent-encoded
_JOURNAL_SEQUENCE_HEADER_FORMAT = f"{JOURNAL_SEQUENCE_HEADER.lower()}: %d\r\n".encode()
_CORS_EXPOSED_HEADERS = (
    f"ETag, Location, Retry-After, Content-Encoding, WWW-Authenticate, {JOURNAL_SEQUENCE_HEADER}, "
    f"{IDEMPOTENT_REPLAYED_HEADER}, {CURSOR_HEADER}, {NEXT_PAGE_HEADER}, {MISSING_PERIODS_HEADER}, {WARNING_HEADER}"
)
JSON_CONTENT_TYPE = "application/json; charset=utf-8"
_ACCEPT_ENCODING_GZIP_PATTERN = re.compile(
    r"(?:^|,)\s*(?:x-)?(gzip|\*)\s*(?:;\s*q\s*=\s*([0-9.]+))?\s*(?=,|$)", re.IGNORECASE
)
_CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_GZIP_LEVEL = 4
_MAX_EVENT_LOOP_GZIP_BYTES = 256 * 1024  # larger bodies are compressed in a thread


def accepts_gzip(request: HttpRequest) -> bool:
    """Return whether the client accepts a gzip-compressed response (RFC 9110, 12.5.3)."""
    matches = _ACCEPT_ENCODING_GZIP_PATTERN.findall(request.header("accept-encoding") or "")
    quality: dict[str, str] = {name.lower(): quality for name, quality in reversed(matches)}
    # An entry for gzip takes precedence over `*`. A missing quality value means 1.
    gzip_quality = quality.get("gzip", quality.get("*", "0"))
    return gzip_quality == "" or gzip_quality.strip("0.") != ""


class UnencodedHttpReply(NamedTuple):
    """A complete HTTP reply, before compression and the headers that depend on the client are applied."""

    status: int
    content_type: str | None
    body: bytes = b""
    headers: Iterable[tuple[str, str]] = ()
    journal_sequence_number: int | None = None  # the value of the Triplewire-Sequence header


class EncodedResponse(NamedTuple):
    """A complete response, with its headers and body as the bytes to send."""

    status: int
    header_lines: bytes
    body: bytes


def encode_response(request: HttpRequest, reply: UnencodedHttpReply) -> EncodedResponse:
    """Encode a reply with its length and the common headers, compressing a large body if the client accepts gzip."""
    status, content_type, body, headers, sequence = reply
    if len(body) >= request.http_config.gzip_bytes:
        headers = (*headers, ("Vary", "Accept-Encoding"))
        if accepts_gzip(request):
            body = gzip.compress(body, _GZIP_LEVEL, mtime=0)
            headers = (*headers, ("Content-Encoding", "gzip"))
    header_lines = _encode_headers(choose_allowed_origin(request), content_type, *headers)
    if sequence is not None:
        header_lines += _JOURNAL_SEQUENCE_HEADER_FORMAT % sequence
    if status not in {204, 304}:
        header_lines += b"content-length: %d\r\n" % len(body)
    return EncodedResponse(status, header_lines, b"" if request.scope["method"] == "HEAD" else body)


@lru_cache(maxsize=256)
def _encode_headers(allowed_origin: str | None, content_type: str | None, *headers: tuple[str, str]) -> bytes:
    """Encode the header lines of a response. Raise RuntimeError if a value contains a control character."""
    type_header = [("Content-Type", content_type)] if content_type else []
    return b"".join(map(_encode_header_line, add_common_headers((*type_header, *headers), allowed_origin)))


def _encode_header_line(header: tuple[str, str]) -> bytes:
    if _CONTROL_CHARACTER.search(header[1]):
        raise RuntimeError("Invalid HTTP header value.")
    return f"{header[0].lower()}: {header[1]}\r\n".encode("latin-1", "replace")


class HttpResponse:
    """The writer of the response to one request."""

    def __init__(self, request: HttpRequest) -> None:
        self._request = request
        self.has_started = False

    async def send(
        self,
        status: int,
        content_type: str | None,
        body: bytes = b"",
        headers: Iterable[tuple[str, str]] = (),
        sequence: int | None = None,
    ) -> None:
        """Send a complete response. The body is omitted for a HEAD request."""
        reply = UnencodedHttpReply(status, content_type, body, headers, sequence)
        if len(body) > _MAX_EVENT_LOOP_GZIP_BYTES:
            encoded = await asyncio.to_thread(encode_response, self._request, reply)
        else:
            encoded = encode_response(self._request, reply)
        send_complete = get_extension(self._request.scope, SEND_COMPLETE_RESPONSE_EXTENSION)
        if send_complete is not None and self._request.method != "HEAD" and send_complete(encoded):
            self.has_started = True
            return
        await self._send_status_and_headers(encoded.status, encoded.header_lines)
        await self._send_last_chunk(encoded.body)

    async def start_streaming(
        self, status: int, content_type: str | None, headers: Iterable[tuple[str, str]] = ()
    ) -> None:
        """Send the status and headers of a streamed response. Continue with `send_chunk` and `end_streaming`."""
        await self._send_status_and_headers(
            status, _encode_headers(choose_allowed_origin(self._request), content_type, *headers)
        )

    async def _send_status_and_headers(self, status: int, header_lines: bytes) -> None:
        headers = [tuple(line.split(b": ", 1)) for line in header_lines.splitlines()]
        self.has_started = True
        self._disable_chunking(0)
        await self._request.send({"type": "http.response.start", "status": status, "headers": headers})

    async def send_chunk(self, data: bytes) -> None:
        """Send a chunk of a streamed body, waiting if the client reads slowly."""
        if self._request.method != "HEAD":
            self._disable_chunking(len(data))
            await self._request.send({"type": "http.response.body", "body": data, "more_body": True})

    async def end_streaming(self) -> None:
        """Finish a streamed response."""
        await self._send_last_chunk(b"")

    async def _send_last_chunk(self, body: bytes) -> None:
        self._disable_chunking(len(body))
        await self._request.send({"type": "http.response.body", "body": body, "more_body": False})

    def _disable_chunking(self, size: int) -> None:
        """Send the next `size` bytes unframed if the client uses HTTP/1.0, which has no chunks (RFC 9112, 6.1)."""
        disable_chunking = get_extension(self._request.scope, DISABLE_CHUNKING_EXTENSION)
        if disable_chunking is not None:
            disable_chunking(size)


def build_error_reply(error: BrokerError) -> UnencodedHttpReply:
    """Build the reply for an error: SEPA's flat JSON error object, with the error's HTTP status."""
    results = error.results if isinstance(error, ValidationFailed) else ()
    body = encode_failure(Failure(error.code, error.status, error.description, results=results))
    return UnencodedHttpReply(error.status, JSON_CONTENT_TYPE, json_to_utf8(body), build_error_headers(error))


def build_error_headers(error: BrokerError) -> list[tuple[str, str]]:
    """Return the headers that tell a client how to recover from an error: Retry-After, Allow or WWW-Authenticate."""
    if isinstance(error, Overloaded):
        return [("Retry-After", str(error.retry_after_s))]
    if isinstance(error, MethodNotAllowed):
        return [("Allow", ", ".join(error.allowed_methods))]
    if isinstance(error, Unauthorized):
        return [("WWW-Authenticate", error.www_authenticate_challenge)]
    if isinstance(error, Forbidden) and error.code == "insufficient_scope":  # RFC 6750, 3
        return [("WWW-Authenticate", 'Bearer error="insufficient_scope"')]
    return []


def choose_allowed_origin(request: HttpRequest) -> str | None:
    """Return the value of Access-Control-Allow-Origin, or None if the request does not come from a web page.

    `origin_check.py` has already refused the origins that are not allowed. Unless the operator has chosen the others,
    the value is `*` and not the request's origin, because a browser does not accept `*` for a request with cookies
    (Fetch, 4.10), even if a proxy or a host application adds Access-Control-Allow-Credentials.
    """
    origin = request.parsed_head.headers.get("origin")
    if origin is None or is_explicit_choice(request.http_config.allowed_origins):
        return origin
    return ANY_ORIGIN


def add_common_headers(headers: Iterable[tuple[str, str]], allowed_origin: str | None) -> list[tuple[str, str]]:
    """Return `headers` with those that every response has: nosniff, Vary, and for a web page the CORS headers.

    Vary names Origin even if the request has none, or a cache would serve the response to pages too. It is a single
    line, because Starlette's middleware drops all but the first.
    """
    all_headers = []
    vary_names = []
    for name, value in headers:
        if name.lower() == "vary":
            vary_names += value.split(", ")
        else:
            all_headers.append((name, value))
    all_headers += [NOSNIFF_HEADER, ("Vary", ", ".join(dict.fromkeys((*vary_names, "Origin"))))]
    if allowed_origin is not None:
        all_headers.append(("Access-Control-Allow-Origin", allowed_origin))
        all_headers.append(("Access-Control-Expose-Headers", _CORS_EXPOSED_HEADERS))
    return all_headers


def encode_asgi_headers(headers: Iterable[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    """Encode headers for an ASGI event."""
    return [(name.lower().encode(), value.encode("latin-1", "replace")) for name, value in headers]


async def respond_to_options(request: HttpRequest, allowed_methods: tuple[str, ...]) -> None:
    """Respond to OPTIONS with the allowed methods. A CORS preflight is granted for any method and header."""
    headers = [("Allow", ", ".join(allowed_methods))]
    method = request.header("access-control-request-method")
    if request.header("origin") is not None and method is not None:
        headers += [("Access-Control-Allow-Methods", method), ("Access-Control-Max-Age", "600")]
        requested_headers = request.header("access-control-request-headers")
        if requested_headers:
            headers.append(("Access-Control-Allow-Headers", requested_headers))
    await HttpResponse(request).send(204, None, headers=headers)


def build_warning_headers(warning: str) -> list[tuple[str, str]]:
    """Return the header that carries a warning, or none for an empty one. Each line is a warning of its own."""
    return [(WARNING_HEADER, quote(warning, safe=" \"',.:;=[]()/?"))] if warning else []
