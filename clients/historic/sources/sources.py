"""Opens a source of a plan as a table, with the reader for its format."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.spark.failures import translate_read_errors

from .csv_files import read_csv_table
from .csv_layout import ExpectedColumns
from .items import read_events_table
from .json_files import read_json_lines_table, read_json_table
from .positions import select_with_positions
from .spark_folders import (
    SPARK_FILE_FORMATS,
    add_partition_columns,
    list_data_files,
    load_columnar_files,
    load_files_with_options,
)
from .table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
)

# The size of a table is unknown. This value has one row in a thousand sampled to choose the parts.
_ASSUMED_DATAFRAME_BYTES: Final = 1 << 30


def read_parquet_or_orc_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read Parquet or ORC files with the union of their columns. A row's line number is its number within its file.

    Raises:
        SourceError: There are no files, they have another format, or they belong to a table with a log.
    """
    sizes = list_data_files(spark, source.path)
    with translate_read_errors(f"{source.path} can't be read as {source.format}"):
        loaded = load_columnar_files(spark, source.format, list(sizes))
        if not loaded.columns:
            raise SourceError(f"{source.path}: the files have no columns")
    row = _build_row(loaded).alias(PARSED_ROW_COLUMN)
    if source.format == "parquet":
        frame = loaded.select(
            row,
            F.col("_metadata.file_path").alias(FILE_URI_COLUMN),
            F.lit(0).cast("bigint").alias(FILE_SPLIT_OFFSET_COLUMN),
            F.col("_metadata.row_index").alias(ROW_INDEX_COLUMN),
        )
    else:
        frame = select_with_positions(loaded, row)
    rows = add_partition_columns(frame, source.path, list(sizes)).withColumns(
        {RAW_TEXT_COLUMN: F.to_json(PARSED_ROW_COLUMN), PARSE_ERROR_COLUMN: F.lit(None).cast("string")}
    )
    return SourceTable(
        source,
        rows,
        frame.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN),
        estimated_bytes=sum(sizes.values()) * 3,
    )


def read_spark_source_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read a table of Spark's catalog, or any format that `spark.read` knows, with the source's options.

    Raises:
        SourceError: Spark does not know the format, or cannot read the source.
    """
    if source.format == "dataframe":
        raise SourceError(f"{source.name}: the format is dataframe, so pass a DataFrame to map_to_quads")
    # By default, Spark reads a database's wall-clock times in the zone of the JVM, and not in the mapping's.
    defaults = {"preferTimestampNTZ": "true"} if source.format == "jdbc" else {}
    reader = spark.read.options(**defaults | dict(source.options))
    with translate_read_errors(f"{source.name} can't be read as {source.format}"):
        if source.format == "table":
            frame = reader.table(source.path)
        elif source.format in SPARK_FILE_FORMATS and source.path:
            frame = load_files_with_options(spark, reader.format(source.format), source)
        else:
            frame = reader.format(source.format).load(source.path or None)
        return wrap_dataframe(frame, source)


def wrap_dataframe(frame: DataFrame, source: MappingSource) -> SourceTable:
    """Return a table of the rows of a DataFrame.

    The source's name stands for their file, and they have no line numbers.

    Raises:
        SourceError: The DataFrame is a stream.
    """
    if frame.isStreaming:
        raise SourceError(f"{source.name}: the DataFrame is a stream: map each batch in foreachBatch")
    rows = frame.select(_build_row(frame).alias(PARSED_ROW_COLUMN)).withColumns(
        {
            FILE_URI_COLUMN: F.lit(source.name),
            FILE_SPLIT_OFFSET_COLUMN: F.lit(0).cast("bigint"),
            ROW_INDEX_COLUMN: F.monotonically_increasing_id(),
            RAW_TEXT_COLUMN: F.to_json(PARSED_ROW_COLUMN, {"timeZone": "UTC"}),
            PARSE_ERROR_COLUMN: F.lit(None).cast("string"),
        }
    )
    no_lines = rows.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN).limit(0)
    return SourceTable(source, rows, no_lines, estimated_bytes=_ASSUMED_DATAFRAME_BYTES, has_row_order=False)


def _build_row(frame: DataFrame) -> Column:
    """Return a struct of all columns, in which texts have no collation.

    RDF compares texts exactly, and Spark's functions refuse many collations, or a mix of two.
    """
    plain_schema = _remove_collations(frame.schema)
    return F.struct("*") if plain_schema == frame.schema else F.struct("*").cast(plain_schema)


def _remove_collations(data_type: T.DataType) -> T.DataType:
    match data_type:
        case T.StringType():
            return T.StringType()
        case T.ArrayType():
            return T.ArrayType(_remove_collations(data_type.elementType), data_type.containsNull)
        case T.MapType():
            key_type, value_type = _remove_collations(data_type.keyType), _remove_collations(data_type.valueType)
            return T.MapType(key_type, value_type, data_type.valueContainsNull)
        case T.StructType():
            return T.StructType(
                [
                    T.StructField(field.name, _remove_collations(field.dataType), field.nullable, field.metadata)
                    for field in data_type
                ]
            )
        case _:
            return data_type


def read_journal_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read the changes in the journal of a data directory. The line number of a row is the change's sequence number.

    Raises:
        JournalReadError: There is no journal.
    """
    # Imported here, because no other source needs the journal's readers.
    from triplewire.clients.historic.journal.source import JOURNAL_SPARK_FORMAT_NAME, register_spark_data_sources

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
    return SourceTable(source, rows, frame.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN))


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
    if source.uses_spark_reader:
        return read_spark_source_table(spark, source)
    return read_csv_table(spark, source, expected) if reader is None else reader(spark, source)
