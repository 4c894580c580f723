"""Writes records as parts (`output.py`) on Spark, and takes the figures of the report from the same pass.

Spark's own writer creates the files, so `out` may be any path that Spark supports, and a repeated task leaves
only one file. The executors keep the merged records on their disks until they are summarized.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from pyspark import StorageLevel
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from triplewire.clients.historic.execution.records import (
    SUBJECT_COLUMN,
    records_from_nquads_lines,
)
from triplewire.clients.historic.part_files import PartFileManifestEntry
from triplewire.clients.historic.spark.hadoop import HadoopFolder

from .merging import QUAD_MERGER, TEXT_COLUMN, RecordMerger
from .output import PARTS_OUTPUT_KIND, PartFileSettings, PartsManifest, prepare_output_folder
from .report import MappingReport
from .sorting import (
    REJECTED_ROWS_OUTPUT_KIND,
    PartitioningSample,
    choose_partitioning_from_sample,
    sort_and_merge_records,
)
from .summary import list_summary_columns, summarize_records

_EMPTY_STAGE_RULE: Final = "org.apache.spark.sql.execution.adaptive.AQEPropagateEmptyRelation"
_PART_FILE_NAME_REGEX: Final = re.compile(r"part-([0-9]+)-[^/]*$")


@dataclass(frozen=True, slots=True)
class MappingRunOutput:
    """The folder into which one mapping run wrote its parts and rejected rows, and a report on the parts."""

    folder: HadoopFolder
    subfolder_name: str
    parts: tuple[PartFileManifestEntry, ...]
    report: MappingReport

    def path_of_output_kind(self, kind: str) -> str:
        """Return the directory of one kind of output: quads, or rejected rows (JSON lines)."""
        return f"{self.folder.path}/{self.subfolder_name}/kind={kind}"

    def has_output_kind(self, kind: str) -> bool:
        """Return whether the mapping run wrote any files of `kind`: quads or rejected rows."""
        return self.folder.exists(f"{self.subfolder_name}/kind={kind}")

    def remove_output_kind(self, kind: str) -> None:
        """Delete the mapping run's files of `kind`: quads or rejected rows."""
        self.folder.remove(f"{self.subfolder_name}/kind={kind}")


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
    merger: RecordMerger = QUAD_MERGER,
) -> MappingRunOutput:
    """Write the distinct quads as sorted N-Quads files into `out`, together with the rejected source rows.

    `sample` decides where the quads are split into files. Without a sample, there is one file.
    """
    spark = records.sparkSession
    folder = HadoopFolder(spark, out)
    name = prepare_output_folder(folder, overwrite=settings.overwrite)
    partitioning = choose_partitioning_from_sample(
        sample, settings.target_file_bytes, spark.sparkContext.defaultParallelism, merger
    )
    merged = sort_and_merge_records(records, partitioning, merger)
    is_rejected = F.col(SUBJECT_COLUMN).startswith("{")  # This is null for the rows without quads.
    has_lines = ~is_rejected & F.col(TEXT_COLUMN).isNotNull()
    lines = merged.select(
        F.when(is_rejected, F.col(SUBJECT_COLUMN)).otherwise(F.col(TEXT_COLUMN)).alias("value"),
        F.when(is_rejected, REJECTED_ROWS_OUTPUT_KIND).when(has_lines, PARTS_OUTPUT_KIND).alias("kind"),
        *list_summary_columns(merged),
    )
    kind = F.col("kind")
    with _configure_spark_for_writing(spark):
        lines.persist(StorageLevel.DISK_ONLY)
        try:
            writer = lines.where(kind.isNotNull()).select("value", kind).write.partitionBy("kind")
            # Four times as fast as zlib's default level, and the output is a tenth larger.
            writer.option("zlib.compress.level", "BEST_SPEED").text(folder.path_of(name), settings.compression)
            sizes, report = summarize_records(lines.where(~kind.eqNullSafe(REJECTED_ROWS_OUTPUT_KIND)))
        finally:
            lines.unpersist()
    parts_folder = f"{name}/kind={PARTS_OUTPUT_KIND}"
    parts = tuple(
        PartFileManifestEntry(f"{parts_folder}/{file}", *sizes[parse_partition_number(file)])
        for file in sorted(folder.list_names(parts_folder, "part-"), key=parse_partition_number)
    )
    return MappingRunOutput(folder, name, parts, report.with_parts(parts, merger.part_format))


@contextmanager
def _configure_spark_for_writing(spark: SparkSession) -> Iterator[None]:
    """Change Spark's settings within the block, so that one sort serves both the aggregation and the writing.

    Spark then aggregates in sorted order, and a task keeps one file open for each kind of output.
    """
    overrides = {
        "spark.sql.execution.useObjectHashAggregateExec": "false",
        "spark.sql.maxConcurrentOutputFileWriters": "8",
        # This rule drops a stage without output from the plan, together with its count of filtered rows.
        "spark.sql.adaptive.optimizer.excludedRules": _EMPTY_STAGE_RULE,
        # Spark compresses the persisted records on disk, so it need not also choose an encoding for each column.
        "spark.sql.inMemoryColumnarStorage.compressed": "false",
    }
    previous = {key: spark.conf.get(key, None) for key in overrides}
    for key, value in overrides.items():
        spark.conf.set(key, value)
    try:
        yield
    finally:
        for key, previous_value in previous.items():
            if previous_value is None:
                spark.conf.unset(key)
            else:
                spark.conf.set(key, previous_value)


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
    manifest = PartsManifest(output.parts, mapping, sources)
    manifest.write(output.folder)
    return manifest
