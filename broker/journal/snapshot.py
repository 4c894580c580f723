"""Snapshot format: a folder with the full dataset as gzipped N-Quads parts, and a manifest with their checksums.

A snapshot is written while updates continue, so it lies between two sequence numbers. It holds every record up to
`sequence`, possibly some or all records up to `until`, and nothing later. Records list exactly the added and removed
quads, so replaying the records after `sequence` gives the correct dataset, whichever of them the snapshot holds.
"""

from __future__ import annotations

import hashlib
import json
import re
import shutil
import zlib
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from triplewire.broker.errors import JournalDamaged

from .directory_format import FORMAT, refuse_newer_format
from .quad_lines import WRITER_VERSION, convert_nquads

SNAPSHOTS_FOLDER = "snapshots"
SNAPSHOT_DRAFT_GLOB = 20 * "[0-9]" + ".draft"
MANIFEST_NAME = "manifest.json"
_SNAPSHOT_NAME_PATTERN = re.compile(r"\d{20}")
GZIP_WBITS = 31  # zlib's window bits for gzip's header and trailer


@dataclass(frozen=True, slots=True)
class SnapshotPartFile:
    """Manifest entry for one file of a snapshot. The checksum covers the compressed bytes."""

    name: str
    size: int
    sha256: str
    quads: int


@dataclass(frozen=True, slots=True)
class SnapshotManifest:
    """Description of a snapshot's contents, stored as JSON. `graphs` lists all named graphs, including empty graphs."""

    sequence: int
    until: int
    time_ms: int
    quads: int
    graphs: tuple[str, ...]
    parts: tuple[SnapshotPartFile, ...]
    writer: str = WRITER_VERSION

    def encode(self) -> bytes:
        """Encode the manifest as JSON, with a checksum of its content."""
        content = {"format": FORMAT, **asdict(self)}
        return json.dumps({"content": content, "sha256": _compute_manifest_checksum(content)}, indent=1).encode()

    @classmethod
    def decode(cls, data: bytes) -> SnapshotManifest:
        """Decode and verify a manifest.

        Raises:
            ValueError: The data is not a valid manifest.
            StoreError: A newer version has written the manifest.
        """
        try:
            document = json.loads(data)
            content = document["content"]
            if document["sha256"] != _compute_manifest_checksum(content):
                raise ValueError("its checksum is wrong")
            refuse_newer_format(content.pop("format"), "a snapshot")
            parts = tuple(SnapshotPartFile(**part) for part in content.pop("parts"))
            return cls(parts=parts, graphs=tuple(content.pop("graphs")), **content)
        except (KeyError, TypeError) as error:
            raise ValueError(f"invalid manifest: {error!r}") from error


def _compute_manifest_checksum(content: dict[str, Any]) -> str:
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A snapshot on disk whose manifest has been read."""

    path: Path
    manifest: SnapshotManifest

    @classmethod
    def open(cls, directory: Path, sequence: int) -> Snapshot:
        """Open the snapshot with number `sequence`, reading only its manifest.

        Raises:
            JournalDamaged: The manifest is missing or damaged.
        """
        path = snapshot_path(directory, sequence)
        try:
            manifest = SnapshotManifest.decode((path / MANIFEST_NAME).read_bytes())
        except (OSError, ValueError) as error:
            raise JournalDamaged(str(path / MANIFEST_NAME), 0, f"a manifest ({error})") from error
        if manifest.sequence != sequence:
            raise JournalDamaged(str(path / MANIFEST_NAME), 0, f"the sequence number in the folder name, {sequence}")
        return cls(path, manifest)

    @classmethod
    def open_verified(cls, directory: Path, sequence: int) -> Snapshot:
        """Open the snapshot with number `sequence`, and verify the checksums of all its data files.

        Raises:
            JournalDamaged: The manifest or a part is missing or damaged.
        """
        snapshot = cls.open(directory, sequence)
        snapshot.verify_parts()
        return snapshot

    @property
    def size(self) -> int:
        """The total size of the snapshot's compressed data files, in bytes."""
        return sum(part.size for part in self.manifest.parts)

    def verify_parts(self) -> None:
        """Read every data file of the snapshot, and compare its checksum with the one in the manifest.

        Raises:
            JournalDamaged: A part is missing or damaged.
        """
        for part in self.manifest.parts:
            self._read_part(part)

    def nquads_chunks(self) -> Iterator[bytes]:
        """Yield the snapshot's quads as N-Quads, one chunk for each data file.

        Raises:
            JournalDamaged: A part is missing or damaged.
        """
        for part in self.manifest.parts:
            text = zlib.decompress(self._read_part(part), GZIP_WBITS)
            yield convert_nquads(text, self.manifest.writer)

    def _read_part(self, part: SnapshotPartFile) -> bytes:
        path = self.path / part.name
        try:
            data = path.read_bytes()
        except OSError as error:
            raise JournalDamaged(str(path), 0, f"a part of a snapshot ({error.strerror})") from error
        if hashlib.sha256(data).hexdigest() != part.sha256:
            raise JournalDamaged(str(path), 0, f"{part.size} bytes with the manifest's checksum")
        return data


def snapshot_path(directory: Path, sequence: int) -> Path:
    """Return the folder of the snapshot with number `sequence`."""
    return directory / SNAPSHOTS_FOLDER / f"{sequence:020}"


def list_snapshot_sequence_numbers(directory: Path) -> list[int]:
    """Return the sequence numbers of all snapshots, including damaged snapshots, in ascending order."""
    try:
        names = [path.name for path in (directory / SNAPSHOTS_FOLDER).iterdir()]
    except FileNotFoundError:
        return []
    return sorted(int(name) for name in names if _SNAPSHOT_NAME_PATTERN.fullmatch(name))


def remove_snapshot(directory: Path, sequence: int) -> None:
    """Delete a snapshot, starting with its manifest so that a partly deleted snapshot never looks intact."""
    path = snapshot_path(directory, sequence)
    (path / MANIFEST_NAME).unlink(missing_ok=True)
    shutil.rmtree(path, ignore_errors=True)
