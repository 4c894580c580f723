"""Applies an input's set-aside messages again, each exactly once.

A message gets an idempotency key of the form `name:number`, which is persisted before its update is submitted. After
the update, the message is deleted. If the broker is killed in between, the next attempt uses the same key, and the
store recognizes it.

The store takes a key as proof that all lower numbers with the same name were applied. So the retrier reuses a name only
after the previous message with that name was deleted, or was refused and had its key cleared.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import time
import uuid
from dataclasses import dataclass, replace

from triplewire.broker.errors import MalformedRequest, Overloaded, ShuttingDown
from triplewire.broker.model import Update
from triplewire.broker.update.combined import combine_updates
from triplewire.gates.connectors.conversion.template import MessageConversionResult
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS, SetAsideMessage
from triplewire.gates.sparql.update import WriteExecutor

from .ledger import InputLedger, has_changed_nothing
from .refusals import describe_refusal, is_broker_trouble
from .settings import InputSettings, SettingsSwitch

_MAX_READY_WAIT_S = 10.0
_MAX_PAGE_S = 10.0  # a whole page of updates that time out would outlast the request


def encode_sender_key(sender: str, key: str, fingerprint: str) -> str:
    """Encode the idempotency key of a client's request as a text that can be stored with a set-aside message."""
    return json.dumps([sender, key, fingerprint])


def attach_stored_key(update: Update, stored_key: str) -> Update:
    """Return an update with an idempotency key, which is either the input's own or from `encode_sender_key`."""
    if not stored_key.startswith("["):
        return replace(update, idempotency_key=stored_key)
    sender, key, fingerprint = json.loads(stored_key)
    return replace(update, sender_client_id=sender, idempotency_key=key, request_digest=fingerprint)


@dataclass(slots=True)
class RetryReport:
    """The outcome for one page of messages. `unchanged` counts those of the `applied` ones that changed nothing."""

    applied: int = 0
    unchanged: int = 0
    refused: int = 0
    last_refusal: str = ""
    last_number: int = 0  # 0 if there was no message


class SetAsideRetrier:
    """The executor of the requests to list, apply and discard an input's set-aside messages, one at a time.

    An input that may apply a stored message by itself passes `is_ready`, and clears that event meanwhile.

    The methods raise `Overloaded` if the input stops, and `StoreError` if its file cannot be used.
    """

    def __init__(
        self,
        state_file: InputConnectorStateFile,
        settings: SettingsSwitch,
        ledger: InputLedger,
        update_executor: WriteExecutor,
        is_ready: asyncio.Event | None = None,
    ) -> None:
        self._state_file = state_file
        self._messages = state_file.set_aside
        self._settings = settings
        self._ledger = ledger
        self._update_executor = update_executor
        self._is_ready = is_ready
        self._lock = asyncio.Lock()
        self._is_closed = False
        self._reusable_key_name = ""
        self._key_numbers = itertools.count(1)

    @property
    def last_number(self) -> int:
        """The highest number that a message has had."""
        return self._messages.summary.last_number

    async def read_page(self, numbers: range) -> list[SetAsideMessage]:
        """Return the oldest of the messages with these numbers."""
        self._check_is_open()
        return await self._state_file.call(self._messages.read_page, numbers)

    async def retry_page(self, numbers: range) -> RetryReport:
        """Apply the oldest of the messages with these numbers, and keep those that are refused again.

        Raises:
            BrokerError: The broker cannot apply updates. The remaining messages stay set aside.
        """
        report = RetryReport()
        try:
            async with asyncio.timeout(_MAX_READY_WAIT_S):
                if self._is_ready is not None:
                    await self._is_ready.wait()
        except TimeoutError:
            raise Overloaded("the input is still fetching its current document; try again later") from None
        async with self._lock:
            deadline = time.monotonic() + _MAX_PAGE_S
            for stored in await self.read_page(numbers):
                self._check_is_open()
                async with self._settings.hold() as settings:
                    await self._retry_message(stored, settings, report)
                report.last_number = stored.number
                if time.monotonic() > deadline:
                    break
            await self._state_file.wait_until_shared()
        return report

    async def discard(self, numbers: range) -> int:
        """Delete the messages with these numbers, and return their count."""
        async with self._lock:
            self._check_is_open()
            count = await self._delete(numbers)
            await self._state_file.wait_until_shared()
        return count

    async def close(self) -> None:
        """Refuse further requests, and wait for the message that is being applied."""
        self._is_closed = True
        if self._is_ready is not None:
            self._is_ready.set()
        async with self._lock:
            pass

    def _check_is_open(self) -> None:
        if self._is_closed:
            raise ShuttingDown("the input is stopping; the remaining messages stay set aside")

    def _convert(self, message: InputMessage, settings: InputSettings) -> MessageConversionResult:
        if settings.config.before:
            raise MalformedRequest(
                "a feed with `before` applies only its current document, since a stored one could bring back what has "
                "left the feed; discard this one"
            )
        return settings.converter.convert(self._ledger.reveal_secrets(message))

    async def _retry_message(self, stored: SetAsideMessage, settings: InputSettings, report: RetryReport) -> None:
        try:
            conversion = await self._state_file.call(self._convert, stored.message, settings)
        except Exception as error:  # noqa: BLE001 - one bad message must not affect the others
            await self._keep(stored, error, report)
            return
        if not conversion.updates:
            await self._remove(stored, report, has_effect=False)
        elif stored.retry_key:
            await self._apply(stored, combine_updates(conversion.updates), stored.retry_key, report)
        else:
            key_name = self._reusable_key_name or uuid.uuid4().hex
            self._reusable_key_name = ""  # an exception leaves the message with its key
            key = f"{key_name}:{next(self._key_numbers)}"
            await self._state_file.call(self._messages.record_retry, stored.number, key)
            await self._apply(stored, combine_updates(conversion.updates), key, report)
            self._reusable_key_name = key_name

    async def _apply(self, stored: SetAsideMessage, update: Update, key: str, report: RetryReport) -> None:
        try:
            result = await self._update_executor.submit(attach_stored_key(update, key))
        except Exception as error:
            if is_broker_trouble(error):
                raise
            await self._keep(stored, error, report)
        else:
            await self._remove(stored, report, has_effect=not has_changed_nothing(result) or bool(stored.retry_key))

    async def _keep(self, stored: SetAsideMessage, error: Exception, report: RetryReport) -> None:
        reason = describe_refusal(error)
        await self._state_file.call(self._messages.record_failure, stored.number, reason, stored.retry_key)
        report.refused += 1
        report.last_refusal = f"{stored.message.topic:.200}: {reason}"

    async def _remove(self, stored: SetAsideMessage, report: RetryReport, *, has_effect: bool) -> None:
        await self._delete(range(stored.number, stored.number + 1))
        report.applied += 1
        report.unchanged += not has_effect

    async def _delete(self, numbers: range) -> int:
        count = await self._state_file.call(self._messages.remove, numbers)
        if (count or numbers == ALL_NUMBERS) and not self._messages.summary.message_count:
            self._ledger.forget_outcomes()
        return count
