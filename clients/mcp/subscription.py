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
from triplewire.broker.values.namespaces import XSD
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.live_query import LiveQuery

from .errors import ToolRefused, describe_error
from .limits import McpLimits
from .truncation import json_size_bytes, take_rows_within_limits

# Literals that need no quotes (SPARQL 1.1 Query, 19.8: signed INTEGER, DECIMAL and DOUBLE, and BooleanLiteral).
_UNQUOTED_LITERAL_PATTERNS = {
    f"{XSD}integer": re.compile(r"[+-]?[0-9]+"),
    f"{XSD}decimal": re.compile(r"[+-]?[0-9]*\.[0-9]+"),
    f"{XSD}double": re.compile(r"[+-]?(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+)[eE][+-]?[0-9]+"),
    f"{XSD}boolean": re.compile(r"true|false"),
}
RESOURCE_URI_PREFIX = "triplewire://subscriptions/"


@dataclass(frozen=True, slots=True)
class FormattedResultsChange:
    """The rows that one notification added to and removed from query results, with terms as SPARQL strings."""

    sequence_number: int
    timestamp: str
    added_rows: list[list[str | None]]
    removed_rows: list[list[str | None]]
    is_first_after_reconnect: bool = False  # combines all changes made while the connection was lost

    @property
    def row_count(self) -> int:
        """The number of added and removed rows."""
        return len(self.added_rows) + len(self.removed_rows)


class ResultsChangeHistory:
    """The recent changes of a subscription, limited to `max_changes` changes and `max_rows` rows in total.

    Changes are numbered from 1, and 0 stands for the initial results. A reader asks for the changes after a
    number. If some of them were dropped, or the connection was lost meanwhile, the response says so. The
    current results are correct either way.
    """

    def __init__(self, max_changes: int, max_rows: int) -> None:
        self._max_changes = max_changes
        self._max_rows = max_rows
        self._changes: deque[FormattedResultsChange] = deque()
        self._stored_row_count = 0
        self.last_sequence_number = 0

    def add(self, change: FormattedResultsChange) -> None:
        """Append a change, which must have the next sequence number, and drop the oldest beyond the size limits."""
        assert change.sequence_number == self.last_sequence_number + 1
        self.last_sequence_number = change.sequence_number
        self._changes.append(change)
        self._stored_row_count += change.row_count
        while self._changes and (len(self._changes) > self._max_changes or self._stored_row_count > self._max_rows):
            self._stored_row_count -= self._changes.popleft().row_count

    def skip_oversized_change(self) -> None:
        """Use up a sequence number for a change that is too large to store, and drop all earlier changes.

        Readers are told that these changes are missing.
        """
        self._changes.clear()
        self._stored_row_count = 0
        self.last_sequence_number += 1

    def changes_after(self, number: int) -> Iterator[FormattedResultsChange]:
        """Return the stored changes whose sequence number is greater than `number`, in order."""
        return (change for change in self._changes if change.sequence_number > number)

    def describe_dropped_changes(self, number: int) -> dict[str, Any] | None:
        """Return a JSON object with the range of dropped changes after sequence number `number`, or None."""
        first_stored = next(
            (change.sequence_number for change in self.changes_after(number)), self.last_sequence_number + 1
        )
        if first_stored <= number + 1:
            return None
        return {
            "from": number + 1,
            "to": first_stored - 1,
            "note": "These changes are no longer kept. The current results include their effect.",
        }


def format_term(term: Term) -> str:
    """Format a term in SPARQL syntax, without quotes if the syntax allows that."""
    if isinstance(term, Literal):
        pattern = _UNQUOTED_LITERAL_PATTERNS.get(term.datatype.value)
        if pattern is not None and pattern.fullmatch(term.value):
            return term.value
    return str(term)


def format_row(row: Iterable[Term | None] | Row) -> list[str | None]:
    """Format each RDF term of a result row as a string in SPARQL syntax. An unbound variable stays None."""
    return [None if term is None else format_term(term) for term in row]


