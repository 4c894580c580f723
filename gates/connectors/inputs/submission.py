"""The submission of an input's updates, and the decision when to give one up.

the update fails because                   attempts
the broker is overloaded or cannot write   any number
of its message                             one
of an internal error                       three
a remote store fails only this update      three
its own work exceeds `limits.update_s`     three; but one for a batch, or if the previous update was given up

An update that times out has held up all other clients. So the input then waits for as long as the attempt has taken.
"""

from __future__ import annotations

import asyncio
import time
import uuid
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, count

from triplewire.broker.engine.pipeline import MAX_PIPELINE_UPDATES, UpdatePipeline
from triplewire.broker.errors import BrokerError, UpdateTimedOut
from triplewire.broker.model import Elements, UpdateResult

from .applied_keys import AppliedKeys
from .attempts import Attempts
from .delivery import Delivery
from .keyed_writes import KeyedWrites
from .refusals import is_broker_trouble, is_message_fault
from .settings import InputSettings, SettingsSwitch

_MAX_ATTEMPTS = 3
_MIN_PIPELINE_LENGTH = 8


class SettingsReplaced(Exception):
    """An update is not submitted, because a reload has replaced the settings that it was built from."""


class UpdateSubmitter:
    """The sender of one input's updates, which retries them as the table above says."""

    def __init__(
        self, writes: KeyedWrites, settings: SettingsSwitch, attempts: Attempts, applied_keys: AppliedKeys | None = None
    ) -> None:
        self._writes = writes
        self._settings = settings
        self._attempts = attempts
        self._applied_keys = applied_keys or AppliedKeys(writes, attempts)
        self._timeout_count = 0  # of single messages, since the last success
        self._cooldown_ends_at = 0.0
        self._is_journaled = False  # whether the last update got a record, for which it had to wait
        self._pipeline_executor = writes.find_pipeline_executor()
        self._last_pipeline_length = 0
        self._temporary_keys = _generate_keys()
        settings.add_listener(self._forget_timeouts)

    @property
    def max_pipeline_length(self) -> int:
        """The number of updates that are worth building for the next pipeline. It is 0 while they must go alone."""
        if self._pipeline_executor is None or self._timeout_count:
            return 0
        return min(_MIN_PIPELINE_LENGTH + 2 * self._last_pipeline_length, MAX_PIPELINE_UPDATES)

    async def submit_pipeline(self, requests: Sequence[tuple[Sequence[Delivery], Elements]]) -> list[UpdateResult]:
        """Try once to apply each batch as an update of its own. Return the results of the first few, or of none.

        Raises:
            SettingsReplaced: The messages must be converted again.
        """
        assert self._pipeline_executor is not None
        batches = [batch for batch, _ in requests]
        # A message with QoS 0 has no key, but must not be applied twice if the whole pipeline is repeated.
        own_keys = [[each.idempotency_key or next(self._temporary_keys) for each in batch] for batch in batches]
        keys = [_find_key(batch) or own[-1] for batch, own in zip(batches, own_keys, strict=True)]
        pipeline = UpdatePipeline(
            [
                self._writes.build_update(key, _mark_repeat(*request))
                for request, key in zip(requests, keys, strict=True)
            ]
        )
        async with self._settings.hold() as settings:
            if settings is not batches[0][0].converted_with:
                raise SettingsReplaced
            try:
                await self._pipeline_executor.submit_pipeline(pipeline)
            except BrokerError:  # `submit` reports the cause if it lasts
                for delivery, key in zip(chain(*batches), chain(*own_keys), strict=True):
                    delivery.idempotency_key = key
                    delivery.may_be_applied = True
                self._temporary_keys = _generate_keys()  # so that no later key stands for one of these
                return []
        self._last_pipeline_length = len(pipeline.results)
        for key, result in zip(keys, pipeline.results, strict=False):
            self._applied_keys.record_result(key, result)
        if pipeline.results:
            self._attempts.reset()
        if pipeline.failure is not None:
            batches[len(pipeline.results)][0].needs_own_attempt = True
        if isinstance(pipeline.failure, UpdateTimedOut):
            self._timeout_count += 1
            self._cooldown_ends_at = time.monotonic() + pipeline.last_duration_s
        return pipeline.results

    async def submit(self, batch: Sequence[Delivery], elements: Elements) -> UpdateResult | None:
        """Apply elements of some messages as one update, under the last of their keys.

        Raises:
            SettingsReplaced: The messages must be converted again.
            Exception: The error of the last attempt, if the update is given up.
        """
        key = _find_key(batch)
        if not key and len(batch) == 1 and len(elements.times) > 1:  # a further attempt must not repeat any portion
            key = batch[0].idempotency_key = next(self._temporary_keys)
        attempt = partial(self._submit_once, batch, key, elements)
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
                self._attempts.reset()
                self._is_journaled = result is not None and result.journal_sequence_number is not None
                self._applied_keys.record_result(key, result)
                return result

    async def was_applied(self, delivery: Delivery) -> bool:
        """Return whether an update with the key of a delivery was applied."""
        if not delivery.may_be_applied:
            return False
        return await self._attempts.repeat(partial(self._writes.was_applied, delivery.idempotency_key))

    async def _submit_once(self, batch: Sequence[Delivery], key: str, elements: Elements) -> UpdateResult | None:
        if not self._is_journaled:  # an update in memory completes without yielding to other clients
            await asyncio.sleep(0)
        if (cooldown_s := self._cooldown_ends_at - time.monotonic()) > 0:
            await self._settings.sleep(cooldown_s)
        async with self._settings.hold() as settings:
            if settings is not batch[0].converted_with:
                raise SettingsReplaced
            started_at = time.monotonic()
            try:
                return await self._writes.submit(key, _mark_repeat(batch, elements))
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


def _mark_repeat(batch: Sequence[Delivery], elements: Elements) -> Elements:
    return elements._replace(may_be_applied=True) if batch[0].may_be_applied else elements


def _find_key(batch: Sequence[Delivery]) -> str:
    return next((delivery.idempotency_key for delivery in reversed(batch) if delivery.idempotency_key), "")


def _generate_keys() -> Iterator[str]:
    name = uuid.uuid4().hex
    return (f"{name}:{number}" for number in count(1))
