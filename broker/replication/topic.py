"""Storage of the journal in a Kafka topic with one partition, one record in each message.

Only one producer can write. Its transactional ID is the topic's name, so Kafka fences all earlier producers.
Readers see only committed messages. A second topic holds the snapshots.
"""

from __future__ import annotations

import asyncio
import secrets
import tempfile
import time
from contextlib import aclosing
from itertools import chain
from pathlib import Path
from typing import Any

import pyoxigraph
from aiokafka import AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import KafkaError, TopicAlreadyExistsError, for_code

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.shared_journal_queue import MAX_RECORD_BYTES
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.feed import SnapshotStream, load_snapshot
from triplewire.broker.journal.quad_lines import OXIGRAPH_VERSION
from triplewire.broker.journal.receipts import convert_legacy_key_counters, decode_receipts, encode_receipts
from triplewire.broker.model import IdempotencyReceipt
from triplewire.broker.runtime.kafka import close_consumer, close_producer
from triplewire.clients.kafka.journal import KafkaJournalTopics, KafkaSnapshotManifest, read_message_batches

# Leaves room for the message's overhead besides the record.
_MAX_MESSAGE_BYTES = MAX_RECORD_BYTES + 64 * 1024
_OXIGRAPH_VERSION_HEADERS = [("writer", OXIGRAPH_VERSION.encode())]
_REQUIRED_RETENTION_SETTINGS = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_MAX_BATCH_BYTES = 512 * 1024
_TRANSACTION_TIMEOUT_MS = 30_000
_MAX_RECORDS_PER_READ = 1000
_MAX_IN_MEMORY_SNAPSHOT_BYTES = 16 * 1024 * 1024


class JournalTopicClient:
    """This broker's consumer and producer for the journal's Kafka topic. For one event loop."""

    def __init__(self, topics: KafkaJournalTopics) -> None:
        self.server_display_url = topics.address.display_url
        self.topic_name: str = topics.journal_records_partition.topic
        self.partition = topics.journal_records_partition
        self.connection_options = topics.client_options
        self._topics = topics
        self._consumer: Any = None
        self._producer: Any = None

    async def open(self) -> None:
        """Connect to Kafka, and create the topic if it does not exist.

        Raises:
            KafkaError: Kafka is unavailable.
            StoreError: The topic's retention settings would lose data.
        """
        await _ensure_topic(self.connection_options, self.topic_name, partitions=1)
        consumer = await self._topics.open_consumer()
        consumer.assign([self.partition])
        self._consumer = consumer

    async def first_offset(self) -> int:
        """Return the offset of the oldest retained message."""
        offsets = await self._consumer.beginning_offsets([self.partition])
        return int(offsets[self.partition])

    async def end_offset(self) -> int:
        """Return the offset after the last committed message."""
        offsets = await self._consumer.end_offsets([self.partition])
        return int(offsets[self.partition])

    async def offset_for_time(self, time_ms: int) -> int | None:
        """Return the offset of the first record at or after `time_ms`, or None if there is no such record."""
        offsets = await self._consumer.offsets_for_times({self.partition: time_ms})
        return None if offsets[self.partition] is None else int(offsets[self.partition].offset)

    async def position(self) -> int:
        """Return the offset that the consumer reads next."""
        return int(await self._consumer.position(self.partition))

    def seek(self, offset: int) -> None:
        """Make the consumer continue reading at `offset`."""
        self._consumer.seek(self.partition, offset)

    async def read(self, timeout_s: float) -> list[Any]:
        """Return the next Kafka messages, or an empty list if none arrive within `timeout_s` seconds.

        Raises:
            OffsetOutOfRangeError: The next message is no longer retained.
        """
        messages = await self._consumer.getmany(
            self.partition, timeout_ms=int(timeout_s * 1000), max_records=_MAX_RECORDS_PER_READ
        )
        return list(messages.get(self.partition, ()))

    async def start_transactional_producer(self) -> None:
        """Start the transactional producer, which makes Kafka reject further writes from the previous writer.

        Raises:
            KafkaError: The producer cannot start.
        """
        await self.stop_producer()
        producer = AIOKafkaProducer(
            **self.connection_options,
            transactional_id=self.topic_name,
            transaction_timeout_ms=_TRANSACTION_TIMEOUT_MS,
            max_batch_size=_MAX_BATCH_BYTES,
            max_request_size=_MAX_MESSAGE_BYTES,
        )
        try:
            await producer.start()
        except BaseException:
            await close_producer(producer)
            raise
        self._producer = producer

    async def write_records_in_transaction(
        self, records: list[bytes], extra_message: tuple[TopicPartition, bytes] | None = None
    ) -> list[int]:
        """Write `records` and an optional `extra_message` in one transaction, and return their offsets.

        Raises:
            KafkaError: The messages may or may not have been written. The producer must be restarted.
        """
        producer = self._producer
        if producer is None:
            raise KafkaError("this broker does not write")
        await producer.begin_transaction()
        send_futures = [
            await producer.send(self.topic_name, record, partition=0, headers=_OXIGRAPH_VERSION_HEADERS)
            for record in records
        ]
        if extra_message is not None:
            partition, message = extra_message
            send_futures.append(await producer.send(partition.topic, message, partition=partition.partition))
        acknowledgments = await asyncio.gather(*send_futures)
        await producer.commit_transaction()  # do not abort on failure, which would wait for Kafka
        offsets = [int(acknowledgment.offset) for acknowledgment in acknowledgments]
        if min(offsets) < 0:
            raise KafkaError("Kafka stored the records but returned no offsets")
        return offsets

    async def stop_producer(self) -> None:
        """Stop the producer, if it is running."""
        producer, self._producer = self._producer, None
        if producer is not None:
            await close_producer(producer)

    async def delete_records_before_offset(self, offset: int) -> None:
        """Delete the records before `offset` from the topic.

        Raises:
            KafkaError: Kafka is unavailable or refuses.
        """
        await _delete_records(self.connection_options, self.partition, offset)

    async def close(self) -> None:
        """Close the producer and the consumer."""
        await self.stop_producer()
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            await close_consumer(consumer)


