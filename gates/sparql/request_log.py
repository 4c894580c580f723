"""The line that each query and update has in the log; those of a moment are written together."""

from __future__ import annotations

import asyncio
import logging

from triplewire.broker.telemetry.logs import put_down, write_waiting

log = logging.getLogger("triplewire.gates.sparql")

_WAIT_S = 0.02


def tell(text: str, *values: object) -> None:
    """As `log.info`; on the event loop."""
    if put_down(log, text, values):
        asyncio.get_running_loop().call_later(_WAIT_S, write_waiting)
