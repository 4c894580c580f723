"""An update in an outbox.

Each update has an idempotency key, `NAME:NUMBER`, by which the broker recognizes a retry. The name belongs to the run
of the program, not to the file: if an older copy of the file were restored, numbers would otherwise be used twice.
"""

from __future__ import annotations

from typing import NamedTuple

from triplewire.broker.model import Update
from triplewire.clients.application import OperationWithEndpoint


class QueuedUpdate(NamedTuple):
    """An update that waits to be sent, with the sequence number that orders it in the queue."""

    sequence_number: int
    update: OperationWithEndpoint[Update]

    @classmethod
    def create(cls, number: int, key_prefix: str, request: OperationWithEndpoint[Update]) -> QueuedUpdate:
        """Give an update its sequence number and its idempotency key."""
        update = request.operation
        key = f"{key_prefix}:{number}"
        keyed = Update(
            update.sparql, update.using_graphs, update.using_named_graphs, idempotency_key=key, call=update.call
        )
        return cls(number, OperationWithEndpoint(keyed, request.url, request.http_method))


def get_update_text(update: Update) -> str:
    """Return the SPARQL of an update, or the values of a call."""
    return update.sparql if update.call is None else update.call.values
