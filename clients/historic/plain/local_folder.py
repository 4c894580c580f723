"""The output folder of a run without Spark."""

from __future__ import annotations

import gzip
import shutil
from collections.abc import Iterator
from itertools import islice
from typing import Final

from triplewire.broker.runtime.files import write_atomically
from triplewire.clients.historic.part_files import PartFileManifestEntry, to_local_path

_LINES_PER_WRITE: Final = 1000


class LocalFolder:
    """An `OutputFolder` on this machine."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._root = to_local_path(path)

    def exists(self, name: str) -> bool:
        """Return whether the folder has a file or directory with this name."""
        return (self._root / name).exists()

    def list_names(self, folder: str = ".") -> list[str]:
        """Return the names in this folder or a subfolder. A missing folder has none, and a file has its own."""
        path = self._root / folder
        return [path.name] if path.is_file() else [entry.name for entry in path.glob("*")]

    def read(self, name: str) -> str:
        """Return the text of a file."""
        return (self._root / name).read_text(encoding="utf-8", errors="replace")

    def write(self, name: str, data: bytes) -> None:
        """Create or replace a file atomically."""
        self._root.mkdir(parents=True, exist_ok=True)
        # Spark refuses to read a file that does not match the checksum from an earlier run.
        (self._root / f".{name}.crc").unlink(missing_ok=True)
        write_atomically(self._root / name, data)

    def remove(self, name: str) -> None:
        """Remove a file, or a directory with its content."""
        path = self._root / name
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()

    def write_part(self, name: str, lines: Iterator[str]) -> PartFileManifestEntry:
        """Write lines to a new file, which is compressed if its name ends in .gz."""
        path = self._root / name
        path.parent.mkdir(parents=True)
        line_count = byte_count = 0
        with gzip.open(path, "wb", compresslevel=1) if path.suffix == ".gz" else path.open("wb") as file:
            while batch := list(islice(lines, _LINES_PER_WRITE)):
                line_count += len(batch)
                # JSON can have a lone surrogate, which Java replaces in the same way.
                byte_count += file.write("\n".join([*batch, ""]).encode(errors="replace"))
        return PartFileManifestEntry(name, line_count, byte_count)
