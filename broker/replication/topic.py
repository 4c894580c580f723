"""The messages of the journal's Kafka topic, a broker's position among them, and the producer that appends them.

The topic has one partition. A message without a key is a journal record. The other messages have one of these keys:

- `state`: a piece of the stream of changes to the shared state (journal_state.py).
- `mark`: random bytes. The writer commits such a *marker* when it needs Kafka's confirmation and has nothing else to
  commit.
- `republished`: the number of a new *generation* of the journal, which starts from a snapshot (integrity.py). If the
  value is no number, it is a *protocol marker*.

A protocol marker precedes the records of each writer, and follows each snapshot. So a broker with an earlier protocol
(`broker/wire/peers.py`) stops before it serves anything that it could misread. Version 1.2 ignores unknown keys, but
fails on this one, and quotes the value in its error.

Only one producer can write. Its transactional ID is the topic's name, so Kafka fences all earlier producers.
Readers see only committed messages.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import zlib
from collections.abc import Sequence
from typing import Any, NamedTuple

from aiokafka import AIOKafkaProducer, TopicPartition
from aiokafka.errors import KafkaError

from triplewire.broker.dataset.durability.shared_journal_queue import extend_records_checksum
from triplewire.broker.errors import JournalTopicDamaged, StoreError
from triplewire.broker.journal.quad_lines import WRITER_VERSION
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.outbound.kafka import close_producer
from triplewire.broker.wire.peers import PROTOCOL, UPGRADE_ADVICE, check_protocol
from triplewire.clients.kafka.journal import KafkaJournalTopics, parse_journal_record_message, read_message_batches

from .topic_admin import MAX_MESSAGE_BYTES

STATE_KEY = b"state"
MARKER_KEY = b"mark"
REPUBLISHED_KEY = b"republished"
KAFKA_TIMEOUT_S = 10.0  # for one request, and for a commit
MAX_BATCH_BYTES = 512 * 1024

_WRITER_VERSION_HEADERS = [("writer", WRITER_VERSION.encode())]
_TRANSACTION_TIMEOUT_MS = 60_000
_STORED_OVERHEAD_BYTES = 100
_MAX_SCANNED_OFFSETS = 5000


class JournalRepublished(Exception):
    """The journal has a newer generation than this broker's dataset, so the broker must load the dataset again."""


class TopicMessage(NamedTuple):
    """A message on its way to Kafka."""

    key: bytes | None
    value: bytes


def create_marker() -> TopicMessage:
    """Create a message that means nothing, and differs from all others."""
    return TopicMessage(MARKER_KEY, secrets.token_hex(8).encode())


def create_protocol_marker() -> TopicMessage:
    """Create a marker that no broker with an earlier protocol reads past."""
    text = f"protocol {PROTOCOL} ({secrets.token_hex(8)}): a newer version uses this topic; {UPGRADE_ADVICE}"
    return TopicMessage(REPUBLISHED_KEY, text.encode())


def split_into_messages(key: bytes, data: bytes, max_bytes: int) -> list[TopicMessage]:
    """Split `data` into messages that a topic with the limit `max_bytes` accepts."""
    size = min(max_bytes, MAX_BATCH_BYTES)
    return [TopicMessage(key, data[start : start + size]) for start in range(0, len(data), size)]


class TopicPosition(NamedTuple):
    """The point up to which a broker has applied the committed messages of the topic.

    Attributes:
        generation: 0, or the number that the journal got when it was last republished.
        sequence: The sequence number of the last record.
        next_offset: The offset at which reading continues.
        last_offset: The offset of the last message, or -1 if the broker has read none.
        last_checksum: The checksum of that message, by which the broker recognizes that the topic still has it.
        total_bytes: The approximate size of the messages since the snapshot that the broker has loaded.
        anchor_offset, anchor_checksum: The same as for the last message, for the last one that is not shared state.
            Such a message has a time or random bytes, so that no other topic has it.
        records_checksum: The checksum of all records since that snapshot.
    """

    generation: int = 0
    sequence: int = 0
    next_offset: int = 0
    last_offset: int = -1
    last_checksum: int = 0
    total_bytes: int = 0
    anchor_offset: int = -1
    anchor_checksum: int = 0
    records_checksum: int = 0

    @property
    def witness(self) -> str:
        """The witness for a watermark of this position's records (`broker/dataset/copies/copy_files.py`)."""
        return str(self.records_checksum)

    def advance(self, offset: int, key: bytes | None, value: bytes, sequence: int) -> TopicPosition:
        """Return the position after the message at `offset`."""
        total_bytes = self.total_bytes + len(value) + _STORED_OVERHEAD_BYTES
        checksum = zlib.crc32(value)
        is_anchor = key != STATE_KEY
        return TopicPosition(
            self.generation,
            sequence,
            next_offset=offset + 1,
            last_offset=offset,
            last_checksum=checksum,
            total_bytes=total_bytes,
            anchor_offset=offset if is_anchor else self.anchor_offset,
            anchor_checksum=checksum if is_anchor else self.anchor_checksum,
            records_checksum=self.records_checksum
            if key is not None
            else extend_records_checksum(self.records_checksum, value),
        )


