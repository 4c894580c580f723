"""Reads the points of a broker's history into a Spark DataFrame.

The caller's process fetches the pages, so the executors need neither Triplewire, nor credentials, nor a route to the
broker. It hands them to Spark in batches, and checkpoints each batch on the executors before it fetches the next, so
the driver never holds more than one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import nullcontext, suppress
from typing import Final, Unpack

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from triplewire.clients.point_columns import ColumnType, PointColumn, iter_column_pages
from triplewire.clients.protocol.histories import PointOptions
from triplewire.clients.sparql import SparqlClient

from .errors import JavaNotFound
from .spark.java import set_java_home

_BYTES_PER_BATCH: Final = 16 << 20
# Times travel as numbers, on which the session's time zone and timestamp type have no effect.
_ARROW_TYPE_BY_COLUMN_TYPE: Final = {
    ColumnType.TEXT: pa.string(),
    ColumnType.TIME: pa.int64(),
    ColumnType.COUNT: pa.int64(),
    ColumnType.NUMBER: pa.float64(),
}

# As in `dataframes.py`: the caller starts the session after this import, and a client of Spark Connect needs no Java.
with suppress(JavaNotFound):
    set_java_home()


def read_points(
    spark: SparkSession,
    name: str,
    broker: str | SparqlClient = "http://localhost:8000",
    **options: Unpack[PointOptions],
) -> DataFrame:
    """Read points of a history into a DataFrame.

    The points are read once, during the call, and are then stored on the executors as by `localCheckpoint`.

    Args:
        spark: The session, in any time zone.
        name: The name of the history.
        broker: The broker's URL, or a client that has the credentials.
        **options: The keyword arguments of `SparqlClient.points`, whose exceptions also apply.

    Returns:
        The keys as strings, `time` as a timestamp, `value` for numbers, and `text` for other values. Labels are
            strings, and aggregates replace `value` and `text`.
    """
    with SparqlClient(broker) if isinstance(broker, str) else nullcontext(broker) as client:
        batches = _group_into_batches(map(_build_arrow_table, iter_column_pages(client, name, options)))
        frames = [spark.createDataFrame(batch).localCheckpoint() for batch in batches]
    return _unite(frames).withColumn("time", F.timestamp_micros("time"))


def _build_arrow_table(columns: list[PointColumn]) -> pa.Table:
    return pa.table(
        {column.name: pa.array(column.cells, _ARROW_TYPE_BY_COLUMN_TYPE[column.type]) for column in columns}
    )


def _group_into_batches(pages: Iterable[pa.Table]) -> Iterator[pa.Table]:
    batch: list[pa.Table] = []
    for page in pages:
        batch.append(page)
        if sum(table.nbytes for table in batch) >= _BYTES_PER_BATCH:
            yield pa.concat_tables(batch)
            batch = []
    if batch:
        yield pa.concat_tables(batch)


def _unite(frames: list[DataFrame]) -> DataFrame:
    """Return the union of the frames as a balanced tree, because Spark analyzes each intermediate plan recursively."""
    middle = len(frames) // 2
    return _unite(frames[:middle]).union(_unite(frames[middle:])) if middle else frames[0]
