"""uvicorn's HTTP connection with what it lacks: bounds on strangers who say nothing or too much, a cut, HTTP/1.0."""

from __future__ import annotations

import asyncio
import logging
import re
import socket
import struct
from collections.abc import Iterable
from functools import partial
from typing import Any, ClassVar

import httptools
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol, RequestResponseCycle

from triplewire.broker.config import HttpConfig
from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import Failure
from triplewire.broker.wire.subscribe import encode_failure
from triplewire.gates.quotas import Quotas

from .held_bodies import Bodies
from .prepared import COUNTED, Answering, Declined, Later, Quick, Waiting
from .request import ClientGone
from .response import Written

log = logging.getLogger("triplewire.gates.http")

# The parser itself takes headers of any size, and of the URL so much.
HEAD_BYTES = 256 * 1024
_URL_BYTES = 0xFFFF
_SHORT_BYTES = 16 * 1024  # of a body that may be answered at once
_KNOWN_HEADS, _KNOWN_BYTES = 1024, 2048  # heads that are kept, and the size of one
_UNKNOWN = None, 0
# Clients such as httpx write a head and its body one after the other.  So long a short body is waited for,
# to be taken with its head as if they had come at once.
_BODY_S = 0.02
_HEAD_OF_SHORT_BODY = re.compile(
    rb"POST (?=(?:[^\r]++\r\n)+?content-length: *+[1-9][0-9]{0,3}\r\n)(?:(?!expect:)[^\r]++\r\n)++\r\n",
    re.IGNORECASE,
)
_NO_LINGER = struct.pack("ii", 1, 0)  # on, 0 s: what is not sent is dropped, and the peer gets a reset


def connection_class(
    config: HttpConfig,
    max_connections: int,
    bodies: Bodies | None = None,
    quotas: Quotas | None = None,
    quick: Quick | None = None,
) -> type[HttpToolsProtocol]:
    """The protocol class for uvicorn's `http` setting.

    `quotas` bound the connections of one address; `quick` is the application, where it can do without calls.
    """
    bounds = {
        "header_timeout_s": config.header_timeout_s,
        "max_connections": max_connections,
        "bodies": bodies or Bodies(2**63),
        "quotas": quotas,
        "quick": quick,
        "heads": {},
        "last": [0],
    }
    return type("BoundedConnection", (Connection,), bounds)


