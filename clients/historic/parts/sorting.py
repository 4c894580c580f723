"""Sorts records into parts of similar size, and merges the records of each subject into sorted, distinct quads.

A sample determines the boundaries between the parts. Each boundary is a subject, so all records of a subject
land in one partition, where they are adjacent after sorting.

Spark's `repartitionByRange` would map all rows a second time to take its sample. It also tells neither how many parts
are needed, nor which subjects are too large to merge in memory.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION_COLUMN,
    NQUADS_LINE_COLUMN,
    NQUADS_LINES,
    OBSERVATION_TIME_COLUMN,
    QUAD_COUNT_COLUMN,
    QUADS_COLUMN,
    SENSOR_IRI_COLUMN,
    SOURCE_ROW_COUNT_COLUMN,
    SUBJECT_COLUMN,
    LineFormat,
    record_from_nquads_line,
)

DEFAULT_PART_FILE_BYTES: Final = 64 << 20
MAX_PART_FILES: Final = 4096
_MAX_SAMPLED_RECORDS: Final = 200_000
# The fraction of a source that is sampled, and the bounds on the sample's size.
_SAMPLE_FRACTION: Final = 1e-3
_MIN_SAMPLE_BYTES: Final = 256 << 10
_MAX_SAMPLE_BYTES: Final = 4 << 20
# One core processes this much so quickly that a second part would only add overhead.
_MIN_BYTES_WORTH_PARTITIONING: Final = 4 << 20
# Below this input size, planning the sample takes longer than sorting all quads on one core.
_MIN_BYTES_WORTH_SAMPLING: Final = 8 << 20
# A subject with this many distinct records in the sample may be too large to merge in memory.
_OVERSIZED_SUBJECT_MIN_RECORDS: Final = 30
REJECTED_ROWS_OUTPUT_KIND: Final = "rejected"
SUBJECT_STATISTICS_OUTPUT_KIND: Final = "statistics"
"""The kind of output that has one row of statistics for each subject (see `parse_subject_statistics`)."""
SUMMED_STATISTICS_COLUMNS: Final = ("lines", "bytes", "again", SOURCE_ROW_COUNT_COLUMN)
"""The subject statistics that are aggregated by summing."""
CONFLICTING_SUBJECT_COLUMN: Final = "conflict"
"""Column with the subject if several rows give it different results, and null otherwise."""
_PARTITION_NUMBER_COLUMN: Final = "bucket"
_LINE_SEPARATOR: Final = "\n"
_FIELD_SEPARATOR: Final = "\t"


@dataclass(frozen=True, slots=True)
class PartitioningSample:
    """A sample of the mapped quads, used to choose where to split the output, and the fraction that it covers."""

    dataframe: DataFrame
    sampled_fraction: float


@dataclass(frozen=True, slots=True)
class SubjectRangePartitioning:
    """A division of the sorted quads into output files, given by the subject at which each later file starts.

    `oversized_subjects` have too many quads to merge in memory.
    """

    boundary_subjects: Sequence[str] = ()
    oversized_subjects: Sequence[str] = ()


def choose_sample_fraction(size: int) -> float:
    """Return the fraction to sample of a source with `size` bytes, or 0 if no sample is needed."""
    return (
        0.0
        if size < _MIN_BYTES_WORTH_SAMPLING
        else min(max(_MIN_SAMPLE_BYTES, size * _SAMPLE_FRACTION), _MAX_SAMPLE_BYTES) / size
    )


def choose_partitioning_from_sample(
    sample: PartitioningSample | None, part_bytes: int, cores: int
) -> SubjectRangePartitioning:
    """Choose the subjects at which to split the sorted quads into files of about `part_bytes` each.

    Without a sample, there is one file.
    """
    if sample is None:
        return SubjectRangePartitioning()
    size = F.octet_length(QUADS_COLUMN) + 1
    sizes = sample.dataframe.select(SUBJECT_COLUMN, size.alias("size"), F.xxhash64(QUADS_COLUMN).alias("hash"))
    subjects = []
    sampled_bytes = 0
    hashes_by_subject: defaultdict[str, set[int]] = defaultdict(set)
    for row in sizes.limit(_MAX_SAMPLED_RECORDS).collect():
        if row["size"] is None or row[SUBJECT_COLUMN] is None:
            continue
        subjects.append(row[SUBJECT_COLUMN])
        sampled_bytes += row["size"]
        hashes_by_subject[row[SUBJECT_COLUMN]].add(row["hash"])
    part_count = ceil(sampled_bytes / sample.sampled_fraction / part_bytes)
    if sampled_bytes / sample.sampled_fraction > _MIN_BYTES_WORTH_PARTITIONING * cores:
        part_count = max(part_count, cores)
    large_subjects = sorted(
        subject for subject, hashes in hashes_by_subject.items() if len(hashes) >= _OVERSIZED_SUBJECT_MIN_RECORDS
    )
    return SubjectRangePartitioning(
        _choose_partition_boundaries(sorted(subjects), min(part_count, MAX_PART_FILES)), large_subjects
    )


def find_subject_partition_number(subject: Column, boundaries: Sequence[str]) -> Column:
    """Return the number of the output file for a subject's quads, by binary search in the sorted `boundaries`."""
    return _binary_search_boundaries(subject, boundaries, 0, len(boundaries))


