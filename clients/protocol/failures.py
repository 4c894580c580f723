"""Classifies the failures of requests, for all clients and commands. This module does no I/O.

A status alone does not say what has happened. The broker's own 504 means that a request took too long, which a retry
would repeat. A proxy's 504 means that the broker has not answered, so another attempt or another broker may succeed.
The code in the body of the broker's errors tells the two apart.
"""

from __future__ import annotations

from enum import Enum, auto

from triplewire.broker.errors import (
    BrokerRefused,
    ClientError,
    ConnectionLost,
    DeadlineExceeded,
    EndpointError,
    Overloaded,
    ShuttingDown,
    TooManyRequests,
    UpdateOutcomeUnknown,
)

FOREIGN_ERROR_CODE = "http_error"  # of a response that lacks the broker's JSON body


class FailureKind(Enum):
    """The reason why a request has failed, as far as it matters for a retry."""

    REFUSED = auto()  # the request or the login is at fault
    THROTTLED = auto()  # a queue or a quota is full
    BUSY = auto()  # the broker cannot take the request now
    ABSENT = auto()  # the broker is stopping, or a proxy has no broker to pass the request to
    UNANSWERED = auto()  # the client or a proxy got no response from the broker
    BACKEND_FAILED = auto()  # the broker got no good response from its remote store, its leader or Kafka
    TIMED_OUT = auto()  # the broker gave up, because of the request or because of its load
    SERVER_ERROR = auto()  # any other fault of the server

    @property
    def is_temporary(self) -> bool:
        """Whether the same request may succeed later."""
        return self is not FailureKind.REFUSED

    @property
    def is_deferral(self) -> bool:
        """Whether the server has not started the request and asks for a retry, which is safe even for a write."""
        return self in {FailureKind.THROTTLED, FailureKind.BUSY, FailureKind.ABSENT}

    @property
    def is_unreachable(self) -> bool:
        """Whether this broker is gone for now, so that a client should turn to another."""
        return self in {FailureKind.ABSENT, FailureKind.UNANSWERED}

    @property
    def is_outcome_unknown(self) -> bool:
        """Whether a write that was sent may have been applied."""
        return self in {FailureKind.UNANSWERED, FailureKind.BACKEND_FAILED}

    @property
    def is_outage(self) -> bool:
        """Whether the requests of all clients fail for now."""
        return self is FailureKind.BUSY or self.is_unreachable or self.is_outcome_unknown


# A code overrides the status, because on a WebSocket most of these errors have the status 500, as in SEPA.
_KINDS_BY_CODE = {
    TooManyRequests.code: FailureKind.THROTTLED,
    Overloaded.code: FailureKind.BUSY,
    ShuttingDown.code: FailureKind.ABSENT,
    UpdateOutcomeUnknown.code: FailureKind.BACKEND_FAILED,
    DeadlineExceeded.code: FailureKind.TIMED_OUT,
}
_KINDS_BY_STATUS = {
    429: FailureKind.THROTTLED,
    502: FailureKind.BACKEND_FAILED,
    503: FailureKind.BUSY,
    504: FailureKind.TIMED_OUT,
}


def classify_failure(error: ClientError) -> FailureKind:
    """Classify the error of a request that may have passed through a proxy."""
    if isinstance(error, ConnectionLost):
        return FailureKind.UNANSWERED
    if not isinstance(error, BrokerRefused):
        return FailureKind.REFUSED
    # Some proxies respond in JSON too, with codes of their own.
    if error.status in {502, 504} and error.code not in {EndpointError.code, DeadlineExceeded.code}:
        return FailureKind.UNANSWERED
    if error.status == 503 and error.code == FOREIGN_ERROR_CODE:
        return FailureKind.ABSENT
    return classify_status(error.status, error.code)


def classify_status(status: int, code: str = "") -> FailureKind:
    """Classify an error status that counts as the server's own. `code` is that of the broker's error, if known."""
    if status < 500 and status not in _KINDS_BY_STATUS:
        return FailureKind.REFUSED
    return _KINDS_BY_CODE.get(code) or _KINDS_BY_STATUS.get(status, FailureKind.SERVER_ERROR)
