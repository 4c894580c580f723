"""Where a Kafka input continues, with a real journal and state file. `test_kafka_source.py` adds Kafka itself."""

from __future__ import annotations

import shutil
from contextlib import asynccontextmanager, closing

import pytest
from support.scheduling import SchedulerHarness
from support.stores import embedded

from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import Forbidden
from triplewire.broker.model import Update
from triplewire.gates.connectors.inputs.applied_keys import AppliedKeys
from triplewire.gates.connectors.inputs.attempts import Attempts
from triplewire.gates.connectors.inputs.keyed_writes import KeyedWrites
from triplewire.gates.connectors.inputs.settings import InputSettings, SettingsSwitch
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.transports import kafka_positions
from triplewire.gates.connectors.transports.kafka_positions import KafkaPositions, PartitionOffsets

WHOLE = PartitionOffsets(0, 1000)


class Reader:
    """The part of an input that keeps its positions."""

    def __init__(self, scheduler, state):
        switch = SettingsSwitch(InputSettings(InputConfig(), None))
        self._scheduler = scheduler
        self._keys = AppliedKeys(KeyedWrites(scheduler, recognizes_keys=True, settings=switch), Attempts("a", switch))
        self.losses = state.losses
        self.positions = KafkaPositions("inputs.a", "t", state, self._keys)

    async def connect(self, *partitions, cluster_id="cluster", topic_id="first"):
        """Return the offsets at which the input continues."""
        await self.positions.load()
        await self.positions.match_topic(cluster_id, topic_id, dict(enumerate(partitions or [WHOLE])))
        return list(self.positions.next_offsets.values())

    async def read(self, end, partition=0, *, changes_data=True, is_acknowledged=True):
        """Apply the records before `end`, and return how many of them the store took for new."""
        new_count = 0
        for offset in range(self.positions.next_offsets[partition], end):
            key = self.positions.build_key(partition, offset)
            data = f"[] <urn:n> {offset}" if changes_data else ""
            result = await self._scheduler.submit(Update(f"INSERT DATA {{ {data} }}", idempotency_key=key))
            self._keys.record_result(key, result)
            new_count += not result.was_already_applied
        if is_acknowledged:
            self.positions.advance({partition: end})
            await self.positions.store()
        return new_count


@pytest.fixture
def start(tmp_path):
    """Run a `Reader` with the journal in the folder `data`, or without a journal."""

    @asynccontextmanager
    async def run(data="data"):
        with closing(embedded(data=data and str(tmp_path / data))) as store:
            scheduler = SchedulerHarness(store=store).scheduler
            try:
                with closing(InputConnectorStateFile(tmp_path / "a.db")) as state:
                    yield Reader(scheduler, state)
            finally:
                await scheduler.close()

    return run


@pytest.mark.parametrize("applied_count", [1, 2, 3, 37])
async def test_input_continues_after_the_records_that_only_the_journal_knows(start, applied_count):
    async with start() as reader:
        await reader.connect()
        await reader.read(5)
        await reader.read(5 + applied_count, is_acknowledged=False)
    async with start() as reader:
        assert await reader.connect() == [5 + applied_count]


@pytest.mark.parametrize("durable_count", [0, 1, 6])
async def test_input_goes_back_if_the_journal_has_lost_its_end(start, tmp_path, durable_count):
    async with start() as reader:
        await reader.connect(PartitionOffsets(20, 1000))
        await reader.read(20 + durable_count)
    shutil.copytree(tmp_path / "data", tmp_path / "earlier")
    async with start() as reader:
        await reader.connect()
        await reader.read(30)
        await reader.read(35, changes_data=False)
    async with start("earlier") as reader:
        assert await reader.connect(PartitionOffsets(0, 1000, 35, is_own_commit=True)) == [20 + durable_count]
        assert await reader.read(35) == 15 - durable_count


@pytest.mark.parametrize("data", ["data", ""])
async def test_records_without_a_journaled_key_are_not_read_again(start, data):
    async with start(data) as reader:
        await reader.connect()
        await reader.read(3)
        await reader.read(6, changes_data=False)
    async with start(data) as reader:
        assert await reader.connect() == [6]


async def test_input_skips_no_records_if_the_leader_forbids_the_lookup_of_keys(start, monkeypatch):
    refusals = [Forbidden("this follower may write only some graphs")] * 100

    async def refuse(*_):
        raise refusals.pop()  # the list ends a search that would go on for ever

    async with start() as reader:
        await reader.connect()
        await reader.read(3, changes_data=False)
    monkeypatch.setattr(KeyedWrites, "was_applied", refuse)
    async with start() as reader:
        assert await reader.connect() == [3]


async def test_input_stays_if_the_store_has_forgotten_an_old_key_name(start, monkeypatch):
    monkeypatch.setattr(kafka_positions, "FALLBACK_DURATION_S", 0)
    async with start() as reader:
        await reader.connect()
        await reader.read(3)
    async with start("other") as reader:
        assert await reader.connect() == [3]


async def test_key_of_one_partition_does_not_stand_for_the_records_of_another(start):
    async with start("") as reader:
        await reader.connect(WHOLE, WHOLE)
        assert (await reader.read(5, 0), await reader.read(3, 1)) == (5, 3)


@pytest.mark.parametrize(
    ("offsets", "identity", "expected_offset", "lost_count"),
    [
        pytest.param(WHOLE, {}, 5, None, id="expired group"),
        pytest.param(PartitionOffsets(0, 99, 50, is_own_commit=True), {}, 5, None, id="restored backup"),
        pytest.param(PartitionOffsets(0, 99, 50), {}, 50, None, id="moved ahead by another"),
        pytest.param(PartitionOffsets(0, 99, 2), {}, 5, None, id="outdated commit of another"),
        pytest.param(PartitionOffsets(5, 5), {}, 5, None, id="deleted after reading"),
        pytest.param(PartitionOffsets(45, 99), {}, 45, 40, id="deleted unread"),
        pytest.param(PartitionOffsets(0, 3), {}, 3, 0, id="truncated"),
        pytest.param(PartitionOffsets(0, 99, 5, is_own_commit=True), {"topic_id": "second"}, 0, 0, id="recreated"),
        pytest.param(PartitionOffsets(0, 99, 4, is_own_commit=True), {"cluster_id": "b"}, 4, None, id="mirror"),
        pytest.param(WHOLE, {"cluster_id": "b"}, 0, 0, id="new cluster"),
    ],
)
async def test_position_is_compared_with_the_topic(start, offsets, identity, expected_offset, lost_count):
    async with start("") as reader:
        await reader.connect()
        await reader.read(5)
        for _ in range(2):
            assert await reader.connect(offsets, **identity) == [expected_offset]
            assert (reader.losses.message_count if reader.losses.description else None) == lost_count
        assert await reader.read(expected_offset + 1) == 1


async def test_shorter_topic_without_an_id_is_read_from_its_start(start):
    async with start("") as reader:
        await reader.connect(topic_id="")
        await reader.read(5)
        assert await reader.connect(PartitionOffsets(0, 3), topic_id="") == [0]
        assert await reader.read(3) == 3


async def test_only_a_new_input_starts_at_the_oldest_record_without_a_loss(start):
    async with start("") as reader:
        first, second = PartitionOffsets(10, 99), PartitionOffsets(10, 99, 30, is_own_commit=True)
        assert await reader.connect(first, second) == [10, 30]
        assert not reader.losses.description
        assert await reader.connect(first, second, PartitionOffsets(7, 99)) == [10, 30, 7]
        assert reader.losses.message_count == 7
