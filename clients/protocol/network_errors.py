"""The errors of requests that got no response, which are the same for all HTTP libraries."""

from __future__ import annotations

from enum import Enum, auto

from triplewire.broker.errors import BrokerMisbehaved, ClientError, format_reason

from .flows import ConnectFailed, ConnectionDropped, ResponseTimedOut


class NetworkFailure(Enum):
    """The way in which a request has failed."""

    NOT_CONNECTED = auto()  # so nothing was sent
    TIMED_OUT = auto()
    DROPPED = auto()
    INVALID = auto()


def build_network_error(failure: NetworkFailure, url: str, reason: BaseException) -> ClientError:
    """Build the error that a flow gets for a failed request. `reason` is the library's exception."""
    if failure is NetworkFailure.NOT_CONNECTED:
        return ConnectFailed(f"can't reach {url}: {format_reason(reason)}")
    if failure is NetworkFailure.TIMED_OUT:
        return ResponseTimedOut(f"no response from {url} in time")
    if failure is NetworkFailure.DROPPED:
        return ConnectionDropped(f"the connection to {url} broke: {format_reason(reason)}")
    return BrokerMisbehaved(f"{url} did not speak HTTP: {format_reason(reason)}")
