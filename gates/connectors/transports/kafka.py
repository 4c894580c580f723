"""The sink that sends events to a Kafka topic, and the source that receives messages from one."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient
from aiokafka.errors import KafkaError, MessageSizeTooLargeError, RecordListTooLargeError
from aiokafka.structs import OffsetAndMetadata

from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.outbound.kafka import client_options, close_admin, close_consumer, close_producer
from triplewire.gates.connectors.events import EVENT_BODY_MEDIA_TYPE, OutputEvent
from triplewire.gates.connectors.message import Backlog, InputMessage, SourceUnavailable
from triplewire.gates.connectors.outputs.sink import EventDeliveryError, EventTooLargeError
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .kafka_backlog import KafkaBacklogTracker

_MESSAGE_TOO_LARGE_ERRORS = (MessageSizeTooLargeError, RecordListTooLargeError)
_MIN_PRODUCER_REQUEST_LIMIT_BYTES = 1024 * 1024
_MAX_RECORDS_PER_POLL = 500
_POLL_TIMEOUT_MS = 1000
_END_OFFSET_INTERVAL_S = 1.0
_MAX_SURVEYS_WITHOUT_ALL_PARTITIONS = 5  # a rebalance, as for a new partition, ends sooner


class KafkaSink:
    """A sink that writes events to a Kafka topic exactly once for readers of committed messages, even after a crash.

    Each transaction also commits the ID of its last event, as the offset metadata of a consumer group. After
    a reconnect or a restart, the sink reads that ID and skips the events up to it. A new producer with the same
    transactional ID aborts the open transaction and fences the previous producer.
    """

    max_batch_size = 500

    def __init__(
        self, path: str, cloud_event_source: str, config: OutputConfig, address: TopicAddress, transactional_id: str
    ) -> None:
        """Configure the Kafka producer without connecting. `path` names the settings section in error messages.

        Raises:
            ConfigError: A file that the settings name cannot be used.
        """
        self._cloud_event_source = cloud_event_source
        self._address = address
        self._transactional_id = transactional_id
        self._timeout_s = config.timeout_s
        self._max_request_bytes = max(_MIN_PRODUCER_REQUEST_LIMIT_BYTES, 2 * config.message_bytes)
        self._client_options = client_options(path, config, address, config.timeout_s)
        self._offset_commit_partition = TopicPartition(address.topic, 0)
        self._producer: AIOKafkaProducer | None = None
        self._last_committed_event_id = ""  # read from Kafka on connecting

    async def send(self, events: Sequence[OutputEvent]) -> None:
        """Write events to the topic in a transaction, skipping those that were committed before a reconnect."""
        try:
            async with asyncio.timeout(self._timeout_s):
                if self._producer is None:
                    await self._connect()
                events = self._skip_committed_events(events)
                if events:
                    await self._send_transaction(self._producer, events)
        except _MESSAGE_TOO_LARGE_ERRORS as error:
            await self.close()
            if len(events) == 1:
                raise EventTooLargeError(f"{self._address.display_url}: {error}", events[0]) from error
            # The transaction failed as a whole. Halving it finds the event that is too large.
            await self.send(events[: len(events) // 2])
            await self.send(events[len(events) // 2 :])
        except (KafkaError, TimeoutError, OSError) as error:
            await self.close()
            raise EventDeliveryError(f"{self._address.display_url}: {str(error) or 'no answer in time'}") from error

    async def close(self) -> None:
        """Stop the Kafka producer."""
        producer = self._producer
        self._producer = None
        if producer is not None:
            await close_producer(producer)

    def _skip_committed_events(self, events: Sequence[OutputEvent]) -> Sequence[OutputEvent]:
        last_id = self._last_committed_event_id
        self._last_committed_event_id = ""
        committed_count = next((count for count, event in enumerate(events, 1) if event.id == last_id), 0)
        return events[committed_count:]

    async def _connect(self) -> None:
        self._producer = AIOKafkaProducer(
            **self._client_options,
            transactional_id=self._transactional_id,
            max_request_size=self._max_request_bytes,
        )
        await self._producer.start()
        admin = AIOKafkaAdminClient(**self._client_options)
        try:
            await admin.start()
            offsets = await admin.list_consumer_group_offsets(
                self._transactional_id, partitions=[self._offset_commit_partition]
            )
            self._last_committed_event_id = (
                offsets[self._offset_commit_partition].metadata if self._offset_commit_partition in offsets else ""
            )
        finally:
            await close_admin(admin)

    async def _send_transaction(self, producer: AIOKafkaProducer, events: Sequence[OutputEvent]) -> None:
        """Send events in one transaction.

        A failed transaction is left for the next producer to abort, as aborting can hang too.
        """
        await producer.begin_transaction()
        deliveries = []
        for event in events:
            delivery = await self._enqueue_record(producer, event)
            # Only the first error is raised, and asyncio would log the others as never retrieved.
            delivery.add_done_callback(lambda future: future.cancelled() or future.exception())
            deliveries.append(delivery)
        for delivery in deliveries:
            await delivery
        checkpoint = OffsetAndMetadata(events[-1].sequence, events[-1].id)
        await producer.send_offsets_to_transaction({self._offset_commit_partition: checkpoint}, self._transactional_id)
        await producer.commit_transaction()

    async def _enqueue_record(self, producer: AIOKafkaProducer, event: OutputEvent) -> asyncio.Future[Any]:
        cloud_event_headers = {
            f"ce_{name}": value for name, value in event.build_cloud_event_attributes(self._cloud_event_source).items()
        }
        headers = [
            (name, value.encode())
            for name, value in {"content-type": EVENT_BODY_MEDIA_TYPE, **cloud_event_headers}.items()
        ]
        # Kafka keeps the order only within a partition, and spreads records without a key over all partitions.
        key = (self._cloud_event_source if event.partition_key is None else event.partition_key).encode()
        return await producer.send(self._address.topic, event.body, key=key, headers=headers)  # type: ignore[no-any-return]  # aiokafka has no types


class KafkaSource:
    """A source that reads a Kafka topic from its oldest record, and stores its position as a consumer group's offset.

    The input has a group of its own, so other consumers can read the same records.
    """

    acknowledges_without_round_trip = False

    def __init__(self, path: str, config: InputConfig, address: TopicAddress, group_id: str) -> None:
        """Configure the Kafka consumer without connecting. `path` names the settings section in error messages.

        Raises:
            ConfigError: A file that the settings name cannot be used.
        """
        self._address = address
        self._group_id = group_id
        self._timeout_s = config.timeout_s
        self._client_options = client_options(path, config, address, config.timeout_s)
        self._consumer: AIOKafkaConsumer | None = None
        self._connection_error = ""
        self._surveys_without_all_partitions = 0
        self.dropped_message_count = 0
        self._backlog_tracker = KafkaBacklogTracker()
        self._end_offset_task: asyncio.Task[None] | None = None

    @property
    def last_error(self) -> str:
        """The reason why Kafka cannot be read, or only some of the partitions, or an empty string."""
        if not self._connection_error and self._surveys_without_all_partitions > _MAX_SURVEYS_WITHOUT_ALL_PARTITIONS:
            return (
                f"{self._address.display_url}: not all partitions are assigned to this input; a second client in the "
                f"group {self._group_id}, such as a copy of this broker, may be taking messages away"
            )
        return self._connection_error

    @property
    def backlog(self) -> Backlog:
        """The records between the consumer's positions and the ends of the partitions."""
        return self._backlog_tracker.backlog

    async def receive(self) -> list[InputMessage]:
        """Poll Kafka for the next records, connecting first if necessary."""
        try:
            if self._consumer is None:
                await self._connect()
            assert self._consumer is not None
            records_by_partition = await self._consumer.getmany(
                timeout_ms=_POLL_TIMEOUT_MS, max_records=_MAX_RECORDS_PER_POLL
            )
            end_offsets = {
                partition: self._consumer.last_stable_offset(partition) or 0 for partition in records_by_partition
            }
        except Exception as error:
            # Whatever failed, the consumer may have moved past records. A new one starts at the committed offset.
            raise await self._close_after_error(error) from error
        self._connection_error = ""
        messages = [
            _convert_record_to_input_message(record, self._backlog_tracker)
            for records in records_by_partition.values()
            for record in records
        ]
        positions = {
            partition: records[-1].offset + 1 for partition, records in records_by_partition.items() if records
        }
        self._backlog_tracker.record_fetch(positions, end_offsets)
        return messages

    async def acknowledge(self, messages: Sequence[InputMessage]) -> None:
        """Commit the consumer group's offsets past `messages`, so that Kafka does not deliver them again."""
        next_offsets = {
            TopicPartition(message.topic, message.ack_handle[0]): message.ack_handle[1] + 1 for message in messages
        }
        try:
            assert self._consumer is not None
            await self._consumer.commit(next_offsets)
        except (KafkaError, TimeoutError, OSError) as error:
            raise await self._close_after_error(error) from error

    async def close(self) -> None:
        """Stop the Kafka consumer."""
        consumer = self._consumer
        self._consumer = None
        if self._end_offset_task is not None:
            self._end_offset_task.cancel()
            await asyncio.gather(self._end_offset_task, return_exceptions=True)
        if consumer is not None:
            await close_consumer(consumer)

    async def _connect(self) -> None:
        self._consumer = AIOKafkaConsumer(
            self._address.topic,
            **self._client_options,
            group_id=self._group_id,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            isolation_level="read_committed",
        )
        async with asyncio.timeout(self._timeout_s):
            await self._consumer.start()
        self._backlog_tracker = KafkaBacklogTracker()  # the new consumer starts at the committed offsets
        self._end_offset_task = asyncio.create_task(self._watch_end_offsets(self._consumer))

    async def _watch_end_offsets(self, consumer: AIOKafkaConsumer) -> None:
        """Keep the backlog current, also while the input is busy and fetches nothing."""
        self._surveys_without_all_partitions = 0
        while True:
            if len(consumer.assignment()) < len(consumer.partitions_for_topic(self._address.topic) or ()):
                self._surveys_without_all_partitions += 1
            else:
                self._surveys_without_all_partitions = 0
            # `receive` reports an outage. A rebalance can take the partitions away in between.
            with contextlib.suppress(KafkaError, TimeoutError, OSError):
                if partitions := consumer.assignment():
                    asked_at = time.monotonic()
                    end_offsets = await consumer.end_offsets(partitions)
                    # Unlike the records' offsets, a position also passes the markers of transactions.
                    positions = {partition: await consumer.position(partition) for partition in partitions}
                    self._backlog_tracker.record_survey(positions, end_offsets, asked_at)
            await asyncio.sleep(_END_OFFSET_INTERVAL_S)

    async def _close_after_error(self, error: Exception) -> SourceUnavailable:
        await self.close()
        self._connection_error = f"{self._address.display_url}: {str(error) or 'no answer in time'}"
        return SourceUnavailable(self._connection_error)


