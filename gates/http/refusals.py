"""What the sender of a request that fails is told; it is logged and counted here, too."""

from __future__ import annotations

import logging

from triplewire.broker.errors import BrokerError, EngineError, StoreError
from triplewire.broker.telemetry import metrics

from .request import HttpRequest
from .response import Reply, error_reply

log = logging.getLogger("triplewire.gates.http")


def reply_to(error: Exception, request: HttpRequest, sender: str | None) -> Reply:
    """`sender` is the client's name, or its address.  Of an error that is not ours, the sender learns nothing."""
    asked = request.method, request.path
    if isinstance(error, BrokerError):
        told = error
        log.info("! %s %s from %s: %d %s: %.200s", *asked, sender, told.status, told.code, told.description)
    elif isinstance(error, OSError):  # the machine has no descriptor, or no room: its name for that says all
        told = StoreError(f"the system refused it: {error.strerror}")
        log.error("! %s %s: %s", *asked, error)
    elif isinstance(error, MemoryError):
        told = StoreError("there is not enough memory for it")
        log.error("! %s %s: out of memory", *asked)
    else:
        told = EngineError("internal error")
        log.error("! %s %s", *asked, exc_info=error)
    metrics.refused("http", told.status)
    return error_reply(told)
