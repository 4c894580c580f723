"""Runs a mapping on Spark, to write parts or to preview the first rows."""

from __future__ import annotations

import json
from collections.abc import Mapping as Mappings
from dataclasses import dataclass, replace
from typing import Any, Final

from pyspark.sql import SparkSession
from pyspark.sql import functions as F

from triplewire.clients.historic.execution.compiled import CompiledMapping
from triplewire.clients.historic.execution.records import QUADS_COLUMN, SUBJECT_COLUMN
from triplewire.clients.historic.parts.merging import (
    POINT_MERGER,
    QUAD_MERGER,
    ReadingMerger,
    RecordMerger,
    choose_conflict_example,
)
from triplewire.clients.historic.parts.omissions import OmissionCounter
from triplewire.clients.historic.parts.output import MappingRunSettings, PartsManifest
from triplewire.clients.historic.parts.parts import write_sorted_quad_records
from triplewire.clients.historic.parts.quarantine import RejectedRowQuarantine, check_quarantine
from triplewire.clients.historic.parts.report import MappingReport
from triplewire.clients.historic.parts.sorting import (
    REJECTED_ROWS_OUTPUT_KIND,
    PartitioningSample,
    choose_sample_fraction,
)
from triplewire.clients.historic.plain.preview import add_separating_columns
from triplewire.clients.historic.sources.csv_layout import BINARY_ROW_HINT
from triplewire.clients.historic.sources.table import FILE_URI_COLUMN, ROW_INDEX_COLUMN

from .conflicts import ValueConflicts
from .dataframes import map_to_quads
from .doubts import find_result_doubts
from .lexical import SOSA
from .plan import MappingPlan, override_source_paths
from .point_mapping import PointMapping

PREVIEW_ROWS: Final = 1000
_MAX_COUNTED_BYTES: Final = 256 << 20


def run_mapping(
    spark: SparkSession,
    mapping: MappingPlan | PointMapping,
    paths: Mappings[str, str],
    out: str,
    settings: MappingRunSettings | None = None,
) -> MappingReport:
    """Convert all sources of a mapping to sorted N-Quads files with a manifest in `out`, and return a report.

    `paths` overrides the paths of sources by name. With a `PointMapping`, the files have points in place of quads.

    Raises:
        SourceError: A source is missing or does not match the mapping. Nothing was written.
        TooManyRejectedRows: The rejected rows exceed the limit. No manifest was written, so nothing can be
            loaded. The quarantine exists, and the error's `report` has the details.
        HistoryError: `out` already has parts, or cannot be written, or the session would misread times.
    """
    settings = settings or MappingRunSettings()
    plan = override_source_paths(mapping.plan if isinstance(mapping, PointMapping) else mapping, paths)
    quarantine_path = settings.locate_quarantine(out)
    check_quarantine(spark, quarantine_path)
    omissions = OmissionCounter(plan)
    with map_to_quads(spark, plan, shared_folder=out, force=True) as mapped:
        compiled = mapped.compiled
        merger: RecordMerger = QUAD_MERGER
        if isinstance(mapping, PointMapping):
            compiled.switch_to_points(mapping)
            merger = POINT_MERGER
        elif plan.reading_prefixes:
            compiled.add_row_order()
            merger = ReadingMerger(plan)
        records = compiled.build_records(omissions.observe)
        output = write_sorted_quad_records(
            records, out, settings.part_file_settings, _map_sample_of_rows(compiled), merger
        )
        quarantine = RejectedRowQuarantine(spark, output, list(compiled.tables.values()))
        rejected_count, reasons = quarantine.count_rejections()
        row_count = output.report.rows + rejected_count - quarantine.rows_counted_in_statistics
        report = replace(output.report, rows=row_count, rejected=rejected_count, reasons=reasons, notes=compiled.notes)
        report = replace(report, doubts=compiled.doubts)
        if rejected_count:
            quarantine.write(quarantine_path)
            report = replace(
                report, quarantine=quarantine_path, examples=quarantine.read_example_per_reason(quarantine_path)
            )
    output.remove_output_kind(REJECTED_ROWS_OUTPUT_KIND)  # The quarantine has them now.
    settings.rejected_row_limit.check(report)
    sources = [table.mapping_source for table in compiled.tables.values()]
    conflicts = report.conflicts and add_separating_columns(report.conflicts.name_files(sources), plan)
    doubts = (*report.doubts, *find_result_doubts(plan, report.first, conflicts))
    report = replace(omissions.add_to_report(report), conflicts=conflicts, doubts=doubts)
    settings.review_report(report)
    PartsManifest.for_mapping(output.parts, plan, merger.part_format, report).write(output.folder)
    return report