def read_next_record(message: Any, position: TopicPosition, *, allow_repeat: bool = False) -> JournalRecord | None:
    """Return the record in the message that follows `position`, or None for another kind of message.

    `allow_repeat` accepts a sequence number that was used before, as earlier versions did when they loaded a topic.

    Raises:
        JournalTopicDamaged: The message is invalid, or is not the next record.
        JournalRepublished: A newer generation starts with the message.
        ProtocolMismatch: A broker with a later protocol has written the message.
    """
    if message.key == REPUBLISHED_KEY:
        if not message.value.isdigit():
            _check_protocol_marker(message)
        elif int(message.value) > position.generation:
            raise JournalRepublished
    if message.key is not None:
        return None
    try:
        record = parse_journal_record_message(message)
    except StoreError as error:
        raise JournalTopicDamaged(error.description) from error
    step = record.sequence_number - position.sequence
    if step > 1 or (step < 1 and not allow_repeat):
        raise JournalTopicDamaged(
            f"the topic {message.topic} has record {record.sequence_number} after record {position.sequence}"
        )
    return record


def _check_protocol_marker(message: Any) -> None:
    protocol = int(message.value.split()[1])
    if protocol > int(PROTOCOL):  # what earlier versions have written stays readable
        check_protocol(str(protocol), f"the writer of the topic {message.topic}", "this broker")


async def find_offset_before_record(
    consumer: Any, partition: TopicPartition, sequence: int, start: int, end: int
) -> int:
    """Return an offset from `start` on that is shortly before a record, by bisection. Raises `KafkaError`."""
    while end - start > _MAX_SCANNED_OFFSETS:
        middle = (start + end) // 2
        next_sequence = await _read_next_sequence_number(consumer, partition, middle, end)
        if next_sequence is not None and next_sequence <= sequence:
            start = middle
        else:
            end = middle
    return start


async def _read_next_sequence_number(consumer: Any, partition: TopicPartition, start: int, end: int) -> int | None:
    async with contextlib.aclosing(read_message_batches(consumer, partition, start, end)) as batches:
        async for messages in batches:
            for message in messages:
                if message.key is None:
                    return parse_journal_record_message(message).sequence_number
    return None


class JournalProducer:
    """The transactional producer of one term.

    After any error, the outcome is unknown and the producer must be closed.
    """

    def __init__(self, topics: KafkaJournalTopics, max_value_bytes: int) -> None:
        self._producer = AIOKafkaProducer(
            **topics.client_options,
            transactional_id=topics.journal_records_partition.topic,
            transaction_timeout_ms=_TRANSACTION_TIMEOUT_MS,
            max_batch_size=min(MAX_BATCH_BYTES, max_value_bytes),
            max_request_size=MAX_MESSAGE_BYTES,
        )
        self._is_in_transaction = False

    async def start(self) -> None:
        """Connect, which makes Kafka abort the previous writer's open transaction and reject its further writes."""
        await self._producer.start()

    async def send(self, partition: TopicPartition, messages: Sequence[TopicMessage]) -> list[int]:
        """Add messages to the current transaction, and return their offsets."""
        if not self._is_in_transaction:
            await self._producer.begin_transaction()
            self._is_in_transaction = True
        deliveries = [
            await self._producer.send(partition.topic, value, key, partition.partition, headers=_WRITER_VERSION_HEADERS)
            for key, value in messages
        ]
        offsets = [int(delivery.offset) for delivery in await asyncio.gather(*deliveries)]
        if min(offsets) < 0:
            raise KafkaError("Kafka stored the records but returned no offsets")
        return offsets

    async def commit(self) -> None:
        """Commit the current transaction."""
        await self._producer.commit_transaction()
        self._is_in_transaction = False

    async def close(self) -> None:
        """Disconnect. An open transaction is left for the next producer to abort, as aborting would wait for Kafka."""
        await close_producer(self._producer)