def _convert_record_to_input_message(record: Any, backlog_tracker: KafkaBacklogTracker) -> InputMessage:
    """Convert a Kafka record to a message.

    Its delivery ID includes the timestamp, because a recreated topic reuses offsets.
    """
    timestamp = None
    if record.timestamp is not None and record.timestamp >= 0:
        with contextlib.suppress(ValueError, OverflowError, OSError):
            timestamp = datetime.fromtimestamp(record.timestamp / 1000, UTC)
    age_s = 0.0 if timestamp is None else time.time() - timestamp.timestamp()
    return InputMessage(
        record.topic,
        record.value or b"",
        timestamp,
        kafka_record_key=None if record.key is None else record.key.decode("utf-8", "replace"),
        delivery_id=f"{record.topic} {record.partition} {record.offset} {record.timestamp}",
        ack_handle=(record.partition, record.offset),
        partition=record.partition,
        waiting_since=backlog_tracker.estimate_append_time(age_s, time.monotonic()),
    )


def create_sink(path: str, cloud_event_source: str, config: OutputConfig, transactional_id: str) -> KafkaSink:
    """Create the sink of a Kafka output."""
    return KafkaSink(path, cloud_event_source, config, TopicAddress.parse(config.url), transactional_id)


def create_source(path: str, config: InputConfig, state_file: InputConnectorStateFile) -> KafkaSource:
    """Create the source of a Kafka input."""
    return KafkaSource(path, config, TopicAddress.parse(config.url), state_file.mqtt_or_kafka_client_name)
