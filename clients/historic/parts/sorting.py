"""Sorts records into parts of similar size, and merges the records of each subject into sorted, distinct quads.

A sample determines the boundaries between the parts. Each boundary is a subject, so all records of a subject
land in one partition, where they are adjacent after sorting.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION,
    LINE,
    QUAD_COUNT,
    QUADS,
    ROW_COUNT,
    SENSOR,
    SUBJECT,
    TIME,
    record_from_line,
)
from triplewire.clients.historic.lexical import SOSA

DEFAULT_PART_BYTES: Final = 64 << 20
MAX_PARTS: Final = 4096
_MAX_SAMPLED_RECORDS: Final = 200_000
# The fraction of a source that is sampled, and the bounds on the sample's size.
_SAMPLE_FRACTION: Final = 1e-3
_MIN_SAMPLE_BYTES: Final = 256 << 10
_MAX_SAMPLE_BYTES: Final = 4 << 20
# One core processes this much so quickly that a second part would only add overhead.
_SMALL_INPUT_BYTES: Final = 4 << 20
# A subject with this many distinct records in the sample may be too large to merge in memory.
_LARGE_SUBJECT_RECORDS: Final = 30
REJECTED_KIND: Final = "rejected"
STATISTICS_KIND: Final = "told"
"""The kind of output that has one row of statistics for each subject (see `parse_subject_statistics`)."""
SUMMED_COLUMNS: Final = ("lines", "bytes", "again", ROW_COUNT)
"""The subject statistics that are aggregated by summing."""
CONFLICT: Final = "conflict"
"""Column with the subject if several rows give it different results, and null otherwise."""
_BUCKET: Final = "bucket"
_LINE_SEPARATOR: Final = "\n"
_FIELD_SEPARATOR: Final = "\t"


@dataclass(frozen=True, slots=True)
class RecordSample:
    """A sample of records, and the fraction of all records that it represents."""

    frame: DataFrame
    fraction: float


@dataclass(frozen=True, slots=True)
class Partitioning:
    """The sorted subjects at which each part after the first starts, and the subjects that are too large to merge."""

    boundaries: Sequence[str] = ()
    large_subjects: Sequence[str] = ()


def choose_sample_fraction(size: int) -> float:
    """Return the fraction to sample of a source with `size` bytes, or 0 if no sample is needed."""
    return (
        0.0
        if size < _SMALL_INPUT_BYTES
        else min(max(_MIN_SAMPLE_BYTES, size * _SAMPLE_FRACTION), _MAX_SAMPLE_BYTES) / size
    )


def plan_partitioning(sample: RecordSample | None, part_bytes: int, cores: int) -> Partitioning:
    """Choose the part boundaries from a sample. Without a sample, there is one part."""
    if sample is None:
        return Partitioning()
    size = F.octet_length(QUADS) + 1
    sizes = sample.frame.select(SUBJECT, size.alias("size"), F.xxhash64(QUADS).alias("hash"))
    subjects, sampled_bytes = [], 0
    hashes_by_subject: defaultdict[str, set[int]] = defaultdict(set)
    for row in sizes.limit(_MAX_SAMPLED_RECORDS).collect():
        if row["size"] is None or row[SUBJECT] is None:
            continue
        subjects.append(row[SUBJECT])
        sampled_bytes += row["size"]
        hashes_by_subject[row[SUBJECT]].add(row["hash"])
    part_count = ceil(sampled_bytes / sample.fraction / part_bytes)
    if sampled_bytes / sample.fraction > _SMALL_INPUT_BYTES * cores:
        part_count = max(part_count, cores)
    large_subjects = sorted(
        subject for subject, hashes in hashes_by_subject.items() if len(hashes) >= _LARGE_SUBJECT_RECORDS
    )
    return Partitioning(_choose_boundaries(sorted(subjects), min(part_count, MAX_PARTS)), large_subjects)


def find_part_number(subject: Column, boundaries: Sequence[str]) -> Column:
    """Return the number of the part that a subject belongs to, by binary search in `boundaries`."""
    return _binary_search(subject, boundaries, 0, len(boundaries))


def _binary_search(subject: Column, boundaries: Sequence[str], low: int, high: int) -> Column:
    if low == high:
        return F.lit(low)
    middle = (low + high) // 2
    below, above = (
        _binary_search(subject, boundaries, low, middle),
        _binary_search(subject, boundaries, middle + 1, high),
    )
    return F.when(subject < boundaries[middle], below).otherwise(above)


def _choose_boundaries(subjects: list[str], count: int) -> list[str]:
    if count < 2 or not subjects:
        return []
    step = len(subjects) / count
    quantiles = sorted({subjects[int(number * step)] for number in range(1, count)})
    # A boundary at the smallest subject would leave the first part empty.
    return [subject for subject in quantiles if subject > subjects[0]]


def sort_and_merge(records: DataFrame, partitioning: Partitioning) -> DataFrame:
    """Return the output lines (`value`) and their `kind`. Within each part, the quads are in byte order."""
    records, extra_keys = _split_large_subjects(records, partitioning)
    rejected_bucket = F.when(F.col(SUBJECT).startswith("{"), len(partitioning.boundaries) + 1)
    bucketed = records.withColumn(
        _BUCKET, rejected_bucket.otherwise(find_part_number(F.col(SUBJECT), partitioning.boundaries))
    )
    keys = [_BUCKET, SUBJECT, *extra_keys]
    grouped = (
        bucketed.repartitionById(len(partitioning.boundaries) + 2, F.col(_BUCKET))
        .groupBy(*keys)
        .agg(
            F.collect_set(QUADS).alias("each"),
            F.sum(QUAD_COUNT).alias("total"),
            F.sum(ROW_COUNT).alias(ROW_COUNT),
            F.count("*").alias("times"),
            F.max(IS_OBSERVATION).alias(IS_OBSERVATION),
            F.max(SENSOR).alias(SENSOR),
            F.max(TIME).alias(TIME),
        )
        # The aggregation already produces this order, so this sort is free.
        .sortWithinPartitions(*keys)
    )
    merged = _merge_distinct_quads(grouped, extra_keys)
    subject = F.col(SUBJECT)
    quads = F.struct(F.col("text").alias("value"), F.lit(QUADS).alias("kind"))
    statistics = F.struct(
        _format_subject_statistics(extra_keys).alias("value"), F.lit(STATISTICS_KIND).alias("kind")
    )
    rejected = F.struct(subject.alias("value"), F.lit(REJECTED_KIND).alias("kind"))
    is_rejected = subject.startswith("{")
    # Rows without quads contribute only to the row count.
    rows = F.when(is_rejected, F.array(rejected)).when(subject.isNull(), F.array(statistics))
    return merged.select(F.inline(rows.otherwise(F.array(quads, statistics))))


def parse_subject_statistics(texts: DataFrame) -> DataFrame:
    """Parse the statistics rows that `sort_and_merge` wrote.

    Each row has a subject's `file`, its `lines` and `bytes` there, its duplicate quads (`again`), its source
    `rows`, and `typed`, `sensor` and `time`. The subject itself is included only if it has several statistics
    rows.
    """
    fields = F.split("value", _FIELD_SEPARATOR)
    return texts.select(
        F.col("_metadata.file_path").alias("file"),
        *[fields[number].cast("bigint").alias(name) for number, name in enumerate(SUMMED_COLUMNS)],
        F.timestamp_micros(F.nullif(fields[4], F.lit("")).cast("bigint")).alias(TIME),
        (fields[5] == "1").alias(IS_OBSERVATION),
        F.nullif(fields[6], F.lit("")).alias(SENSOR),
        F.nullif(fields[7], F.lit("")).alias(SUBJECT),
        F.nullif(fields[8], F.lit("")).alias(CONFLICT),
    )


def _split_large_subjects(records: DataFrame, partitioning: Partitioning) -> tuple[DataFrame, list[str]]:
    """Split the records of very large subjects into single lines. Return the records and the extra grouping keys."""
    if not partitioning.large_subjects:
        return records, []
    is_large = F.coalesce(F.col(SUBJECT).isin(list(partitioning.large_subjects)), F.lit(False))

    def line_to_record(line: Column, number: Column) -> Column:
        rows = F.when(number == 0, F.col(ROW_COUNT)).otherwise(0)
        return F.struct(*record_from_line(line).to_named_columns(rows), line.alias(LINE))

    unsplit = F.array(F.struct(*records.columns, F.lit("").alias(LINE)))
    split_records = F.when(is_large, F.transform(F.split(QUADS, _LINE_SEPARATOR), line_to_record)).otherwise(
        unsplit
    )
    return records.select(F.inline(split_records)), [LINE]


def _merge_distinct_quads(grouped: DataFrame, extra_keys: list[str]) -> DataFrame:
    """Merge each subject's distinct quads into one `text`, and count its `lines`. Equal records need no sorting."""
    are_records_equal = F.size("each") <= 1
    all_lines = F.flatten(F.transform("each", lambda quads: F.split(quads, _LINE_SEPARATOR)))
    with_sorted = grouped.withColumn(
        "sorted", F.when(~are_records_equal, F.sort_array(F.array_distinct(all_lines)))
    )
    text = F.when(are_records_equal, F.get("each", F.lit(0))).otherwise(
        F.array_join("sorted", _LINE_SEPARATOR)
    )
    lines = F.when(are_records_equal, F.expr("total div times")).otherwise(F.size("sorted"))
    result_prefix = F.concat(F.col(SUBJECT), F.lit(f" <{SOSA}hasSimpleResult> "))
    conflict = F.when(
        F.size(F.filter("sorted", lambda line: line.startswith(result_prefix))) > 1, F.col(SUBJECT)
    )
    passed_columns = [SUBJECT, "total", ROW_COUNT, IS_OBSERVATION, SENSOR, TIME, *extra_keys]
    return with_sorted.select(
        *passed_columns, text.alias("text"), lines.alias("lines"), conflict.alias(CONFLICT)
    )


def _format_subject_statistics(extra_keys: list[str]) -> Column:
    subject = F.col(SUBJECT)
    fields = [
        F.when(subject.isNull(), 0).otherwise(F.col("lines")),
        F.when(subject.isNull(), 0).otherwise(F.octet_length("text") + 1),
        F.when(subject.isNull(), 0).otherwise(F.col("total") - F.col("lines")),
        F.col(ROW_COUNT),
        F.col(TIME),
        F.col(IS_OBSERVATION).cast("int"),
        F.col(SENSOR),
        # A large subject has one statistics row for each line, and its name is needed to merge them.
        F.when(F.col(LINE) != "", subject) if extra_keys else F.lit(""),
        F.col(CONFLICT),
    ]
    return F.concat_ws(_FIELD_SEPARATOR, *[F.coalesce(column.cast("string"), F.lit("")) for column in fields])
