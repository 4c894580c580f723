"""Thousands of consumers in one process, whose bytes are all read, unframed, inflated and searched for events.

Reading must cost less than sending, so the work is shared between consumers that received the same bytes. A
`StreamState` stands for all bytes that a consumer has received, however they were split, and holds the parser state and
the events seen. A `Step` leads from one state to the next. The first consumer computes it; the others only compare
bytes. Consumers that received different bytes stay in different states, so nothing is assumed, and a server that sends
everyone different bytes is merely more expensive to measure. Unreachable states are evicted periodically.

A delay ends when the poll that reports the bytes returns, so this process's lag counts against the server, as a slow
reader's would. About 5 us of a delivery are spent in the kernel, and 0.5 to 1 us here.
"""

from __future__ import annotations

import hashlib
import os
import select
import socket
import time
from collections import Counter
from typing import TYPE_CHECKING

from .framings import Garbled
from .histogram import Delays
from .items import MARK, MARK_BYTES

if TYPE_CHECKING:
    from collections.abc import Callable

    from .framings import Framing
    from .handshakes import Handshake

_READ_BYTES = 16384
_MAX_POLL_EVENTS = 512  # keeps a round short, as it reads the clock once
_MAX_CACHED_STATES = 500
_MAX_CONNECTING = 64  # some servers have a backlog of 128
_WARM_UP_OFFSET = 1000  # warm-up events have numbers from -1000 to 0
# From linux/in.h. The port is chosen at connect time, so each source address has its own 28,000 ports.
_BIND_ADDRESS_NO_PORT = 24


class StreamState:
    """Parser state and event counts after a given sequence of bytes."""

    __slots__ = (
        "framing",
        "hash",
        "last_step",
        "order",
        "received_bytes",
        "seen",
        "steps",
        "tail",
        "twice",
    )

    def __init__(self, framing: Framing) -> None:
        self.framing = framing
        self.hash = hashlib.blake2b(digest_size=16)
        self.received_bytes = 0
        self.tail = b""
        self.seen = 0  # a bit for each number
        self.twice = 0
        self.order: tuple[int, ...] = ()  # the numbers as they first arrived
        self.steps: dict[bytes, Step] = {}
        self.last_step = NO_STEP


class Step:
    """Transition between two states: the bytes, and the number and send time of each event that they complete."""

    __slots__ = ("data", "items", "to")

    def __init__(self, data: bytes | None, target: StreamState | None, items: list[tuple[int, float]]) -> None:
        self.data, self.to, self.items = data, target, items


NO_STEP = Step(None, None, [])


class StateCache:
    """Cache of a crowd's stream states, keyed by the hash of the received bytes."""

    def __init__(self) -> None:
        self._states_by_hash: dict[bytes, StreamState] = {}

    def __len__(self) -> int:
        return len(self._states_by_hash)

    def start(self, framing: Framing) -> StreamState:
        """Return the state of a consumer that has received nothing."""
        return self._states_by_hash.setdefault(b"", StreamState(framing))

    def step(self, state: StreamState, data: bytes) -> Step:
        """Return the transition that `data` causes from the given state.

        Raises:
            Garbled: The bytes violate the protocol.
        """
        step = state.steps.get(data)
        if step is None:
            step = state.steps[data] = self._compute_step(state, data)
        state.last_step = step
        return step

    def _compute_step(self, state: StreamState, data: bytes) -> Step:
        target = StreamState(state.framing.copy())
        text = state.tail + b"".join(target.framing.feed(data))
        marks = list(MARK.finditer(text))
        items = [(int(mark[2]), float(mark[1])) for mark in marks]
        target.tail = text[marks[-1].end() if marks else 0 :][-MARK_BYTES:]
        target.hash = state.hash.copy()
        target.hash.update(data)
        target.received_bytes = state.received_bytes + len(data)
        _record_numbers(state, target, [number for number, _ in items])
        return Step(data, self._states_by_hash.setdefault(target.hash.digest(), target), items)

    def forget(self, used: set[StreamState]) -> None:
        """Evict the states that every consumer has passed."""
        min_received = min((state.received_bytes for state in used), default=0)
        self._states_by_hash = {
            key: state for key, state in self._states_by_hash.items() if state.received_bytes >= min_received or not key
        }
        for state in used:
            state.steps, state.last_step = {}, NO_STEP


def _record_numbers(state: StreamState, target: StreamState, numbers: list[int]) -> None:
    target.seen, target.twice, target.order = state.seen, state.twice, state.order
    for number in numbers:
        if target.seen & _bits(range(number, number + 1)):
            target.twice += 1
        else:
            target.order += (number,)
        target.seen |= _bits(range(number, number + 1))


def _bits(numbers: range) -> int:
    return ((1 << len(numbers)) - 1) << (numbers.start + _WARM_UP_OFFSET)


