"""Reads files of stream events in Ztreamy's wire format, with one row for each event.

The columns are `event_id`, `source_id`, `application_id`, `event_type`, `syntax`, `timestamp`,
`aggregator_ids` (comma-separated), `body` (as text) and `json`. `json` is the parsed body if the body is
JSON, so that `$.json.temperature` can refer to its content. One Python process parses each file, in chunks.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import pyarrow as pa
from pyspark.sql import SparkSession
from pyspark.sql import functions as F  # noqa: N812

from triplewire.broker.wire.item_reader import ItemReader
from triplewire.broker.wire.items import Item, ItemError
from triplewire.clients.historic.plan import Reason, Source
from triplewire.clients.historic.spark.session import in_arrow

from .files import files_at, paths_of, size_of
from .table import BLOCK, FAULT, FILE, PLACE, RAW, ROW, Table, unwrapped, wrapped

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
_TEXTS: Final = (RAW, FAULT, *EVENT_COLUMNS)
_SCHEMA: Final = f"file string, place bigint, {', '.join(f'{name} string' for name in _TEXTS)}"
_ARROW_SCHEMA: Final = pa.schema(
    [(FILE, pa.string()), (PLACE, pa.int64()), *[(name, pa.string()) for name in _TEXTS]]
)
_PIECE: Final = 1 << 20
_NUMBER: Final = re.compile("item ([0-9]+) ")
_BATCH: Final = 1000


def items_table(spark: SparkSession, source: Source) -> Table:
    """Read the events of all files. The line number of a row is the event's number within its file.

    Raises:
        SourceError: There are no files.
    """
    files = files_at(spark, source.path)
    binary_files = spark.read.format("binaryFile").load(paths_of(files))
    contents = binary_files.select(F.col("_metadata.file_path").alias("path"), "content")
    events = in_arrow(contents, _items, _SCHEMA)
    row = F.struct(*EVENT_COLUMNS, unwrapped(wrapped(F.col("body"))).alias("json"))
    rows = events.select(row.alias(ROW), FILE, F.lit(0).cast("bigint").alias(BLOCK), PLACE, RAW, FAULT)
    return Table(source, rows, rows.select(FILE, BLOCK, PLACE), bytes=size_of(spark, files))


def _items(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        for path, content in zip(batch["path"].to_pylist(), batch["content"], strict=True):
            rows: list[dict[str, Any]] = []
            for index, row in enumerate(_rows(memoryview(content.as_buffer()))):
                rows.append({"file": path, "place": index, **row})
                if len(rows) == _BATCH:
                    yield pa.RecordBatch.from_pylist(rows, _ARROW_SCHEMA)
                    rows = []
            yield pa.RecordBatch.from_pylist(rows, _ARROW_SCHEMA)


def _rows(content: memoryview) -> Iterator[dict[str, Any]]:
    """Yield one row for each event of a file. An invalid event gives a faulty row, and a framing error ends the file."""
    errors: list[ItemError] = []
    reader = ItemReader(on_unfit=errors.append)
    number = 1
    for start in (*range(0, len(content), _PIECE), None):
        try:
            events = reader.finish() if start is None else reader.feed(bytes(content[start : start + _PIECE]))
        except ItemError as error:
            yield from _in_order([], errors, number)
            yield _error_to_row(error)
            return
        yield from _in_order(events, errors, number)
        number += len(events) + len(errors)
        errors.clear()


def _in_order(events: list[Item], errors: list[ItemError], first_number: int) -> Iterator[dict[str, Any]]:
    """Yield the rows of valid and invalid events in file order. Each error's message gives its event number."""
    errors_by_number = {int(match[1]): error for error in errors if (match := _NUMBER.match(error.where))}
    remaining = iter(events)
    for position in range(first_number, first_number + len(events) + len(errors_by_number)):
        yield (
            _error_to_row(errors_by_number[position])
            if position in errors_by_number
            else _row(next(remaining))
        )


def _row(event: Item) -> dict[str, Any]:
    row: dict[str, Any] = {
        name: getattr(event, name) for name in EVENT_COLUMNS if name not in ("aggregator_ids", "body")
    }
    row["aggregator_ids"] = ",".join(event.aggregator_ids) or None
    row["raw"] = f"Event-Id: {event.event_id}"
    try:
        row["body"] = event.body.decode()
    except UnicodeDecodeError:
        row["fault"] = Reason.BAD_ENCODING.value
    return row


def _error_to_row(error: ItemError) -> dict[str, Any]:
    return {"fault": Reason.BAD_LINE.value, "raw": str(error)}
