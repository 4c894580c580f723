"""The interface for reading a journal from a directory, a broker or Kafka, with its positions and errors."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from triplewire.broker.journal.record import JournalRecord
from triplewire.clients.historic.errors import HistoryError


class JournalGap(HistoryError):
    """The requested records have expired, or the journal has reused their sequence numbers for other changes."""


class JournalReadError(HistoryError):
    """The journal cannot be read: it is missing or damaged, the broker does not respond, or an option is missing."""


class JournalUnavailable(JournalReadError):
    """The broker is unreachable or overloaded, or closed the connection. A retry may succeed."""


class JournalPosition(NamedTuple):
    """A position in a broker's journal: just after the record numbered `sequence`, or at the start if that is 0.

    `epoch` identifies the opening of the journal in which the position is valid, and is empty if unknown. The
    field names are stored in checkpoints and manifests.
    """

    sequence: int
    epoch: str

    @classmethod
    def from_spark_offset(cls, offset: Mapping[str, Any]) -> JournalPosition:
        """Create a position from a Spark streaming offset, which is the position's `_asdict()` as JSON."""
        return cls(int(offset["sequence"]), str(offset["epoch"]))


@dataclass(frozen=True, slots=True)
class OldestJournalState:
    """The oldest state of the dataset that can be reconstructed from a journal.

    Attributes:
        position: The state is the dataset after the record at this position.
        time_ms: Latest possible time of that state.
        snapshot_sequence: Sequence number of a complete snapshot, or None if there is none.
        snapshot_end_sequence: Sequence number of the last change that the snapshot may include.
    """

    position: JournalPosition
    time_ms: int
    snapshot_sequence: int | None
    snapshot_end_sequence: int


class ReadableJournalSource(Protocol):
    """Read access to a journal. Reading between two positions always gives the same records, or raises an error."""

    def find_oldest_state(self) -> OldestJournalState:
        """Return the oldest readable journal position, and a snapshot from which to rebuild the dataset at that point.

        The snapshot stays available for some time.
        """
        ...

    def find_batch_end(self, after: JournalPosition, max_bytes: int) -> JournalPosition:
        """Return the position after about `max_bytes` of new records, or `after` if there are no new records.

        Records that the broker may still undo are not included.

        Raises:
            JournalGap: The records that follow `after` have expired.
        """
        ...

    def wait_until_records_irrevocable(self) -> None:
        """Wait until the broker can no longer undo the current journal records, so that `find_batch_end` sees them.

        The default does not wait.
        """
        return

    def split_record_range(self, after: JournalPosition, upto: int) -> list[tuple[JournalPosition, int]]:
        """Split a range of records into consecutive ranges that can be read in parallel. The default does not split."""
        return [(after, upto)] if after.sequence < upto else []

    def read_records(self, after: JournalPosition, upto: int) -> Iterator[JournalRecord]:
        """Yield the journal records from the position `after` up to and including the sequence number `upto`.

        Raises:
            JournalGap: Some of the records have expired.
            JournalReadError: The records cannot be read.
        """
        ...

    def list_snapshot_parts(self, snapshot: int) -> list[str]:
        """Return the names of the parts of a snapshot that can be read in parallel. The default is a single part."""
        return [str(snapshot)]

    def read_snapshot_part(self, snapshot: int, part: str) -> Iterator[bytes]:
        """Yield the N-Quads of the piece of a dataset snapshot that `part` names (see `list_snapshot_parts`).

        Raises:
            JournalGap: A newer snapshot has replaced the requested snapshot.
            JournalReadError: The snapshot cannot be read.
        """
        ...
