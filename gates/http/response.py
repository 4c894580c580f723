"""Writing an HTTP response: whole, in chunks, or an error in SEPA's form; CORS on each."""

from __future__ import annotations

import asyncio
import gzip
import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from triplewire.broker.errors import BrokerError, Forbidden, MethodNotAllowed, Overloaded, Unauthorized
from triplewire.broker.model import Failure
from triplewire.broker.wire.subscribe import encode_failure, utf8

from .asgi import DISABLE_CHUNKING, SEND_COMPLETE_RESPONSE, get_extension
from .request import HttpRequest

# A browser must not take an answer for a script or a page that somebody put into the data.
NO_SNIFFING = ("X-Content-Type-Options", "nosniff")
SEQUENCE = "Triplewire-Sequence"  # the number of an update's record in the journal
REPLAYED = "Idempotent-Replayed"  # marks the response to a repeated request
_SEQUENCE_LINE = f"{SEQUENCE.lower()}: %d\r\n".encode()
_EXPOSED = f"Location, Retry-After, Content-Encoding, WWW-Authenticate, {SEQUENCE}, {REPLAYED}"
JSON_TYPE = "application/json; charset=utf-8"
_GZIP = re.compile(r"(?:^|,)\s*(?:x-)?(gzip|\*)\s*(?:;\s*q\s*=\s*([0-9.]+))?\s*(?=,|$)", re.IGNORECASE)
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_GZIP_LEVEL = 4
_INLINE_BYTES = 256 * 1024  # longer ones are compressed on a thread


def accepts_gzip(request: HttpRequest) -> bool:
    """Whether the client takes gzip (RFC 9110, 12.5.3)."""
    found = _GZIP.findall(request.header("accept-encoding") or "")
    quality: dict[str, str] = {name.lower(): quality for name, quality in reversed(found)}
    # Its own name counts more than *; no quality is 1
    wanted = quality.get("gzip", quality.get("*", "0"))
    return wanted == "" or wanted.strip("0.") != ""


class Reply(NamedTuple):
    """A whole response, before it is known who gets it."""

    status: int
    content_type: str | None
    body: bytes = b""
    headers: Iterable[tuple[str, str]] = ()
    sequence: int | None = None  # see SEQUENCE


class Written(NamedTuple):
    """A whole response as it is sent; `fields` are the lines of its headers."""

    status: int
    fields: bytes
    body: bytes


def written(request: HttpRequest, reply: Reply) -> Written:
    """With its length and what all responses have; larger bodies are compressed for those who take it."""
    status, content_type, body, headers, sequence = reply
    fields = _fields(request.head.fields.get("origin"), content_type, *headers)
    if sequence is not None:
        fields += _SEQUENCE_LINE % sequence
    if len(body) >= request.http.gzip_bytes:
        fields += b"vary: Accept-Encoding\r\n"
        if accepts_gzip(request):
            body = gzip.compress(body, _GZIP_LEVEL, mtime=0)
            fields += b"content-encoding: gzip\r\n"
    if status not in {204, 304}:
        fields += b"content-length: %d\r\n" % len(body)
    return Written(status, fields, b"" if request.scope["method"] == "HEAD" else body)


@lru_cache(maxsize=256)
def _fields(origin: str | None, content_type: str | None, *headers: tuple[str, str]) -> bytes:
    """Raises RuntimeError where a header could end before its end."""
    typed = [("Content-Type", content_type)] if content_type else []
    return b"".join(map(_line, (*typed, *headers, NO_SNIFFING, *cors(origin))))


def _line(field: tuple[str, str]) -> bytes:
    if _CONTROL.search(field[1]):
        raise RuntimeError("Invalid HTTP header value.")
    return f"{field[0].lower()}: {field[1]}\r\n".encode("latin-1", "replace")


