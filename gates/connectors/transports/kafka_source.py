"""The source that receives messages from a Kafka topic.

The consumer joins no group. It assigns all partitions to itself, and seeks to the input's own positions
(`kafka_positions.py`). The positions are checked against the topic at each connection, so the source reconnects
whenever they may be invalid: after an offset out of range, a new partition, or a recreated topic.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.errors import KafkaError, LeaderNotAvailableError, OffsetOutOfRangeError, UnknownTopicOrPartitionError
from aiokafka.structs import OffsetAndMetadata

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import StoreError
from triplewire.broker.outbound.kafka import (
    RequiredAcls,
    client_options,
    close_consumer,
    describe_error,
    fetch_committed_offsets,
    fetch_high_watermarks,
)
from triplewire.broker.outbound.kafka_metadata import TopicMetadata, fetch_topic_metadata
from triplewire.gates.connectors.message import Backlog, InputMessage, KeyLookup, SourceUnavailable
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .kafka_backlog import KafkaBacklogTracker
from .kafka_merge import PartitionMerger, list_end_offsets
from .kafka_positions import OWN_COMMIT_METADATA, KafkaPositions, PartitionOffsets

log = logging.getLogger("triplewire.gates.connectors")

_KAFKA_ERRORS = (KafkaError, TimeoutError, OSError)
_MAX_FETCH_BYTES = 1024 * 1024  # other requests wait behind a fetch; Kafka still returns a larger record, alone
_SURVEY_INTERVAL_S = 1.0
_COMMIT_RETRY_DELAY_S = 1.0
_COMMIT_REPEAT_INTERVAL_S = 60.0  # Kafka lets the offsets of a group without members expire
_LAST_COMMIT_TIMEOUT_S = 2.0
_TOPIC_CREATION_DELAYS_S = (0.1, 0.2, 0.4, 0.8)


class KafkaSource:
    """A reader of all partitions of a Kafka topic, which starts at the oldest record, and stores its own positions."""

    acknowledges_without_round_trip = False
    dropped_message_count = 0

    def __init__(self, path: str, config: InputConfig, state_file: InputConnectorStateFile, keys: KeyLookup) -> None:
        """Configure the Kafka consumer without connecting. `path` names the settings section in error messages.

        Raises:
            ConfigError: A file that the settings name cannot be used.
        """
        self._path = path
        self._address = TopicAddress.parse(config.url)
        self._group_id = state_file.mqtt_or_kafka_client_name
        self._acls = RequiredAcls(f"Read on the topic {self._address.topic}", self._group_id)
        self._timeout_s = config.timeout_s
        self._client_options = client_options(path, config, self._address, config.timeout_s)
        self._positions = KafkaPositions(path, self._address.topic, state_file, keys)
        self._consumer: AIOKafkaConsumer | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._has_topic_changed = False
        self._unacknowledged_count = 0
        self._offsets_after_read: dict[int, int] = {}
        self._is_commit_due = asyncio.Event()
        self._committed_offsets: dict[int, int] = {}
        self._offsets_to_catch_up: dict[int, int] | None = None
        self._backlog_tracker = KafkaBacklogTracker()
        self._merger = PartitionMerger(self._timeout_s)
        self.has_caught_up = False
        self.last_error = ""

    @property
    def backlog(self) -> Backlog:
        """The records between the consumer's positions and the ends of the partitions."""
        return self._backlog_tracker.backlog

    async def receive(self) -> list[InputMessage]:
        """Poll Kafka for the next records, connecting first if necessary. Unacknowledged records are repeated."""
        if self._has_topic_changed or self._unacknowledged_count:
            await self._disconnect()
        await self._positions.load()
        try:
            consumer = self._consumer or await self._connect()
            records = await self._merger.read(consumer, self._backlog_tracker.end_offsets)
            offsets = await self._merger.find_positions(consumer)
            end_offsets = list_end_offsets(consumer)
        except OffsetOutOfRangeError:
            await self._disconnect()
            return []
        except Exception as error:
            # Whatever failed, the consumer may have moved past records.
            await self._disconnect()
            if isinstance(error, StoreError):
                raise
            self.last_error = self._describe_error(error)
            raise SourceUnavailable(self.last_error) from error
        if self._has_topic_changed:  # the records may come from the recreated topic
            return []
        messages = [self._convert_record(record) for record in records]
        self._backlog_tracker.record_fetch(offsets, end_offsets)
        self._offsets_after_read = offsets
        self._unacknowledged_count = len(messages)
        if not messages:
            await self.acknowledge([])
        return messages

    async def let_batch_fill(self, size: int, timeout_s: float) -> None:
        """Implement `BatchingSource`."""
        if not self.backlog.message_count:
            await asyncio.sleep(timeout_s)

    async def acknowledge(self, messages: Sequence[InputMessage]) -> None:
        """Store the positions after `messages`. Raise `StoreError` if the input's file cannot be written."""
        self._unacknowledged_count -= len(messages)
        offsets = self._offsets_after_read
        if self._unacknowledged_count:
            offsets = {message.partition: message.ack_handle + 1 for message in messages}
        if self._positions.advance(offsets):
            self._is_commit_due.set()
        self._update_has_caught_up()
        await self._positions.store()

    async def close(self) -> None:
        """Store and commit the last positions, and stop the Kafka consumer."""
        try:
            with contextlib.suppress(StoreError):  # the next start finds the positions by the keys
                await self._positions.store(is_final=True)
            if self._tasks and self._committed_offsets != self._positions.next_offsets:
                with contextlib.suppress(*_KAFKA_ERRORS):
                    await self._commit(self._consumer, _LAST_COMMIT_TIMEOUT_S)
        finally:
            await self._disconnect()

    async def _connect(self) -> AIOKafkaConsumer:
        consumer = self._consumer = AIOKafkaConsumer(
            **self._client_options,
            group_id=self._group_id,
            enable_auto_commit=False,
            auto_offset_reset="none",
            isolation_level="read_committed",
            fetch_max_bytes=_MAX_FETCH_BYTES,
        )
        async with asyncio.timeout(self._timeout_s):
            await consumer.start()
            topic = await self._wait_for_topic(consumer)
            asked_at = time.monotonic()
            partitions = await self._fetch_offsets(consumer, topic)
            readable_ends = await consumer.end_offsets([self._to_topic_partition(number) for number in partitions])
        await self._positions.match_topic(topic.cluster_id, topic.topic_id, partitions)
        offsets = self._positions.next_offsets
        consumer.assign([self._to_topic_partition(number) for number in partitions])
        for number in partitions:
            consumer.seek(self._to_topic_partition(number), offsets[number])

        end_offsets = {each.partition: end for each, end in readable_ends.items()}
        self._backlog_tracker = KafkaBacklogTracker()
        self._backlog_tracker.record_survey(offsets, end_offsets, asked_at)
        if self._offsets_to_catch_up is None:
            self._offsets_to_catch_up = end_offsets
        self._update_has_caught_up()
        self.last_error = ""
        self._is_commit_due.set()
        self._tasks = [
            asyncio.create_task(self._keep_surveying(consumer, topic)),
            asyncio.create_task(self._keep_committing(consumer)),
        ]
        return consumer

    async def _disconnect(self) -> None:
        consumer, self._consumer = self._consumer, None
        for task in self._tasks:
            task.cancel()
        try:
            await asyncio.gather(*self._tasks, return_exceptions=True)
        finally:
            self._tasks = []
            self._merger = PartitionMerger(self._timeout_s)
            self._has_topic_changed = False
            self._unacknowledged_count = 0
            if consumer is not None:
                await close_consumer(consumer)

    async def _wait_for_topic(self, consumer: AIOKafkaConsumer) -> TopicMetadata:
        """Fetch the topic's metadata, with retries, because Kafka may be creating the topic for this request."""
        for delay_s in _TOPIC_CREATION_DELAYS_S:
            with contextlib.suppress(UnknownTopicOrPartitionError, LeaderNotAvailableError):
                topic = await fetch_topic_metadata(consumer, self._address.topic)
                if not topic.offline_partitions:
                    return topic
            await asyncio.sleep(delay_s)
        topic = await fetch_topic_metadata(consumer, self._address.topic)
        if not topic.available_partitions:
            raise LeaderNotAvailableError(self._address.topic)
        return topic

    async def _fetch_offsets(self, consumer: AIOKafkaConsumer, topic: TopicMetadata) -> dict[int, PartitionOffsets]:
        partitions = [self._to_topic_partition(number) for number in topic.available_partitions]
        commits = await fetch_committed_offsets(consumer, self._group_id, partitions)
        beginnings = await consumer.beginning_offsets(partitions)
        ends = await fetch_high_watermarks(consumer, partitions)  # last, so that no other offset can be past it
        result = {}
        for partition in partitions:
            offsets = PartitionOffsets(beginnings[partition], ends[partition])
            if (commit := commits.get(partition)) is not None:
                is_own_commit = commit.metadata == OWN_COMMIT_METADATA
                offsets = offsets._replace(committed=commit.offset, is_own_commit=is_own_commit)
            result[partition.partition] = offsets
        return result

    async def _keep_surveying(self, consumer: AIOKafkaConsumer, topic: TopicMetadata) -> None:
        """Poll the topic's metadata and backlog, and report an outage, which the consumer hides as empty polls."""
        last_success_at = time.monotonic()
        while not self._has_topic_changed:
            await asyncio.sleep(_SURVEY_INTERVAL_S)
            try:
                async with asyncio.timeout(self._timeout_s):
                    await self._survey(consumer, topic)
            except _KAFKA_ERRORS as error:
                # Keep the consumer, because it reconnects by itself, and may still read some partitions.
                if time.monotonic() - last_success_at >= self._timeout_s and not self.last_error:
                    self.last_error = self._describe_error(error)
                    log.warning("%s: %s", self._path, self.last_error)
            else:
                last_success_at = time.monotonic()
                self.last_error = ""

    async def _survey(self, consumer: AIOKafkaConsumer, known: TopicMetadata) -> None:
        topic = await fetch_topic_metadata(consumer, self._address.topic)
        is_same_topic = (topic.cluster_id, topic.topic_id) == (known.cluster_id, known.topic_id)
        if not (is_same_topic and topic.available_partitions <= known.available_partitions):
            self._has_topic_changed = True
            return
        if topic.offline_partitions:
            raise LeaderNotAvailableError(f"partition {min(topic.offline_partitions)} has no leader")
        asked_at = time.monotonic()
        ends = await consumer.end_offsets(consumer.assignment())
        offsets = await self._merger.find_positions(consumer)
        self._backlog_tracker.record_survey(offsets, {each.partition: end for each, end in ends.items()}, asked_at)

    async def _keep_committing(self, consumer: AIOKafkaConsumer) -> None:
        """Copy the positions to the consumer group. Reading does not depend on that, so a failure is only logged."""
        is_failing = False
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_COMMIT_REPEAT_INTERVAL_S):
                    await self._is_commit_due.wait()
            self._is_commit_due.clear()
            try:
                await self._commit(consumer, self._timeout_s)
            except _KAFKA_ERRORS as error:
                if not is_failing:
                    reason = self._describe_error(error)
                    log.warning("%s cannot commit offsets to the group %s: %s", self._path, self._group_id, reason)
                is_failing = True
                self._is_commit_due.set()
                await asyncio.sleep(_COMMIT_RETRY_DELAY_S)
            else:
                is_failing = False

    async def _commit(self, consumer: AIOKafkaConsumer, timeout_s: float) -> None:
        offsets = self._positions.next_offsets
        commits = {
            each: OffsetAndMetadata(offsets[each.partition], OWN_COMMIT_METADATA) for each in consumer.assignment()
        }
        async with asyncio.timeout(timeout_s):
            await consumer.commit(commits)
        self._committed_offsets = offsets

    def _update_has_caught_up(self) -> None:
        if not self.has_caught_up and self._offsets_to_catch_up is not None:
            offsets = self._positions.next_offsets
            self.has_caught_up = all(
                offsets.get(number, end) >= end for number, end in self._offsets_to_catch_up.items()
            )

    def _to_topic_partition(self, number: int) -> TopicPartition:
        return TopicPartition(self._address.topic, number)

    def _describe_error(self, error: Exception) -> str:
        return f"{self._address.display_url}: {describe_error(error, self._acls)}"

    def _convert_record(self, record: Any) -> InputMessage:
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
            idempotency_key=self._positions.build_key(record.partition, record.offset),
            ack_handle=record.offset,
            partition=record.partition,
            waiting_since=self._backlog_tracker.estimate_append_time(age_s, time.monotonic()),
            is_tombstone=record.value is None,
        )
