"""A subscription as an MCP resource: its current results, and the changes since it was last read."""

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
# Literals that need no quotes (SPARQL 1.1 Query, 19.8: signed INTEGER, DECIMAL and DOUBLE, and BooleanLiteral).
_UNQUOTED_LITERAL_PATTERNS = {
    f"{_XSD}integer": re.compile(r"[+-]?[0-9]+"),
    f"{_XSD}decimal": re.compile(r"[+-]?[0-9]*\.[0-9]+"),
    f"{_XSD}double": re.compile(r"[+-]?(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+)[eE][+-]?[0-9]+"),
    f"{_XSD}boolean": re.compile(r"true|false"),
}
SCHEME = "triplewire://subscriptions/"


@dataclass(frozen=True, slots=True)
class FormattedChange:
    """The rows that one notification added and removed, formatted for display."""

    number: int
    at: str
    added: list[list[str | None]]
    removed: list[list[str | None]]
    after_loss: bool = False  # combines all changes made while the connection was lost

    @property
    def row_count(self) -> int:
        """The number of added and removed rows."""
        return len(self.added) + len(self.removed)


class History:
    """The recent changes of a subscription, limited to `max_changes` changes and `max_rows` rows in total.

    Changes are numbered from 1, and 0 stands for the initial results. A reader asks for the changes after a
    number. If some of them were dropped, or the connection was lost meanwhile, the response says so. The
    current results are correct either way.
    """

    def __init__(self, max_changes: int, max_rows: int) -> None:
        self._max_changes = max_changes
        self._max_rows = max_rows
        self._changes: deque[FormattedChange] = deque()
        self._rows = 0
        self.number = 0

    def add(self, change: FormattedChange) -> None:
        """Append the change with the next number, and drop the oldest changes beyond the limits."""
        assert change.number == self.number + 1
        self.number = change.number
        self._changes.append(change)
        self._rows += change.row_count
        while self._changes and (len(self._changes) > self._max_changes or self._rows > self._max_rows):
            self._rows -= self._changes.popleft().row_count

    def lost(self) -> None:
        """Count a change that is too large to store, and drop all earlier ones. Readers see a gap."""
        self._changes.clear()
        self._rows = 0
        self.number += 1

    def since(self, number: int) -> Iterator[FormattedChange]:
        """Return the stored changes after a number, in order."""
        return (change for change in self._changes if change.number > number)

    def gap(self, number: int) -> dict[str, Any] | None:
        """Return the range of changes after a number that are no longer stored, or None if all are stored."""
        first_stored = next((change.number for change in self.since(number)), self.number + 1)
        if first_stored <= number + 1:
            return None
        return {
            "from": number + 1,
            "to": first_stored - 1,
            "note": "These changes are no longer kept. The current results include their effect.",
        }


def shown(term: Term) -> str:
    """Format a term in SPARQL syntax, without quotes if the syntax allows that."""
    if isinstance(term, Literal):
        pattern = _UNQUOTED_LITERAL_PATTERNS.get(term.datatype.value)
        if pattern is not None and pattern.fullmatch(term.value):
            return term.value
    return str(term)


def shown_row(row: Iterable[Term | None] | Row) -> list[str | None]:
    """Format the terms of a row. An unbound variable stays None."""
    return [None if term is None else shown(term) for term in row]


