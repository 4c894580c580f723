"""Reads that outlast an unreachable broker, for connections. This module does no I/O."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from triplewire.broker.errors import ClientError
from triplewire.clients.settings import ClientSettings, create_reconnect_backoff

from .addresses import BrokerFailover
from .failures import classify_failure
from .flows import HttpFlow, SleepAction

T = TypeVar("T")


def read_with_retries(
    settings: ClientSettings, failover: BrokerFailover, url: str, create_flow: Callable[[str], HttpFlow[T]]
) -> HttpFlow[T]:
    """Run a flow that changes nothing. While the broker is unreachable, start it again for up to `timeout_s`."""
    deadline = time.monotonic() + settings.timeout_s
    backoff = create_reconnect_backoff(settings)
    while True:
        current_url = failover.url_at_current_broker(url)
        try:
            return (yield from create_flow(current_url))
        except ClientError as error:
            if not classify_failure(error).is_unreachable:
                raise
            # If several requests fail together, only the first switches brokers. A second switch could return to
            # the failed broker.
            if current_url == failover.url_at_current_broker(url):
                failover.switch_to_next_broker()
            delay_s = backoff.next_delay_s()
            if time.monotonic() + delay_s >= deadline:
                raise
        yield SleepAction(delay_s)
