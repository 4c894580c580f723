"""The broker's warnings about successful requests, such as a mistake in a query."""

from __future__ import annotations

import logging
from functools import lru_cache

logger = logging.getLogger("triplewire.clients.warnings")  # the commands print these

_MAX_REMEMBERED_WARNINGS = 256


class WarningLog:
    """The warnings that one client has logged. A program repeats its requests, so each is logged only once."""

    def __init__(self) -> None:
        self._log_once = lru_cache(_MAX_REMEMBERED_WARNINGS)(lambda warning: logger.warning("%s", warning))

    def report(self, warnings: str) -> None:
        """Log the new ones among some warnings, of which each is one line."""
        for warning in warnings.splitlines():
            self._log_once(warning)
