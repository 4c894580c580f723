"""Reads CSV files as tables (RFC 4180, also with other delimiters, quotes and encodings).

A file is read as lines of text, which Spark can split among tasks and which preserve the raw text. `from_csv`
then parses each line. If cells may contain line ends (`multiline`), Spark's CSV reader parses whole files
instead.

The header of every file is read. Files whose columns differ, even only in order, become separate frames.
"""

from __future__ import annotations

import codecs
import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import reduce
from pathlib import Path
from typing import Final

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from triplewire.broker.runtime.text_files import detect_encoding
from triplewire.broker.values.listings import name_first
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import display_path
from triplewire.clients.historic.plan import MappingSource, RowRejectionReason

from .charsets import REPLACEMENT_CHARACTER, UTF_8, decode_bytes, validate_source_charset
from .csv_layout import (
    CELL_SENTINEL,
    PADDING_REGEX_CLASS,
    WHITESPACE_DELIMITER,
    CsvLayout,
    ExpectedColumns,
    detect_checked_layout,
    join_preamble_cells,
)
from .csv_text import format_encoding_name
from .file_doubts import FileDoubts
from .files import (
    estimate_file_sizes,
    list_files,
    read_file_heads,
    read_text_lines,
    sample_lines,
    to_spark_reader_paths,
)
from .positions import select_with_positions
from .table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    LINES_PER_ROW_COLUMN,
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
)

# The control character guarantees that no real header has this name.
_CORRUPT_RECORD_COLUMN: Final = "bad\u0001"
_BOM: Final = "\ufeff"
_IS_PREAMBLE_COLUMN: Final = "_in_head"


@dataclass(frozen=True, slots=True)
class _FileDialect:
    """The columns, delimiter and encoding that files must share to be read as one frame."""

    columns: tuple[str, ...]
    delimiter: str
    encoding: str
    required_cells: int


@dataclass(slots=True)
class _FilesWithSameDialect:
    """A group of CSV files with the same columns, delimiter and encoding, which Spark reads as one frame."""

    uris: list[str] = field(default_factory=list)
    preamble_lines: dict[str, None] = field(default_factory=dict)
    """The lines that are not data rows."""
    joined_preamble_cells: dict[str, None] = field(default_factory=dict)
    """The same lines as the multiline reader sees them (see `join_preamble_cells`)."""


def read_csv_table(spark: SparkSession, source: MappingSource, expected: ExpectedColumns) -> SourceTable:
    """Read the files of a CSV source as one table with the union of their columns.

    Raises:
        SourceError: There are no files with content, a file has none of the expected columns, or the encoding
            is unknown.
    """
    charset = validate_source_charset(spark, source)
    if not source.header and not source.columns:
        raise SourceError(f"{source.name}: there is no header, so the mapping must name the columns")
    # Skip empty files, which have no header. They occur on days without measurements.
    sizes = {uri: size for uri, size in estimate_file_sizes(spark, list_files(spark, source.path)).items() if size}
    if not sizes:
        raise SourceError(f"{display_path(source.path)}: all files are empty")
    groups: dict[_FileDialect, _FilesWithSameDialect] = defaultdict(_FilesWithSameDialect)
    file_doubts = FileDoubts(source, expected)
    for uri, file_head in read_file_heads(spark, sizes):
        detected_encoding = detect_encoding(file_head)
        is_wide = not detected_encoding.startswith("utf-8")
        if is_wide and charset == UTF_8:
            source = replace(source, multiline=True)
        if source.multiline and source.delimiter == WHITESPACE_DELIMITER:
            raise SourceError(f"{source.name}: aligned columns can't be read with multiline, or from UTF-16")
        encoding = format_encoding_name(detected_encoding) if is_wide else charset
        layout = _detect_file_layout(source, uri, file_head, encoding, expected)
        file_doubts.add_file(Path(display_path(uri)), layout)
        required_cells = expected.count_required_cells(layout.columns, layout.delimiter)
        group = groups[_FileDialect(layout.columns, layout.delimiter, encoding, required_cells)]
        group.uris.append(uri)
        preamble = [join_preamble_cells(cells, len(layout.columns)) for cells in layout.preamble_cells]
        group.preamble_lines |= dict.fromkeys(layout.preamble_lines)
        group.joined_preamble_cells |= dict.fromkeys(preamble)
    for dialect in groups:
        validate_source_charset(spark, replace(source, encoding=dialect.encoding))
    names = list(dict.fromkeys(name for dialect in groups for name in dialect.columns))
    frame = _read_file_groups_as_dataframe(spark, source, groups, names, None)
    assert frame is not None
    size = sum(sizes.values())
    notes = _describe_missing_columns(groups, names, expected)
    doubts = tuple(file_doubts.describe())
    if source.multiline:
        lines = frame.select(
            FILE_URI_COLUMN,
            FILE_SPLIT_OFFSET_COLUMN,
            ROW_INDEX_COLUMN,
            _count_lines_spanned_by_row(names).alias(LINES_PER_ROW_COLUMN),
        )
        return SourceTable(
            source, _drop_non_data_lines(frame), lines, estimated_bytes=size, report_notes=notes, doubts=doubts
        )

    def sample_rows(fraction: float) -> DataFrame | None:
        group = _read_file_groups_as_dataframe(spark, source, groups, names, fraction)
        return None if group is None else _drop_non_data_lines(group)

    return SourceTable(
        source,
        _drop_non_data_lines(frame),
        frame.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN),
        estimated_bytes=size,
        read_sample=sample_rows,
        report_notes=notes,
        doubts=doubts,
    )


