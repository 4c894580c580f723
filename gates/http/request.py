"""Reading an HTTP request: its parts as text, its body within the limits."""

from __future__ import annotations

import asyncio
import codecs
import re
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import cached_property

from pyoxigraph import NamedNode

from triplewire.broker.config import HttpConfig, LimitsConfig
from triplewire.broker.errors import DeadlineExceeded, MalformedRequest, RequestTooLarge, UnsupportedMediaType
from triplewire.broker.rights import OPEN, Access
from triplewire.broker.sparql.long_texts import joined
from triplewire.broker.wire.marked_text import decoded, encoding_of
from triplewire.broker.wire.media import essence, parameter
from triplewire.gates.bearer import bearer_of
from triplewire.gates.quotas import Opened, Quotas

from . import asgi
from .asgi import AsgiScope, Receive, Send, get_extension
from .inflating import Inflating
from .parameters import PIECE, REST_S, Parameters

FORM = "application/x-www-form-urlencoded"
_HOST = re.compile(r"[A-Za-z0-9._~%:\[\]-]+")
_LARGE_BYTES = 4 * 1024 * 1024  # to copy so much takes the event loop some milliseconds
_UTF_8 = frozenset({"utf-8", "utf8", "us-ascii"})
_BULK = re.compile(r"(?:^|,)\s*u=[567]\s*(?:,|;|$)")


class ClientGone(Exception):
    """The client hung up before its request was whole."""


class Head:
    """What the headers and the URL of a request say, each read once."""

    def __init__(self, scope: AsgiScope) -> None:
        self.fields: dict[str, str] = {}
        for key, value in scope["headers"]:
            name, text = key.decode("latin-1"), value.decode("latin-1")
            self.fields[name] = f"{self.fields[name]}, {text}" if name in self.fields else text
        self._query = scope.get("query_string", b"")

    @cached_property
    def media_type(self) -> str:
        """The body's, without parameters."""
        return essence(self.fields.get("content-type"))

    @cached_property
    def foreign_charset(self) -> str | None:
        """What the body is written in, where that is not UTF-8."""
        content_type = self.fields.get("content-type", "")
        charset = parameter(content_type, "charset") if ";" in content_type else None
        return None if charset is None or charset.lower() in _UTF_8 else charset

    @cached_property
    def is_bulk(self) -> bool:
        """See `HttpRequest`."""
        priority = self.fields.get("priority")
        return priority is not None and _BULK.search(priority) is not None

    @cached_property
    def parameters(self) -> Parameters:
        """Those in the URL.  Raises MalformedRequest."""
        return Parameters.parse(self._query, "the URL")

    @cached_property
    def token(self) -> str | None:
        """See `bearer_of`.  Raises Unauthorized."""
        return bearer_of(self.fields.get("authorization"))


