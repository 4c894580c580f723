"""The merge of a topic's partitions by the records' timestamps.

A producer that sets no key spreads the readings of one sensor over all partitions, and a rule can relate sensors with
different keys. The consumer drains one partition after the other, which in a backlog would make most readings late.

So a record is passed on only if each other partition has a later one waiting, or is known to have nothing more. On a
slow link, the missing records arrive one partition after the other. If none of them arrives for `timeout_s`, as when
a partition has no leader, the merge goes on without those partitions until they deliver again.
"""

from __future__ import annotations

import heapq
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from typing import Any

from aiokafka import AIOKafkaConsumer, TopicPartition

_MAX_RECORDS_PER_READ = 500
_POLL_TIMEOUT_MS = 1000


class PartitionMerger:
    """The records that one consumer has fetched, but that the input has not yet read."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_ms = timeout_s * 1000
        self._waited_ms = 0
        self._awaited_partitions: list[TopicPartition] = []
        self._stalled_partitions: set[TopicPartition] = set()
        self._queues: dict[TopicPartition, deque[Any]] = defaultdict(deque)

    async def read(self, consumer: AIOKafkaConsumer, known_ends: Mapping[int, int]) -> list[Any]:
        """Return the next records, or none after a while. The errors of `consumer` propagate."""
        partitions = sorted(consumer.assignment())
        if empty := [each for each in partitions if not self._queues[each]]:
            await self._fetch(consumer, empty, _POLL_TIMEOUT_MS if len(empty) == len(partitions) else 0)
        if not any(self._queues.values()):
            return []
        while awaited := [each for each in empty if await self._must_wait_for(consumer, each, known_ends)]:
            if awaited != self._awaited_partitions:
                self._awaited_partitions = awaited
                self._waited_ms = 0
            if not await self._fetch(consumer, awaited, _POLL_TIMEOUT_MS):
                self._waited_ms += _POLL_TIMEOUT_MS
                if self._waited_ms < self._timeout_ms:
                    return []
                self._stalled_partitions.update(awaited)
        self._awaited_partitions = []
        heads = [(queue[0].timestamp or 0, each) for each, queue in self._queues.items() if queue]
        heapq.heapify(heads)
        records: list[Any] = []
        while heads and len(records) < _MAX_RECORDS_PER_READ:
            _, partition = heapq.heappop(heads)
            queue = self._queues[partition]
            records.append(queue.popleft())
            if queue:
                heapq.heappush(heads, (queue[0].timestamp or 0, partition))
            elif await self._must_wait_for(consumer, partition, known_ends):
                break
        return records

    async def find_positions(self, consumer: AIOKafkaConsumer) -> dict[int, int]:
        """Return the next offset to read in each partition. It passes the markers of transactions."""
        positions = {each.partition: await consumer.position(each) for each in consumer.assignment()}
        return positions | {each.partition: queue[0].offset for each, queue in self._queues.items() if queue}

    async def _fetch(self, consumer: AIOKafkaConsumer, partitions: Sequence[TopicPartition], timeout_ms: int) -> bool:
        records_by_partition = await consumer.getmany(
            *partitions, timeout_ms=timeout_ms, max_records=_MAX_RECORDS_PER_READ
        )
        for partition, records in records_by_partition.items():
            self._queues[partition].extend(records)
            self._stalled_partitions.discard(partition)
        return bool(records_by_partition)

    async def _must_wait_for(
        self, consumer: AIOKafkaConsumer, partition: TopicPartition, known_ends: Mapping[int, int]
    ) -> bool:
        if self._queues[partition] or partition in self._stalled_partitions:
            return False
        end = max(known_ends.get(partition.partition, 0), consumer.last_stable_offset(partition) or 0)
        return bool(await consumer.position(partition) < end)


def list_end_offsets(consumer: AIOKafkaConsumer) -> dict[int, int]:
    """Return the end of each partition at its last fetch, or 0."""
    return {each.partition: consumer.last_stable_offset(each) or 0 for each in consumer.assignment()}
