"""Detection of damage to the journal's topics.

The topics are intact if a new broker could load from them everything that any broker has seen committed:

1. The newest snapshot is complete, and the journal topic retains all messages after it.
2. The journal topic still has the last message that this broker has applied. Offsets alone do not show that, because a
   truncated or recreated topic grows again.
3. No broker has a later record than the topic. Brokers state their last record at each election, and the writer stores
   it in its consumer group, for brokers that start when no other is running (election.py).

Republishing repairs the damage: one broker writes its dataset as the snapshot of a new generation, and all others load
it.
"""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

from aiokafka.errors import KafkaConnectionError

from triplewire.broker.errors import JournalTopicDamaged
from triplewire.broker.outbound.kafka import close_consumer
from triplewire.clients.kafka.journal import KafkaJournalTopics, KafkaSnapshotManifest, read_message_batches

from .topic import KAFKA_TIMEOUT_S, JournalRepublished, TopicPosition
from .topic_admin import TopicAdmin, TopicDescription

_CHECK_TIMEOUT_S = 1.5 * KAFKA_TIMEOUT_S  # leaves time for another node after one has not responded


class TopicSurvey(NamedTuple):
    """What the topics hold at one moment. The ranges are offsets, including those of open transactions."""

    journal_topic: TopicDescription
    snapshot_topic: TopicDescription
    journal_range: range
    snapshot_range: range
    manifest: KafkaSnapshotManifest | None

    @property
    def generation(self) -> int:
        """The generation of the newest snapshot, or 0 if there is none."""
        return 0 if self.manifest is None else self.manifest.generation

    def check_completeness(self) -> None:
        """Raise `JournalTopicDamaged` unless the newest snapshot and all messages after it are retained."""
        manifest = self.manifest
        name = self.journal_topic.name
        start = 0 if manifest is None else manifest.offset
        if self.journal_range.start > start:
            raise JournalTopicDamaged(
                f"the topic {name} has dropped the messages before offset {self.journal_range.start}, "
                "and no snapshot covers them"
            )
        if self.journal_range.stop < start:
            raise JournalTopicDamaged(f"the topic {name} was truncated or recreated: it ends before its snapshot")
        if manifest is not None and not (
            manifest.first in self.snapshot_range and manifest.end - 1 in self.snapshot_range
        ):
            raise JournalTopicDamaged(f"the topic {self.snapshot_topic.name} has lost a part of the snapshot")


class _Connections(NamedTuple):
    admin: TopicAdmin
    committed_consumer: Any
    # Only this consumer learns the true end of a partition. The committed end lags behind a commit's response.
    uncommitted_consumer: Any


