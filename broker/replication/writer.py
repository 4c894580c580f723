"""The work of the writer during one term: committing updates and shared state, and publishing snapshots."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, replace

from aiokafka.errors import KafkaError

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import BrokerError, NotTheJournalWriter, UpdateOutcomeUnknown
from triplewire.broker.journal.journal import compute_snapshot_interval
from triplewire.broker.model.shared_state import StateChanges
from triplewire.broker.outbound.kafka import close_consumer, describe_error
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import KafkaJournalTopics, KafkaSnapshotManifest

from .integrity import TopicSurvey
from .journal_state import JournalState, encode_state_changes
from .local_copy import LocalCopy
from .snapshots import write_snapshot
from .topic import (
    KAFKA_TIMEOUT_S,
    REPUBLISHED_KEY,
    STATE_KEY,
    JournalProducer,
    TopicMessage,
    TopicPosition,
    create_marker,
    create_protocol_marker,
    split_into_messages,
)
from .topic_admin import TopicAdmin

log = logging.getLogger("triplewire.broker.replication")

_MIN_COMMIT_BYTES_PER_S = 4 * 1024 * 1024  # a large transaction gets more time
_SNAPSHOT_RETRY_DELAY_S = 10.0


class JournalWriter:
    """The writer for one term, which ends with the first commit that fails.

    Attributes:
        ended: Set when no more can be committed. The owner must then call `stop`, roll back, and close the producer.
        snapshot_error: Why the last snapshot failed, or an empty string.
    """

    def __init__(
        self, config: JournalConfig, topics: KafkaJournalTopics, producer: JournalProducer, copy: LocalCopy
    ) -> None:
        self.producer = producer
        self.ended = asyncio.Event()
        self.snapshot_error = ""
        self._config = config
        self._topics = topics
        self._copy = copy
        self._queue = copy.journal_queue
        self._queued_state: deque[bytes] = deque()
        self._commit_lock = asyncio.Lock()
        self._compare_lock = asyncio.Lock()
        self._snapshot_task: asyncio.Task[None] | None = None
        self._has_published_snapshot = False

    def queue_state_changes(self, namespace: str, changes: StateChanges) -> None:
        """Add changes of the shared state to the next commit. Any thread may call this."""
        if changes:
            self._queued_state.append(b"".join(encode_state_changes(namespace, changes)))

    async def confirm(self) -> None:
        """Commit what is queued, or else a marker, which proves that no other broker has become the writer."""
        if self.ended.is_set():
            raise NotTheJournalWriter("this broker is no longer the writer")
        self._queue.check_is_writer()
        await self.commit()

    async def commit(self, manifest: KafkaSnapshotManifest | None = None) -> int:
        """Commit everything that is queued in one transaction, and return the offset of `manifest`, if there is one.

        Raises:
            UpdateOutcomeUnknown: The commit may or may not have succeeded. The term has ended.
        """
        return await asyncio.shield(self._commit(manifest))  # one caller's cancellation must not end the term

    async def compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> bool:
        """Commit `changes` if the entries have the `expected` values. A repeated call also returns True."""
        return await asyncio.shield(self._compare_and_set(namespace, expected, changes))

    async def run_due_work(self, survey: TopicSurvey) -> None:
        """Start a snapshot if one is due, and commit state changes that no update has taken along."""
        # The first snapshot is written at once, because it proves later that the journal topic was not empty.
        is_first = survey.manifest is None and not self._has_published_snapshot
        is_due = self._copy.position.total_bytes - self._copy.bytes_at_snapshot >= self._compute_snapshot_interval()
        if (is_first or is_due) and (self._snapshot_task is None or self._snapshot_task.done()):
            self._snapshot_task = asyncio.create_task(self._publish_snapshot(survey, prune=is_due))
        if self._queued_state:
            await self.commit()

    def _compute_snapshot_interval(self) -> float:
        """Return the bytes between two snapshots. On disk, they grow with the dataset, as for a single broker."""
        store = self._copy.store
        return compute_snapshot_interval(self._config, store.quad_count if store.dataset.is_on_disk else 0)

    async def stop(self) -> None:
        """End the term, and wait for the commit in progress."""
        self._end_term()
        if self._snapshot_task is not None:
            self._snapshot_task.cancel()
        async with self._commit_lock:
            pass

    def _end_term(self) -> None:
        self._queue.lose_writer_role()
        self.ended.set()

    async def _compare_and_set(self, namespace: str, expected: StateChanges, changes: StateChanges) -> bool:
        async with self._compare_lock:
            entries = self._copy.state.get_entries(namespace)
            is_match = any(
                all(entries.get(key) == value for key, value in values.items()) for values in (expected, changes)
            )
            if is_match:
                self.queue_state_changes(namespace, changes)
            await self.confirm()
            return is_match

    async def _commit(self, manifest: KafkaSnapshotManifest | None) -> int:
        async with self._commit_lock:
            if self.ended.is_set():
                raise UpdateOutcomeUnknown("the writer changed before the commit")
            if not (self._queue.needs_commit or self._queued_state or manifest):
                return 0
            # The writes are taken first, so that all state that was queued before them is included.
            writes = self._queue.take_uncommitted_writes()
            state = b"".join([self._queued_state.popleft() for _ in range(len(self._queued_state))])
            messages = split_into_messages(STATE_KEY, state, self._queue.max_record_bytes)
            messages += [TopicMessage(None, write.encoded_record) for write in writes]
            # A broker that starts from the snapshot needs a later message that no other topic has, for its checkpoint.
            if manifest is not None:
                messages.append(create_protocol_marker())
            elif not messages:
                messages.append(create_marker())
            try:
                offsets, manifest_offset = await self._send_transaction(messages, manifest)
            except Exception as error:
                self._end_term()
                log.warning("Kafka did not confirm a commit: %s", describe_error(error))
                raise UpdateOutcomeUnknown(f"Kafka did not confirm the commit: {describe_error(error)}") from error
            position = self._copy.position
            for offset, (key, value) in zip(offsets, messages, strict=True):
                position = position.advance(offset, key, value, position.sequence + (key is None))
            if manifest is not None and not (writes or state):  # its own marker must not make the next snapshot due
                position = position._replace(total_bytes=self._copy.position.total_bytes)
            self._copy.move_to(position)
            if writes:
                self._copy.keeper.confirm(position.sequence, position.witness)
                self._copy.progress.last_applied_record_time_ms = writes[-1].time_ms
            self._queue.confirm_commit()
            self._copy.state.apply_message(state)
            return manifest_offset

    async def _send_transaction(
        self, messages: list[TopicMessage], manifest: KafkaSnapshotManifest | None
    ) -> tuple[list[int], int]:
        size = sum(len(message.value) for message in messages)
        async with asyncio.timeout(KAFKA_TIMEOUT_S + size / _MIN_COMMIT_BYTES_PER_S):
            offsets = await self.producer.send(self._topics.journal_records_partition, messages)
            if offsets[0] < self._copy.position.next_offset:
                raise KafkaError("the topic was truncated or recreated")
            manifest_offset = 0 if manifest is None else await _send_manifest(self._topics, self.producer, manifest)
            await self.producer.commit()
        return offsets, manifest_offset

    async def _publish_snapshot(self, survey: TopicSurvey, *, prune: bool) -> None:
        """Write a snapshot for brokers that start later. With `prune`, delete the messages that it makes obsolete."""
        copy = self._copy
        position = self._copy.position
        try:
            manifest = await write_snapshot(
                self._topics, copy.store, copy.state, position, survey.snapshot_topic.max_value_bytes
            )
            # The snapshot may hold any write so far, so all of them must be queued for the manifest's transaction.
            await asyncio.to_thread(self._wait_for_write_in_progress)
            manifest_offset = await self.commit(manifest)
            self._has_published_snapshot = True
            copy.bytes_at_snapshot = position.total_bytes
            copy.progress.snapshot_count += 1
            if prune:
                retained_offset = await self._find_first_retained_offset(manifest)
                await _delete_obsolete_messages(self._topics, manifest, manifest_offset, retained_offset)
            self.snapshot_error = ""
        except (KafkaError, BrokerError, OSError) as error:
            reason = describe_error(error, self._topics.acls)
            self.snapshot_error = f"cannot write a snapshot, or delete the messages that it replaces: {reason}"
            await asyncio.sleep(_SNAPSHOT_RETRY_DELAY_S)

    def _wait_for_write_in_progress(self) -> None:
        with self._copy.store.store_lock:
            pass

    async def _find_first_retained_offset(self, manifest: KafkaSnapshotManifest) -> int:
        partition = self._topics.journal_records_partition
        consumer = await self._topics.open_consumer()
        try:
            now = self._copy.store.dataset.deletion_clock.read_s()
            time_ms = max(0, int((now - self._config.keep_s) * 1000))
            oldest = (await consumer.offsets_for_times({partition: time_ms}))[partition]
        finally:
            await close_consumer(consumer)
        return manifest.offset if oldest is None else min(manifest.offset, int(oldest.offset))


@dataclass(slots=True)
class WriterStateSession:
    """The `StateSession` of one namespace during the term of `writer`."""

    writer: JournalWriter
    namespace: str
    initial_entries: Mapping[str, str]

    def put(self, changes: StateChanges) -> None:
        """Add changes to the writer's next commit."""
        self.writer.queue_state_changes(self.namespace, changes)

    async def flush(self) -> None:
        """Wait until Kafka has confirmed the queued changes, and that this broker is still the writer."""
        await self.writer.confirm()