class BodyReader:
    """Reader of one request body, which enforces the limits on its size and on the time it takes to arrive.

    Args:
        scope: The ASGI scope of the request.
        receive: The ASGI function that returns the chunks of the body.
        max_bytes: Maximum size of the body, both as sent and decompressed.
        setting: The name of the setting behind `max_bytes`, for the error message. May be empty.
        decompressor: Decompresses the body, if it has a content coding.
    """

    def __init__(
        self,
        scope: AsgiScope,
        receive: Receive,
        max_bytes: int,
        setting: str,
        decompressor: Inflating | None = None,
    ) -> None:
        self.received_bytes = 0
        self._decoded_bytes = 0
        self._scope = scope
        self._receive = receive
        self._max_bytes = max_bytes
        self._setting = setting
        self._decompressor = decompressor

    def check_size(self, size: int) -> None:
        """Raise RequestTooLarge if a body of `size` bytes would exceed the limit."""
        if size > self._max_bytes:
            setting = f" ({self._setting})" if self._setting else ""
            raise RequestTooLarge(f"the body is over {self._max_bytes} bytes{setting}")

    async def read(self, timeout_s: float) -> bytes:
        """Read and return the complete body.

        Raises:
            RequestTooLarge: The body exceeds `max_bytes`.
            DeadlineExceeded: The body did not arrive within `timeout_s`.
            TooManyRequests: The bodies of all requests together exceed limits.bodies_bytes.
            MalformedRequest: The body cannot be decompressed.
            ClientDisconnected: The client disconnected.
        """
        is_body_complete = get_extension(self._scope, asgi.IS_BODY_COMPLETE)
        if self._decompressor is None and is_body_complete is not None and is_body_complete():
            return await self._read_chunks()  # nothing is left to wait for, so no timer is needed
        try:
            async with asyncio.timeout(timeout_s):
                return await self._read_chunks()
        except TimeoutError as error:
            raise DeadlineExceeded(
                f"the body did not arrive within {timeout_s} s (http.body_timeout_s)", code="request_timeout"
            ) from error

    async def _read_chunks(self) -> bytes:
        chunks: list[bytes] = []
        decompressor, has_more = self._decompressor, True
        while has_more:
            event = await self._receive()
            if event["type"] == "http.disconnect":
                raise ClientGone
            data, has_more = event.get("body", b""), event.get("more_body", False)
            self.received_bytes += len(data)
            if decompressor is None:
                self._append_chunk(chunks, data)
                continue
            async with _get_decoding_lock(self._scope):
                for chunk in decompressor.pieces(data):
                    self._append_chunk(chunks, chunk)
                    if decompressor.is_full(chunk):
                        await asyncio.sleep(REST_S)  # a little compressed data can be a lot of work
        if decompressor is not None:
            decompressor.finish()
        if self._decoded_bytes <= _LARGE_BYTES:
            return b"".join(chunks)
        return await asyncio.to_thread(b"".join, chunks)  # joining releases the GIL

    def _append_chunk(self, chunks: list[bytes], chunk: bytes) -> None:
        self._decoded_bytes += len(chunk)
        self.check_size(max(self._decoded_bytes, self.received_bytes))
        chunks.append(chunk)
        reserve = get_extension(self._scope, asgi.RESERVE_BODY_BYTES)
        if reserve is not None:
            reserve(len(chunk))


def _get_decoding_lock(scope: AsgiScope) -> AbstractAsyncContextManager[None]:
    """Return the lock that allows only one body at a time to be decoded chunk by chunk."""
    lock: AbstractAsyncContextManager[None] | None = get_extension(scope, asgi.DECODING_LOCK)
    return lock or nullcontext()


