"""Keeps what an interrupted load resumes from: how far it has come, and what its parts were made of.

What the progress file says has been answered by the broker; what came after the file was last written is sent again, which
changes nothing, as sets of quads without blank nodes are the same however often they are added.
"""

from __future__ import annotations

import glob
import hashlib
import json
import math
import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from triplewire.broker.runtime.files import write_atomically
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.part_files import is_local, local_path

_LARGEST_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class Position:
    """So many whole parts are loaded, and so many lines of the next one."""

    part: int = 0
    lines: int = 0


START = Position()


class ProgressFile:
    """Where the parts of one manifest are on their way to one destination.

    Replaced as a whole and synced, so that a loss of power leaves the old one or the new one.
    """

    def __init__(self, path: Path, manifest: str, destination: str) -> None:
        self.path = path
        self._manifest = manifest
        self._destination = destination

    def read(self) -> Position:
        """Where to go on; the start where nothing is kept, or the parts have been made anew since.

        Raises:
            HistoryError: it is no file of ours, or of another destination.
            OSError: it can't be read.
        """
        try:
            with self.path.open("rb") as file:
                text = file.read(_LARGEST_BYTES + 1)
        except FileNotFoundError:
            return START
        try:
            document = json.loads(text)
            manifest, destination = document["manifest"], document["destination"]
            part, lines = document["part"], document["lines"]
        except (ValueError, RecursionError, KeyError, TypeError):
            manifest, destination, part, lines = "", None, -1, -1
        if destination != self._destination or not _is_count(part) or not _is_count(lines):
            raise HistoryError(f"{self.path} does not tell how far a load has come: remove it to begin anew")
        return Position(part, lines) if manifest == self._manifest else START

    def keep(self, position: Position) -> None:
        """Put it in the place of what is there.

        Raises:
            OSError: it can't be written.
        """
        document = {"manifest": self._manifest, "destination": self._destination, **asdict(position)}
        write_atomically(self.path, f"{json.dumps(document)}\n".encode(), private=True)


def progress_file(
    directory: str, manifest: str, destination: str, environment: Mapping[str, str]
) -> ProgressFile:
    """The file for these parts and this destination: beside the parts, or in the user's state directory.

    The latter where the parts are elsewhere, or may not be written (XDG Base Directory Specification).

    Raises:
        OSError: the state directory can't be made.
    """
    name = short_hash(destination)
    if is_local(directory) and os.access(local_path(directory), os.W_OK):
        # Spark leaves out names that begin with a dot
        return ProgressFile(local_path(directory) / f".loading-{name}.json", manifest, destination)
    where = short_hash(directory.rstrip("/"))
    return ProgressFile(state_folder(environment) / f"loading-{where}-{name}.json", manifest, destination)


def state_folder(environment: Mapping[str, str]) -> Path:
    """Where what is under way is kept (XDG Base Directory Specification), made where it is not there.

    Raises:
        OSError: it can't be made.
    """
    home = environment.get("XDG_STATE_HOME", "")
    state = Path(home) if Path(home).is_absolute() else Path.home() / ".local" / "state"
    folder = state / "triplewire"
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    return folder


def short_hash(text: str) -> str:
    """What stands for a text in the name of a file."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _is_count(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and value >= 0


def fingerprint(mapping: Path, sources: Iterable[str], *more: str) -> str:
    """Tells these inputs from others: the mapping's text, and each source's files by name, size and time.

    Of sources that are not here only the paths are known.

    Raises:
        OSError: the mapping can't be read.
    """
    hashed = hashlib.sha256(mapping.read_bytes())
    for text in more:
        hashed.update(f"\n{text}".encode())
    for source in sources:
        hashed.update(f"\n\n{source}".encode())
        for file in _paths(source) if is_local(source) else ():
            told = file.stat()
            hashed.update(f"\n{file} {told.st_size} {told.st_mtime_ns}".encode())
    return hashed.hexdigest()


def bytes_of(sources: Iterable[str]) -> float:
    """Of all files; without end where some are not here."""
    total = 0.0
    for source in sources:
        if not is_local(source):
            return math.inf
        total += sum(file.stat().st_size for file in _paths(source))
    return total


def _paths(source: str) -> Iterator[Path]:
    """The files of a path, a folder, a glob, or of several in braces, as Hadoop's globs have them."""
    if source.startswith("{") and source.endswith("}"):
        for one in source[1:-1].split(","):
            yield from _paths(one)
        return
    there = local_path(source)
    # What is the name of a file is no glob.
    for path in [there] if there.exists() else map(Path, sorted(glob.glob(str(there)))):  # noqa: PTH207
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file():
                yield file


class Inputs:
    """Remembers the inputs of the parts in one directory, so that a load that goes on need not map again."""

    def __init__(self, directory: str, environment: Mapping[str, str]) -> None:
        name = short_hash(directory.rstrip("/"))
        self._path = state_folder(environment) / f"inputs-{name}.json"

    def made(self, fingerprint: str, manifest: str) -> bool:
        """Whether the parts with this manifest were made of these inputs."""
        try:
            with self._path.open("rb") as file:
                document = json.loads(file.read(_LARGEST_BYTES))
        except (OSError, ValueError, RecursionError):
            return False
        return bool(document == {"inputs": fingerprint, "manifest": manifest})

    def keep(self, fingerprint: str, manifest: str) -> None:
        """The parts with this manifest were made of these inputs."""
        self._path.write_text(json.dumps({"inputs": fingerprint, "manifest": manifest}), encoding="utf-8")

    def forget(self) -> None:
        """The parts are gone."""
        self._path.unlink(missing_ok=True)
