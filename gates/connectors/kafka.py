"""Sends events to a topic of Kafka, and takes messages from one."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient
from aiokafka.errors import KafkaError, MessageSizeTooLargeError, RecordListTooLargeError
from aiokafka.structs import OffsetAndMetadata

from triplewire.broker.config.connectors import ConnectorConfig, InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.runtime.kafka import connection_of, consumer_ended, producer_ended

from .events import MEDIA_TYPE, Event
from .message import Away, Message
from .sink import TooLarge, Undelivered
from .tls import create_tls_context

_SIZE_ERRORS = (MessageSizeTooLargeError, RecordListTooLargeError)
_LEAST_REQUEST = 1024 * 1024
_MOST = 500  # messages at once
_LOOK_MS = 1000


class KafkaSink:
    """Events to a topic of Kafka, each once: whoever reads committed messages sees none twice, also after a kill.

    Events go in transactions, and with each the id of its last event, as if it were an offset that a consumer group of ours had
    come to.  After a lost connection or a restart that id is read, and what it covers is not sent again.  To begin a
    transaction with the same `name` ends the one that was open, and whoever had opened it can't go on with it.
    """

    at_once = 500

    def __init__(
        self, path: str, source: str, config: OutputConfig, address: TopicAddress, name: str
    ) -> None:
        """`path` is that of the settings.

        Raises:
            ConfigError: a file that they name can't be used.
        """
        self._source = source
        self._address = address
        self._name = name
        self._timeout_s = config.timeout_s
        self._most = max(_LEAST_REQUEST, 2 * config.message_bytes)
        self._connection = _connection_options(path, config, address)
        self._place = TopicPartition(address.topic, 0)
        self._producer: AIOKafkaProducer | None = None
        self._last = ""  # that was there when we connected

    async def send(self, events: Sequence[Event]) -> None:
        """See `Sink`."""
        try:
            async with asyncio.timeout(self._timeout_s):
                if self._producer is None:
                    await self._connect()
                events = self._new(events)
                if events:
                    await self._transact(self._producer, events)
        except _SIZE_ERRORS as error:
            await self.close()
            if len(events) == 1:
                raise TooLarge(f"{self._address.shown}: {error}", events[0]) from error
            # The transaction failed as a whole. Halving it finds the event that is too large.
            await self.send(events[: len(events) // 2])
            await self.send(events[len(events) // 2 :])
        except (KafkaError, TimeoutError, OSError) as error:
            await self.close()
            raise Undelivered(f"{self._address.shown}: {str(error) or 'no answer in time'}") from error

    async def close(self) -> None:
        """See `Sink`."""
        producer, self._producer = self._producer, None
        if producer is not None:
            await producer_ended(producer)

    def _new(self, events: Sequence[Event]) -> Sequence[Event]:
        last, self._last = self._last, ""
        known = next((place for place, event in enumerate(events, 1) if event.id == last), 0)
        return events[known:]

    async def _connect(self) -> None:
        self._producer = AIOKafkaProducer(
            **self._connection, transactional_id=self._name, max_request_size=self._most
        )
        await self._producer.start()
        admin = AIOKafkaAdminClient(**self._connection)
        try:
            await admin.start()
            found = await admin.list_consumer_group_offsets(self._name, partitions=[self._place])
            self._last = found[self._place].metadata if self._place in found else ""
        finally:
            await admin.close()

    async def _transact(self, producer: AIOKafkaProducer, events: Sequence[Event]) -> None:
        """One that fails is not aborted, which could take as long again: the next producer's beginning does that."""
        await producer.begin_transaction()
        deliveries = []
        for event in events:
            delivery = await self._put(producer, event)
            # Only the first error is raised, and asyncio would log the others as never retrieved.
            delivery.add_done_callback(lambda future: future.cancelled() or future.exception())
            deliveries.append(delivery)
        for delivery in deliveries:
            await delivery
        last = OffsetAndMetadata(events[-1].sequence, events[-1].id)
        await producer.send_offsets_to_transaction({self._place: last}, self._name)
        await producer.commit_transaction()

    async def _put(self, producer: AIOKafkaProducer, event: Event) -> asyncio.Future[Any]:
        said = {f"ce_{name}": value for name, value in event.attributes(self._source).items()}
        headers = [(name, value.encode()) for name, value in {"content-type": MEDIA_TYPE, **said}.items()]
        # Kafka keeps the order only within a partition, and spreads records without a key over all partitions.
        key = (self._source if event.key is None else event.key).encode()
        return await producer.send(self._address.topic, event.body, key=key, headers=headers)  # type: ignore[no-any-return]  # aiokafka has no types


class KafkaSource:
    """Messages of a topic of Kafka, from the oldest that is kept on; how far we are is our consumer group's offset.

    Others can read the same messages; `group` is our name there.
    """

    is_done_cheap = False

    def __init__(self, path: str, config: InputConfig, address: TopicAddress, group: str) -> None:
        """`path` is that of the settings.

        Raises:
            ConfigError: a file that they name can't be used.
        """
        self._address = address
        self._group = group
        self._timeout_s = config.timeout_s
        self._connection = _connection_options(path, config, address)
        self._consumer: AIOKafkaConsumer | None = None
        self.trouble = ""
        self.lost = 0

    async def take(self) -> list[Message]:
        """See `Source`."""
        try:
            if self._consumer is None:
                await self._connect()
            assert self._consumer is not None
            found = await self._consumer.getmany(timeout_ms=_LOOK_MS, max_records=_MOST)
        except Exception as error:
            # Whatever failed, the consumer may have moved past records. A new one starts at the committed offset.
            raise await self._away(error) from error
        self.trouble = ""
        return [_message(record) for records in found.values() for record in records]

    async def done(self, messages: Sequence[Message]) -> None:
        """See `Source`."""
        next_ = {
            TopicPartition(message.topic, message.origin[0]): message.origin[1] + 1 for message in messages
        }
        try:
            assert self._consumer is not None
            await self._consumer.commit(next_)
        except (KafkaError, TimeoutError, OSError) as error:
            raise await self._away(error) from error

    async def close(self) -> None:
        """See `Source`."""
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            await consumer_ended(consumer)

    async def _connect(self) -> None:
        self._consumer = AIOKafkaConsumer(
            self._address.topic,
            **self._connection,
            group_id=self._group,
            enable_auto_commit=False,
            auto_offset_reset="earliest",
            isolation_level="read_committed",
        )
        async with asyncio.timeout(self._timeout_s):
            await self._consumer.start()

    async def _away(self, error: Exception) -> Away:
        await self.close()
        self.trouble = f"{self._address.shown}: {str(error) or 'no answer in time'}"
        return Away(self.trouble)


def _connection_options(path: str, config: ConnectorConfig, address: TopicAddress) -> dict[str, Any]:
    options = connection_of(path, config, address, config.timeout_s)
    return options | {"ssl_context": create_tls_context(path, config)} if address.is_tls else options


def _message(record: Any) -> Message:
    """Convert a record. Its mark includes the timestamp, because the offsets of a recreated topic start at 0 again."""
    time = None
    if record.timestamp is not None and record.timestamp >= 0:
        with contextlib.suppress(ValueError, OverflowError, OSError):
            time = datetime.fromtimestamp(record.timestamp / 1000, UTC)
    return Message(
        record.topic,
        record.value or b"",
        time,
        key=None if record.key is None else record.key.decode("utf-8", "replace"),
        mark=f"{record.topic} {record.partition} {record.offset} {record.timestamp}",
        origin=(record.partition, record.offset),
    )
