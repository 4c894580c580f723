"""Conversion of exceptions to HTTP error replies, with logging and metrics."""

from __future__ import annotations

import logging

from triplewire.broker.errors import BrokerError, EngineError, StoreError
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.logs import FAILED_REQUEST_LOG_EXTRA

from .request import HttpRequest
from .response import UnencodedHttpReply, build_error_reply

log = logging.getLogger("triplewire.gates.http")


def log_and_build_error_reply(error: Exception, request: HttpRequest, sender: str | None) -> UnencodedHttpReply:
    """Log and count an exception, and return the error reply for the client.

    The details of an unexpected exception appear only in the log. `sender` is the client's ID or address.
    """
    method_and_path = request.method, request.path
    if isinstance(error, BrokerError):
        public_error = error
        log.info(
            "%s %s from %s: %d %s: %.200s",
            *method_and_path,
            sender,
            public_error.status,
            public_error.code,
            public_error.description,
            extra=FAILED_REQUEST_LOG_EXTRA,
        )
    elif isinstance(error, OSError):  # out of file descriptors or disk space; the system's message is enough
        public_error = StoreError(f"the system refused it: {error.strerror}")
        log.error("%s %s failed: %s", *method_and_path, error)
    elif isinstance(error, MemoryError):
        public_error = StoreError("there is not enough memory for it")
        log.error("%s %s failed: out of memory", *method_and_path)
    else:
        public_error = EngineError("internal error")
        log.error("%s %s failed", *method_and_path, exc_info=error)
    metrics.count_error_response("http", public_error.status)
    return build_error_reply(public_error)
