"""An input's position in a real Kafka topic, through stops, restores, takeovers and changes of the topic."""

from __future__ import annotations

import asyncio
import shutil
import time

import httpx
import pytest
from aiokafka import AIOKafkaProducer, TopicPartition
from aiokafka.admin import NewPartitions
from support.kafka_topics import administer, create_topic, delete_records, produce, recreate_topic
from support.numbered_readings import build_input_settings, fetch_readings, format_overrides
from support.running import RunningBroker
from support.sharing import SharedDatasetCluster
from support.waiting import until, wait_until

from triplewire.broker.backup.directory import back_up_directory

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


class Topic:
    """A new topic of numbered readings."""

    def __init__(self, kafka):
        self.kafka = kafka
        self.name = f"readings-{time.time_ns()}"
        self.settings = build_input_settings(f"kafka://{kafka.address}/{self.name}", client_id=self.name)
        self.settings |= {"update": "INSERT DATA { [] <urn:n> ?n }", "bindings": {"n": "$body"}}
        create_topic(kafka, self.name, 1)

    def send(self, numbers, partition=0, transactional_id=None):
        messages = [{"value": b"%d" % number, "partition": partition} for number in numbers]
        produce(self.kafka, self.name, messages, transactional_id)

    def read_group_offset(self):
        offsets = administer(self.kafka, lambda admin: admin.list_consumer_group_offsets(self.name))
        return getattr(offsets.get(TopicPartition(self.name, 0)), "offset", None)


@pytest.fixture
def topic(kafka):
    return Topic(kafka)


@pytest.fixture
def read(connector, topic):
    """Run the input until it has taken some messages, and return its health."""

    async def run(count):
        async with connector("inputs", **topic.settings) as health:
            await until(lambda: health()["taken"] >= count)
            return health()

    return run


async def test_deleted_records_are_counted_and_the_offset_is_committed(topic, read, readings):
    await asyncio.to_thread(topic.send, range(10))
    await read(10)
    assert await asyncio.to_thread(topic.read_group_offset) == 10
    await asyncio.to_thread(topic.send, range(10, 100))
    await asyncio.to_thread(delete_records, topic.kafka, topic.name, 0, 90)
    health = await read(10)
    assert (health["lost"], bool(health["trouble"])) == (80, True)
    assert await readings() == [*range(10), *range(90, 100)]


async def test_deleted_transaction_marker_is_no_loss(topic, read):
    await asyncio.to_thread(topic.send, range(10), 0, topic.name)
    await read(10)
    await asyncio.to_thread(delete_records, topic.kafka, topic.name)
    await asyncio.to_thread(topic.send, [10])
    health = await read(1)
    assert (health["lost"], health["trouble"]) == (0, "")


async def test_input_without_state_continues_at_the_offset_of_its_group(topic, read, readings, tmp_path):
    await asyncio.to_thread(topic.send, range(10))
    await read(10)
    shutil.rmtree(tmp_path / "inputs")
    await asyncio.to_thread(topic.send, range(10, 15))
    await read(5)
    assert await readings() == [*range(15)]


async def test_topic_that_was_recreated_with_more_records_is_read_from_its_start(topic, read, readings):
    await asyncio.to_thread(topic.send, range(10))
    await read(10)
    await asyncio.to_thread(recreate_topic, topic.kafka, topic.name)
    await asyncio.to_thread(topic.send, range(10, 40))
    assert (await read(30))["trouble"]
    assert await readings() == [*range(40)]


async def test_running_input_follows_a_recreated_topic_and_new_partitions(topic, connector, readings):
    await asyncio.to_thread(topic.send, range(10))
    async with connector("inputs", **topic.settings) as health:
        await until(lambda: health()["taken"] == 10)
        await asyncio.to_thread(recreate_topic, topic.kafka, topic.name)
        await asyncio.to_thread(topic.send, range(10, 15))
        await until(lambda: health()["taken"] == 15)
        more = {topic.name: NewPartitions(3)}
        await asyncio.to_thread(administer, topic.kafka, lambda admin: admin.create_partitions(more))
        await asyncio.to_thread(topic.send, range(15, 20), 2)
        await until(lambda: health()["taken"] == 20)
    assert await readings() == [*range(20)]


async def test_silent_kafka_is_reported_until_it_responds(topic, connector, readings):
    await asyncio.to_thread(topic.send, [0])
    async with connector("inputs", **topic.settings, timeout_s=3.0) as health:
        await until(lambda: health()["taken"] == 1)
        topic.kafka.pause()
        try:
            await until(lambda: topic.kafka.address in health()["trouble"])
        finally:
            topic.kafka.resume()
        await asyncio.to_thread(topic.send, [1])
        await until(lambda: health()["taken"] == 2 and not health()["trouble"])
    assert await readings() == [0, 1]


def test_backup_under_load_continues_exactly(topic, tmp_path):
    count = 3000
    overrides = [f"--set={each}" for each in format_overrides("inputs", {"a": topic.settings})]
    topic.send(range(count))

    def read_all(folder, action=lambda: None):
        broker = RunningBroker.start("--data", str(tmp_path / folder), *overrides, memory=False)
        try:
            wait_until(lambda: httpx.get(f"{broker.http}/health").json()["inputs"]["taken"] or fetch_readings(broker))
            action()
            wait_until(lambda: count - 1 in fetch_readings(broker))
            assert fetch_readings(broker) == [*range(count)]
        finally:
            broker.stop()

    read_all("data", lambda: back_up_directory(tmp_path / "data", tmp_path / "backup", None, complete=True))
    # This is the worst case of a slow backup: the input's file is far ahead of the journal.
    shutil.copytree(tmp_path / "backup", tmp_path / "slow", ignore=shutil.ignore_patterns("inputs"))
    shutil.copytree(tmp_path / "data" / "inputs", tmp_path / "slow" / "inputs")
    read_all("backup")
    read_all("slow")


def test_next_writer_continues_exactly_after_a_kill(kafka, topic):
    count, cluster = 1200, SharedDatasetCluster(kafka)
    cluster.configure(*format_overrides("inputs", {"a": topic.settings}))
    try:
        cluster.start(2)
        writer = cluster.writer()
        topic.send(range(count))
        wait_until(lambda: cluster.health(writer)["inputs"]["taken"] > 600)
        cluster.kill(writer)
        (successor,) = cluster.brokers
        wait_until(lambda: count - 1 in fetch_readings(successor))
        assert fetch_readings(successor) == [*range(count)]
        wait_until(lambda: topic.read_group_offset() == count)
    finally:
        cluster.stop()


async def test_backlog_arrives_in_bounded_fetches_also_with_a_record_above_the_bound(kafka_relay, connector, readings):
    kafka = kafka_relay.kafka
    await asyncio.to_thread(create_topic, kafka, "backlog", 6, {"max.message.bytes": "2000000"})
    async with AIOKafkaProducer(bootstrap_servers=kafka.address, max_request_size=2_000_000) as producer:
        for number in range(60):
            padding = [("padding", bytes(1_500_000 if number == 31 else 100_000))]
            await producer.send_and_wait("backlog", b"%d" % number, partition=number % 6, headers=padding)
    settings = build_input_settings(f"kafka://{kafka_relay.address}/backlog")
    settings |= {"update": "INSERT DATA { [] <urn:n> ?n }", "bindings": {"n": "$body"}}
    async with connector("inputs", **settings) as health:
        await until(lambda: health()["taken"] >= 60)
    assert await readings() == list(range(60))
    assert kafka_relay.largest_response_bytes < 2_000_000
