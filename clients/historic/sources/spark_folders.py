"""Makes Spark read a folder whole: with its subfolders, and with the partition columns of `partitions.py`."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import PurePath, PurePosixPath
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import DataFrame, DataFrameReader, SparkSession
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import display_path
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.spark.hadoop import open_hadoop_path
from triplewire.clients.historic.spark.internals import has_jvm

from .files import estimate_file_sizes, list_files, to_spark_reader_paths
from .lake_tables import has_local_match, refuse_lake_tables
from .local_files import is_hidden_name
from .partitions import Partitions, is_partition_name
from .table import FILE_URI_COLUMN, PARSED_ROW_COLUMN

SPARK_FILE_FORMATS: Final = ("csv", "json", "parquet", "orc", "avro", "xml", "text")
_FILE_SELECTION_OPTIONS: Final = {"recursivefilelookup", "pathglobfilter", "modifiedbefore", "modifiedafter"}
# The scheme is left out, because Spark writes the same URI as file:/a and as file:///a.
_FOLDER_IN_URI_PATTERN: Final = "^[^/]*/+(.*/|)[^/]*$"


def list_data_files(spark: SparkSession, path: str) -> dict[str, int]:
    """Return the URI and the estimated size of each non-empty file at a path.

    Raises:
        SourceError: There are no such files, or they belong to a Delta, Iceberg or Hudi table.
    """
    # Spark also lists Parquet's summary files, such as `_metadata`.
    uris = [uri for uri in list_files(spark, path) if not is_hidden_name(_to_path(uri).name)]
    sizes = {uri: size for uri, size in estimate_file_sizes(spark, uris).items() if size}
    if not sizes:
        raise SourceError(f"{display_path(path)}: all files are empty")
    files = list(map(_to_path, sizes))
    if [file.name for file in files] != [PurePath(path).name]:
        location = urlsplit(uris[0])
        if location.scheme == "file" and has_jvm(spark):
            refuse_lake_tables(files, has_local_match)
        else:
            root = f"{location.scheme}://{location.netloc}"
            refuse_lake_tables(files, partial(_has_remote_match, spark, root), root)
    return sizes


def load_columnar_files(spark: SparkSession, format_: str, uris: list[str]) -> DataFrame:
    """Read Parquet or ORC files with the union of their columns, and without partition columns."""
    return spark.read.format(format_).load(to_spark_reader_paths(uris), mergeSchema=True, recursiveFileLookup=True)


def add_partition_columns(frame: DataFrame, source_path: str, uris: Sequence[str]) -> DataFrame:
    """Add to each row of a `SourceTable`'s frame the columns that the folders of its file state."""
    partitions = Partitions(source_path, map(_to_path, uris))
    if not partitions.types:
        return frame
    cells_by_folder = {
        re.sub(_FOLDER_IN_URI_PATTERN, r"\1", uri): partitions.read_cells(_to_path(uri).parent) for uri in uris
    }
    entries = F.explode(F.from_json(F.lit(json.dumps(cells_by_folder)), "map<string, map<string, string>>"))
    folders = F.broadcast(frame.sparkSession.range(1).select(entries.alias("_folder", "_cells")))
    own_columns = frame.select(f"{PARSED_ROW_COLUMN}.*").columns
    cells = {name: F.col(PARSED_ROW_COLUMN).getField(name) for name in own_columns}
    for name, type_ in partitions.types.items():
        cell = F.try_element_at("_cells", F.lit(name)).cast(type_)
        if name in partitions.partial_columns and name in cells:
            cell = F.coalesce(cell, cells[name].cast(type_))
        cells[name] = cell
    return (
        frame.withColumn("_folder", F.regexp_extract(FILE_URI_COLUMN, _FOLDER_IN_URI_PATTERN, 1))
        .join(folders, "_folder", "left")
        .withColumn(PARSED_ROW_COLUMN, F.struct(*(cell.alias(name) for name, cell in cells.items())))
        .drop("_folder", "_cells")
    )


def load_files_with_options(spark: SparkSession, reader: DataFrameReader, source: MappingSource) -> DataFrame:
    """Load files with Spark's own reader, and keep the spelling of a folder's partitions.

    Raises:
        SourceError: The reader would skip a file although no option selects files, or `list_data_files` fails.
    """
    frame = reader.load(source.path)
    options = {name.lower(): value.lower() for name, value in source.options}
    if any(name.startswith("fs.") for name in options):
        return frame  # Only this reader has the file system's settings, such as its credentials.
    files = list(map(_to_path, list_data_files(spark, source.path)))
    # Spark finds no partitions in a recursive lookup, nor in the names that a glob matches.
    finds_partitions = options.get("recursivefilelookup") != "true" and not re.search(r"[\[{*?]", source.path)
    partitions = Partitions(source.path, files if finds_partitions else ())
    if _FILE_SELECTION_OPTIONS.isdisjoint(options):
        listed_files = set(map(_to_path, frame.inputFiles()))
        for file in files:
            # Spark lists a file beside partitions, but does not read it.
            if file not in listed_files or (partitions.types and not partitions.list_names(file.parent)):
                raise SourceError(f"Spark's reader would skip {file}: add recursiveFileLookup = true to `options`")
    fields = [
        T.StructField(field.name, T.StringType()) if partitions.types.get(field.name) == "string" else field
        for field in frame.schema
    ]
    return frame if fields == frame.schema.fields else reader.schema(T.StructType(fields)).load(source.path)


def _to_path(uri: str) -> PurePath:
    return PurePosixPath(unquote(urlsplit(uri).path))


def _has_remote_match(spark: SparkSession, root: str, folder: PurePath, pattern: str) -> bool:
    if is_partition_name(folder.name):  # A lake has thousands of partitions, and each check is a request.
        return False
    (escaped_folder,) = to_spark_reader_paths([quote(str(folder).rstrip("/"))])
    glob = f"{escaped_folder}/{pattern}"
    with suppress(PySparkException, Py4JJavaError):  # The user need not have access to the folders above the source.
        if not has_jvm(spark):
            return bool(spark.read.format("binaryFile").load(root + glob).inputFiles())
        file_system, path = open_hadoop_path(spark, root + quote(glob))
        return bool(file_system.globStatus(path))
    return False
