"""Reads the columns that folders state, as in `room=1.10/part-0.parquet`, for both engines.

Spark's own discovery is not used, because it skips files outside the partitions, and reads the rooms `1.1` and `1.10`
as the same number. Here a column gets a type only if that keeps the spelling of all its values.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from datetime import date
from pathlib import PurePath
from typing import Final, Literal, TypeAlias
from urllib.parse import unquote

from triplewire.clients.historic.part_files import is_local_path, to_local_path

from .local_files import split_alternatives

PartitionType: TypeAlias = Literal["bigint", "date", "string"]

COLUMNAR_FORMATS: Final = ("parquet", "orc")
_NULL_PARTITION: Final = "__HIVE_DEFAULT_PARTITION__"
_CANONICAL_INTEGER_REGEX: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")


class Partitions:
    """The partition columns of the files at a source's path. Folders that the path itself names give no columns.

    Attributes:
        types: The Spark SQL type of each column.
        partial_columns: The columns that the folders of some files do not state. They are text, and a file's own
            column of that name fills the gap.
    """

    def __init__(self, source_path: str, files: Iterable[PurePath]) -> None:
        self._fixed_names = set.intersection(*map(_split_into_names, split_alternatives(source_path)))
        rows = [self.read_cells(folder) for folder in dict.fromkeys(file.parent for file in files)]
        self.types: dict[str, PartitionType] = {}
        self.partial_columns: set[str] = set()
        for name in dict.fromkeys(name for row in rows for name in row):
            if all(name in row for row in rows):
                self.types[name] = _choose_type({text for row in rows if (text := row[name]) is not None})
            else:
                self.types[name] = "string"
                self.partial_columns.add(name)

    def list_names(self, folder: PurePath) -> list[str]:
        """Return the names of the partitions in a folder's path, such as `room=1.10`."""
        return [name for name in folder.parts if is_partition_name(name) and name not in self._fixed_names]

    def read_cells(self, folder: PurePath) -> dict[str, str | None]:
        """Return the text of each column that a folder's path states."""
        pairs = (name.split("=", 1) for name in self.list_names(folder))
        return {unquote(name): None if text in ("", _NULL_PARTITION) else unquote(text) for name, text in pairs}


def is_partition_name(name: str) -> bool:
    """Return whether the name of a folder has the form `column=value`."""
    return name.find("=") > 0


def _split_into_names(path: str) -> set[str]:
    return set(to_local_path(path).absolute().parts if is_local_path(path) else path.split("/"))


def _choose_type(texts: set[str]) -> PartitionType:
    if all(map(_CANONICAL_INTEGER_REGEX.fullmatch, texts)):
        return "bigint"
    with suppress(ValueError):
        if all(date.fromisoformat(text).isoformat() == text for text in texts):
            return "date"
    return "string"
