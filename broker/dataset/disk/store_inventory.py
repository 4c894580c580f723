"""The inventory of an on-disk store's files, which shows the changes to them that RocksDB would open without an error.

RocksDB notices a missing table at once. But it finds a changed table only when a query reads that part, and it opens
another store, an older backup or a truncated manifest as if nothing had happened.
"""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from triplewire.broker.readers.store_copies import read_manifest_version

_READ_CHUNK_BYTES = 1024 * 1024
_TABLE_MAGIC = (0x88E241B785F4CFF7).to_bytes(8, "little")


class _Table(NamedTuple):
    modified_at_ns: int
    checksum: int


@dataclass(frozen=True, slots=True)
class StoreInventory:
    """The files of a store at one moment. The field names are stored as the keys of JSON.

    Attributes:
        identity: The random ID that RocksDB has given the store. Empty while a rewrite replaces the files.
        manifest: The number and the size of the manifest, which only ever rise.
        tables: The tables by their names. RocksDB deletes a table, but never changes it.
    """

    identity: str = ""
    manifest: tuple[int, int] = (0, 0)
    tables: Mapping[str, _Table] = field(default_factory=dict)

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> StoreInventory:
        """Build the inventory from the result of `asdict`, after a round trip through JSON."""
        tables = {name: _Table(*table) for name, table in fields["tables"].items()}
        return cls(fields["identity"], tuple(fields["manifest"]), tables)

    def update(self, path: Path) -> StoreInventory:
        """Return the present inventory of the open store at `path`. Only the new tables are read.

        Raises:
            OSError, ValueError: The files cannot be read.
        """
        identity, manifest = read_store_identity(path), _read_manifest_position(path)
        known_tables = self.tables if identity == self.identity else {}
        tables = {}
        for file in path.glob("*.sst"):
            with contextlib.suppress(FileNotFoundError):  # a compaction has deleted it
                if (table := known_tables.get(file.name) or _read_complete_table(file)) is not None:
                    tables[file.name] = table
        return StoreInventory(identity, manifest, tables)

    def describe_damage(self, path: Path) -> str:
        """Say why the closed store at `path` is not this one or a later state of it, or return an empty string.

        A table is read only if its time has changed, so that a start does not depend on the size of the store.

        Raises:
            OSError, ValueError: The files cannot be read.
        """
        if not self.identity:
            return ""
        if read_store_identity(path) != self.identity or _read_manifest_position(path) < self.manifest:
            return f"{path} has another store, or an older state"
        for name, table in self.tables.items():
            file = path / name
            is_touched = file.exists() and file.stat().st_mtime_ns != table.modified_at_ns
            if is_touched and _compute_checksum(file) != table.checksum:
                return f"{file} has been changed"
        return ""


def read_store_identity(path: Path) -> str:
    """Return the random ID that RocksDB has given a store. Raise `OSError` or `ValueError` if it cannot be read."""
    return (path / "IDENTITY").read_text(encoding="ascii").strip()


def _read_manifest_position(path: Path) -> tuple[int, int]:
    name, size = read_manifest_version(path)
    return int(name.removeprefix("MANIFEST-")), size


def _read_complete_table(file: Path) -> _Table | None:
    """Return the entry of a table, or None if RocksDB is still writing it. A table ends with a magic number."""
    status = file.stat()
    with file.open("rb") as stream:
        stream.seek(max(0, status.st_size - len(_TABLE_MAGIC)))
        if stream.read() != _TABLE_MAGIC:
            return None
    return _Table(status.st_mtime_ns, _compute_checksum(file))


def _compute_checksum(file: Path) -> int:
    checksum = 0
    with file.open("rb") as stream:
        while chunk := stream.read(_READ_CHUNK_BYTES):
            checksum = zlib.crc32(chunk, checksum)
    return checksum
