"""The count and the log of events that pass no RDF filter because their RDF cannot be parsed."""

from __future__ import annotations

import logging
import math
import time

from cachetools import FIFOCache

from triplewire.broker.telemetry import metrics
from triplewire.broker.wire.items import Item

log = logging.getLogger("triplewire.gates.stream")

_MAX_REMEMBERED_EVENTS = 16_384
_LOG_INTERVAL_S = 60.0


class UnparsedEvents:
    """A record that counts each such event once, although several filters may try it, and logs one a minute."""

    def __init__(self) -> None:
        self.count = 0
        self._recent_hashes: FIFOCache[int, None] = FIFOCache(_MAX_REMEMBERED_EVENTS)
        self._logged_at = -math.inf

    def record(self, event: Item, reason: str) -> None:
        """Count an event, and log the reason why it cannot be parsed."""
        key = hash((event.event_id, event.body))
        if key in self._recent_hashes:
            return
        self._recent_hashes[key] = None
        self.count += 1
        metrics.STREAM_EVENTS_UNPARSED.inc(1)
        if (now := time.monotonic()) - self._logged_at >= _LOG_INTERVAL_S:
            self._logged_at = now
            log.warning(
                "filters cannot parse the RDF of the event %.60s from %.60s: %.300s (%d such events so far)",
                event.event_id,
                event.source_id,
                reason,
                self.count,
            )


UNPARSED_EVENTS = UnparsedEvents()
