"""The positions of an input in the partitions of a Kafka topic, in a table of its state file."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import NamedTuple

from triplewire.broker.runtime.guarded_database import GuardedDatabase

POSITION_SCHEMA = """
    CREATE TABLE IF NOT EXISTS positions (
        id TEXT PRIMARY KEY, topic TEXT, partition_number INTEGER, cluster_id TEXT, topic_id TEXT,
        key_name TEXT, next_offset INTEGER, journaled_offset INTEGER, fallback_offset INTEGER
    );
"""


class PartitionPosition(NamedTuple):
    """How far an input has read a partition. `transports/kafka_positions.py` explains how the fields are used.

    Attributes:
        cluster_id: The ID of the Kafka cluster.
        topic_id: The ID of the topic, or an empty string if Kafka is too old to have one.
        key_name: The name in the idempotency keys of the partition's records, `NAME:OFFSET`.
        next_offset: The offset of the first record that is not processed.
        journaled_offset: The offset of the last record whose update the journal has stored under `key_name`, if any.
        fallback_offset: An offset at or before the first journaled record, kept while the journal may lose its update.
    """

    cluster_id: str
    topic_id: str
    key_name: str
    next_offset: int
    journaled_offset: int | None = None
    fallback_offset: int | None = None

    @classmethod
    def start_at(cls, cluster_id: str, topic_id: str, offset: int) -> PartitionPosition:
        """Return a position with a new key name, under which no record counts as applied."""
        return cls(cluster_id, topic_id, secrets.token_hex(16), offset)


class StoredPositions:
    """The table of positions. The methods raise `StoreError` if the file cannot be used."""

    def __init__(self, database: GuardedDatabase, transaction: Callable[..., AbstractContextManager[None]]) -> None:
        self._database = database
        self._transaction = transaction

    def read(self, topic: str) -> dict[int, PartitionPosition]:
        """Return the positions in a topic, by partition."""
        with self._transaction("NORMAL"):
            rows = self._database.execute("SELECT * FROM positions WHERE topic = ?", (topic,)).fetchall()
        return {partition: PartitionPosition(*fields) for _, _, partition, *fields in rows}

    def replace(self, topic: str, positions: Iterable[tuple[int, PartitionPosition]]) -> None:
        """Replace all positions in a topic durably."""
        with self._transaction("FULL"):
            self._database.execute("DELETE FROM positions WHERE topic = ?", (topic,))
            self._insert(topic, positions)

    def update(self, topic: str, positions: Iterable[tuple[int, PartitionPosition]], *, is_durable: bool) -> None:
        """Change some positions. Brokers on Kafka share the change together with the file's next transaction."""
        with self._transaction("FULL" if is_durable else "NORMAL", defers_sharing=True):
            self._insert(topic, positions)

    def _insert(self, topic: str, positions: Iterable[tuple[int, PartitionPosition]]) -> None:
        for partition, position in positions:
            self._database.execute(
                "INSERT OR REPLACE INTO positions VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
                (f"{topic} {partition}", topic, partition, *position),
            )
