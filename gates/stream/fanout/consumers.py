"""Connections that follow a stream, and those of them who get the same bytes.

There can be tens of thousands, so a consumer is a few words of memory beside its transport: no task, no timer, no
buffer, no parser.  A batch is one bytes object that all sockets are given.  What a socket does not take is its
transport's, which says so (`pause_writing`): from then on this consumer is one of the slow, who are written to by their
transports, and whose unread bytes are looked at before each batch, until it has read everything.
"""

from __future__ import annotations

import asyncio
import logging
import os
from typing import Protocol, Self

from websockets.frames import DATA_OPCODES, CloseCode, Frame
from websockets.protocol import Protocol as WebSocketProtocol
from websockets.protocol import Side, State

from triplewire.gates.stream.responses import LAST_CHUNK, hang_up

MESSAGE_BYTES = 1024  # of what a consumer on a WebSocket may say
# More than this within so long is an attack: each few bytes of it are a frame to be read.
_SAID_BYTES = 16 * 1024
_SAID_S = 60.0
_CLOSE_S = 5.0  # that it has for its goodbye
_QUIET = logging.getLogger("triplewire.gates.stream.websocket")
_QUIET.setLevel(logging.CRITICAL)  # what a client breaks is not our error
_REASONS = {
    CloseCode.GOING_AWAY: "the stream ends; come back with last-seen",
    CloseCode.POLICY_VIOLATION: "the token is not good for this stream any more",
    CloseCode.TRY_AGAIN_LATER: "the items were not read fast enough (stream.unread)",
}


class ConsumerOwner(Protocol):
    """Interface of the output that writes events to a consumer."""

    @property
    def framed(self) -> bool:
        """Whether responses use chunked transfer encoding."""

    @property
    def unread_bytes(self) -> int:
        """Maximum size of a consumer's write buffer."""

    def catch_up(self, consumer: Consumer) -> None:
        """Send a lagging consumer the events that it has not received."""

    def remove(self, consumer: Consumer) -> None:
        """Remove a consumer that has disconnected."""

    def end_one(self, consumer: Consumer, code: CloseCode) -> None:
        """End the response of one consumer."""

    def retire(self, consumer: Consumer) -> None:
        """Stop writing events to a consumer."""


class Consumer(asyncio.Protocol):
    """One that follows.  It is live in an `audience`, or catching up: then `position` is what it has got whole."""

    __slots__ = ("audience", "descriptor", "lane", "paused", "position", "transport")

    def __init__(self, transport: asyncio.Transport, lane: ConsumerOwner, position: int) -> None:
        self.transport = transport
        self.descriptor = _descriptor(transport)
        self.lane = lane
        self.position = position
        self.audience: Audience | None = None
        self.paused = transport.get_write_buffer_size() > 0

    def pause_writing(self) -> None:
        """There are bytes that it has not read."""
        self.paused = True
        if self.audience is not None:
            self.audience.moved(self)

    def resume_writing(self) -> None:
        """It has read all."""
        self.paused = False
        if self.audience is not None:
            self.audience.moved(self)
        else:
            self.lane.catch_up(self)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - however it ended
        """It has gone: noticed at once, whether something is sent or not."""
        self.lane.remove(self)

    def data_received(self, data: bytes) -> None:
        """It has nothing to say any more; whatever it does say is not kept."""

    def end(self) -> None:
        """End its response, as its token is not good any more: it comes back, if it may, with what it saw last."""
        self.lane.end_one(self, CloseCode.POLICY_VIOLATION)

    def say_goodbye(self, code: CloseCode) -> None:  # noqa: ARG002 - HTTP has no word for why
        """The end of its response, as it should be."""
        if self.lane.framed:
            self.transport.write(LAST_CHUNK)
        self.transport.close()

    def dismiss(self) -> None:
        """It is too slow, and is cut."""
        self.transport.abort()


