"""The state behind the Operations tab: alerts, recent errors and connections.

This module is imported at startup, so it defers loading the alert rules and their dependencies.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.gates.subscribers.connections import SubscriberConnections

if TYPE_CHECKING:
    from .alerts import AlertEvaluator
    from .metrics import BrokerMetrics


_ALERT_EVALUATION_INTERVAL_S = 15.0
_ALERT_CACHE_S = 5.0  # requests within this period get the same evaluation
_ROOT_LOGGER_NAME = "triplewire"
_MAX_RECENT_ERRORS = 100
_MAX_ERROR_MESSAGE_CHARS = 500


class RecentErrors(logging.Handler):
    """Logging handler that retains the latest errors and rejected requests, and counts consecutive repeats."""

    def __init__(self) -> None:
        super().__init__(logging.INFO)
        self._entries: deque[dict[str, Any]] = deque(maxlen=_MAX_RECENT_ERRORS)

    def emit(self, record: logging.LogRecord) -> None:
        """Retain a log record if it is at least a warning, or is marked as a failed request."""
        is_failure = getattr(record, "is_failure", False)
        if record.levelno < logging.WARNING and not is_failure:
            return
        text = redact_url_credentials(record.getMessage()).strip()[:_MAX_ERROR_MESSAGE_CHARS]
        timestamp = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="seconds")
        last = self._entries[-1] if self._entries else None
        if last is not None and last["message"] == text:
            last |= {"time": timestamp, "count": last["count"] + 1}
        else:
            level = record.levelname.lower()
            source = record.name.removeprefix("triplewire.")
            self._entries.append({"time": timestamp, "level": level, "source": source, "message": text, "count": 1})

    def list_entries(self) -> list[dict[str, Any]]:
        """Return the retained errors as JSON objects, newest first."""
        return list(reversed(self._entries))


class OperationsMonitor:
    """Collector of the alerts, recent errors and connections that operators see."""

    def __init__(self, get_metrics: Callable[[], BrokerMetrics]) -> None:
        self._get_metrics = get_metrics
        self._alert_evaluator: AlertEvaluator | None = None
        self._alerts_evaluated_at = 0.0
        self.subscriber_connections = SubscriberConnections()
        self.recent_errors = RecentErrors()

    @contextlib.asynccontextmanager
    async def running(self, supervisor: Supervisor) -> AsyncIterator[None]:
        """Collect errors from the log and evaluate the alert rules periodically while the context is open."""
        logger = logging.getLogger(_ROOT_LOGGER_NAME)
        logger.addHandler(self.recent_errors)
        try:
            async with supervisor.repeating(
                "evaluating the alerts", _ALERT_EVALUATION_INTERVAL_S, self._evaluate_alerts
            ):
                yield
        finally:
            logger.removeHandler(self.recent_errors)

    def list_alerts(self) -> list[dict[str, Any]]:
        """Return the pending and firing alerts, evaluating the rules first unless that was done recently."""
        if self._alert_evaluator is None:
            self._alert_evaluator = self._create_alert_evaluator()
        if time.monotonic() - self._alerts_evaluated_at >= _ALERT_CACHE_S:
            self._evaluate_alert_rules(self._alert_evaluator)
        return self._alert_evaluator.list_alerts()

    def _evaluate_alert_rules(self, evaluator: AlertEvaluator) -> None:
        self._alerts_evaluated_at = time.monotonic()
        evaluator.sample_and_evaluate()

    def _create_alert_evaluator(self) -> AlertEvaluator:
        from .alerts import AlertEvaluator

        return AlertEvaluator(self._get_metrics().collect_all)

    async def _evaluate_alerts(self) -> None:
        if self._alert_evaluator is None:
            evaluator = await asyncio.to_thread(self._create_alert_evaluator)
            self._alert_evaluator = self._alert_evaluator or evaluator
        self._evaluate_alert_rules(self._alert_evaluator)
