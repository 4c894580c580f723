"""Unpacks sources that Spark cannot read directly.

These are spreadsheets, zip files, gzip files with an uppercase suffix, and Parquet files that are gzipped or whose
types must be converted. The files are unpacked into a temporary folder that exists for the duration of the run. If a
mapping reads the column `$title`, the tables of each CSV file are joined there too (`stacked_tables.py`).
"""

from __future__ import annotations

import glob
import gzip
import os
import re
import shutil
import tempfile
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final
from zipfile import BadZipFile, ZipFile

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.plan import TITLE_FIELD, MappingPlan, MappingSource

from .csv_layout import ExpectedColumns, find_columns_used_by_mapping
from .parquet_files import ParquetSchema, is_parquet_file
from .spreadsheets import write_sheet_as_csv
from .stacked_tables import join_tables

_COMPRESSED_FILE_SUFFIXES: Final = (".zip", ".xlsx", ".xlsm", ".gz")
_XLSX_WORKBOOK_MEMBER: Final = "xl/workbook.xml"


@contextmanager
def unpack_sources(mapping: MappingPlan, *, for_spark: bool = False) -> Iterator[MappingPlan]:
    """Unpack the local sources of a mapping into temporary folders, and yield a copy of the mapping that reads those.

    `for_spark` also converts the types of Parquet columns that Spark cannot read.

    Raises:
        SourceError: A source cannot be unpacked.
    """
    with ExitStack() as stack:

        def create_folder() -> Path:
            return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")))

        def unpack(source: MappingSource) -> MappingSource:
            expected = find_columns_used_by_mapping(mapping, source.name)
            has_titles = source.format == "csv" and TITLE_FIELD in expected.names
            if has_titles and source.uses_spark_reader:
                raise SourceError(f"{source.name}: {TITLE_FIELD} needs a source without `options`")
            if not is_local_path(source.path):
                return source
            path = to_local_path(source.path)
            if has_packed_suffix(path.name) and path.is_file():
                source = _unpack_source(source, path, create_folder() / path.name)
            if source.format == "parquet" and not source.uses_spark_reader:
                source = _convert_parquet_files(source, create_folder, _is_gzipped_parquet, _gunzip)
                if for_spark:
                    schema = ParquetSchema(filter(is_parquet_file, list_local_files(source.path)))
                    source = _convert_parquet_files(source, create_folder, schema.needs_rewriting, schema.rewrite)
            return _join_source_tables(source, expected, create_folder()) if has_titles else source

        yield replace(mapping, sources=tuple(map(unpack, mapping.sources)))


def _join_source_tables(source: MappingSource, expected: ExpectedColumns, folder: Path) -> MappingSource:
    files = list_local_files(source.path)
    if not files:
        raise SourceError(f"{source.path}: no local file with content was found")
    join_tables(files, source, expected, folder)
    return replace(source, path=str(folder), encoding="UTF-8")


def list_local_files(path: str) -> list[Path]:
    """Return the non-empty files at a path, which is a file, a folder, a glob, or alternatives in braces."""
    files: list[Path] = []
    for pattern in path[1:-1].split(",") if re.fullmatch(r"\{[^{}]*\}", path) else [path]:
        local = to_local_path(pattern)
        matches = [local] if local.exists() else map(Path, sorted(glob.glob(str(local))))  # noqa: PTH207 - absolute
        for match in matches:
            if match.is_dir():
                files += list_visible_files(match)
            elif match.stat().st_size and (match == local or not match.name.startswith("_")):
                files.append(match)
    return files


def _convert_parquet_files(
    source: MappingSource,
    create_folder: Callable[[], Path],
    needs_conversion: Callable[[Path], bool],
    convert: Callable[[Path, Path], None],
) -> MappingSource:
    """Return a source that reads a converted copy of the files, in the same subfolders, if any file needs that."""
    path = to_local_path(source.path)
    files = list_local_files(source.path)
    converted_files = set(filter(needs_conversion, files))
    if not converted_files:
        return source
    folder = create_folder()
    root = path if path.is_dir() else Path(os.path.commonpath([file.parent for file in files]))
    for file in files:
        name = file.relative_to(root)
        # The matches of a glob can be in different folders, which Spark would take for partitions or skip.
        subfolder = name.parent if all("=" in part for part in name.parent.parts) or path.is_dir() else Path()
        target = folder / subfolder / name.name.removesuffix(".gz")
        if target.exists():
            raise SourceError(f"{source.name} has two files named {target.name}: import them separately")
        target.parent.mkdir(parents=True, exist_ok=True)
        try:
            (convert if file in converted_files else shutil.copyfile)(file, target)
        except (OSError, EOFError, zlib.error) as error:
            raise SourceError(f"{file} can't be unpacked: {error}") from error
    return replace(source, path=str(folder))


def _is_gzipped_parquet(file: Path) -> bool:
    """Return whether a whole file is gzipped. Writers also name a file .gz if only its columns are compressed."""
    return file.suffix == ".gz" and not is_parquet_file(file)


def _gunzip(file: Path, target: Path) -> None:
    with gzip.open(file) as packed, target.open("wb") as out:
        shutil.copyfileobj(packed, out)


def list_visible_files(folder: Path) -> list[Path]:
    """Return the non-empty files that Spark reads in a folder."""
    return [
        file
        for file in sorted(folder.rglob("*"))
        if file.is_file()
        and file.stat().st_size
        and not any(name.startswith((".", "_")) for name in file.relative_to(folder).parts)
    ]


def has_packed_suffix(path: str) -> bool:
    """Return whether a file is packed in a way that Spark cannot read. Spark itself handles a lowercase .gz."""
    return path.lower().endswith(_COMPRESSED_FILE_SUFFIXES) and not path.endswith(".gz")


def _unpack_source(source: MappingSource, path: Path, folder: Path) -> MappingSource:
    folder.mkdir()
    try:
        if path.suffix.lower() == ".gz":
            _gunzip(path, folder / path.stem)
            return replace(source, path=str(folder))
        with ZipFile(path) as archive:
            if _XLSX_WORKBOOK_MEMBER in archive.namelist():
                with (folder / f"{path.stem}.csv").open("w", encoding="utf-8", newline="") as table:
                    write_sheet_as_csv(path, table)
                csv_source = replace(source, delimiter=",", quote='"', encoding="UTF-8", multiline=True)
                return replace(csv_source, format="csv", path=str(folder))
            for number, member in enumerate(archive.infolist()):
                name = Path(member.filename).name
                if not member.is_dir() and not name.startswith((".", "_")) and "__MACOSX" not in member.filename:
                    # The folder structure is flattened, so two members may have the same name.
                    target = folder / (name if not (folder / name).exists() else f"{number}-{name}")
                    with archive.open(member) as packed, target.open("wb") as out:
                        shutil.copyfileobj(packed, out)
    except (BadZipFile, gzip.BadGzipFile, EOFError, zlib.error, OSError, RuntimeError, NotImplementedError) as error:
        raise SourceError(f"{path} can't be unpacked: {error}") from error
    return replace(source, path=str(folder))
