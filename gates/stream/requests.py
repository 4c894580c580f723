"""Requests on the stream port: their target, format, replay parameters and body.

The rules follow Ztreamy wherever a client could depend on them (docs/reference/streams.md), but are more
tolerant: a header without a usable value is ignored.
"""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote

from triplewire.broker.errors import MalformedRequest, NotFound, Unauthorized
from triplewire.broker.wire.media import bare_media_type, names_media_type
from triplewire.broker.wire.positions import POSITION_PREFIX
from triplewire.gates.bearer import parse_bearer_token
from triplewire.gates.http.parameters import CACHE_BUSTER_PARAMETER, UrlParameters
from triplewire.gates.http.request import ClientDisconnected
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.formats import LDJSON_FORMAT, SSE_FORMAT, ZTREAMY_WIRE_FORMAT, StreamFormat

READ_METHODS = ("GET", "HEAD", "OPTIONS")
WRITE_METHODS = ("POST", "OPTIONS")
# The endpoints of a stream, and the methods that each allows.
ALLOWED_METHODS_BY_ENDPOINT = {
    "stream": READ_METHODS,
    "compressed": READ_METHODS,
    "priority": READ_METHODS,
    "long-polling": READ_METHODS,
    "publish": WRITE_METHODS,
    "publish-cont": WRITE_METHODS,
}
_ACCESS_TOKEN_PARAMETER = "access_token"  # noqa: S105 - a parameter name
_NON_FILTER_QUERY_PARAMETERS = (
    *("last-seen", "overlap", "away", "past-events-limit", "non-blocking", "gap-event", "positions", "newest-seen"),
    "initial-results",
    _ACCESS_TOKEN_PARAMETER,
    *("region", "avoid"),  # for a tracker, which a consumer addresses like any other server
)
_MAX_QUERY_PARAMETERS = 100
_PAST_EVENTS_LIMIT_PATTERN = re.compile(r"[0-9]{1,9}", re.ASCII)
_SECONDS_PATTERN = re.compile(r"[0-9]{1,9}(?:\.[0-9]{1,9})?", re.ASCII)
# Relays receive an event within seconds of each other. A longer overlap is reduced to this one.
MAX_REPLAY_OVERLAP_S = 60.0
# Reading from the socket pauses when more of a body than this is buffered.
MAX_BUFFERED_BODY_BYTES = 256 * 1024


class RequestTarget(NamedTuple):
    """The parts of a request path `/STREAM/ENDPOINT`."""

    stream_name: str
    endpoint: str


class ReplayParameters(NamedTuple):
    """The past events that a consumer requests. A field is None if its parameter is absent.

    See `ReplayBuffer.replay` for the meaning of the fields.
    """

    last_seen_event_id: str | None
    max_past_events: int | None
    replay_before_last_seen_s: float | None = None
    last_seen_max_age_s: float | None = None
    newest_seen: str = ""  # the position after the last event, if `last-seen` is an earlier one
    initial_results: StreamEntry | None = None  # an event that takes the place of all events up to its number


