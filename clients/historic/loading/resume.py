"""State files for resuming an interrupted load: its progress, and the inputs from which its parts were mapped.

The progress file lists only lines that the broker has acknowledged. Later lines are sent again after a crash.
That changes nothing, because adding quads without blank nodes is idempotent.

An undo cannot find all progress files, because they move with their parts. So it leaves a random *undo marker* for the
parts in the state folder. A progress file repeats the marker that existed when its load began, and is void under
another.
"""

from __future__ import annotations

import glob
import hashlib
import json
import math
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any
from uuid import uuid4

from triplewire.broker.runtime.files import write_atomically
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.part_files import NQuadsPartFiles, is_local_path, to_local_path
from triplewire.clients.historic.sources.local_files import list_local_files, split_alternatives

_MAX_STATE_FILE_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class LoadPosition:
    """Progress of a load: the number of finished N-Quads files, and of loaded lines in the next file.

    `expired` says that later lines have expired times, so the saved position must stay here until the load has ended
    (see `retention_watch.py`). The field names are JSON keys.
    """

    part: int = 0
    lines: int = 0
    expired: bool = False

    def count_lines(self, files: NQuadsPartFiles) -> int:
        """Return the number of lines that are loaded at this position."""
        return sum(part.lines for part in files.manifest_entries[: self.part]) + self.lines


START_POSITION = LoadPosition()


class LoadProgressFile:
    """A file that records how many lines of a set of N-Quads files have been loaded into one destination.

    It is replaced atomically and synced, so a power loss leaves the old or the new content.
    """

    def __init__(self, path: Path, manifest_hash: str, destination: str, undo_marker: str = "") -> None:
        self.path = path
        self._undo_marker = undo_marker
        self._manifest_hash = manifest_hash
        self._destination = destination

    def read(self) -> LoadPosition:
        """Return the saved position at which to resume the load.

        Return the start if the progress file is missing, was written for other N-Quads files, or precedes an undo.

        Raises:
            HistoryError: The file is malformed, or belongs to another destination.
            OSError: The file cannot be read.
        """
        try:
            with self.path.open("rb") as file:
                text = file.read(_MAX_STATE_FILE_BYTES + 1)
        except FileNotFoundError:
            return START_POSITION
        is_valid = False
        with suppress(ValueError, RecursionError, KeyError, TypeError):
            document = json.loads(text)
            manifest, part, lines = document["manifest"], document["part"], document["lines"]
            has_counts = all(type(count) is int and count >= 0 for count in (part, lines))
            is_valid = has_counts and document["destination"] == self._destination
        if not is_valid:
            raise HistoryError(f"{self.path} is not a valid progress file for this load: remove it to start again")
        if manifest != self._manifest_hash or document.get("undo", "") != self._undo_marker:
            return START_POSITION
        return LoadPosition(part, lines, document.get("expired") is True)

    def save(self, position: LoadPosition) -> None:
        """Replace the saved position.

        Raises:
            OSError: The file cannot be written.
        """
        document = {"manifest": self._manifest_hash, "destination": self._destination, **asdict(position)}
        if self._undo_marker:
            document["undo"] = self._undo_marker
        write_atomically(self.path, f"{json.dumps(document)}\n".encode(), private=True)


def locate_progress_file(
    directory: str, manifest: str, destination: str, environment: Mapping[str, str]
) -> LoadProgressFile:
    """Return the file that records how much of the N-Quads in `directory` has been loaded into `destination`.

    The file is beside the parts if they are in a writable local folder, and otherwise in the user's state directory.

    Raises:
        OSError: The state directory cannot be created.
    """
    undo_marker = ""
    with suppress(OSError, RuntimeError):  # The latter says that there is no home folder.
        undo_marker = _locate_undo_marker(_locate_state_folder(environment), manifest).read_text("utf-8")
    destination_hash = short_hash(destination)
    if is_local_path(directory) and os.access(to_local_path(directory), os.W_OK):
        # Spark ignores files whose names start with a dot.
        path = to_local_path(directory) / f".loading-{destination_hash}.json"
    else:
        directory_hash = short_hash(directory.rstrip("/"))
        path = ensure_state_folder(environment) / f"loading-{directory_hash}-{destination_hash}.json"
    return LoadProgressFile(path, manifest, destination, undo_marker)


