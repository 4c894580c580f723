"""HTTP requests: access to their headers and parameters, and reading their bodies within the limits."""

from __future__ import annotations

import asyncio
import codecs
import re
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import cached_property
from urllib.parse import quote

from pyoxigraph import NamedNode

from triplewire.broker.config import HttpConfig, LimitsConfig
from triplewire.broker.errors import DeadlineExceeded, MalformedRequest, RequestTooLarge, UnsupportedMediaType
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access
from triplewire.broker.runtime.addresses import format_address
from triplewire.broker.runtime.text_files import decode_text, detect_encoding
from triplewire.broker.sparql.long_texts import join_in_chunks
from triplewire.broker.wire.media import bare_media_type, media_type_parameter
from triplewire.gates.bearer import parse_bearer_token
from triplewire.gates.quotas import QuotaResource, Quotas

from . import asgi
from .asgi import AsgiScope, Receive, Send, get_extension
from .decompression import BodyDecompressor
from .parameters import BODY_DECODE_CHUNK_BYTES, PAUSE_BETWEEN_DECODED_CHUNKS_S, UrlParameters

FORM_MEDIA_TYPE = "application/x-www-form-urlencoded"
_HOST_AND_PORT = re.compile(r"[A-Za-z0-9._~%:\[\]-]+")
_MAX_EVENT_LOOP_COPY_BYTES = 4 * 1024 * 1024  # copying more would block the event loop for milliseconds
_UTF_8_CHARSETS = frozenset({"utf-8", "utf8", "us-ascii"})
_LOW_PRIORITY_HEADER_PATTERN = re.compile(r"(?:^|,)\s*u=[567]\s*(?:,|;|$)")


class ClientDisconnected(Exception):
    """The client disconnected before its request was served."""


class RequestHead:
    """The headers and URL parameters of a request, each parsed at most once."""

    def __init__(self, scope: AsgiScope) -> None:
        self.headers: dict[str, str] = {}
        for key, value in scope["headers"]:
            name = key.decode("latin-1")
            text = value.decode("latin-1")
            self.headers[name] = f"{self.headers[name]}, {text}" if name in self.headers else text
        self._query_string = scope.get("query_string", b"")

    @cached_property
    def media_type(self) -> str:
        """The media type of the body, without parameters."""
        return bare_media_type(self.headers.get("content-type"))

    @cached_property
    def unsupported_charset(self) -> str | None:
        """The declared charset of the body, or None if it is UTF-8 or not declared."""
        content_type = self.headers.get("content-type", "")
        charset = media_type_parameter(content_type, "charset") if ";" in content_type else None
        return None if charset is None or charset.lower() in _UTF_8_CHARSETS else charset

    @cached_property
    def is_low_priority(self) -> bool:
        """Whether the Priority header gives the request a low urgency."""
        priority = self.headers.get("priority")
        return priority is not None and _LOW_PRIORITY_HEADER_PATTERN.search(priority) is not None

    @cached_property
    def url_parameters(self) -> UrlParameters:
        """The parameters in the URL. Raises MalformedRequest if they are invalid."""
        return UrlParameters.parse(self._query_string, "the URL")

    @cached_property
    def bearer_token(self) -> str | None:
        """The bearer token, if there is one. Raises Unauthorized if the Authorization header is malformed."""
        return parse_bearer_token(self.headers.get("authorization"))


