"""The quarantine: the rejected rows of a mapping run, with their locations, reasons and raw text.

The mapping emits rejected rows as JSON objects beside the quads (see `execution/execution.py`). They are
written as sorted JSON lines with the keys `file`, `line`, `source`, `reasons`, `why` (the offending value and
what was expected) and `raw`.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import reduce
from typing import Final
from urllib.parse import quote

from pyspark.sql import DataFrame, SparkSession, Window
from pyspark.sql import functions as F

from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.sources.files import read_file_head
from triplewire.clients.historic.sources.shared_files import has_local_executors
from triplewire.clients.historic.sources.table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    LINES_PER_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
)
from triplewire.clients.historic.spark.hadoop import HadoopFolder

from .parts import MappingRunOutput
from .quarantine_folder import (
    MAX_REJECTED_ROW_TEXT_CHARS,
    describe_example_per_reason,
    select_quarantine_files,
    write_local_quarantine,
)
from .sorting import REJECTED_ROWS_OUTPUT_KIND

_REJECTED_ROW_SCHEMA: Final = (
    f"source string, {FILE_URI_COLUMN} string, {FILE_SPLIT_OFFSET_COLUMN} bigint, {ROW_INDEX_COLUMN} bigint, "
    f"reasons array<string>, why array<string>, {RAW_TEXT_COLUMN} string, position int"
)
_COUNTED_KEY: Final = "counted"


class RejectedRowQuarantine:
    """The source rows that a mapping run could not convert to quads, for counting and for writing to a folder."""

    def __init__(self, spark: SparkSession, output: MappingRunOutput, source_tables: Sequence[SourceTable]) -> None:
        self._spark = spark
        self._source_tables = source_tables
        self._rows: DataFrame | None = None
        self._row_counts_by_reason: dict[str | None, int] = {}
        if output.has_output_kind(REJECTED_ROWS_OUTPUT_KIND):
            lines = spark.read.text(output.path_of_output_kind(REJECTED_ROWS_OUTPUT_KIND))
            self._rows = merge_rejections(lines, "value")
            self._row_counts_by_reason = _count_rows_by_rejection_reason(self._rows)
        # The statistics count an unpivoted row if its first value is valid, whatever the other values are.
        self.rows_counted_in_statistics = self._row_counts_by_reason.pop(_COUNTED_KEY, 0)

    def count_rejections(self) -> tuple[int, dict[str, int]]:
        """Return the number of rejected rows, and the number of rows for each reason."""
        reasons = {reason: count for reason, count in self._row_counts_by_reason.items() if reason is not None}
        return self._row_counts_by_reason.get(None, 0), dict(sorted(reasons.items()))

    def build_rejected_rows_dataframe(self) -> DataFrame | None:
        """Return the rejected rows with their line numbers, or None if there are none."""
        return None if self._rows is None else locate_rejected_rows(self._rows, self._source_tables)

    def read_example_per_reason(self, path: str) -> dict[str, str]:
        """Return one example row for each rejection reason, as `file:line: problem`, from the rows saved at `path`."""
        folder = HadoopFolder(self._spark, path)
        return describe_example_per_reason(
            json.loads(line)
            for name in folder.list_names(prefix="part-")
            for line in read_file_head(self._spark, f"{folder.uri}/{name}").splitlines()
        )

    def write(self, path: str) -> None:
        """Write the rejected rows as JSON lines, sorted by file and line, in place of an earlier quarantine.

        Raises:
            HistoryError: The folder has other files.
        """
        rows = self.build_rejected_rows_dataframe()
        if rows is None:
            return
        folder = HadoopFolder(self._spark, path)
        # Rows of tables have no line, and are sorted by their text.
        ordered = rows.coalesce(1).sortWithinPartitions(FILE_URI_COLUMN, "line", "source", RAW_TEXT_COLUMN)
        if is_local_path(folder.uri) and "://" not in path and not has_local_executors(self._spark):
            # An executor would write to its own disk. Only a file: URL says that all machines share the folder.
            write_local_quarantine(to_local_path(folder.uri), (row.asDict() for row in ordered.toLocalIterator()))
            return
        for name in check_quarantine(self._spark, path):
            folder.remove(name)
        ordered.write.mode("append").json(path, compression="none")


def check_quarantine(spark: SparkSession, path: str) -> list[str]:
    """Check that a folder is missing, empty or an earlier quarantine, and return the names of that one's files.

    Raises:
        HistoryError: The folder has any other file, or cannot be read.
    """
    folder = HadoopFolder(spark, path)
    return select_quarantine_files(
        path, folder.list_names(), lambda name: read_file_head(spark, f"{folder.uri}/{quote(name)}")
    )


def merge_rejections(rejections: DataFrame, column: str) -> DataFrame:
    """Parse the JSON descriptions of rejections in `column`, and merge those that belong to the same source row."""
    rows = rejections.select(F.from_json(column, _REJECTED_ROW_SCHEMA).alias("r")).select("r.*")
    return rows.groupBy("source", FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN, RAW_TEXT_COLUMN).agg(
        *[F.sort_array(F.array_distinct(F.flatten(F.collect_list(name)))).alias(name) for name in ("reasons", "why")],
        F.min("position").alias("position"),
    )


def locate_rejected_rows(rows: DataFrame, tables: Sequence[SourceTable]) -> DataFrame:
    """Convert the result of `merge_rejections` to the columns of the quarantine, which include the line number."""
    frames = [add_line_numbers(rows.where(F.col("source") == table.mapping_source.name), table) for table in tables]
    raw_text = F.substring(RAW_TEXT_COLUMN, 1, MAX_REJECTED_ROW_TEXT_CHARS).alias(RAW_TEXT_COLUMN)
    return reduce(lambda left, right: left.unionByName(right), frames).select(
        FILE_URI_COLUMN, "line", "source", "reasons", "why", raw_text
    )


def _count_rows_by_rejection_reason(rows: DataFrame) -> dict[str | None, int]:
    """Count the rows for each reason. The key None has the total."""
    reasons = F.array_append(F.col("reasons"), F.lit(None).cast("string"))
    reasons = F.when(F.col("position") > 0, F.array_append(reasons, _COUNTED_KEY)).otherwise(reasons)
    counts = rows.select(F.explode(reasons).alias("reason")).groupBy("reason").count().toLocalIterator()
    return {row["reason"]: row["count"] for row in counts}


def add_line_numbers(rows: DataFrame, table: SourceTable) -> DataFrame:
    """Add a column `line` with each row's 1-based line number in its source file, or null if that is unknown.

    The rows must have the location columns `file`, `block` and `place`.

    Counting lines during the first read would limit each file to one task. So a row records only the byte
    offset of its split and a consecutive index within the split. This function counts the lines of the
    preceding splits, only in the files that `rows` refers to.
    """
    files = rows.select(FILE_URI_COLUMN).distinct()
    lines = table.line_locations.join(F.broadcast(files), FILE_URI_COLUMN, "left_semi")
    if LINES_PER_ROW_COLUMN in lines.columns:
        return _add_multiline_row_line_numbers(rows, lines)
    splits = lines.groupBy(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN).agg(
        F.min(ROW_INDEX_COLUMN).alias("_first"), F.count("*").alias("_count")
    )
    preceding = (
        Window.partitionBy(FILE_URI_COLUMN).orderBy(FILE_SPLIT_OFFSET_COLUMN).rowsBetween(Window.unboundedPreceding, -1)
    )
    starts = splits.withColumn("_before", F.coalesce(F.sum("_count").over(preceding), F.lit(0)))
    # Rows of JSON documents and Parquet files are numbered from the start of the file; there, only rows are
    # counted.
    joined = rows.join(F.broadcast(starts), [FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN], "left")
    line = F.col("_before") + F.col(ROW_INDEX_COLUMN) - F.col("_first") + 1
    return joined.withColumn("line", line).drop("_first", "_count", "_before")


def _add_multiline_row_line_numbers(rows: DataFrame, lines: DataFrame) -> DataFrame:
    """Add the line number at which each row starts, for files whose rows can span several lines or share one."""
    position = (FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN)
    preceding = Window.partitionBy(FILE_URI_COLUMN).orderBy(*position).rowsBetween(Window.unboundedPreceding, -1)
    starts = lines.select(
        FILE_URI_COLUMN,
        *position,
        F.coalesce(F.sum(LINES_PER_ROW_COLUMN).over(preceding), F.lit(0)).alias("_before"),
    )
    joined = rows.join(starts, [FILE_URI_COLUMN, *position], "left")
    return joined.withColumn("line", F.col("_before") + 1).drop("_before")