def forget_progress(state_folder: Path, manifest: str) -> None:
    """Make all loads of the parts with the hash `manifest` start from the beginning. Raises `OSError`."""
    path = _locate_undo_marker(state_folder, manifest)
    path.parent.mkdir(exist_ok=True)
    write_atomically(path, uuid4().hex.encode(), private=True)


def _locate_undo_marker(state_folder: Path, manifest: str) -> Path:
    return state_folder / "undone" / short_hash(manifest)


def _locate_state_folder(environment: Mapping[str, str]) -> Path:
    state_home = Path(environment.get("XDG_STATE_HOME", ""))
    return (state_home if state_home.is_absolute() else Path.home() / ".local" / "state") / "triplewire"


def ensure_state_folder(environment: Mapping[str, str]) -> Path:
    """Create and return Triplewire's folder in the user's state directory (XDG Base Directory Specification).

    Raises:
        OSError: The folder cannot be created.
    """
    folder = _locate_state_folder(environment)
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    return folder


def short_hash(text: str) -> str:
    """Return a short hash of `text` for use in a file name."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def fingerprint_mapping_inputs(mapping: Path, sources: Iterable[str], *extra_texts: str) -> str:
    """Return a hash of the mapping's text and of the name, size and modification time of each source file.

    For a remote source, only the path is hashed, so the caller describes its files in `extra_texts`.

    Raises:
        OSError: The mapping cannot be read.
    """
    digest = hashlib.sha256(mapping.read_bytes())
    for text in extra_texts:
        digest.update(f"\n{text}".encode())
    for source in sources:
        digest.update(f"\n\n{source}".encode())
        for file in _expand_source_path(source) if is_local_path(source) else ():
            status = file.stat()
            digest.update(f"\n{file} {status.st_size} {status.st_mtime_ns}".encode())
    return digest.hexdigest()


def total_source_bytes(sources: Sequence[str]) -> float:
    """Return the total size of the source files, or infinity if any source is remote."""
    if not all(map(is_local_path, sources)):
        return math.inf
    return sum(file.stat().st_size for source in sources for file in _expand_source_path(source))


def _expand_source_path(source: str) -> Iterator[Path]:
    """Yield the files of a path, a folder, a glob, or a list in braces as in Hadoop's globs."""
    for pattern in map(to_local_path, split_alternatives(source)):
        # An existing name is taken literally, even if it has glob characters.
        for path in [pattern] if pattern.exists() else map(Path, sorted(glob.glob(str(pattern)))):  # noqa: PTH207
            # `rglob` includes the hidden log of a table, but does not follow links to folders.
            for file in sorted({*path.rglob("*"), *list_local_files(str(path))}) if path.is_dir() else [path]:
                if file.is_file():
                    yield file


class InputFingerprintFile:
    """A file with a hash of the mapping and source files of a run, so that a resumed load can reuse its output."""

    def __init__(self, directory: str, environment: Mapping[str, str]) -> None:
        name = short_hash(directory.rstrip("/"))
        self._path = ensure_state_folder(environment) / f"inputs-{name}.json"

    def matches_fingerprint(self, fingerprint: str, manifest: str) -> bool:
        """Return whether the existing N-Quads files were mapped from the same inputs, and so can be reused.

        `fingerprint` is the hash of the inputs, and `manifest` is the hash of the output's manifest.
        """
        document = self._read()
        return (document.get("inputs"), document.get("manifest")) == (fingerprint, manifest)

    def _read(self) -> dict[str, Any]:
        try:
            with self._path.open("rb") as file:
                document = json.loads(file.read(_MAX_STATE_FILE_BYTES))
        except (OSError, ValueError, RecursionError):
            return {}
        return document if isinstance(document, dict) else {}

    def save(self, fingerprint: str, manifest: str) -> None:
        """Record the hashes of a mapping run's inputs and of its manifest."""
        document = {"inputs": fingerprint, "manifest": manifest}
        self._path.write_text(json.dumps(document), encoding="utf-8")

    def remove(self) -> None:
        """Delete the saved hash of the inputs, once the N-Quads files that were mapped from them are gone."""
        self._path.unlink(missing_ok=True)
