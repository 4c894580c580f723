"""Chat messages, the listener interface for chat events, and tracking of the messages in query results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.clients import Solution


@dataclass(frozen=True, slots=True)
class ChatMessage:
    """Chat message as its recipient sees it, identified by `iri`."""

    iri: NamedNode
    sender: NamedNode
    sender_name: str
    text: str
    sent_at: str

    @classmethod
    def from_row(cls, row: Solution) -> ChatMessage:
        """Build a message from a result row of the SENT query."""
        return cls(
            require_iri_binding(row, "message"),
            require_iri_binding(row, "sender"),
            require_literal_text(row, "name"),
            require_literal_text(row, "text"),
            require_literal_text(row, "time"),
        )


class ChatListener:
    """Callbacks for the events of a chat client. Override those you need; they must not block."""

    def on_message(self, message: ChatMessage) -> None:
        """Handle an incoming message."""

    def on_receipt_seen_by_sender(self, message: NamedNode) -> None:
        """React to the sender deleting an incoming message, which confirms that the sender knows it was delivered."""

    def on_message_delivered(self, message: NamedNode) -> None:
        """React to the confirmation that an outgoing message has reached its recipient."""

    def on_message_deleted(self, message: NamedNode) -> None:
        """Handle the deletion of an outgoing message from the store."""

    def on_broker_notification(self) -> None:
        """Handle any notification from the broker, except the initial results."""

    def on_error(self, error: Exception) -> None:
        """Handle the failure of one of the client's agents."""


class MessagePresenceTracker:
    """Tracker of which messages are present in a subscription's results.

    A message may have several rows, for example if its sender has two names, and these rows are added and removed
    independently. A message appears with its first row and vanishes with its last.
    """

    def __init__(self) -> None:
        self._row_counts_by_message_iri: Counter[NamedNode] = Counter()

    def add_result_rows(self, rows: Iterable[Solution]) -> list[Solution]:
        """Record added rows, and return the first row of each message that has appeared."""
        appeared = []
        for row in rows:
            message = require_iri_binding(row, "message")
            if not self._row_counts_by_message_iri[message]:
                appeared.append(row)
            self._row_counts_by_message_iri[message] += 1
        return appeared

    def remove_result_rows(self, rows: Iterable[Solution]) -> list[NamedNode]:
        """Record removed rows, and return the IRIs of the messages that have vanished."""
        vanished = []
        for row in rows:
            message = require_iri_binding(row, "message")
            self._row_counts_by_message_iri[message] -= 1
            if self._row_counts_by_message_iri[message] <= 0:
                del self._row_counts_by_message_iri[message]
                vanished.append(message)
        return vanished


def require_iri_binding(row: Solution, name: str) -> NamedNode:
    """Return the IRI bound to the variable `name` in a row.

    Raises:
        BrokerMisbehaved: The variable is not bound to an IRI, which the profile's queries rule out.
    """
    term = row.get(name)
    if isinstance(term, NamedNode):
        return term
    raise BrokerMisbehaved(f"?{name} is not an IRI, but {term}")


def require_literal_text(row: Solution, name: str) -> str:
    """Return the text of the literal bound to the variable `name` in a row.

    Raises:
        BrokerMisbehaved: The variable is not bound to a literal.
    """
    term = row.get(name)
    if isinstance(term, Literal):
        return term.value
    raise BrokerMisbehaved(f"?{name} is not a literal, but {term}")