class Followed(Callbacks):
    """The state of one subscription of an MCP caller. `on_change` is called when there is something new to read."""

    def __init__(
        self, subscription_id: str, sparql: str, url: str, limits: Limits, on_change: Callable[[], None]
    ) -> None:
        super().__init__()
        self.name = subscription_id
        self.sparql = sparql
        self.url = url
        self.live: LiveQuery | None = None
        self.ended: str | None = None
        self._limits = limits
        self._changed = on_change
        self._history = History(limits.history_changes, limits.history_rows)
        self._last_read_number = 0
        self._disconnected_at: str | None = None
        self._has_reconnected = False
        self._wakeup = asyncio.Event()

    @property
    def uri(self) -> str:
        """The URI of the subscription's resource."""
        return f"{SCHEME}{self.name}"

    @property
    def over(self) -> bool:
        """Whether the results have more rows than a subscription may have."""
        return self._count() > self._limits.subscription_rows

    def on_notification(self, notification: Notification) -> None:
        """Add a notification to the history, and wake the readers."""
        delta = notification.delta
        number = self._history.number + 1
        if delta.added.total() + delta.removed.total() > self._limits.history_rows:
            self._history.lost()
        else:
            added, removed = _rows(delta.added.elements()), _rows(delta.removed.elements())
            self._history.add(
                FormattedChange(number, _now(), added, removed, after_loss=self._has_reconnected)
            )
        self._has_reconnected = False
        self._tell()

    def on_error(self, error: Exception) -> None:
        """End the subscription, with the error as the reason."""
        self.end(told(error) or "the subscription has failed")

    def on_disconnect(self, _: ConnectionLost) -> None:
        """Record that the connection is lost. After reconnecting, the missed changes arrive as one."""
        if self.ended is None:
            self._disconnected_at = _now()
            self._tell()

    def on_reconnect(self, _: None) -> None:
        """Record that the connection is restored."""
        if self._disconnected_at is not None:
            self._disconnected_at, self._has_reconnected = None, True
            self._tell()

    def end(self, reason: str) -> None:
        """Mark the subscription as ended, and wake the readers."""
        if self.ended is None:
            self.ended = reason
            self._tell()

    async def wait(self, since: int | None, timeout_s: float) -> None:
        """Wait until there is a change after `since`, the subscription has ended, or the timeout has passed."""
        start_after = self._last_read_number if since is None else since
        try:
            async with asyncio.timeout(timeout_s):
                while self._history.number <= start_after and self.ended is None:
                    self._wakeup.clear()
                    await self._wakeup.wait()
        except TimeoutError:
            return

    def first(self, max_rows: int) -> dict[str, Any]:
        """Return the response of the `subscribe` tool, and mark all changes so far as read."""
        self._last_read_number = self._history.number
        return {
            "subscription": self.name,
            "resource": self.uri,
            "vars": list(self._variables()),
            "number": self._history.number,
            **self._answer(max_rows, self._limits.answer_bytes),
        }

    def read(self, since: int | None, rows: int) -> dict[str, Any]:
        """Return the current results and the changes after `since`, or after the last read if `since` is None.

        Raises:
            ToolRefused: There is no change with that number yet.
        """
        start_after = self._last_read_number if since is None else since
        if not 0 <= start_after <= self._history.number:
            raise ToolRefused(f"since: expected a number from 0 to {self._history.number}, not {start_after}")
        changes, gap = self._changes(start_after, rows)
        last_included = changes[-1]["number"] if changes else self._history.number
        if since is None:
            self._last_read_number = last_included
        document: dict[str, Any] = {
            "subscription": self.name,
            "state": self._describe_state(),
            "since": start_after,
            "number": last_included,
            "vars": list(self._variables()),
            "changes": changes,
        }
        if gap is not None:
            document["gap"] = gap
        if last_included < self._history.number:
            document["more"] = f"Changes up to {self._history.number} are waiting: read again."
        if self.ended is not None:
            document["ended"] = self.ended
        return {**document, "answer": self._answer(rows, self._limits.answer_bytes // 2)}

    def _changes(self, start_after: int, max_rows: int) -> tuple[list[dict[str, Any]], dict[str, Any] | None]:
        gap = self._history.gap(start_after)
        remaining_bytes, remaining_rows = self._limits.answer_bytes // 2, min(max_rows, self._limits.rows)
        documents: list[dict[str, Any]] = []
        for change in self._history.since(start_after):
            document, used_bytes = _build_change_document(change, remaining_rows, remaining_bytes)
            is_complete = len(document["added"]) + len(document["removed"]) == change.row_count
            if documents and not is_complete:
                break  # the next read starts with this change
            documents.append(document)
            remaining_bytes -= used_bytes
            remaining_rows -= change.row_count
        return documents, gap

    def _answer(self, max_rows: int, max_bytes: int) -> dict[str, Any]:
        count = self._count()
        row_limit = min(max_rows, self._limits.rows)
        all_rows = () if self.live is None else self.live.kept.rows.elements()
        included_rows, _ = fitting(map(shown_row, all_rows), row_limit, max_bytes)
        document: dict[str, Any] = {"rows": included_rows, "count": count}
        if len(included_rows) < count:
            document["note"] = (
                f"Cut: {len(included_rows)} of the {count} rows of the current results are given."
            )
        return document

    def _describe_state(self) -> str:
        if self.ended is not None:
            return "ended"
        return (
            "live"
            if self._disconnected_at is None
            else f"connection lost at {self._disconnected_at}, reconnecting"
        )

    def _variables(self) -> tuple[str, ...]:
        return () if self.live is None else self.live.kept.vars

    def _count(self) -> int:
        return 0 if self.live is None else self.live.kept.rows.total()

    def _tell(self) -> None:
        self._wakeup.set()
        self._changed()


def _rows(rows: Iterable[Row]) -> list[list[str | None]]:
    return [shown_row(row) for row in rows]


def _build_change_document(
    change: FormattedChange, max_rows: int, max_bytes: int
) -> tuple[dict[str, Any], int]:
    """Return the JSON object for a change, with its rows truncated to the limits, and the object's size in bytes."""
    document: dict[str, Any] = {"number": change.number, "at": change.at, "added": [], "removed": []}
    if change.after_loss:
        document["after_loss"] = "All that changed while the connection was lost, as one change."
    max_bytes -= size(document)
    document["added"], used_bytes = fitting(change.added, max_rows, max_bytes)
    document["removed"], _ = fitting(
        change.removed, max_rows - len(document["added"]), max_bytes - used_bytes
    )
    if len(document["added"]) + len(document["removed"]) < change.row_count:
        document["note"] = f"Cut: {len(change.added)} rows were added and {len(change.removed)} removed."
    return document, size(document) + 1


def _now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
