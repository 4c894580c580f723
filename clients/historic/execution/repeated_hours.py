"""Resolves wall-clock times in the hour that repeats when daylight saving time ends.

The order of the rows decides (`hour_order.py`). Only the rows near a transition are collected, with their positions
in the file, which later jobs see unchanged (`sources/positions.py`). A window function over all rows is no faster, and
would leave the mapping of a whole series to one task.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F
from pyspark.sql import types as T

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.part_files import display_path
from triplewire.clients.historic.plan import (
    MappingPlan,
    SourceFieldReference,
    TimeFormat,
)
from triplewire.clients.historic.sources.table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
)

from .cells import cell_to_string
from .hour_order import (
    DaylightSavingTransitionRow,
    describe_ambiguous_rows,
    find_dst_ambiguous_columns,
    find_rows_in_second_occurrence,
    settle_ambiguous_rows,
)
from .texts import LAST_WHOLE_ROW_SELECT_STAGE, StringColumnBuilder, select_where
from .timestamps import (
    is_dst_ambiguous_time,
    normalize_time_text,
    parse_with_each_format,
    read_native_wall_time,
)

_MAX_ROWS_NEAR_DST_END: Final = 1_000_000
_ROW_BLOCK_BITS: Final = 8


def resolve_repeated_dst_hours(table: SourceTable, mapping: MappingPlan) -> SourceTable:
    """Return the table with a column that marks the rows in the hour that repeats when daylight saving time ends.

    Only the rows in the second occurrence of that hour are marked.

    Raises:
        SourceError: Too many rows are near a transition.
    """
    time_columns = find_dst_ambiguous_columns(mapping, table.mapping_source.name)
    if not time_columns:
        return table
    rows = [
        row
        for time, time_format, series in time_columns
        for row in _collect_rows_near_dst_end(table, time, time_format, series)
    ]
    if not any(row.wall_time_occurs_twice for row in rows):
        return table
    if table.has_row_order:
        second_hour_rows, ambiguous_rows = find_rows_in_second_occurrence(rows)
    else:
        second_hour_rows = set()
        ambiguous_rows = sorted((row for row in rows if row.wall_time_occurs_twice), key=lambda row: row.wall_time_us)
    doubts = table.doubts
    chosen_rows, doubtful_rows = settle_ambiguous_rows(ambiguous_rows, time_columns[0][1].repeated_hour)
    second_hour_rows.update(chosen_rows)
    if doubtful_rows:
        doubts = (*doubts, describe_ambiguous_rows(doubtful_rows, display_path(doubtful_rows[0].file_uri)))
    return replace(
        table,
        is_in_repeated_dst_hour=_is_row_in_index_ranges(group_rows_into_index_ranges(rows, second_hour_rows)),
        doubts=doubts,
    )


def group_rows_into_index_ranges(
    rows: Iterable[DaylightSavingTransitionRow], second_hour_rows: set[DaylightSavingTransitionRow]
) -> dict[str, list[tuple[int, int, int]]]:
    """Compress `second_hour_rows` into ranges of adjacent row indexes, by file.

    These rows are in the second occurrence of the hour that repeats when daylight saving time ends.

    Each range is (split offset, first index, last index).
    """
    spans_by_file: dict[str, list[tuple[int, int, int]]] = defaultdict(list)
    previous: DaylightSavingTransitionRow | None = None
    for row in sorted(rows, key=lambda row: (row.file_uri, row.file_split_offset, row.row_index)):
        if row in second_hour_rows:
            first_index = row.row_index
            if previous in second_hour_rows and (previous.file_uri, previous.file_split_offset) == (
                row.file_uri,
                row.file_split_offset,
            ):
                first_index = spans_by_file[row.file_uri].pop()[1]
            spans_by_file[row.file_uri].append((row.file_split_offset, first_index, row.row_index))
        previous = row
    return dict(spans_by_file)


def _collect_rows_near_dst_end(
    table: SourceTable,
    time: SourceFieldReference,
    time_format: TimeFormat,
    series: tuple[SourceFieldReference, ...],
) -> list[DaylightSavingTransitionRow]:
    builder = StringColumnBuilder(table)
    value, type_, _ = builder.read_cell(time)
    if isinstance(type_, T.TimestampType):
        return []
    wall_time = _parse_wall_time(value, type_, time_format, builder)
    series_keys = [cell_to_string(*builder.read_cell(reference)[:2]) for reference in series]
    frame = builder.intermediate_columns.add_to_dataframe(table.filter_rows().dataframe).select(
        FILE_URI_COLUMN,
        FILE_SPLIT_OFFSET_COLUMN,
        ROW_INDEX_COLUMN,
        wall_time.alias("clock"),
        builder.read_zone(time_format).alias("zone"),
        F.concat_ws("\t", *series_keys, F.lit("")).alias("series"),
    )
    is_near = [
        is_dst_ambiguous_time(F.col("clock") + F.expr(f"INTERVAL {hours} HOUR"), F.col("zone")) for hours in (-1, 0, 1)
    ]
    near_rows = select_where(
        frame,
        is_near[0] | is_near[1] | is_near[2],
        FILE_URI_COLUMN,
        FILE_SPLIT_OFFSET_COLUMN,
        ROW_INDEX_COLUMN,
        F.unix_micros("clock"),
        F.coalesce(is_near[1], F.lit(False)),
        "series",
    )
    # Without the shuffle, `take` would scan the partitions in several rounds, starting with a single task.
    rows = near_rows.repartition(1).take(_MAX_ROWS_NEAR_DST_END + 1)
    if len(rows) > _MAX_ROWS_NEAR_DST_END:
        raise SourceError(
            f"{table.mapping_source.name}: more than {_MAX_ROWS_NEAR_DST_END:,} rows are near the end of "
            "daylight saving time, which is too many to resolve the repeated hour"
        )
    return [DaylightSavingTransitionRow(*row) for row in rows]


def _parse_wall_time(value: Column, type_: T.DataType, time_format: TimeFormat, builder: StringColumnBuilder) -> Column:
    if isinstance(type_, T.TimestampNTZType | T.DateType):
        return read_native_wall_time(value)
    store = builder.intermediate_columns.store  # Otherwise Spark computes a text again for each of its uses.
    cell = store(LAST_WHOLE_ROW_SELECT_STAGE, "cell", cell_to_string(value, type_))
    text = store(LAST_WHOLE_ROW_SELECT_STAGE + 1, "text", normalize_time_text(cell, time_format))
    parsed_times = parse_with_each_format(text, time_format)
    return F.coalesce(*[F.when(~F.lit(parsed.is_utc), parsed.timestamp) for parsed in parsed_times])


def _is_row_in_index_ranges(spans_by_file: dict[str, list[tuple[int, int, int]]]) -> Column:
    buckets_by_file = {uri: _distribute_into_buckets(spans) for uri, spans in spans_by_file.items()}
    all_buckets = F.from_json(F.lit(json.dumps(buckets_by_file)), "map<string,array<array<array<bigint>>>>")
    buckets = F.try_element_at(all_buckets, F.col(FILE_URI_COLUMN))
    block = F.shiftright(ROW_INDEX_COLUMN, _ROW_BLOCK_BITS)
    bucket = F.get(buckets, (block % F.array_size(buckets)).cast("int"))

    def contains_row(span: Column) -> Column:
        first, last = F.get(span, F.lit(1)), F.get(span, F.lit(2))
        return (F.col(FILE_SPLIT_OFFSET_COLUMN) == F.get(span, F.lit(0))) & F.col(ROW_INDEX_COLUMN).between(first, last)

    return F.coalesce(F.exists(bucket, contains_row), F.lit(False))


def _distribute_into_buckets(spans: list[tuple[int, int, int]]) -> list[list[tuple[int, int, int]]]:
    """Build a hash table in which each block of rows finds the ranges that touch the block.

    A file in the order of sensors has a range for each sensor and year, and Spark searches arrays and maps linearly.
    """
    buckets: list[list[tuple[int, int, int]]] = [[] for _ in spans]
    for span in spans:
        _, first, last = span
        blocks = range(first >> _ROW_BLOCK_BITS, (last >> _ROW_BLOCK_BITS) + 1)
        for block in blocks[: len(buckets)]:
            buckets[block % len(buckets)].append(span)
    return buckets
