"""The two topics of a shared dataset, as their readers see them: brokers, and the archive.

The journal's topic has one partition, and each message is a record.  Of the topic for snapshots, partition 0 has their
bytes (`broker/journal/feed.py`), and partition 1 a `Head` for each that is whole.
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator
from dataclasses import asdict, dataclass
from typing import Any

from aiokafka import AIOKafkaConsumer, TopicPartition

from triplewire.broker.config import JournalConfig
from triplewire.broker.config.connector_checks import check_login
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.feed import FeedParser, record_of
from triplewire.broker.journal.record import Record
from triplewire.broker.runtime.kafka import connection_of, consumer_ended

_WAIT_MS = 1000


@dataclass(frozen=True, slots=True)
class Head:
    """A snapshot: its messages, which have its name for a key, and where the journal goes on behind it.

    It has all records up to `sequence`, and may have later ones.  `known` has the numbered idempotency keys
    in snapshots of earlier versions; newer snapshots store keys in messages of their own (`broker/replication/topic.py`).
    """

    name: str
    first: int
    end: int
    sequence: int
    offset: int
    known: dict[str, int]

    def encode(self) -> bytes:
        """The message that makes a snapshot whole."""
        return json.dumps(asdict(self)).encode()


class JournalTopics:
    """Where they are; `connection` has the arguments for clients of aiokafka."""

    def __init__(self, config: JournalConfig) -> None:
        """Raises ConfigError where the settings, or a file that they name, can't be used."""
        self.address = TopicAddress.of_journal(config.kafka, config.topic)
        check_login("journal", self.address, config)
        self.connection = connection_of("journal", config, self.address)
        self.records = TopicPartition(config.topic, 0)
        self.parts = TopicPartition(f"{config.topic}-snapshots", 0)
        self.heads = TopicPartition(f"{config.topic}-snapshots", 1)

    async def reader(self) -> Any:
        """A consumer of what is committed, which skips nothing; end it by `consumer_ended`.  Raises KafkaError."""
        reader = AIOKafkaConsumer(
            **self.connection,
            isolation_level="read_committed",
            auto_offset_reset="none",
            enable_auto_commit=False,
        )
        try:
            await reader.start()
        except BaseException:
            await consumer_ended(reader)
            raise
        return reader

    async def newest(self, reader: Any) -> Head | None:
        """The head of the last snapshot; None where there is none.  Raises KafkaError."""
        last = None
        async for messages in batches(reader, self.heads, *await bounds(reader, self.heads)):
            last = messages[-1]
        return None if last is None else Head(**json.loads(last.value))

    async def chunks(self, reader: Any, head: Head) -> AsyncGenerator[bytes, None]:
        """The bytes of a snapshot.  Raises KafkaError; OffsetOutOfRangeError where another one has replaced it."""
        async for messages in batches(reader, self.parts, head.first, head.end):
            for message in messages:
                if message.key == head.name.encode():  # not of another broker that was writing one, too
                    yield message.value


async def bounds(reader: Any, partition: TopicPartition) -> tuple[int, int]:
    """The first offset of a partition, and the one behind all that is committed.  Raises KafkaError."""
    first, end = await reader.beginning_offsets([partition]), await reader.end_offsets([partition])
    return first[partition], end[partition]


async def batches(
    reader: Any, partition: TopicPartition, first: int, end: int
) -> AsyncGenerator[list[Any], None]:
    """The messages from one offset up to another, some at a time.  Raises KafkaError."""
    reader.assign([partition])
    reader.seek(partition, first)
    while await reader.position(partition) < end:
        found = await reader.getmany(partition, timeout_ms=_WAIT_MS)
        if messages := [message for message in found.get(partition, ()) if message.offset < end]:
            yield messages


def record_in(message: Any) -> Record:
    """The record in a message.

    Raises:
        StoreError: there is none.
    """
    try:
        (frame,) = FeedParser(len(message.value)).feed(message.value)
        return record_of(frame, dict(message.headers).get("writer", b"").decode())  # type: ignore[arg-type]  # no beats here
    except (ValueError, SyntaxError, TypeError) as error:
        raise StoreError(
            f"message {message.offset} of the topic {message.topic} is no record: {error}"
        ) from error
