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
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from typing import Any, Final
from uuid import uuid4

from pyspark.sql import Column, DataFrame, Observation, SparkSession
from pyspark.sql import functions as F

from triplewire.clients.historic.conflicts import ValueConflicts
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION_COLUMN,
    NQUADS_LINES,
    OBSERVATION_TIME_COLUMN,
    QUADS_COLUMN,
    SENSOR_IRI_COLUMN,
    SUBJECT_COLUMN,
    LineFormat,
    records_from_nquads_lines,
)
from triplewire.clients.historic.execution.timestamps import format_in_utc
from triplewire.clients.historic.part_files import MANIFEST_FILE, NQUADS_FORMAT, PartFileManifestEntry
from triplewire.clients.historic.spark.hadoop import HadoopFolder

from .report import JUMP_PERIOD_S, MappingReport, PropertySummary, SensorObservationSummary, find_time_jumps
from .sorting import (
    CONFLICTING_SUBJECT_COLUMN,
    DEFAULT_PART_FILE_BYTES,
    MAX_PART_FILES,
    SUBJECT_STATISTICS_OUTPUT_KIND,
    SUMMED_STATISTICS_COLUMNS,
    PartitioningSample,
    choose_partitioning_from_sample,
    parse_subject_statistics,
    sort_and_deduplicate_quads,
)

SUPPORTED_COMPRESSIONS: Final = ("gzip", "none")
_OUTPUT_FOLDER_PREFIX: Final = "records-"
_PART_FILE_NAME_REGEX: Final = re.compile(r"part-([0-9]+)-[^/]*$")
MAX_REPORTED_SENSORS: Final = 1000
_MAX_REPORTED_PROPERTIES: Final = 1000
_MAX_STATISTICS_ROWS: Final = MAX_PART_FILES + 20_000
_GROUPING_COLUMNS: Final = ("file", "sensor", "property")
# Spark's grouping IDs. A bit is set for each of the grouping columns that is not grouped by.
_PER_FILE_GROUPING_ID: Final = 0b011
_PER_SENSOR_GROUPING_ID: Final = 0b101
_PER_PROPERTY_GROUPING_ID: Final = 0b110
_GRAND_TOTAL_GROUPING_ID: Final = 0b111


@dataclass(frozen=True, slots=True)
class PartsManifest:
    """The list of N-Quads files (parts) that a mapping wrote, with the mapping's hash and the source paths.

    The field names are JSON keys.
    """

    parts: tuple[PartFileManifestEntry, ...]
    mapping: str = ""
    sources: tuple[str, ...] = ()
    format: str = NQUADS_FORMAT
    version: int = 1

    @property
    def total_lines(self) -> int:
        """The number of lines in all N-Quads files together."""
        return sum(part.lines for part in self.parts)

    def to_json(self) -> bytes:
        """Serialize the manifest as JSON."""
        return json.dumps(asdict(self), ensure_ascii=False, indent=1).encode()


@dataclass(frozen=True, slots=True)
class PartFileSettings:
    """Settings for writing a mapping's output as N-Quads files (parts).

    `target_file_bytes` is the approximate uncompressed size of one file.
    """

    compression: str = "gzip"
    target_file_bytes: int = DEFAULT_PART_FILE_BYTES
    overwrite: bool = False

    def __post_init__(self) -> None:
        if self.compression not in SUPPORTED_COMPRESSIONS:
            raise HistoryError(
                f"the compression {self.compression!r} is not one of {', '.join(SUPPORTED_COMPRESSIONS)}"
            )


@dataclass(frozen=True, slots=True)
class MappingRunOutput:
    """The folder into which one mapping run wrote its quads, rejected rows and statistics.

    `has_oversized_subjects` means that some subjects had too many quads to merge in memory.
    """

    folder: HadoopFolder
    subfolder_name: str
    has_oversized_subjects: bool = False

    def path_of_output_kind(self, kind: str) -> str:
        """Return the directory of one kind of output: quads, rejected rows (JSON lines), or subject statistics."""
        return f"{self.folder.path}/{self.subfolder_name}/kind={kind}"

    def has_output_kind(self, kind: str) -> bool:
        """Return whether the mapping run wrote any files of `kind`: quads, rejected rows, or subject statistics."""
        return self.folder.exists(f"{self.subfolder_name}/kind={kind}")

    def remove_output_kind(self, kind: str) -> None:
        """Delete the mapping run's files of `kind`: quads, rejected rows, or subject statistics."""
        self.folder.remove(f"{self.subfolder_name}/kind={kind}")

    def list_part_files(self, sizes_by_partition: Mapping[int, tuple[int, int]]) -> tuple[PartFileManifestEntry, ...]:
        """Return a manifest entry for each N-Quads file that the mapping run wrote, in order.

        `sizes_by_partition` maps a partition number to its count of lines and bytes.
        """
        names = self.folder.list_names(f"{self.subfolder_name}/kind={QUADS_COLUMN}", "part-")
        numbered = sorted((parse_partition_number(name), name) for name in names)
        return tuple(
            PartFileManifestEntry(f"{self.subfolder_name}/kind={QUADS_COLUMN}/{name}", *sizes_by_partition[number])
            for number, name in numbered
        )


