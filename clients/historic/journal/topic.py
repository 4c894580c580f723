"""The journal of brokers that share a dataset is a topic of Kafka, which Spark reads with a source of its own.

::

    messages = spark.readStream.format("kafka").options(**READ).options(**{
        "kafka.bootstrap.servers": "localhost:9092", "subscribe": "dataset"}).load()
    changes = changes_of(messages)

The source is a package of Spark's: `spark.jars.packages org.apache.spark:spark-sql-kafka-0-10_2.13:` and Spark's version.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

import pyarrow as pa

from triplewire.broker.journal.feed import FeedParser, record_of
from triplewire.broker.journal.record import Frame, Record

from .broker import RECORD_BYTES
from .change_rows import SCHEMA, arrow_batches, rows_of
from .place import OriginError

if TYPE_CHECKING:
    from pyspark.sql import DataFrame


READ: Final[Mapping[str, str]] = MappingProxyType(
    {"kafka.isolation.level": "read_committed", "startingOffsets": "earliest", "includeHeaders": "true"}
)
"""Options of Spark's source: all that is kept, and nothing that was given up."""


def changes_of(messages: DataFrame) -> DataFrame:
    """The rows of the source `triplewire-journal`, from what Spark's source `kafka` reads with `READ`; a stream of a stream.

    It fails with an OriginError where a message is no record of a journal.
    """
    return messages.select("value", "headers").mapInArrow(_changes, SCHEMA)


def _changes(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    messages = (message for batch in batches for message in batch.to_pylist())
    records = (_record(message["value"], message["headers"] or ()) for message in messages)
    return arrow_batches(row for record in records for row in rows_of(record))


def _record(value: bytes | None, headers: Iterable[Mapping[str, object]]) -> Record:
    writer = next((each["value"] for each in headers if each["key"] == "writer"), b"")
    try:
        (frame,) = (item for item in FeedParser(RECORD_BYTES).feed(value or b"") if isinstance(item, Frame))
        return record_of(frame, writer.decode() if isinstance(writer, bytes) else "")
    except (ValueError, SyntaxError) as error:
        raise OriginError(f"the topic has a message that is no record of a journal: {error}") from error
