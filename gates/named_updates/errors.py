"""What the caller of a trusted update learns from its failure."""

from __future__ import annotations

import logging

from triplewire.broker.errors import (
    BrokerError,
    IdempotencyKeyOutOfOrder,
    IdempotencyKeyReused,
    Overloaded,
    ValidationFailed,
)
from triplewire.broker.model import Update
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA

log = logging.getLogger("triplewire.gates.http")

# These errors quote no data, or only that of readable graphs. A follower knows its leader's errors only by their code.
_HARMLESS_CODES = frozenset({ValidationFailed.code, IdempotencyKeyOutOfOrder.code, IdempotencyKeyReused.code})


def raise_without_description(error: BrokerError, update: Update) -> None:
    """Log an update's error and raise one without its description, if that could quote a hidden graph."""
    if not update.is_trusted or update.rights.readable_graphs is None:
        return
    if error.code in _HARMLESS_CODES or isinstance(error, Overloaded):
        return
    log.info("a named update failed: %.1000s", error.description, extra=FAILED_REQUEST_LOG_EXTRA)
    replacement = BrokerError("the named update failed; the broker's log has the reason", code=error.code)
    replacement.status = error.status
    raise replacement from error
