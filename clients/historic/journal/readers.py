"""The readers behind the Spark data sources of `source.py`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import pyarrow as pa
from pyspark.sql.datasource import DataSourceReader, DataSourceStreamReader, InputPartition

from .change_rows import (
    QuadChangeRow,
    iter_arrow_batches,
    iter_change_rows,
    split_nquads_into_terms,
)
from .options import JournalSourceOptions
from .origin import JournalGap, JournalPosition, JournalReadError, ReadableJournalSource

DEFAULT_BATCH_BYTES: Final = 128 * 1024 * 1024
UNLIMITED: Final = 1 << 62


class JournalBatchReader(DataSourceReader):
    """Spark's batch reader for a range of journal records, split into partitions that are read in parallel."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalSourceOptions.from_spark_options(options)
        self._start_position = parse_start_position(options)
        self._last_sequence_number = parse_integer_option(options, "upto", UNLIMITED)

    def partitions(self) -> Sequence[InputPartition]:
        """Split the requested records into partitions."""
        origin = self._options.create_journal_source()
        after = self._start_position or origin.find_oldest_state().position
        upto = min(self._last_sequence_number, origin.find_batch_end(after, UNLIMITED).sequence)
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


class JournalStreamReader(DataSourceStreamReader):
    """The base of the streaming readers, which follow a broker's journal as new records arrive.

    It starts after the position in the options `after` and `epoch`, or at the start of the journal.

    Offsets are positions such as `{"sequence": 17, "epoch": "…"}`, so a batch is the same each time it is read. If the
    records after an offset have expired, or their sequence numbers were reused, the query fails with `JournalGap`.
    """

    def __init__(self, options: Mapping[str, str]) -> None:
        """Parse the source's options.

        Raises:
            JournalReadError: An option is missing or is not a number.
        """
        self._options = JournalSourceOptions.from_spark_options(options)
        self._start_position = parse_start_position(options)
        self._journal_source: ReadableJournalSource | None = None

    def initialOffset(self) -> dict[str, Any]:  # noqa: N802 - Spark defines these method names
        """Return the offset at which a new query starts."""
        return (self._start_position or self._get_journal_source().find_oldest_state().position)._asdict()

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


class UnlimitedStreamReader(JournalStreamReader):
    """The streaming reader for Spark before 4.2, which asks for the end of a batch without telling its start.

    That end must not precede the query's checkpoint, so it is always the end of the journal.
    """

    _end: JournalPosition | None = None

    def latestOffset(self) -> dict[str, Any]:  # type: ignore[override]  # noqa: N802 - Spark's earlier signature
        """Return the offset of the journal's end."""
        source = self._get_journal_source()
        if self._end is None:
            source.wait_until_records_irrevocable()  # The first batch may be the only one.
            self._end = source.find_oldest_state().position
        self._end = source.find_batch_end(self._end, UNLIMITED)
        return self._end._asdict()

    def partitions(self, start: dict[str, Any], end: dict[str, Any]) -> Sequence[InputPartition]:
        """Check that the journal continues at `start`, and split the batch into partitions."""
        if end["sequence"] < start["sequence"]:
            raise JournalGap(f"the journal ends with record {end['sequence']}, before record {start['sequence']}")
        self._get_journal_source().find_batch_end(JournalPosition.from_spark_offset(start), 1)
        return super().partitions(start, end)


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
