"""Files of items, as streams have them on the wire: one row for each item.

Columns: `event_id`, `source_id`, `application_id`, `event_type`, `syntax`, `timestamp`, `aggregator_ids` (with commas between),
`body` (as text), and `json`, which is the body as a JSON value where it is one, so that `$.json.temperature` goes into it.
A file is read by one Python process, a piece at a time.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import pyarrow as pa
from pyspark.sql import SparkSession
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.broker.wire.item_reader import ItemReader
from triplewire.broker.wire.items import Item, ItemError
from triplewire.clients.historic.plan import Reason, Source
from triplewire.clients.historic.spark.session import in_arrow

from .files import files_at, paths_of, size_of
from .table import BLOCK, FAULT, FILE, PLACE, RAW, ROW, Table, unwrapped, wrapped

COLUMNS: Final = (
    "event_id",
    "source_id",
    "application_id",
    "event_type",
    "syntax",
    "timestamp",
    "aggregator_ids",
    "body",
)
_TEXTS: Final = (RAW, FAULT, *COLUMNS)
_SCHEMA: Final = f"file string, place bigint, {', '.join(f'{name} string' for name in _TEXTS)}"
_ARROW: Final = pa.schema(
    [(FILE, pa.string()), (PLACE, pa.int64()), *[(name, pa.string()) for name in _TEXTS]]
)
_PIECE: Final = 1 << 20
_NUMBER: Final = re.compile("item ([0-9]+) ")
_BATCH: Final = 1000


def items_table(spark: SparkSession, source: Source) -> Table:
    """The items of all files; a row's line is the item's number within its file.

    Raises:
        SourceError: there are no files.
    """
    files = files_at(spark, source.path)
    read = spark.read.format("binaryFile").load(paths_of(files))
    contents = read.select(F.col("_metadata.file_path").alias("path"), "content")
    items = in_arrow(contents, _items, _SCHEMA)
    row = F.struct(*COLUMNS, unwrapped(wrapped(F.col("body"))).alias("json"))
    rows = items.select(row.alias(ROW), FILE, F.lit(0).cast("bigint").alias(BLOCK), PLACE, RAW, FAULT)
    return Table(source, rows, rows.select(FILE, BLOCK, PLACE), bytes=size_of(spark, files))


def _items(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    for batch in batches:
        for path, content in zip(batch["path"].to_pylist(), batch["content"], strict=True):
            rows: list[dict[str, Any]] = []
            for place, row in enumerate(_rows(memoryview(content.as_buffer()))):
                rows.append({"file": path, "place": place, **row})
                if len(rows) == _BATCH:
                    yield pa.RecordBatch.from_pylist(rows, _ARROW)
                    rows = []
            yield pa.RecordBatch.from_pylist(rows, _ARROW)


def _rows(content: memoryview) -> Iterator[dict[str, Any]]:
    """The items of a file; one that is none is a row that is broken, and what can't be read on ends it."""
    unfit: list[ItemError] = []
    reader = ItemReader(on_unfit=unfit.append)
    number = 1
    for start in (*range(0, len(content), _PIECE), None):
        try:
            items = reader.finish() if start is None else reader.feed(bytes(content[start : start + _PIECE]))
        except ItemError as error:
            yield from _in_order([], unfit, number)
            yield _broken(error)
            return
        yield from _in_order(items, unfit, number)
        number += len(items) + len(unfit)
        unfit.clear()


def _in_order(items: list[Item], unfit: list[ItemError], number: int) -> Iterator[dict[str, Any]]:
    """Both as they stood in the file, from that number on: an error tells its own."""
    broken = {int(found[1]): error for error in unfit if (found := _NUMBER.match(error.where))}
    rest = iter(items)
    for place in range(number, number + len(items) + len(broken)):
        yield _broken(broken[place]) if place in broken else _row(next(rest))


def _row(item: Item) -> dict[str, Any]:
    row: dict[str, Any] = {
        name: getattr(item, name) for name in COLUMNS if name not in ("aggregator_ids", "body")
    }
    row["aggregator_ids"] = ",".join(item.aggregator_ids) or None
    row["raw"] = f"Event-Id: {item.event_id}"
    try:
        row["body"] = item.body.decode()
    except UnicodeDecodeError:
        row["fault"] = Reason.BAD_ENCODING.value
    return row


def _broken(error: ItemError) -> dict[str, Any]:
    return {"fault": Reason.BAD_LINE.value, "raw": str(error)}