def parse_partition_number(name: str) -> int:
    """Return the partition number at the start of the name of a Spark output file.

    Raises:
        ValueError: The name is not that of a partition's file.
    """
    match = _PART_FILE_NAME_REGEX.search(name)
    if match is None:
        raise ValueError(f"{name} is not a part file")
    return int(match[1])


def write_sorted_quad_records(
    records: DataFrame,
    out: str,
    settings: PartFileSettings,
    sample: PartitioningSample | None,
    line_format: LineFormat = NQUADS_LINES,
) -> MappingRunOutput:
    """Write the distinct quads as sorted N-Quads files into `out`, together with the rejected source rows.

    `sample` decides where the quads are split into files. Without a sample, there is one file.

    A row of statistics is written for each subject; `summarize_mapping_output` reads these rows.
    """
    spark = records.sparkSession
    folder = HadoopFolder(spark, out)
    if folder.exists(MANIFEST_FILE):
        if not settings.overwrite:
            raise HistoryError(f"{out} has parts already: name another directory, or use --restart to overwrite them")
        folder.remove(MANIFEST_FILE)
    # Remove the output of an interrupted run, or of the run that is being overwritten.
    for stale_name in folder.list_names(prefix=_OUTPUT_FOLDER_PREFIX):
        folder.remove(stale_name)
    # Use a unique name, because tasks of an interrupted run may still be writing.
    name = f"{_OUTPUT_FOLDER_PREFIX}{uuid4().hex[:12]}"
    with _configure_spark_to_sort_once(spark):
        partitioning = choose_partitioning_from_sample(
            sample, settings.target_file_bytes, spark.sparkContext.defaultParallelism
        )
        if not line_format.is_splittable:
            partitioning = replace(partitioning, oversized_subjects=())
        lines = sort_and_deduplicate_quads(records, partitioning, line_format)
        writer = lines.write.partitionBy("kind").option("compression", settings.compression)
        # Four times as fast as zlib's default level, and the output is a tenth larger.
        writer.option("zlib.compress.level", "BEST_SPEED").text(f"{folder.path}/{name}")
    return MappingRunOutput(folder, name, has_oversized_subjects=bool(partitioning.oversized_subjects))


@contextmanager
def _configure_spark_to_sort_once(spark: SparkSession) -> Iterator[None]:
    """Change Spark's settings within the block, so that one sort serves both the aggregation and the writing.

    Spark then aggregates in sorted order, and a task keeps one file open for each kind of output.
    """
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


def write_manifest(output: MappingRunOutput, manifest: PartsManifest) -> None:
    """Write the manifest, which marks the output as complete."""
    output.folder.write(MANIFEST_FILE, manifest.to_json())


def write_nquads_part_files(
    quads: DataFrame,
    out: str,
    settings: PartFileSettings | None = None,
    *,
    mapping: str = "",
    sources: tuple[str, ...] = (),
) -> PartsManifest:
    """Write the column `line` into `out` as sorted N-Quads files without duplicates, and return their manifest.

    The lines must have no line ends and no blank nodes.

    Raises:
        HistoryError: `out` already has parts and `overwrite` is not set, or `out` cannot be written.
    """
    output = write_sorted_quad_records(records_from_nquads_lines(quads), out, settings or PartFileSettings(), None)
    parts, _ = summarize_mapping_output(quads.sparkSession, output)
    manifest = PartsManifest(parts, mapping, sources)
    write_manifest(output, manifest)
    return manifest


def hash_mapping_plan(mapping: Any) -> str:
    """Return a SHA-256 hash that identifies a parsed mapping.

    The hash is taken from the `repr`, which includes every field of the mapping's dataclasses.
    """
    return hashlib.sha256(repr(mapping).encode()).hexdigest()


