"""Applies an input's set-aside messages again, each exactly once.

A message gets an idempotency key of the form `name:number`, which is persisted before its update is submitted. After
the update, the message is deleted. If the broker is killed in between, the next attempt uses the same key, and the
store recognizes it.

The store takes a key as proof that all lower numbers with the same name were applied. So the retrier reuses a name only
after the previous message with that name was deleted, or was refused and had its key cleared.

If only some elements can be applied, the others first move to a message with a new number (`application.py`). A retry
never deletes an element that it has not applied, even if the input `filters`.
"""

from __future__ import annotations

import asyncio
import itertools
import time
import uuid
from dataclasses import dataclass, field
from functools import partial

from triplewire.broker.errors import MalformedRequest, Overloaded, ShuttingDown
from triplewire.broker.model import ElementOutcome
from triplewire.gates.connectors.conversion.elements import ConvertedMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import ALL_NUMBERS, SetAsideMessage

from .application import apply_elements
from .keyed_writes import KeyedWrites
from .ledger import InputLedger, describe_dropped
from .refusals import describe_refusal, is_broker_trouble
from .settings import InputSettings, SettingsSwitch

_MAX_READY_WAIT_S = 10.0
_MAX_PAGE_S = 10.0  # a whole page of updates that time out would outlast the request


@dataclass(slots=True)
class RetryReport:
    """The outcome for one page of messages.

    `unchanged` counts those of the `applied` ones that changed nothing, and `refused` those that stay set aside in
    whole or in part. `elements` counts the outcomes of their elements.
    """

    applied: int = 0
    unchanged: int = 0
    refused: int = 0
    last_refusal: str = ""
    elements: dict[str, int] = field(default_factory=lambda: dict.fromkeys(ElementOutcome, 0))
    last_number: int = 0  # 0 if there was no message


def _get_delivery_key(stored: SetAsideMessage) -> str:
    return stored.delivery_key or f"message {stored.number}"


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
        writes: KeyedWrites,
        is_ready: asyncio.Event | None = None,
    ) -> None:
        self._state_file = state_file
        self._messages = state_file.set_aside
        self._settings = settings
        self._ledger = ledger
        self._writes = writes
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
        """Delete the messages with these numbers, and return their count. Discarding all also dismisses a loss."""
        async with self._lock:
            self._check_is_open()
            if numbers == ALL_NUMBERS:
                await self._state_file.call(self._state_file.losses.dismiss)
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

    def _convert(self, stored: SetAsideMessage, settings: InputSettings) -> ConvertedMessage:
        if settings.config.before:
            raise MalformedRequest(
                "a feed with `before` applies only its current document, since a stored one could bring back what has "
                "left the feed; discard this one"
            )
        converted = settings.converter.convert(self._ledger.reveal_secrets(stored.message), stored.element_names)
        if not converted.elements or len(converted.elements) < len(stored.element_names or ()):
            raise MalformedRequest("the setting `each` or `values` no longer selects the message's elements")
        converted.filters = False
        converted.mark_set_aside(self._messages.find_elements(_get_delivery_key(stored)))
        converted.raise_if_refused()
        return converted

    async def _retry_message(self, stored: SetAsideMessage, settings: InputSettings, report: RetryReport) -> None:
        try:
            converted = await self._state_file.call(self._convert, stored, settings)
        except Exception as error:  # noqa: BLE001 - one bad message must not affect the others
            report.elements[ElementOutcome.REFUSED] += len(stored.element_names or ()) or 1
            await self._keep(stored, describe_refusal(error), report)
            return
        if stored.retry_key:
            await self._apply(stored, converted, stored.retry_key, report)
        else:
            key_name = self._reusable_key_name or uuid.uuid4().hex
            self._reusable_key_name = ""  # an exception leaves the message with its key
            key = f"{key_name}:{next(self._key_numbers)}"
            await self._state_file.call(self._messages.record_retry, stored.number, key)
            await self._apply(stored, converted, key, report)
            self._reusable_key_name = key_name
        for outcome in ElementOutcome:
            report.elements[outcome] += converted.count(outcome)

    async def _apply(self, stored: SetAsideMessage, converted: ConvertedMessage, key: str, report: RetryReport) -> None:
        try:
            is_new = not (converted.unstored and await self._writes.was_applied(stored.retry_key))
            submit = partial(self._writes.submit, key)
            is_new = is_new and await apply_elements([converted], submit, partial(self._move_elements, stored))
        except Exception as error:
            if is_broker_trouble(error):
                raise
            converted.refuse_rest(describe_refusal(error))
            await self._keep(stored, describe_refusal(error), report)
            return
        if is_new and converted.is_all_unstored:
            await self._keep(stored, describe_dropped(stored.message, converted.elements).reason, report)
            return
        await self._delete(range(stored.number, stored.number + 1))
        if is_new and (dropped := converted.dropped):
            self._report_refusal(stored, describe_dropped(stored.message, dropped).reason, report)
        else:
            report.applied += 1
            report.unchanged += converted.count(ElementOutcome.UNCHANGED) == len(converted.elements)

    async def _move_elements(self, stored: SetAsideMessage, converted: ConvertedMessage) -> None:
        if not converted.is_all_unstored:
            await self._ledger.set_aside_parts(converted, _get_delivery_key(stored), is_moved=True)
            await self._state_file.wait_until_shared()

    async def _keep(self, stored: SetAsideMessage, reason: str, report: RetryReport) -> None:
        reason = self._ledger.hide_in_text(reason)
        await self._state_file.call(self._messages.record_failure, stored.number, reason, stored.retry_key)
        self._report_refusal(stored, reason, report)

    def _report_refusal(self, stored: SetAsideMessage, reason: str, report: RetryReport) -> None:
        report.refused += 1
        report.last_refusal = f"{stored.message.topic:.200}: {self._ledger.hide_in_text(reason)}"

    async def _delete(self, numbers: range) -> int:
        count = await self._state_file.call(self._messages.remove, numbers)
        if (count or numbers == ALL_NUMBERS) and not self._messages.summary.message_count:
            self._ledger.forget_outcomes()
        return count
