"""Creation, inspection and repair of the journal's two Kafka topics."""

from __future__ import annotations

import contextlib
import logging
import ssl
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from typing import Any

from aiokafka import TopicPartition, errors
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType

from triplewire.broker.dataset.durability.shared_journal_queue import MAX_RECORD_BYTES
from triplewire.broker.errors import JournalTopicDamaged, StoreError
from triplewire.broker.outbound.kafka import close_admin, fetch_committed_offsets, raise_connection_failure
from triplewire.clients.kafka.journal import KafkaJournalTopics

log = logging.getLogger("triplewire.broker.replication")

MAX_MESSAGE_BYTES = MAX_RECORD_BYTES + 64 * 1024
_MANAGED_MAX_MESSAGE_BYTES = 8 * 1024 * 1024  # a common cap of managed clusters
_DEFAULT_MAX_MESSAGE_BYTES = 1_000_000
_MESSAGE_OVERHEAD_BYTES = 512  # Kafka's limit includes the headers of the batch and of the message
_REQUIRED_RETENTION = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_WANTED_REPLICAS, _WANTED_IN_SYNC_REPLICAS = 3, 2
_TRANSACTION_COORDINATOR = 1
_TOPIC_CONFIG_SOURCE = 1  # a setting of the topic itself, as opposed to a default

_SETTINGS_REFUSALS = (
    errors.PolicyViolationError,
    errors.InvalidConfigurationError,
    errors.InvalidReplicationFactorError,
    errors.InvalidRequestError,
)
# Errors that only an operator can resolve, so that waiting is useless.
REFUSALS = (
    *_SETTINGS_REFUSALS,
    errors.AuthenticationFailedError,
    errors.ClusterAuthorizationFailedError,
    errors.GroupAuthorizationFailedError,
    errors.IllegalSaslStateError,
    errors.InvalidTopicError,
    errors.SaslAuthenticationFailed,
    errors.TopicAuthorizationFailedError,
    errors.TransactionalIdAuthorizationFailed,
    errors.UnsupportedSaslMechanismError,
    ssl.SSLCertVerificationError,
)


@dataclass(frozen=True, slots=True)
class TopicDescription:
    """The layout of a topic, its effective settings, and those that override the cluster's defaults."""

    name: str
    partition_count: int
    replica_count: int
    settings: dict[str, str]
    overrides: dict[str, str]

    @property
    def max_value_bytes(self) -> int:
        """The size of the largest message value that the topic accepts."""
        limit = int(self.settings.get("max.message.bytes", _DEFAULT_MAX_MESSAGE_BYTES))
        return min(limit - _MESSAGE_OVERHEAD_BYTES, MAX_RECORD_BYTES)

    def describe_retention_problem(self) -> str:
        """Name the settings that the topic lacks to retain its messages, or return an empty string."""
        missing = ", ".join(
            f"{key}={value}" for key, value in _REQUIRED_RETENTION.items() if self.settings.get(key, value) != value
        )
        return f"the topic {self.name} would delete messages that the dataset needs: set {missing}" if missing else ""


