"""A subscription as a resource: the present answer, and what has changed in it since it was read."""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from pyoxigraph import Literal

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Notification, Row, Term
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery

from .errors import ToolRefused, told
from .limits import Limits
from .rows import fitting, size

_XSD = "http://www.w3.org/2001/XMLSchema#"
# What needs no quotes (SPARQL 1.1 Query, 19.8: INTEGER, DECIMAL, DOUBLE with a sign, BooleanLiteral).
_BARE = {
    f"{_XSD}integer": re.compile(r"[+-]?[0-9]+"),
    f"{_XSD}decimal": re.compile(r"[+-]?[0-9]*\.[0-9]+"),
    f"{_XSD}double": re.compile(r"[+-]?(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+)[eE][+-]?[0-9]+"),
    f"{_XSD}boolean": re.compile(r"true|false"),
}
SCHEME = "triplewire://subscriptions/"


@dataclass(frozen=True, slots=True)
class Change:
    """Rows that came into the answer and rows that left it, as they are shown; `at` is a time as text."""

    number: int
    at: str
    added: list[list[str | None]]
    removed: list[list[str | None]]
    after_loss: bool = False  # what changed while the connection was lost, told as one

    @property
    def rows(self) -> int:
        """How many there are in it."""
        return len(self.added) + len(self.removed)


class History:
    """What has changed in an answer: no more than `most_changes`, and no more than `most_rows` in all of them.

    Changes are numbered from 1; 0 is the first answer.  A reader says behind which number it wants to begin.  Where changes
    were dropped, or the connection was lost meanwhile, the reading has a marker: the present answer is right all the same.
    """

    def __init__(self, most_changes: int, most_rows: int) -> None:
        self._most_changes = most_changes
        self._most_rows = most_rows
        self._changes: deque[Change] = deque()
        self._rows = 0
        self.number = 0  # of the last change

    def add(self, change: Change) -> None:
        """Keep a change, whose number is the next one, and let the oldest go where there are too many."""
        assert change.number == self.number + 1
        self.number = change.number
        self._changes.append(change)
        self._rows += change.rows
        while self._changes and (len(self._changes) > self._most_changes or self._rows > self._most_rows):
            self._rows -= self._changes.popleft().rows

    def lost(self) -> None:
        """What changes next can't be told: it takes a number, and is a gap for who reads."""
        self._changes.clear()
        self._rows = 0
        self.number += 1

    def since(self, number: int) -> Iterator[Change]:
        """The changes behind that number that are kept, in their order."""
        return (change for change in self._changes if change.number > number)

    def gap(self, number: int) -> dict[str, Any] | None:
        """Which changes behind that number are not kept; None where all are."""
        first = next((change.number for change in self.since(number)), self.number + 1)
        if first <= number + 1:
            return None
        return {
            "from": number + 1,
            "to": first - 1,
            "note": "These changes are no longer kept. The present answer has their outcome.",
        }


def shown(term: Term) -> str:
    """One term; what could stand in a query without quotes has none."""
    if isinstance(term, Literal):
        bare = _BARE.get(term.datatype.value)
        if bare is not None and bare.fullmatch(term.value):
            return term.value
    return str(term)


def shown_row(row: Iterable[Term | None] | Row) -> list[str | None]:
    """A row; an unbound variable is None."""
    return [None if term is None else shown(term) for term in row]


