"""Reads the two Kafka topics of a shared dataset, for replicas and for the archive.

The journal topic has one partition, with one record in each message that has no key. In the snapshot topic, partition 0
holds the snapshots' bytes (see `broker/journal/feed.py`), and partition 1 holds a `KafkaSnapshotManifest` for each
complete snapshot.
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator
from dataclasses import asdict, dataclass
from typing import Any

from aiokafka import AIOKafkaConsumer, TopicPartition

from triplewire.broker.config import JournalConfig
from triplewire.broker.config.connector_checks import check_server_login_settings
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.feed import JournalFeedParser, decode_and_normalize_record
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.outbound.kafka import RequiredAcls, client_options, close_consumer

_POLL_TIMEOUT_MS = 1000


@dataclass(frozen=True, slots=True)
class KafkaSnapshotManifest:
    """The Kafka offsets at which a complete snapshot of the RDF dataset is stored.

    The field names are the keys of the stored JSON.

    Attributes:
        name: The key of the snapshot's messages.
        first: The offset of the snapshot's first message.
        end: The offset after its last message.
        sequence: The snapshot contains all records up to this sequence number, and may contain later ones.
        offset: The offset in the journal topic at which to continue after the snapshot.
        known: The numbered idempotency keys, in snapshots of earlier versions. Newer snapshots store the keys
            in separate messages (see `broker/replication/snapshots.py`).
        generation: 0, or the number that the journal got when it was last republished.
    """

    name: str
    first: int
    end: int
    sequence: int
    offset: int
    known: dict[str, int]
    generation: int = 0

    def encode(self) -> bytes:
        """Serialize the manifest to JSON, for the Kafka message that marks its snapshot as complete."""
        return json.dumps(asdict(self)).encode()


class KafkaJournalTopics:
    """The Kafka partitions that hold a dataset's change log and snapshots, and the options for connecting to them."""

    def __init__(self, config: JournalConfig, request_timeout_s: float = 40.0) -> None:
        """Derive the partitions and connection options from the `journal` settings.

        Raise `ConfigError` if the settings are invalid or name an unusable file.
        """
        self.address = TopicAddress.from_kafka_journal_settings(config.kafka, config.topic)
        check_server_login_settings("journal", self.address, config)
        self.client_options = client_options("journal", config, self.address)
        self.client_options["request_timeout_ms"] = int(request_timeout_s * 1000)
        self.journal_records_partition = TopicPartition(config.topic, 0)
        self.snapshot_chunks_partition = TopicPartition(f"{config.topic}-snapshots", 0)
        self.snapshot_manifests_partition = TopicPartition(f"{config.topic}-snapshots", 1)
        self.acls = RequiredAcls(
            f"DescribeConfigs, Read, Write and Delete on the topics {config.topic} and {config.topic}-snapshots, "
            "and Create if they do not exist",
            group_id=config.topic,
            transactional_id=config.topic,
        )

    async def open_consumer(self, isolation_level: str = "read_committed", max_wait_ms: int = 20) -> Any:
        """Start a consumer that never skips messages. End it with `close_consumer`.

        At the end of a partition, a fetch waits `max_wait_ms` for new messages, and holds up all other requests.

        Raises:
            KafkaError: Kafka is unreachable.
        """
        consumer = AIOKafkaConsumer(
            **self.client_options,
            isolation_level=isolation_level,
            fetch_max_wait_ms=max_wait_ms,
            auto_offset_reset="none",
            enable_auto_commit=False,
        )
        try:
            await consumer.start()
        except BaseException:
            await close_consumer(consumer)
            raise
        return consumer

    async def read_latest_snapshot_manifest(self, consumer: Any) -> KafkaSnapshotManifest | None:
        """Return where the latest snapshot of the dataset is stored, or None if there is none. Raises `KafkaError`."""
        last_message = None
        async for messages in read_message_batches(
            consumer,
            self.snapshot_manifests_partition,
            *await read_partition_offset_range(consumer, self.snapshot_manifests_partition),
        ):
            last_message = messages[-1]
        return None if last_message is None else KafkaSnapshotManifest(**json.loads(last_message.value))

    async def read_snapshot_chunks(self, consumer: Any, manifest: KafkaSnapshotManifest) -> AsyncGenerator[bytes, None]:
        """Yield the bytes of the dataset snapshot that `manifest` locates, one Kafka message at a time.

        Raises:
            KafkaError: Reading failed. `OffsetOutOfRangeError` means that a newer snapshot has replaced this one.
        """
        async for messages in read_message_batches(
            consumer, self.snapshot_chunks_partition, manifest.first, manifest.end
        ):
            for message in messages:
                # Another broker may have been writing a snapshot too.
                if message.key == manifest.name.encode():
                    yield message.value


async def read_partition_offset_range(consumer: Any, partition: TopicPartition) -> tuple[int, int]:
    """Return the first offset of a partition, and the offset after its last committed message. Raises `KafkaError`."""
    first = await consumer.beginning_offsets([partition])
    end = await consumer.end_offsets([partition])
    return first[partition], end[partition]


async def read_message_batches(
    consumer: Any, partition: TopicPartition, first: int, end: int
) -> AsyncGenerator[list[Any], None]:
    """Yield the messages from offset `first` up to but excluding `end`, in batches. Raises `KafkaError`."""
    consumer.assign([partition])
    consumer.seek(partition, first)
    while await consumer.position(partition) < end:
        fetched = await consumer.getmany(partition, timeout_ms=_POLL_TIMEOUT_MS)
        if messages := [message for message in fetched.get(partition, ()) if message.offset < end]:
            yield messages


def parse_journal_record_message(message: Any) -> JournalRecord:
    """Parse the journal record in a Kafka message.

    Raises:
        StoreError: The message is not a record.
    """
    try:
        (frame,) = JournalFeedParser(len(message.value)).feed(message.value)
        return decode_and_normalize_record(frame, dict(message.headers).get("writer", b"").decode())  # type: ignore[arg-type]  # the topic has no heartbeats
    except (ValueError, SyntaxError, TypeError) as error:
        raise StoreError(
            f"message {message.offset} of the topic {message.topic} is not a journal record: {error}"
        ) from error
