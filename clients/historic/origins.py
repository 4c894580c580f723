"""Remembers which of the user's files each temporary copy came from, so that messages and rejected rows can name it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Final
from urllib.parse import quote

from triplewire.clients.common_prefix import find_common_prefix

from .errors import HistoryError

_ILLEGAL_IN_JAVA_URI_REGEX: Final = re.compile(r'[\s"#%<>?\[\\\]^`{|}]')


@lru_cache(maxsize=1)
def format_file_uri(file: Path) -> str:
    """Return the URI by which Spark names and orders a file."""
    return "file:" + _ILLEGAL_IN_JAVA_URI_REGEX.sub(lambda match: quote(match[0]), file.absolute().as_posix())


@dataclass(frozen=True, eq=False)
class FileOrigins:
    """The origins of the copies in a temporary folder. The default instance stands for files that are read in place.

    Attributes:
        folder: The path of the temporary folder, whose last part is unique.
        source_path: The file, folder or glob that the user gave.
        originals: The path or URI of the original for each copy's path within `folder`. A member of an archive is
            written as if the archive were a folder: `data/2024.zip/may.csv`.
    """

    folder: str = ""
    source_path: str = ""
    originals: Mapping[str, str] = field(default_factory=dict)

    def find_original(self, file: Path) -> str:
        """Return the path or URI of a local file's original, or the file's own path if it is not a copy."""
        if self.folder and file.is_relative_to(self.folder):
            return self.originals.get(file.relative_to(self.folder).as_posix(), self.source_path)
        return str(file)

    def find_short_name(self, file: Path) -> str:
        """Return the name of a file's original, without the folders that all originals share."""
        return self.find_original(file).removeprefix(self._common_folder) if self.folder else file.name

    def restore_names(self, text: str) -> str:
        """Replace the paths of the temporary folder and of its files in a message with those of the originals."""
        if not self.folder or self.folder not in text:
            return text
        names = "|".join(map(re.escape, sorted(self.originals, key=len, reverse=True)))
        pattern = f"{re.escape(self.folder)}(?:/({names}))?"
        return re.sub(pattern, lambda match: self.originals.get(match[1], self.source_path), text)

    @contextmanager
    def restore_names_in_errors(self) -> Iterator[None]:
        """Apply `restore_names` to the message of a `HistoryError` that the block raises."""
        try:
            yield
        except HistoryError as error:
            error.args = tuple(self.restore_names(part) if isinstance(part, str) else part for part in error.args)
            raise

    @cached_property
    def _common_folder(self) -> str:
        prefix = find_common_prefix([self.source_path.lstrip("{") + "/", *self.originals.values()])
        return prefix[: prefix.rfind("/") + 1]
