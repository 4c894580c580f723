"""Retries with back-off for an input's failed operations."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import TypeVar

from triplewire.broker.runtime.backoff import Backoff

from .refusals import is_broker_trouble
from .settings import SettingsSwitch

log = logging.getLogger("triplewire.gates.connectors")

_T = TypeVar("_T")


class Attempts:
    """The back-off of an input's loop, and the `last_error` that has caused it."""

    def __init__(self, input_name: str, settings: SettingsSwitch) -> None:
        self.last_error = ""
        self._input_name = input_name
        self._settings = settings
        self._backoff = Backoff()

    async def repeat(self, attempt: Callable[[], Awaitable[_T]]) -> _T:
        """Repeat an attempt for as long as it fails for a reason that has nothing to do with the messages."""
        while True:
            try:
                result = await attempt()
            except Exception as error:
                if not is_broker_trouble(error):
                    raise
                await self.back_off(error)
            else:
                self.last_error = ""
                return result

    async def back_off(self, error: Exception) -> None:
        """Report a failure, and wait before the next attempt. New settings end the wait."""
        if str(error) != self.last_error:
            log.warning("the input %s: %.300s", self._input_name, error)
        self.last_error = str(error)
        await self._settings.sleep(self._backoff.next_delay_s())

    def reset(self) -> None:
        """Forget the last error, and start again with the shortest delay."""
        self.last_error = ""
        self._backoff.reset()
