"""An input: each message of a topic becomes an update, one after the other, and is acknowledged when that is made.

An update that the broker has no time for, or can't write, is made again until it is.  One that is wrong never will be: it is
counted, the log says why, and the next message comes.
"""

from __future__ import annotations

import asyncio
import json
import logging
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Protocol

from triplewire.broker.errors import (
    BrokerError,
    ConfigError,
    MalformedRequest,
    ProfileError,
    RequestError,
    StoreError,
)
from triplewire.clients.protocol.backoff import Backoff
from triplewire.clients.settings import ClientSettings
from triplewire.jsap.forced_bindings import near
from triplewire.jsap.profile import Profile

if TYPE_CHECKING:
    from collections.abc import Sequence
    from datetime import datetime

    from triplewire.broker.config.connectors import InputConfig
    from triplewire.broker.model import Update
    from triplewire.gates.sparql.update import Writes

    from .state import TakenMessages


_SPECIAL = ("$body", "$key", "$time", "$topic")
log = logging.getLogger("triplewire.gates.connectors")


@dataclass(frozen=True, slots=True)
class Message:
    """One message; `mark` tells it from all others, where it may come again after a restart, else it is empty.

    `is_new`: it can't have come to an earlier run.  `origin` is its source's own.
    """

    topic: str
    body: bytes
    time: datetime
    key: str | None = None
    mark: str = ""
    is_new: bool = False
    origin: Any = None


class Away(Exception):
    """Where messages come from can't be reached, or gives none."""


class Source(Protocol):
    """Where an input's messages come from; connects when it is asked for some, and again after each failure."""

    async def take(self) -> list[Message]:
        """Wait for messages, and return those that are there, in their order; none now and then.

        Raises:
            Away: none can come.
        """

    async def done(self, messages: Sequence[Message]) -> None:
        """All of them have been dealt with: they need not come again.

        Raises:
            Away: they may.
        """

    @property
    def trouble(self) -> str:
        """Why none come now; empty where they do."""

    async def close(self) -> None:
        """Let go of the connection."""


class Template:
    """Makes of a message the update that `config` names: its values become the update's forced bindings.

    Each variable has a place in the message: a member of the JSON object that the message is, `device.name` being one in
    another, or one of these, which need no JSON: `$body`, `$key`, `$time`, `$topic` and `$topic.2`, its second level.  Where
    the settings say nothing, it is the member with the variable's name.
    """

    def __init__(self, path: str, config: InputConfig) -> None:
        """`path` is that of the settings.

        Raises:
            ConfigError: there is no such update, or a binding is for none of its variables or from no place.
        """
        try:
            self._profile = Profile.load(config.jsap)
        except ProfileError as error:
            raise ConfigError(f"{path}.jsap = {config.jsap!r}: {error}") from error
        updates = self._profile.updates
        if config.id not in updates:
            raise ConfigError(
                f"{path}.id: there is no {config.id!r} among the updates{near(config.id, updates)}"
            )
        variables = updates[config.id].forced_bindings
        for name, place in config.bindings.items():
            if name not in variables:
                raise ConfigError(
                    f"{path}.bindings: {config.id} has no forced binding {name!r}{near(name, variables)}"
                )
            if place.startswith("$") and place not in _SPECIAL and not _level(place):
                raise ConfigError(
                    f"{path}.bindings.{name} = {place!r}: there are {', '.join(_SPECIAL)} and $topic.1"
                )
        self._id = config.id
        self._places = {name: config.bindings.get(name, name) for name in variables}
        self._reads_json = any(not place.startswith("$") for place in self._places.values())

    def update(self, message: Message) -> Update:
        """The update that a message means.

        Raises:
            MalformedRequest: a value is missing, or none for its variable.
        """
        document, wrong = _object(message.body) if self._reads_json else ({}, "")
        try:
            values = {name: _value(place, document, message) for name, place in self._places.items()}
            return self._profile.update(self._id, values)
        except (ProfileError, UnicodeDecodeError) as error:
            raise MalformedRequest(f"{error}{wrong}") from error


def _level(place: str) -> int:
    """The level of the topic that a place means, from 1 on; 0 where it means none."""
    number = place.removeprefix("$topic.")
    return int(number) if place != number and number.isdecimal() and len(number) < 4 else 0


def _object(body: bytes) -> tuple[dict[str, Any], str]:
    """The members of a JSON object; without one, what is to be said where a value is missed."""
    try:
        found = json.loads(body, parse_float=Decimal)
    except (ValueError, RecursionError) as error:
        return {}, f" (the message is not JSON: {error})"
    return (found, "") if isinstance(found, dict) else ({}, " (the message is JSON, but not an object)")


def _value(place: str, document: dict[str, Any], message: Message) -> object:
    """None where there is none: then the variable's default holds."""
    if place == "$body":
        return message.body.decode()
    if place == "$key":
        return message.key
    if place == "$time":
        return message.time
    if place == "$topic":
        return message.topic
    if level := _level(place):
        levels = message.topic.split("/")
        return levels[level - 1] if level <= len(levels) else None
    found: Any = document
    for name in place.split("."):
        found = found.get(name) if isinstance(found, dict) else None
    return found


class Input:
    """Makes updates by `template` of what `source` gives, and has `writes` carry them out."""

    def __init__(
        self, name: str, source: Source, taken: TakenMessages, template: Template, writes: Writes
    ) -> None:
        self.name = f"the input {name}"
        self.taken = 0  # messages
        self.refused = 0
        self._refusal = ""  # the last
        self._trouble = ""
        self._source = source
        self._known = taken
        self._template = template
        self._writes = writes
        self._backoff = Backoff(ClientSettings())
        self._thread = ThreadPoolExecutor(1, f"input {name}")

    def health(self) -> dict[str, Any]:
        """What happens, and what is wrong."""
        trouble = self._trouble or self._source.trouble
        return {
            "taken": self.taken,
            "refused": self.refused,
            "last_refusal": self._refusal,
            "trouble": trouble,
        }

    async def run(self) -> None:
        """Until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            try:
                messages = await self._source.take()
                if messages:
                    keys = await loop.run_in_executor(self._thread, self._known.keys, messages)
                    for message, key in zip(messages, keys, strict=True):
                        await self._carry_out(message, key)
                    await self._source.done(messages)
            except (Away, StoreError) as error:
                await self._fails(error)
            else:
                self._trouble = ""
                self._backoff.reset()

    async def close(self) -> None:
        """Let go of the source and of the file."""
        await self._source.close()
        await asyncio.get_running_loop().run_in_executor(self._thread, self._known.close)
        self._thread.shutdown(wait=False)

    async def _carry_out(self, message: Message, key: str) -> None:
        while True:
            try:
                await self._writes.submit(replace(self._template.update(message), key=key))
            except RequestError as error:
                self._refuse(message, error)
            except BrokerError as error:
                await self._fails(error)
                continue
            self.taken += 1
            return

    def _refuse(self, message: Message, error: RequestError) -> None:
        self.refused += 1
        refusal = f"{message.topic}: {error.description:.300}"
        if refusal != self._refusal:  # a device says the same wrong thing again and again
            log.warning("! %s: no update is made of %.100r of %s", self.name, message.body, refusal)
        self._refusal = refusal

    async def _fails(self, error: Exception) -> None:
        """Wait before it is tried again."""
        if str(error) != self._trouble:
            log.warning("! %s: %.300s", self.name, error)
        self._trouble = str(error)
        await asyncio.sleep(self._backoff.next_s())
