"""Redaction of a trusted update's errors, which could quote graphs that the caller may not read."""

from __future__ import annotations

import logging

from triplewire.broker.errors import (
    BrokerError,
    IdempotencyKeyOutOfOrder,
    IdempotencyKeyReused,
    Overloaded,
    RefusalUndecided,
    UpdateRefused,
    ValidationFailed,
)
from triplewire.broker.model import Update
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA

log = logging.getLogger("triplewire.gates.http")

# These errors quote no data, or only that of readable graphs. A follower knows its leader's errors only by their code.
_HARMLESS_CODES = frozenset(
    {
        UpdateRefused.code,
        RefusalUndecided.code,
        ValidationFailed.code,
        IdempotencyKeyOutOfOrder.code,
        IdempotencyKeyReused.code,
    }
)


def raise_redacted_if_sensitive(error: BrokerError, update: Update) -> None:
    """Log `error` and raise a generic copy if its description could quote a hidden graph. Otherwise, do nothing."""
    if not update.is_trusted or update.rights.readable_graphs is None:
        return
    if error.code in _HARMLESS_CODES or isinstance(error, Overloaded):
        return
    log.info("a named update failed: %.1000s", error.description, extra=FAILED_REQUEST_LOG_EXTRA)
    replacement = BrokerError("the named update failed; the broker's log has the reason", code=error.code)
    replacement.status = error.status
    raise replacement from error
