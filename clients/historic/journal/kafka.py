"""Reads the journal and the snapshots that a group of brokers keeps in Kafka topics.

Here the epoch of a position is a *bookmark*: the Kafka offset, sequence number and time of a record. Reading
resumes at that offset. If a different record is found there, the topic was recreated.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Awaitable, Generator, Iterator
from typing import Any, Final, NamedTuple, TypeVar

from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.outbound.kafka import close_consumer, describe_error
from triplewire.clients.kafka.journal import (
    KafkaJournalTopics,
    parse_journal_record_message,
    read_message_batches,
    read_partition_offset_range,
)
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD

from .broker import parse_snapshot_stream
from .origin import (
    JournalGap,
    JournalPosition,
    JournalReadError,
    JournalUnavailable,
    OldestJournalState,
    ReadableJournalSource,
)

_T = TypeVar("_T")
_KAFKA_TIMEOUT_S: Final = 30.0


class _KafkaRecordPosition(NamedTuple):
    """The Kafka offset, sequence number and time of one record."""

    offset: int
    sequence: int
    time_ms: int

    def to_journal_position(self) -> JournalPosition:
        return JournalPosition(self.sequence, ":".join(map(str, self)))


class KafkaJournalSource(ReadableJournalSource):
    """A reader of the journal that brokers keep in a Kafka topic.

    The topic has one partition, and every committed record is final.
    """

    def __init__(self, config: JournalConfig) -> None:
        """Prepare access to the topics.

        Raises:
            JournalReadError: The Kafka settings are invalid.
        """
        try:
            self._topics = KafkaJournalTopics(config)
        except ConfigError as error:
            raise JournalReadError(str(error)) from error
        self._display_url = self._topics.address.display_url

    def find_oldest_state(self) -> OldestJournalState:
        """Return the oldest position in the topic, and the snapshot that is needed if older records have expired."""
        with self._open_consumer() as consumer:
            head = _run_blocking(self._topics.read_latest_snapshot_manifest(consumer))
            records = self._iter_records_in_offset_range(
                consumer,
                *_run_blocking(read_partition_offset_range(consumer, self._topics.journal_records_partition)),
            )
            first_record = next((record for _, record in records), None)
            snapshot = None if head is None or not head.sequence else head.sequence
            if first_record is None:
                return OldestJournalState(
                    JournalPosition(snapshot or 0, ""), int(time.time() * 1000), snapshot, snapshot or 0
                )
            if first_record.sequence_number == 1:
                return OldestJournalState(JournalPosition(0, ""), first_record.time_ms, None, 0)
            if snapshot is None or snapshot < first_record.sequence_number - 1:
                raise JournalGap(
                    f"{self._display_url}: no snapshot covers the changes before record {first_record.sequence_number}"
                )
            until = max((record.sequence_number for _, record in records), default=first_record.sequence_number)
            return OldestJournalState(
                JournalPosition(first_record.sequence_number - 1, ""), first_record.time_ms, snapshot, until
            )

    def find_batch_end(self, after: JournalPosition, max_bytes: int) -> JournalPosition:
        """Return the journal position after about `max_bytes` of new records, or `after` if there are none.

        The records are fetched to find this position, and again when they are read.
        """
        last_position = after
        size = 0
        with contextlib.closing(self._iter_records_after(after)) as records:
            for bookmark, record in records:
                last_position = bookmark.to_journal_position()
                size += len(record.inserted_nquads) + len(record.deleted_nquads)
                if size >= max_bytes:
                    break
        return last_position

    def read_records(self, after: JournalPosition, upto: int) -> Iterator[JournalRecord]:
        """Yield the journal records from the position `after` up to and including the sequence number `upto`."""
        if after.sequence >= upto:
            return
        with contextlib.closing(self._iter_records_after(after)) as records:
            for _, record in records:
                yield record
                if record.sequence_number >= upto:
                    return
        raise self._missing_record_error(f"it has no record {upto}")

    def read_snapshot_part(self, snapshot: int, part: str) -> Iterator[bytes]:
        """Yield the newest snapshot as chunks of N-Quads."""
        with self._open_consumer() as consumer:
            head = _run_blocking(self._topics.read_latest_snapshot_manifest(consumer))
            if head is None or head.sequence != snapshot:
                raise JournalGap(f"{self._display_url}: snapshot {snapshot} has been replaced: try again")
            yield from parse_snapshot_stream(
                _iterate_blocking(self._topics.read_snapshot_chunks(consumer, head)), self._display_url
            )[1]

    def _iter_records_after(
        self, after: JournalPosition
    ) -> Generator[tuple[_KafkaRecordPosition, JournalRecord], None, None]:
        """Yield the journal records from `after` to the topic's current end, each with its position in Kafka.

        Raises:
            JournalGap: Records have expired, or the topic was recreated.
        """
        try:
            stored_bookmark = (
                _KafkaRecordPosition(*map(int, after.epoch.split(":")))
                if after.epoch
                else _KafkaRecordPosition(-1, 0, 0)
            )
        except (TypeError, ValueError):
            raise self._missing_record_error("the stored position belongs to another journal") from None
        with self._open_consumer() as consumer:
            first_offset, end_offset = _run_blocking(
                read_partition_offset_range(consumer, self._topics.journal_records_partition)
            )
            if stored_bookmark.offset >= end_offset:
                raise self._missing_record_error("the topic was recreated")
            start = (
                max(first_offset, stored_bookmark.offset)
                if stored_bookmark.sequence <= after.sequence
                else first_offset
            )
            is_bookmark_verified = stored_bookmark.offset < first_offset
            sequence = after.sequence
            for bookmark, record in self._iter_records_in_offset_range(consumer, start, end_offset):
                if not is_bookmark_verified and bookmark.offset >= stored_bookmark.offset:
                    if bookmark != stored_bookmark:
                        raise self._missing_record_error("the topic was recreated")
                    is_bookmark_verified = True
                if record.sequence_number > sequence + 1:
                    raise self._missing_record_error(f"the topic no longer has record {sequence + 1} (journal.keep_s)")
                if record.sequence_number > sequence:
                    sequence = record.sequence_number
                    yield bookmark, record
            # If all records have expired, only the snapshot can reveal the gap.
            if stored_bookmark.offset < first_offset and sequence == after.sequence:
                head = _run_blocking(self._topics.read_latest_snapshot_manifest(consumer))
                if head is not None and head.sequence > sequence and head.offset <= end_offset:
                    raise self._missing_record_error(f"the topic no longer has record {sequence + 1} (journal.keep_s)")

    def _iter_records_in_offset_range(
        self, consumer: Any, first: int, end: int
    ) -> Iterator[tuple[_KafkaRecordPosition, JournalRecord]]:
        for messages in _iterate_blocking(
            read_message_batches(consumer, self._topics.journal_records_partition, first, end)
        ):
            for message in messages:
                if message.key is not None:  # a message among the brokers, and not a record
                    continue
                record = parse_journal_record_message(message)
                yield _KafkaRecordPosition(message.offset, record.sequence_number, record.time_ms), record

    def _missing_record_error(self, cause: str) -> JournalGap:
        return JournalGap(f"{self._display_url}: {cause}: begin a new archive")

    @contextlib.contextmanager
    def _open_consumer(self) -> Iterator[Any]:
        try:
            consumer = _run_blocking(self._topics.open_consumer())
            try:
                # List all topics, because requesting them by name would create them with settings that brokers
                # reject.
                if not {
                    self._topics.journal_records_partition.topic,
                    self._topics.snapshot_manifests_partition.topic,
                } <= _run_blocking(consumer.topics()):
                    raise JournalReadError(
                        f"{self._display_url}: a topic of the journal does not exist (journal.topic)"
                    )
                yield consumer
            finally:
                SHARED_EVENT_LOOP_THREAD.run(close_consumer(consumer))
        except OffsetOutOfRangeError as error:
            raise JournalGap(f"{self._display_url}: records expired while they were being read: try again") from error
        except (KafkaError, OSError) as error:
            raise JournalUnavailable(f"{self._display_url}: {describe_error(error)}") from error
        except StoreError as error:
            raise JournalReadError(error.description) from error


def _run_blocking(awaitable: Awaitable[_T]) -> _T:
    return SHARED_EVENT_LOOP_THREAD.run(asyncio.wait_for(awaitable, _KAFKA_TIMEOUT_S))


def _iterate_blocking(items: AsyncGenerator[_T, None]) -> Iterator[_T]:
    async def get_next() -> _T | None:
        return await anext(items, None)

    while (item := _run_blocking(get_next())) is not None:
        yield item
