"""What the subscriber's thread tells and the user's threads read: the one place between them, behind one lock."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

import pandas as pd

from triplewire.broker.errors import ClientError
from triplewire.broker.model import Notification
from triplewire.clients.callbacks import CallbackOptions
from triplewire.clients.solutions import Solution, solutions

from .frames import of_solutions

INDEX = ("number", "at", "change")


@dataclass(frozen=True, slots=True)
class Change:
    """Rows that came and went at once; number 0 is the first results."""

    number: int
    at: datetime
    added: list[Solution]
    removed: list[Solution]

    @property
    def rows(self) -> int:
        """How many there are of both."""
        return len(self.added) + len(self.removed)


class ChangeLog:
    """Changes in order; the oldest go where their rows would be more than `limit` together."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._rows = 0
        self._changes: deque[Change] = deque()
        self.dropped = 0  # changes that are not held any more

    def add(self, change: Change) -> None:
        """Hold it; one that is larger than the limit is dropped at once, with all before it."""
        self._changes.append(change)
        self._rows += change.rows
        while self._rows > self._limit:
            self._rows -= self._changes.popleft().rows
            self.dropped += 1

    def held(self) -> tuple[Change, ...]:
        """Those that are held."""
        return tuple(self._changes)


def changes_frame(variables: tuple[str, ...], changes: Iterable[Change]) -> pd.DataFrame:
    """A row for each row that came (`+`) or went (`-`).

    Number, moment and sign are the index, so that no variable's name can be in their way.
    """
    signed = [
        (change.number, change.at, sign, row)
        for change in changes
        for sign, rows in (("+", change.added), ("-", change.removed))
        for row in rows
    ]
    made = of_solutions(variables, [row for *_, row in signed])
    made.index = pd.MultiIndex.from_arrays(
        [
            pd.Index([number for number, *_ in signed], dtype="int64"),
            pd.DatetimeIndex([at for _, at, *_ in signed], dtype="datetime64[us, UTC]"),
            pd.Index([sign for *_, sign, _ in signed], dtype=object),
        ],
        names=INDEX,
    )
    return made


class Feed:
    """Counts changes, keeps the last of them, and lets threads wait.

    `version` is another one whenever there is something new to see: a change, or the state of the connection.
    """

    def __init__(self, rows_limit: int, history: int) -> None:
        self._news = threading.Condition()
        self._log = ChangeLog(history)
        self._rows_limit = rows_limit
        self._rows = 0
        self._heard = 0
        self._waited = 0  # changes that a `wait` has counted
        self.version = 0
        self.connected = True
        self.closed = False
        self.error: Exception | None = None
        self.hang_up: Callable[[], object] = lambda: None

    def callbacks(self) -> CallbackOptions:
        """Ours, for a subscription."""
        return {
            "on_first_results": self._first,
            "on_notification": self._changed,
            "on_error": self._failed,
            "on_unsubscribe": lambda _: self.close(),
        }

    def lost(self, _: object) -> None:
        """The connection broke, and is being made again."""
        self._connection(False)

    def back(self, _: object) -> None:
        """It is there again."""
        self._connection(True)

    def close(self) -> None:
        """Nothing more comes."""
        with self._news:
            self.closed = True
            self._tell()

    def log(self) -> tuple[tuple[Change, ...], int]:
        """The changes that are held, and how many are not any more."""
        with self._news:
            return self._log.held(), self._log.dropped

    def wait(self, changes: int, timeout_s: float | None) -> None:
        """Wait until so many changes came that no `wait` has counted yet.

        Raises:
            TimeoutError: they did not come in time; those that came are left for the next.
            ClientError: they will not come: the subscription has ended.
        """
        with self._news:
            wanted = self._waited + changes
            self._news.wait_for(lambda: self._heard >= wanted or self.closed, timeout_s)
            if self._heard >= wanted:
                self._waited = wanted
                return
            came = self._heard - self._waited
            if self.error is not None:
                raise ClientError(f"the live query has ended: {self.error}") from self.error
            if self.closed:
                raise ClientError(f"the live query is closed, and {came} of {changes} changes came before")
            raise TimeoutError(f"{came} of {changes} changes came within {timeout_s:g} s")

    def changed(self, since: int, timeout_s: float) -> int:
        """The version, as soon as it is another one, or there will be no other, or the time is over."""
        with self._news:
            self._news.wait_for(lambda: self.version != since or self.closed, timeout_s)
            return self.version

    def _first(self, rows: list[Solution]) -> None:
        self._take(0, rows, [])

    def _changed(self, notification: Notification) -> None:
        delta = notification.delta
        added, removed = (solutions(delta.vars, bag.elements()) for bag in (delta.added, delta.removed))
        self._take(1, added, removed)

    def _take(self, changes: int, added: list[Solution], removed: list[Solution]) -> None:
        with self._news:
            self._heard += changes
            self._rows += len(added) - len(removed)
            self._log.add(Change(self._heard, datetime.now(UTC), added, removed))
            too_many = self._rows > self._rows_limit
            if too_many:
                self._fail(ClientError(f"the answer has more than {self._rows_limit} rows (`rows_limit`)"))
            self._tell()
        if too_many:
            self.hang_up()

    def _failed(self, error: Exception) -> None:
        with self._news:
            self._fail(error)
            self._tell()

    def _fail(self, error: Exception) -> None:
        self.error = self.error or error
        self.closed = True

    def _connection(self, connected: bool) -> None:
        with self._news:
            self.connected = connected
            self._tell()

    def _tell(self) -> None:
        self.version += 1
        self._news.notify_all()