def _binary_search_boundaries(subject: Column, boundaries: Sequence[str], low: int, high: int) -> Column:
    if low == high:
        return F.lit(low)
    middle = (low + high) // 2
    below = _binary_search_boundaries(subject, boundaries, low, middle)
    above = _binary_search_boundaries(subject, boundaries, middle + 1, high)
    return F.when(subject < boundaries[middle], below).otherwise(above)


def _choose_partition_boundaries(subjects: list[str], count: int) -> list[str]:
    if count < 2 or not subjects:
        return []
    step = len(subjects) / count
    quantiles = sorted({subjects[int(number * step)] for number in range(1, count)})
    # A boundary at the smallest subject would leave the first part empty.
    return [subject for subject in quantiles if subject > subjects[0]]


def sort_and_deduplicate_quads(
    records: DataFrame, partitioning: SubjectRangePartitioning, line_format: LineFormat = NQUADS_LINES
) -> DataFrame:
    """Sort and deduplicate the quads, and return the lines to write (`value`) with their output `kind`.

    The kinds are quads, rejected rows and subject statistics. Within each part, the quads are in byte order.
    """
    records, extra_keys = _split_oversized_subjects(records, partitioning)
    rejected_bucket = F.when(F.col(SUBJECT_COLUMN).startswith("{"), len(partitioning.boundary_subjects) + 1)
    bucketed = records.withColumn(
        _PARTITION_NUMBER_COLUMN,
        rejected_bucket.otherwise(find_subject_partition_number(F.col(SUBJECT_COLUMN), partitioning.boundary_subjects)),
    )
    keys = [_PARTITION_NUMBER_COLUMN, SUBJECT_COLUMN, *extra_keys]
    grouped = (
        bucketed.repartitionById(len(partitioning.boundary_subjects) + 2, F.col(_PARTITION_NUMBER_COLUMN))
        .groupBy(*keys)
        .agg(
            F.collect_set(QUADS_COLUMN).alias("each"),
            F.sum(QUAD_COUNT_COLUMN).alias("total"),
            F.sum(SOURCE_ROW_COUNT_COLUMN).alias(SOURCE_ROW_COUNT_COLUMN),
            F.count("*").alias("times"),
            F.max(IS_OBSERVATION_COLUMN).alias(IS_OBSERVATION_COLUMN),
            F.max(SENSOR_IRI_COLUMN).alias(SENSOR_IRI_COLUMN),
            F.max(OBSERVATION_TIME_COLUMN).alias(OBSERVATION_TIME_COLUMN),
        )
        # The aggregation already produces this order, so this sort is free.
        .sortWithinPartitions(*keys)
    )
    merged = _merge_distinct_quads(grouped, extra_keys, line_format)
    subject = F.col(SUBJECT_COLUMN)
    quads = F.struct(F.col("text").alias("value"), F.lit(QUADS_COLUMN).alias("kind"))
    statistics = F.struct(
        _format_subject_statistics(extra_keys, line_format).alias("value"),
        F.lit(SUBJECT_STATISTICS_OUTPUT_KIND).alias("kind"),
    )
    rejected = F.struct(subject.alias("value"), F.lit(REJECTED_ROWS_OUTPUT_KIND).alias("kind"))
    is_rejected = subject.startswith("{")
    # Rows without quads contribute only to the row count.
    rows = F.when(is_rejected, F.array(rejected)).when(subject.isNull(), F.array(statistics))
    return merged.select(F.inline(rows.otherwise(F.array(quads, statistics))))


