"""Helpers for reading a journal in Kafka with Spark's own Kafka source.

::

    messages = spark.readStream.format("kafka").options(**READ).options(**{
        "kafka.bootstrap.servers": "localhost:9092", "subscribe": "dataset"}).load()
    changes = changes_of(messages)

The Kafka source is a separate Spark package. Set `spark.jars.packages` to
`org.apache.spark:spark-sql-kafka-0-10_2.13:` followed by Spark's version.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

import pyarrow as pa

from triplewire.broker.journal.feed import JournalFeedParser, decode_and_normalize_record
from triplewire.broker.journal.record import JournalRecord, RecordFrame

from .broker import MAX_RECORD_BYTES
from .change_rows import CHANGE_ROW_SCHEMA, iter_arrow_batches, iter_change_rows
from .origin import JournalReadError

if TYPE_CHECKING:
    from pyspark.sql import DataFrame


READ: Final[Mapping[str, str]] = MappingProxyType(
    {"kafka.isolation.level": "read_committed", "startingOffsets": "earliest", "includeHeaders": "true"}
)
"""Options for Spark's Kafka source that read all retained messages and skip aborted transactions."""


def changes_of(messages: DataFrame) -> DataFrame:
    """Convert Kafka messages that hold journal records to one row for each added or removed quad.

    The messages must have been read with the options `READ`. The rows are those of the source `triplewire-journal`.

    A streaming frame gives a streaming frame. Messages with a key, which brokers send to each other, are skipped. The
    Spark job fails if another message is not a journal record.
    """
    if "key" in messages.columns:
        messages = messages.filter("key IS NULL")
    return messages.select("value", "headers").mapInArrow(_convert_message_batches, CHANGE_ROW_SCHEMA)


def _convert_message_batches(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    messages = (message for batch in batches for message in batch.to_pylist())
    records = (_parse_record(message["value"], message["headers"] or ()) for message in messages)
    return iter_arrow_batches(row for record in records for row in iter_change_rows(record))


def _parse_record(value: bytes | None, headers: Iterable[Mapping[str, object]]) -> JournalRecord:
    writer = next((header["value"] for header in headers if header["key"] == "writer"), b"")
    try:
        (frame,) = (
            item for item in JournalFeedParser(MAX_RECORD_BYTES).feed(value or b"") if isinstance(item, RecordFrame)
        )
        return decode_and_normalize_record(frame, writer.decode() if isinstance(writer, bytes) else "")
    except (ValueError, SyntaxError) as error:
        raise JournalReadError(f"the topic has a message that is not a journal record: {error}") from error
