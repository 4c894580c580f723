"""The submission of an input's updates, and the decision when to give one up.

the update fails because                   attempts
the broker is overloaded or cannot write   any number
of its message                             one
of an internal error                       three
its own work exceeds `limits.update_s`     three; but one for a batch, or if the previous update was given up

An update that times out has held up all other clients. So the input then waits for as long as the attempt has taken.
"""

from __future__ import annotations

import asyncio
import time
import uuid
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from triplewire.broker.errors import BrokerError, UpdateTimedOut
from triplewire.broker.model import Update, UpdateResult
from triplewire.gates.connectors.conversion.snapshot import prepend_update
from triplewire.broker.update.combined import combine_updates
from triplewire.gates.sparql.update import WriteExecutor

from .attempts import Attempts
from .delivery import Delivery
from .refusals import is_broker_trouble, is_message_fault
from .settings import InputSettings, SettingsSwitch

_MAX_ATTEMPTS = 3


class SettingsReplaced(Exception):
    """An update is not submitted, because a reload has replaced the settings that it was built from."""


class UpdateSubmitter:
    """The sender of one input's updates, which retries them as the table above says.

    `recognizes_keys` says whether the store deduplicates updates by idempotency key. A remote store does not.
    """

    def __init__(
        self, update_executor: WriteExecutor, settings: SettingsSwitch, attempts: Attempts, *, recognizes_keys: bool
    ) -> None:
        self._update_executor = update_executor
        self._settings = settings
        self._attempts = attempts
        self._recognizes_keys = recognizes_keys
        self._timeout_count = 0  # of single messages, since the last success
        self._cooldown_ends_at = 0.0
        settings.add_listener(self._forget_timeouts)

    async def submit(self, batch: Sequence[Delivery]) -> UpdateResult | None:
        """Apply the updates of some messages as one, under the last of their keys.

        Raises:
            SettingsReplaced: The messages must be converted again.
            Exception: The error of the last attempt, if the update is given up.
        """
        key = next((delivery.idempotency_key for delivery in reversed(batch) if delivery.idempotency_key), "")
        updates = [update for delivery in batch for update in delivery.updates]
        if (before := batch[0].before) is None:
            update = combine_updates(updates)
        else:
            update = prepend_update(before, combine_updates(updates) if updates else None)
        attempt = partial(self._submit_once, batch, replace(update, idempotency_key=key))
        internal_error_count = 0
        while True:
            try:
                result = await self._attempts.repeat(attempt)
            except SettingsReplaced:
                raise
            except UpdateTimedOut as error:
                if len(batch) > 1:
                    raise
                self._timeout_count += 1
                if self._timeout_count >= _MAX_ATTEMPTS:
                    raise
                await self._attempts.back_off(error)
            except Exception as error:
                internal_error_count += 1
                if is_message_fault(error) or internal_error_count == _MAX_ATTEMPTS:
                    raise
                await self._attempts.back_off(error)
            else:
                self._timeout_count = 0
                return result

    async def was_applied(self, delivery: Delivery) -> bool:
        """Return whether an update with the key of a delivery was applied.

        The store looks a key up before it runs an update, and does not remember the key of an update that fails. So an
        update that is certain to fail, such as dropping a nonexistent graph, tests the key without consuming it.
        """
        if not (delivery.may_be_applied and delivery.idempotency_key and self._recognizes_keys):
            return False
        probe = Update(f"DROP GRAPH <{uuid.uuid4().urn}>", idempotency_key=delivery.idempotency_key)
        try:
            result = await self._attempts.repeat(partial(self._update_executor.submit, probe))
        except BrokerError:
            return False
        return result is not None and result.was_already_applied

    async def _submit_once(self, batch: Sequence[Delivery], update: Update) -> UpdateResult | None:
        await asyncio.sleep(0)  # an update in memory completes without yielding to other clients
        if (cooldown_s := self._cooldown_ends_at - time.monotonic()) > 0:
            await self._settings.sleep(cooldown_s)
        async with self._settings.hold() as settings:
            if settings is not batch[0].converted_with:
                raise SettingsReplaced
            started_at = time.monotonic()
            try:
                return await self._update_executor.submit(update)
            except UpdateTimedOut:
                now = time.monotonic()
                self._cooldown_ends_at = now + (now - started_at)
                raise
            except Exception as error:
                for delivery in batch:
                    delivery.may_be_applied |= is_broker_trouble(error)  # the response may have been lost
                raise

    def _forget_timeouts(self, _: InputSettings) -> None:
        self._timeout_count = 0
        self._cooldown_ends_at = 0.0
