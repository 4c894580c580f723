"""Gives each row of a file a position that is the same in every Spark job that reads the frame.

Spark's readers of text and ORC do not number rows. The position is therefore the offset of the row's split, and a
counter of the task. Both depend on how Spark splits the files, which it decides for each query from the cores that the
cluster has at that moment. But one query finds the rows of a repeated hour and another maps them, and a rejected row
gets its line number from a second read.

So the files are split once, when the source is opened, and all queries read these partitions. Spark Connect has no
means for that. There the rows of each file are sorted and numbered, which costs a shuffle.
"""

from __future__ import annotations

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from triplewire.clients.historic.spark.internals import has_jvm, pin_partitions

from .table import FILE_SPLIT_OFFSET_COLUMN, FILE_URI_COLUMN, ROW_INDEX_COLUMN


def select_with_positions(scan: DataFrame, *columns: Column) -> DataFrame:
    """Select `columns` from a frame that `spark.read` has returned, and add the position columns of a `SourceTable`."""
    rows = scan.select(
        *columns,
        F.col("_metadata.file_path").alias(FILE_URI_COLUMN),
        F.col("_metadata.file_block_start").alias(FILE_SPLIT_OFFSET_COLUMN),
        F.monotonically_increasing_id().alias(ROW_INDEX_COLUMN),
    )
    return pin_partitions(rows) if has_jvm(scan.sparkSession) else _number_rows_by_file(rows)


def _number_rows_by_file(rows: DataFrame) -> DataFrame:
    file_order = Window.partitionBy(FILE_URI_COLUMN).orderBy(FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN)
    numbered = rows.withColumn(ROW_INDEX_COLUMN, F.row_number().over(file_order).cast("bigint"))
    # Without the hint, one task would map all rows of a large file.
    return numbered.withColumn(FILE_SPLIT_OFFSET_COLUMN, F.lit(0).cast("bigint")).hint("rebalance")
