"""Reads files of stream events in Ztreamy's wire format, with one row for each event.

The columns are `event_id`, `source_id`, `application_id`, `event_type`, `syntax`, `timestamp`,
`aggregator_ids` (comma-separated), `body` (as text) and `json`. `json` is the parsed body if the body is
JSON, so that `$.json.temperature` can refer to its content. One Python process parses each file, in chunks.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import pyarrow as pa
from pyspark.sql import SparkSession
from pyspark.sql import functions as F

from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import Item, ItemError
from triplewire.clients.historic.plan import MappingSource, RowRejectionReason
from triplewire.clients.historic.spark.session import map_in_arrow

from .files import estimate_total_bytes, list_files, to_spark_reader_paths
from .table import (
    FILE_SPLIT_OFFSET_COLUMN,
    FILE_URI_COLUMN,
    PARSE_ERROR_COLUMN,
    PARSED_ROW_COLUMN,
    RAW_TEXT_COLUMN,
    ROW_INDEX_COLUMN,
    SourceTable,
    parse_json_with_end_marker,
    strip_json_end_marker,
)

EVENT_COLUMNS: Final = (
    "event_id",
    "source_id",
    "application_id",
    "event_type",
    "syntax",
    "timestamp",
    "aggregator_ids",
    "body",
)
_STRING_COLUMNS: Final = (RAW_TEXT_COLUMN, PARSE_ERROR_COLUMN, *EVENT_COLUMNS)
_SPARK_SCHEMA: Final = f"file string, place bigint, {', '.join(f'{name} string' for name in _STRING_COLUMNS)}"
_ARROW_SCHEMA: Final = pa.schema(
    [
        (FILE_URI_COLUMN, pa.string()),
        (ROW_INDEX_COLUMN, pa.int64()),
        *[(name, pa.string()) for name in _STRING_COLUMNS],
    ]
)
_PARSE_CHUNK_BYTES: Final = 1 << 20
_ROWS_PER_BATCH: Final = 1000


def read_events_table(spark: SparkSession, source: MappingSource) -> SourceTable:
    """Read files of stream events as a table with one row per event.

    The line number of a row is the event's number within its file.

    Raises:
        SourceError: There are no files.
    """
    files = list_files(spark, source.path)
    binary_files = spark.read.format("binaryFile").load(to_spark_reader_paths(files))
    contents = binary_files.select(F.col("_metadata.file_path").alias("path"), "content")
    events = map_in_arrow(contents, _parse_event_files_to_batches, _SPARK_SCHEMA)
    row = F.struct(*EVENT_COLUMNS, strip_json_end_marker(parse_json_with_end_marker(F.col("body"))).alias("json"))
    rows = events.select(
        row.alias(PARSED_ROW_COLUMN),
        FILE_URI_COLUMN,
        F.lit(0).cast("bigint").alias(FILE_SPLIT_OFFSET_COLUMN),
        ROW_INDEX_COLUMN,
        RAW_TEXT_COLUMN,
        PARSE_ERROR_COLUMN,
    )
    return SourceTable(
        source,
        rows,
        rows.select(FILE_URI_COLUMN, FILE_SPLIT_OFFSET_COLUMN, ROW_INDEX_COLUMN),
        estimated_bytes=estimate_total_bytes(spark, files),
    )


def _parse_event_files_to_batches(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        for path, content in zip(batch["path"].to_pylist(), batch["content"], strict=True):
            rows: list[dict[str, Any]] = []
            for index, row in enumerate(_parse_events(memoryview(content.as_buffer()))):
                rows.append({"file": path, "place": index, **row})
                if len(rows) == _ROWS_PER_BATCH:
                    yield pa.RecordBatch.from_pylist(rows, _ARROW_SCHEMA)
                    rows = []
            yield pa.RecordBatch.from_pylist(rows, _ARROW_SCHEMA)


def _parse_events(content: memoryview) -> Iterator[dict[str, Any]]:
    """Yield one row for each event of a file.

    An invalid event gives a faulty row, and a framing error ends the file.
    """
    errors: dict[int, ItemError] = {}

    def record_error(error: ItemError) -> None:
        errors[reader.current_event_number] = error

    reader = EventReader(on_invalid=record_error)
    number = 1
    for start in (*range(0, len(content), _PARSE_CHUNK_BYTES), None):
        try:
            events = (
                reader.finish() if start is None else reader.feed(bytes(content[start : start + _PARSE_CHUNK_BYTES]))
            )
        except ItemError as error:
            yield from _merge_events_and_errors([], errors, number)
            yield _error_to_row(error)
            return
        yield from _merge_events_and_errors(events, errors, number)
        number += len(events) + len(errors)
        errors.clear()


def _merge_events_and_errors(
    events: list[Item], errors_by_number: dict[int, ItemError], first_number: int
) -> Iterator[dict[str, Any]]:
    """Yield the rows of valid and invalid events in file order."""
    remaining = iter(events)
    for position in range(first_number, first_number + len(events) + len(errors_by_number)):
        yield (
            _error_to_row(errors_by_number[position])
            if position in errors_by_number
            else _event_to_row(next(remaining))
        )


def _event_to_row(event: Item) -> dict[str, Any]:
    row: dict[str, Any] = {
        name: getattr(event, name) for name in EVENT_COLUMNS if name not in ("aggregator_ids", "body")
    }
    row["aggregator_ids"] = ",".join(event.aggregator_ids) or None
    row["raw"] = f"Event-Id: {event.event_id}"
    try:
        row["body"] = event.body.decode()
    except UnicodeDecodeError:
        row["fault"] = RowRejectionReason.BAD_ENCODING.value
    return row


def _error_to_row(error: ItemError) -> dict[str, Any]:
    return {"fault": RowRejectionReason.BAD_LINE.value, "raw": str(error)}