def summarize_mapping_output(
    spark: SparkSession, output: MappingRunOutput
) -> tuple[tuple[PartFileManifestEntry, ...], MappingReport]:
    """Return the N-Quads files that a mapping run wrote, and a report with the totals and per-sensor counts.

    The report does not yet include rejected rows. One query aggregates by file, sensor and property, and in total.

    The query reads the subject statistics, which are a tenth of the size of the quads, and then removes them.
    """
    if not output.has_output_kind(SUBJECT_STATISTICS_OUTPUT_KIND):
        return (), MappingReport()
    sensor_counter = Observation("sensors")
    time_collector = Observation("times")
    periods = F.collect_set(F.floor(F.unix_seconds(OBSERVATION_TIME_COLUMN) / JUMP_PERIOD_S))
    statistics = (
        _aggregate_by_grouping_columns(
            _read_subject_statistics(
                spark.read.text(output.path_of_output_kind(SUBJECT_STATISTICS_OUTPUT_KIND)),
                has_large_subjects=output.has_oversized_subjects,
            ).observe(time_collector, F.array_join(periods.cast("array<string>"), " ").alias("periods"))
        )
        .groupingSets([*([name] for name in _GROUPING_COLUMNS), []], *_GROUPING_COLUMNS)
        .agg(
            F.grouping_id().alias("set"),
            *[
                F.sum(name).alias(name)
                for name in (*SUMMED_STATISTICS_COLUMNS, "observations", "made", "conflicts", "future")
            ],
            F.min(CONFLICTING_SUBJECT_COLUMN).alias(CONFLICTING_SUBJECT_COLUMN),
            F.min("minimum").alias("minimum"),
            F.max("maximum").alias("maximum"),
            _format_utc_time(F.min("first")).alias("first"),
            _format_utc_time(F.max("last")).alias("last"),
        )
        .where((F.col("set") != _PER_SENSOR_GROUPING_ID) | F.col("sensor").isNotNull())
        .observe(sensor_counter, F.count_if(F.col("set") == _PER_SENSOR_GROUPING_ID).alias("count"))
        .orderBy(
            ~F.col("set").isin(_PER_FILE_GROUPING_ID, _GRAND_TOTAL_GROUPING_ID),
            F.desc("made"),
            "sensor",
            "property",
        )
        .limit(_MAX_STATISTICS_ROWS)
    )
    rows = statistics.collect()
    sizes_by_partition = {
        parse_partition_number(row["file"]): (row["lines"], row["bytes"])
        for row in rows
        if row["set"] == _PER_FILE_GROUPING_ID
    }
    (totals,) = (row for row in rows if row["set"] == _GRAND_TOTAL_GROUPING_ID)
    sensor_rows = [row for row in rows if row["set"] == _PER_SENSOR_GROUPING_ID][:MAX_REPORTED_SENSORS]
    output.remove_output_kind(SUBJECT_STATISTICS_OUTPUT_KIND)
    parts = output.list_part_files(sizes_by_partition)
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
            SensorObservationSummary(row["sensor"], row["made"], row["first"], row["last"]) for row in sensor_rows
        ),
        properties=tuple(
            PropertySummary(row["property"], row["observations"], row["minimum"], row["maximum"])
            for row in rows
            if row["set"] == _PER_PROPERTY_GROUPING_ID and row["property"] is not None
        )[:_MAX_REPORTED_PROPERTIES],
        future=totals["future"],
        jumps=find_time_jumps(map(int, time_collector.get["periods"].split())),
        conflicts=ValueConflicts(totals["conflicts"], totals[CONFLICTING_SUBJECT_COLUMN].strip("<>"))
        if totals["conflicts"]
        else None,
    )


def _aggregate_by_grouping_columns(subjects: DataFrame) -> DataFrame:
    seconds = F.unix_seconds(OBSERVATION_TIME_COLUMN)
    return subjects.groupBy(*_GROUPING_COLUMNS).agg(
        F.count_if(seconds > time.time()).alias("future"),
        F.min("minimum").alias("minimum"),
        F.max("maximum").alias("maximum"),
        *[F.sum(name).alias(name) for name in SUMMED_STATISTICS_COLUMNS],
        F.count_if(IS_OBSERVATION_COLUMN).alias("observations"),
        F.count(SENSOR_IRI_COLUMN).alias("made"),
        F.count(CONFLICTING_SUBJECT_COLUMN).alias("conflicts"),
        F.min(CONFLICTING_SUBJECT_COLUMN).alias(CONFLICTING_SUBJECT_COLUMN),
        F.min(OBSERVATION_TIME_COLUMN).alias("first"),
        F.max(OBSERVATION_TIME_COLUMN).alias("last"),
    )


def _read_subject_statistics(texts: DataFrame, *, has_large_subjects: bool) -> DataFrame:
    """Parse the statistics that a mapping run wrote, and return one row of counts for each RDF subject.

    A subject with very many quads has one row for each quad, and these rows are merged.
    """
    statistics = parse_subject_statistics(texts)
    if not has_large_subjects:
        return statistics
    merged_large = (
        statistics.where(F.col(SUBJECT_COLUMN).isNotNull())
        .groupBy("file", SUBJECT_COLUMN)
        .agg(
            *[F.sum(name).alias(name) for name in SUMMED_STATISTICS_COLUMNS],
            *[
                F.max(name).alias(name)
                for name in (
                    IS_OBSERVATION_COLUMN,
                    OBSERVATION_TIME_COLUMN,
                    SENSOR_IRI_COLUMN,
                    CONFLICTING_SUBJECT_COLUMN,
                    "property",
                    "maximum",
                )
            ],
            F.min("minimum").alias("minimum"),
        )
    )
    return statistics.where(F.col(SUBJECT_COLUMN).isNull()).unionByName(merged_large)


def _format_utc_time(instant: Column) -> Column:
    return F.concat(F.replace(format_in_utc(instant), F.lit(" "), F.lit("T")), F.lit("Z"))
