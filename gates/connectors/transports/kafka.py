"""The sink that sends events to a Kafka topic, and the creation of Kafka's sinks and sources."""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate
from typing import Any

from aiokafka import AIOKafkaProducer, TopicPartition
from aiokafka.errors import KafkaError, MessageSizeTooLargeError, RecordListTooLargeError
from aiokafka.structs import OffsetAndMetadata

from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.outbound.kafka import (
    RequiredAcls,
    client_options,
    close_producer,
    describe_error,
    fetch_committed_offsets,
)
from triplewire.gates.connectors.events import EVENT_BODY_MEDIA_TYPE, OutputEvent
from triplewire.gates.connectors.message import KeyLookup
from triplewire.gates.connectors.outputs.sink import EventDeliveryError, EventTooLargeError
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .kafka_source import KafkaSource

_MESSAGE_TOO_LARGE_ERRORS = (MessageSizeTooLargeError, RecordListTooLargeError)
_MIN_PRODUCER_REQUEST_LIMIT_BYTES = 1024 * 1024
_MIN_TRANSACTION_BYTES = 32 * 1024
_RECORD_OVERHEAD_BYTES = 200  # the key and the headers
_MAX_QUICK_TRANSACTION_S = 10.0  # Kafka aborts a transaction after a minute


class KafkaSink:
    """A sink that writes events to a Kafka topic exactly once for readers of committed messages, even after a crash.

    Each transaction also commits the ID of its last event, as the offset metadata of a consumer group. After
    a reconnect or a restart, the sink reads that ID and skips the events up to it. A new producer with the same
    transactional ID aborts the open transaction and fences the previous producer.

    A transaction must end within the output's timeout. So that a backlog also passes a slow link, the sink limits the
    bytes of a transaction. It doubles that limit while transactions are quick, and reduces it if one is slow or fails.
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
        # Committing an offset needs Read.
        self._acls = RequiredAcls(f"Write and Read on the topic {address.topic}", transactional_id, transactional_id)
        self._max_transaction_bytes = _MIN_TRANSACTION_BYTES
        self._producer: AIOKafkaProducer | None = None
        self._last_committed_event_id = ""  # also read from Kafka on connecting

    async def send(self, events: Sequence[OutputEvent]) -> None:
        """Write events to the topic in transactions, skipping those that were committed before a reconnect."""
        try:
            if self._producer is None:
                async with asyncio.timeout(self._timeout_s):
                    await self._connect()
            events = self._skip_committed_events(events)
            while events:
                events = events[await self._send_first_events(events) :]
        except _MESSAGE_TOO_LARGE_ERRORS as error:
            await self.close()
            if len(events) == 1:
                raise EventTooLargeError(f"{self._address.display_url}: {error}", events[0]) from error
            # The transaction failed as a whole. Halving it finds the event that is too large.
            await self.send(events[: len(events) // 2])
            await self.send(events[len(events) // 2 :])
        except (KafkaError, TimeoutError, OSError) as error:
            await self.close()
            self._max_transaction_bytes = _MIN_TRANSACTION_BYTES
            raise EventDeliveryError(f"{self._address.display_url}: {describe_error(error, self._acls)}") from error

    async def _send_first_events(self, events: Sequence[OutputEvent]) -> int:
        """Send as many events as one transaction may have, but at least one, and return their number."""
        sizes = list(accumulate(len(event.body) + _RECORD_OVERHEAD_BYTES for event in events))
        count = max(bisect_right(sizes, self._max_transaction_bytes), 1)
        started_at = time.monotonic()
        async with asyncio.timeout(self._timeout_s):
            await self._send_transaction(self._producer, events[:count])
        if time.monotonic() - started_at > min(self._timeout_s / 6, _MAX_QUICK_TRANSACTION_S):
            self._max_transaction_bytes = max(self._max_transaction_bytes // 2, _MIN_TRANSACTION_BYTES)
        elif count < len(events):
            self._max_transaction_bytes *= 2
        return count

    async def close(self) -> None:
        """Stop the Kafka producer."""
        producer = self._producer
        self._producer = None
        if producer is not None:
            await close_producer(producer)

    def _skip_committed_events(self, events: Sequence[OutputEvent]) -> Sequence[OutputEvent]:
        """Leave out the events that Kafka has, although the queue has failed to remove them or was interrupted."""
        last_id = self._last_committed_event_id
        committed_count = next((count for count, event in enumerate(events, 1) if event.id == last_id), 0)
        return events[committed_count:]

    async def _connect(self) -> None:
        self._producer = AIOKafkaProducer(
            **self._client_options,
            transactional_id=self._transactional_id,
            max_request_size=self._max_request_bytes,
        )
        await self._producer.start()
        partition = self._offset_commit_partition
        commits = await fetch_committed_offsets(self._producer, self._transactional_id, [partition])
        self._last_committed_event_id = commits[partition].metadata if partition in commits else ""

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
        self._last_committed_event_id = events[-1].id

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


def create_sink(path: str, cloud_event_source: str, config: OutputConfig, transactional_id: str) -> KafkaSink:
    """Create the sink of a Kafka output."""
    return KafkaSink(path, cloud_event_source, config, TopicAddress.parse(config.url), transactional_id)


def check_source(path: str, config: InputConfig) -> None:
    """Raise `ConfigError` if a file that the settings of a Kafka input name cannot be used."""
    client_options(path, config, TopicAddress.parse(config.url))


def create_source(path: str, config: InputConfig, state_file: InputConnectorStateFile, keys: KeyLookup) -> KafkaSource:
    """Create the source of a Kafka input."""
    return KafkaSource(path, config, state_file, keys)