class KafkaSnapshotStore:
    """Snapshots in a second Kafka topic, which let new brokers start after old records have been deleted.

    A snapshot's manifest is committed together with the journal's records, so only the writer can publish a snapshot.
    The receipts of requests with idempotency keys precede the snapshot's bytes, under a message key of their own.
    """

    def __init__(self, topics: KafkaJournalTopics) -> None:
        self._topics = topics
        self.manifest_partition = topics.snapshot_manifests_partition

    async def load_newest(
        self,
    ) -> tuple[KafkaSnapshotManifest | None, pyoxigraph.Store, list[IdempotencyReceipt]]:
        """Load the newest snapshot, and return its manifest, a store with its quads, and its idempotency keys.

        Without a snapshot, the manifest is None and the store is empty.

        Raises:
            KafkaError: Kafka is unavailable, or a newer snapshot replaced this snapshot during the read.
        """
        await _ensure_topic(self._topics.client_options, self.manifest_partition.topic, partitions=2)
        store = pyoxigraph.Store()
        receipts: list[IdempotencyReceipt] = []
        consumer = await self._topics.open_consumer()
        try:
            manifest = await self._topics.read_latest_snapshot_manifest(consumer)
            if manifest is not None:
                receipts = await self._read_idempotency_receipts(consumer, manifest)
                with tempfile.SpooledTemporaryFile(max_size=_MAX_IN_MEMORY_SNAPSHOT_BYTES) as file:
                    async for chunk in self._topics.read_snapshot_chunks(consumer, manifest):
                        file.write(chunk)
                    file.seek(0)
                    await asyncio.to_thread(load_snapshot, file, store)
        except (ValueError, TypeError, SyntaxError, OSError) as error:
            raise KafkaError(f"the newest snapshot is incomplete: {error}") from error
        finally:
            await close_consumer(consumer)
        return manifest, store, receipts

    async def _read_idempotency_receipts(
        self, consumer: Any, manifest: KafkaSnapshotManifest
    ) -> list[IdempotencyReceipt]:
        receipts = convert_legacy_key_counters(manifest.known)
        async with aclosing(
            read_message_batches(
                consumer, self._topics.snapshot_chunks_partition, manifest.first, manifest.end
            )
        ) as message_batches:
            async for messages in message_batches:
                for message in messages:
                    if message.key == manifest.name.encode():
                        return receipts
                    if message.key == _make_receipts_message_key(manifest.name):
                        receipts += decode_receipts(message.value)
        return receipts

    async def write(
        self, dataset: Dataset, sequence: int, offset: int, receipts: list[IdempotencyReceipt]
    ) -> KafkaSnapshotManifest:
        """Write a snapshot of `dataset`, and return its manifest for the caller to commit.

        The topic must already have all records up to `sequence`.

        Raises:
            KafkaError, StoreError: The snapshot cannot be written.
        """
        name = secrets.token_hex(8)
        with tempfile.TemporaryDirectory(prefix="triplewire-") as folder:
            directory = Path(folder)
            draft = await asyncio.to_thread(dataset.write_snapshot_draft, directory)
            await asyncio.to_thread(draft.publish, dataset.last_sequence_number, int(time.time() * 1000))
            stream = SnapshotStream(directory, "")
            try:
                async with AIOKafkaProducer(
                    **self._topics.client_options,
                    enable_idempotence=True,
                    max_request_size=_MAX_MESSAGE_BYTES,
                ) as producer:
                    messages = chain(
                        ((line, _make_receipts_message_key(name)) for line in encode_receipts(receipts)),
                        ((chunk, name.encode()) for chunk in stream.chunks()),
                    )
                    offsets = [
                        (
                            await producer.send_and_wait(
                                self._topics.snapshot_chunks_partition.topic, value, key, 0
                            )
                        ).offset
                        for value, key in messages
                    ]
            finally:
                stream.close()
        return KafkaSnapshotManifest(name, offsets[0], offsets[-1] + 1, sequence, offset, {})

    async def delete_older(self, manifest: KafkaSnapshotManifest, offset: int) -> None:
        """Delete the snapshots before the snapshot whose `manifest` is at `offset`.

        Raises:
            KafkaError: Kafka is unavailable or refuses.
        """
        await _delete_records(self._topics.client_options, self.manifest_partition, offset)
        await _delete_records(
            self._topics.client_options, self._topics.snapshot_chunks_partition, manifest.first
        )