class BodyReader:
    """Reader of one request body, which enforces the limits on its size and on the time it takes to arrive.

    Args:
        scope: The ASGI scope of the request.
        receive: The ASGI function that returns the chunks of the body.
        max_bytes: Maximum size of the body, both as sent and decompressed.
        setting_name: The name of the setting behind `max_bytes`, for the error message. May be empty.
        decompressor: Decompresses the body, if it has a content coding.
    """

    def __init__(
        self,
        scope: AsgiScope,
        receive: Receive,
        max_bytes: int,
        setting_name: str,
        decompressor: BodyDecompressor | None = None,
    ) -> None:
        self.received_bytes = 0
        self._decompressed_byte_count = 0
        self._scope = scope
        self._receive = receive
        self._max_bytes = max_bytes
        self._setting_name = setting_name
        self._decompressor = decompressor

    def check_size(self, size: int) -> None:
        """Raise RequestTooLarge if a body of `size` bytes would exceed the limit."""
        if size > self._max_bytes:
            setting = f" ({self._setting_name})" if self._setting_name else ""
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
        is_body_complete = get_extension(self._scope, asgi.IS_BODY_COMPLETE_EXTENSION)
        if self._decompressor is None and is_body_complete is not None and is_body_complete():
            return await self._read_chunks()  # nothing is left to wait for, so no timer is needed
        try:
            async with asyncio.timeout(timeout_s):
                return await self._read_chunks()
        except TimeoutError as error:
            # The status is 504, because SEPA's Java client takes 408 for its own timeout.
            raise DeadlineExceeded(
                f"the body did not arrive within {timeout_s} s (http.body_timeout_s)", code="request_timeout"
            ) from error

    async def _read_chunks(self) -> bytes:
        chunks: list[bytes] = []
        decompressor = self._decompressor
        has_more = True
        while has_more:
            event = await self._receive()
            if event["type"] == "http.disconnect":
                raise ClientDisconnected
            data, has_more = event.get("body", b""), event.get("more_body", False)
            self.received_bytes += len(data)
            if decompressor is None:
                self._append_chunk(chunks, data)
                continue
            async with _get_body_decoding_lock(self._scope):
                for chunk in decompressor.decompress(data):
                    self._append_chunk(chunks, chunk)
                    if decompressor.is_max_size_chunk(chunk):
                        # A little compressed data can be a lot of work.
                        await asyncio.sleep(PAUSE_BETWEEN_DECODED_CHUNKS_S)
        if decompressor is not None:
            decompressor.check_not_truncated()
        if self._decompressed_byte_count <= _MAX_EVENT_LOOP_COPY_BYTES:
            return b"".join(chunks)
        return await asyncio.to_thread(b"".join, chunks)  # joining releases the GIL

    def _append_chunk(self, chunks: list[bytes], chunk: bytes) -> None:
        self._decompressed_byte_count += len(chunk)
        self.check_size(max(self._decompressed_byte_count, self.received_bytes))
        chunks.append(chunk)
        _reserve_body_bytes(self._scope, len(chunk))


def _reserve_body_bytes(scope: AsgiScope, size: int) -> None:
    reserve = get_extension(scope, asgi.RESERVE_BODY_BYTES_EXTENSION)
    if reserve is not None:
        reserve(size)


def _get_body_decoding_lock(scope: AsgiScope) -> AbstractAsyncContextManager[None]:
    """Return the lock that allows only one body at a time to be decoded chunk by chunk."""
    lock: AbstractAsyncContextManager[None] | None = get_extension(scope, asgi.BODY_DECODING_LOCK_EXTENSION)
    return lock or nullcontext()


