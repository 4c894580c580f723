"""The Spark representation of a source: its rows, their locations, and the lookup of references in a row."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.broker.values.missing import build_missing_value_pattern, parse_finite_number
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.origins import FileOrigins, format_file_uri
from triplewire.clients.historic.part_files import is_local_path
from triplewire.clients.historic.plan import (
    FILE_NAME_FIELD,
    MESSAGE_FIELD,
    FilteredField,
    MappingSource,
    SourceFieldReference,
)

from .unpacked import SUFFIXES_READ_BY_SPARK

PARSED_ROW_COLUMN: Final = "row"
FILE_URI_COLUMN: Final = "file"
FILE_SPLIT_OFFSET_COLUMN: Final = "block"
ROW_INDEX_COLUMN: Final = "place"
# These columns sort in the order of the source's rows, under any partitioning.
ROW_ORDER_COLUMNS: Final = (FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN)
RAW_TEXT_COLUMN: Final = "raw"
PARSE_ERROR_COLUMN: Final = "fault"
LINES_PER_ROW_COLUMN: Final = "height"
MESSAGE_COLUMN: Final = "message"

_MAX_COLUMNS_IN_ERROR_MESSAGE: Final = 30
_FILE_SUFFIX_PATTERN: Final = rf"\.[^.]*(?:{'|'.join(map(re.escape, SUFFIXES_READ_BY_SPARK))})?\z"
JSON_END_MARKER: Final = "\u2404 end"
_NON_FINITE_JSON_NUMBER_PATTERN: Final = r"([:,\[]\s*)(?:NaN|-?Infinity)(?=\s*[,}\]])"


@dataclass(frozen=True, slots=True)
class SourceTable:
    """The rows of a source as a Spark frame, with the location of each row.

    `dataframe` has these columns:

    - `row`: a struct, or a JSON value (variant).
    - `file`, `block` and `place`: the file's URI, the byte offset of Spark's split, and a consecutive index
      within the split (`positions.py`). They sort the rows as the files do. `quarantine.add_line_numbers` converts
      them to line numbers for the few rows that need one.
    - `raw`: the row's text.
    - `fault`: the reason why the text is not a valid row, or null.
    - `message`, if the source has `each`: the JSON value of the row's line, without the list.

    Attributes:
        line_locations: The location of everything that counts for line numbers. For text files, this includes lines
            that are not rows. A column `height` gives the number of lines that end in a row.
        estimated_bytes: Approximate uncompressed size of the source.
        read_sample: Function that reads a fraction of the rows cheaply, or returns None if it cannot.
        report_notes: Remarks for the report.
        doubts: The contradictions between the starts of the files and the mapping.
        is_in_repeated_dst_hour: Whether a row's time is in the second occurrence of a repeated hour (see
            `execution/repeated_hours.py`).
        has_row_order: Whether the rows come from files, and so have the same order in every read.
    """

    mapping_source: MappingSource
    dataframe: DataFrame
    line_locations: DataFrame
    estimated_bytes: int = 0
    read_sample: Callable[[float], DataFrame | None] | None = None
    report_notes: tuple[str, ...] = ()
    is_in_repeated_dst_hour: Column | None = None
    has_row_order: bool = True
    doubts: tuple[str, ...] = ()
    _resolved_fields: dict[SourceFieldReference, tuple[Column, T.DataType]] = field(default_factory=dict)

    def build_row_filter(self) -> Column:
        """Return whether the source's `keep` and `drop` accept a row.

        An unparsable row passes, so that it is rejected.
        """
        is_accepted = F.lit(True)
        # A filter can name a value that `nulls` also lists.
        verbatim = replace(self, mapping_source=replace(self.mapping_source, nulls=()), _resolved_fields={})
        for conditions, must_match in ((self.mapping_source.keep, True), (self.mapping_source.drop, False)):
            for reference, values in conditions:
                text = F.coalesce(verbatim.resolve_field_reference(reference)[0].cast("string"), F.lit(""))
                is_accepted &= text.rlike(build_missing_value_pattern(values)) == must_match
        return is_accepted | F.col(PARSE_ERROR_COLUMN).isNotNull()

    def filter_rows(self) -> SourceTable:
        """Return a table with only the rows that the source's `keep` and `drop` accept."""
        if not self.mapping_source.keep and not self.mapping_source.drop:
            return self
        return replace(self, dataframe=self.dataframe.where(self.build_row_filter()))

    def locate_lines_in_originals(self) -> SourceTable:
        """Return a table whose `line_locations` name the user's files, as the rejected rows do."""
        origins = self.mapping_source.origins
        if not origins.originals:
            return self
        # Spark searches a map from its start, which would be slow for each line of many files.
        entries = F.explode(_build_original_uri_map(origins)).alias("_copy", FILE_URI_COLUMN)
        uris = F.broadcast(self.dataframe.sparkSession.range(1).select(entries))
        lines = self.line_locations.withColumn("_copy", _extract_copy_path(origins)).drop(FILE_URI_COLUMN)
        return replace(self, line_locations=lines.join(uris, "_copy").drop("_copy"))

    def sample(self, fraction: float) -> SourceTable:
        """Return a table with about `fraction` of the rows, chosen before they are parsed.

        It uses `read_sample` if possible.
        """
        frame = self.read_sample(fraction) if self.read_sample is not None else None
        return replace(self, dataframe=self.dataframe.sample(fraction=fraction, seed=7) if frame is None else frame)

    def limit(self, rows: int) -> SourceTable:
        """Return a table with only the first `rows` rows."""
        return replace(self, dataframe=self.dataframe.limit(rows))

    def resolve_field_reference(self, reference: SourceFieldReference) -> tuple[Column, T.DataType]:
        """Return the Spark column and type of the source field that `reference` names.

        A JSON path is followed only up to its first `[*]`.

        Raises:
            SourceError: The source has no such column.
        """
        if reference not in self._resolved_fields:
            self._resolved_fields[reference] = self._resolve_field(reference)
        return self._resolved_fields[reference]

    def is_row_selected(self, reference: SourceFieldReference) -> Column:
        """Return whether a field applies to a row, which only a `FilteredField` may not."""
        if not isinstance(reference, FilteredField):
            return F.lit(True)
        return self.resolve_field_reference(reference.key)[0].cast("string").isin(list(reference.names))

    def _resolve_field(self, reference: SourceFieldReference) -> tuple[Column, T.DataType]:
        if reference.name == FILE_NAME_FIELD and self.has_row_order:
            name = F.regexp_replace(F.substring_index(FILE_URI_COLUMN, "/", -1), _FILE_SUFFIX_PATTERN, "")
            return _decode_uri_path(name), T.StringType()
        row_type = self.dataframe.schema[PARSED_ROW_COLUMN].dataType
        cell: Column
        type_: T.DataType
        if isinstance(row_type, T.VariantType):
            segments = path_segments_before_wildcard(reference.json_path_segments or (reference.name,))
            if self.mapping_source.each and segments[:1] == (MESSAGE_FIELD,):
                cell = get_json_at_path(F.col(MESSAGE_COLUMN), segments[1:], "variant")
            else:
                cell = get_json_at_path(F.col(PARSED_ROW_COLUMN), segments, "variant")
            type_ = row_type
        else:
            cell, type_ = self._resolve_field_in_struct_row(row_type, reference)
        if isinstance(reference, FilteredField):
            cell = F.when(self.is_row_selected(reference), cell)
        return (
            _null_if_missing_value_marker(cell, type_, reference.missing_value_markers)
            if reference.missing_value_markers
            else cell
        ), type_

    def _resolve_field_in_struct_row(
        self, row_type: T.DataType, reference: SourceFieldReference
    ) -> tuple[Column, T.DataType]:
        column = F.col(PARSED_ROW_COLUMN)
        type_ = row_type
        for segment in path_segments_before_wildcard(reference.json_path_segments) or (reference.name,):
            if isinstance(type_, T.StructType) and segment in type_.names:
                column = column.getField(str(segment))
                type_ = type_[str(segment)].dataType
            elif isinstance(type_, T.ArrayType) and isinstance(segment, int):
                column = F.get(column, F.lit(segment))
                type_ = type_.elementType
            elif isinstance(type_, T.VariantType):
                column = get_json_at_path(column, (segment,), "variant")
            else:
                raise self._missing_column_error(reference, row_type)
        if isinstance(type_, T.StringType) and type_ == T.StringType() and self.mapping_source.nulls:
            return F.when(~column.isin(list(self.mapping_source.nulls)), column), type_
        return column, type_

    def _missing_column_error(self, reference: SourceFieldReference, row_type: T.DataType) -> SourceError:
        names = row_type.names if isinstance(row_type, T.StructType) else []
        available = ", ".join(names[:_MAX_COLUMNS_IN_ERROR_MESSAGE]) + (
            ", ..." if len(names) > _MAX_COLUMNS_IN_ERROR_MESSAGE else ""
        )
        return SourceError(
            f"{self.mapping_source.name}: there is no column {reference.name!r}; the columns are {available}"
        )


