"""Merges the records (`execution/records.py`) of one subject into the lines of a part: quads, or one point.

A merged record keeps the columns that the report reads, and gains those that are named here.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from pyspark.sql import Column, DataFrame, Window
from pyspark.sql import functions as F

from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION_COLUMN,
    IS_READING_COLUMN,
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
from triplewire.clients.historic.lexical import SOSA_OBSERVED_PROPERTY, SOSA_RESULT, SOSA_SIMPLE_RESULT
from triplewire.clients.historic.part_files import NQUADS_FORMAT, POINTS_FORMAT
from triplewire.clients.historic.plan import ConstantTerm, MappingPlan
from triplewire.clients.historic.sources.table import FILE_URI_COLUMN, ROW_ORDER_COLUMNS

TEXT_COLUMN: Final = "text"
"""The subject's lines, separated by line feeds."""
LINE_COUNT_COLUMN: Final = "lines"
DUPLICATE_COUNT_COLUMN: Final = "duplicates"
"""The number of quads or points that the merge dropped."""
CONFLICT_COLUMN: Final = "conflict"
"""The subject if several rows give it different results, and null otherwise.

If the last row has won, two further lines have the files of the first row and of the last.
"""
_GRAPHS_COLUMN: Final = "graphs"


class RecordMerger(Protocol):
    """The steps of writing parts that depend on what the records hold."""

    part_format: str

    def keeps_all_lines(self, subject: str) -> bool:
        """Return whether all lines of a subject are held in memory, so that it must be split if it is very large."""

    def measure_record(self) -> Column:
        """Return the number of bytes that a record would take in a part."""

    def prepare(self, records: DataFrame) -> DataFrame:
        """Return the records to sort. By default, these are `records`."""
        return records

    def merge(self, records: DataFrame, keys: Sequence[str]) -> DataFrame:
        """Return one merged record for each value of `keys`, which start with the partition and the subject."""


def aggregate_report_columns() -> list[Column]:
    """Return the aggregates that merge the columns for the report. Of several sensors or times, the greatest counts."""
    names = (IS_OBSERVATION_COLUMN, SENSOR_IRI_COLUMN, PROPERTY_IRI_COLUMN, OBSERVATION_TIME_COLUMN, MAXIMUM_COLUMN)
    return [
        *(F.max(name).alias(name) for name in names),
        F.min(MINIMUM_COLUMN).alias(MINIMUM_COLUMN),
        F.sum(SOURCE_ROW_COUNT_COLUMN).alias(SOURCE_ROW_COUNT_COLUMN),
    ]


