"""Keeps what operators are told: alerts, errors, connections.

It is light, as it is there from the start; the rules are read later.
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

from triplewire.gates.subscribers.connections import Connections

if TYPE_CHECKING:
    from .alerts import Alerts
    from .metrics import Metrics

log = logging.getLogger("triplewire.gates.web")

_EVERY_S = 15.0
_FRESH_S = 5.0  # who asks more often is told the same
_OURS = "triplewire"  # the logger above all of ours
_KEPT = 100
_CHARACTERS = 500
_MARK = "!"  # what of the log's lines is wrong begins with it


class RecentErrors(logging.Handler):
    """Keeps the latest errors and refusals in the log; a line that comes again counts."""

    def __init__(self) -> None:
        super().__init__(logging.INFO)
        self._kept: deque[dict[str, Any]] = deque(maxlen=_KEPT)

    def emit(self, record: logging.LogRecord) -> None:
        """See `logging.Handler`."""
        if record.levelno < logging.WARNING and not str(record.msg).startswith(_MARK):
            return
        text = record.getMessage().removeprefix(_MARK).strip()[:_CHARACTERS]
        moment = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="seconds")
        last = self._kept[-1] if self._kept else None
        if last is not None and last["message"] == text:
            last |= {"time": moment, "count": last["count"] + 1}
        else:
            level, source = record.levelname.lower(), record.name.removeprefix("triplewire.")
            self._kept.append({"time": moment, "level": level, "source": source, "message": text, "count": 1})

    def told(self) -> list[dict[str, Any]]:
        """The newest first."""
        return list(reversed(self._kept))


class Watch:
    """Looks at the metrics again and again while it is `running`."""

    def __init__(self, metrics: Callable[[], Metrics]) -> None:
        self._metrics = metrics
        self._alerts: Alerts | None = None
        self._looked = 0.0
        self.connections = Connections()
        self.errors = RecentErrors()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Until the block ends."""
        logger = logging.getLogger(_OURS)
        logger.addHandler(self.errors)
        task = asyncio.create_task(self._look())
        try:
            yield
        finally:
            task.cancel()
            logger.removeHandler(self.errors)

    def alerts(self) -> list[dict[str, Any]]:
        """What is wrong at this moment."""
        if self._alerts is None:
            self._alerts = self._begun()
        if time.monotonic() - self._looked >= _FRESH_S:
            self._judge(self._alerts)
        return self._alerts.told()

    def _judge(self, alerts: Alerts) -> None:
        self._looked = time.monotonic()
        alerts.look()

    def _begun(self) -> Alerts:
        from .alerts import Alerts  # noqa: PLC0415 - YAML and Prometheus' client take as long as much of the start

        return Alerts(self._metrics().read)

    async def _look(self) -> None:
        while True:
            await asyncio.sleep(_EVERY_S)
            try:
                if self._alerts is None:
                    begun = await asyncio.to_thread(self._begun)
                    self._alerts = self._alerts or begun
                self._judge(self._alerts)
            except OSError as error:  # no descriptor, say: it passes
                log.warning("! the alert rules can't be judged now: %s", error)
            except Exception:
                log.exception("! the alert rules can't be judged")
