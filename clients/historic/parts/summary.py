"""Aggregates merged records (`merging.py`) into the sizes of the parts and the figures of the report.

One query groups by part, by sensor, by property, by time, and in total. The driver receives a bounded number of rows.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

from pyspark.sql import Column, DataFrame, Observation
from pyspark.sql import functions as F

from triplewire.clients.historic.conflicts import ValueConflicts
from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION_COLUMN,
    MAXIMUM_COLUMN,
    MINIMUM_COLUMN,
    NQUADS_LINE_COLUMN,
    OBSERVATION_TIME_COLUMN,
    PROPERTY_IRI_COLUMN,
    SENSOR_IRI_COLUMN,
    SOURCE_ROW_COUNT_COLUMN,
    SUBJECT_COLUMN,
)
from triplewire.clients.historic.execution.timestamps import format_in_utc

from .merging import (
    CONFLICT_COLUMN,
    DUPLICATE_COUNT_COLUMN,
    LINE_COUNT_COLUMN,
    TEXT_COLUMN,
    aggregate_report_columns,
    choose_conflict_example,
)
from .report import (
    JUMP_PERIOD_S,
    MAX_REPORTED_PROPERTIES,
    MAX_REPORTED_SENSORS,
    MappingReport,
    PropertySummary,
    SensorObservationSummary,
    find_time_jumps,
)
from .sorting import MAX_PART_FILES

_MAX_COLLECTED_ROWS: Final = MAX_PART_FILES + 20_000
_SIZE_COLUMNS: Final = (LINE_COUNT_COLUMN, "bytes", DUPLICATE_COUNT_COLUMN)
# A span has as many periods of `JUMP_PERIOD_S` as a long integer has bits. A set bit means an observation.
_PERIODS_PER_SPAN: Final = 64
_GROUPING_COLUMNS: Final = ("part", SENSOR_IRI_COLUMN, PROPERTY_IRI_COLUMN, "span")
# Spark's grouping IDs. A bit is set for each of the grouping columns that is not grouped by.
_PER_PART: Final = 0b0111
_PER_SENSOR: Final = 0b1011
_PER_PROPERTY: Final = 0b1101
_PER_SPAN: Final = 0b1110
_TOTAL: Final = 0b1111


def list_summary_columns(merged: DataFrame) -> list[Column]:
    """Return the columns of the merged records that `summarize_records` needs."""
    subject = F.col(SUBJECT_COLUMN)
    names = (
        LINE_COUNT_COLUMN,
        DUPLICATE_COUNT_COLUMN,
        CONFLICT_COLUMN,
        IS_OBSERVATION_COLUMN,
        SENSOR_IRI_COLUMN,
        PROPERTY_IRI_COLUMN,
        OBSERVATION_TIME_COLUMN,
        MINIMUM_COLUMN,
        MAXIMUM_COLUMN,
    )
    figures = {name: F.col(name) for name in names} | {"bytes": F.octet_length(TEXT_COLUMN) + 1}
    if NQUADS_LINE_COLUMN in merged.columns:
        figures["split_subject"] = F.when(F.col(NQUADS_LINE_COLUMN) != "", subject)
    # A record without a subject only counts its rows.
    return [
        *(F.when(subject.isNotNull(), column).alias(name) for name, column in figures.items()),
        F.col(SOURCE_ROW_COUNT_COLUMN),
        F.spark_partition_id().alias("part"),
    ]


def summarize_records(records: DataFrame) -> tuple[dict[int, tuple[int, int]], MappingReport]:
    """Return the lines and bytes of each partition, and a report that lacks the parts, rejections and omissions."""
    observation = Observation()
    grouping = F.col("grouping")
    is_sensor = (grouping == _PER_SENSOR) & F.col(SENSOR_IRI_COLUMN).isNotNull()
    is_property = (grouping == _PER_PROPERTY) & F.col(PROPERTY_IRI_COLUMN).isNotNull()
    is_required = grouping.isin(_PER_PART, _TOTAL)
    spans = F.collect_list(F.when(grouping == _PER_SPAN, F.concat_ws(":", "span", "periods")))
    rows = (
        _aggregate_by_each_grouping(_aggregate_by_all_groupings(_join_split_subjects(records)))
        .observe(observation, F.count_if(is_sensor).alias("sensors"), F.array_join(spans, " ").alias("spans"))
        .where(is_required | is_sensor | is_property)
        .orderBy(~is_required, F.desc("with_sensor"), SENSOR_IRI_COLUMN, PROPERTY_IRI_COLUMN)
        .limit(_MAX_COLLECTED_ROWS)
        .collect()
    )
    sizes = {row["part"]: (row[LINE_COUNT_COLUMN], row["bytes"]) for row in rows if row["grouping"] == _PER_PART}
    if not sizes:
        return {}, MappingReport()
    (totals,) = (row for row in rows if row["grouping"] == _TOTAL)
    return sizes, MappingReport(
        rows=totals[SOURCE_ROW_COUNT_COLUMN],
        duplicates=totals[DUPLICATE_COUNT_COLUMN] or 0,
        observations=totals["observations"],
        first=totals["first"],
        last=totals["last"],
        sensor_count=observation.get["sensors"],
        sensors=tuple(
            SensorObservationSummary(row[SENSOR_IRI_COLUMN], row["with_sensor"], row["first"], row["last"])
            for row in rows
            if row["grouping"] == _PER_SENSOR
        )[:MAX_REPORTED_SENSORS],
        properties=tuple(
            PropertySummary(row[PROPERTY_IRI_COLUMN], row["observations"], row[MINIMUM_COLUMN], row[MAXIMUM_COLUMN])
            for row in rows
            if row["grouping"] == _PER_PROPERTY
        )[:MAX_REPORTED_PROPERTIES],
        future=totals["future"],
        jumps=find_time_jumps(_parse_periods(observation.get["spans"])),
        conflicts=ValueConflicts.from_subject(totals["conflicts"], *totals[CONFLICT_COLUMN].split("\n"))
        if totals["conflicts"]
        else None,
    )


def _join_split_subjects(records: DataFrame) -> DataFrame:
    """Merge the records of the subjects that were too large to sort in memory, and so have one for each quad."""
    if "split_subject" not in records.columns:
        return records
    is_split = F.col("split_subject").isNotNull()
    joined = (
        records.where(is_split)
        .groupBy("part", "split_subject")
        .agg(
            *(F.sum(name).alias(name) for name in _SIZE_COLUMNS),
            F.max(CONFLICT_COLUMN).alias(CONFLICT_COLUMN),
            *aggregate_report_columns(),
        )
    )
    return records.where(~is_split).select(*joined.columns).unionByName(joined)


def _aggregate_by_all_groupings(records: DataFrame) -> DataFrame:
    """Reduce the records in one cheap step. A conflict is a key, because Spark would sort to aggregate a text."""
    time_us = F.col(OBSERVATION_TIME_COLUMN)
    period = F.floor(time_us / (JUMP_PERIOD_S * 1_000_000))
    bit = F.call_function("shiftleft", F.lit(1).cast("bigint"), F.pmod(period, _PERIODS_PER_SPAN).cast("int"))
    return (
        records.withColumn("span", F.floor(period / _PERIODS_PER_SPAN))
        .groupBy(*_GROUPING_COLUMNS, CONFLICT_COLUMN)
        .agg(
            *(F.sum(name).alias(name) for name in (*_SIZE_COLUMNS, SOURCE_ROW_COUNT_COLUMN)),
            F.count_if(IS_OBSERVATION_COLUMN).alias("observations"),
            F.count(SENSOR_IRI_COLUMN).alias("with_sensor"),
            F.count_if(time_us > time.time_ns() // 1000).alias("future"),
            F.bit_or(bit).alias("periods"),
            F.min(MINIMUM_COLUMN).alias(MINIMUM_COLUMN),
            F.max(MAXIMUM_COLUMN).alias(MAXIMUM_COLUMN),
            F.min(time_us).alias("first"),
            F.max(time_us).alias("last"),
        )
    )


def _aggregate_by_each_grouping(groups: DataFrame) -> DataFrame:
    summed_names = (*_SIZE_COLUMNS, SOURCE_ROW_COUNT_COLUMN, "observations", "with_sensor", "future")
    return groups.groupingSets([*([name] for name in _GROUPING_COLUMNS), []], *_GROUPING_COLUMNS).agg(
        F.grouping_id().alias("grouping"),
        *(F.sum(name).alias(name) for name in summed_names),
        F.bit_or("periods").alias("periods"),
        F.count(CONFLICT_COLUMN).alias("conflicts"),
        choose_conflict_example(F.col(CONFLICT_COLUMN)).alias(CONFLICT_COLUMN),
        F.min(MINIMUM_COLUMN).alias(MINIMUM_COLUMN),
        F.max(MAXIMUM_COLUMN).alias(MAXIMUM_COLUMN),
        _format_utc_time(F.min("first")).alias("first"),
        _format_utc_time(F.max("last")).alias("last"),
    )


def _parse_periods(spans: str) -> Iterator[int]:
    """Yield the periods that have observations, from pairs such as `982:5` of a span and its bits."""
    for pair in spans.split():
        span, bits = map(int, pair.split(":"))
        yield from (span * _PERIODS_PER_SPAN + bit for bit in range(_PERIODS_PER_SPAN) if bits >> bit & 1)


def _format_utc_time(time_us: Column) -> Column:
    return F.concat(F.replace(format_in_utc(F.timestamp_micros(time_us)), F.lit(" "), F.lit("T")), F.lit("Z"))