def _drop_non_data_lines(frame: DataFrame) -> DataFrame:
    return frame.where((F.btrim(F.col(RAW_TEXT_COLUMN)) != "") & ~F.col(_IS_PREAMBLE_COLUMN)).drop(_IS_PREAMBLE_COLUMN)


def _read_file_groups_as_dataframe(
    spark: SparkSession,
    source: MappingSource,
    groups: Mapping[_FileDialect, _FilesWithSameDialect],
    names: list[str],
    fraction: float | None,
) -> DataFrame | None:
    """Parse all groups of CSV files into one frame with the columns `names`, or sample `fraction` of their lines.

    Return None if sampling would be as slow as reading everything.
    """
    frames = []
    for dialect, files in groups.items():
        dialect_source = replace(source, delimiter=dialect.delimiter, encoding=dialect.encoding)
        if source.multiline:
            frames.append(_read_files_with_multiline_cells(spark, dialect_source, files, dialect, names))
            continue
        lines = _read_lines(spark, dialect_source, files.uris, fraction)
        if lines is None:
            return None
        frames.append(_parse_lines(lines, dialect_source, dialect, list(files.preamble_lines), names))
    return reduce(lambda left, right: left.unionByName(right), frames)


def _detect_file_layout(
    source: MappingSource, uri: str, file_head: bytes, encoding: str, expected: ExpectedColumns
) -> CsvLayout:
    """Detect a CSV file's columns and delimiter, and the lines before its data (titles, header and units)."""
    text = codecs.getincrementaldecoder(encoding)("replace").decode(file_head).removeprefix(_BOM)
    return detect_checked_layout(text, replace(source, encoding=encoding), expected, display_path(uri))


def _describe_missing_columns(
    groups: Mapping[_FileDialect, _FilesWithSameDialect], names: list[str], expected: ExpectedColumns
) -> tuple[str, ...]:
    """Return notes about the files that lack a mapped column that other files have."""
    return tuple(
        f"{name_first([display_path(uri) for uri in files.uris])}: no column {', '.join(missing)}"
        for dialect, files in groups.items()
        if (missing := [name for name in names if name in expected.names and name not in dialect.columns])
    )


