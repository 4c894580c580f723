"""Lookup of the highest applied number in a sequence of idempotency keys of the form `NAME:NUMBER`."""

from __future__ import annotations

from functools import partial

from triplewire.broker.errors import BrokerError, Forbidden, IdempotencyKeyReused
from triplewire.broker.model import UpdateResult

from .attempts import Attempts
from .keyed_writes import KeyedWrites


class AppliedKeys:
    """The `KeyLookup` of one input. Its coroutines wait for as long as the broker cannot apply updates."""

    def __init__(self, writes: KeyedWrites, attempts: Attempts) -> None:
        self._writes = writes
        self._attempts = attempts
        self._journaled_numbers: dict[str, str] = {}
        self._has_journal = False

    def record_result(self, key: str, result: UpdateResult | None) -> None:
        """Note whether the update with this key has a record in this broker's journal."""
        if result is None:
            return
        has_record = result.journal_sequence_number is not None
        self._has_journal |= has_record
        # A late reading gets a record for the histories, but its result has no number.
        if has_record or (self._has_journal and result.delta is not None and result.delta.displaced):
            name, _, number = key.rpartition(":")
            self._journaled_numbers[name] = number

    def take_journaled_number(self, name: str) -> int | None:
        """Return the last number that was journaled under `name` since the previous call, or None."""
        number = self._journaled_numbers.pop(name, None)
        return None if number is None else int(number)

    async def is_applied(self, name: str, number: int) -> bool:
        """Return whether an update with this number or a higher one was applied."""
        return await self._attempts.repeat(partial(self._ask_store, f"{name}:{number}"))

    async def find_highest_number(self, name: str, applied_number: int) -> int:
        """Return the highest number that was applied, given a number for which `is_applied` is true."""
        step = 1
        while await self.is_applied(name, applied_number + step):
            applied_number += step
            step *= 2
        while step > 1:
            step //= 2
            if await self.is_applied(name, applied_number + step):
                applied_number += step
        return applied_number

    async def _ask_store(self, key: str) -> bool:
        try:
            return await self._writes.was_applied(key)
        except BrokerError as error:
            # The leader forbids the probe if a follower may write only some graphs.
            if error.code not in {Forbidden.code, IdempotencyKeyReused.code}:
                raise
            return error.code == IdempotencyKeyReused.code
