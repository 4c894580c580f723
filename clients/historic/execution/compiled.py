"""Opens the sources of a mapping and compiles its rules.

The commands and `map_to_quads` share this code. It can run in a user's session or over Spark Connect, so it sets no
Spark setting, does not depend on the session's time zone, and calls the JVM only if there is one. The executors may
lack Triplewire and the driver's files (`sources/shared_files.py`), and may come and go (`sources/positions.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import reduce

from pyspark.sql import DataFrame, SparkSession

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import RDF_FORMATS, MappingPlan
from triplewire.clients.historic.point_mapping import PointMapping
from triplewire.clients.historic.sources.csv_layout import find_columns_used_by_mapping
from triplewire.clients.historic.sources.sources import open_source_table, wrap_dataframe
from triplewire.clients.historic.sources.table import ROW_ORDER_COLUMNS, SourceTable

from .execution import MappedRows, apply_mapping_rules, build_quad_records
from .joins import build_joined_quad_records
from .pattern_warnings import describe_doubtful_patterns
from .point_records import build_point_record
from .rdf import parse_lines_to_quad_records, read_rdf_table
from .repeated_hours import resolve_repeated_dst_hours
from .unpivot import unpivot_value_columns


class CompiledMapping:
    """The sources of a mapping as Spark tables, and its rules as Spark expressions, which are built only once."""

    def __init__(
        self, spark: SparkSession, mapping: MappingPlan, dataframes: Mapping[str, DataFrame] | None = None
    ) -> None:
        """Open the sources that a rule reads or joins, and those that are already RDF.

        `dataframes` replace sources by name.

        Raises:
            SourceError: A source is missing or does not match the mapping.
        """
        self.tables: dict[str, SourceTable] = {}
        self._base_iri = mapping.base_iri
        self._pattern_notes = describe_doubtful_patterns(mapping)
        self._rows: dict[str, MappedRows] = {}
        used_names = {rule.source_name for rule in mapping.rules}
        used_names |= {rule.join.parent_source_name for rule in mapping.rules if rule.join}
        for source in mapping.sources:
            if source.format in RDF_FORMATS:
                self.tables[source.name] = read_rdf_table(spark, source).locate_lines_in_originals()
            elif source.name in used_names:
                if dataframes and source.name in dataframes:
                    table = wrap_dataframe(dataframes[source.name], source)
                else:
                    table = open_source_table(spark, source, find_columns_used_by_mapping(mapping, source.name))
                table = self.tables[source.name] = resolve_repeated_dst_hours(
                    table.locate_lines_in_originals(), mapping
                )
                self._rows[source.name] = apply_mapping_rules(table, unpivot_value_columns(table, mapping))
        if not self.tables:
            raise SourceError("the mapping has no rule, so there is nothing to do")

    @property
    def notes(self) -> tuple[str, ...]:
        """The assumptions that were made about the sources."""
        notes = list(self._pattern_notes)
        for table in self.tables.values():
            notes += table.mapping_source.notes
            notes += map(table.mapping_source.origins.restore_names, table.report_notes)
        return tuple(notes)

    @property
    def doubts(self) -> tuple[str, ...]:
        """The doubts about the starts of the files, and about times in an hour that repeats."""
        return tuple(
            table.mapping_source.origins.restore_names(doubt)
            for table in self.tables.values()
            for doubt in table.doubts
        )

    def switch_to_points(self, mapping: PointMapping) -> None:
        """Make the records hold the point of each observation, and no quads. The same rows are rejected."""
        for name, rows in self._rows.items():
            records = (build_point_record(mapping, quads) for quads in rows.quads_per_subject)
            self._rows[name] = replace(
                rows,
                quad_records_per_subject=tuple(filter(None, records)),
                nquads_line_arrays=(),
                rules_with_joins=(),
                passed_columns=ROW_ORDER_COLUMNS,
            )

    def add_row_order(self) -> None:
        """Give each record the position of its row. That is null for the quads of joins and of RDF sources."""
        self._rows = {name: replace(rows, passed_columns=ROW_ORDER_COLUMNS) for name, rows in self._rows.items()}

    def build_records(self, prepare: Callable[[SourceTable], SourceTable] = lambda table: table) -> DataFrame:
        """Return one frame with the quads by subject and the rejected rows of all sources.

        `prepare` can sample or observe each table. Joins look up their objects in the complete tables.
        """
        frames = []
        for name, table in self.tables.items():
            prepared = prepare(table).filter_rows()
            frames.append(self.build_records_without_joins(prepared))
            if name in self._rows:
                frames += build_joined_quad_records(
                    replace(self._rows[name], source_table=prepared), self.tables, self._base_iri
                )
        return reduce(lambda left, right: left.unionByName(right, allowMissingColumns=True), frames)

    def build_records_without_joins(self, table: SourceTable) -> DataFrame:
        """Return the records of `table`, which has some or all of the rows of one of `tables`."""
        rows = self._rows.get(table.mapping_source.name)
        if rows is None:
            return parse_lines_to_quad_records(table, self._base_iri)
        return build_quad_records(replace(rows, source_table=table))
