"""Keeps the journal in a topic of Kafka, with one partition: each message is a record, in the order of making.

Only one producer can write: its transactional id is the topic's name, and Kafka refuses whoever began before the last
one that began.  Readers see what was committed.  Beside it is a topic for snapshots.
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
from triplewire.broker.dataset.outgoing import MOST_BYTES
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.feed import SnapshotStream, load_snapshot
from triplewire.broker.journal.quad_lines import WRITER
from triplewire.broker.journal.receipts import decode_receipts, encode_receipts, receipts_from_counters
from triplewire.broker.model import Receipt
from triplewire.broker.runtime.kafka import consumer_ended, producer_ended
from triplewire.clients.kafka.journal import Head, JournalTopics, batches

# With room for what a message has besides its record
_MESSAGE_BYTES = MOST_BYTES + 64 * 1024
_WRITTEN_BY = [("writer", WRITER.encode())]  # which version of Oxigraph
_KEPT = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_BATCH_BYTES = 512 * 1024
_TRANSACTION_MS = 30_000
_AT_ONCE = 1000
_SPOOL_BYTES = 16 * 1024 * 1024


class Topic:
    """One broker's connections to it; for one event loop."""

    def __init__(self, topics: JournalTopics) -> None:
        self.server = topics.address.shown
        self.name: str = topics.records.topic
        self.partition = topics.records
        self.connection = topics.connection
        self._topics = topics
        self._reader: Any = None
        self._writer: Any = None

    async def open(self) -> None:
        """Connect; what is not there is made.

        Raises:
            KafkaError: Kafka is not there.
            StoreError: the topic is not one that could keep a dataset.
        """
        await _make_topic(self.connection, self.name, partitions=1)
        reader = await self._topics.reader()
        reader.assign([self.partition])
        self._reader = reader

    async def first(self) -> int:
        """The offset that the topic begins with."""
        found = await self._reader.beginning_offsets([self.partition])
        return int(found[self.partition])

    async def end(self) -> int:
        """The offset behind all that is committed."""
        found = await self._reader.end_offsets([self.partition])
        return int(found[self.partition])

    async def since(self, time_ms: int) -> int | None:
        """The first offset with a record of that time or later; None where there is none."""
        found = await self._reader.offsets_for_times({self.partition: time_ms})
        return None if found[self.partition] is None else int(found[self.partition].offset)

    async def position(self) -> int:
        """The offset that is read next."""
        return int(await self._reader.position(self.partition))

    def go_to(self, offset: int) -> None:
        """Read on from there."""
        self._reader.seek(self.partition, offset)

    async def read(self, within_s: float) -> list[Any]:
        """The next messages, none where none come in time; they have an `offset` and a `value`.

        Raises:
            OffsetOutOfRangeError: what comes next is not kept any more.
        """
        found = await self._reader.getmany(
            self.partition, timeout_ms=int(within_s * 1000), max_records=_AT_ONCE
        )
        return list(found.get(self.partition, ()))

    async def begin_writing(self) -> None:
        """Be the one who writes: whoever did before can't from here on.  Raises KafkaError."""
        await self.stop_writing()
        writer = AIOKafkaProducer(
            **self.connection,
            transactional_id=self.name,
            transaction_timeout_ms=_TRANSACTION_MS,
            max_batch_size=_BATCH_BYTES,
            max_request_size=_MESSAGE_BYTES,
        )
        try:
            await writer.start()
        except BaseException:
            await producer_ended(writer)
            raise
        self._writer = writer

    async def commit(
        self, records: list[bytes], beside: tuple[TopicPartition, bytes] | None = None
    ) -> list[int]:
        """Write records, and a message `beside` them, all or nothing; their offsets.

        Raises:
            KafkaError: they may be there, or not; begin anew.
        """
        writer = self._writer
        if writer is None:
            raise KafkaError("this broker does not write")
        await writer.begin_transaction()
        sent = [await writer.send(self.name, record, partition=0, headers=_WRITTEN_BY) for record in records]
        if beside is not None:
            place, message = beside
            sent.append(await writer.send(place.topic, message, partition=place.partition))
        told = await asyncio.gather(*sent)
        await writer.commit_transaction()  # where it fails, nothing is aborted: that would wait for Kafka
        offsets = [int(each.offset) for each in told]
        if min(offsets) < 0:
            raise KafkaError("Kafka has the records, and does not say where")
        return offsets

    async def stop_writing(self) -> None:
        """Another one may write."""
        writer, self._writer = self._writer, None
        if writer is not None:
            await producer_ended(writer)

    async def forget_before(self, offset: int) -> None:
        """Let go of older records.  Raises KafkaError."""
        await _forget(self.connection, self.partition, offset)

    async def close(self) -> None:
        """Let go of all connections."""
        await self.stop_writing()
        reader, self._reader = self._reader, None
        if reader is not None:
            await consumer_ended(reader)


