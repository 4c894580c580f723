"""Changes that are made here, on their way into a journal that several brokers share.

Who may write is decided there, and can end at any moment.  Then what the journal did not take is taken back here::

    closed --open--> open --lose--> lost --settle--> closed

Only while it is open are updates carried out here.  They are answered when `sync` returns: the journal has them then.
From `lose` until `settle`, `sync` raises: so nobody is told that all went well whose change is taken back.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from triplewire.broker.errors import NotTheWriter, OutcomeUnknown, RequestTooLarge
from triplewire.broker.journal.record import Record, encode
from triplewire.broker.model import QuadDelta

MOST_BYTES = 64 * 1024 * 1024  # of one record


class Change(NamedTuple):
    """One that the journal may not have yet; `data` is its record."""

    sequence: int
    delta: QuadDelta
    client: str
    data: bytes


class _State(Enum):
    CLOSED = 0
    OPEN = 1
    LOST = 2


class Outgoing:
    """The core thread makes and adds changes, the event loop takes them; `send` returns when the journal has all."""

    def __init__(self) -> None:
        self.send: Callable[[], None] = lambda: None
        self._state = _State.CLOSED
        self._added: deque[Change] = deque()
        self._taken: list[Change] = []
        self._time_ms = 0

    @property
    def is_open(self) -> bool:
        """Whether updates are carried out here."""
        return self._state is _State.OPEN

    @property
    def is_lost(self) -> bool:
        """Whether there may be something to take back."""
        return self._state is _State.LOST

    def check(self) -> None:
        """Raises NotTheWriter where updates are not carried out here."""
        if self._state is not _State.OPEN:
            raise NotTheWriter("another broker writes, or none does at this moment; nothing has changed")

    def change(self, delta: QuadDelta, sequence: int, client: str) -> Change:
        """The change that is about to be written.

        Raises:
            NotTheWriter: not here.
            MalformedRequest: a term can't be written as N-Quads.
            RequestTooLarge: no message can have so many bytes.
        """
        self.check()
        time_ms = max(int(time.time() * 1000), self._time_ms)
        data = encode(Record.of(delta, sequence, time_ms, client))
        if len(data) > MOST_BYTES:
            raise RequestTooLarge(
                f"the change has {len(data)} bytes, and {MOST_BYTES} can be shared: make it in parts"
            )
        self._time_ms = time_ms
        return Change(sequence, delta, client, data)

    def add(self, change: Change) -> None:
        """It is written here."""
        self._added.append(change)

    def sync(self) -> None:
        """Wait until the journal has all that was added.

        Raises:
            OutcomeUnknown: it may not get there any more.
        """
        if self._state is _State.OPEN and (self._added or self._taken):
            self.send()
        if self._state is _State.LOST:
            raise OutcomeUnknown(
                "another broker writes now, and whether it has this update is not known here"
            )

    def open(self, time_ms: int) -> None:
        """Carry out updates here; the last record bears this time."""
        assert self._state is _State.CLOSED
        assert not self._added
        self._time_ms = time_ms
        self._state = _State.OPEN

    def take(self) -> list[Change]:
        """All that the journal has not confirmed, in order."""
        while self._added:
            self._taken.append(self._added[0])  # first: `sync` must find each of them somewhere
            self._added.popleft()
        return self._taken

    def confirm(self) -> None:
        """The journal has what was taken."""
        self._taken = []

    def lose(self) -> None:
        """Carry out no more updates here."""
        if self._state is _State.OPEN:
            self._state = _State.LOST

    def undone(self) -> None:
        """The last of what was taken is taken back."""
        self._taken.pop()

    def settle(self) -> None:
        """All is taken back, and everybody who waited was told."""
        assert self._state is _State.LOST
        assert not self._added
        assert not self._taken
        self._state = _State.CLOSED
