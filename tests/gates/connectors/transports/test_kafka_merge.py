"""The merge of partitions whose records arrive in small fetches. `test_packed_readings.py` has a real Kafka."""

from random import Random
from types import SimpleNamespace

import pytest
from aiokafka import TopicPartition

from triplewire.gates.connectors.transports.kafka_merge import PartitionMerger


class Backlog:
    """A consumer that returns a few records of one partition for each fetch, after `delay` polls without any."""

    def __init__(self, rng, record_count, delay=0):
        self.offline_partitions = set()
        self.empty_poll_count = 0
        self._delay = delay
        self._remaining_delay = delay
        self._rng = rng
        self._records = {TopicPartition("readings", number): [] for number in range(3)}
        self._positions = dict.fromkeys(self._records, 0)
        for timestamp in range(1, record_count + 1):
            rng.choice(list(self._records.values())).append(SimpleNamespace(timestamp=timestamp))

    def assignment(self):
        return set(self._records)

    def last_stable_offset(self, partition):
        return len(self._records[partition])

    async def position(self, partition):
        return self._positions[partition]

    async def getmany(self, *partitions, timeout_ms, **_):
        if self._remaining_delay:
            self._remaining_delay -= bool(timeout_ms)
            return {}
        for partition in partitions:
            if partition.partition in self.offline_partitions:
                continue
            if records := self._records[partition][self._positions[partition] :][: self._rng.randint(1, 20)]:
                self._positions[partition] += len(records)
                self._remaining_delay = self._delay
                return {partition: records}
        self.empty_poll_count += bool(timeout_ms)
        return {}


async def read_timestamps(merger, consumer, count):
    timestamps = []
    for _ in range(2000):
        timestamps += [record.timestamp for record in await merger.read(consumer, {})]
        if len(timestamps) >= count:
            return timestamps
    pytest.fail("the merge is stuck")


@pytest.mark.parametrize("delay", [0, 4])
@pytest.mark.parametrize("seed", range(3))
async def test_backlog_is_read_in_the_order_of_its_timestamps(seed, delay):
    consumer = Backlog(Random(seed), 300, delay)
    assert await read_timestamps(PartitionMerger(timeout_s=5), consumer, 300) == list(range(1, 301))


async def test_partition_without_a_leader_is_awaited_once_and_merged_again_when_it_returns():
    consumer, merger = Backlog(Random(0), 900), PartitionMerger(timeout_s=5)
    consumer.offline_partitions = {0}
    before = await read_timestamps(merger, consumer, 200)
    assert before == sorted(before)
    assert consumer.empty_poll_count <= 6
    consumer.offline_partitions = set()
    after = await read_timestamps(merger, consumer, 900 - len(before))
    assert after == sorted(set(range(1, 901)).difference(before))