class TopicSnapshots:
    """Snapshots for those who come later, in a topic beside the journal's, so that the journal may forget what they hold.

    A snapshot's head is committed together with the journal's records: so nobody can publish a snapshot who may not write.
    The receipts of requests with idempotency keys precede the snapshot's bytes, under a message key of their own.
    """

    def __init__(self, topics: JournalTopics) -> None:
        self._topics = topics
        self.heads = topics.heads

    async def newest(self) -> tuple[Head | None, pyoxigraph.Store, list[Receipt]]:
        """Load the newest snapshot and its receipts. Without a snapshot, the store is empty.

        Raises:
            KafkaError: Kafka is not there, or another one has taken its place just now.
        """
        await _make_topic(self._topics.connection, self.heads.topic, partitions=2)
        store = pyoxigraph.Store()
        receipts: list[Receipt] = []
        reader = await self._topics.reader()
        try:
            head = await self._topics.newest(reader)
            if head is not None:
                receipts = await self._read_receipts(reader, head)
                with tempfile.SpooledTemporaryFile(max_size=_SPOOL_BYTES) as file:
                    async for chunk in self._topics.chunks(reader, head):
                        file.write(chunk)
                    file.seek(0)
                    await asyncio.to_thread(load_snapshot, file, store)
        except (ValueError, TypeError, SyntaxError, OSError) as error:
            raise KafkaError(f"the newest snapshot is not whole: {error}") from error
        finally:
            await consumer_ended(reader)
        return head, store, receipts

    async def _read_receipts(self, reader: Any, head: Head) -> list[Receipt]:
        receipts = receipts_from_counters(head.known)
        async with aclosing(batches(reader, self._topics.parts, head.first, head.end)) as message_batches:
            async for messages in message_batches:
                for message in messages:
                    if message.key == head.name.encode():
                        return receipts
                    if message.key == _receipts_key(head.name):
                        receipts += decode_receipts(message.value)
        return receipts

    async def write(self, dataset: Dataset, sequence: int, offset: int, receipts: list[Receipt]) -> Head:
        """Write all but its head, for the dataset of which the journal has all up to `sequence`.

        Raises:
            KafkaError, StoreError: it can't be written.
        """
        name = secrets.token_hex(8)
        with tempfile.TemporaryDirectory(prefix="triplewire-") as folder:
            directory = Path(folder)
            draft = await asyncio.to_thread(dataset.draft, directory)
            await asyncio.to_thread(draft.publish, dataset.sequence, int(time.time() * 1000))
            stream = SnapshotStream(directory, "")
            try:
                async with AIOKafkaProducer(
                    **self._topics.connection, enable_idempotence=True, max_request_size=_MESSAGE_BYTES
                ) as writer:
                    messages = chain(
                        ((line, _receipts_key(name)) for line in encode_receipts(receipts)),
                        ((chunk, name.encode()) for chunk in stream.chunks()),
                    )
                    offsets = [
                        (await writer.send_and_wait(self._topics.parts.topic, value, key, 0)).offset
                        for value, key in messages
                    ]
            finally:
                stream.close()
        return Head(name, offsets[0], offsets[-1] + 1, sequence, offset, {})

    async def forget_others(self, head: Head, offset: int) -> None:
        """Let go of those before this one, whose head is at `offset`.  Raises KafkaError."""
        await _forget(self._topics.connection, self.heads, offset)
        await _forget(self._topics.connection, self._topics.parts, head.first)


def _receipts_key(snapshot_name: str) -> bytes:
    return f"{snapshot_name}/receipts".encode()


async def _make_topic(connection: dict[str, Any], name: str, partitions: int) -> None:
    """Make a topic that keeps everything, if there is none of that name.

    Raises:
        KafkaError: Kafka is not there, or refuses.
        StoreError: it is there, and forgets.
    """
    admin = AIOKafkaAdminClient(**connection)
    try:
        await admin.start()
        settings = {**_KEPT, "max.message.bytes": str(_MESSAGE_BYTES)}
        new = NewTopic(name, partitions, -1, {}, settings)  # with as many copies as is usual there
        for _, code, *_ in (await admin.create_topics([new])).topic_errors:
            error = for_code(code)
            if code and error is not TopicAlreadyExistsError:
                raise error(f"the topic {name} can't be made")
        resource = ConfigResource(ConfigResourceType.TOPIC, name)
        for answer in await admin.describe_configs([resource]):
            for _, _, _, _, entries in answer.resources:
                found = {key: value for key, value, *_ in entries}
                wrong = [
                    f"{key}={wanted}" for key, wanted in _KEPT.items() if found.get(key, wanted) != wanted
                ]
                if wrong:
                    raise StoreError(f"the topic {name} would forget the dataset: give it {', '.join(wrong)}")
    finally:
        await admin.close()


async def _forget(connection: dict[str, Any], partition: TopicPartition, offset: int) -> None:
    """Let go of a partition's messages before `offset`.  Raises KafkaError."""
    admin = AIOKafkaAdminClient(**connection)
    try:
        await admin.start()
        await admin.delete_records({partition: RecordsToDelete(before_offset=offset)})
    finally:
        await admin.close()
