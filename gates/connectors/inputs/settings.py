"""The settings of a running input, which a reload replaces between two of the input's updates.

A reload can change an input together with the histories, shapes and triggers that its updates are meant for. An update
from the old settings must therefore not reach the core after the commit, nor one from the new settings before it.

So each update is submitted within `SettingsSwitch.hold`, and a reload commits within `SettingsSwitch.paused`. The two
exclude each other, like the readers and the writer of a lock. An update that was built ahead of its `hold` is valid
only if the settings are still the same object. Nothing holds the settings while it waits to try again, so a failing
input cannot block its own correction.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ShuttingDown

if TYPE_CHECKING:
    from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter


@dataclass(frozen=True, slots=True, eq=False)
class InputSettings:
    """One version of an input's section, and the converter that was built from it."""

    config: InputConfig
    converter: MessageToUpdateConverter


class InputClosed(ShuttingDown):
    """The input has stopped, and has done nothing with the message."""


class SettingsSwitch:
    """The holder of an input's `current` settings."""

    def __init__(self, settings: InputSettings) -> None:
        self.current = settings
        self._listeners: list[Callable[[InputSettings], None]] = []
        self._holder_count = 0
        self._is_closed = False
        self._is_released = asyncio.Event()
        self._is_resumed = asyncio.Event()
        self._is_resumed.set()
        self._is_replaced = asyncio.Event()

    async def wait_until_resumed(self) -> InputSettings:
        """Return the settings, after the end of any pause. Raise `InputClosed` if the input has stopped."""
        while not self._is_resumed.is_set():
            await self._is_resumed.wait()
        if self._is_closed:
            raise InputClosed("the input is stopping")
        return self.current

    def hold(self) -> contextlib.AbstractAsyncContextManager[InputSettings, None]:
        """Return a context with the result of `wait_until_resumed`, which stays in force until the block ends."""
        return self  # an asynchronous generator would be registered with the event loop for each message

    async def __aenter__(self) -> InputSettings:
        settings = await self.wait_until_resumed()
        self._holder_count += 1
        return settings

    async def __aexit__(self, *_: object) -> None:
        self._holder_count -= 1
        self._is_released.set()

    async def sleep(self, delay_s: float) -> None:
        """Wait for `delay_s`, or until the settings are replaced."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(delay_s):
                await self._is_replaced.wait()

    def add_listener(self, listener: Callable[[InputSettings], None]) -> None:
        """Have `replace` call a function with the new settings."""
        self._listeners.append(listener)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Let no `hold` begin during the block. `wait_until_released` waits for those that have begun."""
        self._is_resumed.clear()
        try:
            yield
        finally:
            self._is_resumed.set()

    async def wait_until_released(self) -> None:
        """Wait until nothing holds the settings."""
        while self._holder_count:
            self._is_released.clear()
            await self._is_released.wait()

    def replace(self, settings: InputSettings) -> None:
        """Put new settings in force, during a pause. They must have the same connection and state file."""
        self.current = settings
        self._is_replaced.set()  # wakes those that sleep now, and no later ones
        self._is_replaced.clear()
        for listener in self._listeners:
            listener(settings)

    async def close(self) -> None:
        """Refuse each further `hold`, even one that is waiting, and wait for those that have begun."""
        self._is_closed = True
        self._is_resumed.set()
        await self.wait_until_released()
