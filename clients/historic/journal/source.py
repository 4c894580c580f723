"""The broker's journal as a Spark source: `spark.read` for what is there, `spark.readStream` for what comes.

Two sources are registered (`register`): `triplewire-journal`, whose rows are the changes between two records (`after` and
its `epoch`, `upto`; all that is kept where they are not given), and `triplewire-snapshot`, whose rows are the quads of one
snapshot (`snapshot`).  The options of `options.py` say where the journal is.  The package must be installed on all executors.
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
_EVERY: Final = 1 << 62


def register(spark: SparkSession) -> None:
    """Let this Spark session know both sources."""
    spark.dataSource.register(JournalSource)
    spark.dataSource.register(SnapshotSource)


class JournalSource(DataSource):
    """Changes: see `SCHEMA`."""

    @classmethod
    def name(cls) -> str:
        """What `format` is told."""
        return JOURNAL

    def schema(self) -> str:
        """Its columns."""
        return SCHEMA

    def reader(self, schema: Any) -> JournalReading:  # noqa: ARG002 - Spark's signature
        """What is there."""
        return JournalReading(dict(self.options))

    def streamReader(self, schema: Any) -> JournalStream:  # noqa: ARG002, N802 - Spark's signature
        """What comes."""
        return JournalStream(dict(self.options))


class SnapshotSource(DataSource):
    """Quads of a snapshot as rows that came with it, at time 0."""

    @classmethod
    def name(cls) -> str:
        """What `format` is told."""
        return SNAPSHOT

    def schema(self) -> str:
        """Its columns, those of the journal."""
        return SCHEMA

    def reader(self, schema: Any) -> SnapshotReading:  # noqa: ARG002 - Spark's signature
        """What is there."""
        return SnapshotReading(dict(self.options))


class JournalReading(DataSourceReader):
    """The rows of the records after one and up to another; each piece of the journal is a partition."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Reads the options.

        Raises:
            OriginError: one is missing, or is no number.
        """
        self._options = JournalOptions.of(options)
        self._after = first_place(options)
        self._upto = number(options, "upto", _EVERY)

    def partitions(self) -> Sequence[InputPartition]:
        """See pyspark."""
        origin = self._options.origin()
        after = self._after or origin.beginning().place
        upto = min(self._upto, origin.end(after, _EVERY).sequence)
        return [Piece(start, end) for start, end in origin.pieces(after, upto)]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """See pyspark."""
        return rows_between(self._options, partition)


class SnapshotReading(DataSourceReader):
    """The rows of one snapshot; each of its parts is a partition."""

    def __init__(self, options: Mapping[str, str]) -> None:
        """Reads the options.

        Raises:
            OriginError: one is missing, or is no number.
        """
        self._options = JournalOptions.of(options)
        self._snapshot = number(options, "snapshot")

    def partitions(self) -> Sequence[InputPartition]:
        """See pyspark."""
        return [InputPartition(part) for part in self._options.origin().snapshot_parts(self._snapshot)]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """See pyspark."""
        texts = self._options.origin().snapshot_texts(self._snapshot, partition.value)
        rows = (ChangeRow(self._snapshot, 0, "", True, quad) for text in texts for quad in quads_of(text))
        return arrow_batches(rows)


class JournalStream(DataSourceStreamReader, SupportsTriggerAvailableNow):
    """Begins after the record `after` of `epoch`, or where the journal begins; a batch is about `batch_bytes` of the journal.

    Offsets are places, as `{"sequence": 17, "epoch": "…"}`, so what lies between two of them is the same each time.  Where the
    journal does not keep what follows an offset, or has given its number to another change, the query ends with a `JournalGap`.
    """

    def __init__(self, options: Mapping[str, str]) -> None:
        """Reads the options.

        Raises:
            OriginError: one is missing, or is no number.
        """
        self._options = JournalOptions.of(options)
        self._first = first_place(options)
        self._batch_bytes = number(options, "batch_bytes", BATCH_BYTES)
        self._origin: Origin | None = None
        self._last: int | None = None
        self._now = False

    def initialOffset(self) -> dict[str, Any]:  # noqa: N802 - Spark's names, here and below
        """See pyspark."""
        return (self._first or self._at().beginning().place)._asdict()

    def getDefaultReadLimit(self) -> ReadLimit:  # noqa: N802
        """See pyspark."""
        return ReadMaxBytes(self._batch_bytes)

    def prepareForTriggerAvailableNow(self) -> None:  # noqa: N802
        """What is there now is to be read, and no more; its end is looked for when it is known where to begin."""
        self._at().settle()
        self._now = True

    def latestOffset(self, start: dict[str, Any], limit: ReadLimit) -> dict[str, Any]:  # noqa: N802
        """See pyspark."""
        after = Place.of(start)
        if self._now and self._last is None:
            self._last = self._options.origin().end(after, _EVERY).sequence
        most = limit.max_bytes if isinstance(limit, ReadMaxBytes) else _EVERY
        end = self._at().end(after, most)
        if self._last is not None and end.sequence > self._last:
            end = end._replace(sequence=max(self._last, after.sequence))
        return end._asdict() if end.sequence > after.sequence else start

    def partitions(self, start: dict[str, Any], end: dict[str, Any]) -> Sequence[InputPartition]:
        """See pyspark."""
        pieces = self._at().pieces(Place.of(start), Place.of(end).sequence)
        return [Piece(after, upto) for after, upto in pieces]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        """See pyspark."""
        return rows_between(self._options, partition)

    def _at(self) -> Origin:
        # Made when it is asked for: this object is sent to executors before.
        if self._origin is None:
            self._origin = self._options.origin()
        return self._origin


def first_place(options: Mapping[str, str]) -> Place | None:
    """The options `after` and `epoch`; None where they are not given.

    Raises:
        OriginError: `after` is no number.
    """
    return Place(number(options, "after"), options.get("epoch", "")) if "after" in options else None


def number(options: Mapping[str, str], name: str, default: int | None = None) -> int:
    """An option that is a number.

    Raises:
        OriginError: it is none.
    """
    text = options.get(name)
    if text is None and default is not None:
        return default
    if text is None or not (text.isascii() and text.isdigit()):
        raise OriginError(f"the option `{name}` must be a number, not {text!r}")
    return int(text)


@dataclass
class Piece(InputPartition):
    """The records after one and up to another."""

    after: Place
    upto: int


def rows_between(options: JournalOptions, piece: InputPartition) -> Iterator[pa.RecordBatch]:
    """The rows of a piece; on an executor."""
    if not isinstance(piece, Piece):
        return iter(())  # Spark's own, where there are none
    records = options.origin().records(piece.after, piece.upto)
    return arrow_batches(row for record in records for row in rows_of(record))
