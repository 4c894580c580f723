"""Reads the output of a mapping: a directory of N-Quads files (parts), and `manifest.json`, which lists them in order.

The directory may be anywhere that Spark can write. A `DownloadFileFunction` function downloads remote parts one at a
time.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from io import BytesIO
from itertools import chain
from pathlib import Path
from typing import IO, Any, TypeAlias, cast
from urllib.parse import unquote, urlsplit

from .errors import HistoryError

MANIFEST_FILE = "manifest.json"
NQUADS_FORMAT = "nquads"
POINTS_FORMAT = "points"  # lines of TSV for a history, without a header
# A manifest has only a name and a few numbers for each part, so a larger file cannot be one.
_MAX_MANIFEST_BYTES = 256 * 1024 * 1024
_BLOCK_BYTES = 1 << 20
DownloadFileFunction: TypeAlias = "Callable[[str, Path], None]"
"""Copies the directory's file with the given name to a local path. Raises OSError or HistoryError."""


class PartFilesError(HistoryError):
    """An error for a directory whose N-Quads files (parts) are missing, invalid or do not match their manifest."""


@dataclass(frozen=True, slots=True)
class PartFileManifestEntry:
    """Manifest entry of one N-Quads file: its relative path, and its number of lines and uncompressed bytes."""

    name: str
    lines: int
    bytes: int


class NQuadsPartFiles:
    """The N-Quads files (parts) that a mapping wrote into one directory, as listed by their manifest."""

    def __init__(self, directory: str, download_file: DownloadFileFunction | None = None) -> None:
        """Read the manifest. `download_file` is needed if the directory is not local (see `is_local_path`).

        Raises:
            PartFilesError: The manifest is missing or invalid.
        """
        self.directory = directory
        self._download_file = download_file
        try:
            with self._ensure_local_copy(MANIFEST_FILE) as path, path.open("rb") as file:
                data = file.read(_MAX_MANIFEST_BYTES)
        except FileNotFoundError as error:
            raise PartFilesError(
                f"{directory}: there is no {MANIFEST_FILE}, which is written last: its parts were never finished"
            ) from error
        self.manifest_hash = hashlib.sha256(data).hexdigest()
        self.manifest_entries, part_format = _parse_manifest(data, f"{directory}/{MANIFEST_FILE}")
        self.has_points = part_format == POINTS_FORMAT
        manifest = json.loads(data)
        self.mapping_hash = str(manifest.get("mapping_without_paths", ""))  # Up to 1.0.0, parts had none.
        self.source_paths = manifest.get("sources", [])
        self.row_count: int = manifest.get("rows", 0)
        self.rejected_row_count: int | None = manifest.get("rejected")  # Up to 2.0.0, parts had none.

    @property
    def total_lines(self) -> int:
        """The number of lines in all N-Quads files together."""
        return sum(part.lines for part in self.manifest_entries)

    @property
    def total_bytes(self) -> int:
        """The uncompressed size of all N-Quads files together."""
        return sum(part.bytes for part in self.manifest_entries)

    @contextmanager
    def open(self, part: PartFileManifestEntry) -> Iterator[IO[bytes]]:
        """Open one of the N-Quads files for binary reading, downloading and decompressing it if necessary.

        Raises:
            PartFilesError: The part is missing or cannot be decompressed. Reading the file can also raise this.
        """
        try:
            with self._ensure_local_copy(part.name) as path, _open_decompressed(path) as lines:
                yield lines
        except (FileNotFoundError, EOFError, gzip.BadGzipFile) as error:
            raise PartFilesError(f"{self.directory}/{part.name} does not match its manifest: {error}") from error

    def check_line_count(self, part: PartFileManifestEntry, count: int) -> None:
        """Raise `PartFilesError` unless the manifest gives `part` the number of lines that the caller has read."""
        if count != part.lines:
            raise PartFilesError(f"{self.directory}/{part.name} has {count} lines, its manifest says {part.lines}")

    def read_blocks(self) -> Iterator[bytes]:
        """Yield the content of all files in large blocks of whole lines. Raises like `open`."""
        for part in self.manifest_entries:
            with self.open(part) as file:
                while block := file.read(_BLOCK_BYTES):
                    yield block + file.readline()

    def read_lines(self) -> Iterator[bytes]:
        """Yield the lines of all files. Raises like `open`."""
        return chain.from_iterable(map(BytesIO, self.read_blocks()))

    def open_concatenated(self, on_read: Callable[[int], None]) -> IO[bytes]:
        """Return all N-Quads files as one readable binary file. `on_read` receives the size of each read."""
        return cast("IO[bytes]", _ConcatenatedPartsReader(self, on_read))

    @contextmanager
    def _ensure_local_copy(self, name: str) -> Iterator[Path]:
        if self._download_file is None:
            yield to_local_path(self.directory) / name
            return
        with tempfile.TemporaryDirectory(prefix="triplewire-parts-") as folder:
            copy = Path(folder) / Path(name).name
            self._download_file(name, copy)
            yield copy


