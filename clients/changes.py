"""`ChangeQueue` turns a subscription's callbacks into `Change` objects that a program iterates over.

Notifications are taken in as they come, since others share the connection.  What the program has not asked for yet
waits here, each change by itself; from `MANY` rows on, further ones are put together with the last, as the broker does it
for those who read slowly.  So what waits is bounded by the results before and after.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator
from datetime import UTC, datetime

from triplewire.broker.composition import Composition
from triplewire.broker.model import BindingsDelta
from triplewire.jsap.forced_bindings import near

from .callbacks import Callbacks, Changed, Ended, Event, Failed, FirstResults, Told
from .live_query import KeptAnswer
from .rows import Row, rows

MANY = 10_000  # rows


class Change:
    """What was added and removed, and what the results are now.

    With a key, a row that took the place of another with the same key is in `modified`, as the pair of both, and in
    neither of the others.  The first change has the initial results in `added`, and `is_first` is true.
    """

    def __init__(
        self, delta: BindingsDelta, state: KeptAnswer, key: tuple[str, ...], time: datetime, *, is_first: bool
    ) -> None:
        self.added: list[Row] = rows(delta.vars, delta.added.elements())
        self.removed: list[Row] = rows(delta.vars, delta.removed.elements())
        self.modified: list[tuple[Row, Row]] = []
        self.time = time
        """When it came here, in UTC."""
        self.is_first = is_first
        self._state: KeptAnswer | None = state
        if key and self.added and self.removed:
            self._pair(key)

    @property
    def rows(self) -> list[Row]:
        """All results after this change.  They are there until the next change is asked for.

        Raises:
            RuntimeError: the results have changed since.
        """
        if self._state is None:
            raise RuntimeError(
                "the results have changed since: take `rows` before you ask for the next change"
            )
        return rows(self._state.vars, self._state.rows.elements())

    def is_past(self) -> None:
        """The results are about to change."""
        self._state = None

    def _pair(self, key: tuple[str, ...]) -> None:
        gone: dict[tuple[object, ...], deque[Row]] = {}
        for row in self.removed:
            gone.setdefault(_key(row, key), deque()).append(row)
        added, self.added = self.added, []
        for row in added:
            others = gone.get(_key(row, key))
            if others:
                self.modified.append((others.popleft(), row))
            else:
                self.added.append(row)
        self.removed = [row for others in gone.values() for row in others]

    def __repr__(self) -> str:
        return f"<Change +{len(self.added)} -{len(self.removed)} ~{len(self.modified)}>"


def _key(row: Row, names: tuple[str, ...]) -> tuple[object, ...]:
    return tuple(row.terms.get(name) for name in names)


class ChangeQueue(Callbacks):
    """The changes of one subscription that have come and were not asked for yet; for one event loop."""

    def __init__(self, key: tuple[str, ...]) -> None:
        super().__init__()
        self._key = key
        self._changes: deque[tuple[Composition, datetime]] = deque()
        self._rows = 0  # that wait
        self._state = KeptAnswer()
        self._last: Change | None = None
        self._came = asyncio.Event()
        self.is_over = False
        self._error: Exception | None = None

    def told(self, event: Event) -> Iterator[Told]:
        """See `Callbacks`: all is one call."""
        yield self._take, event

    async def next(self) -> Change | None:
        """The next change, None where there will be none any more.

        Raises:
            ClientError: the subscription has ended by it.
            ValueError: the results have no variable of the key.
        """
        while not self._changes:
            if self._error is not None:
                raise self._error
            if self.is_over:
                return None
            self._came.clear()
            await self._came.wait()
        composition, time = self._changes.popleft()
        self._rows -= len(composition)
        if self._last is not None:
            self._last.is_past()
        delta = self._state.apply(composition.delta())
        for name in self._key if delta.vars else ():
            if name not in delta.vars:
                raise ValueError(f"key: there is no ?{name} in the results{near(name, delta.vars)}")
        self._last = Change(delta, self._state, self._key, time, is_first=self._last is None)
        return self._last

    def end(self) -> None:
        """There will be no more changes than those that wait."""
        self.is_over = True
        self._came.set()

    def _take(self, event: Event) -> None:
        match event:
            case FirstResults(_, notification) | Changed(_, notification):
                self._put(notification.delta)
            case Failed(_, error):
                self._error = error
            case Ended():
                self.is_over = True
        self._came.set()

    def _put(self, delta: BindingsDelta) -> None:
        now = datetime.now(UTC)
        # The first change stands by itself: it is the initial results
        if self._rows < MANY or len(self._changes) < 2 or self._changes[-1][0].vars != delta.vars:
            self._changes.append((Composition(delta.vars), now))
        last, _ = self._changes[-1]
        before = len(last)
        last.add(delta)
        self._rows += len(last) - before
        self._changes[-1] = last, now
        if not len(last) and len(self._changes) > 1:
            self._changes.pop()
