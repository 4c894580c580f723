"""Backup and restore of the journal's Kafka topics, without a running broker."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from aiokafka.errors import (
    GroupCoordinatorNotAvailableError,
    KafkaError,
    OffsetOutOfRangeError,
    UnknownTopicOrPartitionError,
)

from triplewire.broker.config import JournalConfig
from triplewire.broker.dataset.disk.store_draft import create_draft
from triplewire.broker.errors import JournalTopicDamaged, StoreError
from triplewire.broker.journal.record import JournalRecord, encode_record
from triplewire.broker.outbound.kafka import describe_error
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import KafkaJournalTopics

from .integrity import TopicInspector, TopicSurvey
from .journal_state import JournalState
from .snapshots import TopicContent
from .topic import KAFKA_TIMEOUT_S, REPUBLISHED_KEY, JournalProducer, JournalRepublished, TopicMessage, TopicPosition
from .topic_admin import TopicAdmin
from .writer import publish_dataset

_MAX_LOAD_ATTEMPTS = 5
_RECORDS_PER_COMMIT = 1000


async def load_topics(config: JournalConfig, scratch_directory: Path | None = None) -> TopicContent:
    """Load the dataset, the idempotency keys and the shared state, up to the last commit.

    The store is on disk below `scratch_directory`, if that is given. The caller closes the result's `draft`.

    Raises:
        StoreError: Kafka is unavailable, or the topics are unused.
        JournalTopicDamaged: The topics are missing, or do not hold a complete dataset.
    """
    with _use_topics(config) as topics:
        for _ in range(_MAX_LOAD_ATTEMPTS):
            # These errors mean that a newer snapshot has appeared.
            with contextlib.suppress(OffsetOutOfRangeError, JournalRepublished), contextlib.ExitStack() as cleanup:
                survey = await _survey_topics(topics)
                if _is_unused(survey):
                    raise StoreError(f"the topic {config.topic} is empty")
                content = TopicContent(cleanup.enter_context(contextlib.closing(create_draft(scratch_directory))))
                await content.load(topics, survey)
                cleanup.pop_all()
                return content
    raise StoreError(f"the topic {config.topic} changes faster than it can be copied")


async def fill_unused_topics(
    config: JournalConfig, store: EmbeddedStore, state: JournalState, last_records: Iterable[JournalRecord] = ()
) -> None:
    """Create the topics if necessary, and commit `store` and `state` to them in one transaction.

    `last_records` are the records that have led to `store`. They precede its snapshot, for histories to catch up with.

    Raises:
        StoreError: Kafka is unavailable, or a broker has written to the topics.
    """
    with _use_topics(config) as topics:
        survey = await _prepare_topics(topics)
        if not _is_unused(survey):
            raise StoreError(f"the topic {config.topic} has been used; restore into a new journal.topic")
        await _publish_records(topics, last_records, survey.journal_topic.max_value_bytes)
        await publish_dataset(topics, store, state, TopicPosition(sequence=store.dataset.last_sequence_number), survey)


async def _prepare_topics(topics: KafkaJournalTopics) -> TopicSurvey:
    """Create the topics, and return what they hold once Kafka is ready for them.

    Kafka's controller confirms a new topic before the other nodes know it, so the topic can look deleted for a moment.
    A new Kafka cluster also needs a moment to set up its coordinator of transactions.
    """
    deadline = time.monotonic() + 3 * KAFKA_TIMEOUT_S
    backoff = Backoff(max_s=1.0)
    async with TopicAdmin.connect(topics) as admin:
        while True:
            try:
                await admin.prepare_topics()
                return await _survey_topics(topics)
            except (GroupCoordinatorNotAvailableError, JournalTopicDamaged, UnknownTopicOrPartitionError):
                if time.monotonic() > deadline:
                    raise
            await asyncio.sleep(backoff.next_delay_s())


async def _publish_records(topics: KafkaJournalTopics, records: Iterable[JournalRecord], max_bytes: int) -> None:
    values = [encode_record(record) for record in records]
    # The records must be consecutive, so those before one that does not fit are useless.
    start = max((index + 1 for index, value in enumerate(values) if len(value) > max_bytes), default=0)
    if not (messages := [TopicMessage(None, value) for value in values[start:]]):
        return
    # If the snapshot is never committed, this keeps a broker from taking the records for the whole dataset.
    messages.insert(0, TopicMessage(REPUBLISHED_KEY, b"1"))
    producer = JournalProducer(topics, max_bytes)
    try:
        async with asyncio.timeout(3 * KAFKA_TIMEOUT_S):
            await producer.start()
        for index in range(0, len(messages), _RECORDS_PER_COMMIT):
            async with asyncio.timeout(3 * KAFKA_TIMEOUT_S):
                await producer.send(topics.journal_records_partition, messages[index : index + _RECORDS_PER_COMMIT])
                await producer.commit()
    finally:
        await producer.close()


async def _survey_topics(topics: KafkaJournalTopics) -> TopicSurvey:
    inspector = TopicInspector(topics)
    try:
        return await inspector.survey()
    finally:
        await inspector.close()


def _is_unused(survey: TopicSurvey) -> bool:
    return survey.manifest is None and not survey.journal_range.stop


@contextlib.contextmanager
def _use_topics(config: JournalConfig) -> Iterator[KafkaJournalTopics]:
    """Yield the topics that the settings name, and raise the block's Kafka errors as `StoreError`."""
    topics = KafkaJournalTopics(config, KAFKA_TIMEOUT_S)
    try:
        yield topics
    except (KafkaError, OSError) as error:
        raise StoreError(f"{topics.address.display_url} can't be used: {describe_error(error, topics.acls)}") from error
