"""Storage of the shared state (`broker/model/shared_state.py`) in the journal's topic.

Changes are lines of JSON, `[NAMESPACE, {KEY: VALUE}]`, which are cut into messages without regard to their ends. They
are committed in the same transactions as the records, so they have the same order, fencing and snapshots as the
dataset.
"""

from __future__ import annotations

import gzip
import json
import zlib
from collections.abc import Callable, Iterator, Mapping

from triplewire.broker.errors import JournalTopicDamaged
from triplewire.broker.model.shared_state import StateChanges

_MAX_LINE_CHARS = 256 * 1024  # one call of the JSON codec holds the GIL


def encode_state_changes(namespace: str, changes: StateChanges) -> Iterator[bytes]:
    """Encode the changes to one namespace as lines of JSON."""
    part: dict[str, str | None] = {}
    size = 0
    for count, (key, value) in enumerate(changes.items(), 1):
        part[key] = value
        size += len(key) + len(value or "")
        if size >= _MAX_LINE_CHARS or count == len(changes):
            yield json.dumps([namespace, part], separators=(",", ":")).encode() + b"\n"
            part = {}
            size = 0


class JournalState:
    """One broker's copy of the committed entries."""

    def __init__(self) -> None:
        self._namespaces: dict[str, dict[str, str]] = {}
        self._watchers: dict[str, Callable[[StateChanges], None]] = {}
        self._incomplete_line = b""

    @property
    def has_incomplete_line(self) -> bool:
        """Whether the last message has ended within a line, which `export` would leave out."""
        return bool(self._incomplete_line)

    def get_entries(self, namespace: str) -> Mapping[str, str]:
        """Return the entries of a namespace."""
        return self._namespaces.get(namespace, {})

    def list_namespaces(self) -> list[str]:
        """Return the namespaces that have entries."""
        return [namespace for namespace, entries in self._namespaces.items() if entries]

    def watch(self, namespace: str, on_change: Callable[[StateChanges], None]) -> None:
        """Call `on_change` with the current entries of a namespace, and then with each change."""
        self._watchers[namespace] = on_change
        on_change(self.get_entries(namespace))

    def apply_message(self, value: bytes) -> None:
        """Apply the lines that a message completes. Raise `JournalTopicDamaged` if one is invalid."""
        *lines, self._incomplete_line = (self._incomplete_line + value).split(b"\n")
        for line in lines:
            try:
                namespace, changes = json.loads(line)
            except (ValueError, TypeError) as error:
                raise JournalTopicDamaged(f"the journal has an invalid state message: {error}") from error
            self._apply(namespace, changes)

    def replace_with(self, other: JournalState) -> None:
        """Take over the entries of `other`, and notify the watchers."""
        for namespace in self._namespaces.keys() | other._namespaces.keys():
            self._apply(namespace, {**dict.fromkeys(self.get_entries(namespace)), **other.get_entries(namespace)})
        self._incomplete_line = other._incomplete_line

    def export(self) -> Iterator[bytes]:
        """Return the current entries as lines that are encoded on demand. Later changes do not affect them."""
        copies = {namespace: dict(entries) for namespace, entries in self._namespaces.items()}
        return (line for namespace, entries in copies.items() for line in encode_state_changes(namespace, entries))

    def encode_file(self) -> bytes:
        """Encode the current entries for a backup. Gzip adds a checksum."""
        return gzip.compress(b"".join(self.export()))

    @classmethod
    def decode_file(cls, data: bytes) -> JournalState:
        """Decode what `encode_file` has returned. Raise `ValueError` if it is damaged."""
        state = cls()
        try:
            state.apply_message(zlib.decompress(data, wbits=zlib.MAX_WBITS | 16))
        except (zlib.error, JournalTopicDamaged) as error:
            raise ValueError(str(error)) from error
        return state

    def _apply(self, namespace: str, changes: StateChanges) -> None:
        entries = self._namespaces.setdefault(namespace, {})
        for key, value in changes.items():
            if value is None:
                entries.pop(key, None)
            else:
                entries[key] = value
        if namespace in self._watchers:
            self._watchers[namespace](changes)
