"""The log line of a successful query or write."""

from __future__ import annotations

import logging
import time

log = logging.getLogger("triplewire.gates.sparql")

_MIN_SLOW_REQUEST_S = 1.0


def log_request(kind: str, started_at: float, details: str = "", *args: object) -> None:
    """Log a request that began at `time.perf_counter()` `started_at`: a slow one as INFO, and any other as DEBUG."""
    duration_s = time.perf_counter() - started_at
    level = logging.INFO if duration_s >= _MIN_SLOW_REQUEST_S else logging.DEBUG
    if log.isEnabledFor(level):
        log.log(level, "%s ok %.1fms%s", kind, duration_s * 1e3, details % args)