@dataclass(slots=True)
class HttpRequest:
    """An HTTP request with its client's permissions, as the handler of a path receives it."""

    scope: AsgiScope
    receive: Receive
    send: Send
    http_config: HttpConfig
    limits: LimitsConfig
    client_access: Access = UNRESTRICTED_ACCESS
    quotas: Quotas | None = None
    has_query_size_limit: bool = False  # if so, the smaller size limit for queries applies to the body
    # Whether the fast path already counted the request against the rate limits.
    is_counted_against_rate_limit: bool = False
    parsed_head: RequestHead = field(init=False)
    _body_reader: BodyReader | None = field(default=None, init=False)
    _disconnect_watcher: asyncio.Task[None] | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        self.parsed_head = RequestHead(self.scope)

    @property
    def max_body_bytes(self) -> int:
        """The maximum size of this request's body."""
        if not self.has_query_size_limit:
            return self.limits.body_bytes
        # A character takes up to four bytes in UTF-8, and a form may percent-encode each byte as three.
        bytes_per_char = 12 if self.media_type == FORM_MEDIA_TYPE else 4
        return min(bytes_per_char * self.limits.query_chars + BODY_DECODE_CHUNK_BYTES, self.limits.body_bytes)

    @property
    def received_body_bytes(self) -> int:
        """The number of body bytes read so far, before decompression."""
        return 0 if self._body_reader is None else self._body_reader.received_bytes

    @property
    def method(self) -> str:
        """The HTTP method, such as GET or POST."""
        return str(self.scope["method"])

    @property
    def path(self) -> str:
        """The path, percent-decoded."""
        return str(self.scope["path"])

    @property
    def client_address(self) -> str | None:
        """The client's IP address, or None if it is unknown."""
        client = self.scope.get("client")
        return client[0] if client else None

    def header(self, name: str) -> str | None:
        """Return the value of a header by its lowercase name, joining repeated headers with commas (RFC 9110, 5.3)."""
        return self.parsed_head.headers.get(name)

    def bearer_token(self) -> str | None:
        """Return the bearer token, or None if the request has none.

        Raises:
            Unauthorized: The Authorization header is malformed.
        """
        return self.parsed_head.bearer_token

    @property
    def is_low_priority(self) -> bool:
        """Whether the client lets other requests go first, by setting an urgency of 5 to 7 (RFC 9218, 4.1)."""
        return self.parsed_head.is_low_priority

    @property
    def url(self) -> str:
        """The URL of the request as the client wrote it, without the query string.

        Raises:
            MalformedRequest: The host and path do not form a valid IRI.
        """
        host = self.header("host") or _format_server_address(self.scope)
        if _HOST_AND_PORT.fullmatch(host) is None:
            raise MalformedRequest(f"the Host header {host!r:.100} is not a host and port")
        raw_path = self.scope.get("raw_path") or self.path.encode()
        path = f"{quote(self.scope.get('root_path', ''))}{raw_path.decode('ascii', 'replace')}"
        url = f"{self.scope.get('scheme', 'http')}://{host}{path}"
        try:
            return NamedNode(url).value
        except ValueError as error:
            raise MalformedRequest(f"the request's URL {url!r:.200} is not an IRI: {error}") from error

    def url_parameters(self) -> UrlParameters:
        """Return the parameters in the URL.

        Raises:
            MalformedRequest: The parameters are not UTF-8, or there are too many.
        """
        return self.parsed_head.url_parameters

    async def read_body(self, limit: tuple[int, str] | None = None) -> bytes:
        """Read the complete body, and decompress it if it has a content coding.

        `limit` is a further maximum size in bytes, with the name of its setting.

        Raises:
            RequestTooLarge: The body exceeds `max_body_bytes` or `limit`, as sent or decompressed.
            DeadlineExceeded: The body did not arrive within http.body_timeout_s.
            TooManyRequests: The bodies of all requests together exceed limits.bodies_bytes.
            UnsupportedMediaType: The content coding is not supported.
            MalformedRequest: The body cannot be decompressed.
            ClientDisconnected: The client disconnected.
        """
        coding = self.header("content-encoding")
        is_uncompressed = not coding or coding.strip().lower() == "identity"
        decompressor = None if is_uncompressed else BodyDecompressor(coding or "")
        max_bytes = self.max_body_bytes
        setting = "limits.body_bytes" if max_bytes == self.limits.body_bytes else "limits.query_chars"
        if limit is not None and limit[0] < max_bytes:
            max_bytes, setting = limit
        reader = self._body_reader = BodyReader(self.scope, self.receive, max_bytes, setting, decompressor)
        length = self.header("content-length")
        if length is not None and length.isdigit():
            reader.check_size(int(length))
        return await reader.read(self.http_config.body_timeout_s)

    def lock_body_decoding(self) -> AbstractAsyncContextManager[None]:
        """Return the lock to hold while decompressing a part of the body, so that only one body grows at a time."""
        return _get_body_decoding_lock(self.scope)

    def reserve_body_bytes(self, size: int) -> None:
        """Count bytes that were unpacked from the body. Raise `TooManyRequests` if they exceed limits.bodies_bytes."""
        _reserve_body_bytes(self.scope, size)

    def reserve_client_quota(self, resource: QuotaResource) -> AbstractContextManager[object]:
        """Return a context manager that counts one open query, subscription or socket against the client's quota.

        Entering it raises TooManyRequests if the quota is exhausted.
        """
        return (
            self.quotas.hold_resource(resource, self.client_access.client_id, self.client_address)
            if self.quotas
            else nullcontext()
        )

    async def read_text(self) -> str:
        """Read the complete body as UTF-8 text.

        Raises:
            BrokerError: The body cannot be read or decoded; see `read_body` and `decode_body`.
        """
        self._check_charset()  # fail before reading the body
        body = await self.read_body()
        if len(body) > _MAX_EVENT_LOOP_COPY_BYTES:
            chunks = (
                body[offset : offset + BODY_DECODE_CHUNK_BYTES]
                for offset in range(0, len(body), BODY_DECODE_CHUNK_BYTES)
            )
            with suppress(UnicodeDecodeError):
                return await asyncio.to_thread(join_in_chunks, codecs.iterdecode(chunks, "utf-8"))
        return self.decode_body(body)

    def decode_body(self, body: bytes) -> str:
        """Decode a request body to text.

        Raises:
            UnsupportedMediaType: The request declares a charset other than UTF-8.
            MalformedRequest: The body is not valid UTF-8.
        """
        self._check_charset()
        try:
            return body.decode("utf-8")
        except UnicodeDecodeError as error:
            if not detect_encoding(body).startswith("utf-8"):
                return decode_text(body)
            raise MalformedRequest(f"the body is not UTF-8: byte {error.start} is wrong") from error

    def _check_charset(self) -> None:
        charset = self.parsed_head.unsupported_charset
        if charset is not None:
            raise UnsupportedMediaType(f"the body must be UTF-8, not {charset:.40}")

    @property
    def media_type(self) -> str:
        """The media type of the body, without parameters."""
        return self.parsed_head.media_type

    async def read_form(self) -> UrlParameters:
        """Read the body and parse it as a URL-encoded form.

        Raises:
            MalformedRequest: The fields are not UTF-8, or there are too many.
        """
        data = (await self.read_text()).encode()
        if len(data) > BODY_DECODE_CHUNK_BYTES:
            async with _get_body_decoding_lock(self.scope):
                return await UrlParameters.parse_in_chunks(data, "the form")
        return UrlParameters.parse(data, "the form")

    def parse_form(self, body: bytes) -> UrlParameters:
        """Parse a short body that has already been received as a URL-encoded form.

        Raises:
            UnsupportedMediaType: The request declares a charset other than UTF-8.
            MalformedRequest: The fields are not UTF-8, or there are too many.
        """
        return UrlParameters.parse(self.decode_body(body).encode(), "the form")

    async def wait_for_disconnect(self) -> None:
        """Wait until the client disconnects. Call this only after reading the body.

        All calls share one task, which outlives a canceled call. ASGI does not promise that `receive` can be called
        again after a cancellation, and some servers then report a disconnect.
        """
        if self._disconnect_watcher is None:
            self._disconnect_watcher = asyncio.create_task(self._receive_until_disconnect())
        await asyncio.shield(self._disconnect_watcher)

    def stop_watching_connection(self) -> None:
        """End the task behind `wait_for_disconnect`. The router calls this when the request is over."""
        if self._disconnect_watcher is not None:
            self._disconnect_watcher.cancel()
            self._disconnect_watcher = None

    async def _receive_until_disconnect(self) -> None:
        while (await self.receive())["type"] != "http.disconnect":
            pass

    def abort(self) -> None:
        """Reset the connection, so that the client does not take an unfinished response for a complete one."""
        abort = get_extension(self.scope, asgi.ABORT_CONNECTION_EXTENSION)
        if abort is not None:
            abort()


def _format_server_address(scope: AsgiScope) -> str:
    host, port = scope.get("server") or ("localhost", 80)
    return format_address(host, port)
