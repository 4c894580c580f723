"""Spark data sources for a broker's journal: `spark.read` reads existing records, and `spark.readStream` follows new ones.

`register_sources` adds two formats:

- `triplewire-journal` has the changes after the record `after` (of `epoch`) up to the record `upto`. By
  default it has all retained changes.
- `triplewire-snapshot` has the quads of the snapshot with the number `snapshot`.

The options in `options.py` locate the journal. Triplewire must be installed on all executors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import pyarrow as pa
from pyspark.sql import SparkSession
from pyspark.sql.datasource import DataSource, DataSourceReader, DataSourceStreamReader, InputPartition
from pyspark.sql.streaming.datasource import ReadLimit, ReadMaxBytes, SupportsTriggerAvailableNow

from .change_rows import SCHEMA, ChangeRow, arrow_batches, quads_of, rows_of
from .options import JournalOptions
from .place import Origin, OriginError, Place

JOURNAL: Final = "triplewire-journal"
SNAPSHOT: Final = "triplewire-snapshot"
BATCH_BYTES: Final = 128 * 1024 * 1024
_UNLIMITED: Final = 1 << 62


def register(spark: SparkSession) -> None:
    """Register the journal source and the snapshot source with a Spark session."""
    spark.dataSource.register(JournalDataSource)
    spark.dataSource.register(SnapshotDataSource)


class JournalDataSource(DataSource):
    """Spark data source with one row for each added or removed quad of a journal."""

    @classmethod
    def name(cls) -> str:
        """Return the name to pass to Spark's `format()`."""
        return JOURNAL

    def schema(self) -> str:
        """Return the schema of the change rows."""
        return SCHEMA

    def reader(self, schema: Any) -> JournalBatchReader:  # noqa: ARG002 - Spark's signature
        """Create the batch reader for existing records."""
        return JournalBatchReader(dict(self.options))

    def streamReader(self, schema: Any) -> JournalStream:  # noqa: ARG002, N802 - Spark's signature
        """Create the streaming reader for new records."""
        return JournalStream(dict(self.options))


class SnapshotDataSource(DataSource):
    """Spark data source with the quads of a snapshot, as added rows with the time 0."""

    @classmethod
    def name(cls) -> str:
        """Return the name to pass to Spark's `format()`."""
        return SNAPSHOT

    def schema(self) -> str:
        """Return the schema, which is the same as the journal source's."""
        return SCHEMA

    def reader(self, schema: Any) -> SnapshotBatchReader:  # noqa: ARG002 - Spark's signature
        """Create the batch reader for the snapshot."""
        return SnapshotBatchReader(dict(self.options))


class JournalBatchReader(DataSourceReader):
    """Batch reader for a range of records. Each range that the origin can read independently is one partition."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalOptions.of(options)
        self._after = first_place(options)
        self._upto = number(options, "upto", _UNLIMITED)

    def partitions(self) -> Sequence[InputPartition]:
        """Split the requested records into partitions."""
        origin = self._options.origin()
        after = self._after or origin.beginning().place
        upto = min(self._upto, origin.end(after, _UNLIMITED).sequence)
        return [Piece(start, end) for start, end in origin.pieces(after, upto)]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """Return the change rows of one partition as Arrow batches."""
        return rows_between(self._options, partition)


class SnapshotBatchReader(DataSourceReader):
    """Batch reader for one snapshot. Each part of the snapshot is one partition."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalOptions.of(options)
        self._snapshot = number(options, "snapshot")

    def partitions(self) -> Sequence[InputPartition]:
        """Return one partition for each part of the snapshot."""
        return [InputPartition(part) for part in self._options.origin().snapshot_parts(self._snapshot)]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """Return the quads of one part as Arrow batches."""
        chunks = self._options.origin().snapshot_texts(self._snapshot, partition.value)
        rows = (ChangeRow(self._snapshot, 0, "", True, quad) for chunk in chunks for quad in quads_of(chunk))
        return arrow_batches(rows)


class JournalStream(DataSourceStreamReader, SupportsTriggerAvailableNow):
    """Streaming reader that starts after the record `after` of `epoch`, or at the start of the journal.

    A batch has about `batch_bytes` of records. Offsets are positions such as `{"sequence": 17, "epoch":
    "…"}`, so a batch is the same each time it is read. If the records after an offset have expired, or their
    sequence numbers were reused, the query fails with `JournalGap`.
    """

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalOptions.of(options)
        self._first = first_place(options)
        self._batch_bytes = number(options, "batch_bytes", BATCH_BYTES)
        self._origin: Origin | None = None
        self._last: int | None = None
        self._now = False

    def initialOffset(self) -> dict[str, Any]:  # noqa: N802 - Spark defines these method names
        """Return the offset at which a new query starts."""
        return (self._first or self._at().beginning().place)._asdict()

    def getDefaultReadLimit(self) -> ReadLimit:  # noqa: N802
        """Return the size limit of one batch."""
        return ReadMaxBytes(self._batch_bytes)

    def prepareForTriggerAvailableNow(self) -> None:  # noqa: N802
        """Limit the query to the records that exist now. Their end is looked up once the start offset is known."""
        self._at().settle()
        self._now = True

    def latestOffset(self, start: dict[str, Any], limit: ReadLimit) -> dict[str, Any]:  # noqa: N802
        """Return the offset at which the next batch ends, or `start` if there are no new records."""
        after = Place.of(start)
        if self._now and self._last is None:
            self._last = self._options.origin().end(after, _UNLIMITED).sequence
        max_bytes = limit.max_bytes if isinstance(limit, ReadMaxBytes) else _UNLIMITED
        end = self._at().end(after, max_bytes)
        if self._last is not None and end.sequence > self._last:
            end = end._replace(sequence=max(self._last, after.sequence))
        return end._asdict() if end.sequence > after.sequence else start

    def partitions(self, start: dict[str, Any], end: dict[str, Any]) -> Sequence[InputPartition]:
        """Split the batch between two offsets into partitions."""
        ranges = self._at().pieces(Place.of(start), Place.of(end).sequence)
        return [Piece(after, upto) for after, upto in ranges]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """Return the change rows of one partition as Arrow batches."""
        return rows_between(self._options, partition)

    def _at(self) -> Origin:
        # The origin is created lazily, because Spark first serializes this reader for the executors.
        if self._origin is None:
            self._origin = self._options.origin()
        return self._origin


def first_place(options: Mapping[str, str]) -> Place | None:
    """Return the position in the options `after` and `epoch`, or None if `after` is not set.

    Raises:
        JournalReadError: `after` is not a number.
    """
    return Place(number(options, "after"), options.get("epoch", "")) if "after" in options else None


def number(options: Mapping[str, str], name: str, default: int | None = None) -> int:
    """Return the value of an option that must be a non-negative integer.

    Raises:
        JournalReadError: The value is not a number, or is missing and has no default.
    """
    text = options.get(name)
    if text is None and default is not None:
        return default
    if text is None or not (text.isascii() and text.isdigit()):
        raise OriginError(f"the option `{name}` must be a number, not {text!r}")
    return int(text)


@dataclass
class Piece(InputPartition):
    """A Spark partition with the records after `after`, up to and including `upto`."""

    after: Place
    upto: int


def rows_between(options: JournalOptions, partition: InputPartition) -> Iterator[pa.RecordBatch]:
    """Return the change rows of a partition as Arrow batches. This runs on an executor."""
    if not isinstance(partition, Piece):
        return iter(())  # Spark passes a placeholder if there are no partitions.
    records = options.origin().records(partition.after, partition.upto)
    return arrow_batches(row for record in records for row in rows_of(record))