class Connection(HttpToolsProtocol):
    """One HTTP connection: its headers must come within `header_timeout_s` and HEAD_BYTES."""

    header_timeout_s: ClassVar[float]
    max_connections: ClassVar[int]
    bodies: ClassVar[Bodies]
    quotas: ClassVar[Quotas | None]
    quick: ClassVar[Quick | None] = None
    # Of requests that may be answered without a call: what does that, and the length of their bodies
    heads: ClassVar[dict[bytes, tuple[Answering, int]]]
    last: ClassVar[list[int]]  # the id of the connection that has sent one of them last
    _address: str | None = None
    _header_timer: asyncio.TimerHandle | None = None
    _in_head = False
    _in_body = False
    _head_bytes = 0
    _parts: list[bytes] | None = None  # of a body that may be answered at once
    _answered_at = 0.0
    _chunk = b""  # what came last, where a request began with it
    _head: tuple[bytes, asyncio.TimerHandle] | None = None  # not read yet: it waits for its body
    _declined: Declined | None = None  # of a request whose head was known
    _early: bytes | None = None  # while a response comes later: what the client has sent meanwhile
    _unsent: Written | None = None  # until all requests of this turn of the event loop are carried out
    _is_last = False
    _refused = False
    _counted = False
    _lost = False
    _held = 0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        """One more; over a bound it is told so and closed."""
        super().connection_made(transport)
        self._address = self.client[0] if self.client else None
        try:
            self._count()
        except TooManyRequests as error:
            status = 503 if len(self.connections) > self.max_connections else error.status
            self._refuse(status, error.code, error.description)
            transport.close()
        else:
            self._expect_headers()

    def _count(self) -> None:
        if len(self.connections) > self.max_connections:
            raise TooManyRequests("too many connections (limits.sockets)")
        if self.quotas is not None:
            self.quotas.take("sockets", "", self._address)
            self._counted = True

    def _uncount(self) -> None:
        if self.quotas is not None and self._counted:
            self.quotas.give("sockets", "", self._address)
        self._counted = False

    def connection_lost(self, exc: Exception | None) -> None:
        """The connection is gone."""
        self._headers_came()
        self._take_head()
        self._lost = True
        self._let_go()
        self._uncount()
        super().connection_lost(exc)

    def on_response_complete(self) -> None:
        """A request has been answered, so what came with it may go."""
        self._let_go()
        super().on_response_complete()

    def handle_websocket_upgrade(self) -> None:
        """From here on it is a WebSocket, which is counted as one."""
        self._uncount()
        super().handle_websocket_upgrade()

    def _hold(self, size: int) -> None:
        if self._lost:
            raise ClientGone
        self.bodies.hold(size)
        self._held += size

    def _let_go(self) -> None:
        self.bodies.size -= self._held
        self._held = 0

    def data_received(self, data: bytes) -> None:
        """Some bytes of the client."""
        if self._refused:
            return
        if self._unsent is not None:
            self._send_unsent()
        if self._early is not None:
            self._early += data
            self.flow.pause_reading()
            return
        is_new = not (self._in_head or self._in_body)
        if self._head is not None:
            data = self._take_head() + data
        elif is_new and data.endswith(b"\r\n\r\n") and self._waits_for_body(data):
            return
        if not is_new or not self._answer_again(data):
            self._parse(data, is_new=is_new)

    def _waits_for_body(self, data: bytes) -> bool:
        if self.quick is None or len(data) > _KNOWN_BYTES or not _HEAD_OF_SHORT_BODY.fullmatch(data):
            return False
        self._unset_keepalive_if_required()
        self._head = data, self.loop.call_later(_BODY_S, self._read_head)
        return True

    def _take_head(self) -> bytes:
        if self._head is None:
            return b""
        (head, timer), self._head = self._head, None
        timer.cancel()
        return head

    def _read_head(self) -> None:
        """Wait no longer for a body."""
        if head := self._take_head():
            self._parse(head, is_new=True)

    def _parse(self, data: bytes, *, is_new: bool) -> None:
        self._chunk = data if is_new else b""
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._upgrade(data[upgrade.args[0] :])
        except httptools.HttpParserCallbackError:
            if len(self.url) > _URL_BYTES:
                self._refuse(
                    414, "too_large", f"the URL is over {_URL_BYTES} bytes; a long query can be posted"
                )
            else:
                self._refuse(400, "bad_request", "the request's target is not a URL")
        except httptools.HttpParserError as error:
            self._refuse(400, "bad_request", f"this is not an HTTP request: {error}")
        else:
            if self._in_head or self._in_body:
                self._watch(len(data))
        finally:
            self._chunk = b""  # a connection that rests keeps nothing

    def _watch(self, size: int) -> None:
        """A request has come in part."""
        self._unset_keepalive_if_required()
        if self._in_head:
            self._expect_headers()
            self._head_bytes += size
            if self._head_bytes > HEAD_BYTES:
                self._refuse(431, "too_large", f"the headers are over {HEAD_BYTES} bytes")
            return
        if self._parts is not None:
            self._call()
        if self.cycle.response_complete:
            self._expect_headers()  # the rest of a body that was refused must not go on for ever

    def _upgrade(self, rest: bytes) -> None:
        method = self.parser.get_method()
        if self._should_upgrade():
            self.handle_websocket_upgrade()
        elif method == b"CONNECT":
            self._refuse(400, "bad_request", "this is not a proxy")
        else:
            # RFC 9110, 7.8: an upgrade that is not offered (Java's client asks for h2c) is ignored; the parser
            # that has seen it would not read the body
            head = [method, b" ", self.url, b" HTTP/", self.parser.get_http_version().encode(), b"\r\n"]
            for name, value in self.headers:
                head += [] if name == b"upgrade" else [name, b": ", value, b"\r\n"]
            self.parser = httptools.HttpRequestParser(self)
            self.data_received(b"".join([*head, b"\r\n", rest]))

    def on_message_begin(self) -> None:
        """The first byte of a request."""
        super().on_message_begin()
        self._in_head = True
        extensions: Any = {
            "triplewire.abort": self._cut,
            "triplewire.hold": self._hold,
            "triplewire.turn": self.bodies.turn,
        }
        self.scope["extensions"] = extensions

    def on_headers_complete(self) -> None:
        """Its headers are whole; an upgrade that is not ours waits for `_upgrade`."""
        upgrade = self.parser.should_upgrade()
        if upgrade and not self._should_upgrade():
            return
        self._in_head, self._in_body, self._head_bytes = False, not upgrade, 0
        self._headers_came()
        if self.quick is None or upgrade or self.expect_100_continue or self._is_busy:
            self._call()
        else:
            self._parts = []

    @property
    def _is_busy(self) -> bool:
        """Whether another response has to go out before."""
        return self.flow.write_paused or (self.cycle is not None and not self.cycle.response_complete)

    def _call(self) -> None:
        """Hand the request over to the ASGI application, with what there is of its body."""
        self._unset_keepalive_if_required()
        parts, self._parts = self._parts, None
        super().on_headers_complete()
        arrived: Any = partial(_arrived, self.cycle)
        whole: Any = partial(_whole, self.cycle)
        self.scope["extensions"].update({"triplewire.arrived": arrived, "triplewire.whole": whole})
        if self.scope["http_version"] == "1.0" and not self.parser.should_upgrade():
            unframed: Any = partial(_unframed, self.cycle)
            self.scope["extensions"]["triplewire.unframed"] = unframed
        for part in parts or ():
            super().on_body(part)

    def on_body(self, body: bytes) -> None:
        """Some of its body."""
        if self._parts is None:
            super().on_body(body)
        else:
            self._parts.append(body)

    def on_message_complete(self) -> None:
        """Its body is whole."""
        if self.parser.should_upgrade():
            return
        self._in_body = False
        if self._parts is not None:
            if self._answer(b"".join(self._parts)):
                self._parts = None
                return
            self._call()
        super().on_message_complete()

    def _answer_again(self, data: bytes) -> bool:
        """Answer a whole request whose head is known, at once, if that can be."""
        head, _, body = data.partition(b"\r\n\r\n")
        answer, length = self.heads.get(head, _UNKNOWN)
        if answer is None or len(body) != length or self._is_busy:
            return False
        is_alone, self.last[0] = self.last[0] == id(self), id(self)
        found = answer(body, self._address, Waiting.ALONE if is_alone else Waiting.WITH_OTHERS)
        if isinstance(found, Declined):
            self._declined = found
            return False
        if self._header_timer is not None:
            self._headers_came()
        if isinstance(found, Later):
            self._early = b""
            found.done.add_done_callback(partial(self._send_later, found))
        elif is_alone:
            self._send(found)
        else:  # each write wakes a client, and leaves the processor's caches cold for the next request
            self._unsent = found
            self.loop.call_soon(self._send_unsent)
        return True

    def _send_unsent(self) -> None:
        found, self._unsent = self._unsent, None
        if found is not None and not self.transport.is_closing():
            self._send(found)

    def eof_received(self) -> None:
        """The client has said all; the connection ends."""
        self._send_unsent()

    def _send_later(self, later: Later[Written], _: object) -> None:
        early, self._early = self._early, None
        found = later.result()
        if self.transport.is_closing():
            return
        if self._is_last:
            self._send(found._replace(fields=found.fields + b"connection: close\r\n"))
            self.transport.close()
            return
        self._send(found)
        if early:
            self.flow.resume_reading()
            self.data_received(early)

    def shutdown(self) -> None:
        """The server ends; a response that is due goes out first."""
        self._send_unsent()
        self._read_head()
        if self._early is None:
            super().shutdown()
        self._is_last = True

    def _know(self, answer: Answering, length: int) -> None:
        """Keep the head of a request, if all of it came at once."""
        head, _, body = self._chunk.partition(b"\r\n\r\n")
        if not length or len(body) != length or len(head) > _KNOWN_BYTES:
            return
        if len(self.heads) >= _KNOWN_HEADS:
            self.heads.clear()
        self.heads[head] = answer, length

    def _answer(self, body: bytes) -> bool:
        """Answer at once, if that can be."""
        found = self._declined or self._tried(body)
        self._declined = None
        if isinstance(found, Declined):
            self.scope[COUNTED] = found is Declined.COUNTED  # type: ignore[literal-required]  # a key of ours
            return False
        assert not isinstance(found, Later), "the parser may have read the next request"
        self._send(found)
        return True

    def _tried(self, body: bytes) -> Written | Later[Written] | Declined:
        parser = self.parser
        path, _, query = self.url.partition(b"?")
        if len(body) > _SHORT_BYTES or b"%" in path or path[:1] != b"/":
            return Declined.UNCOUNTED
        if not parser.should_keep_alive() or parser.get_http_version() != "1.1":
            return Declined.UNCOUNTED
        assert self.quick is not None
        method = parser.get_method().decode("ascii")
        answer = self.quick.prepared(
            {"method": method, "path": path.decode("ascii"), "query_string": query, "headers": self.headers}
        )
        if answer is None:
            return Declined.UNCOUNTED
        self._know(answer, len(body))
        return answer(body, self._address, Waiting.NEVER)

    def _send(self, found: Written) -> None:
        """The response to a request that was answered at once."""
        self.transport.write(_response(found, self.server_state.default_headers))
        self._answered_at = self.loop.time()
        if self.timeout_keep_alive_task is None:
            self._wait_for_more(self.timeout_keep_alive)

    def _wait_for_more(self, seconds: float) -> None:
        self.timeout_keep_alive_task = self.loop.call_later(seconds, self.timeout_keep_alive_handler)

    def timeout_keep_alive_handler(self) -> None:
        """Nothing more has come, unless requests were answered at once: for them no timer was set anew."""
        self._send_unsent()
        left = self._answered_at + self.timeout_keep_alive - self.loop.time()
        if self._early is not None:
            self.timeout_keep_alive_task = None  # the response sets the next
        elif left > 0:
            self._wait_for_more(left)
        else:
            super().timeout_keep_alive_handler()

    def _cut(self) -> None:
        """End with a reset: for HTTP/1.0 a plain end would be the end of the answer."""
        opened = self.transport.get_extra_info("socket")
        if opened is not None:
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
        self.transport.abort()

    def _refuse(self, status: int, code: str, description: str) -> None:
        """Say why, and read no more; to close at once could take the words away with a reset."""
        log.info("! %s %d %s: %s", self.client, status, code, description)
        self._refused = True
        body = encode_failure(Failure(code, status, description)).encode()
        head = "Content-Type: application/json\r\nConnection: close\r\n"
        head += f"Content-Length: {len(body)}\r\n" + ("Retry-After: 1\r\n" if status in {429, 503} else "")
        self.transport.write(STATUS_LINE[status] + head.encode() + b"\r\n" + body)
        self._expect_headers()
        if self.transport.can_write_eof():
            self.transport.write_eof()
        else:
            self.transport.close()

    def _expect_headers(self) -> None:
        if self._header_timer is None:
            self._header_timer = self.loop.call_later(self.header_timeout_s, self._silent)

    def _headers_came(self) -> None:
        if self._header_timer is not None:
            self._header_timer.cancel()
            self._header_timer = None

    def _silent(self) -> None:
        self._header_timer = None
        self.transport.abort()


def _arrived(cycle: RequestResponseCycle) -> bool:
    """Whether the whole body is here."""
    return not cycle.more_body


def _whole(cycle: RequestResponseCycle, found: Written) -> bool:
    """Write a whole response at once; False where it has to go uvicorn's way, in parts."""
    if cycle.flow.write_paused or cycle.disconnected or cycle.response_started or cycle.access_log:
        return False
    closing = [] if cycle.keep_alive else [(b"connection", b"close")]
    data = _response(found, [*cycle.default_headers, *closing])
    cycle.response_started = cycle.response_complete = True
    cycle.waiting_for_100_continue = False
    cycle.transport.write(data)
    cycle.message_event.set()
    if not cycle.keep_alive:
        cycle.transport.close()
    cycle.on_response()
    return True


def _response(found: Written, more: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Its bytes; `more` are the server's own headers."""
    return b"".join(
        (STATUS_LINE[found.status], *map(b"%s: %s\r\n".__mod__, more), found.fields, b"\r\n", found.body)
    )


def _unframed(cycle: RequestResponseCycle, size: int) -> None:
    """The next `size` bytes of the body go out as they are; uvicorn would send chunks, which HTTP/1.0 has not."""
    cycle.chunked_encoding = False
    cycle.expected_content_length = size
