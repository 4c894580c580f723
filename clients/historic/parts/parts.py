"""Writes quads as parts: sorted N-Quads files without duplicates, and a manifest that lists them.

Spark's own writer creates the files, so `out` may be any path that Spark supports, and a repeated task leaves
only one file. `out` contains:

- `records-.../kind=quads/part-*.txt.gz`: the parts. Each line occurs once, and the lines are in byte order
  across all parts.
- `manifest.json`: written last, so the output is incomplete until it exists.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from typing import Any, Final
from uuid import uuid4

from pyspark.sql import Column, DataFrame, Observation, SparkSession
from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION,
    QUADS,
    SENSOR,
    SUBJECT,
    TIME,
    records_from_lines,
)
from triplewire.clients.historic.part_files import MANIFEST_FILE, PartEntry
from triplewire.clients.historic.spark.hadoop import HadoopFolder

from .report import MappingReport, SensorCoverage
from .sorting import (
    CONFLICT,
    DEFAULT_PART_BYTES,
    MAX_PARTS,
    STATISTICS_KIND,
    SUMMED_COLUMNS,
    RecordSample,
    parse_subject_statistics,
    plan_partitioning,
    sort_and_merge,
)

COMPRESSIONS: Final = ("gzip", "none")
_OUTPUT_FOLDER_PREFIX: Final = "records-"
_PART_FILE_NAME: Final = re.compile(r"part-([0-9]+)-[^/]*$")
MAX_REPORTED_SENSORS: Final = 1000
# Spark's grouping IDs for the sets of (file, sensor). A bit is set for each column that is not grouped by.
_PER_FILE_GROUPING: Final = 0b01
_PER_SENSOR_GROUPING: Final = 0b10
_TOTAL_GROUPING: Final = 0b11


@dataclass(frozen=True, slots=True)
class PartsManifest:
    """The list of parts, the hash of the mapping that produced them, and the source paths. The field names are JSON keys."""

    parts: tuple[PartEntry, ...]
    mapping: str = ""
    sources: tuple[str, ...] = ()
    format: str = "nquads"
    version: int = 1

    @property
    def total_lines(self) -> int:
        """The number of lines in all parts."""
        return sum(part.lines for part in self.parts)

    def to_json(self) -> bytes:
        """Serialize the manifest as JSON."""
        return json.dumps(asdict(self), ensure_ascii=False, indent=1).encode()


@dataclass(frozen=True, slots=True)
class PartSettings:
    """Settings for writing parts. `part_bytes` is the approximate uncompressed size of one part."""

    compression: str = "gzip"
    part_bytes: int = DEFAULT_PART_BYTES
    overwrite: bool = False

    def __post_init__(self) -> None:
        if self.compression not in COMPRESSIONS:
            raise HistoryError(
                f"the compression {self.compression!r} is not one of {', '.join(COMPRESSIONS)}"
            )


@dataclass(frozen=True, slots=True)
class WrittenOutput:
    """The folder that one run wrote. `has_large_subjects` means that some subjects were too large to merge in memory."""

    folder: HadoopFolder
    name: str
    has_large_subjects: bool = False

    def path_of_kind(self, kind: str) -> str:
        """Return the directory of one kind of output: quads, rejected rows (JSON lines), or subject statistics."""
        return f"{self.folder.path}/{self.name}/kind={kind}"

    def has_kind(self, kind: str) -> bool:
        """Return whether the run wrote any output of this kind."""
        return self.folder.exists(f"{self.name}/kind={kind}")

    def remove_kind(self, kind: str) -> None:
        """Remove all output of one kind."""
        self.folder.remove(f"{self.name}/kind={kind}")

    def list_parts(self, sizes_by_partition: Mapping[int, tuple[int, int]]) -> tuple[PartEntry, ...]:
        """Return the parts in order. `sizes_by_partition` maps a partition number to its count of lines and bytes."""
        names = self.folder.list_names(f"{self.name}/kind={QUADS}", "part-")
        numbered = sorted((parse_partition_number(name), name) for name in names)
        return tuple(
            PartEntry(f"{self.name}/kind={QUADS}/{name}", *sizes_by_partition[number])
            for number, name in numbered
        )


def parse_partition_number(name: str) -> int:
    """Return the partition number at the start of the name of a Spark output file.

    Raises:
        ValueError: The name is not that of a partition's file.
    """
    match = _PART_FILE_NAME.search(name)
    if match is None:
        raise ValueError(f"{name} is not a part file")
    return int(match[1])


def write_records(
    records: DataFrame, out: str, settings: PartSettings, sample: RecordSample | None
) -> WrittenOutput:
    """Write the distinct quads in sorted order, and the rejected rows. Without a sample, the quads form one part.

    A row of statistics is written for each subject; `summarize_output` reads these rows.
    """
    spark = records.sparkSession
    folder = HadoopFolder(spark, out)
    if folder.exists(MANIFEST_FILE):
        if not settings.overwrite:
            raise HistoryError(
                f"{out} has parts already: name another directory, or use --restart to overwrite them"
            )
        folder.remove(MANIFEST_FILE)
    # Remove the output of an interrupted run, or of the run that is being overwritten.
    for stale_name in folder.list_names(prefix=_OUTPUT_FOLDER_PREFIX):
        folder.remove(stale_name)
    # Use a unique name, because tasks of an interrupted run may still be writing.
    name = f"{_OUTPUT_FOLDER_PREFIX}{uuid4().hex[:12]}"
    with _single_sort_settings(spark):
        partitioning = plan_partitioning(sample, settings.part_bytes, spark.sparkContext.defaultParallelism)
        lines = sort_and_merge(records, partitioning)
        writer = lines.write.partitionBy("kind").option("compression", settings.compression)
        # Four times as fast as zlib's default level, and the output is a tenth larger.
        writer.option("zlib.compress.level", "BEST_SPEED").text(f"{folder.path}/{name}")
    return WrittenOutput(folder, name, has_large_subjects=bool(partitioning.large_subjects))


@contextmanager
def _single_sort_settings(spark: SparkSession) -> Iterator[None]:
    """Configure Spark to sort only once: it aggregates records in sorted order, and a task keeps a file of each kind open."""
    overrides = {
        "spark.sql.execution.useObjectHashAggregateExec": "false",
        "spark.sql.maxConcurrentOutputFileWriters": "8",
    }
    previous = {key: str(spark.conf.get(key)) for key in overrides}
    for key, value in overrides.items():
        spark.conf.set(key, value)
    try:
        yield
    finally:
        for key, value in previous.items():
            spark.conf.set(key, value)


def write_manifest(output: WrittenOutput, manifest: PartsManifest) -> None:
    """Write the manifest, which marks the output as complete."""
    output.folder.write(MANIFEST_FILE, manifest.to_json())


def write_parts(
    quads: DataFrame,
    out: str,
    settings: PartSettings | None = None,
    *,
    mapping: str = "",
    sources: tuple[str, ...] = (),
) -> PartsManifest:
    """Write the column `line` as parts with a manifest. The lines are N-Quads without line ends or blank nodes.

    Raises:
        HistoryError: `out` already has parts and `overwrite` is not set, or `out` cannot be written.
    """
    output = write_records(records_from_lines(quads), out, settings or PartSettings(), None)
    parts, _ = summarize_output(quads.sparkSession, output)
    manifest = PartsManifest(parts, mapping, sources)
    write_manifest(output, manifest)
    return manifest


def hash_mapping(mapping: Any) -> str:
    """Return a hash that identifies a plan. The `repr` of a plan's dataclasses includes every field."""
    return hashlib.sha256(repr(mapping).encode()).hexdigest()


