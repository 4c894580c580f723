"""Brings the sources that the driver must unpack to the driver, and the unpacked files to the executors.

The driver unpacks local files into a temporary folder (`unpacked.py`). A remote source that Spark cannot read is
therefore downloaded first. Executors on other machines do not see that folder, so its files are copied to a shared one.
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Final
from urllib.parse import unquote
from uuid import uuid4

from py4j.protocol import Py4JError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F

from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.part_files import display_path, is_local_path
from triplewire.clients.historic.plan import TITLE_FIELD, MappingPlan, MappingSource
from triplewire.clients.historic.spark.failures import translate_read_errors
from triplewire.clients.historic.spark.hadoop import HadoopFolder, download_file
from triplewire.clients.historic.spark.internals import has_jvm

from .csv_layout import find_columns_used_by_mapping
from .files import find_common_path_prefix, list_files, relative_file_path, to_spark_reader_paths
from .prepared import prepare_local_sources
from .spark_folders import list_data_files, load_columnar_files
from .unpacked import has_packed_suffix, redirect_source

_PARQUET_TYPE_ERROR_REGEX: Final = re.compile("PARQUET_TYPE_|CANNOT_MERGE_")


@contextmanager
def prepare_sources(
    spark: SparkSession, mapping: MappingPlan, shared_folder: str | None, skipped_names: Collection[str]
) -> Iterator[MappingPlan]:
    """Yield a copy of a mapping whose sources the executors can read. All copies of files end with the block.

    The sources in `skipped_names` stay as they are, and their files need not exist.

    Raises:
        SourceError: A source cannot be unpacked, or the executors need a `shared_folder` and there is none.
        HistoryError: The shared folder cannot be written.
    """
    originals = [source for source in mapping.sources if source.name not in skipped_names]
    with ExitStack() as stack:
        local_sources = tuple(
            _download(spark, source, stack) if _needs_download(spark, mapping, source) else source
            for source in originals
        )
        unpacked = stack.enter_context(prepare_local_sources(replace(mapping, sources=local_sources), for_spark=True))
        prepared = {
            source.name: _share(spark, source, shared_folder, stack) if source.path != original.path else source
            for original, source in zip(originals, unpacked.sources, strict=True)
        }
        yield replace(mapping, sources=tuple(prepared.get(source.name, source) for source in mapping.sources))


def has_local_executors(spark: SparkSession) -> bool:
    """Return whether the executors are known to see this machine's files."""
    return has_jvm(spark) and (spark.sparkContext.master or "").startswith("local")


def _needs_download(spark: SparkSession, mapping: MappingPlan, source: MappingSource) -> bool:
    if source.uses_spark_reader or is_local_path(source.path):
        return False
    if has_packed_suffix(source.path):
        return True
    if source.format == "parquet":
        return _has_unreadable_parquet_types(spark, source.path)
    if source.format == "csv" and TITLE_FIELD in find_columns_used_by_mapping(mapping, source.name).names:
        return True
    # A suffix such as `.csv` tells what the files are, and saves a listing.
    if source.format not in ("csv", "json", "jsonl") or PurePosixPath(source.path).suffix[1:].isalpha():
        return False
    return any(map(has_packed_suffix, list_files(spark, source.path)))


def _has_unreadable_parquet_types(spark: SparkSession, path: str) -> bool:
    try:
        _ = load_columnar_files(spark, "parquet", list(list_data_files(spark, path))).schema
    except (PySparkException, Py4JError) as error:
        return bool(_PARQUET_TYPE_ERROR_REGEX.search(str(error)))  # The reader reports any other error.
    return False


def _download(spark: SparkSession, source: MappingSource, stack: ExitStack) -> MappingSource:
    if not has_jvm(spark):
        raise SourceError(f"{source.path} must be unpacked or converted, which is not possible over Spark Connect")
    uris = list_files(spark, source.path)
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="triplewire-")))
    base = find_common_path_prefix(spark, source.path)
    originals = {}
    for uri in uris:
        target = folder / relative_file_path(base, uri)
        if target.exists():
            raise SourceError(f"{source.name} has two files named {target.name}: import them separately")
        with translate_read_errors(f"{uri} can't be downloaded"):
            download_file(spark, uri, target)
        originals[target] = unquote(uri)
    downloaded = redirect_source(source, folder, originals)
    stack.enter_context(downloaded.origins.restore_names_in_errors())
    return downloaded


def _share(spark: SparkSession, source: MappingSource, shared_folder: str | None, stack: ExitStack) -> MappingSource:
    """Return an unpacked source with a path that the executors can read."""
    if has_local_executors(spark):
        return source
    if shared_folder is None or not has_jvm(spark):
        _check_executors_can_read(spark, source)
        return source
    folder = HadoopFolder(spark, shared_folder)
    name = f"unpacked-{uuid4().hex[:12]}"

    @stack.callback
    def remove_copy() -> None:
        with suppress(HistoryError, Py4JError, OSError):  # At the end of the process, Java may be gone.
            folder.remove(name)

    folder.upload(Path(source.path), name)
    path = folder.path_of(name)
    origins = replace(source.origins, folder=display_path(path))
    stack.enter_context(origins.restore_names_in_errors())
    return replace(source, path=path, origins=origins)


def _check_executors_can_read(spark: SparkSession, source: MappingSource) -> None:
    """Read an unpacked file in a task, which succeeds if the executors run on this machine or share its folder."""
    try:
        paths = to_spark_reader_paths(list_files(spark, source.path))
        spark.read.text(paths).select(F.length("value")).first()
    except (PySparkException, Py4JError, SourceError) as error:
        raise SourceError(
            f"{source.name} was unpacked into a temporary folder that Spark's executors cannot read: "
            "set TMPDIR to a folder that all machines share"
            + (", or pass shared_folder to map_to_quads" if has_jvm(spark) else "")
        ) from error