def build_original_file_uri(origins: FileOrigins) -> Column:
    """Return the URI of the user's file from which a row came, even if Spark has read a copy."""
    uri = F.col(FILE_URI_COLUMN)
    if not origins.originals:
        return uri
    return F.coalesce(F.try_element_at(_build_original_uri_map(origins), _extract_copy_path(origins)), uri)


def _build_original_uri_map(origins: FileOrigins) -> Column:
    uris = {
        copy: format_file_uri(Path(original)) if is_local_path(original) else original
        for copy, original in origins.originals.items()
    }
    return F.from_json(F.lit(json.dumps(uris)), "map<string,string>")


def _extract_copy_path(origins: FileOrigins) -> Column:
    """Return the path of a row's file within the temporary folder."""
    return _decode_uri_path(F.substring_index(FILE_URI_COLUMN, f"/{Path(origins.folder).name}/", -1))


def _decode_uri_path(path: Column) -> Column:
    return F.url_decode(F.replace(path, F.lit("+"), F.lit("%2B")))


def _null_if_missing_value_marker(value: Column, type_: T.DataType, markers: Sequence[str]) -> Column:
    """Return the value, or null if it equals one of the markers for a missing value."""
    if isinstance(type_, T.NumericType):
        numbers = [
            F.lit(float(number)).cast("float" if isinstance(type_, T.FloatType) else "double")
            for number in map(parse_finite_number, markers)
            if number is not None
        ]
        if isinstance(type_, T.FloatType | T.DoubleType):
            numbers.append(F.lit(float("nan")).cast(type_))
        return F.when(~value.isin(numbers), value) if numbers else value
    if not isinstance(type_, T.StringType | T.VariantType):
        return value
    text = F.try_variant_get(value, "$", "string") if isinstance(type_, T.VariantType) else value
    return F.when(~F.coalesce(text.rlike(build_missing_value_pattern(markers)), F.lit(False)), value)


