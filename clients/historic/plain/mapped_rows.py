"""Maps the rows that were read from a source, for a preview or an import: filters, nulls, repeated hours and faults."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from triplewire.clients.historic.clocks import read_clock
from triplewire.clients.historic.errors import SparkRequired
from triplewire.clients.historic.execution.hour_order import (
    DaylightSavingTransitionRow,
    describe_ambiguous_rows,
    find_dst_ambiguous_columns,
    find_rows_in_second_occurrence,
    settle_ambiguous_rows,
    wall_time_occurs_twice,
)
from triplewire.clients.historic.origins import format_file_uri
from triplewire.clients.historic.plan import (
    MappingPlan,
    MappingSource,
    RowRejectionReason,
)
from triplewire.clients.historic.sources.csv_layout import BINARY_ROW_HINT, CONTROL_CHARACTER_REGEX, UNCLOSED_QUOTE_HINT

from .evaluation import MappedRow, RowEvaluator, SourceMapper
from .rows import SourceRow
from .times import find_zone


def check_rules(mapping: MappingPlan) -> None:
    """Raise `SparkRequired` unless each source can be mapped row by row."""
    if not mapping.rules or any(rule.join for rule in mapping.rules):
        raise SparkRequired("the mapping joins sources" if mapping.rules else "the mapping has no rules")


def select_rows(rows: Iterable[SourceRow], mapper: SourceMapper, source: MappingSource) -> list[SourceRow]:
    """Apply the source's `keep`, `drop` and `nulls`, and put the files into Spark's order.

    A row that cannot be parsed stays, so that it is rejected.
    """
    selected_rows = [_apply_nulls(row, source) for row in rows if row.fault or mapper.accepts(row.cells)]
    return sorted(selected_rows, key=lambda row: format_file_uri(row.file))


def map_selected_rows(
    rows: Sequence[SourceRow],
    mapping: MappingPlan,
    source: MappingSource,
    doubts: list[str],
    name_file: Callable[[Path], str],
) -> Iterator[tuple[SourceRow, MappedRow]]:
    """Yield each row from `select_rows` with its result, and add the doubts about repeated hours to `doubts`."""
    mapper = SourceMapper(mapping, source)
    second_hour_indexes = _find_rows_in_second_hour(rows, mapping, source, doubts, name_file)
    for index, row in enumerate(rows):
        if row.fault is None:
            yield row, mapper.map_row(row.cells, is_second_hour=index in second_hour_indexes)
        elif row.fault is RowRejectionReason.BAD_ENCODING and CONTROL_CHARACTER_REGEX.search(row.text):
            yield row, MappedRow(reasons={row.fault}, explanations=[BINARY_ROW_HINT])
        else:
            is_bad_csv = row.fault is RowRejectionReason.BAD_LINE and source.format == "csv" and not source.multiline
            yield row, MappedRow(reasons={row.fault}, explanations=[UNCLOSED_QUOTE_HINT] if is_bad_csv else [])


def _apply_nulls(row: SourceRow, source: MappingSource) -> SourceRow:
    if source.format not in ("csv", "parquet"):
        return row
    return replace(row, cells={name: None if cell in source.nulls else cell for name, cell in row.cells.items()})


def _find_rows_in_second_hour(
    rows: Sequence[SourceRow],
    mapping: MappingPlan,
    source: MappingSource,
    doubts: list[str],
    name_file: Callable[[Path], str],
) -> set[int]:
    """Return the indexes of the rows in the second of two equal hours, and add a doubt if some rows are ambiguous."""
    mapper = SourceMapper(mapping, source)
    near_rows = []
    time_columns = find_dst_ambiguous_columns(mapping, source.name)
    for time, time_format, series in time_columns:
        for index, row in enumerate(rows):
            evaluator = RowEvaluator(mapper, row.cells)
            clock = None if row.fault else read_clock("".join(evaluator.build_texts(time)), time_format)
            if clock is None or clock.tzinfo is not None:
                continue
            local = clock.replace(tzinfo=find_zone(evaluator.apply_row_zone(time_format).zone))
            with suppress(OverflowError):
                if any(wall_time_occurs_twice(local + timedelta(hours=hours)) for hours in (-1, 0, 1)):
                    wall_time_us = (clock - datetime(1970, 1, 1)) // timedelta(microseconds=1)  # noqa: DTZ001 - no zone
                    key = repr([evaluator.read_values(reference) for reference in series])
                    near_rows.append(
                        DaylightSavingTransitionRow(
                            format_file_uri(row.file), 0, index, wall_time_us, wall_time_occurs_twice(local), key
                        )
                    )
    second_hour_rows, ambiguous_rows = find_rows_in_second_occurrence(near_rows)
    if ambiguous_rows:
        chosen_rows, doubtful_rows = settle_ambiguous_rows(ambiguous_rows, time_columns[0][1].repeated_hour)
        second_hour_rows.update(chosen_rows)
        if doubtful_rows:
            doubts.append(describe_ambiguous_rows(doubtful_rows, name_file(rows[doubtful_rows[0].row_index].file)))
    return {row.row_index for row in second_hour_rows}
