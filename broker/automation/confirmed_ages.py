"""The values of `max_age` that the operator has confirmed for retention policies and histories.

A shorter age deletes data, so a reload needs `--yes`. The ages are persisted so that a restart cannot bypass that.
The same entries hold the names of the summaries, whose graphs the broker may drop, and the units of each history.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from pathlib import Path
from typing import Any, Protocol

from triplewire.broker.errors import BrokerError
from triplewire.broker.model.shared_state import SharedState
from triplewire.broker.runtime.files import set_aside, write_atomically

log = logging.getLogger("triplewire.broker.settings")

AGES_FILE_NAME = "ages.json"
_NAMESPACE = "ages"
_OTHER_KEYS = "*"  # only in a file that has replaced a damaged one, whose keys are unknown


class ConfirmedAges(Protocol):
    """For each key, such as `history.rooms`, a list of JSON values that describe confirmed deletions."""

    def get(self, key: str) -> list[Any] | None:
        """Return a key's list, or None if nothing is known, as after an upgrade. A damaged entry confirms nothing."""

    async def save(self, entries: dict[str, list[Any]]) -> list[str]:
        """Replace some entries. Return a warning if that fails."""


class AgesInFile:
    """The `ConfirmedAges` in a file. If `directory` is "", the broker persists no data, so nothing is saved."""

    def __init__(self, directory: str) -> None:
        self._path = Path(directory, AGES_FILE_NAME) if directory else None

    def get(self, key: str) -> list[Any] | None:
        """Implement `ConfirmedAges`."""
        entries = self._read()
        return entries.get(key, entries.get(_OTHER_KEYS))

    async def save(self, entries: dict[str, list[Any]]) -> list[str]:
        """Implement `ConfirmedAges`."""
        stored = self._read()
        if self._path is not None and stored | entries != stored:
            try:
                await asyncio.to_thread(_write_ages, self._path, stored | entries)
            except OSError as error:
                return [f"cannot write {self._path}, so a start may ask for a confirmation again: {error.strerror}"]
        return []

    def _read(self) -> dict[str, list[Any]]:
        try:
            return {} if self._path is None else decode_ages(self._path.read_bytes())
        except FileNotFoundError:
            return {}
        except (OSError, ValueError) as error:
            log.warning("ignoring %s: %s", self._path, error)
            return {_OTHER_KEYS: []}


class AgesInKafka:
    """The `ConfirmedAges` of all brokers on Kafka. Create it once the replica is loaded. Only the writer may save."""

    def __init__(self, state: SharedState) -> None:
        self._state = state
        self._texts: dict[str, str | None] = {}
        state.watch(_NAMESPACE, self._texts.update)

    def get(self, key: str) -> list[Any] | None:
        """Implement `ConfirmedAges`."""
        if (text := self._texts.get(key)) is None:
            return None
        with contextlib.suppress(ValueError):
            if isinstance(ages := json.loads(text), list):
                return ages
        log.warning("ignoring the damaged ages of %s in Kafka", key)
        return []

    async def save(self, entries: dict[str, list[Any]]) -> list[str]:
        """Implement `ConfirmedAges`."""
        if changes := {key: json.dumps(value) for key, value in entries.items() if value != self.get(key)}:
            try:
                session = self._state.open_session(_NAMESPACE)
                session.put(changes)
                await session.flush()
            except BrokerError as error:
                return [f"cannot share the maximum ages, so the next writer may ask for a confirmation: {error}"]
        return []


def _write_ages(path: Path, entries: dict[str, list[Any]]) -> None:
    try:
        with contextlib.suppress(OSError):
            decode_ages(path.read_bytes())
    except ValueError:
        set_aside(path)  # The file is damaged or the user's.
    write_atomically(path, json.dumps(entries).encode())


def decode_ages(data: bytes) -> dict[str, list[Any]]:
    """Parse the file. Raise `ValueError` if it is damaged."""
    entries = json.loads(data)
    if not isinstance(entries, dict) or not all(isinstance(value, list) for value in entries.values()):
        raise ValueError("expected an object of lists")
    return entries
