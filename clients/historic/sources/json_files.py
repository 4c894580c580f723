"""Reads JSON as tables: JSON Lines files, and documents whose rows are selected by a JSONPath.

Rows are Spark variants, so each value keeps its own type regardless of the other rows. One task reads a whole
document. Only each single row, and not the document, must fit Spark's size limit for a variant.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.clients.historic.part_files import display_path
from triplewire.clients.historic.plan import MappingSource, RowRejectionReason
from triplewire.clients.historic.references import parse_json_path

from .charsets import UTF_8, decode_bytes, validate_source_charset
from .files import estimate_total_bytes, list_files, read_text_lines, sample_lines, to_spark_reader_paths
from .positions import select_with_positions
from .saved_pages import describe_missing_pages, has_next_page
from .table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    JSON_END_MARKER,
    LINES_PER_ROW_COLUMN,
    MESSAGE_COLUMN,
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    ROW_ORDER_COLUMNS,
    SourceTable,
    apply_json_path_segment_to_each,
    expand_json_children,
    get_json_at_path,
    parse_json_with_end_marker,
    path_segments_before_wildcard,
    strip_json_end_marker,
)

_BOM: Final = "\ufeff"
_MAX_SUBSTRING_LENGTH: Final = 2**31 - 1
_MAX_SAVED_PAGES_BYTES: Final = 32 << 20  # the driver reads them once more


def read_json_lines_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read JSON Lines files, with one row for each non-empty line, or for each element of its list `source.each`.

    Raises:
        SourceError: There are no files.
    """
    charset = validate_source_charset(spark, source)
    files = list_files(spark, source.path)
    value = F.col("value")
    if charset != UTF_8:  # Spark's text reader returns the raw bytes of each line.
        value = decode_bytes(value.cast("binary"), charset)
    list_path = path_segments_before_wildcard(parse_json_path(source.each or "$"))
    if source.each:
        # The rows are numbered after the split, because each needs its own position.
        scan = spark.read.text(to_spark_reader_paths(files)).select(value.alias("value"), "_metadata")
        elements = _split_uploads(_parse_json_lines(scan), list_path)
        rows = select_with_positions(elements, *(F.col(name) for name in elements.columns if name != "_metadata"))
        locations = rows.select(*ROW_ORDER_COLUMNS, LINES_PER_ROW_COLUMN)
    else:
        rows = _parse_json_lines(read_text_lines(spark, files, value.alias("value")))
        locations = rows.select(*ROW_ORDER_COLUMNS)
    is_row = F.btrim(F.col(RAW_TEXT_COLUMN)) != ""

    def sample_rows(fraction: float) -> DataFrame | None:
        lines = sample_lines(spark, files, fraction, charset)
        if lines is None:
            return None
        sample = _parse_json_lines(lines)
        return (_split_uploads(sample, list_path) if source.each else sample).where(is_row)

    size = estimate_total_bytes(spark, files)
    return SourceTable(source, rows.where(is_row), locations, estimated_bytes=size, read_sample=sample_rows)


def _parse_json_lines(lines: DataFrame) -> DataFrame:
    """Replace the column `value` of each line with the parsed row, its text and its fault."""
    value = F.col("value")
    frame = lines.withColumn("_wrapped", parse_json_with_end_marker(value))
    frame = frame.withColumn(PARSED_ROW_COLUMN, strip_json_end_marker(F.col("_wrapped")))
    fault = F.when(~F.is_valid_utf8(value), RowRejectionReason.BAD_ENCODING.value).when(
        F.col(PARSED_ROW_COLUMN).isNull(), RowRejectionReason.BAD_LINE.value
    )
    frame = frame.withColumns({RAW_TEXT_COLUMN: F.make_valid_utf8(value), PARSE_ERROR_COLUMN: fault})
    return frame.drop("value", "_wrapped")