class McpSubscription(Callbacks):
    """A query subscription of an MCP client, with its current results and its recent changes.

    `on_change` is called when there is something new to read.
    """

    def __init__(
        self,
        subscription_id: str,
        sparql: str,
        broker_websocket_url: str,
        limits: McpLimits,
        on_change: Callable[[], None],
    ) -> None:
        super().__init__()
        self.id = subscription_id
        self.sparql = sparql
        self.broker_websocket_url = broker_websocket_url
        self.broker_subscription: LiveQuery | None = None
        self.end_reason: str | None = None
        self._limits = limits
        self._on_change = on_change
        self._change_history = ResultsChangeHistory(limits.history_changes, limits.history_rows)
        self._last_read_sequence = 0
        self._disconnected_at: str | None = None
        self._has_reconnected = False
        self._reader_wakeup_event = asyncio.Event()

    @property
    def resource_uri(self) -> str:
        """The URI of the subscription's resource."""
        return f"{RESOURCE_URI_PREFIX}{self.id}"

    @property
    def exceeds_row_limit(self) -> bool:
        """Whether the results have more rows than a subscription may have."""
        return self._count_result_rows() > self._limits.subscription_rows

    def on_notification(self, notification: Notification) -> None:
        """Store a notification's added and removed rows as the next change, and wake the clients that wait for one."""
        delta = notification.delta
        number = self._change_history.last_sequence_number + 1
        if delta.added.total() + delta.removed.total() > self._limits.history_rows:
            self._change_history.skip_oversized_change()
        else:
            added = _format_rows(delta.added.elements())
            removed = _format_rows(delta.removed.elements())
            self._change_history.add(
                FormattedResultsChange(
                    number,
                    _current_timestamp(),
                    added,
                    removed,
                    is_first_after_reconnect=self._has_reconnected,
                )
            )
        self._has_reconnected = False
        self._notify_readers()

    def on_error(self, error: Exception) -> None:
        """End the subscription, with the error as the reason."""
        self.end(describe_error(error) or "the subscription has failed")

    def on_disconnect(self, _: ConnectionLost) -> None:
        """Record that the connection is lost. After reconnecting, the missed changes arrive as one."""
        if self.end_reason is None:
            self._disconnected_at = _current_timestamp()
            self._notify_readers()

    def on_reconnect(self, _: None) -> None:
        """Record that the connection is restored."""
        if self._disconnected_at is not None:
            self._disconnected_at = None
            self._has_reconnected = True
            self._notify_readers()

    def end(self, reason: str) -> None:
        """Record `reason` as why the subscription ended, and wake the clients that wait for a change."""
        if self.end_reason is None:
            self.end_reason = reason
            self._notify_readers()

    async def wait_for_change(self, since: int | None, timeout_s: float) -> None:
        """Wait until there is a change after `since`, the subscription has ended, or the timeout has passed."""
        start_after = self._last_read_sequence if since is None else since
        try:
            async with asyncio.timeout(timeout_s):
                while self._change_history.last_sequence_number <= start_after and self.end_reason is None:
                    self._reader_wakeup_event.clear()
                    await self._reader_wakeup_event.wait()
        except TimeoutError:
            return

    def read_initial_results(self, max_rows: int) -> dict[str, Any]:
        """Return the subscription's ID, URI and current rows for the `subscribe` tool, and mark all changes as read."""
        self._last_read_sequence = self._change_history.last_sequence_number
        return {
            "subscription": self.id,
            "resource": self.resource_uri,
            "vars": list(self._result_variables()),
            "number": self._change_history.last_sequence_number,
            **self._build_current_results_json(max_rows, self._limits.answer_bytes),
        }

    def read_changes_and_results(self, since: int | None, max_rows: int) -> dict[str, Any]:
        """Return the current results and the changes after `since`, or after the last read if `since` is None.

        Raises:
            ToolRefused: There is no change with that number yet.
        """
        start_after = self._last_read_sequence if since is None else since
        if not 0 <= start_after <= self._change_history.last_sequence_number:
            raise ToolRefused(
                f"since: expected a number from 0 to {self._change_history.last_sequence_number}, not {start_after}"
            )
        changes, gap = self._build_changes_json(start_after, max_rows)
        last_included = changes[-1]["number"] if changes else self._change_history.last_sequence_number
        if since is None:
            self._last_read_sequence = last_included
        document: dict[str, Any] = {
            "subscription": self.id,
            "state": self._describe_state(),
            "since": start_after,
            "number": last_included,
            "vars": list(self._result_variables()),
            "changes": changes,
        }
        if gap is not None:
            document["gap"] = gap
        if last_included < self._change_history.last_sequence_number:
            document["more"] = f"Changes up to {self._change_history.last_sequence_number} are waiting: read again."
        if self.end_reason is not None:
            document["ended"] = self.end_reason
        return {
            **document,
            "answer": self._build_current_results_json(max_rows, self._limits.answer_bytes // 2),
        }

    def _build_changes_json(
        self, start_after: int, max_rows: int
    ) -> tuple[list[dict[str, Any]], dict[str, Any] | None]:
        gap = self._change_history.describe_dropped_changes(start_after)
        remaining_bytes = self._limits.answer_bytes // 2
        remaining_rows = min(max_rows, self._limits.rows)
        documents: list[dict[str, Any]] = []
        for change in self._change_history.changes_after(start_after):
            document, used_bytes = _build_change_json_object(change, remaining_rows, remaining_bytes)
            is_complete = len(document["added"]) + len(document["removed"]) == change.row_count
            if documents and not is_complete:
                break  # the next read starts with this change
            documents.append(document)
            remaining_bytes -= used_bytes
            remaining_rows -= change.row_count
        return documents, gap

    def _build_current_results_json(self, max_rows: int, max_bytes: int) -> dict[str, Any]:
        count = self._count_result_rows()
        row_limit = min(max_rows, self._limits.rows)
        all_rows = () if self.broker_subscription is None else self.broker_subscription.results.list_rows()
        included_rows, _ = take_rows_within_limits(map(format_row, all_rows), row_limit, max_bytes)
        document: dict[str, Any] = {"rows": included_rows, "count": count}
        if len(included_rows) < count:
            document["note"] = f"Cut: {len(included_rows)} of the {count} rows of the current results are given."
        return document

    def _describe_state(self) -> str:
        if self.end_reason is not None:
            return "ended"
        return "live" if self._disconnected_at is None else f"connection lost at {self._disconnected_at}, reconnecting"

    def _result_variables(self) -> tuple[str, ...]:
        return () if self.broker_subscription is None else self.broker_subscription.results.vars

    def _count_result_rows(self) -> int:
        return 0 if self.broker_subscription is None else self.broker_subscription.results.rows.total()

    def _notify_readers(self) -> None:
        self._reader_wakeup_event.set()
        self._on_change()


def _format_rows(rows: Iterable[Row]) -> list[list[str | None]]:
    return [format_row(row) for row in rows]


def _build_change_json_object(
    change: FormattedResultsChange, max_rows: int, max_bytes: int
) -> tuple[dict[str, Any], int]:
    """Return a change of results as a JSON object, cut to `max_rows` and `max_bytes`, and that object's byte size."""
    document: dict[str, Any] = {
        "number": change.sequence_number,
        "at": change.timestamp,
        "added": [],
        "removed": [],
    }
    if change.is_first_after_reconnect:
        document["after_loss"] = "All that changed while the connection was lost, as one change."
    max_bytes -= json_size_bytes(document)
    document["added"], used_bytes = take_rows_within_limits(change.added_rows, max_rows, max_bytes)
    document["removed"], _ = take_rows_within_limits(
        change.removed_rows, max_rows - len(document["added"]), max_bytes - used_bytes
    )
    if len(document["added"]) + len(document["removed"]) < change.row_count:
        document["note"] = f"Cut: {len(change.added_rows)} rows were added and {len(change.removed_rows)} removed."
    return document, json_size_bytes(document) + 1


def _current_timestamp() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
