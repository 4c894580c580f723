"""Updates that outlast a restart of the broker, for clients that have no outbox. This module does no I/O.

An update that has not reached the server can always be sent again. One whose response was lost is sent again only if
the server recognizes idempotency keys, which SEPA, other SPARQL servers and a broker with a remote store do not. The
flow finds that out with an empty update: a server that counts its quads also recognizes keys.

The broker answers that empty update only after a slow one. So once a server is known to recognize keys, the first
attempt waits only briefly, in case its connection has fallen silent.
"""

from __future__ import annotations

import logging
import os
import time
import uuid
from collections.abc import Iterator
from dataclasses import replace
from itertools import count

from triplewire.broker.errors import BrokerRefused, ClientError
from triplewire.broker.model import QuadCounts, Update
from triplewire.clients.settings import ClientSettings, create_reconnect_backoff

from .failures import classify_failure
from .flows import ConnectFailed, HttpFlow, Method, SleepAction, SparqlRequestFlows

logger = logging.getLogger("triplewire.clients")

_MAX_RETRY_DELAY_S = 2.0


class RetriedUpdateFlows:
    """A factory of flows that send an update until it is applied, for up to `timeout_s`. Threads can share it."""

    def __init__(self, flows: SparqlRequestFlows, settings: ClientSettings) -> None:
        self._flows = flows
        self._settings = settings
        # The broker refuses a number that is lower than an applied one, so concurrent updates need separate sequences.
        # They are kept by process ID, because a forked child must not repeat the keys of its parent.
        self._idle_key_sequences: dict[int, list[Iterator[str]]] = {}
        self._url_with_counts: str | None = None  # of the last update, if the server has counted its quads

    def update(self, url: str, update: Update, method: Method) -> HttpFlow[QuadCounts | None]:
        """Apply an update once, and return its counts if they are known. Raise the last error if that is impossible."""
        idle_sequences = self._idle_key_sequences.setdefault(os.getpid(), [])
        try:
            keys = idle_sequences.pop()
        except IndexError:
            keys = _generate_keys()
        try:
            update = replace(update, idempotency_key=update.idempotency_key or next(keys))
            counts = yield from self._send_until_applied(url, update, method)
        finally:
            idle_sequences.append(keys)
        self._url_with_counts = None if counts is None else url
        return counts

    def _send_until_applied(self, url: str, update: Update, method: Method) -> HttpFlow[QuadCounts | None]:
        deadline = time.monotonic() + self._settings.timeout_s
        backoff = create_reconnect_backoff(self._settings)
        doubtful_error: ClientError | None = None  # of an attempt that the server may have applied
        log_level = logging.WARNING
        short_timeout_s = 2 * self._settings.check_after_s
        detects_silence = url == self._url_with_counts and 2 * short_timeout_s <= self._settings.timeout_s
        while True:
            try:
                if doubtful_error is not None and not (yield from self._recognizes_keys(url, method)):
                    break
                timeout_s = short_timeout_s if detects_silence and doubtful_error is None else None
                return (yield from self._flows.update(url, update, method, timeout_s))
            except ClientError as error:
                if not classify_failure(error).is_outage:
                    raise
                if not isinstance(error, ConnectFailed):
                    doubtful_error = error
                delay_s = min(backoff.next_delay_s(), _MAX_RETRY_DELAY_S)
                if time.monotonic() + delay_s >= deadline:
                    if doubtful_error is None:
                        raise
                    break
                logger.log(log_level, "an update waits until the server is available: %.300s", error)
                log_level = logging.DEBUG
            yield SleepAction(delay_s)
        raise doubtful_error

    def _recognizes_keys(self, url: str, method: Method) -> HttpFlow[bool]:
        try:
            return (yield from self._flows.probe_keys(url, method))
        except BrokerRefused as error:
            if classify_failure(error).is_outage:
                raise
            return False


def _generate_keys() -> Iterator[str]:
    name = uuid.uuid4().hex
    return (f"{name}:{number}" for number in count(1))
