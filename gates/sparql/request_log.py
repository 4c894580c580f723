"""The log line of each query and update.

Lines are buffered briefly and written together, which saves processor time.
"""

from __future__ import annotations

import asyncio
import logging

from triplewire.broker.telemetry.logs import flush_buffered_log_lines, log_buffered

log = logging.getLogger("triplewire.gates.sparql")

# Each flush wakes the log's thread, which costs about as much as a small update.
_LOG_FLUSH_DELAY_S = 0.2


def log_request(message: str, *args: object) -> None:
    """Log a message like `log.info`, but buffered. Call this only on the event loop."""
    if log_buffered(log, message, args):
        asyncio.get_running_loop().call_later(_LOG_FLUSH_DELAY_S, flush_buffered_log_lines)
