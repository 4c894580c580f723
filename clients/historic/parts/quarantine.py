"""Keeps the rows that make no quads: where each stood, why, and its text.

They come out of the mapping as JSON objects beside the quads (`clients/historic/execution/execution.py`), and are kept as such, in order: `file`, `line`,
`source`, `reasons`, `why` (what was expected instead of which value), `raw`.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import reduce
from typing import Any, Final

from pyspark.sql import DataFrame, SparkSession, Window
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.sources.files import shown, start_of
from triplewire.clients.historic.sources.table import BLOCK, FILE, HEIGHT, PLACE, RAW, Table
from triplewire.clients.historic.spark.hadoop import Folder

from .parts import Written
from .sorting import REJECTED

_SCHEMA: Final = f"source string, {FILE} string, {BLOCK} bigint, {PLACE} bigint, reasons array<string>, why array<string>, {RAW} string"
# A row's text is for people to look at; what is longer is cut there.
LONGEST_RAW: Final = 10_000
_SHOWN: Final = 60


class Quarantine:
    """The rejected rows of one run."""

    def __init__(self, spark: SparkSession, written: Written, tables: Sequence[Table]) -> None:
        self._spark = spark
        self._tables = tables
        self._rows: DataFrame | None = None
        self._counts: dict[str | None, int] = {}
        if written.has(REJECTED):
            lines = spark.read.text(written.of(REJECTED))
            self._rows = lines.select(F.from_json("value", _SCHEMA).alias("r")).select("r.*")
            self._counts = _counted(self._rows)

    def counts(self) -> tuple[int, dict[str, int]]:
        """How many rows there are, and how many have each reason."""
        reasons = {reason: count for reason, count in self._counts.items() if reason is not None}
        return self._counts.get(None, 0), dict(sorted(reasons.items()))

    def frame(self) -> DataFrame | None:
        """The rows with their lines; None where there are none."""
        if self._rows is None:
            return None
        found = [
            numbered(self._rows.where(F.col("source") == table.source.name), table) for table in self._tables
        ]
        rows = reduce(lambda one, other: one.unionByName(other), found)
        return rows.select(
            FILE, "line", "source", "reasons", "why", F.substring(RAW, 1, LONGEST_RAW).alias(RAW)
        )

    def examples(self, path: str) -> dict[str, str]:
        """For each reason the first row that was written there, in words."""
        found: dict[str, str] = {}
        folder = Folder(self._spark, path)
        for name in folder.names(start="part-"):
            for line in start_of(self._spark, f"{folder.uri}/{name}").splitlines():
                row = json.loads(line)
                for reason in row["reasons"]:
                    found.setdefault(reason, f"{shown(row['file'])}:{row.get('line', '?')}: {_words(row)}")
        return found

    def write(self, path: str) -> None:
        """As lines of JSON, sorted by file and line; whatever was there is replaced."""
        rows = self.frame()
        if rows is not None:
            rows.coalesce(1).sortWithinPartitions(FILE, "line").write.mode("overwrite").json(path)


def _words(row: dict[str, Any]) -> str:
    return "; ".join(row["why"]) or repr(row["raw"][:_SHOWN])


def _counted(rows: DataFrame) -> dict[str | None, int]:
    """How many rows have each reason; None is for all rows."""
    reasons = F.array_append(F.col("reasons"), F.lit(None).cast("string"))
    counted = rows.select(F.explode(reasons).alias("reason")).groupBy("reason").count().toLocalIterator()
    return {row["reason"]: row["count"] for row in counted}


def numbered(rows: DataFrame, table: Table) -> DataFrame:
    """The rows (with `file`, `block` and `place`) with a column `line`, from 1; null where it can't be told any more.

    Counting lines while they are read would bind each file to one task.  So a row only has the byte at which its split begins and
    a number that grows by one from row to row; here the lines of the splits before are counted, in files that have such rows.
    """
    files = rows.select(FILE).distinct()
    lines = table.lines.join(F.broadcast(files), FILE, "left_semi")
    if HEIGHT in lines.columns:
        return _by_height(rows, lines)
    splits = lines.groupBy(FILE, BLOCK).agg(F.min(PLACE).alias("_first"), F.count("*").alias("_count"))
    before = Window.partitionBy(FILE).orderBy(BLOCK).rowsBetween(Window.unboundedPreceding, -1)
    starts = splits.withColumn("_before", F.coalesce(F.sum("_count").over(before), F.lit(0)))
    # Rows of a JSON document and of Parquet are numbered from the start; what is not read there is no row.
    found = rows.join(F.broadcast(starts), [FILE, BLOCK], "left")
    line = F.col("_before") + F.col(PLACE) - F.col("_first") + 1
    return found.withColumn("line", line).drop("_first", "_count", "_before")


def _by_height(rows: DataFrame, lines: DataFrame) -> DataFrame:
    """Rows that take several lines: the heights of all rows before them are added up."""
    before = Window.partitionBy(FILE).orderBy(PLACE).rowsBetween(Window.unboundedPreceding, -1)
    starts = lines.select(FILE, PLACE, F.coalesce(F.sum(HEIGHT).over(before), F.lit(0)).alias("_before"))
    found = rows.join(starts, [FILE, PLACE], "left")
    return found.withColumn("line", F.col("_before") + 1).drop("_before")
