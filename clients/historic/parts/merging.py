"""Merges the records (`execution/records.py`) of one subject into the lines of a part: quads, or one point.

A merged record keeps the columns that the report reads, and gains those that are named here.
"""

from __future__ import annotations

from typing import Final, Protocol

from pyspark.sql import Column, DataFrame, GroupedData
from pyspark.sql import functions as F

from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION_COLUMN,
    MAXIMUM_COLUMN,
    MINIMUM_COLUMN,
    OBSERVATION_TIME_COLUMN,
    PROPERTY_IRI_COLUMN,
    QUAD_COUNT_COLUMN,
    QUADS_COLUMN,
    REPEATED_QUAD_COUNT_COLUMN,
    SENSOR_IRI_COLUMN,
    SOURCE_ROW_COUNT_COLUMN,
    SUBJECT_COLUMN,
)
from triplewire.clients.historic.lexical import SOSA_SIMPLE_RESULT
from triplewire.clients.historic.part_files import NQUADS_FORMAT, POINTS_FORMAT
from triplewire.clients.historic.sources.table import ROW_ORDER_COLUMNS

TEXT_COLUMN: Final = "text"
"""The subject's lines, separated by line feeds."""
LINE_COUNT_COLUMN: Final = "lines"
DUPLICATE_COUNT_COLUMN: Final = "duplicates"
"""The number of quads or points that the merge dropped."""
CONFLICT_COLUMN: Final = "conflict"
"""The subject if several rows give it different results, and null otherwise."""


class RecordMerger(Protocol):
    """The steps of writing parts that depend on what the records hold."""

    part_format: str
    keeps_all_lines: bool
    """Whether a subject's lines are held in memory, so that a very large subject must be split."""

    def measure_record(self) -> Column:
        """Return the number of bytes that a record would take in a part."""

    def merge(self, records: GroupedData) -> DataFrame:
        """Return one merged record for each group."""


def aggregate_report_columns() -> list[Column]:
    """Return the aggregates that merge the columns for the report. Of several sensors or times, the greatest counts."""
    names = (IS_OBSERVATION_COLUMN, SENSOR_IRI_COLUMN, PROPERTY_IRI_COLUMN, OBSERVATION_TIME_COLUMN, MAXIMUM_COLUMN)
    return [
        *(F.max(name).alias(name) for name in names),
        F.min(MINIMUM_COLUMN).alias(MINIMUM_COLUMN),
        F.sum(SOURCE_ROW_COUNT_COLUMN).alias(SOURCE_ROW_COUNT_COLUMN),
    ]


class QuadMerger:
    """A `RecordMerger` that keeps all distinct quads, in byte order."""

    part_format = NQUADS_FORMAT
    keeps_all_lines = True

    def measure_record(self) -> Column:
        """Return the size of a record's quads."""
        return F.octet_length(QUADS_COLUMN) + 1

    def merge(self, records: GroupedData) -> DataFrame:
        """Merge the quads of each group. They are sorted again only if the records differ."""
        groups = records.agg(
            F.collect_set(QUADS_COLUMN).alias("variants"),
            F.max(QUAD_COUNT_COLUMN).alias(QUAD_COUNT_COLUMN),
            F.sum(F.col(QUAD_COUNT_COLUMN) + F.coalesce(REPEATED_QUAD_COUNT_COLUMN, F.lit(0))).alias("total"),
            *aggregate_report_columns(),
        )
        records_differ = F.size("variants") > 1
        sorted_lines = F.sort_array(F.array_distinct(F.split(F.array_join("variants", "\n"), "\n")))
        line_count = F.when(records_differ, F.size("sorted")).otherwise(F.col(QUAD_COUNT_COLUMN))
        text = F.when(records_differ, F.array_join("sorted", "\n")).otherwise(F.get("variants", F.lit(0)))
        result_count = F.regexp_count(text, F.lit(f"(?:^|\n)[^ ]+ {SOSA_SIMPLE_RESULT} "))
        return groups.withColumn("sorted", F.when(records_differ, sorted_lines)).withColumns(
            {
                TEXT_COLUMN: text,
                LINE_COUNT_COLUMN: line_count,
                DUPLICATE_COUNT_COLUMN: F.col("total") - line_count,
                CONFLICT_COLUMN: F.when(records_differ, F.when(result_count > 1, F.col(SUBJECT_COLUMN))),
            }
        )


class PointMerger:
    """A `RecordMerger` that keeps the value of the last row for each key and time."""

    part_format = POINTS_FORMAT
    keeps_all_lines = False

    def measure_record(self) -> Column:
        """Return the size of a point's line."""
        return F.octet_length(SUBJECT_COLUMN) + F.octet_length(QUADS_COLUMN) + 2

    def merge(self, records: GroupedData) -> DataFrame:
        """Choose the point of each group."""
        groups = records.agg(
            F.max(F.struct(*ROW_ORDER_COLUMNS, QUADS_COLUMN, MAXIMUM_COLUMN)).alias("last"),
            (F.min(QUADS_COLUMN) != F.max(QUADS_COLUMN)).alias("values_differ"),
            (F.count("*") - 1).alias(DUPLICATE_COUNT_COLUMN),
            *aggregate_report_columns(),
        )
        last = F.col("last")
        return groups.withColumns(
            {
                TEXT_COLUMN: F.concat(SUBJECT_COLUMN, F.lit("\t"), last[QUADS_COLUMN]),
                LINE_COUNT_COLUMN: F.lit(1),
                MINIMUM_COLUMN: last[MAXIMUM_COLUMN],
                MAXIMUM_COLUMN: last[MAXIMUM_COLUMN],
                CONFLICT_COLUMN: F.when(F.col("values_differ"), F.col(SUBJECT_COLUMN)),
            }
        )


QUAD_MERGER: Final = QuadMerger()
POINT_MERGER: Final = PointMerger()
