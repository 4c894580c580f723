"""Backup and restore of the journal's Kafka topics, without a running broker."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.outbound.kafka import describe_error
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import KafkaJournalTopics

from .integrity import TopicInspector, TopicSurvey
from .journal_state import JournalState
from .snapshots import TopicContent
from .topic import KAFKA_TIMEOUT_S, JournalRepublished, TopicPosition
from .topic_admin import TopicAdmin
from .writer import publish_dataset

_MAX_LOAD_ATTEMPTS = 5


async def load_topics(config: JournalConfig) -> TopicContent:
    """Load the dataset, the idempotency keys and the shared state, up to the last commit.

    Raises:
        StoreError: Kafka is unavailable, or the topics are unused.
        JournalTopicDamaged: The topics are missing, or do not hold a complete dataset.
    """
    with _use_topics(config) as topics:
        for _ in range(_MAX_LOAD_ATTEMPTS):
            survey = await _survey_topics(topics)
            if _is_unused(survey):
                raise StoreError(f"the topic {config.topic} is empty")
            content = TopicContent()
            with contextlib.suppress(OffsetOutOfRangeError, JournalRepublished):  # a newer snapshot has appeared
                await content.load(topics, survey)
                return content
    raise StoreError(f"the topic {config.topic} changes faster than it can be copied")


async def fill_unused_topics(config: JournalConfig, store: EmbeddedStore, state: JournalState) -> None:
    """Create the topics if necessary, and commit `store` and `state` to them in one transaction.

    Raises:
        StoreError: Kafka is unavailable, or a broker has written to the topics.
    """
    with _use_topics(config) as topics:
        async with TopicAdmin.connect(topics) as admin:
            await admin.prepare_topics()
        survey = await _survey_topics(topics)
        if not _is_unused(survey):
            raise StoreError(f"the topic {config.topic} has been used; restore into a new journal.topic")
        await publish_dataset(topics, store, state, TopicPosition(sequence=store.dataset.last_sequence_number), survey)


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
        raise StoreError(f"{topics.address.display_url} can't be used: {describe_error(error)}") from error
