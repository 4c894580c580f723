"""Connectors on a real Kafka whose coordinator is still loading, or whose topics are compacted."""

from __future__ import annotations

import asyncio
import shutil
import subprocess

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.conn import create_conn
from aiokafka.protocol.fetch import FetchRequest
from aiokafka.record.memory_records import MemoryRecords
from support.kafka import require_kafka_jars
from support.kafka_relay import KafkaRelay
from support.kafka_topics import consume, create_topic, produce
from support.requirements import program
from support.waiting import until, wait_until

from triplewire.broker.config.connectors import OutputConfig
from triplewire.gates.connectors.events import OutputEvent
from triplewire.gates.connectors.transports.kafka import create_sink

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

COMPACT_AT_ONCE = {
    "cleanup.policy": "compact",
    "segment.ms": "100",
    "min.cleanable.dirty.ratio": "0",
    "delete.retention.ms": "0",
}
# Kafka's own producer starts a new epoch with each commit. Compaction keeps an epoch's only batch, even if it is empty.
JAVA_PRODUCER = """
import java.util.Map;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

public class Produce {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "transactional.id", "j");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(args[1], "key", "{\\"n\\": 0}"));
            producer.commitTransaction();
        }
    }
}
"""


@pytest.fixture(scope="module")
def relay(tmp_path_factory):
    running = KafkaRelay(tmp_path_factory.mktemp("kafka"), "log.cleaner.backoff.ms=200")
    yield running
    running.close()


def build_input(relay, topic):
    url = f"kafka://{relay.address}/{topic}"
    return {"url": url, "update": "INSERT DATA { [] <urn:n> ?n }", "bindings": {"n": "n"}, "client_id": topic}


def build_readings(numbers):
    return [{"key": b"%d" % number, "value": b'{"n": %d}' % number} for number in numbers]


async def test_output_waits_for_a_loading_coordinator_and_repeats_no_event(relay):
    config = OutputConfig(url=f"kafka://{relay.address}/events", timeout_s=120)
    events = [OutputEvent(n, f"run-{n}", "triplewire.added", "2026", None, b"%d" % n) for n in range(3)]
    for count in (2, 3):
        relay.loading_count = 3
        sink = create_sink("outputs.a", "/outputs/a", config, "triplewire-events")
        try:
            await sink.send(events[:count])
        finally:
            await sink.close()
    assert await asyncio.to_thread(consume, relay.kafka, "events") == [b"0", b"1", b"2"]
    assert not relay.loading_count


async def test_input_without_state_waits_for_a_loading_coordinator(relay, connector, readings, tmp_path):
    for numbers in (range(5), range(5, 10)):
        await asyncio.to_thread(produce, relay.kafka, "resumed", build_readings(numbers))
        relay.loading_count = 3
        async with connector("inputs", **build_input(relay, "resumed")) as health:
            await until(lambda: health()["taken"] >= 5)
        shutil.rmtree(tmp_path / "inputs")
    assert await readings() == [*range(10)]


async def test_tombstones_are_skipped_and_are_no_problem(relay, connector, readings):
    tombstones = [{"key": b"%d" % number, "value": None} for number in range(20)]
    await asyncio.to_thread(produce, relay.kafka, "deleted", [*build_readings([1]), *tombstones, *build_readings([2])])
    async with connector("inputs", **build_input(relay, "deleted")) as health:
        await until(lambda: health()["taken"] == 22)
        assert (health()["skipped"], health()["refused"], health()["set_aside"], health()["trouble"]) == (20, 0, 0, "")
    assert await readings() == [1, 2]


async def has_emptied_marker(kafka, topic):
    host, port = kafka.address.split(":")
    connection = await create_conn(host, int(port))
    try:
        response = await connection.send(FetchRequest(0, 0, 2**20, 0, [(topic, [(0, 0, 2**20)])]))
    finally:
        connection.close()
    ((_, (partition,)),) = response.topics
    batches = iter(MemoryRecords(partition[-1]).next_batch, None)
    return any(batch.is_control_batch and not list(batch) for batch in batches)


def write_topic_with_emptied_marker(kafka, topic, folder):
    create_topic(kafka, topic, 1, COMPACT_AT_ONCE)
    (folder / "Produce.java").write_text(JAVA_PRODUCER)
    command = [program("java"), "-cp", f"{require_kafka_jars()}/*", "Produce.java", kafka.address, topic]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)

    def replace_record():
        produce(kafka, topic, [{"key": b"key", "value": b'{"n": 1}'}])
        return asyncio.run(has_emptied_marker(kafka, topic))

    wait_until(replace_record)


async def test_input_reads_past_a_transaction_marker_that_compaction_has_emptied(relay, connector, readings, tmp_path):
    await asyncio.to_thread(write_topic_with_emptied_marker, relay.kafka, "compacted", tmp_path)
    await asyncio.to_thread(produce, relay.kafka, "compacted", build_readings([2]), "another-producer")
    async with connector("inputs", **build_input(relay, "compacted")) as health:
        while 2 not in await readings():
            assert not health()["trouble"]
            await asyncio.sleep(0.05)
    assert set(await readings()) == {1, 2}


async def test_offset_that_was_moved_into_an_open_transaction_counts(relay, connector, readings):
    address, partition = relay.kafka.address, TopicPartition("moved", 0)
    await asyncio.to_thread(produce, relay.kafka, "moved", build_readings([1]))
    async with AIOKafkaProducer(bootstrap_servers=address, transactional_id="moved") as producer:
        async with connector("inputs", **build_input(relay, "moved")) as health:
            await until(lambda: health()["taken"] == 1)
        await asyncio.to_thread(produce, relay.kafka, "moved", build_readings([2]))
        await producer.begin_transaction()
        last = await producer.send_and_wait("moved", b'{"n": 3}')
        async with AIOKafkaConsumer(bootstrap_servers=address, group_id="moved", enable_auto_commit=False) as operator:
            operator.assign([partition])
            await operator.commit({partition: last.offset + 1})  # as `--reset-offsets --to-latest` does
        async with connector("inputs", **build_input(relay, "moved")) as health:
            await until(lambda: health()["caught_up"])
            await producer.commit_transaction()
            await asyncio.to_thread(produce, relay.kafka, "moved", build_readings([4]))
            while 4 not in await readings():
                await asyncio.sleep(0.05)
            assert not health()["trouble"]
    assert await readings() == [1, 4]


async def test_output_repeats_no_batch_that_its_queue_has_failed_to_remove(relay):
    config = OutputConfig(url=f"kafka://{relay.address}/kept", timeout_s=120)
    events = [OutputEvent(n, f"run-{n}", "triplewire.added", "2026", None, b"%d" % n) for n in range(3)]
    sink = create_sink("outputs.a", "/outputs/a", config, "triplewire-kept")
    try:
        for count in (2, 2, 3):
            await sink.send(events[:count])
    finally:
        await sink.close()
    assert await asyncio.to_thread(consume, relay.kafka, "kept") == [b"0", b"1", b"2"]
