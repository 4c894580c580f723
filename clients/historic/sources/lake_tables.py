"""Refuses to read a Delta, Iceberg or Hudi table as files, because only its log tells which rows are current."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Final

from triplewire.clients.historic.errors import SourceError

from .partitions import COLUMNAR_FORMATS

_LOG_GLOB_BY_FORMAT: Final = {
    "delta": "_delta_log/*.json",
    "iceberg": "metadata/*.metadata.json*",
    "hudi": ".hoodie/hoodie.properties",
}


def refuse_lake_tables(files: Iterable[PurePath], has_match: Callable[[PurePath, str], bool], prefix: str = "") -> None:
    """Raise a `SourceError` if a Parquet or ORC file is anywhere below the folder of a table.

    `has_match` returns whether a glob matches in a folder. `prefix` precedes the folder in the message.
    """
    data_folders = {file.parent for file in files if file.suffix[1:] in COLUMNAR_FORMATS}
    for folder in sorted(data_folders.union(*(folder.parents for folder in data_folders))):
        for format_, log_glob in _LOG_GLOB_BY_FORMAT.items():
            if has_match(folder, log_glob):
                raise SourceError(
                    f"{prefix}{folder} is a table in {format_.title()} format, whose files also hold deleted and "
                    f'replaced rows: pass the DataFrame spark.read.format("{format_}").load(...) to map_to_quads, '
                    f'or set format = "{format_}" under [source]. To draft a mapping, name one of its data files'
                )


def refuse_archived_lake_tables(members: Sequence[PurePath], archive_name: str) -> None:
    """Raise a `SourceError` if the members of an archive, given as absolute paths, include a table."""
    logs = {
        (member.parent.parent, glob)
        for member in members
        for glob in _LOG_GLOB_BY_FORMAT.values()
        if member.match(glob)
    }
    refuse_lake_tables(members, lambda folder, glob: (folder, glob) in logs, archive_name)


def has_local_match(folder: PurePath, pattern: str) -> bool:
    """Return whether a glob matches in a local folder."""
    with suppress(OSError):  # The user need not have access to the folders above the source.
        return any(Path(folder).glob(pattern))
    return False
