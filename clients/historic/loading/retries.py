"""Repeats the requests of a load while the broker is unavailable."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, TypeVar

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.runtime.backoff import Backoff

STATUS_TOO_MANY_REQUESTS: Final = 429
STATUS_SERVER_ERROR: Final = 500

T = TypeVar("T")


class LoadInterrupted(ConnectionLost):
    """The broker was unavailable for too long. The progress is saved, and the same command resumes the load."""


def is_retryable_status(status: int) -> bool:
    """Return whether a request that failed with this HTTP status may succeed later."""
    return status == STATUS_TOO_MANY_REQUESTS or status >= STATUS_SERVER_ERROR


def send_with_retries(
    send: Callable[[], T],
    timeout_s: float,
    describe_progress: Callable[[], str],
    *,
    on_failure: Callable[[ConnectionLost | BrokerRefused], None] = lambda _: None,
    sleep: Callable[[float], object] = time.sleep,
) -> T:
    """Call `send` until it succeeds, and return its result. `on_failure` receives each error that may be temporary.

    Raises:
        LoadInterrupted: The request still failed after `timeout_s`. The message ends with `describe_progress()`.
        BrokerRefused: The broker refused the request for a reason that a retry does not change.
    """
    backoff = Backoff()
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            return send()
        except (ConnectionLost, BrokerRefused) as error:
            if isinstance(error, BrokerRefused) and not is_retryable_status(error.status):
                raise
            on_failure(error)
            if time.monotonic() >= deadline:
                raise LoadInterrupted(f"{error}; {describe_progress()}") from error
        sleep(backoff.next_delay_s())
