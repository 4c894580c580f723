"""Runs a mapping on small local files without Spark, and gives the parts, quarantine and report of `mapping_run.py`.

All rows and their results are held in memory, so the size of the input is limited.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from operator import itemgetter
from pathlib import Path
from typing import Any, Final

from triplewire.clients.historic.doubts import find_result_doubts
from triplewire.clients.historic.errors import SourceError, SparkRequired
from triplewire.clients.historic.execution.pattern_warnings import describe_doubtful_patterns
from triplewire.clients.historic.input_size import count_values_per_row
from triplewire.clients.historic.origins import format_file_uri
from triplewire.clients.historic.part_files import is_local_path, to_local_path
from triplewire.clients.historic.parts.output import (
    PARTS_OUTPUT_KIND,
    MappingRunSettings,
    PartsManifest,
    prepare_output_folder,
)
from triplewire.clients.historic.parts.quarantine_folder import (
    check_local_quarantine,
    describe_example_per_reason,
    write_local_quarantine,
)
from triplewire.clients.historic.parts.report import MappingReport
from triplewire.clients.historic.plan import (
    RDF_FORMATS,
    MappingPlan,
    MappingSource,
    list_optional_fields,
    override_source_paths,
)
from triplewire.clients.historic.point_mapping import PointMapping
from triplewire.clients.historic.sources.csv_layout import find_columns_used_by_mapping
from triplewire.clients.historic.sources.local_files import list_local_files
from triplewire.clients.historic.sources.prepared import prepare_local_sources
from triplewire.clients.historic.sources.unread_lists import (
    RECORD_LIST_PATTERN,
    build_listed_value_pattern,
    describe_unread_lists,
)

from .evaluation import RowEvaluator, SourceMapper
from .local_folder import LocalFolder
from .mapped_rows import check_rules, map_selected_rows, select_rows
from .merging import PointMerger, QuadMerger, RowMerger
from .preview import add_separating_columns
from .rows import SourceReader, SourceRow

MAX_VALUES: Final = 250_000
_MAX_TEXT_MB: Final = 50


def run_mapping_without_spark(
    mapping: MappingPlan | PointMapping, paths: Mapping[str, str], out: str, settings: MappingRunSettings | None = None
) -> MappingReport:
    """Convert the sources to one part with a manifest in `out`. The arguments and errors are those of `run_mapping`.

    Raises:
        SparkRequired: The input is too large, a path is not local, or the mapping needs Spark. Nothing was written.
    """
    settings = settings or MappingRunSettings()
    plan = override_source_paths(mapping.plan if isinstance(mapping, PointMapping) else mapping, paths)
    quarantine = settings.locate_quarantine(out)
    for path in (out, quarantine):
        if not is_local_path(path):
            raise SparkRequired(f"{path} is not a local folder")
    check_rules(plan)
    check_local_quarantine(to_local_path(quarantine))
    merger: RowMerger = PointMerger(mapping) if isinstance(mapping, PointMapping) else QuadMerger(plan)
    with prepare_local_sources(plan) as unpacked:
        run = _Run(unpacked, merger)
        for source in unpacked.sources:
            run.add_source(source)
    folder = LocalFolder(out)
    subfolder = prepare_output_folder(folder, overwrite=settings.part_file_settings.overwrite)
    # This is Spark's order, also for the rows of an upload, which share a line.
    run.rejected_rows.sort(key=itemgetter("file", "line", "source", "raw"))
    report = run.build_report()
    if run.rejected_rows:
        write_local_quarantine(to_local_path(quarantine), run.rejected_rows)
        report = replace(report, quarantine=quarantine)
    settings.rejected_row_limit.check(report)
    suffix = ".gz" if settings.part_file_settings.compression == "gzip" else ""
    part = folder.write_part(f"{subfolder}/kind={PARTS_OUTPUT_KIND}/part-00000.txt{suffix}", merger.format_lines())
    parts = (part,) if part.lines else ()
    conflicts = report.conflicts and add_separating_columns(report.conflicts.name_files(unpacked.sources), plan)
    doubts = (*report.doubts, *find_result_doubts(plan, report.first, conflicts))
    report = replace(report.with_parts(parts, merger.part_format), conflicts=conflicts, doubts=doubts)
    settings.review_report(report)
    PartsManifest.for_mapping(parts, plan, merger.part_format, report).write(folder)
    return report


class _Run:
    """The state of one run: the merged quads, the rejected rows, and what the mapping has left out."""

    def __init__(self, plan: MappingPlan, merger: RowMerger) -> None:
        self.rejected_rows: list[dict[str, Any]] = []
        self._plan = plan
        self._merger = merger
        self._value_count = 0
        self._text_size = 0
        self._row_count = 0
        self._filtered_count = 0
        self._unread_list_count = 0
        self._missing_cells = Counter[str]()
        self._unused_columns: list[str] = []
        self._doubts: list[str] = []
        self._notes = describe_doubtful_patterns(self._plan)

    def add_source(self, source: MappingSource) -> None:
        """Read and map all rows of a source, unless no rule reads it."""
        mapper = SourceMapper(self._plan, source)
        if not mapper.rules_by_inputs and source.format not in RDF_FORMATS:
            return
        rows = self._read_rows(source, mapper)
        self._row_count += len(rows)
        self._count_missing_cells(rows, mapper, source)
        for row, mapped in map_selected_rows(rows, self._plan, source, self._doubts, source.origins.find_original):
            self._merger.add_row(mapped, format_file_uri(row.file))
            if mapped.reasons:
                self.rejected_rows.append(
                    {
                        "file": format_file_uri(Path(source.origins.find_original(row.file))),
                        "line": row.line,
                        "source": source.name,
                        "reasons": sorted(reason.value for reason in mapped.reasons),
                        "why": sorted(mapped.explanations),
                        "raw": row.text,
                    }
                )

    def _read_rows(self, source: MappingSource, mapper: SourceMapper) -> list[SourceRow]:
        """Return the rows that the source's filters accept, with the files in Spark's order."""
        expected = find_columns_used_by_mapping(self._plan, source.name)
        _check_path_exists(source)
        reader = SourceReader(source, expected)
        values_per_row = count_values_per_row(self._plan, source)
        rows = []
        with closing(reader.read_rows()) as all_rows:
            for row in all_rows:
                rows.append(row)
                self._value_count += values_per_row
                self._text_size += len(row.text)
                if self._value_count > MAX_VALUES:
                    raise SparkRequired(f"the files have more than {MAX_VALUES:,} values")
                if self._text_size > _MAX_TEXT_MB * 1_000_000:
                    raise SparkRequired(f"the files have more than {_MAX_TEXT_MB} MB of text")
        self._notes += reader.check_columns()
        self._doubts += reader.file_doubts.describe()
        if expected.names:
            self._unused_columns += [name for name in reader.column_names if name not in expected.names]
        selected_rows = select_rows(rows, mapper, source)
        self._filtered_count += len(rows) - len(selected_rows)
        return selected_rows

    def _count_missing_cells(self, rows: Sequence[SourceRow], mapper: SourceMapper, source: MappingSource) -> None:
        fields = list_optional_fields(self._plan, source.name)
        # The report lists them in the mapping's order.
        self._missing_cells.update(dict.fromkeys((field.name for field in fields), 0))
        listed_value_pattern = build_listed_value_pattern(fields)
        for row in rows:
            if row.fault is not None:
                continue
            evaluator = RowEvaluator(mapper, row.cells)
            missing_names = [
                field.name for field in fields if evaluator.is_row_selected(field) and not evaluator.read_values(field)
            ]
            self._missing_cells.update(missing_names)
            pattern = RECORD_LIST_PATTERN if len(missing_names) == len(fields) else listed_value_pattern
            if fields and source.format == "jsonl" and re.search(pattern, row.text):
                self._unread_list_count += 1

    def build_report(self) -> MappingReport:
        """Return a report that lacks only the parts and the path of the quarantine."""
        return replace(
            self._merger.summarize(),
            rows=self._row_count,
            rejected=len(self.rejected_rows),
            reasons=dict(Counter(sorted(reason for row in self.rejected_rows for reason in row["reasons"]))),
            examples=describe_example_per_reason(self.rejected_rows),
            notes=(*self._notes, *describe_unread_lists(self._unread_list_count)),
            filtered=self._filtered_count,
            missing_cells=dict(+self._missing_cells),
            unused_columns=tuple(self._unused_columns),
            doubts=tuple(self._doubts),
        )


def _check_path_exists(source: MappingSource) -> None:
    """Raise `SourceError` for a local path without files, with which installing Spark would not help."""
    is_plain_path = is_local_path(source.path) and not source.uses_spark_reader and "{" not in source.path
    if is_plain_path and not list_local_files(source.path):
        raise SourceError(f"{source.path}: no file with content was found")
