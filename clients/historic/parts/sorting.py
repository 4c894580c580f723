"""Sorts records into parts of like size, and puts together what all rows say of a subject: in order, each quad once.

A sample tells where one part ends and the next begins.  A boundary is a subject, so all records of a subject are in one
partition, sorted, and come one behind the other.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.execution.records import (
    LINE,
    MADE,
    QUADS,
    ROWS,
    SENSOR,
    SUBJECT,
    TIME,
    TYPED,
    record_of,
)
from triplewire.clients.historic.lexical import SOSA

PART_BYTES: Final = 64 << 20
MOST_PARTS: Final = 4096
_MOST_SAMPLED: Final = 200_000
# Which part of a source is looked at, and how many bytes at least and at most.
_SAMPLED: Final = 1e-3
_LEAST: Final = 256 << 10
_MOST: Final = 4 << 20
# Where all fits into a moment of one core, a second part only costs.
_SMALL: Final = 4 << 20
# Of a subject with so many different records in a sample, there may be too many to be put together in memory.
_LARGE: Final = 30
REJECTED: Final = "rejected"
TOLD: Final = "told"
"""A row for each subject, of what its quads tell: see `told_of`."""
NUMBERS: Final = ("lines", "bytes", "again", ROWS)
"""What is told of each subject in numbers that are added up."""
CONFLICT: Final = "conflict"
"""The subject, where several rows give it different results; else null."""
_BUCKET: Final = "bucket"
_END: Final = "\n"
_TAB: Final = "\t"


@dataclass(frozen=True, slots=True)
class Sample:
    """Records that stand for all; `fraction` is which part of all they are."""

    frame: DataFrame
    fraction: float


@dataclass(frozen=True, slots=True)
class Shares:
    """The subjects with which all parts but the first begin, in order; and those of which there is very much."""

    starts: Sequence[str] = ()
    large: Sequence[str] = ()


def fraction_of(size: int) -> float:
    """Which part of a source of so many bytes is enough for a sample; 0 where none is needed."""
    return 0.0 if size < _SMALL else min(max(_LEAST, size * _SAMPLED), _MOST) / size


def shares_of(sample: Sample | None, part_bytes: int, cores: int) -> Shares:
    """By a sample; without one, all is one part."""
    if sample is None:
        return Shares()
    size = F.octet_length(QUADS) + 1
    told = sample.frame.select(SUBJECT, size.alias("size"), F.xxhash64(QUADS).alias("hash"))
    subjects, total = [], 0
    records: defaultdict[str, set[int]] = defaultdict(set)
    for row in told.limit(_MOST_SAMPLED).collect():
        if row["size"] is None or row[SUBJECT] is None:
            continue
        subjects.append(row[SUBJECT])
        total += row["size"]
        records[row[SUBJECT]].add(row["hash"])
    wanted = ceil(total / sample.fraction / part_bytes)
    if total / sample.fraction > _SMALL * cores:
        wanted = max(wanted, cores)
    large = sorted(subject for subject, found in records.items() if len(found) >= _LARGE)
    return Shares(_quantiles(sorted(subjects), min(wanted, MOST_PARTS)), large)


def bucket(subject: Column, starts: Sequence[str]) -> Column:
    """The number of the part in which a subject belongs: the boundaries are looked through by halves."""
    return _between(subject, starts, 0, len(starts))


def _between(subject: Column, starts: Sequence[str], low: int, high: int) -> Column:
    if low == high:
        return F.lit(low)
    middle = (low + high) // 2
    below, above = _between(subject, starts, low, middle), _between(subject, starts, middle + 1, high)
    return F.when(subject < starts[middle], below).otherwise(above)


def _quantiles(subjects: list[str], count: int) -> list[str]:
    if count < 2 or not subjects:
        return []
    step = len(subjects) / count
    chosen = sorted({subjects[int(number * step)] for number in range(1, count)})
    # The smallest subject of all would leave the first part empty.
    return [one for one in chosen if one > subjects[0]]


def put_together(records: DataFrame, shares: Shares) -> DataFrame:
    """Texts (`value`) and what kind each is (`kind`), those of quads in the order of their bytes within each part."""
    records, more = _single_lines(records, shares)
    place = F.when(F.col(SUBJECT).startswith("{"), len(shares.starts) + 1)
    placed = records.withColumn(_BUCKET, place.otherwise(bucket(F.col(SUBJECT), shares.starts)))
    keys = [_BUCKET, SUBJECT, *more]
    grouped = (
        placed.repartitionById(len(shares.starts) + 2, F.col(_BUCKET))
        .groupBy(*keys)
        .agg(
            F.collect_set(QUADS).alias("each"),
            F.sum(MADE).alias("total"),
            F.sum(ROWS).alias(ROWS),
            F.count("*").alias("times"),
            F.max(TYPED).alias(TYPED),
            F.max(SENSOR).alias(SENSOR),
            F.max(TIME).alias(TIME),
        )
        # They are in that order already.
        .sortWithinPartitions(*keys)
    )
    once = _once(grouped, more)
    subject = F.col(SUBJECT)
    quads = F.struct(F.col("text").alias("value"), F.lit(QUADS).alias("kind"))
    told = F.struct(_told(more).alias("value"), F.lit(TOLD).alias("kind"))
    rejected = F.struct(subject.alias("value"), F.lit(REJECTED).alias("kind"))
    is_rejected = subject.startswith("{")
    # Of rows that say nothing there is only to tell that there were any.
    rows = F.when(is_rejected, F.array(rejected)).when(subject.isNull(), F.array(told))
    return once.select(F.inline(rows.otherwise(F.array(quads, told))))


def told_of(texts: DataFrame) -> DataFrame:
    """What was told of each subject: the `file`, how many `lines` and `bytes` it has there, its `typed`, `sensor`, `time`.

    Also how many quads were made of it more than once (`again`), the `rows` of its records, and its own name, where it is
    told of in several rows.
    """
    fields = F.split("value", _TAB)
    return texts.select(
        F.col("_metadata.file_path").alias("file"),
        *[fields[number].cast("bigint").alias(name) for number, name in enumerate(NUMBERS)],
        F.timestamp_micros(F.nullif(fields[4], F.lit("")).cast("bigint")).alias(TIME),
        (fields[5] == "1").alias(TYPED),
        F.nullif(fields[6], F.lit("")).alias(SENSOR),
        F.nullif(fields[7], F.lit("")).alias(SUBJECT),
        F.nullif(fields[8], F.lit("")).alias(CONFLICT),
    )


def _single_lines(records: DataFrame, shares: Shares) -> tuple[DataFrame, list[str]]:
    """Of subjects that are too large to be put together, each line is a record, and sorted as one."""
    if not shares.large:
        return records, []
    is_large = F.coalesce(F.col(SUBJECT).isin(list(shares.large)), F.lit(False))

    def single(line: Column, number: Column) -> Column:
        rows = F.when(number == 0, F.col(ROWS)).otherwise(0)
        return F.struct(*record_of(line).columns(rows), line.alias(LINE))

    whole = F.array(F.struct(*records.columns, F.lit("").alias(LINE)))
    each = F.when(is_large, F.transform(F.split(QUADS, _END), single)).otherwise(whole)
    return records.select(F.inline(each)), [LINE]


def _once(grouped: DataFrame, more: list[str]) -> DataFrame:
    """With all that is said as one `text`, and how many `lines` that is; where all rows say the same, it is that."""
    is_same = F.size("each") <= 1
    split = F.flatten(F.transform("each", lambda quads: F.split(quads, _END)))
    found = grouped.withColumn("sorted", F.when(~is_same, F.sort_array(F.array_distinct(split))))
    text = F.when(is_same, F.get("each", F.lit(0))).otherwise(F.array_join("sorted", _END))
    lines = F.when(is_same, F.expr("total div times")).otherwise(F.size("sorted"))
    result = F.concat(F.col(SUBJECT), F.lit(f" <{SOSA}hasSimpleResult> "))
    conflict = F.when(F.size(F.filter("sorted", lambda line: line.startswith(result))) > 1, F.col(SUBJECT))
    kept = [SUBJECT, "total", ROWS, TYPED, SENSOR, TIME, *more]
    return found.select(*kept, text.alias("text"), lines.alias("lines"), conflict.alias(CONFLICT))


def _told(more: list[str]) -> Column:
    subject = F.col(SUBJECT)
    told = [
        F.when(subject.isNull(), 0).otherwise(F.col("lines")),
        F.when(subject.isNull(), 0).otherwise(F.octet_length("text") + 1),
        F.when(subject.isNull(), 0).otherwise(F.col("total") - F.col("lines")),
        F.col(ROWS),
        F.col(TIME),
        F.col(TYPED).cast("int"),
        F.col(SENSOR),
        # What is told of its lines has to be put together.
        F.when(F.col(LINE) != "", subject) if more else F.lit(""),
        F.col(CONFLICT),
    ]
    return F.concat_ws(_TAB, *[F.coalesce(one.cast("string"), F.lit("")) for one in told])
