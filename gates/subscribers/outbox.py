"""A subscriber's bounded queue: what the core says leaves in its order, and a slow reader harms nobody but itself.

Messages are taken without waiting and sent by one task, as many at once as there are.  Over a first bound the changes
that wait are put together, one notification a subscription; over a second one, or when one send takes too long, the
outbox is *slow*: it takes nothing more, and its connection is closed.  Who has put a few may `flush` them, without
waiting for the task's turn.

Notifications get their numbers as they leave, so that on the wire those of a subscription rise by one.

When the connection is lost, the outbox may stay for a while in which its client can come back: what happens to a
resumable subscription is then put together with what left last, and handed over to the outbox of the new connection.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol, TypeAlias

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import BindingsDelta, Failure, Message, Notification
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.results import encode_delta
from triplewire.broker.wire.subscribe import Renewed, broker_bytes

from .buffer import ROW_BYTES, Line, Pending, rows_of

# What is sent at once: enough to make a write worth its cost, little enough to be given up soon.
BATCH_BYTES = 64 * 1024

# Messages with their texts in UTF-8.
Batch: TypeAlias = "list[tuple[Message | Renewed, bytes]]"
# Encoding costs about 3 us a row.
ROWS_ENCODED_HERE = 1000

_encoding: dict[int, asyncio.Task[bytes]] = {}


class SlowSubscriber(Exception):
    """The subscriber does not read what it subscribed to; its connection is closed."""


class TakenOver(Exception):
    """The client has another connection by now; this one is closed."""


class Socket(Protocol):
    """A connection that can be written to without waiting."""

    @property
    def is_writable(self) -> bool:
        """Whether it is open, and its buffer has room."""

    def write(self, batch: Batch) -> None:
        """Send it, or put it into the buffer."""


class Backlog(NamedTuple):
    """What a subscriber has not read: `stalled_s` is how long the present write has taken."""

    messages: int
    stalled_s: float
    coalesced: bool


class Outbox:
    """Bounded by limits.outbox_messages, outbox_bytes and outbox_composed_bytes; one send may take limits.send_s."""

    def __init__(self, limits: LimitsConfig) -> None:
        self._limits = limits
        self._queue: deque[tuple[Message | Renewed | Pending, Line | None, int]] = deque()
        self._bytes = 0  # of what waits and what is being sent
        self._lines: dict[str, Line] = {}  # of those that were composed or can be resumed; others need none
        self._logged: deque[Line] = deque()  # for each change in their logs, the oldest first
        self._logged_rows = 0
        # From this moment on nothing leaves before `expire` was called, which moves it on; both by the clock `now`.
        self.now: Callable[[], float] = time.time
        self.until = math.inf
        self.expire: Callable[[], None] = lambda: None
        self._arrived = asyncio.Event()
        self._idle: Socket | None = None  # while `run` waits for messages, until it is flushed
        self._sending: asyncio.Timeout | None = None
        self._began = 0.0  # when what is being sent began to wait
        self._composing = False
        self._slow = False
        self._lost = False
        self._closed = False

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def backlog(self) -> Backlog:
        """What waits at this moment."""
        stalled_s = 0.0 if self._sending is None else time.monotonic() - self._began
        return Backlog(len(self._queue), stalled_s, self._composing)

    def put(self, message: Message) -> None:
        """Take a message; over the last bound it is dropped, and `run` ends with SlowSubscriber."""
        if self._lost:
            self._miss(message)
        elif not self._closed and not self._slow:
            if isinstance(message, Notification):
                self._notify(message)
            else:
                self._end(message.spuid)
                self._append(message, None, ROW_BYTES)
            self._arrived.set()

    def begin(self, first: Notification) -> None:
        """Take the answer to the subscribe of a resumable subscription: first results, or all since it was lost."""
        if self._lost or self._closed or self._slow:
            return
        line = self._lines[first.spuid] = Line(first, resumable=True)
        self._append(first, line, _size(first))
        self._arrived.set()

    def tell(self, message: Failure | Renewed) -> None:
        """Take a message that ends no subscription."""
        if not self._lost and not self._closed and not self._slow:
            self._append(message, None, ROW_BYTES)
            self._arrived.set()

    def finish(self) -> None:
        """Nothing more comes: `run` returns when what is queued has been sent."""
        self._closed = True
        self._arrived.set()

    def flush(self) -> None:
        """Write what waits now, if `run` has nothing else to do; what comes before its next turn leaves together."""
        socket = self._idle
        if socket is None or not self._queue or not socket.is_writable:
            return
        self._idle = None
        try:
            batch, size = self._batch()
            if batch:
                socket.write(batch)
        except Exception:
            self._give_up()  # a message is lost: better gone than silent
            raise
        self._bytes -= size

    async def run(
        self, send: Callable[[Batch], Awaitable[None] | None], socket: Socket | None = None
    ) -> None:
        """Send what arrives until `finish`; where `send` returns something, that is waited for before the next.

        `flush` writes into the `socket` that is behind `send`; without one it does nothing.

        Raises:
            SlowSubscriber: the reader does not keep up.
            TakenOver: the client is served elsewhere.
        """
        while True:
            while self._queue:
                await self._send(send)
            self._composing = False
            if self._lost:
                raise TakenOver
            if self._slow:
                metrics.CLOSED.inc()
                raise SlowSubscriber(
                    f"more than {self._limits.outbox_composed_bytes} bytes were not read "
                    "(limits.outbox_composed_bytes)"
                )
            if self._closed:
                return
            self._arrived.clear()
            self._idle = socket
            try:
                await self._arrived.wait()
            finally:
                self._idle = None

    # The connection is lost.

    @property
    def resumable(self) -> frozenset[str]:
        """The subscriptions, by spuid, that a client could come back for."""
        # Of one whose first results have not left, the client knows nothing.
        return frozenset(line.spuid for line in self._lines.values() if line.resumable and line.sequence >= 0)

    def lose(self) -> frozenset[str]:
        """The connection is gone: keep what a client that is back must be told, and nothing else.

        Returns what it can come back for.  `run` ends.
        """
        if not self._lost and not self._slow:
            self._lost = True
            waiting, self._queue = self._queue, deque()
            self._bytes = 0
            kept = self.resumable
            self._lines = {spuid: self._lines[spuid] for spuid in kept}
            for item, line, _ in waiting:
                if line is not None and line.spuid in kept and isinstance(item, Notification | Pending):
                    self._missed(line, item.delta if isinstance(item, Notification) else item.delta())
        self._arrived.set()
        if self._sending is not None and not self._sending.expired():
            self._sending.reschedule(asyncio.get_running_loop().time())
        return self.resumable

    def reaches(self, spuid: str, sequence: int) -> bool:
        """Whether all is known that came after this notification of a subscription."""
        line = self._lines.get(spuid)
        return line is not None and line.resumable and line.reaches(sequence)

    def hand_over(self, spuid: str, sequence: int) -> BindingsDelta | None:
        """What came after it as one change, and no more of this subscription here; None where it is not known."""
        change = self._lines[spuid].after(sequence) if self.reaches(spuid, sequence) else None
        self._end(spuid)
        return change

    def _miss(self, message: Message) -> None:
        if not isinstance(message, Notification):
            self._end(message.spuid)
        elif (line := self._lines.get(message.spuid)) is not None:
            self._missed(line, message.delta)

    def _missed(self, line: Line, delta: BindingsDelta) -> None:
        if delta.vars != line.vars:  # an endpoint of other people's may do that
            self._end(line.spuid)
            return
        self._bytes += ROW_BYTES * line.miss(delta)
        if self._bytes > self._limits.outbox_composed_bytes:
            self._give_up()

    # What waits.

    def _notify(self, told: Notification) -> None:
        limits = self._limits
        size = _size(told)
        full = len(self._queue) >= limits.outbox_messages
        if not self._composing and (full or (self._queue and self._bytes + size > limits.outbox_bytes)):
            self._composing = True
            metrics.COMPOSED.inc()
        # First results are the answer to a question: they stay what they are.
        if self._composing and told.sequence:
            self._compose(told)
        else:
            self._append(told, self._lines.get(told.spuid) if self._lines else None, size)

    def _append(self, item: Message | Renewed | Pending, line: Line | None, size: int) -> None:
        # A single message larger than the bound must be able to pass through an empty queue.
        if self._queue and self._bytes + size > self._limits.outbox_composed_bytes:
            self._give_up()
        else:
            self._queue.append((item, line, size))
            self._bytes += size

    def _compose(self, told: Notification) -> None:
        line = self._lines.get(told.spuid)
        if line is None:
            line = self._lines[told.spuid] = Line(told, resumable=False)
        pending = line.pending
        if pending is None or pending.vars != told.delta.vars:
            line.pending = pending = Pending(told)
            self._append(pending, line, pending.size)
            return
        before = pending.size
        pending.add(told.delta)
        self._bytes += pending.size - before
        if self._bytes > self._limits.outbox_composed_bytes:
            self._give_up()

    def _end(self, spuid: str | None) -> None:
        """A subscription has ended, or is another outbox's."""
        line = self._lines.pop(spuid, None) if spuid is not None else None
        if line is not None:
            line.resumable = False
            self._logged_rows -= sum(map(rows_of, line.log))
            line.log.clear()

    def _give_up(self) -> None:
        self._slow = True
        self._queue.clear()
        self._lines.clear()
        self._logged.clear()

    # What leaves.

    async def _send(self, send: Callable[[Batch], Awaitable[None] | None]) -> None:
        batch, size = self._batch()
        if not batch and self._queue and (large := self._large()) is not None:
            await encoded(large)
        sending = send(batch) if batch else None
        if sending is not None:
            self._began = time.monotonic()
            try:
                async with asyncio.timeout(self._limits.send_s) as self._sending:
                    await sending
            except TimeoutError as error:
                if self._lost:
                    raise TakenOver from error
                metrics.CLOSED.inc()
                raise SlowSubscriber(f"a message took more than {self._limits.send_s} s") from error
            finally:
                self._sending = None
        if not self._lost:
            self._bytes -= size
        if self._queue:
            await asyncio.sleep(0)  # others have something to send, too

    def _batch(self) -> tuple[Batch, int]:
        """What is sent next, up to what must be encoded first; and how much of the bound it takes."""
        batch: Batch = []
        length = taken = 0
        while self._queue and length < BATCH_BYTES:
            if self.until <= self.now():
                self.expire()
                continue
            if self._large() is not None:
                break  # nothing that has been taken waits: its token could run out
            message, size = self._leaving()
            taken += size
            if message is None:
                continue
            data = broker_bytes(message)
            batch.append((message, data))
            length += len(data)
        return batch, taken

    def _large(self) -> BindingsDelta | None:
        """The next to leave, where it must be encoded first."""
        item, line, _ = self._queue[0]
        if isinstance(item, Pending):
            if item.size <= ROW_BYTES * ROWS_ENCODED_HERE:
                return None
            if line is not None and line.pending is item:
                line.pending = None
            delta = item.seal()
        elif isinstance(item, Notification):
            delta = item.delta
        else:
            return None
        return delta if is_large(delta) else None

    def _leaving(self) -> tuple[Message | Renewed | None, int]:
        item, line, size = self._queue.popleft()
        if isinstance(item, Pending):
            assert line is not None
            if line.pending is item:
                line.pending = None
            size, change = item.size, item.delta()
            if not change and line.begun:  # what came has gone again
                return None, size
            item = Notification(line.spuid, item.alias, line.sequence + 1, change)
        if line is not None and isinstance(item, Notification):
            item = line.numbered(item)
            if line.resumable and item.sequence:
                self._log(line, item.delta)
        return item, size

    def _log(self, line: Line, delta: BindingsDelta) -> None:
        line.log.append(delta)
        self._logged.append(line)
        self._logged_rows += rows_of(delta)
        while (
            len(self._logged) > self._limits.resume_messages or self._logged_rows > self._limits.resume_rows
        ):
            oldest = self._logged.popleft()
            if oldest.log:  # it may have ended
                self._logged_rows -= rows_of(oldest.log.popleft())


def _size(told: Notification) -> int:
    encoded = told.delta.encoded
    return len(encoded[0]) if encoded else ROW_BYTES * (1 + rows_of(told.delta))


def is_large(delta: BindingsDelta) -> bool:
    """Whether it takes longer than others should wait, and was not encoded before."""
    return rows_of(delta) > ROWS_ENCODED_HERE and not delta.encoded


async def encoded(delta: BindingsDelta) -> None:
    """Encode a large change on a thread, once for all whom it concerns, so that the event loop goes on."""
    task = _encoding.get(id(delta))
    if task is None:
        task = asyncio.create_task(asyncio.to_thread(encode_delta, delta))
        _encoding[id(delta)] = task
        task.add_done_callback(lambda _: _encoding.pop(id(delta)))
    await asyncio.shield(task)
