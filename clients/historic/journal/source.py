"""Spark data sources for a journal: `spark.read` reads existing records, and `spark.readStream` follows new ones.

`register_spark_data_sources` adds two formats:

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

from .change_rows import (
    CHANGE_ROW_SCHEMA,
    QuadChangeRow,
    iter_arrow_batches,
    iter_change_rows,
    split_nquads_into_terms,
)
from .options import JournalSourceOptions
from .origin import JournalPosition, JournalReadError, ReadableJournalSource

JOURNAL_SPARK_FORMAT_NAME: Final = "triplewire-journal"
SNAPSHOT_SPARK_FORMAT_NAME: Final = "triplewire-snapshot"
DEFAULT_BATCH_BYTES: Final = 128 * 1024 * 1024
_UNLIMITED: Final = 1 << 62


def register_spark_data_sources(spark: SparkSession) -> None:
    """Register the journal source and the snapshot source with a Spark session."""
    spark.dataSource.register(JournalDataSource)
    spark.dataSource.register(SnapshotDataSource)


class JournalDataSource(DataSource):
    """Spark data source with one row for each added or removed quad of a journal."""

    @classmethod
    def name(cls) -> str:
        """Return the name to pass to Spark's `format()`."""
        return JOURNAL_SPARK_FORMAT_NAME

    def schema(self) -> str:
        """Return the Spark schema of the rows, each of which describes one added or removed quad."""
        return CHANGE_ROW_SCHEMA

    def reader(self, schema: Any) -> JournalBatchReader:
        """Create the batch reader for existing records."""
        return JournalBatchReader(dict(self.options))

    def streamReader(self, schema: Any) -> JournalStreamReader:  # noqa: N802 - Spark's signature
        """Create the streaming reader for new records."""
        return JournalStreamReader(dict(self.options))


class SnapshotDataSource(DataSource):
    """Spark data source with one row for each quad of a dataset snapshot, marked as an addition at time 0."""

    @classmethod
    def name(cls) -> str:
        """Return the name to pass to Spark's `format()`."""
        return SNAPSHOT_SPARK_FORMAT_NAME

    def schema(self) -> str:
        """Return the schema, which is the same as the journal source's."""
        return CHANGE_ROW_SCHEMA

    def reader(self, schema: Any) -> SnapshotBatchReader:
        """Create the batch reader for the snapshot."""
        return SnapshotBatchReader(dict(self.options))


class JournalBatchReader(DataSourceReader):
    """Spark's batch reader for a range of journal records, split into partitions that are read in parallel."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalSourceOptions.from_spark_options(options)
        self._start_position = parse_start_position(options)
        self._last_sequence_number = parse_integer_option(options, "upto", _UNLIMITED)

    def partitions(self) -> Sequence[InputPartition]:
        """Split the requested records into partitions."""
        origin = self._options.create_journal_source()
        after = self._start_position or origin.find_oldest_state().position
        upto = min(self._last_sequence_number, origin.find_batch_end(after, _UNLIMITED).sequence)
        return [RecordRangePartition(start, end) for start, end in origin.split_record_range(after, upto)]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """Return the added and removed quads of one partition's journal records, as Arrow batches."""
        return read_partition(self._options, partition)