def summarize_output(
    spark: SparkSession, output: WrittenOutput
) -> tuple[tuple[PartEntry, ...], MappingReport]:
    """Return the list of parts and a report without rejected rows. One query aggregates by file, by sensor and in total.

    The query reads the subject statistics, which are a tenth of the size of the quads, and then removes them.
    """
    if not output.has_kind(STATISTICS_KIND):
        return (), MappingReport()
    sensor_counter = Observation("sensors")
    statistics = (
        _aggregate_by_file_and_sensor(
            _read_subject_statistics(
                spark.read.text(output.path_of_kind(STATISTICS_KIND)),
                has_large_subjects=output.has_large_subjects,
            )
        )
        .groupingSets([["file"], ["sensor"], []], "file", "sensor")
        .agg(
            F.grouping_id().alias("set"),
            *[F.sum(name).alias(name) for name in (*SUMMED_COLUMNS, "observations", "made", "conflicts")],
            F.min(CONFLICT).alias(CONFLICT),
            _format_utc_time(F.min("first")).alias("first"),
            _format_utc_time(F.max("last")).alias("last"),
        )
        .where((F.col("set") != _PER_SENSOR_GROUPING) | F.col("sensor").isNotNull())
        .observe(sensor_counter, F.count_if(F.col("set") == _PER_SENSOR_GROUPING).alias("count"))
        .orderBy(F.col("set") == _PER_SENSOR_GROUPING, F.desc("made"), "sensor")
        .limit(MAX_PARTS + 2 + MAX_REPORTED_SENSORS)
    )
    rows = statistics.collect()
    sizes_by_partition = {
        parse_partition_number(row["file"]): (row["lines"], row["bytes"])
        for row in rows
        if row["set"] == _PER_FILE_GROUPING
    }
    (totals,) = (row for row in rows if row["set"] == _TOTAL_GROUPING)
    sensor_rows = [row for row in rows if row["set"] == _PER_SENSOR_GROUPING][:MAX_REPORTED_SENSORS]
    output.remove_kind(STATISTICS_KIND)
    parts = output.list_parts(sizes_by_partition)
    return parts, MappingReport(
        rows=totals["rows"],
        quads=sum(part.lines for part in parts),
        bytes=sum(part.bytes for part in parts),
        parts=len(parts),
        duplicates=totals["again"],
        observations=totals["observations"] or 0,
        first=totals["first"],
        last=totals["last"],
        sensor_count=sensor_counter.get["count"],
        sensors=tuple(
            SensorCoverage(row["sensor"], row["made"], row["first"], row["last"]) for row in sensor_rows
        ),
        notes=(_describe_conflicts(totals["conflicts"], totals[CONFLICT]),) if totals["conflicts"] else (),
    )