class Followed(Callbacks):
    """What is kept of one subscription; `changed` is called when there is something new to read."""

    def __init__(self, name: str, sparql: str, url: str, limits: Limits, changed: Callable[[], None]) -> None:
        super().__init__()
        self.name = name
        self.sparql = sparql
        self.url = url
        self.live: LiveQuery | None = None
        self.ended: str | None = None  # why, once it has
        self._limits = limits
        self._changed = changed
        self._history = History(limits.history_changes, limits.history_rows)
        self._read_to = 0
        self._lost_at: str | None = None
        self._was_lost = False
        self._news = asyncio.Event()

    @property
    def uri(self) -> str:
        """The resource."""
        return f"{SCHEME}{self.name}"

    @property
    def over(self) -> bool:
        """Whether the answer is too large to be kept."""
        return self._count() > self._limits.subscription_rows

    def on_notification(self, notification: Notification) -> None:
        """See `Callbacks`."""
        delta = notification.delta
        number = self._history.number + 1
        if delta.added.total() + delta.removed.total() > self._limits.history_rows:
            self._history.lost()
        else:
            added, removed = _rows(delta.added.elements()), _rows(delta.removed.elements())
            self._history.add(Change(number, _now(), added, removed, after_loss=self._was_lost))
        self._was_lost = False
        self._tell()

    def on_error(self, error: Exception) -> None:
        """See `Callbacks`."""
        self.end(told(error) or "the subscription has failed")

    def on_disconnect(self, _: ConnectionLost) -> None:
        """The connection is lost; it is opened again, and what is missed is told as one change."""
        if self.ended is None:
            self._lost_at = _now()
            self._tell()

    def on_reconnect(self, _: None) -> None:
        """The connection is there again."""
        if self._lost_at is not None:
            self._lost_at, self._was_lost = None, True
            self._tell()

    def end(self, why: str) -> None:
        """Nothing more comes."""
        if self.ended is None:
            self.ended = why
            self._tell()

    async def wait(self, since: int | None, seconds: float) -> None:
        """Return when there is something behind `since`, or it has ended, or the time is up."""
        begin = self._read_to if since is None else since
        try:
            async with asyncio.timeout(seconds):
                while self._history.number <= begin and self.ended is None:
                    self._news.clear()
                    await self._news.wait()
        except TimeoutError:
            return

    def first(self, rows: int) -> dict[str, Any]:
        """The answer to the one who subscribes, who has read it by that."""
        self._read_to = self._history.number
        return {
            "subscription": self.name,
            "resource": self.uri,
            "vars": list(self._vars()),
            "number": self._history.number,
            **self._answer(rows, self._limits.answer_bytes),
        }

    def read(self, since: int | None, rows: int) -> dict[str, Any]:
        """What is behind change `since`, or behind what was read last, and the present answer.

        Raises:
            ToolRefused: there is no change of that number yet.
        """
        begin = self._read_to if since is None else since
        if not 0 <= begin <= self._history.number:
            raise ToolRefused(f"since: expected a number from 0 to {self._history.number}, not {begin}")
        changes, gap = self._changes(begin, rows)
        reached = changes[-1]["number"] if changes else self._history.number
        if since is None:
            self._read_to = reached
        document: dict[str, Any] = {
            "subscription": self.name,
            "state": self._state(),
            "since": begin,
            "number": reached,
            "vars": list(self._vars()),
            "changes": changes,
        }
        if gap is not None:
            document["gap"] = gap
        if reached < self._history.number:
            document["more"] = f"Changes up to {self._history.number} are waiting: read again."
        if self.ended is not None:
            document["ended"] = self.ended
        return {**document, "answer": self._answer(rows, self._limits.answer_bytes // 2)}

    def _changes(self, begin: int, rows: int) -> tuple[list[dict[str, Any]], dict[str, Any] | None]:
        gap = self._history.gap(begin)
        left_bytes, left_rows = self._limits.answer_bytes // 2, min(rows, self._limits.rows)
        shown: list[dict[str, Any]] = []
        for change in self._history.since(begin):
            document, used = _shown(change, left_rows, left_bytes)
            whole = len(document["added"]) + len(document["removed"]) == change.rows
            if shown and not whole:
                break  # the next reading begins with it
            shown.append(document)
            left_bytes -= used
            left_rows -= change.rows
        return shown, gap

    def _answer(self, rows: int, most_bytes: int) -> dict[str, Any]:
        count = self._count()
        most = min(rows, self._limits.rows)
        kept = () if self.live is None else self.live.kept.rows.elements()
        given, _ = fitting(map(shown_row, kept), most, most_bytes)
        answer: dict[str, Any] = {"rows": given, "count": count}
        if len(given) < count:
            answer["note"] = f"Cut: {len(given)} of the {count} rows of the present answer are given."
        return answer

    def _state(self) -> str:
        if self.ended is not None:
            return "ended"
        return "live" if self._lost_at is None else f"connection lost at {self._lost_at}, being opened again"

    def _vars(self) -> tuple[str, ...]:
        return () if self.live is None else self.live.kept.vars

    def _count(self) -> int:
        return 0 if self.live is None else self.live.kept.rows.total()

    def _tell(self) -> None:
        self._news.set()
        self._changed()


def _rows(rows: Iterable[Row]) -> list[list[str | None]]:
    return [shown_row(row) for row in rows]


def _shown(change: Change, most_rows: int, most_bytes: int) -> tuple[dict[str, Any], int]:
    """A change as it is told, its rows cut to what is allowed, and the bytes of it all."""
    document: dict[str, Any] = {"number": change.number, "at": change.at, "added": [], "removed": []}
    if change.after_loss:
        document["after_loss"] = "All that changed while the connection was lost, as one change."
    most_bytes -= size(document)
    document["added"], used = fitting(change.added, most_rows, most_bytes)
    document["removed"], _ = fitting(change.removed, most_rows - len(document["added"]), most_bytes - used)
    if len(document["added"]) + len(document["removed"]) < change.rows:
        document["note"] = f"Cut: {len(change.added)} rows were added and {len(change.removed)} removed."
    return document, size(document) + 1


def _now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