def parse_subject_statistics(texts: DataFrame) -> DataFrame:
    """Parse the tab-separated counts that `sort_and_deduplicate_quads` wrote for each RDF subject into columns.

    Each row has a subject's `file`, its `lines` and `bytes` there, its duplicate quads (`again`), its source
    `rows`, and `typed`, `sensor`, `time`, `property`, and the `minimum` and `maximum` of its numeric results. The
    subject itself is included only if it has several statistics rows.
    """
    # In a single select, Spark's interpreter would split the line again for each field.
    split_lines = texts.select(
        F.col("_metadata.file_path").alias("file"), F.split("value", _FIELD_SEPARATOR).alias("fields")
    )
    fields = F.col("fields")
    results = F.split(fields[10], " ").try_cast("array<double>")
    return split_lines.select(
        "file",
        *[fields[number].cast("bigint").alias(name) for number, name in enumerate(SUMMED_STATISTICS_COLUMNS)],
        F.timestamp_micros(F.nullif(fields[4], F.lit("")).cast("bigint")).alias(OBSERVATION_TIME_COLUMN),
        (fields[5] == "1").alias(IS_OBSERVATION_COLUMN),
        F.nullif(fields[6], F.lit("")).alias(SENSOR_IRI_COLUMN),
        F.nullif(fields[7], F.lit("")).alias(SUBJECT_COLUMN),
        F.nullif(fields[8], F.lit("")).alias(CONFLICTING_SUBJECT_COLUMN),
        F.nullif(fields[9], F.lit("")).alias("property"),
        F.array_min(results).alias("minimum"),
        F.array_max(results).alias("maximum"),
    )


def _split_oversized_subjects(
    records: DataFrame, partitioning: SubjectRangePartitioning
) -> tuple[DataFrame, list[str]]:
    """Give each quad its own row, for the subjects that have too many quads to merge in memory.

    Return the new frame, and the names of the extra columns to group by.
    """
    if not partitioning.oversized_subjects:
        return records, []
    is_large = F.coalesce(F.col(SUBJECT_COLUMN).isin(list(partitioning.oversized_subjects)), F.lit(False))

    def line_to_record(line: Column, number: Column) -> Column:
        rows = F.when(number == 0, F.col(SOURCE_ROW_COUNT_COLUMN)).otherwise(0)
        return F.struct(*record_from_nquads_line(line).to_named_columns(rows), line.alias(NQUADS_LINE_COLUMN))

    unsplit = F.array(F.struct(*records.columns, F.lit("").alias(NQUADS_LINE_COLUMN)))
    split_records = F.when(is_large, F.transform(F.split(QUADS_COLUMN, _LINE_SEPARATOR), line_to_record)).otherwise(
        unsplit
    )
    return records.select(F.inline(split_records)), [NQUADS_LINE_COLUMN]


def _merge_distinct_quads(grouped: DataFrame, extra_keys: list[str], line_format: LineFormat) -> DataFrame:
    """Merge each subject's distinct quads into one sorted `text`, and count its `lines`.

    Sorting is skipped if all source rows gave the subject the same quads.
    """
    are_records_equal = F.size("each") <= 1
    all_lines = F.flatten(F.transform("each", lambda quads: F.split(quads, _LINE_SEPARATOR)))
    with_sorted = grouped.withColumn("sorted", F.when(~are_records_equal, F.sort_array(F.array_distinct(all_lines))))
    text = F.when(are_records_equal, F.get("each", F.lit(0))).otherwise(F.array_join("sorted", _LINE_SEPARATOR))
    lines = F.when(are_records_equal, F.expr("total div times")).otherwise(F.size("sorted"))
    result_prefix = line_format.build_result_prefix(F.col(SUBJECT_COLUMN))
    conflict = F.when(
        F.size(F.filter("sorted", lambda line: line.startswith(result_prefix))) > 1, F.col(SUBJECT_COLUMN)
    )
    passed_columns = [
        SUBJECT_COLUMN,
        "total",
        SOURCE_ROW_COUNT_COLUMN,
        IS_OBSERVATION_COLUMN,
        SENSOR_IRI_COLUMN,
        OBSERVATION_TIME_COLUMN,
        *extra_keys,
    ]
    return with_sorted.select(
        *passed_columns, text.alias("text"), lines.alias("lines"), conflict.alias(CONFLICTING_SUBJECT_COLUMN)
    )


def _format_subject_statistics(extra_keys: list[str], line_format: LineFormat) -> Column:
    subject = F.col(SUBJECT_COLUMN)
    fields = [
        F.when(subject.isNull(), 0).otherwise(F.col("lines")),
        F.when(subject.isNull(), 0).otherwise(F.octet_length("text") + 1),
        F.when(subject.isNull(), 0).otherwise(F.col("total") - F.col("lines")),
        F.col(SOURCE_ROW_COUNT_COLUMN),
        F.col(OBSERVATION_TIME_COLUMN),
        F.col(IS_OBSERVATION_COLUMN).cast("int"),
        F.col(SENSOR_IRI_COLUMN),
        # A large subject has one statistics row for each line, and its name is needed to merge them.
        F.when(F.col(NQUADS_LINE_COLUMN) != "", subject) if extra_keys else F.lit(""),
        F.col(CONFLICTING_SUBJECT_COLUMN),
        line_format.read_property(F.col("text")),
        F.array_join(F.regexp_extract_all("text", F.lit(line_format.number_pattern), 1), " "),
    ]
    return F.concat_ws(_FIELD_SEPARATOR, *[F.coalesce(column.cast("string"), F.lit("")) for column in fields])
