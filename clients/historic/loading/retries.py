"""Repeats the requests of a load while the broker is unavailable."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.runtime.backoff import Backoff
from triplewire.clients.protocol.failures import classify_failure

T = TypeVar("T")


class LoadInterrupted(ConnectionLost):
    """The broker was unavailable for too long. The progress is saved, and the same command resumes the load."""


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
            if not classify_failure(error).is_temporary:
                raise
            on_failure(error)
            if time.monotonic() >= deadline:
                raise LoadInterrupted(f"{error}; {describe_progress()}") from error
        sleep(backoff.next_delay_s())