class HttpResponse:
    """The response to one request."""

    def __init__(self, request: HttpRequest) -> None:
        self._request = request
        self.started = False

    async def send(
        self,
        status: int,
        content_type: str | None,
        body: bytes = b"",
        headers: Iterable[tuple[str, str]] = (),
        sequence: int | None = None,
    ) -> None:
        """A whole response, see `Reply`; a HEAD gets no body."""
        reply = Reply(status, content_type, body, headers, sequence)
        if len(body) > _INLINE_BYTES:
            found = await asyncio.to_thread(written, self._request, reply)
        else:
            found = written(self._request, reply)
        whole = get_extension(self._request.scope, SEND_COMPLETE_RESPONSE)
        if whole is not None and self._request.method != "HEAD" and whole(found):
            self.started = True
            return
        await self._start(found.status, found.fields)
        await self._write(found.body)

    async def start(
        self, status: int, content_type: str | None, headers: Iterable[tuple[str, str]] = ()
    ) -> None:
        """Status and headers; the body follows by `chunk` and `end`."""
        await self._start(status, _fields(self._request.header("origin"), content_type, *headers))

    async def _start(self, status: int, fields: bytes) -> None:
        headers = [tuple(line.split(b": ", 1)) for line in fields.splitlines()]
        self.started = True
        self._unframed(0)
        await self._request.send({"type": "http.response.start", "status": status, "headers": headers})

    async def chunk(self, data: bytes) -> None:
        """Some of the body; waits while the client is slow."""
        if self._request.method != "HEAD":
            self._unframed(len(data))
            await self._request.send({"type": "http.response.body", "body": data, "more_body": True})

    async def end(self) -> None:
        """The body is whole."""
        await self._write(b"")

    async def _write(self, body: bytes) -> None:
        self._unframed(len(body))
        await self._request.send({"type": "http.response.body", "body": body, "more_body": False})

    def _unframed(self, size: int) -> None:
        """On HTTP/1.0 the body has no chunks and ends with the connection (RFC 9112, 6.1)."""
        unframed = get_extension(self._request.scope, DISABLE_CHUNKING)
        if unframed is not None:
            unframed(size)


def error_reply(error: BrokerError) -> Reply:
    """SEPA's flat error object, with the status as HTTP's."""
    body = encode_failure(Failure(error.code, error.status, error.description))
    return Reply(error.status, JSON_TYPE, utf8(body), error_headers(error))


def error_headers(error: BrokerError) -> list[tuple[str, str]]:
    """What tells a client how to go on: when, by which methods, with which token."""
    if isinstance(error, Overloaded):
        return [("Retry-After", str(error.retry_after_s))]
    if isinstance(error, MethodNotAllowed):
        return [("Allow", ", ".join(error.allow))]
    if isinstance(error, Unauthorized):
        return [("WWW-Authenticate", error.challenge)]
    if isinstance(error, Forbidden) and error.code == "insufficient_scope":  # RFC 6750, 3
        return [("WWW-Authenticate", 'Bearer error="insufficient_scope"')]
    return []


def cors(origin: str | None) -> list[tuple[str, str]]:
    """The headers that let a page of any origin read the response."""
    if origin is None:
        return []
    return [
        ("Access-Control-Allow-Origin", origin),
        ("Access-Control-Expose-Headers", _EXPOSED),
        ("Vary", "Origin"),
    ]


async def preflight(request: HttpRequest, allow: tuple[str, ...]) -> None:
    """OPTIONS: the methods there are, and for a browser the CORS answer (any origin, method and header)."""
    headers = [("Allow", ", ".join(allow))]
    method = request.header("access-control-request-method")
    if request.header("origin") is not None and method is not None:
        headers += [("Access-Control-Allow-Methods", method), ("Access-Control-Max-Age", "600")]
        wanted = request.header("access-control-request-headers")
        if wanted:
            headers.append(("Access-Control-Allow-Headers", wanted))
    await HttpResponse(request).send(204, None, headers=headers)
