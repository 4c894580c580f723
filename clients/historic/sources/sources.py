"""Opens a source of a plan as a table, with the reader for its format."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.journal.source import JOURNAL_SPARK_FORMAT_NAME, register_spark_data_sources
from triplewire.clients.historic.plan import MappingSource

from .csv_files import read_csv_table
from .csv_layout import ExpectedColumns
from .files import estimate_total_bytes
from .items import read_events_table
from .json_files import read_json_lines_table, read_json_table
from .table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
)


def read_parquet_or_orc_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read Parquet or ORC files. The line number of a row is its number within its file.

    Raises:
        SourceError: There are no files, or they have another format.
    """
    try:
        loaded = spark.read.format(source.format).load(source.path)
        files = loaded.inputFiles()
    except PySparkException as error:
        raise _unreadable_source_error(source, error.getMessage()) from error
    except Py4JJavaError as error:
        raise _unreadable_source_error(source, error.java_exception.getMessage()) from error
    if not files or not loaded.columns:
        raise SourceError(f"{source.path}: there are no files in it")
    row = F.struct("*")
    if source.format == "parquet":
        index, block = F.col("_metadata.row_index"), F.lit(0).cast("bigint")
    else:
        index, block = F.monotonically_increasing_id(), F.col("_metadata.file_block_start")
    frame = loaded.select(
        row.alias(PARSED_ROW_COLUMN),
        F.col("_metadata.file_path").alias(FILE_URI_COLUMN),
        block.alias(FILE_SPLIT_OFFSET_COLUMN),
        index.alias(ROW_INDEX_COLUMN),
    )
    rows = frame.withColumns(
        {RAW_TEXT_COLUMN: F.to_json(PARSED_ROW_COLUMN), PARSE_ERROR_COLUMN: F.lit(None).cast("string")}
    )
    return SourceTable(
        source,
        rows,
        frame.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN),
        estimated_bytes=estimate_total_bytes(spark, list(files)) * 3,
    )


def _unreadable_source_error(source: MappingSource, cause: object) -> SourceError:
    return SourceError(f"{source.path} can't be read as {source.format}: {cause!s:.300}")


def read_journal_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read the changes in the journal of a data directory. The line number of a row is the change's sequence number.

    Raises:
        JournalReadError: There is no journal.
    """
    register_spark_data_sources(spark)
    changes = spark.read.format(JOURNAL_SPARK_FORMAT_NAME).option("data", source.path).load()
    row = F.struct("*")
    frame = changes.select(
        row.alias(PARSED_ROW_COLUMN),
        F.lit(source.path).alias(FILE_URI_COLUMN),
        F.lit(0).cast("bigint").alias(FILE_SPLIT_OFFSET_COLUMN),
        (F.col("sequence") - 1).alias(ROW_INDEX_COLUMN),
    )
    rows = frame.withColumns(
        {RAW_TEXT_COLUMN: F.to_json(PARSED_ROW_COLUMN), PARSE_ERROR_COLUMN: F.lit(None).cast("string")}
    )
    return SourceTable(
        source, rows, frame.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN)
    )


READERS_BY_FORMAT: Final[dict[str, Callable[[SparkSession, MappingSource], SourceTable]]] = {
    "json": read_json_table,
    "jsonl": read_json_lines_table,
    "parquet": read_parquet_or_orc_table,
    "orc": read_parquet_or_orc_table,
    "items": read_events_table,
    "journal": read_journal_table,
}


def open_source_table(
    spark: SparkSession,
    source: MappingSource,
    expected: ExpectedColumns = ExpectedColumns(),  # noqa: B008 - the default is immutable
) -> SourceTable:
    """Open a source as a table. The `expected` columns help to find the header of a CSV file.

    Raises:
        SourceError: The format is unknown, the path has no files, or the files have another format.
    """
    reader = READERS_BY_FORMAT.get(source.format)
    if reader is None and source.format != "csv":
        raise SourceError(
            f"{source.name}: the format {source.format!r} is not one of csv, {', '.join(READERS_BY_FORMAT)}"
        )
    make_file_splits_deterministic(spark)
    # Column names are case-sensitive, because a file may have both `Time` and `time`.
    spark.conf.set("spark.sql.caseSensitive", "true")
    return read_csv_table(spark, source, expected) if reader is None else reader(spark, source)


def make_file_splits_deterministic(spark: SparkSession) -> None:
    """Make Spark split files at the same offsets on every read, even if the number of executors changes."""
    setting = "spark.sql.files.minPartitionNum"
    if spark.conf.get(setting, None) is None:
        spark.conf.set(setting, str(spark.sparkContext.defaultParallelism))