@dataclass(frozen=True, slots=True)
class StreamRequest:
    """The head of a request on the stream port.

    Header names are lowercase, and repeated headers are joined by commas.
    """

    method: str
    path: str
    query: str
    headers: dict[str, str]
    http_version: str
    keep_alive: bool
    is_websocket: bool = False

    @property
    def supports_chunked(self) -> bool:
        """Whether the client supports chunked transfer encoding, which HTTP/1.0 lacks."""
        return self.http_version != "1.0"

    def parse_stream_and_endpoint(self) -> RequestTarget:
        """Return the stream and the endpoint that the path names.

        Raises:
            NotFound: The path is not the endpoint of a stream.
        """
        name, _, endpoint = unquote(self.path).removeprefix("/").partition("/")
        if not name or endpoint not in ALLOWED_METHODS_BY_ENDPOINT:
            raise NotFound(
                f"there is nothing at {self.path:.200}: this is the stream port, where a stream is at /NAME/stream;"
                " SPARQL is on the broker's HTTP port, 8000 by default"
            )
        return RequestTarget(name, endpoint)

    def query_parameters(self) -> tuple[tuple[str, str], ...]:
        """Return the query parameters of the URL.

        Raises:
            MalformedRequest: There are too many parameters.
        """
        try:
            pairs = parse_qsl(
                self.query, keep_blank_values=True, max_num_fields=_MAX_QUERY_PARAMETERS, errors="replace"
            )
        except ValueError as error:
            raise MalformedRequest(f"the URL has more than {_MAX_QUERY_PARAMETERS} parameters") from error
        return tuple(pairs)

    def check_parameters(self, filter_names: Iterable[str]) -> None:
        """Raise `MalformedRequest` for an unknown parameter or an empty filter, which would select other events."""
        if not self.query:
            return
        names = () if self.method == "POST" else (*filter_names, *_NON_FILTER_QUERY_PARAMETERS)
        UrlParameters(self.query_parameters()).refuse_unknown(*names)
        for name, value in self.filter_parameters():
            if not value:
                raise MalformedRequest(f"the filter {name} is empty; leave it out to receive all events")
            if self.wants_initial_results:
                raise MalformedRequest(f"initial-results needs all later events, so it excludes the filter {name}")

    def filter_parameters(self) -> tuple[tuple[str, str], ...]:
        """Return the query parameters that may be event filters: all that have no other purpose, such as replay."""
        if not self.query:
            return ()
        other_names = (*_NON_FILTER_QUERY_PARAMETERS, CACHE_BUSTER_PARAMETER)
        return tuple(pair for pair in self.query_parameters() if pair[0] not in other_names)

    def replay_parameters(self) -> ReplayParameters:
        """Return the parameters that say which past events the client wants replayed, such as `last-seen`.

        Last-Event-ID overrides `last-seen`, because a browser repeats the original URL when it reconnects. For
        the same reason, `past-events-limit` does not apply to that header, or to a position that a server has issued.

        Raises:
            NotFound: `past-events-limit` is not a number. Ztreamy also responds with 404.
            MalformedRequest: `overlap` or `away` is not a number of seconds.
        """
        parameters = dict(self.query_parameters()) if self.query else {}
        limit = parameters.get("past-events-limit") or None
        if limit is not None and _PAST_EVENTS_LIMIT_PATTERN.fullmatch(limit) is None:
            raise NotFound(f"past-events-limit must be a number of events, not {limit:.40}")
        last_seen = _decode_event_id(self.headers.get("last-event-id", "")) or parameters.get("last-seen") or None
        if self.headers.get("last-event-id") or (last_seen or "").startswith(POSITION_PREFIX):
            limit = None
        overlap_s = _parse_seconds(parameters, "overlap")
        if overlap_s is not None:
            overlap_s = min(overlap_s, MAX_REPLAY_OVERLAP_S)
        return ReplayParameters(
            last_seen,
            None if limit is None else int(limit),
            overlap_s,
            _parse_seconds(parameters, "away"),
            parameters.get("newest-seen", ""),
        )

    @property
    def is_non_blocking_poll(self) -> bool:
        """Whether a long poll must return immediately, even without events."""
        return self._has_flag("non-blocking")

    @property
    def wants_initial_results(self) -> bool:
        """Whether the client asks to begin with the present results of the stream's query, unless it can resume."""
        return self._has_flag("initial-results")

    @property
    def wants_gap_event(self) -> bool:
        """Whether the client asks for an event that tells it if the history does not reach back to `last-seen`."""
        return self._has_flag("gap-event")

    @property
    def wants_positions(self) -> bool:
        """Whether the client asks for its position among the events. An EventSource needs that to learn of any gap."""
        if self._has_flag("positions"):
            return True
        return self.wants_gap_event and not self.is_websocket and self.requested_wire_format() is SSE_FORMAT

    def _has_flag(self, name: str) -> bool:
        return bool(self.query) and dict(self.query_parameters()).get(name, "0") not in {"", "0"}

    def names_media_type(self, media_type: str) -> bool:
        """Return whether Accept asks for a media type by its name."""
        return names_media_type(self.headers.get("accept", ""), media_type)

    def requested_wire_format(self) -> StreamFormat:
        """Return the event format that Accept names: JSON lines, server-sent events, or by default Ztreamy's format."""
        for wire_format in (LDJSON_FORMAT, SSE_FORMAT):
            if self.names_media_type(wire_format.media_type):
                return wire_format
        return ZTREAMY_WIRE_FORMAT

    @property
    def accepts_json(self) -> bool:
        """Whether the response to a long poll should be JSON."""
        return self.names_media_type("application/json")

    @property
    def accepts_deflate(self) -> bool:
        """Whether Accept-Encoding allows deflate, with a weight at least as high as that of no compression."""
        return self._accepts_encoding("deflate")

    @property
    def accepts_gzip(self) -> bool:
        """Whether Accept-Encoding allows gzip, with a weight at least as high as that of no compression."""
        return self._accepts_encoding("gzip")

    def _accepts_encoding(self, coding: str) -> bool:
        weights = parse_accept_encoding(self.headers.get("accept-encoding", ""))
        weight = weights.get(coding, weights.get("*", 0.0))
        return weight > 0 and weight >= weights.get("identity", 0.0)

    @property
    def media_type(self) -> str:
        """The media type of the request body, without parameters."""
        return bare_media_type(self.headers.get("content-type"))

    def bearer_token(self) -> str | None:
        """Return the bearer token, or None.

        A WebSocket may pass it as `access_token`, since browsers cannot set headers.

        Raises:
            Unauthorized: The token is malformed, or is in both the header and the URL (RFC 6750, 2 and 2.3).
        """
        header = self.headers.get("authorization")
        url_token = (
            dict(self.query_parameters()).get(_ACCESS_TOKEN_PARAMETER) if self.is_websocket and self.query else None
        )
        if url_token is None:
            return parse_bearer_token(header)
        if header is not None:
            raise Unauthorized(
                "send the token in the Authorization header or in the URL, not in both",
                code="invalid_request",
                www_authenticate_challenge='Bearer error="invalid_request"',
            )
        return parse_bearer_token(f"Bearer {url_token}")