def _read_lines(
    spark: SparkSession, source: MappingSource, uris: list[str], fraction: float | None
) -> DataFrame | None:
    """Return all lines or a sample, each with its text and a flag for bytes that are invalid in its encoding."""
    value = F.col("value")
    if fraction is not None:
        sample = sample_lines(spark, uris, fraction, source.encoding)
        return None if sample is None else sample.withColumns({RAW_TEXT_COLUMN: value, "_encoding": F.lit(False)})
    if source.encoding == UTF_8:
        text = F.make_valid_utf8(value)
        has_invalid_bytes = ~F.is_valid_utf8(value)
    else:
        text = decode_bytes(value.cast("binary"), source.encoding)
        has_invalid_bytes = text.contains(REPLACEMENT_CHARACTER)
    return read_text_lines(spark, uris, text.alias(RAW_TEXT_COLUMN), has_invalid_bytes.alias("_encoding"))


def _parse_lines(
    frame: DataFrame, source: MappingSource, dialect: _FileDialect, preamble: list[str], names: list[str]
) -> DataFrame:
    columns = dialect.columns
    line = F.col(RAW_TEXT_COLUMN)
    if source.delimiter == WHITESPACE_DELIMITER:
        line = F.btrim(F.regexp_replace(line, "[ \t]+", " "))
        source = replace(source, delimiter=" ")
    # `from_csv` accepts a bare list of fields only after a failed parse, which loads all of Spark's error messages.
    frame = frame.withColumn(
        "_cells", F.from_csv(line, f"struct<{_build_csv_schema(columns)}>", _build_csv_options(source))
    )
    fault = _find_line_rejection_reason(source, line, F.col("_cells").getField(_CORRUPT_RECORD_COLUMN), dialect)
    fault = F.when(F.col("_encoding"), RowRejectionReason.BAD_ENCODING.value).otherwise(fault)
    row = _order_cells_by_column_names(source, F.col("_cells"), columns, names)
    is_preamble = F.col(RAW_TEXT_COLUMN).isin(preamble) if preamble else F.lit(False)
    return _select_table_columns(frame, row, fault, is_preamble)


def _find_line_rejection_reason(
    source: MappingSource, raw: Column, corrupt_record: Column, dialect: _FileDialect
) -> Column:
    """Return the reason why a line is not a valid row (bad quotes, too many or too few cells), or null."""
    unquoted = raw
    has_bad_quotes = F.lit(False)
    if source.quote:
        quote, delimiter = re.escape(source.quote), re.escape(source.delimiter)
        # Replace each properly quoted text. A field that still starts with a quote is unclosed, and a field that
        # continues after its closing quote is invalid.
        unquoted = F.regexp_replace(raw, f"{quote}[^{quote}]*+{quote}", CELL_SENTINEL)
        bad_quotes_pattern = f"(?:^|{delimiter})(?:{quote}|{CELL_SENTINEL}+[^{delimiter}{CELL_SENTINEL}])"
        has_bad_quotes = raw.contains(source.quote) & unquoted.rlike(bad_quotes_pattern)
    delimiter_chars = F.length(unquoted) - F.length(F.replace(unquoted, F.lit(source.delimiter), F.lit("")))
    cell_count = delimiter_chars / F.lit(len(source.delimiter)) + 1
    return (
        F.when(has_bad_quotes, RowRejectionReason.BAD_LINE.value)
        .when(corrupt_record.isNull(), F.lit(None).cast("string"))
        .when(cell_count > len(dialect.columns), RowRejectionReason.TOO_MANY_COLUMNS.value)
        .when(cell_count < dialect.required_cells, RowRejectionReason.TOO_FEW_COLUMNS.value)
        .when(cell_count < len(dialect.columns), F.lit(None).cast("string"))
        .otherwise(RowRejectionReason.BAD_LINE.value)
    )


