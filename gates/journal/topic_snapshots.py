"""Snapshots for those who come later, in a topic beside the journal's, so that the journal may forget what they hold.

A snapshot's head is committed together with the journal's records: so nobody can publish a snapshot who may not write.
"""

from __future__ import annotations

import asyncio
import secrets
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

import pyoxigraph
from aiokafka import AIOKafkaProducer
from aiokafka.errors import KafkaError

from triplewire.broker.journal.feed import SnapshotStream, load_snapshot
from triplewire.clients.kafka.connection import consumer_ended
from triplewire.clients.kafka.journal import Head, JournalTopics

from .topic import MESSAGE_BYTES, forget, made

if TYPE_CHECKING:
    from triplewire.broker.dataset.dataset import Dataset

_SPOOL_BYTES = 16 * 1024 * 1024


class TopicSnapshots:
    """Those of one journal."""

    def __init__(self, topics: JournalTopics) -> None:
        self._topics = topics
        self.heads = topics.heads

    async def newest(self) -> tuple[Head | None, pyoxigraph.Store]:
        """The last one, loaded; an empty store where there is none.

        Raises:
            KafkaError: Kafka is not there, or another one has taken its place just now.
        """
        await made(self._topics.connection, self.heads.topic, partitions=2)
        store = pyoxigraph.Store()
        reader = await self._topics.reader()
        try:
            head = await self._topics.newest(reader)
            if head is not None:
                with tempfile.SpooledTemporaryFile(max_size=_SPOOL_BYTES) as file:
                    async for chunk in self._topics.chunks(reader, head):
                        file.write(chunk)
                    file.seek(0)
                    await asyncio.to_thread(load_snapshot, file, store)
        except (ValueError, SyntaxError, OSError) as error:
            raise KafkaError(f"the newest snapshot is not whole: {error}") from error
        finally:
            await consumer_ended(reader)
        return head, store

    async def write(self, dataset: Dataset, sequence: int, offset: int, known: dict[str, int]) -> Head:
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
                    **self._topics.connection, enable_idempotence=True, max_request_size=MESSAGE_BYTES
                ) as writer:
                    offsets = [
                        (await writer.send_and_wait(self._topics.parts.topic, chunk, name.encode(), 0)).offset
                        for chunk in stream.chunks()
                    ]
            finally:
                stream.close()
        return Head(name, offsets[0], offsets[-1] + 1, sequence, offset, known)

    async def forget_others(self, head: Head, offset: int) -> None:
        """Let go of those before this one, whose head is at `offset`.  Raises KafkaError."""
        await forget(self._topics.connection, self.heads, offset)
        await forget(self._topics.connection, self._topics.parts, head.first)
