"""The queue of this broker's writes on their way into a journal that several brokers share.

The shared journal decides which broker is the writer, and may revoke that role at any time. The former writer
must then undo the writes that the journal did not commit::

    NOT_WRITER --take_writer_role--> IS_WRITER --lose_writer_role--> ROLLING_BACK --finish_rollback--> NOT_WRITER

Updates are applied only in the state IS_WRITER. Their responses wait for `sync`, which returns once the journal has
committed them. That holds even for an update that fails or changes nothing: a writer learns only from a commit that it
was replaced, and until then its dataset may be out of date. In the state ROLLING_BACK, `sync` raises, so no client is
told of a success whose delta is then undone.
"""

from __future__ import annotations

import time
import zlib
from collections import deque
from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from triplewire.broker.errors import NotTheJournalWriter, RequestTooLarge, UpdateOutcomeUnknown
from triplewire.broker.journal.record import JournalRecord, encode_record
from triplewire.broker.model import QuadDelta
from triplewire.broker.runtime.deletion_clock import DeletionClock

# Records wait at most this long for a corrected clock to catch up with them.
_MAX_CLOCK_SETBACK_MS = 24 * 3600 * 1000

MAX_RECORD_BYTES = 64 * 1024 * 1024


class UncommittedWrite(NamedTuple):
    """A delta that this broker has applied, and that the shared journal may not have committed yet.

    `records_checksum` covers this record and the earlier ones, as `extend_records_checksum` computes it.
    """

    sequence_number: int
    delta: QuadDelta
    client: str
    encoded_record: bytes
    time_ms: int
    records_checksum: int


def extend_records_checksum(checksum: int, encoded_record: bytes) -> int:
    """Return the checksum of a series of records, given that of all but the last one."""
    return zlib.crc32(encoded_record, checksum)


class _WriterState(Enum):
    NOT_WRITER = 0
    IS_WRITER = 1
    ROLLING_BACK = 2


class SharedJournalQueue:
    """A queue of uncommitted writes. The core thread adds to it, and the event loop sends its content to the journal.

    The replication code sets `wait_for_commit` to a function that blocks until the journal has every queued write.
    `on_commit` is called on the event loop with the sequence number of the last write that a commit has confirmed.
    `records_checksum` covers the records up to the last queued one.
    """

    def __init__(self, clock: DeletionClock | None = None) -> None:
        self._clock = clock or DeletionClock()
        self.wait_for_commit: Callable[[], object] = lambda: None
        self.on_commit: Callable[[int], object] = lambda _: None
        self._writer_state = _WriterState.NOT_WRITER
        self._queued_writes: deque[UncommittedWrite] = deque()
        self._writes_in_flight: list[UncommittedWrite] = []
        self.last_record_time_ms = 0
        self.records_checksum = 0
        self._needs_confirmation = self._is_committing = False
        self.max_record_bytes = MAX_RECORD_BYTES

    @property
    def needs_commit(self) -> bool:
        """Whether a write, or a check of the writer's role, still lacks the journal's confirmation."""
        # `take_uncommitted_writes` sets the last of these before it clears the others.
        return self._needs_confirmation or bool(self._queued_writes) or self._is_committing

    @property
    def oldest_uncommitted_write(self) -> UncommittedWrite | None:
        """The oldest write that the journal may lack, if there is one. Read it on the event loop."""
        writes = self._writes_in_flight or self._queued_writes
        return writes[0] if writes else None

    def check_is_writer(self) -> None:
        """Raise `NotTheJournalWriter` unless this broker is the writer, and let the next `sync` confirm that it is."""
        if self._writer_state is not _WriterState.IS_WRITER:
            raise NotTheJournalWriter("this broker is not the writer at the moment; nothing has changed")
        self._needs_confirmation = True

    def encode_write_as_record(self, delta: QuadDelta, sequence: int, client: str) -> UncommittedWrite:
        """Encode the journal record of a delta that is about to be applied.

        Raises:
            NotTheJournalWriter: This broker is not the writer.
            MalformedRequest: A term can't be written as N-Quads.
            RequestTooLarge: The record is too large for the shared journal.
        """
        self.check_is_writer()
        time_ms = self._choose_record_time_ms()
        data = encode_record(JournalRecord.from_delta(delta, sequence, time_ms, client))
        if len(data) > self.max_record_bytes:
            raise RequestTooLarge(
                f"the change has {len(data)} bytes, but the shared journal's limit is {self.max_record_bytes}: "
                "send it in parts"
            )
        self.last_record_time_ms = time_ms
        return UncommittedWrite(
            sequence, delta, client, data, time_ms, extend_records_checksum(self.records_checksum, data)
        )

    def _choose_record_time_ms(self) -> int:
        """Return the present time, but no earlier one than the last record's, unless that is far in the future."""
        now_ms = int(time.time() * 1000)
        if self.last_record_time_ms - now_ms <= _MAX_CLOCK_SETBACK_MS:
            return max(now_ms, self.last_record_time_ms)
        was_clock_ahead = self.last_record_time_ms - self._clock.read_latest_s() * 1000 > _MAX_CLOCK_SETBACK_MS
        return now_ms if was_clock_ahead else self.last_record_time_ms

    def add(self, write: UncommittedWrite) -> None:
        """Queue a write that has been applied to the local store."""
        self.records_checksum = write.records_checksum
        self._queued_writes.append(write)

    def sync(self) -> None:
        """Wait until the shared journal has committed all queued writes.

        Raises:
            UpdateOutcomeUnknown: This broker lost the writer role, so the writes may never be committed.
        """
        if self._writer_state is _WriterState.IS_WRITER and self.needs_commit:
            self.wait_for_commit()
        if self._writer_state is _WriterState.ROLLING_BACK:
            raise UpdateOutcomeUnknown("the writer changed before the commit")

    def take_writer_role(self, last_record_time_ms: int, records_checksum: int = 0) -> None:
        """Accept updates from now on. The timestamps and the checksum continue from the journal's last record."""
        assert self._writer_state is _WriterState.NOT_WRITER
        assert not self._queued_writes
        self.last_record_time_ms = last_record_time_ms
        self.records_checksum = records_checksum
        self._writer_state = _WriterState.IS_WRITER

    def take_uncommitted_writes(self) -> list[UncommittedWrite]:
        """Mark the queued writes as in flight, and return all uncommitted writes, oldest first."""
        self._is_committing = True
        self._needs_confirmation = False
        while self._queued_writes:
            self._writes_in_flight.append(self._queued_writes.popleft())
        return self._writes_in_flight

    def confirm_commit(self) -> None:
        """Forget the writes in flight, because the journal has committed them."""
        if self._writes_in_flight:
            self.on_commit(self._writes_in_flight[-1].sequence_number)
        self._writes_in_flight = []
        self._is_committing = False

    def lose_writer_role(self) -> None:
        """Stop accepting updates, because another broker may be the writer now."""
        if self._writer_state is _WriterState.IS_WRITER:
            self._writer_state = _WriterState.ROLLING_BACK

    def discard_rolled_back_write(self) -> None:
        """Forget the newest write in flight, because it has been undone in the store."""
        self._writes_in_flight.pop()

    def finish_rollback(self) -> None:
        """End the rollback, after all writes were undone and all waiting clients got their error."""
        assert self._writer_state is _WriterState.ROLLING_BACK
        assert not self._queued_writes
        assert not self._writes_in_flight
        self._needs_confirmation = self._is_committing = False
        self._writer_state = _WriterState.NOT_WRITER