class Audience:
    """Consumers who get the same bytes: those who have read all, by their sockets, and the slow.

    Where a transport has nothing waiting, the socket can be written to past it, which saves a third of our part of the
    cost: with tens of thousands of consumers each object that is not touched counts.  A loop tells its protocol that the
    connection is lost before it closes the socket, so a descriptor in here is never another connection's.
    """

    __slots__ = ("direct", "ready", "slow")

    def __init__(self) -> None:
        self.direct: dict[int, Consumer] = {}
        self.ready: dict[Consumer, asyncio.Transport] = {}  # those without a socket of their own: TLS
        self.slow: dict[Consumer, asyncio.Transport] = {}

    def __len__(self) -> int:
        return len(self.direct) + len(self.ready) + len(self.slow)

    def all(self) -> list[Consumer]:
        """Everyone."""
        return [*self.direct.values(), *self.ready, *self.slow]

    def add(self, consumer: Consumer) -> None:
        """It is live from the next bytes on."""
        consumer.audience = self
        if consumer.paused:
            self.slow[consumer] = consumer.transport
        elif consumer.descriptor >= 0:
            self.direct[consumer.descriptor] = consumer
        else:
            self.ready[consumer] = consumer.transport

    def remove(self, consumer: Consumer) -> None:
        """It is not sent any more."""
        consumer.audience = None
        if self.direct.get(consumer.descriptor) is consumer:
            del self.direct[consumer.descriptor]
        self.ready.pop(consumer, None)
        self.slow.pop(consumer, None)

    def take(self, others: Self) -> None:
        """Have the others' consumers as well; they are left without."""
        for consumer in others.all():
            consumer.audience = self
        for mine, theirs in ((self.ready, others.ready), (self.slow, others.slow)):
            mine.update(theirs)
            theirs.clear()
        self.direct.update(others.direct)
        others.direct.clear()

    def moved(self, consumer: Consumer) -> None:
        """It has bytes unread now, or has read all."""
        self.remove(consumer)
        self.add(consumer)

    def write(self, data: bytes, unread_bytes: int) -> list[Consumer]:
        """Give everyone the same object, but those who have more unread: they are what is returned."""
        # Whoever turns out to be slow changes sides meanwhile, and must not be given the bytes on both.
        slow = tuple(self.slow.items())
        for transport in tuple(self.ready.values()):
            transport.write(data)
        for descriptor, size in self._written(data):
            _finish(self.direct[descriptor].transport, data, size)
        behind = []
        for consumer, transport in slow:
            if transport.get_write_buffer_size() > unread_bytes:
                behind.append(consumer)
            else:
                transport.write(data)
        return behind

    def _written(self, data: bytes) -> list[tuple[int, int]]:
        """Write to all sockets; those that did not take all of it, and how much they did: -1 of one that is broken."""
        write, whole, short = os.write, len(data), []
        for descriptor in self.direct:
            try:
                size = write(descriptor, data)
            except BlockingIOError:
                size = 0
            except OSError:
                size = -1
            if size != whole:
                short.append((descriptor, size))
        return short


def _finish(transport: asyncio.Transport, data: bytes, size: int) -> None:
    if size < 0:
        transport.abort()
    else:
        transport.write(data[size:])


def _descriptor(transport: asyncio.Transport) -> int:
    """The socket's, where what is written there is what is sent; -1 over TLS."""
    opened = transport.get_extra_info("socket")
    if opened is None or transport.get_extra_info("ssl_object") is not None:
        return -1
    return int(opened.fileno())


class SocketConsumer(Consumer):
    """A consumer on a WebSocket.  It is sent what all of its lane are; what it says itself, the websockets library reads.

    It has nothing to say but pings and its goodbye: until the first of these it costs what a chunked consumer does.
    Each end is told by its code: 1001 where the stream or the broker ends, 1008 where the token does, 1013 where it was
    too slow.  It is in an `audience` until either side has said goodbye.
    """

    __slots__ = ("_said", "_since", "_talk")

    def __init__(self, transport: asyncio.Transport, lane: ConsumerOwner, position: int) -> None:
        super().__init__(transport, lane, position)
        self._talk: WebSocketProtocol | None = None
        self._said = 0
        self._since = 0.0

    def data_received(self, data: bytes) -> None:
        """A ping, its goodbye, or what it had better not have said."""
        talk = self._talking()
        if self._says_too_much(len(data)):
            if talk.state is State.OPEN:
                talk.fail(CloseCode.POLICY_VIOLATION, "a consumer has little to say")
        else:
            talk.receive_data(data)
        for event in talk.events_received():
            if isinstance(event, Frame) and event.opcode in DATA_OPCODES and talk.state is State.OPEN:
                talk.fail(
                    CloseCode.UNSUPPORTED_DATA, "this is only for reading; publish by POST to /NAME/publish"
                )
        self._say(talk)

    def say_goodbye(self, code: CloseCode) -> None:
        """A close frame with this code; the client answers it, or is cut."""
        talk = self._talking()
        if talk.state is State.OPEN:
            talk.send_close(code, _REASONS.get(code, ""))
        self._say(talk)

    def dismiss(self) -> None:
        """It is too slow."""
        self.lane.end_one(self, CloseCode.TRY_AGAIN_LATER)

    def _talking(self) -> WebSocketProtocol:
        if self._talk is None:
            self._talk = WebSocketProtocol(
                Side.SERVER, state=State.OPEN, max_size=MESSAGE_BYTES, logger=_QUIET
            )
        return self._talk

    def _says_too_much(self, size: int) -> bool:
        now = asyncio.get_running_loop().time()
        if now - self._since > _SAID_S:
            self._since, self._said = now, 0
        self._said += size
        return self._said > _SAID_BYTES

    def _say(self, talk: WebSocketProtocol) -> None:
        writes = talk.data_to_send()
        if not writes:
            return
        if talk.state is State.OPEN:
            # Pongs only; whoever does not read them can't have them pile up
            if self.transport.get_write_buffer_size() <= self.lane.unread_bytes:
                self.transport.write(b"".join(writes))
            return
        self.lane.retire(self)  # nothing may stand behind a close frame
        self.transport.write(b"".join(writes))
        if b"" in writes:  # the library's sign that nothing follows
            hang_up(self.transport)
        asyncio.get_running_loop().call_later(_CLOSE_S, self.transport.abort)
