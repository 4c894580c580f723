"""Sorts records into parts of similar size, with one merged record for each subject.

A sample determines the boundaries between the parts. Each boundary is a subject, so all records of a subject
land in one partition, where they are adjacent after sorting.

Spark's `repartitionByRange` would map all rows a second time to take its sample. It also tells neither how many parts
are needed, nor which subjects are too large to merge in memory.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.clients.historic.execution.records import (
    NQUADS_LINE_COLUMN,
    QUADS_COLUMN,
    REPEATED_QUAD_COUNT_COLUMN,
    SOURCE_ROW_COUNT_COLUMN,
    SUBJECT_COLUMN,
    SubjectQuadsColumns,
    record_from_nquads_line,
)

from .merging import QUAD_MERGER, RecordMerger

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
_PARTITION_KEY_COLUMN: Final = "bucket"
_LINE_SEPARATOR: Final = "\n"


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
    sample: PartitioningSample | None, part_bytes: int, cores: int, merger: RecordMerger = QUAD_MERGER
) -> SubjectRangePartitioning:
    """Choose the subjects at which to split the sorted quads into files of about `part_bytes` each.

    Without a sample, there is one file.
    """
    if sample is None:
        return SubjectRangePartitioning()
    size = merger.measure_record()
    sizes = sample.dataframe.select(SUBJECT_COLUMN, size.alias("size"), F.xxhash64(QUADS_COLUMN).alias("hash"))
    # The first records of a sample that is too large could all belong to a few sensors, so they are drawn at random.
    rows = sizes.withColumn("rank", F.rand(seed=1)).orderBy("rank").take(_MAX_SAMPLED_RECORDS)
    fraction = sample.sampled_fraction
    if len(rows) == _MAX_SAMPLED_RECORDS:
        fraction *= rows[-1]["rank"]
    subjects = []
    sampled_bytes = 0
    hashes_by_subject: defaultdict[str, set[int]] = defaultdict(set)
    for row in rows:
        if row["size"] is None or row[SUBJECT_COLUMN] is None:
            continue
        subjects.append(row[SUBJECT_COLUMN])
        sampled_bytes += row["size"]
        hashes_by_subject[row[SUBJECT_COLUMN]].add(row["hash"])
    part_count = ceil(sampled_bytes / fraction / part_bytes)
    if sampled_bytes / fraction > _MIN_BYTES_WORTH_PARTITIONING * cores:
        part_count = max(part_count, cores)
    large_subjects = sorted(
        subject
        for subject, hashes in hashes_by_subject.items()
        if len(hashes) >= _OVERSIZED_SUBJECT_MIN_RECORDS and merger.keeps_all_lines(subject)
    )
    return SubjectRangePartitioning(
        _choose_partition_boundaries(sorted(subjects), min(part_count, MAX_PART_FILES)),
        large_subjects,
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


def sort_and_merge_records(
    records: DataFrame, partitioning: SubjectRangePartitioning, merger: RecordMerger
) -> DataFrame:
    """Return the merged records in byte order, with one partition for each part, and a last one for rejected rows."""
    records, extra_keys = _split_oversized_subjects(merger.prepare(records), partitioning)
    subject = F.col(SUBJECT_COLUMN)
    partition_count = len(partitioning.boundary_subjects) + 2
    number = F.when(subject.startswith("{"), partition_count - 1).otherwise(
        find_subject_partition_number(subject, partitioning.boundary_subjects)
    )
    partition_keys = F.from_json(F.lit(str(find_partition_keys(partition_count))), "array<int>")
    keyed = records.withColumn(_PARTITION_KEY_COLUMN, F.get(partition_keys, number))
    keys = [_PARTITION_KEY_COLUMN, SUBJECT_COLUMN, *extra_keys]
    merged = merger.merge(keyed.repartition(partition_count, _PARTITION_KEY_COLUMN), keys)
    # The aggregation already produces this order, so this sort is free.
    return merged.sortWithinPartitions(*keys)


def find_partition_keys(partition_count: int) -> list[int]:
    """Return for each partition an integer that `repartition` sends there. Spark 4.0 has no `repartitionById`."""
    key_by_partition: dict[int, int] = {}
    for key in itertools.count():
        key_by_partition.setdefault(_hash_like_spark(key) % partition_count, key)
        if len(key_by_partition) == partition_count:
            break
    return [key_by_partition[number] for number in range(partition_count)]


def _hash_like_spark(number: int) -> int:
    """Return the signed MurmurHash3 of a 32-bit integer, with the seed 42. Bucketed tables rely on it too."""
    mask = 0xFFFFFFFF

    def rotate(value: int, bits: int) -> int:
        return (value << bits | (value & mask) >> (32 - bits)) & mask

    state = (rotate(42 ^ rotate(number * 0xCC9E2D51, 15) * 0x1B873593, 13) * 5 + 0xE6546B64) & mask ^ 4
    for shift, factor in ((16, 0x85EBCA6B), (13, 0xC2B2AE35), (16, 1)):
        state = (state ^ state >> shift) * factor & mask
    return int.from_bytes(state.to_bytes(4), signed=True)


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
        repeated = {REPEATED_QUAD_COUNT_COLUMN: F.when(number == 0, F.col(REPEATED_QUAD_COUNT_COLUMN))}
        record = SubjectQuadsColumns({**record_from_nquads_line(line).columns, **repeated})
        columns = record.to_named_columns(rows)
        return F.struct(*columns, *records.columns[len(columns) :], line.alias(NQUADS_LINE_COLUMN))

    unsplit = F.array(F.struct(*records.columns, F.lit("").alias(NQUADS_LINE_COLUMN)))
    split_records = F.when(is_large, F.transform(F.split(QUADS_COLUMN, _LINE_SEPARATOR), line_to_record)).otherwise(
        unsplit
    )
    return records.select(F.inline(split_records)), [NQUADS_LINE_COLUMN]