def _describe_conflicts(count: int, example: str) -> str:
    return (
        f"observations with more than one value: {count:,}, such as {example}. Rows have the same sensor, property and"
        " time: name the column that distinguishes them, or the `zone` if the hour repeats when daylight saving time ends"
    )


def _aggregate_by_file_and_sensor(subjects: DataFrame) -> DataFrame:
    return subjects.groupBy("file", SENSOR).agg(
        *[F.sum(name).alias(name) for name in SUMMED_COLUMNS],
        F.count_if(IS_OBSERVATION).alias("observations"),
        F.count(SENSOR).alias("made"),
        F.count(CONFLICT).alias("conflicts"),
        F.min(CONFLICT).alias(CONFLICT),
        F.min(TIME).alias("first"),
        F.max(TIME).alias("last"),
    )


def _read_subject_statistics(texts: DataFrame, *, has_large_subjects: bool) -> DataFrame:
    """Return one row of statistics for each subject, merging the per-line rows of very large subjects."""
    statistics = parse_subject_statistics(texts)
    if not has_large_subjects:
        return statistics
    merged_large = (
        statistics.where(F.col(SUBJECT).isNotNull())
        .groupBy("file", SUBJECT)
        .agg(
            *[F.sum(name).alias(name) for name in SUMMED_COLUMNS],
            *[F.max(name).alias(name) for name in (IS_OBSERVATION, TIME, SENSOR, CONFLICT)],
        )
    )
    return statistics.where(F.col(SUBJECT).isNull()).unionByName(merged_large)


def _format_utc_time(time: Column) -> Column:
    return F.concat(F.replace(time.cast("string"), F.lit(" "), F.lit("T")), F.lit("Z"))