@dataclass(slots=True)
class HttpRequest:
    """One request of the ASGI server."""

    scope: AsgiScope
    receive: Receive
    send: Send
    http: HttpConfig
    limits: LimitsConfig
    access: Access = OPEN
    quotas: Quotas | None = None
    expects_query: bool = False  # then no body of the size of an update is read
    is_counted: bool = False  # by the quotas
    head: Head = field(init=False)
    _body_reader: BodyReader | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        self.head = Head(self.scope)

    @property
    def most_bytes(self) -> int:
        """What its body may have."""
        if not self.expects_query:
            return self.limits.body_bytes
        # A character is four bytes at most, and each of them three in a form.
        each = 12 if self.media_type == FORM else 4
        return min(each * self.limits.query_chars + PIECE, self.limits.body_bytes)

    @property
    def received_body_bytes(self) -> int:
        """The number of body bytes read so far, before decompression."""
        return 0 if self._body_reader is None else self._body_reader.received_bytes

    @property
    def method(self) -> str:
        """GET, POST, ..."""
        return str(self.scope["method"])

    @property
    def path(self) -> str:
        """The path, percent-decoded."""
        return str(self.scope["path"])

    @property
    def address(self) -> str | None:
        """The client's address, as `Quotas` counts it; None where there is none."""
        client = self.scope.get("client")
        return client[0] if client else None

    def header(self, name: str) -> str | None:
        """A header's value; several of the same name are joined by commas (RFC 9110, 5.3)."""
        return self.head.fields.get(name)

    def token(self) -> str | None:
        """See `bearer_of`.  Raises Unauthorized."""
        return self.head.token

    @property
    def is_bulk(self) -> bool:
        """Whether the client has all others go first: an urgency of 5 to 7 (RFC 9218, 4.1)."""
        return self.head.is_bulk

    @property
    def url(self) -> str:
        """The request's own URI without its query, as the client wrote it.

        Raises:
            MalformedRequest: host and path do not make one.
        """
        host = self.header("host") or _address(self.scope)
        if _HOST.fullmatch(host) is None:
            raise MalformedRequest(f"the Host header {host!r:.100} is not a host and port")
        raw = self.scope.get("raw_path") or self.path.encode()
        path = f"{self.scope.get('root_path', '')}{raw.decode('ascii', 'replace')}"
        url = f"{self.scope.get('scheme', 'http')}://{host}{path}"
        try:
            return NamedNode(url).value
        except ValueError as error:
            raise MalformedRequest(f"the request's URL {url!r:.200} is not an IRI: {error}") from error

    def parameters(self) -> Parameters:
        """The parameters in the URL.

        Raises:
            MalformedRequest: they are not UTF-8.
        """
        return self.head.parameters

    async def body(self) -> bytes:
        """The whole body.

        Raises:
            RequestTooLarge: it is over limits.body_bytes, as sent or as what it inflates to.
            DeadlineExceeded: it did not come within http.body_timeout_s.
            TooManyRequests: the bodies of all requests are over limits.bodies_bytes.
            UnsupportedMediaType: it has a content coding that is not read here.
            MalformedRequest: it is not of its content coding.
            ClientGone: the client hung up.
        """
        coding = self.header("content-encoding")
        plain = not coding or coding.strip().lower() == "identity"
        inflating = None if plain else Inflating(coding or "")
        max_bytes = self.most_bytes
        setting = "limits.body_bytes" if max_bytes == self.limits.body_bytes else "limits.query_chars"
        reader = self._body_reader = BodyReader(self.scope, self.receive, max_bytes, setting, inflating)
        length = self.header("content-length")
        if length is not None and length.isdigit():
            reader.check_size(int(length))
        return await reader.read(self.http.body_timeout_s)

    def holding(self, what: Opened) -> AbstractContextManager[object]:
        """For a `with` in which the sender has one more of them open; at its start it may raise TooManyRequests."""
        return self.quotas.holding(what, self.access.client, self.address) if self.quotas else nullcontext()

    async def text(self) -> str:
        """The whole body as UTF-8 text.

        Raises:
            UnsupportedMediaType, MalformedRequest: see `decoded`.
        """
        self._check_charset()  # before anything is read
        body = await self.body()
        if len(body) > _LARGE_BYTES:
            pieces = (body[at : at + PIECE] for at in range(0, len(body), PIECE))
            with suppress(UnicodeDecodeError):
                return await asyncio.to_thread(joined, codecs.iterdecode(pieces, "utf-8"))
        return self.decoded(body)

    def decoded(self, body: bytes) -> str:
        """A body as text.

        Raises:
            UnsupportedMediaType: another charset than UTF-8 is named.
            MalformedRequest: it is not UTF-8.
        """
        self._check_charset()
        try:
            return body.decode("utf-8")
        except UnicodeDecodeError as error:
            if encoding_of(body)[0] != "utf-8":
                return decoded(body)
            raise MalformedRequest(f"the body is not UTF-8: byte {error.start} is wrong") from error

    def _check_charset(self) -> None:
        charset = self.head.foreign_charset
        if charset is not None:
            raise UnsupportedMediaType(f"the body must be UTF-8, not {charset:.40}")

    @property
    def media_type(self) -> str:
        """The body's media type without parameters."""
        return self.head.media_type

    async def form(self) -> Parameters:
        """The parameters of a form body.

        Raises:
            MalformedRequest: they are not UTF-8.
        """
        data = (await self.text()).encode()
        if len(data) > PIECE:
            async with _get_decoding_lock(self.scope):
                return await Parameters.parse_in_turns(data, "the form")
        return Parameters.parse(data, "the form")

    def form_in(self, body: bytes) -> Parameters:
        """The parameters of a short form whose body is here.

        Raises:
            UnsupportedMediaType, MalformedRequest: see `decoded`; or there are too many.
        """
        return Parameters.parse(self.decoded(body).encode(), "the form")

    async def gone(self) -> None:
        """Wait until the client hangs up."""
        while (await self.receive())["type"] != "http.disconnect":
            pass

    def abort(self) -> None:
        """Cut the connection: an answer that can't be finished must not look finished."""
        abort = get_extension(self.scope, asgi.ABORT)
        if abort is not None:
            abort()


def _address(scope: AsgiScope) -> str:
    name, port = scope.get("server") or ("localhost", 80)
    return f"[{name}]:{port}" if ":" in name else f"{name}:{port}"
