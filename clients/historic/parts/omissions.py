"""Counts what a mapping leaves out without an error: missing values, filtered rows and unused columns."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from pyspark.sql import Observation
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.clients.historic.plan import MappingPlan, list_optional_fields
from triplewire.clients.historic.sources.csv_layout import find_columns_used_by_mapping
from triplewire.clients.historic.sources.table import (
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    SourceTable,
)
from triplewire.clients.historic.sources.unread_lists import (
    RECORD_LIST_PATTERN,
    build_listed_value_pattern,
    describe_unread_lists,
)

from .report import MappingReport


class OmissionCounter:
    """A counter that observes the job that writes the parts, so that the sources are not read again."""

    def __init__(self, mapping: MappingPlan) -> None:
        self._mapping = mapping
        self._observations: list[tuple[Observation, list[str]]] = []
        self._unused_columns: list[str] = []

    def observe(self, table: SourceTable) -> SourceTable:
        """Return a copy of an unfiltered table that counts its omissions in the first job that reads it."""
        source = table.mapping_source
        row_type = table.dataframe.schema[PARSED_ROW_COLUMN].dataType
        used = find_columns_used_by_mapping(self._mapping, source.name).names
        if isinstance(row_type, T.StructType) and used and used <= set(row_type.names):
            self._unused_columns += [name for name in row_type.names if name not in used]
        rules = [rule for rule in self._mapping.rules if rule.source_name == source.name]
        fields = list_optional_fields(self._mapping, source.name)
        # A join reads the table twice.
        if not (fields or source.keep or source.drop) or any(rule.join for rule in rules):
            return table
        is_accepted = table.build_row_filter()
        is_mapped = is_accepted & F.col(PARSE_ERROR_COLUMN).isNull()
        are_missing = []
        for field in fields:
            cell, type_ = table.resolve_field_reference(field)
            value = cell.cast("string") if isinstance(type_, T.VariantType) else cell  # JSON has its own null.
            are_missing.append(is_mapped & table.is_row_selected(field) & value.isNull())
        has_unread_list = F.lit(False)
        if fields and source.format == "jsonl":
            text = F.col(RAW_TEXT_COLUMN)
            lacks_all_values = F.array_min(F.array(*are_missing))
            has_listed_value = is_mapped & text.contains("[") & text.rlike(build_listed_value_pattern(fields))
            has_unread_list = (lacks_all_values & text.rlike(RECORD_LIST_PATTERN)) | has_listed_value
        counts = [F.count_if(condition) for condition in (~is_accepted, has_unread_list, *are_missing)]
        observation = Observation()
        self._observations.append((observation, [field.name for field in fields]))
        return replace(
            table,
            dataframe=table.dataframe.observe(
                observation, F.concat_ws(" ", *[count.cast("string") for count in counts]).alias("counts")
            ),
        )

    def add_to_report(self, report: MappingReport) -> MappingReport:
        """Return the report with the omissions. The job that reads the observed tables must have ended."""
        filtered = 0
        unread_list_count = 0
        missing = Counter[str]()
        for observation, names in self._observations:
            # Spark drops the observation from the plan if it finds the table to be empty.
            filtered_rows, unread_lists, *counts = map(int, observation.get.get("counts", "0 0").split())
            filtered += filtered_rows
            unread_list_count += unread_lists
            for name, count in zip(names, counts, strict=False):
                missing[name] += count
        return replace(
            report,
            filtered=filtered,
            missing_cells=dict(+missing),
            unused_columns=tuple(self._unused_columns),
            notes=(*report.notes, *describe_unread_lists(unread_list_count)),
        )