def _decode_event_id(header: str) -> str:
    """Return the ID in a Last-Event-ID header. Browsers send it as UTF-8 (HTML, 9.2.4), but other clients may not."""
    try:
        return header.encode("latin-1").decode()
    except UnicodeError:
        return header


def _parse_seconds(parameters: dict[str, str], name: str) -> float | None:
    text = parameters.get(name) or None
    if text is not None and _SECONDS_PATTERN.fullmatch(text) is None:
        raise MalformedRequest(f"{name} must be a number of seconds, not {text:.40}")
    return None if text is None else float(text)


def parse_accept_encoding(header: str) -> dict[str, float]:
    """Return the weight of each coding in an Accept-Encoding header (RFC 9110, 12.5.3), ignoring invalid entries."""
    weights: dict[str, float] = {}
    for part in header.split(","):
        coding, *parameters = (text.strip().lower() for text in part.split(";"))
        weight = next((text[2:].strip() for text in parameters if text.startswith("q=")), "1")
        try:
            quality = float(weight)
        except ValueError:
            continue
        if coding and 0 <= quality <= 1:
            weights[coding] = quality
    return weights


class StreamingBody:
    """A request body that is read while it arrives. It pauses `transport` when too much data is buffered."""

    __slots__ = (
        "_buffered_bytes",
        "_chunks",
        "_is_disconnected",
        "_next_chunk_future",
        "_transport",
        "is_complete",
        "received_bytes",
    )

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._is_disconnected = False
        self._next_chunk_future: asyncio.Future[None] | None = None
        self.is_complete = False
        self.received_bytes = 0

    def add_chunk(self, data: bytes) -> None:
        """Buffer a chunk that has arrived."""
        self._chunks.append(data)
        self.received_bytes += len(data)
        self._buffered_bytes += len(data)
        if self._buffered_bytes > MAX_BUFFERED_BODY_BYTES:
            self._transport.pause_reading()
        self._wake_reader()

    def end(self, *, disconnected: bool = False) -> None:
        """Mark the body as complete, or as truncated if the client has `disconnected`."""
        self._is_disconnected = disconnected and not self.is_complete
        self.is_complete = self.is_complete or not disconnected
        self._wake_reader()

    async def iter_chunks(self) -> AsyncIterator[bytes]:
        """Yield the chunks of the body as they arrive.

        Raises:
            ClientDisconnected: The client disconnected before the body was complete.
        """
        while True:
            while self._chunks:
                chunk = self._chunks.popleft()
                self._buffered_bytes -= len(chunk)
                if self._buffered_bytes <= MAX_BUFFERED_BODY_BYTES and not self._is_disconnected:
                    self._transport.resume_reading()
                yield chunk
            if self._is_disconnected:
                raise ClientDisconnected
            if self.is_complete:
                return
            self._next_chunk_future = asyncio.get_running_loop().create_future()
            await self._next_chunk_future

    def _wake_reader(self) -> None:
        if self._next_chunk_future is not None and not self._next_chunk_future.done():
            self._next_chunk_future.set_result(None)
