"""The merge of partitions whose records arrive in small fetches. `test_packed_readings.py` has a real Kafka."""

from random import Random
from types import SimpleNamespace

import pytest
from aiokafka import TopicPartition

from triplewire.gates.connectors.transports.kafka_merge import PartitionMerger


class Backlog:
    """A consumer that returns a few records of one partition for each fetch."""

    def __init__(self, rng, record_count):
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

    async def getmany(self, *partitions, **_):
        for partition in partitions:
            if records := self._records[partition][self._positions[partition] :][: self._rng.randint(1, 20)]:
                self._positions[partition] += len(records)
                return {partition: records}
        return {}


@pytest.mark.parametrize("seed", range(3))
async def test_backlog_is_read_in_the_order_of_its_timestamps(seed):
    consumer, merger, timestamps = Backlog(Random(seed), 300), PartitionMerger(), []
    while records := await merger.read(consumer, {}):
        timestamps += [record.timestamp for record in records]
    assert timestamps == list(range(1, 301))
