"""An input that polls a URL. Each document that differs from the previous one is a message.

A document's delivery ID has the digests of its body and of the settings that convert it. If the last document that
was not set aside has the same digests, the input treats the new one as a redelivery. It then has the same idempotency
key, so the store decides whether it was applied, also after a crash or a takeover. Consequently:

- A document that returns after another one is applied again, but not if the other one is still set aside.
- After a correction of the update, the current document is applied again. Another URL or interval has no such effect.
- A document that is set aside is tried again after each start and reload, and replaces its stored copy. The
  operator's retry waits for that, so that the two do not both apply it.

Requests are conditional only after a document has been processed, and the first after a start or a reload never is.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.runtime.backoff import Backoff
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.fingerprints import identify_feed
from triplewire.gates.connectors.message import Backlog, InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import Refusal
from triplewire.gates.connectors.transports.feed_client import FeedClient, FeedDocument, PollFailed

from .input import InputConnector
from .journaled_keys import JournaledKeyExecutor
from .secret_mask import SecretMask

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


class FeedInput(InputConnector):
    """An input that applies each version of a feed's document once, and keeps the feed's secrets out of its records."""

    _message_source: FeedSource

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._update_executor = JournaledKeyExecutor(self._update_executor)
        self._mask = SecretMask(self._message_source.client.secrets)
        self.retrier.restore_body = self._mask.reveal
        self.retrier.is_ready = self._message_source.is_settled
        self._refusals.reports_last_refusal = True
        self._next_converter = self._message_converter
        self._applied_delivery_id = ""  # avoids repeating an update, which a remote store would apply again

    def reconfigure(self, config: InputConfig, message_converter: MessageToUpdateConverter) -> None:
        """Use new settings, and fetch the document again. A document that is in progress keeps its converter."""
        super().reconfigure(config, self._message_converter)
        self._next_converter = self.retrier.converter = message_converter
        self._message_source.restart(config.every_s)

    async def _process_messages(self, messages: Sequence[InputMessage]) -> None:
        (message,) = messages
        self._message_converter = self._next_converter
        digest = (await asyncio.to_thread(hashlib.sha256, message.body)).hexdigest()
        delivery_id = f"{identify_feed(self._config.url)} {digest}-{self._message_converter.digest}"
        if delivery_id == self._applied_delivery_id:
            self._unprocessed_messages.clear()
            self._refusals.record_outcome(is_refused=False)
            await self._message_source.acknowledge(messages)
        else:
            is_repeated = await self._use_state_file(self._state_file.repeat_last_delivery, delivery_id)
            self._applied_delivery_id = ""
            await super()._process_messages(
                [replace(message, delivery_id=delivery_id, is_first_delivery=not is_repeated)]
            )
            self._applied_delivery_id = "" if self._refused_indexes else delivery_id
        if self._state_file.set_aside.summary.message_count:
            await self._use_state_file(self._remove_stored_copies, message.body)

    def _remove_stored_copies(self, body: bytes) -> None:
        """Delete the set-aside copies of a document, except for the newest if the document has just been refused."""
        self._state_file.set_aside.remove_copies(self._mask.hide(body), keeps_newest=bool(self._refused_indexes))

    async def _set_aside(self, refusals_by_index: dict[int, Refusal]) -> None:
        for index, refusal in refusals_by_index.items():
            message = replace(refusal.message, body=await asyncio.to_thread(self._mask.hide, refusal.message.body))
            reason = self._mask.hide_in_reason(refusal.reason)
            await super()._set_aside({index: refusal._replace(message=message, reason=reason)})

    def _count_message_without_effect(self, message: InputMessage) -> None:
        super()._count_message_without_effect(replace(message, body=self._mask.hide(message.body[:10_000])))


INPUT_CLASS = FeedInput


def create_source(path: str, config: InputConfig, _state_file: InputConnectorStateFile) -> FeedSource:
    """Create the source of an input that polls a URL."""
    return FeedSource(path, FeedClient(path, config), config.every_s)
