"""Messages of a topic of Kafka, from the oldest that is kept on; how far we are is our consumer group's offset."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.errors import KafkaError

from triplewire.clients.kafka.connection import connection_of, consumer_ended

from .messages import Away, Message

if TYPE_CHECKING:
    from collections.abc import Sequence

    from triplewire.broker.config.connectors import InputConfig
    from triplewire.broker.config.topic_address import TopicAddress

_MOST = 500  # messages at once
_LOOK_MS = 1000


class KafkaSource:
    """The messages of one topic, of which others can read the same; `group` is our name there."""

    def __init__(self, path: str, config: InputConfig, address: TopicAddress, group: str) -> None:
        """`path` is that of the settings.

        Raises:
            ConfigError: a file that they name can't be used.
        """
        self._address = address
        self._group = group
        self._timeout_s = config.timeout_s
        self._connection = connection_of(path, config, address, config.timeout_s)
        self._consumer: AIOKafkaConsumer | None = None
        self.trouble = ""

    async def take(self) -> list[Message]:
        """See `Source`."""
        try:
            if self._consumer is None:
                await self._connect()
            assert self._consumer is not None
            found = await self._consumer.getmany(timeout_ms=_LOOK_MS, max_records=_MOST)
        except (KafkaError, TimeoutError, OSError) as error:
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


def _message(record: Any) -> Message:
    """A topic that was made anew counts from 0 again: so its time belongs to what tells a message from all others."""
    return Message(
        record.topic,
        record.value or b"",
        datetime.fromtimestamp(record.timestamp / 1000, UTC),
        key=None if record.key is None else record.key.decode("utf-8", "replace"),
        mark=f"{record.topic} {record.partition} {record.offset} {record.timestamp}",
        origin=(record.partition, record.offset),
    )