def _split_uploads(lines: DataFrame, list_path: tuple[str | int, ...]) -> DataFrame:
    """Replace each parsed line that has a list with its elements. An empty list leaves one row without a text."""
    line = F.col(PARSED_ROW_COLUMN)
    elements = F.filter(get_json_at_path(line, list_path, "array<variant>"), lambda item: ~F.is_variant_null(item))
    frame = lines.withColumn("_elements", F.when(F.col(PARSE_ERROR_COLUMN).isNull(), elements))
    is_single = F.col("_elements").isNull()
    # Spark copies these columns for each element, so none may contain the list.
    frame = frame.withColumns(
        {
            MESSAGE_COLUMN: F.when(is_single, line).otherwise(_remove_member(line, list_path)),
            RAW_TEXT_COLUMN: F.when(is_single, F.col(RAW_TEXT_COLUMN)),
            "_elements": F.coalesce("_elements", F.array(line)),
            "_last": F.array_size("_elements") - 1,
        }
    )
    frame = frame.drop(PARSED_ROW_COLUMN).select("*", F.posexplode_outer("_elements").alias("_at", PARSED_ROW_COLUMN))
    return frame.withColumns(
        {
            RAW_TEXT_COLUMN: F.coalesce(RAW_TEXT_COLUMN, F.to_json(PARSED_ROW_COLUMN)),
            LINES_PER_ROW_COLUMN: F.when(F.col("_at") < F.col("_last"), 0).otherwise(1),
        }
    ).drop("_elements", "_last", "_at")


def _remove_member(value: Column, path: tuple[str | int, ...]) -> Column:
    """Return a JSON value with null in place of the member at a path."""
    if not path:
        return F.lit(None).cast("variant")
    members = F.transform_values(
        F.try_variant_get(value, "$", "map<string,variant>"),
        lambda name, member: F.when(name == path[0], _remove_member(member, path[1:])).otherwise(member),
    )
    return F.to_variant_object(members)


