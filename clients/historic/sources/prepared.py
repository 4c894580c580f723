"""Prepares the local files of a mapping for both engines.

After the files are unpacked (`unpacked.py`), Spark may need other types in Parquet files (`parquet_files.py`). If the
mapping reads the column `$title`, the tables of each CSV file are joined (`stacked_tables.py`). Each step that changes
a file writes to a temporary folder, which exists for the duration of the run.
"""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import is_local_path
from triplewire.clients.historic.plan import TITLE_FIELD, MappingPlan, MappingSource

from .csv_layout import ExpectedColumns, find_columns_used_by_mapping
from .header_check import add_expected_header
from .local_files import list_local_files
from .parquet_files import ParquetSchema, is_parquet_file
from .stacked_tables import join_tables
from .unpacked import plan_copies, redirect_source, unpack_source


@contextmanager
def prepare_local_sources(mapping: MappingPlan, *, for_spark: bool = False) -> Iterator[MappingPlan]:
    """Yield a copy of a mapping whose local sources `SourceReader` can read, or Spark if `for_spark` is set.

    An error that the block raises names the user's files in place of temporary ones.

    Raises:
        SourceError: A source cannot be unpacked or converted.
    """
    with ExitStack() as stack:

        def prepare(source: MappingSource) -> MappingSource:
            expected = find_columns_used_by_mapping(mapping, source.name)
            has_titles = source.format == "csv" and TITLE_FIELD in expected.names
            if has_titles and source.uses_spark_reader:
                raise SourceError(f"{source.name}: {TITLE_FIELD} needs a source without `options`")
            if not is_local_path(source.path):
                return source
            source = add_expected_header(source, expected)
            source = stack.enter_context(unpack_source(source, for_spark=for_spark))
            if has_titles:
                source = _join_source_tables(source, expected, stack)
            elif for_spark and source.format == "parquet" and not source.uses_spark_reader:
                source = _convert_parquet_types(source, stack)
            stack.enter_context(source.origins.restore_names_in_errors())
            return source

        yield replace(mapping, sources=tuple(map(prepare, mapping.sources)))


def _create_folder(stack: ExitStack) -> Path:
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")))


def _join_source_tables(source: MappingSource, expected: ExpectedColumns, stack: ExitStack) -> MappingSource:
    files = list_local_files(source.path)
    if not files:
        raise SourceError(f"{source.path}: no local file with content was found")
    folder = _create_folder(stack)
    joined_files = join_tables(files, source, expected, folder)
    originals = dict(zip(joined_files, map(source.origins.find_original, files), strict=True))
    return replace(redirect_source(source, folder, originals), encoding="UTF-8", expected_header=())


def _convert_parquet_types(source: MappingSource, stack: ExitStack) -> MappingSource:
    """Return a source that reads a converted copy of the files, in the same subfolders, if any file needs that."""
    files = list_local_files(source.path)
    schema = ParquetSchema(filter(is_parquet_file, files))
    converted_files = set(filter(schema.needs_rewriting, files))
    if not converted_files:
        return source
    folder = _create_folder(stack)
    originals = {}
    for file, copy_path in plan_copies(source, files).items():
        target = folder / copy_path
        if target.exists():
            raise SourceError(f"{source.name} has two files named {target.name}: import them separately")
        target.parent.mkdir(parents=True, exist_ok=True)
        try:
            (schema.rewrite if file in converted_files else shutil.copyfile)(file, target)
        except OSError as error:
            raise SourceError(f"{file} can't be converted: {error}") from error
        originals[target] = source.origins.find_original(file)
    return redirect_source(source, folder, originals)
