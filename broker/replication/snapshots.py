"""Snapshots in the second Kafka topic, and the loading of a dataset from a snapshot and the messages after it.

The key of a snapshot's message is its name for the quads, `NAME/receipts` for the idempotency keys, and `NAME/state`
for the shared state. A snapshot counts once its manifest is committed, which only the writer's producer can do.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import secrets
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path
from typing import Any

from aiokafka import AIOKafkaProducer

from triplewire.broker.dataset.disk.store_draft import DRAFT_PREFIX, StoreDraft
from triplewire.broker.errors import JournalTopicDamaged, StoreError
from triplewire.broker.journal.feed import SnapshotStream
from triplewire.broker.journal.receipts import (
    convert_legacy_key_counters,
    decode_receipt_from_record,
    decode_receipts,
    encode_receipts,
)
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import IdempotencyReceipt
from triplewire.broker.outbound.kafka import close_consumer, close_producer
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import (
    KafkaJournalTopics,
    KafkaSnapshotManifest,
    parse_journal_record_message,
    read_message_batches,
    read_partition_offset_range,
)

from .integrity import TopicSurvey
from .journal_state import JournalState
from .topic import (
    KAFKA_TIMEOUT_S,
    STATE_KEY,
    TopicMessage,
    TopicPosition,
    read_next_record,
    split_into_messages,
)
from .topic_admin import MAX_MESSAGE_BYTES

log = logging.getLogger("triplewire.broker.replication")


async def write_snapshot(
    topics: KafkaJournalTopics,
    store: EmbeddedStore,
    state: JournalState,
    position: TopicPosition,
    max_bytes: int,
) -> KafkaSnapshotManifest:
    """Write a snapshot in messages of up to `max_bytes`, and return its manifest for the caller to commit.

    `state` must be at `position`. The dataset may be ahead, and may change meanwhile.

    Raises:
        KafkaError, OSError, StoreError: The snapshot cannot be written.
    """
    name = secrets.token_hex(8)
    dataset = store.dataset
    state_lines = state.export()
    quads_key, receipts_key, state_key = _make_message_keys(name)
    _, receipts = await asyncio.to_thread(store.idempotency_tracker.export_receipts)
    async with contextlib.AsyncExitStack() as stack:
        prefix = "triplewire-" if dataset.directory is None else DRAFT_PREFIX
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=prefix, dir=dataset.directory)))
        draft = await asyncio.to_thread(dataset.write_snapshot_draft, directory)
        await asyncio.to_thread(draft.publish, dataset.last_sequence_number, int(time.time() * 1000))
        stream = stack.enter_context(contextlib.closing(SnapshotStream(directory, "")))
        producer = AIOKafkaProducer(
            **topics.client_options, enable_idempotence=True, max_request_size=MAX_MESSAGE_BYTES
        )
        stack.push_async_callback(close_producer, producer)
        await producer.start()
        offsets = []
        for key, value in chain(
            (TopicMessage(receipts_key, line) for line in _encode_receipts_within(receipts, max_bytes)),
            chain.from_iterable(split_into_messages(state_key, line, max_bytes) for line in state_lines),
            chain.from_iterable(split_into_messages(quads_key, chunk, max_bytes) for chunk in stream.chunks()),
        ):
            async with asyncio.timeout(3 * KAFKA_TIMEOUT_S):  # an idempotent producer would retry forever
                delivery = await producer.send_and_wait(topics.snapshot_chunks_partition.topic, value, key, 0)
            offsets.append(delivery.offset)
    return KafkaSnapshotManifest(
        name,
        first=offsets[0],
        end=offsets[-1] + 1,
        sequence=position.sequence,
        offset=position.next_offset,
        known={},
        generation=position.generation,
    )


def _make_message_keys(name: str) -> tuple[bytes, bytes, bytes]:
    return name.encode(), f"{name}/receipts".encode(), f"{name}/state".encode()


def _encode_receipts_within(receipts: Sequence[IdempotencyReceipt], max_bytes: int) -> Iterator[bytes]:
    for line in encode_receipts(receipts):
        if len(line) > max_bytes and len(part := decode_receipts(line)) > 1:
            yield from _encode_receipts_within(part[: len(part) // 2], max_bytes)
            yield from _encode_receipts_within(part[len(part) // 2 :], max_bytes)
        else:
            yield line


@dataclass(slots=True)
class TopicContent:
    """The dataset, the idempotency keys and the shared state that the topics hold, up to `position`.

    With `skips_damage`, loading takes whatever is readable, and stores the last problem in `damage`.
    """

    draft: StoreDraft
    skips_damage: bool = False
    damage: str = ""
    receipts: list[IdempotencyReceipt | None] = field(default_factory=list)
    state: JournalState = field(default_factory=JournalState)
    position: TopicPosition = field(default_factory=TopicPosition)
    last_record_time_ms: int = 0

    async def load(self, topics: KafkaJournalTopics, survey: TopicSurvey) -> None:
        """Load the newest snapshot and all messages after it. The snapshot alone may contain parts of later records.

        Raises:
            JournalTopicDamaged: The topics do not hold a complete dataset.
            KafkaError, JournalRepublished: Kafka is unavailable, or the snapshot was replaced meanwhile.
        """
        with self.handle_damage():
            survey.check_completeness()
        if (manifest := survey.manifest) is not None:
            self.position = TopicPosition(manifest.generation, manifest.sequence, manifest.offset)
            consumer = await topics.open_consumer()
            try:
                with self.handle_damage():
                    await self._load_snapshot(topics, consumer, manifest, survey.snapshot_range)
            finally:
                await close_consumer(consumer)
        await self.catch_up(topics, survey, lambda _: None)

    async def catch_up(
        self, topics: KafkaJournalTopics, survey: TopicSurvey, before_write: Callable[[TopicPosition], None]
    ) -> None:
        """Apply the messages after `position`, as far as the draft wants them.

        `before_write` gets the position after each batch, in a thread.

        This raises the same errors as `load`.
        """
        partition = topics.journal_records_partition
        consumer = await topics.open_consumer()
        try:
            _, end = await read_partition_offset_range(consumer, partition)
            start = max(self.position.next_offset, survey.journal_range.start)
            async with contextlib.aclosing(read_message_batches(consumer, partition, start, end)) as batches:
                async for messages in batches:
                    await asyncio.to_thread(self._apply_messages, messages, before_write)
                    if self.position.sequence >= self.draft.last_wanted_sequence:
                        return
            self.position = self.position._replace(next_offset=max(start, end))
        finally:
            await close_consumer(consumer)

    @contextlib.contextmanager
    def handle_damage(self) -> Iterator[None]:
        """Log and suppress the damage that the block finds, if `skips_damage` is set."""
        try:
            yield
        except JournalTopicDamaged as error:
            if not self.skips_damage:
                raise
            log.warning("repair: %s", error.description)
            self.damage = error.description

    async def _load_snapshot(
        self, topics: KafkaJournalTopics, consumer: Any, manifest: KafkaSnapshotManifest, retained: range
    ) -> None:
        quads_key, receipts_key, state_key = _make_message_keys(manifest.name)
        first = max(manifest.first, retained.start)
        end = min(manifest.end, retained.stop)
        self.receipts += convert_legacy_key_counters(manifest.known)
        try:
            with self.draft.create_snapshot_file() as file:
                async for messages in read_message_batches(consumer, topics.snapshot_chunks_partition, first, end):
                    for message in messages:
                        if message.key == quads_key:
                            file.write(message.value)
                        elif message.key == receipts_key:
                            self.receipts += decode_receipts(message.value)
                        elif message.key == state_key:
                            self.state.apply_message(message.value)
                file.seek(0)
                await asyncio.to_thread(self.draft.load_snapshot, file)
        except (ValueError, SyntaxError) as error:
            raise JournalTopicDamaged(f"the newest snapshot is incomplete: {error}") from error

    def _apply_messages(self, messages: list[Any], before_write: Callable[[TopicPosition], None]) -> None:
        records = []
        for message in messages:
            sequence = self.position.sequence
            if sequence >= self.draft.last_wanted_sequence:
                break
            if (record := self._read_message(message)) is not None:
                records.append(record)
                sequence = max(sequence, record.sequence_number)
                self.last_record_time_ms = record.time_ms
                self.receipts.append(decode_receipt_from_record(record.receipt_and_client, sequence, record.time_ms))
            self.position = self.position.advance(message.offset, message.key, message.value or b"", sequence)
        self.draft.check_room(records)
        before_write(self.position)
        self.draft.apply_records(records)

    def _read_message(self, message: Any) -> JournalRecord | None:
        with self.handle_damage():
            if message.key == STATE_KEY:
                self.state.apply_message(message.value)
            return read_next_record(message, self.position, allow_repeat=True)
        with contextlib.suppress(StoreError):  # a record after a gap is still worth having
            return parse_journal_record_message(message)
        return None