class SnapshotBatchReader(DataSourceReader):
    """Spark's batch reader for the quads of a dataset snapshot, with one partition for each snapshot file."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalSourceOptions.from_spark_options(options)
        self._snapshot_sequence = parse_integer_option(options, "snapshot")

    def partitions(self) -> Sequence[InputPartition]:
        """Return one Spark partition for each file of the snapshot, or a single one if it is read over the network."""
        return [
            InputPartition(part)
            for part in self._options.create_journal_source().list_snapshot_parts(self._snapshot_sequence)
        ]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """Return the quads of one partition of the snapshot as Arrow batches."""
        chunks = self._options.create_journal_source().read_snapshot_part(self._snapshot_sequence, partition.value)
        rows = (
            QuadChangeRow(self._snapshot_sequence, 0, "", True, quad)
            for chunk in chunks
            for quad in split_nquads_into_terms(chunk)
        )
        return iter_arrow_batches(rows)


class JournalStreamReader(DataSourceStreamReader, SupportsTriggerAvailableNow):
    """Spark's streaming reader, which follows a broker's journal as new records arrive.

    It starts after the position in the options `after` and `epoch`, or at the start of the journal.

    A batch has about `batch_bytes` of records. Offsets are positions such as `{"sequence": 17, "epoch":
    "…"}`, so a batch is the same each time it is read. If the records after an offset have expired, or their
    sequence numbers were reused, the query fails with `JournalGap`.
    """

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalSourceOptions.from_spark_options(options)
        self._start_position = parse_start_position(options)
        self._batch_bytes = parse_integer_option(options, "batch_bytes", DEFAULT_BATCH_BYTES)
        self._journal_source: ReadableJournalSource | None = None
        self._stop_at_sequence_number: int | None = None
        self._stops_after_existing_records = False

    def initialOffset(self) -> dict[str, Any]:  # noqa: N802 - Spark defines these method names
        """Return the offset at which a new query starts."""
        return (self._start_position or self._get_journal_source().find_oldest_state().position)._asdict()

    def getDefaultReadLimit(self) -> ReadLimit:  # noqa: N802
        """Return the size limit of one batch."""
        return ReadMaxBytes(self._batch_bytes)

    def prepareForTriggerAvailableNow(self) -> None:  # noqa: N802
        """Make the streaming query stop after the journal records that exist now.

        The last of these records is looked up later, once the start offset is known.
        """
        self._get_journal_source().wait_until_records_irrevocable()
        self._stops_after_existing_records = True

    def latestOffset(self, start: dict[str, Any], limit: ReadLimit) -> dict[str, Any]:  # noqa: N802
        """Return the offset at which the next batch ends, or `start` if there are no new records."""
        after = JournalPosition.from_spark_offset(start)
        if self._stops_after_existing_records and self._stop_at_sequence_number is None:
            self._stop_at_sequence_number = (
                self._options.create_journal_source().find_batch_end(after, _UNLIMITED).sequence
            )
        max_bytes = limit.max_bytes if isinstance(limit, ReadMaxBytes) else _UNLIMITED
        end = self._get_journal_source().find_batch_end(after, max_bytes)
        if self._stop_at_sequence_number is not None and end.sequence > self._stop_at_sequence_number:
            end = end._replace(sequence=max(self._stop_at_sequence_number, after.sequence))
        return end._asdict() if end.sequence > after.sequence else start

    def partitions(self, start: dict[str, Any], end: dict[str, Any]) -> Sequence[InputPartition]:
        """Split the batch between two offsets into partitions."""
        ranges = self._get_journal_source().split_record_range(
            JournalPosition.from_spark_offset(start), JournalPosition.from_spark_offset(end).sequence
        )
        return [RecordRangePartition(after, upto) for after, upto in ranges]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """Return the added and removed quads of one partition's journal records, as Arrow batches."""
        return read_partition(self._options, partition)

    def _get_journal_source(self) -> ReadableJournalSource:
        # The origin is created lazily, because Spark first serializes this reader for the executors.
        if self._journal_source is None:
            self._journal_source = self._options.create_journal_source()
        return self._journal_source


def parse_start_position(options: Mapping[str, str]) -> JournalPosition | None:
    """Return the journal position at which the Spark options `after` and `epoch` say to start, or None if unset.

    Raises:
        JournalReadError: `after` is not a number.
    """
    return (
        JournalPosition(parse_integer_option(options, "after"), options.get("epoch", ""))
        if "after" in options
        else None
    )


def parse_integer_option(options: Mapping[str, str], name: str, default: int | None = None) -> int:
    """Return the value of an option that must be a non-negative integer.

    Raises:
        JournalReadError: The value is not a number, or is missing and has no default.
    """
    text = options.get(name)
    if text is None and default is not None:
        return default
    if text is None or not (text.isascii() and text.isdigit()):
        raise JournalReadError(f"the option `{name}` must be a number, not {text!r}")
    return int(text)


@dataclass
class RecordRangePartition(InputPartition):
    """A Spark partition with the journal records after a position, up to and including a sequence number."""

    start_position: JournalPosition
    last_sequence_number: int


def read_partition(options: JournalSourceOptions, partition: InputPartition) -> Iterator[pa.RecordBatch]:
    """Return the added and removed quads of a partition's journal records as Arrow batches, on a Spark executor."""
    if not isinstance(partition, RecordRangePartition):
        return iter(())  # Spark passes a placeholder if there are no partitions.
    records = options.create_journal_source().read_records(partition.start_position, partition.last_sequence_number)
    return iter_arrow_batches(row for record in records for row in iter_change_rows(record))