class QuadMerger(RecordMerger):
    """A `RecordMerger` that keeps all distinct quads, in byte order."""

    part_format = NQUADS_FORMAT

    def keeps_all_lines(self, subject: str) -> bool:
        """Return true for every subject."""
        return True

    def measure_record(self) -> Column:
        """Return the size of a record's quads."""
        return F.octet_length(QUADS_COLUMN) + 1

    def merge(self, records: DataFrame, keys: Sequence[str], *aggregates: Column) -> DataFrame:
        """Merge the quads of each group, and add `aggregates`. The quads are sorted again only if records differ."""
        groups = records.groupBy(*keys).agg(
            *aggregates,
            F.collect_set(QUADS_COLUMN).alias("variants"),
            F.max(F.when(F.col(QUADS_COLUMN).isNotNull(), F.col(QUAD_COUNT_COLUMN)).otherwise(0)).alias(
                QUAD_COUNT_COLUMN
            ),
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


class ReadingMerger(QuadMerger):
    """A `QuadMerger` that keeps only the last row of each of a plan's readings. The records need their row's position.

    An observation and its quantity are merged apart, but choose the same row. For that, a row that gives an observation
    no quantity gets an empty record for the quantity.
    """

    def __init__(self, plan: MappingPlan) -> None:
        self._plan = plan

    def keeps_all_lines(self, subject: str) -> bool:
        """Return whether a subject cannot be that of a reading, whose records must not be split."""
        return not subject.startswith(self._plan.reading_prefixes)

    def prepare(self, records: DataFrame) -> DataFrame:
        """Add the graphs of each reading's record, and the empty records of quantities."""
        graphs = F.lit("")
        if any(rule.graph and not isinstance(rule.graph.expression, ConstantTerm) for rule in self._plan.rules):
            line_ends = F.transform(F.split(QUADS_COLUMN, "\n"), lambda line: F.substring_index(line, " ", -2))
            graphs = F.array_join(F.array_distinct(line_ends), "")
        records = records.withColumn(_GRAPHS_COLUMN, F.when(F.col(IS_READING_COLUMN), graphs))
        if not self._can_lose_quantity():
            return records
        observation_prefix, quantity_prefix = self._plan.reading_prefixes
        quantity = F.overlay(SUBJECT_COLUMN, F.lit(quantity_prefix), 1, len(observation_prefix))
        values = {name: F.col(name) for name in (*ROW_ORDER_COLUMNS, _GRAPHS_COLUMN)}
        values |= {SUBJECT_COLUMN: quantity, QUAD_COUNT_COLUMN: F.lit(0), SOURCE_ROW_COUNT_COLUMN: F.lit(0)}
        empty = F.struct(*(F.lit(values.get(name)).alias(name) for name in records.columns))
        is_observation = F.col(IS_READING_COLUMN) & F.col(IS_OBSERVATION_COLUMN)
        lacks_quantity = is_observation & ~F.col(QUADS_COLUMN).contains(f"> {SOSA_RESULT} <")
        record = F.struct(*records.columns)
        return records.select(F.inline(F.when(lacks_quantity, F.array(record, empty)).otherwise(F.array(record))))

    def _can_lose_quantity(self) -> bool:
        """Return whether one property can have readings both with a quantity and without."""
        values, links, properties = (
            {
                (rule.subject, rule.skip_if_null_fields): rule.object.expression
                for rule in self._plan.rules
                if rule.predicate.expression == ConstantTerm(predicate[1:-1])
            }
            for predicate in (SOSA_SIMPLE_RESULT, SOSA_RESULT, SOSA_OBSERVED_PROPERTY)
        )
        linked_subjects = {subject for subject, _ in links}
        with_quantity = {term for (subject, _), term in properties.items() if subject in linked_subjects}
        without = {term for series, term in properties.items() if series in values and series not in links}
        are_constant = all(isinstance(term, ConstantTerm) for term in with_quantity | without)
        return bool(with_quantity & without if are_constant else with_quantity and without)

    def merge(self, records: DataFrame, keys: Sequence[str], *aggregates: Column) -> DataFrame:
        """Empty the records that a later row replaces, and merge the others. The window needs no further sort."""
        subject = F.col(SUBJECT_COLUMN)
        is_reading = F.col(_GRAPHS_COLUMN).isNotNull()
        latest_first = Window.partitionBy(*keys, _GRAPHS_COLUMN).orderBy(*map(F.desc, ROW_ORDER_COLUMNS))
        ranked = records.withColumn("rank", F.rank().over(latest_first))
        is_replaced = (F.col("rank") > 1) & is_reading
        result_line = F.regexp_substr(QUADS_COLUMN, F.lit(f"> {SOSA_SIMPLE_RESULT} [^\n]*"))
        emptied = {name: F.when(~is_replaced, F.col(name)) for name in (QUADS_COLUMN, MINIMUM_COLUMN, MAXIMUM_COLUMN)}
        merged = super().merge(
            ranked.withColumns(emptied | {"old": F.when(is_replaced, result_line)}),
            keys,
            *aggregates,
            F.min("old").alias("least"),
            F.max("old").alias("greatest"),
            F.min(FILE_URI_COLUMN).alias("first_file"),
            F.max(FILE_URI_COLUMN).alias("last_file"),
        )
        text = F.col(TEXT_COLUMN)
        has_changed = F.col("least").isNotNull() & ~(text.contains(F.col("least")) & text.contains(F.col("greatest")))
        conflict = F.when(has_changed, F.concat_ws("\n", subject, "first_file", "last_file"))
        return merged.withColumn(CONFLICT_COLUMN, conflict.otherwise(F.col(CONFLICT_COLUMN)))


class PointMerger(RecordMerger):
    """A `RecordMerger` that keeps the value of the last row for each key and time."""

    part_format = POINTS_FORMAT

    def keeps_all_lines(self, subject: str) -> bool:
        """Return false, because a point has one line."""
        return False

    def measure_record(self) -> Column:
        """Return the size of a point's line."""
        return F.octet_length(SUBJECT_COLUMN) + F.octet_length(QUADS_COLUMN) + 2

    def merge(self, records: DataFrame, keys: Sequence[str]) -> DataFrame:
        """Choose the point of each group."""
        groups = records.groupBy(*keys).agg(
            F.min(FILE_URI_COLUMN).alias("first_file"),
            F.max(F.struct(*ROW_ORDER_COLUMNS, QUADS_COLUMN, MAXIMUM_COLUMN)).alias("last"),
            (F.min(QUADS_COLUMN) != F.max(QUADS_COLUMN)).alias("values_differ"),
            (F.count("*") - 1).alias(DUPLICATE_COUNT_COLUMN),
            *aggregate_report_columns(),
        )
        last = F.col("last")
        conflict = F.concat_ws("\n", SUBJECT_COLUMN, "first_file", last[FILE_URI_COLUMN])
        return groups.withColumns(
            {
                TEXT_COLUMN: F.concat(SUBJECT_COLUMN, F.lit("\t"), last[QUADS_COLUMN]),
                LINE_COUNT_COLUMN: F.lit(1),
                MINIMUM_COLUMN: last[MAXIMUM_COLUMN],
                MAXIMUM_COLUMN: last[MAXIMUM_COLUMN],
                CONFLICT_COLUMN: F.when(F.col("values_differ"), conflict),
            }
        )


QUAD_MERGER: Final = QuadMerger()
POINT_MERGER: Final = PointMerger()


def choose_conflict_example(conflict: Column) -> Column:
    """Aggregate the values of a column like `CONFLICT_COLUMN` to one example. Prefer a conflict within one file."""
    first_file, last_file = (F.get(F.split(conflict, "\n"), F.lit(index)) for index in (1, 2))
    return F.coalesce(F.min(F.when(first_file == last_file, conflict)), F.min(conflict))