class TopicAdmin:
    """Kafka's administrative requests for the journal's topics. All methods can raise `KafkaError`."""

    def __init__(self, topics: KafkaJournalTopics, client: Any) -> None:
        self._client = client
        self._journal_partition = topics.journal_records_partition
        self._partition_counts = {self._journal_partition.topic: 1, topics.snapshot_chunks_partition.topic: 2}

    @classmethod
    @contextlib.asynccontextmanager
    async def connect(cls, topics: KafkaJournalTopics) -> AsyncIterator[TopicAdmin]:
        """Connect to Kafka for the duration of the block."""
        client = AIOKafkaAdminClient(**topics.client_options)
        try:
            try:
                await client.start()
                await client.describe_topics([])  # the start does not notice a refused OAuth token
            except errors.KafkaError:
                await raise_connection_failure(topics.address, topics.client_options)
                raise
            yield cls(topics, client)
        finally:
            await close_admin(client)

    async def prepare_topics(self, *, repair: bool = False) -> None:
        """Create the topics that are missing, and check the others. With `repair`, correct their settings.

        Raises:
            StoreError: A topic's settings would lose data, or it has too few partitions.
        """
        for name, partition_count in self._partition_counts.items():
            topic = await self._describe(name)
            if topic is None:
                with _translate_missing_controller():
                    await self._create(name, partition_count)
            elif repair:
                with _translate_missing_controller():
                    await self._repair(topic, partition_count)
            elif problem := topic.describe_retention_problem():
                raise StoreError(problem)
            elif topic.partition_count < partition_count:
                raise StoreError(f"the topic {name} needs {partition_count} partitions")
        # This fails now, and not only at a takeover, if the user may not use the transactional ID.
        await self._client.find_coordinator(self._journal_partition.topic, _TRANSACTION_COORDINATOR)

    async def describe_topics(self) -> list[TopicDescription]:
        """Describe the journal topic and the snapshot topic. Raise `JournalTopicDamaged` if one of them is gone."""
        topics = []
        for name, partition_count in self._partition_counts.items():
            topic = await self._describe(name)
            if topic is None or topic.partition_count < partition_count:
                raise JournalTopicDamaged(f"the topic {name} was deleted")
            topics.append(topic)
        return topics

    async def read_group_offset(self) -> tuple[int, str]:
        """Return the offset and the metadata that the writer last committed for its consumer group, or -1 and ""."""
        partition = self._journal_partition
        commit = (await fetch_committed_offsets(self._client, partition.topic, [partition])).get(partition)
        return (-1, "") if commit is None else (commit.offset, commit.metadata)

    async def delete_messages_before(self, offsets: dict[TopicPartition, int]) -> None:
        """Delete the messages of each partition that precede its offset."""
        await self._client.delete_records(
            {partition: RecordsToDelete(before_offset=offset) for partition, offset in offsets.items()}
        )

    async def _describe(self, name: str) -> TopicDescription | None:
        # The settings come first, because a request for metadata may create a missing topic with Kafka's defaults.
        (response,) = await self._client.describe_configs([ConfigResource(ConfigResourceType.TOPIC, name)])
        ((code, reason, _, _, entries),) = response.resources
        if code == errors.UnknownTopicOrPartitionError.errno:
            return None
        _raise_for_code(code, f"cannot read the settings of the topic {name} (DescribeConfigs): {reason}")
        (metadata,) = await self._client.describe_topics([name])
        _raise_for_code(metadata["error_code"], f"cannot describe the topic {name}")
        return TopicDescription(
            name,
            len(metadata["partitions"]),
            min(len(partition["replicas"]) for partition in metadata["partitions"]),
            {key: value for key, value, *_ in entries},
            {key: value for key, value, _, source, *_ in entries if source == _TOPIC_CONFIG_SOURCE},
        )

    async def _create(self, name: str, partition_count: int) -> None:
        """Create a topic with the best settings that the cluster's policy allows."""
        node_count = len((await self._client.describe_cluster())["brokers"])
        # Three replicas come first in any case, because Kafka does not list the nodes that are down.
        candidates = [
            NewTopic(name, partition_count, replica_count, None, settings)
            for replica_count in dict.fromkeys([_WANTED_REPLICAS, max(1, min(node_count, _WANTED_REPLICAS))])
            for settings in _list_candidate_settings(replica_count)
        ]
        candidates.append(NewTopic(name, partition_count, -1, {}, _REQUIRED_RETENTION))  # -1: the default
        for candidate in candidates:
            ((_, code, reason),) = (await self._client.create_topics([candidate])).topic_errors
            if errors.for_code(code) not in _SETTINGS_REFUSALS:
                break
        if code != errors.TopicAlreadyExistsError.errno:
            _raise_for_code(code, f"cannot create the topic {name}: {reason}")

    async def _repair(self, topic: TopicDescription, partition_count: int) -> None:
        """Correct a topic that Kafka has created automatically, with its defaults, after a deletion."""
        if topic.partition_count < partition_count:
            await self._client.create_partitions({topic.name: NewPartitions(partition_count)})
        if not topic.describe_retention_problem():
            return
        for settings in _list_candidate_settings(topic.replica_count):
            overrides = settings | topic.overrides | _REQUIRED_RETENTION
            (response,) = await self._client.alter_configs(
                [ConfigResource(ConfigResourceType.TOPIC, topic.name, overrides)]
            )
            ((code, reason, *_),) = response.resources
            if errors.for_code(code) not in _SETTINGS_REFUSALS:
                break
        _raise_for_code(code, f"{topic.describe_retention_problem()} ({reason})")


def warn_about_weak_replication(topics: list[TopicDescription]) -> None:
    """Log a warning for each topic that can lose acknowledged updates, or stop accepting them, when one node fails."""
    for topic in topics:
        # Apache Kafka always reports this setting. Redpanda does not have it, and waits for a majority of the replicas.
        in_sync_count = int(topic.settings.get("min.insync.replicas") or topic.replica_count // 2 + 1)
        if topic.replica_count < _WANTED_REPLICAS or in_sync_count < _WANTED_IN_SYNC_REPLICAS:
            log.warning(
                "the topic %s has the replication factor %d and min.insync.replicas=%d; "
                "it needs 3 and 2 to survive the failure of a Kafka node",
                topic.name,
                topic.replica_count,
                in_sync_count,
            )
        if topic.settings.get("unclean.leader.election.enable") == "true":
            log.warning("the topic %s can lose updates: set unclean.leader.election.enable=false", topic.name)


def _list_candidate_settings(replica_count: int) -> list[dict[str, str]]:
    """List the settings to request for a topic, best first."""
    in_sync = {"min.insync.replicas": str(_WANTED_IN_SYNC_REPLICAS)}
    sizes = [{"max.message.bytes": str(size)} for size in (MAX_MESSAGE_BYTES, _MANAGED_MAX_MESSAGE_BYTES)]
    return [
        _REQUIRED_RETENTION | replication | size
        for replication in ([in_sync, {}] if replica_count >= _WANTED_REPLICAS else [{}])
        for size in (*sizes, {})
    ]


def _raise_for_code(code: int, description: str) -> None:
    if code:
        raise errors.for_code(code)(description)


@contextlib.contextmanager
def _translate_missing_controller() -> Iterator[None]:
    try:
        yield
    except AttributeError as error:  # aiokafka assumes that the cluster always names a controller
        if error.name != "nodeId":
            raise
        raise errors.NotControllerError("the cluster has no controller at the moment") from error