def _make_receipts_message_key(snapshot_name: str) -> bytes:
    return f"{snapshot_name}/receipts".encode()


async def _ensure_topic(connection: dict[str, Any], name: str, partitions: int) -> None:
    """Create a topic with unlimited retention, unless a topic with that name exists.

    Raises:
        KafkaError: Kafka is unavailable or refuses.
        StoreError: The topic exists, but would delete messages.
    """
    admin = AIOKafkaAdminClient(**connection)
    try:
        await admin.start()
        settings = {**_REQUIRED_RETENTION_SETTINGS, "max.message.bytes": str(_MAX_MESSAGE_BYTES)}
        # -1: the cluster's default replication factor.
        new_topic = NewTopic(name, partitions, -1, {}, settings)
        for _, code, *_ in (await admin.create_topics([new_topic])).topic_errors:
            error = for_code(code)
            if code and error is not TopicAlreadyExistsError:
                raise error(f"the topic {name} can't be made")
        resource = ConfigResource(ConfigResourceType.TOPIC, name)
        for response in await admin.describe_configs([resource]):
            for _, _, _, _, entries in response.resources:
                actual_settings = {key: value for key, value, *_ in entries}
                missing_settings = [
                    f"{key}={required}"
                    for key, required in _REQUIRED_RETENTION_SETTINGS.items()
                    if actual_settings.get(key, required) != required
                ]
                if missing_settings:
                    raise StoreError(
                        f"the topic {name} would forget the dataset: give it {', '.join(missing_settings)}"
                    )
    finally:
        await admin.close()


async def _delete_records(connection: dict[str, Any], partition: TopicPartition, offset: int) -> None:
    """Delete the messages of `partition` before `offset`. Errors are raised as `KafkaError`."""
    admin = AIOKafkaAdminClient(**connection)
    try:
        await admin.start()
        await admin.delete_records({partition: RecordsToDelete(before_offset=offset)})
    finally:
        await admin.close()