def _map_sample_of_rows(compiled: CompiledMapping) -> PartitioningSample | None:
    """Map a sample of the source rows to quads, in order to choose where the output is split into files.

    Joins use the complete parent tables. Return None if the input is too small to sample.
    """
    fraction = choose_sample_fraction(sum(table.estimated_bytes for table in compiled.tables.values()))
    if not fraction:
        return None
    return PartitioningSample(compiled.build_records(lambda table: table.sample(fraction)), fraction)


@dataclass(frozen=True, slots=True)
class MappingPreview:
    """The quads of the first few subjects, and the rejected rows among the first rows of each source."""

    quads: tuple[str, ...]
    rejected_rows: tuple[dict[str, Any], ...]
    warnings: tuple[str, ...]
    total_readings: int | None = None
    """The readings of all rows, if they were counted."""
    conflicts: ValueConflicts | None = None
    doubts: tuple[str, ...] = ()
    """The doubts about the starts of the files."""

    def describe_rejections(self) -> list[str]:
        """Return an explanation of each rejected row."""
        descriptions = []
        for row in self.rejected_rows:
            cause = "; ".join(row["why"]) or ", ".join(row["reasons"])
            descriptions.append(cause if BINARY_ROW_HINT in row["why"] else f"{cause}: {row['raw'][:80]}")
        return descriptions


def preview_mapping(
    spark: SparkSession,
    mapping: MappingPlan,
    paths: Mappings[str, str],
    subjects: int = 4,
    *,
    count_readings: bool = False,
) -> MappingPreview:
    """Map the first rows of each source without writing anything. Rules with a join are skipped.

    `count_readings` also counts the readings and conflicts of all rows, unless the sources are very large.

    Raises:
        SourceError: A source is missing or does not match the mapping.
    """
    quads: list[str] = []
    rejected: dict[tuple[object, ...], dict[str, Any]] = {}
    with map_to_quads(spark, override_source_paths(mapping, paths), force=True) as mapped:
        compiled = mapped.compiled
        for table in compiled.tables.values():
            record_frame = compiled.build_records_without_joins(table.filter_rows().limit(PREVIEW_ROWS))
            lines_by_subject: dict[str, list[str]] = {}
            for subject, lines in record_frame.select(SUBJECT_COLUMN, QUADS_COLUMN).limit(50 * PREVIEW_ROWS).collect():
                if subject is not None and subject.startswith("{"):
                    _merge_rejection(rejected, json.loads(subject))
                elif lines and (subject in lines_by_subject or len(lines_by_subject) < subjects):
                    lines_by_subject.setdefault(subject, []).extend(lines.split("\n"))
            quads += [line for subject_lines in lines_by_subject.values() for line in dict.fromkeys(subject_lines)]
        preview = MappingPreview(tuple(quads), tuple(rejected.values()), compiled.notes, doubts=compiled.doubts)
        if count_readings and sum(table.estimated_bytes for table in compiled.tables.values()) <= _MAX_COUNTED_BYTES:
            return _add_reading_counts(preview, compiled, mapping)
    return preview


def _add_reading_counts(preview: MappingPreview, compiled: CompiledMapping, mapping: MappingPlan) -> MappingPreview:
    values = F.explode(F.regexp_extract_all(QUADS_COLUMN, F.lit(f"> <{SOSA}hasSimpleResult> ([^\\n]*)"), 1))
    total = F.sum("values")
    files = []
    if mapping.reading_prefixes:
        compiled.add_row_order()
        total = F.count("*")
        files = [F.min(FILE_URI_COLUMN), F.max(FILE_URI_COLUMN)]
    results = compiled.build_records().withColumn("value", values)
    counts = results.groupBy(SUBJECT_COLUMN).agg(
        F.count_distinct("value").alias("values"), F.concat_ws("\n", SUBJECT_COLUMN, *files).alias("conflict")
    )
    conflicting = F.when(F.col("values") > 1, F.col("conflict"))
    ((readings, count, subject),) = counts.agg(
        total, F.count(conflicting), choose_conflict_example(conflicting)
    ).collect()
    sources = [table.mapping_source for table in compiled.tables.values()]
    conflicts = ValueConflicts.from_subject(count, *subject.split("\n")).name_files(sources) if count else None
    return replace(preview, total_readings=readings or 0, conflicts=conflicts)


def _merge_rejection(rows: dict[tuple[object, ...], dict[str, Any]], rejection: dict[str, Any]) -> None:
    """Add a rejection to the entry of its source row, which can be rejected for several of its values."""
    row = rows.setdefault(
        tuple(rejection[key] for key in ("source", FILE_URI_COLUMN, ROW_INDEX_COLUMN, "raw")), rejection
    )
    for key in ("reasons", "why"):
        row[key] = list(dict.fromkeys(row[key] + rejection[key]))