class _ConcatenatedPartsReader:
    """A read-only binary file that returns the content of all N-Quads files of a manifest, one after another."""

    def __init__(self, files: NQuadsPartFiles, on_read: Callable[[int], None]) -> None:
        self._chunk_iterator = self._iter_chunks(files)
        self._on_read = on_read
        self._buffer = b""

    def read(self, size: int = -1) -> bytes:
        self._buffer = self._buffer or next(self._chunk_iterator, b"")
        size = len(self._buffer) if size < 0 else size
        data = self._buffer[:size]
        self._buffer = self._buffer[size:]
        if data:
            self._on_read(len(data))
        return data

    @staticmethod
    def _iter_chunks(files: NQuadsPartFiles) -> Iterator[bytes]:
        for part in files.manifest_entries:
            with files.open(part) as lines:
                while chunk := lines.read(1 << 16):
                    yield chunk


def is_local_path(directory: str) -> bool:
    """Return whether a path is on this machine, that is, a plain path or a `file:` URL."""
    scheme = urlsplit(directory).scheme
    # A single letter is a Windows drive and not a scheme.
    return len(scheme) < 2 or scheme == "file"


def display_path(uri: str) -> str:
    """Format a URI for messages: a local file as a plain path, and any other URI unchanged."""
    parts = urlsplit(uri)
    return unquote(parts.path) if parts.scheme == "file" else uri


def to_local_path(directory: str) -> Path:
    """Convert a plain path or a `file:` URL to a `Path`."""
    url_parts = urlsplit(directory)
    return Path(unquote(url_parts.path)) if url_parts.scheme == "file" else Path(directory)


def _parse_manifest(data: bytes, location: str) -> tuple[tuple[PartFileManifestEntry, ...], str]:
    """Return the parts of a manifest, and the format of their lines."""
    try:
        document = json.loads(data)
        return tuple(_parse_part_entry(entry) for entry in document["parts"]), document.get("format", NQUADS_FORMAT)
    except (ValueError, RecursionError, KeyError, TypeError) as error:
        raise PartFilesError(
            f"{location} is not a valid manifest of parts: {type(error).__name__} {error!s:.200}"
        ) from error


def _parse_part_entry(entry: dict[str, Any]) -> PartFileManifestEntry:
    name = entry["name"]
    lines = entry["lines"]
    size = entry["bytes"]
    if not isinstance(name, str) or not isinstance(lines, int) or not isinstance(size, int):
        raise TypeError("a part must have a name, lines and bytes")
    if Path(name).is_absolute() or ".." in Path(name).parts:
        raise ValueError(f"the part {name!r:.100} is outside the manifest's directory")
    return PartFileManifestEntry(name, lines, size)


def _open_decompressed(path: Path) -> IO[bytes]:
    return cast("IO[bytes]", gzip.open(path)) if path.suffix == ".gz" else path.open("rb")
