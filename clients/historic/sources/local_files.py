"""Lists the local files of a source by Spark's rules, so that both engines read the same files."""

from __future__ import annotations

import glob
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from stat import S_ISDIR
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import to_local_path

_HOUSEKEEPING_NAME_REGEX: Final = re.compile(
    r"\..*|__MACOSX|_SUCCESS|_temporary|_(?:common_|spark_)?metadata|_(?:started|committed)_.*"
)


@dataclass(slots=True)
class LocalListing:
    """The non-empty files at a path, and the hidden files and folders that were skipped although they may have data."""

    files: list[Path] = field(default_factory=list)
    skipped: list[Path] = field(default_factory=list)

    @classmethod
    def read(cls, path: str) -> LocalListing:
        """List a file, a folder with its subfolders, a glob, or alternatives in braces. Links are followed.

        Raises:
            SourceError: A folder cannot be listed, a link is broken, or `**` would miss files.
        """
        listing = cls()
        try:
            for local in map(to_local_path, split_alternatives(path)):
                if local.exists():
                    listing._add(local)
                else:
                    listing._add_matches(local)
        except OSError as error:
            raise SourceError(f"{error.filename} can't be read: {error.strerror}") from error
        return listing

    def _add(self, path: Path, *matched_names: str) -> None:
        if any(map(is_housekeeping_name, matched_names)):
            return
        if any(map(is_hidden_name, matched_names)):
            self.skipped.append(path)
            return
        status = path.stat()
        if S_ISDIR(status.st_mode):
            for child in sorted(path.iterdir()):
                self._add(child, child.name)
        elif status.st_size:
            self.files.append(path)

    def _add_matches(self, pattern: Path) -> None:
        for match, names in _expand_glob(pattern, recursive=False):
            self._add(match, *names)
        if "**" in pattern.parts[:-1]:
            files = set(self.files)
            for match, names in _expand_glob(pattern, recursive=True):
                if (
                    match.is_file()
                    and match.stat().st_size
                    and match not in files
                    and not any(map(is_hidden_name, names))
                ):
                    raise SourceError(f"{pattern} misses {match}, because ** matches only one level: name the folder")


def list_local_files(path: str) -> list[Path]:
    """Return the files of `LocalListing.read`, and raise its errors."""
    return LocalListing.read(path).files


def split_alternatives(path: str) -> list[str]:
    """Return the paths in `{a,b}`, or else the one path."""
    return path[1:-1].split(",") if re.fullmatch(r"\{[^{}]*\}", path) else [path]


def is_hidden_name(name: str) -> bool:
    """Return whether Spark skips a file or folder. Spark does read a partition such as `_field=power`."""
    return name.startswith(".") or (name.startswith("_") and "=" not in name) or name.endswith("._COPYING_")


def is_housekeeping_name(name: str) -> bool:
    """Return whether a hidden file or folder belongs to a job or to the operating system, and so has no user's data."""
    return bool(_HOUSEKEEPING_NAME_REGEX.fullmatch(name))


def _expand_glob(pattern: Path, *, recursive: bool) -> Iterator[tuple[Path, set[str]]]:
    """Yield each match, with the names in its path that wildcards have matched."""
    for match in map(Path, sorted(glob.glob(str(pattern), recursive=recursive))):  # noqa: PTH207 - absolute
        yield match, set(match.parts) - set(pattern.parts)