def _read_files_with_multiline_cells(
    spark: SparkSession,
    source: MappingSource,
    files: _FilesWithSameDialect,
    dialect: _FileDialect,
    names: list[str],
) -> DataFrame:
    columns = dialect.columns
    options = {**_build_csv_options(source), "multiLine": "true", "encoding": source.encoding}
    parsed = spark.read.schema(_build_csv_schema(columns)).options(**options).csv(to_spark_reader_paths(files.uris))
    cells = F.struct(*[F.col(f"`{_escape_backticks(name)}`") for name in (*columns, _CORRUPT_RECORD_COLUMN)])
    frame = select_with_positions(parsed, cells.alias("_cells"))
    corrupt_record = F.col("_cells").getField(_CORRUPT_RECORD_COLUMN)
    frame = frame.withColumn(RAW_TEXT_COLUMN, F.coalesce(corrupt_record, F.to_csv("_cells", {"sep": source.delimiter})))
    fault = _find_line_rejection_reason(source, F.col(RAW_TEXT_COLUMN), corrupt_record, dialect)
    fault = F.when(
        F.col(RAW_TEXT_COLUMN).contains(REPLACEMENT_CHARACTER), RowRejectionReason.BAD_ENCODING.value
    ).otherwise(fault)
    row = _order_cells_by_column_names(source, F.col("_cells"), columns, names)
    texts = [F.coalesce(F.col("_cells").getField(name), F.lit("")) for name in columns]
    joined = F.regexp_replace(F.concat_ws(CELL_SENTINEL, *texts), PADDING_REGEX_CLASS, "")
    is_preamble = joined.isin(list(files.joined_preamble_cells)) if files.joined_preamble_cells else F.lit(False)
    return _select_table_columns(frame, row, fault, is_preamble)


def _select_table_columns(frame: DataFrame, row: Column, fault: Column, is_preamble: Column) -> DataFrame:
    """Select the columns of a `SourceTable`, and one that marks the lines before the data."""
    return frame.select(
        row.alias(PARSED_ROW_COLUMN),
        FILE_URI_COLUMN,
        FILE_SPLIT_OFFSET_COLUMN,
        ROW_INDEX_COLUMN,
        RAW_TEXT_COLUMN,
        fault.alias(PARSE_ERROR_COLUMN),
        is_preamble.alias(_IS_PREAMBLE_COLUMN),
    )


def _build_csv_schema(columns: tuple[str, ...]) -> str:
    return ", ".join(f"`{_escape_backticks(name)}` string" for name in (*columns, _CORRUPT_RECORD_COLUMN))


def _build_csv_options(source: MappingSource) -> dict[str, str]:
    return {
        "sep": source.delimiter,
        "quote": source.quote,
        "escape": source.quote or "\u0000",
        "mode": "PERMISSIVE",
        "columnNameOfCorruptRecord": _CORRUPT_RECORD_COLUMN,
        "maxCharsPerColumn": "-1",
        "maxColumns": "20480",
        # The mapping decides which texts are null.
        "nullValue": "\u0000",
        "emptyValue": "",
        "ignoreLeadingWhiteSpace": str(source.trim_cells).lower(),
        "ignoreTrailingWhiteSpace": str(source.trim_cells).lower(),
    }


def _order_cells_by_column_names(
    source: MappingSource, cells: Column, columns: Collection[str], names: list[str]
) -> Column:
    """Return a struct of a CSV row's cells in the order of `names`.

    Spark reads an empty cell as null. It becomes an empty string again unless `source.nulls` includes that.
    """
    ordered = [cells.getField(name) if name in columns else F.lit(None).cast("string") for name in names]
    if "" not in source.nulls:
        ordered = [F.coalesce(cell, F.lit("")) for cell in ordered]
    return F.struct(*[cell.alias(name) for cell, name in zip(ordered, names, strict=True)])


def _count_lines_spanned_by_row(names: list[str]) -> Column:
    """Return the number of lines that a row spans."""
    line_feed_counts = [
        F.coalesce(F.length(cell) - F.length(F.replace(cell, F.lit("\n"), F.lit(""))), F.lit(0))
        for cell in (F.col(PARSED_ROW_COLUMN).getField(name) for name in names)
    ]
    return reduce(lambda left, right: left + right, line_feed_counts, F.lit(1))


def _escape_backticks(name: str) -> str:
    return name.replace("`", "``")