class Crowd:
    """Consumers of one stream that share a protocol and a source address.

    `items` counts all deliveries, including warm-up events, and `bytes` counts the bytes after the handshakes. `delays`
    covers the events numbered from 1.
    """

    def __init__(self, address: tuple[str, int], handshake: Callable[[], Handshake], source: str) -> None:
        self._address, self._handshake, self._source = address, handshake, source
        self._poll = select.epoll()
        self._sockets: dict[int, socket.socket] = {}
        self._joining: dict[int, Handshake] = {}
        self._connecting: set[int] = set()
        self._states: dict[int, StreamState] = {}
        self._disconnected: list[StreamState] = []
        self._state_cache = StateCache()
        self._watched = -1
        self.refused: list[str] = []
        self.items = self.bytes = 0
        self.delays = Delays()

    def __len__(self) -> int:
        """Return the number of connected consumers."""
        return len(self._states)

    def join(self, count: int, rate: float, until: float) -> None:
        """Connect `count` consumers, at most `rate` a second, and give up at the monotonic time `until`."""
        started_at, started = time.monotonic(), 0
        while (started < count or self._joining) and (now := time.monotonic()) < until:
            while started < count and len(self._joining) < _MAX_CONNECTING and started < (now - started_at) * rate + 1:
                self._connect()
                started += 1
            self.round(0.01)

    def round(self, timeout_s: float) -> bool:
        """Poll once and read the ready sockets. Return whether the watched descriptor is readable."""
        ready = self._poll.poll(timeout_s, _MAX_POLL_EVENTS)
        now = time.time()
        at, read, steps_taken, watched_is_ready = self._states, os.read, [], False
        for fd, _ in ready:
            state = at.get(fd)
            if state is None:
                watched_is_ready |= fd == self._watched
                self._advance_handshake(fd)
                continue
            try:
                data = read(fd, _READ_BYTES)
            except BlockingIOError:
                continue
            except OSError:
                data = b""
            step = state.last_step
            if step.data != data:
                if not data:
                    self._disconnect(fd)
                    continue
                step = self._state_cache.step(state, data)
            at[fd] = step.to
            steps_taken.append(step)
        self._count_deliveries(steps_taken, now)
        return watched_is_ready

    def watch(self, fd: int) -> None:
        """Make `round` report when `fd` is readable, without reading from it."""
        self._poll.register(fd, select.EPOLLIN)
        self._watched = fd

    def forget(self) -> None:
        """Evict old states if the cache is large."""
        if len(self._state_cache) > _MAX_CACHED_STATES:
            self._state_cache.forget(set(self._states.values()))

    def missing(self, wanted: range) -> dict[str, int]:
        """Count the lost and duplicate events of all consumers, including disconnected ones."""
        numbers, counts = _bits(wanted), Counter(lost=0, twice=0)
        for state, count in Counter([*self._states.values(), *self._disconnected]).items():
            counts["lost"] += count * (numbers & ~state.seen).bit_count()
            counts["twice"] += count * state.twice
        return {**counts, "cut": len(self._disconnected)}

    def list_orders(self, wanted: range) -> list[tuple[int, ...]]:
        """Return the distinct orders in which the connected consumers have received the wanted events."""
        states = set(self._states.values())
        return sorted({tuple(number for number in state.order if number in wanted) for state in states})

    def close(self) -> None:
        """Close all connections."""
        for each in self._sockets.values():
            each.close()
        self._poll.close()

    def _count_deliveries(self, steps_taken: list[Step], now: float) -> None:
        for step, count in Counter(steps_taken).items():
            self.bytes += count * len(step.data or b"")
            self.items += count * len(step.items)
            for number, sent in step.items:
                if number > 0:  # the event may have been sent after `now` was read
                    self.delays.add((now if now > sent else time.time()) - sent, count)

    def _connect(self) -> None:
        sock = socket.socket()
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_IP, _BIND_ADDRESS_NO_PORT, 1)
        sock.bind((self._source, 0))
        sock.connect_ex(self._address)
        fd = sock.fileno()
        self._sockets[fd] = sock
        self._joining[fd] = self._handshake()
        self._connecting.add(fd)
        self._poll.register(fd, select.EPOLLOUT)

    def _advance_handshake(self, fd: int) -> None:
        """Advance a consumer's handshake by one step."""
        if (handshake := self._joining.get(fd)) is None:
            return
        sock = self._sockets[fd]
        try:
            if fd in self._connecting:
                self._connecting.discard(fd)
                self._poll.modify(fd, select.EPOLLIN)
                outgoing = next(handshake)
            else:
                data = sock.recv(_READ_BYTES)  # raises the error of a connect that failed, too
                outgoing = handshake.send(data) if data else handshake.throw(Garbled("closed while joining"))
            if outgoing:
                sock.send(outgoing)
        except StopIteration as joined:
            self._finish_handshake(fd, *joined.value)
        except (OSError, Garbled) as error:
            self.refused.append(str(error))
            del self._joining[fd]
            self._poll.unregister(fd)
            self._sockets.pop(fd).close()

    def _finish_handshake(self, fd: int, framing: Framing, rest: bytes, last: bytes) -> None:
        del self._joining[fd]
        if last:
            self._sockets[fd].send(last)
        state = self._state_cache.start(framing)
        if rest:
            step = self._state_cache.step(state, rest)
            state = step.to
            self._count_deliveries([step], time.time())
        self._states[fd] = state

    def _disconnect(self, fd: int) -> None:
        self._disconnected.append(self._states.pop(fd))
        self._poll.unregister(fd)
        self._sockets.pop(fd).close()
