"""Decides which errors of a subscription pass, so that the client subscribes again. This module does no I/O."""

from __future__ import annotations

from collections import Counter

from triplewire.broker.errors import Forbidden
from triplewire.broker.model import Failure
from triplewire.clients.live_query import LiveQuery

from .failures import FailureKind, classify_status

_MAX_RETRIES_AFTER_TIMEOUT = 3  # the query itself may be too slow


class SubscribeRetryPolicy:
    """The policy of one session for errors other than 401.

    Args:
        should_restore: Whether to subscribe again at all.
        is_patient: Whether even a new subscription waits for an unavailable broker or store.
    """

    def __init__(self, *, should_restore: bool, is_patient: bool) -> None:
        self._should_restore = should_restore
        self._is_patient = is_patient
        self._timeout_counts: Counter[LiveQuery] = Counter()

    def should_retry(self, subscription: LiveQuery, failure: Failure) -> bool:
        """Record an error that has refused or ended a subscription, and return whether it is likely to pass."""
        kind = classify_status(failure.status, failure.code)
        if not self._should_restore:
            return False
        if failure.code == Forbidden.code:
            return failure.spuid is not None  # the readable graphs have changed
        if not subscription.has_initial_results:
            return self._is_patient and kind.is_outage
        if kind is FailureKind.TIMED_OUT:
            self._timeout_counts[subscription] += 1
            return self._timeout_counts[subscription] <= _MAX_RETRIES_AFTER_TIMEOUT
        return kind.is_deferral or kind.is_outage

    def forget(self, subscription: LiveQuery) -> None:
        """Forget the errors of a subscription that has received results, or has ended."""
        self._timeout_counts.pop(subscription, None)