async def publish_new_generation(topics: KafkaJournalTopics, copy: LocalCopy, survey: TopicSurvey) -> None:
    """Replace the content of the topics with `copy`, which must not change meanwhile. This fences the writer.

    Raises:
        KafkaError, OSError, StoreError: The dataset may not have been published.
    """
    position, manifest, manifest_offset = await publish_dataset(topics, copy.store, copy.state, copy.position, survey)
    copy.move_to(position)
    try:
        await _delete_obsolete_messages(topics, manifest, manifest_offset, position.last_offset)
    except (KafkaError, OSError) as error:  # no broker reads them, and a later snapshot deletes them
        log.warning("cannot delete the damaged messages: %s", describe_error(error))


async def publish_dataset(
    topics: KafkaJournalTopics, store: EmbeddedStore, state: JournalState, position: TopicPosition, survey: TopicSurvey
) -> tuple[TopicPosition, KafkaSnapshotManifest, int]:
    """Commit `store` and `state`, which are at `position`, as the snapshot that starts a new generation.

    Returns:
        The position in the new generation, the snapshot's manifest, and the offset of that manifest.

    Raises:
        KafkaError, OSError, StoreError: The dataset may not have been published.
    """
    generation = max(position.generation + 1, int(time.time() * 1000))
    position = position._replace(generation=generation)
    manifest = await write_snapshot(topics, store, state, position, survey.snapshot_topic.max_value_bytes)
    first_message = TopicMessage(REPUBLISHED_KEY, b"%d" % generation)
    producer = JournalProducer(topics, survey.journal_topic.max_value_bytes)
    try:
        async with asyncio.timeout(3 * KAFKA_TIMEOUT_S):
            await producer.start()
            offset, _ = await producer.send(topics.journal_records_partition, [first_message, create_protocol_marker()])
            manifest_offset = await _send_manifest(topics, producer, replace(manifest, offset=offset + 1))
            await producer.commit()
    finally:
        await producer.close()
    return position.advance(offset, *first_message, position.sequence), manifest, manifest_offset


async def _send_manifest(topics: KafkaJournalTopics, producer: JournalProducer, manifest: KafkaSnapshotManifest) -> int:
    (offset,) = await producer.send(topics.snapshot_manifests_partition, [TopicMessage(None, manifest.encode())])
    return offset


async def _delete_obsolete_messages(
    topics: KafkaJournalTopics, manifest: KafkaSnapshotManifest, manifest_offset: int, journal_offset: int
) -> None:
    async with TopicAdmin.connect(topics) as admin:
        await admin.delete_messages_before(
            {
                topics.snapshot_manifests_partition: manifest_offset,
                topics.snapshot_chunks_partition: manifest.first,
                topics.journal_records_partition: journal_offset,
            }
        )
