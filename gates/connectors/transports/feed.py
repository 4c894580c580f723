"""The source that polls a URL. Each document that differs from the previous one is a message.

Requests are conditional only after a document has been processed, and the first after a start or a reload never is.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Sequence
from datetime import UTC, datetime

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.runtime.backoff import Backoff
from triplewire.gates.connectors.message import Backlog, InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .feed_client import FeedClient, FeedDocument, PollFailed

log = logging.getLogger("triplewire.gates.connectors")

_FIRST_RETRY_DELAY_S = 5.0
_MAX_RETRY_DELAY_S = 600.0
_MAX_RETRY_AFTER_S = 24 * 3600.0


class FeedSource:
    """A `MessageSource` that fetches a document every `every_s`, and delivers it if it has changed.

    `is_settled` is clear from a start or a `restart` until the poll that follows has been processed.
    """

    acknowledges_without_round_trip = False
    dropped_message_count = 0
    backlog = Backlog()

    def __init__(self, path: str, client: FeedClient, every_s: float) -> None:
        self._path = path
        self.client = client
        self.last_error = ""
        self.has_caught_up = False  # whether a document has been processed
        self._every_s = every_s
        self._processed_document: FeedDocument | None = None
        self._next_poll_at = 0.0
        self._retry_after_ends_at = 0.0
        self.is_settled = asyncio.Event()
        self._restart_requested = asyncio.Event()
        self._restart_requested.set()
        self._backoff = Backoff(_FIRST_RETRY_DELAY_S, _MAX_RETRY_DELAY_S)

    def restart(self, every_s: float) -> None:
        """Use a new interval, poll as soon as the server allows it, and deliver even an unchanged document."""
        self._every_s = every_s
        self._restart_requested.set()
        if not self._is_suspended:
            self.is_settled.clear()

    async def receive(self) -> list[InputMessage]:
        """Wait for the next poll, and return its document if that is new. A failure goes to `last_error`."""
        await self._wait_for_next_poll()
        previous = self._processed_document
        self._next_poll_at = time.monotonic() + self._every_s
        try:
            document = await self.client.fetch(None if previous is None else previous.precondition)
        except PollFailed as error:
            self._record_failure(error)
            return []
        self.last_error = ""
        self._backoff.reset()
        if document is None:
            return []
        if previous is not None and previous.body == document.body:
            self._processed_document = document
            return []
        return [InputMessage(self.client.host, document.body, datetime.now(UTC), ack_handle=document)]

    async def acknowledge(self, messages: Sequence[InputMessage]) -> None:
        """Remember the processed document, so that it is not delivered again."""
        for message in messages:
            self._processed_document = message.ack_handle
            self.has_caught_up = True

    async def close(self) -> None:
        """Close the connection."""
        await self.client.close()

    @property
    def _is_suspended(self) -> bool:
        return time.monotonic() < self._retry_after_ends_at

    async def _wait_for_next_poll(self) -> None:
        if self._is_suspended or not self._restart_requested.is_set():
            self.is_settled.set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._next_poll_at - time.monotonic()):
                await self._restart_requested.wait()
        await asyncio.sleep(self._retry_after_ends_at - time.monotonic())
        if self._restart_requested.is_set():
            self._restart_requested.clear()
            self._processed_document = None

    def _record_failure(self, error: PollFailed) -> None:
        now = time.monotonic()
        self._next_poll_at = now + min(self._every_s, self._backoff.next_delay_s())
        self._retry_after_ends_at = now + min(error.retry_after_s, _MAX_RETRY_AFTER_S)
        reason = f"{error!s:.300}" + (", with Retry-After" if error.retry_after_s else "")
        if reason != self.last_error:
            log.warning("%s: %s", self._path, reason)
        self.last_error = reason


def create_source(path: str, config: InputConfig, _state_file: InputConnectorStateFile) -> FeedSource:
    """Create the source of an input that polls a URL."""
    return FeedSource(path, FeedClient(path, config), config.every_s)