def read_json_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read JSON documents as a table, with one row for each value that the JSONPath `source.iterator` selects.

    The line number of a row is its number within the document.

    Raises:
        SourceError: There are no files.
    """
    files = list_files(spark, source.path)
    documents = _read_documents(spark, files, validate_source_charset(spark, replace(source, multiline=True)))
    # Spark removes a byte order mark when it reads lines, but not when it reads whole files.
    text = F.when(F.col("value").startswith(_BOM), F.substring("value", 2, _MAX_SUBSTRING_LENGTH)).otherwise(
        F.col("value")
    )
    values, is_invalid = _select_rows_by_json_path(text, parse_json_path(source.iterator or "$"))
    fault = F.when(~F.is_valid_utf8("value"), RowRejectionReason.BAD_ENCODING.value).when(
        is_invalid, RowRejectionReason.BAD_LINE.value
    )
    frame = documents.where(F.btrim("value") != "").select(
        values.alias("_values"),
        fault.alias(PARSE_ERROR_COLUMN),
        F.substring(F.make_valid_utf8("value"), 1, 1000).alias("_start"),
        FILE_URI_COLUMN,
    )
    # An unparsable document gives one faulty row.
    single_null_row = F.array(F.lit(None).cast("variant"))
    exploded = frame.select(
        F.posexplode(F.when(F.col(PARSE_ERROR_COLUMN).isNotNull(), single_null_row).otherwise(F.col("_values"))).alias(
            "_place", PARSED_ROW_COLUMN
        ),
        PARSE_ERROR_COLUMN,
        "_start",
        FILE_URI_COLUMN,
    )
    rows = exploded.select(
        PARSED_ROW_COLUMN,
        FILE_URI_COLUMN,
        F.lit(0).cast("bigint").alias(FILE_SPLIT_OFFSET_COLUMN),
        F.col("_place").cast("bigint").alias(ROW_INDEX_COLUMN),
        F.when(F.col(PARSE_ERROR_COLUMN).isNotNull(), F.col("_start"))
        .otherwise(F.to_json(PARSED_ROW_COLUMN))
        .alias(RAW_TEXT_COLUMN),
        PARSE_ERROR_COLUMN,
    )
    size = estimate_total_bytes(spark, files)
    lacks_pages = size <= _MAX_SAVED_PAGES_BYTES and all(
        has_next_page(content) for (content,) in documents.select(F.make_valid_utf8("value")).collect()
    )
    return SourceTable(
        source,
        rows,
        rows.select(*ROW_ORDER_COLUMNS),
        estimated_bytes=size,
        report_notes=(describe_missing_pages(display_path(files[-1])),) if lacks_pages else (),
    )


def _read_documents(spark: SparkSession, files: list[str], charset: str) -> DataFrame:
    """Read each file as one string in the column `value`."""
    # Spark's text reader returns the raw bytes of the file and, unlike its binary reader, decompresses them.
    value = F.col("value") if charset == UTF_8 else decode_bytes(F.col("value").cast("binary"), charset)
    documents = spark.read.text(to_spark_reader_paths(files), wholetext=True)
    return documents.select(value.alias("value"), F.col("_metadata.file_path").alias(FILE_URI_COLUMN))


def _select_rows_by_json_path(text: Column, path: tuple[str | int | None, ...]) -> tuple[Column, Column]:
    """Return the rows of a document as an array of variants, and whether the document is invalid JSON.

    Up to the first `[*]`, only the members on the path are parsed, so the document may exceed the size limit
    of a variant.
    """
    prefix = path_segments_before_wildcard(path)
    if None not in path or any(isinstance(step, int) for step in prefix):
        value = strip_json_end_marker(parse_json_with_end_marker(text))
        values = F.array_compact(F.array(get_json_at_path(value, prefix, "variant")))
        is_invalid = value.isNull()
    else:
        elements, parsed_as_array = _parse_json_at_path(text, prefix, T.ArrayType(T.VariantType()))
        members, parsed_as_object = _parse_json_at_path(text, prefix, T.MapType(T.StringType(), T.VariantType()))
        # A scalar at the path gives no rows, but does not make the document invalid.
        values = F.coalesce(elements, F.map_values(members), F.array().cast("array<variant>"))
        # Spark gives null for the whole list if one row cannot be a variant, for example because it repeats a name.
        has_invalid_row = F.when(
            elements.isNull() & members.isNull(), _parse_json_at_path(text, prefix, T.StringType())[0].rlike(r"^[\[{]")
        )
        is_invalid = ~(parsed_as_array | parsed_as_object) | F.coalesce(has_invalid_row, F.lit(False))
        path = path[len(prefix) + 1 :]
        prefix = ()
    for next_step in path[len(prefix) :]:
        values = (
            expand_json_children(values) if next_step is None else apply_json_path_segment_to_each(values, next_step)
        )
    return F.filter(values, lambda value: value.isNotNull()), is_invalid


def _parse_json_at_path(text: Column, path: tuple[str | int, ...], type_: T.DataType) -> tuple[Column, Column]:
    """Return the value at `path` (null if it is not of `type_`), and whether the whole document was parsed.

    The document is wrapped in an object before an end marker. The marker is found only if the document is complete.
    """
    for step in reversed(path):
        type_ = T.StructType([T.StructField(str(step), type_)])
    wrapper_type = T.StructType([T.StructField("in", type_), T.StructField("end", T.StringType())])
    wrapped_text = F.concat(F.lit('{"in":'), text, F.lit(f',"end":"{JSON_END_MARKER}"}}'))
    parsed = F.from_json(wrapped_text, wrapper_type, {"mode": "PERMISSIVE"})
    value = parsed.getField("in")
    for step in path:
        value = value.getField(str(step))
    return value, F.coalesce(parsed.getField("end") == JSON_END_MARKER, F.lit(False))