class TopicInspector:
    """A checker of the topics, with connections of its own. Its methods can raise `KafkaError` and `OSError`."""

    def __init__(self, topics: KafkaJournalTopics) -> None:
        self._topics = topics
        self._lock = asyncio.Lock()
        self._exit_stack = contextlib.AsyncExitStack()
        self._connections: _Connections | None = None
        self._manifest: KafkaSnapshotManifest | None = None
        self._manifest_range: tuple[int, int] | None = None  # of the partition, when the manifest was read
        self._previous_position: TopicPosition | None = None
        self._verified_end: int | None = None  # of the topic, when the last message was read again

    async def survey(self) -> TopicSurvey:
        """Return what the topics hold. Raise `JournalTopicDamaged` if one of them is gone."""
        async with self._connect() as connections:
            self._manifest_range = None
            return await self._survey(connections)

    async def check(self, position: TopicPosition, known_sequence: int, *, thorough: bool = False) -> TopicSurvey:
        """Check the topics for damage, and return what they hold.

        Args:
            position: This broker's position.
            known_sequence: The latest record that some broker has seen committed.
            thorough: Use no results of earlier checks.

        Raises:
            JournalTopicDamaged: The topics have lost messages.
            JournalRepublished: The topics hold a newer generation.
        """
        async with self._connect() as connections:
            if thorough:
                self._manifest_range = self._verified_end = None
            survey = await self._survey(connections)
            if survey.generation > position.generation:
                raise JournalRepublished
            survey.check_completeness()
            if (
                survey.generation < position.generation
                or survey.journal_range.stop < position.next_offset
                or (survey.journal_range.stop == position.next_offset and position.sequence < known_sequence)
                or not await self._has_last_message(connections, survey, position)
            ):
                raise describe_lost_records(survey, max(position.sequence, known_sequence))
            return survey

    async def read_end_offset(self) -> int:
        """Return the offset after the journal topic's last message, without waiting for a check in progress."""
        if self._connections is None:
            raise KafkaConnectionError("not connected")
        partition = self._topics.journal_records_partition
        return int((await self._connections.uncommitted_consumer.end_offsets([partition]))[partition])

    async def close(self) -> None:
        """Close the connections. The next check opens new ones."""
        self._connections = self._manifest_range = self._verified_end = None
        await self._exit_stack.aclose()

    @contextlib.asynccontextmanager
    async def _connect(self) -> AsyncIterator[_Connections]:
        async with self._lock:
            try:
                async with asyncio.timeout(_CHECK_TIMEOUT_S):
                    if self._connections is None:
                        self._connections = _Connections(
                            await self._exit_stack.enter_async_context(TopicAdmin.connect(self._topics)),
                            await self._open_consumer("read_committed"),
                            await self._open_consumer("read_uncommitted"),
                        )
                    yield self._connections
            except Exception:
                await self.close()  # the answer may have come from a node that is no longer the leader
                raise

    async def _open_consumer(self, isolation_level: str) -> Any:
        consumer = await self._topics.open_consumer(isolation_level)
        self._exit_stack.push_async_callback(close_consumer, consumer)
        return consumer

    async def _survey(self, connections: _Connections) -> TopicSurvey:
        admin, committed, uncommitted = connections
        topics = self._topics
        records = topics.journal_records_partition
        chunks = topics.snapshot_chunks_partition
        manifests = topics.snapshot_manifests_partition
        journal_topic, snapshot_topic = await admin.describe_topics()
        # In this order, a snapshot that is published meanwhile does not look like damage.
        firsts = await uncommitted.beginning_offsets([records, chunks, manifests])
        manifest_range = firsts[manifests], (await committed.end_offsets([manifests]))[manifests]
        if manifest_range != self._manifest_range:
            self._manifest = await topics.read_latest_snapshot_manifest(committed)
            self._manifest_range = manifest_range
            committed.pause(manifests)
        ends = await uncommitted.end_offsets([records, chunks])
        return TopicSurvey(
            journal_topic,
            snapshot_topic,
            range(firsts[records], ends[records]),
            range(firsts[chunks], ends[chunks]),
            self._manifest,
        )

    async def _has_last_message(self, connections: _Connections, survey: TopicSurvey, position: TopicPosition) -> bool:
        """Read the broker's last message again, after a reconnect and whenever new messages have stopped arriving."""
        previous = self._previous_position
        self._previous_position = position
        is_idle = previous is not None and previous.last_offset == position.last_offset
        is_due = self._verified_end is None or (is_idle and self._verified_end != survey.journal_range.stop)
        if not is_due or position.last_offset not in survey.journal_range:
            return True
        consumer = connections.uncommitted_consumer
        partition = self._topics.journal_records_partition
        batches = read_message_batches(consumer, partition, position.last_offset, position.last_offset + 1)
        checksums = [zlib.crc32(message.value or b"") async for batch in batches for message in batch]
        consumer.pause(partition)
        self._verified_end = survey.journal_range.stop
        return checksums == [position.last_checksum]


def describe_lost_records(survey: TopicSurvey, sequence: int) -> JournalTopicDamaged:
    """Return the error for a topic that lacks some of what was committed up to the record `sequence`."""
    return JournalTopicDamaged(
        f"the topic {survey.journal_topic.name} was truncated or recreated after record {sequence} was committed"
    )
