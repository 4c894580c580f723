"""The quarantine: the rejected rows of a mapping run, with their locations, reasons and raw text.

The mapping emits rejected rows as JSON objects beside the quads (see `execution/execution.py`). They are
written as sorted JSON lines with the keys `file`, `line`, `source`, `reasons`, `why` (the offending value and
what was expected) and `raw`.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import reduce
from typing import Any, Final

from pyspark.sql import DataFrame, SparkSession, Window
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.sources.files import display_path, read_file_head
from triplewire.clients.historic.sources.table import BLOCK, FILE, HEIGHT, RAW, ROW_INDEX, SourceTable
from triplewire.clients.historic.spark.hadoop import HadoopFolder

from .parts import WrittenOutput
from .sorting import REJECTED_KIND

_REJECTION_SCHEMA: Final = f"source string, {FILE} string, {BLOCK} bigint, {ROW_INDEX} bigint, reasons array<string>, why array<string>, {RAW} string"
# The raw text is only for people to read, so a longer text is truncated.
MAX_RAW_CHARS: Final = 10_000
_MAX_EXAMPLE_CHARS: Final = 60


class Quarantine:
    """The rejected rows of one mapping run."""

    def __init__(self, spark: SparkSession, output: WrittenOutput, tables: Sequence[SourceTable]) -> None:
        self._spark = spark
        self._tables = tables
        self._rows: DataFrame | None = None
        self._counts: dict[str | None, int] = {}
        if output.has_kind(REJECTED_KIND):
            lines = spark.read.text(output.path_of_kind(REJECTED_KIND))
            self._rows = lines.select(F.from_json("value", _REJECTION_SCHEMA).alias("r")).select("r.*")
            self._counts = _count_by_reason(self._rows)

    def count_rejections(self) -> tuple[int, dict[str, int]]:
        """Return the number of rejected rows, and the number of rows for each reason."""
        reasons = {reason: count for reason, count in self._counts.items() if reason is not None}
        return self._counts.get(None, 0), dict(sorted(reasons.items()))

    def build_frame(self) -> DataFrame | None:
        """Return the rejected rows with their line numbers, or None if there are none."""
        if self._rows is None:
            return None
        frames = [
            add_line_numbers(self._rows.where(F.col("source") == table.source.name), table)
            for table in self._tables
        ]
        rows = reduce(lambda left, right: left.unionByName(right), frames)
        return rows.select(
            FILE, "line", "source", "reasons", "why", F.substring(RAW, 1, MAX_RAW_CHARS).alias(RAW)
        )

    def read_examples(self, path: str) -> dict[str, str]:
        """Return a description of the first row for each reason, read from the quarantine at `path`."""
        examples: dict[str, str] = {}
        folder = HadoopFolder(self._spark, path)
        for name in folder.list_names(prefix="part-"):
            for line in read_file_head(self._spark, f"{folder.uri}/{name}").splitlines():
                row = json.loads(line)
                for reason in row["reasons"]:
                    examples.setdefault(
                        reason,
                        f"{display_path(row['file'])}:{row.get('line', '?')}: {_describe_rejection(row)}",
                    )
        return examples

    def write(self, path: str) -> None:
        """Write the rejected rows as JSON lines, sorted by file and line, replacing the folder's content."""
        rows = self.build_frame()
        if rows is not None:
            rows.coalesce(1).sortWithinPartitions(FILE, "line").write.mode("overwrite").json(path)


def _describe_rejection(row: dict[str, Any]) -> str:
    return "; ".join(row["why"]) or repr(row["raw"][:_MAX_EXAMPLE_CHARS])


def _count_by_reason(rows: DataFrame) -> dict[str | None, int]:
    """Count the rows for each reason. The key None has the total."""
    reasons = F.array_append(F.col("reasons"), F.lit(None).cast("string"))
    counts = rows.select(F.explode(reasons).alias("reason")).groupBy("reason").count().toLocalIterator()
    return {row["reason"]: row["count"] for row in counts}


def add_line_numbers(rows: DataFrame, table: SourceTable) -> DataFrame:
    """Add a 1-based column `line` to rows that have `file`, `block` and `place`. It is null if the line cannot be determined.

    Counting lines during the first read would limit each file to one task. So a row records only the byte
    offset of its split and a consecutive index within the split. This function counts the lines of the
    preceding splits, only in the files that `rows` refers to.
    """
    files = rows.select(FILE).distinct()
    lines = table.lines.join(F.broadcast(files), FILE, "left_semi")
    if HEIGHT in lines.columns:
        return _add_multiline_numbers(rows, lines)
    splits = lines.groupBy(FILE, BLOCK).agg(F.min(ROW_INDEX).alias("_first"), F.count("*").alias("_count"))
    preceding = Window.partitionBy(FILE).orderBy(BLOCK).rowsBetween(Window.unboundedPreceding, -1)
    starts = splits.withColumn("_before", F.coalesce(F.sum("_count").over(preceding), F.lit(0)))
    # Rows of JSON documents and Parquet files are numbered from the start of the file; there, only rows are
    # counted.
    joined = rows.join(F.broadcast(starts), [FILE, BLOCK], "left")
    line = F.col("_before") + F.col(ROW_INDEX) - F.col("_first") + 1
    return joined.withColumn("line", line).drop("_first", "_count", "_before")


def _add_multiline_numbers(rows: DataFrame, lines: DataFrame) -> DataFrame:
    """Number rows that can span several lines, by adding up the heights of all preceding rows."""
    preceding = Window.partitionBy(FILE).orderBy(ROW_INDEX).rowsBetween(Window.unboundedPreceding, -1)
    starts = lines.select(
        FILE, ROW_INDEX, F.coalesce(F.sum(HEIGHT).over(preceding), F.lit(0)).alias("_before")
    )
    joined = rows.join(starts, [FILE, ROW_INDEX], "left")
    return joined.withColumn("line", F.col("_before") + 1).drop("_before")
