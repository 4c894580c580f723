"""Opens a source of the plan as a table, whatever its format."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from py4j.protocol import Py4JJavaError
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.journal.source import JOURNAL, register
from triplewire.clients.historic.plan import Source

from .csv_files import csv_table
from .csv_layout import Wanted
from .files import size_of
from .items import items_table
from .json_files import json_lines_table, json_table
from .table import BLOCK, FAULT, FILE, PLACE, RAW, ROW, Table


def columnar_table(spark: SparkSession, source: Source) -> Table:
    """The rows of the files; a row's line is its number within its file.

    Raises:
        SourceError: there are none, or they are of another format.
    """
    try:
        read = spark.read.format(source.format).load(source.path)
        files = read.inputFiles()
    except PySparkException as error:
        raise _unreadable(source, error.getMessage()) from error
    except Py4JJavaError as error:
        raise _unreadable(source, error.java_exception.getMessage()) from error
    if not files or not read.columns:
        raise SourceError(f"{source.path}: there are no files in it")
    row = F.struct("*")
    if source.format == "parquet":
        place, block = F.col("_metadata.row_index"), F.lit(0).cast("bigint")
    else:
        place, block = F.monotonically_increasing_id(), F.col("_metadata.file_block_start")
    frame = read.select(
        row.alias(ROW), F.col("_metadata.file_path").alias(FILE), block.alias(BLOCK), place.alias(PLACE)
    )
    rows = frame.withColumns({RAW: F.to_json(ROW), FAULT: F.lit(None).cast("string")})
    return Table(source, rows, frame.select(FILE, BLOCK, PLACE), bytes=size_of(spark, list(files)) * 3)


def _unreadable(source: Source, why: object) -> SourceError:
    return SourceError(f"{source.path} can't be read as {source.format}: {why!s:.300}")


def journal_table(spark: SparkSession, source: Source) -> Table:
    """The changes in the journal of a broker's directory; a row's line is the change's sequence number.

    Raises:
        OriginError: there is no journal.
    """
    register(spark)
    changes = spark.read.format(JOURNAL).option("data", source.path).load()
    row = F.struct("*")
    frame = changes.select(
        row.alias(ROW),
        F.lit(source.path).alias(FILE),
        F.lit(0).cast("bigint").alias(BLOCK),
        (F.col("sequence") - 1).alias(PLACE),
    )
    rows = frame.withColumns({RAW: F.to_json(ROW), FAULT: F.lit(None).cast("string")})
    return Table(source, rows, frame.select(FILE, BLOCK, PLACE))


READERS: Final[dict[str, Callable[[SparkSession, Source], Table]]] = {
    "json": json_table,
    "jsonl": json_lines_table,
    "parquet": columnar_table,
    "orc": columnar_table,
    "items": items_table,
    "journal": journal_table,
}


def table_of(spark: SparkSession, source: Source, wanted: Wanted = Wanted()) -> Table:  # noqa: B008 - it is frozen
    """The rows of a source; by the `wanted` columns a CSV file's header is found.

    Raises:
        SourceError: its format is not known, there is nothing at its path, or it is not of its format.
    """
    reader = READERS.get(source.format)
    if reader is None and source.format != "csv":
        raise SourceError(f"{source.name}: the format {source.format!r} is none of csv, {', '.join(READERS)}")
    pin_splits(spark)
    # A mapping's names are exact, and a file may have both `Time` and `time`.
    spark.conf.set("spark.sql.caseSensitive", "true")
    return csv_table(spark, source, wanted) if reader is None else reader(spark, source)


def pin_splits(spark: SparkSession) -> None:
    """Files are cut at the same places each time they are read, also when executors come and go between."""
    setting = "spark.sql.files.minPartitionNum"
    if spark.conf.get(setting, None) is None:
        spark.conf.set(setting, str(spark.sparkContext.defaultParallelism))