def path_segments_before_wildcard(path: tuple[str | int | None, ...]) -> tuple[str | int, ...]:
    """Return the member names and indexes of a JSON path that precede its first wildcard `[*]`."""
    segments: list[str | int] = []
    for segment in path:
        if segment is None:
            break
        segments.append(segment)
    return tuple(segments)


def parse_json_with_end_marker(text: Column) -> Column:
    """Parse a text as JSON, wrapped in an array with `JSON_END_MARKER` so that trailing content is detected.

    Invalid JSON gives null.

    Spark stops parsing after one value and ignores the rest, so the marker proves that the whole text was
    parsed. NaN and Infinity, which Python and JavaScript libraries write, become null.
    """
    wrapped_text = F.concat(F.lit("["), text, F.lit(f',"{JSON_END_MARKER}"]'))
    has_non_finite = text.contains("NaN") | text.contains("Infinity")
    return F.coalesce(
        F.try_parse_json(wrapped_text),
        F.when(
            has_non_finite,
            F.try_parse_json(F.regexp_replace(wrapped_text, _NON_FINITE_JSON_NUMBER_PATTERN, "$1null")),
        ),
    )


def strip_json_end_marker(value: Column) -> Column:
    """Return the value that `parse_json_with_end_marker` parsed, or null if the text had more than one value."""
    is_single_value = F.try_variant_get(value, "$[1]", "string") == JSON_END_MARKER
    return F.when(is_single_value, F.try_variant_get(value, "$[0]", "variant"))


def get_json_at_path(value: Column, segments: tuple[str | int, ...], type_: str) -> Column:
    """Return the value at a path in a JSON value, or null if it is missing or not of `type_`."""
    path = "".join(
        f"[{segment}]" if isinstance(segment, int) else _format_json_path_member(segment) for segment in segments
    )
    return F.try_variant_get(value, f"${path}", type_)


def expand_json_children(values: Column) -> Column:
    """Return the array elements and object members of all values in an array of JSON values."""

    def list_children(value: Column) -> Column:
        return F.coalesce(
            F.try_variant_get(value, "$", "array<variant>"),
            F.map_values(F.try_variant_get(value, "$", "map<string,variant>")),
            F.array().cast("array<variant>"),
        )

    return F.flatten(F.transform(values, list_children))


def apply_json_path_segment_to_each(values: Column, segment: str | int) -> Column:
    """Select the member or index `segment` from each value in an array of JSON values. A missing one gives null."""
    return F.transform(values, lambda value: get_json_at_path(value, (segment,), "variant"))


def _format_json_path_member(name: str) -> str:
    """Format a member name as a step of a Spark JSON path.

    These paths have no escapes, so the other kind of quote is used.
    """
    if name.isidentifier() and name.isascii():
        return f".{name}"
    if '"' in name and "'" in name:
        raise SourceError(f"the member {name!r} has both kinds of quotes in its name, which can't be read")
    return f"['{name}']" if "'" not in name else f'["{name}"]'
