"""Blocking helpers that do to Kafka's topics what an operator or another program would."""

from __future__ import annotations

import asyncio
import base64
import contextlib

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic, RecordsToDelete

from .waiting import wait_until


def administer(kafka, operation):
    """Await `operation(admin_client)`, and return its result."""

    async def run():
        admin = AIOKafkaAdminClient(bootstrap_servers=kafka.address)
        try:
            await admin.start()
            return await operation(admin)
        finally:
            await admin.close()

    return asyncio.run(run())


def create_topic(kafka, name, partitions, settings=None):
    response = administer(kafka, lambda admin: admin.create_topics([NewTopic(name, partitions, 1, None, settings)]))
    assert not response.topic_errors[0][1], response


def recreate_topic(kafka, name):
    """Replace a topic by an empty one with one partition. A client's request may create that first."""
    administer(kafka, lambda admin: admin.delete_topics([name]))
    administer(kafka, lambda admin: admin.create_topics([NewTopic(name, 1, 1)]))
    wait_until(lambda: name in administer(kafka, lambda admin: admin.list_topics()))


def create_journal_topics(kafka, name, settings=None, snapshot_partitions=2):
    settings = {"retention.ms": "-1", **(settings or {})}
    create_topic(kafka, name, 1, settings)
    create_topic(kafka, f"{name}-snapshots", snapshot_partitions, settings)


def delete_records(kafka, topic, partition=0, before=-1):
    """Drop the start of a partition, as retention does. By default, drop all of it."""
    administer(kafka, lambda admin: admin.delete_records({TopicPartition(topic, partition): RecordsToDelete(before)}))


def produce(kafka, topic, messages, transactional_id=None):
    """Write messages, each given as the keyword arguments of aiokafka's `send`."""

    async def run():
        options = {"transactional_id": transactional_id, "enable_idempotence": True}
        async with (
            AIOKafkaProducer(bootstrap_servers=kafka.address, **options) as producer,
            producer.transaction() if transactional_id else contextlib.nullcontext(),
        ):
            await asyncio.gather(*[await producer.send(topic, **message) for message in messages])

    asyncio.run(run())


def consume(kafka, topic):
    """Return the values of the committed messages in a topic's first partition."""

    async def run():
        partition = TopicPartition(topic, 0)
        options = {"isolation_level": "read_committed", "auto_offset_reset": "earliest", "fetch_max_wait_ms": 20}
        async with AIOKafkaConsumer(bootstrap_servers=kafka.address, **options) as consumer:
            consumer.assign([partition])
            end_offset = (await consumer.end_offsets([partition]))[partition]
            values = []
            while await consumer.position(partition) < end_offset:
                values += [message.value for message in (await consumer.getmany(timeout_ms=50)).get(partition, ())]
            return values

    return asyncio.run(run())


def replay_recorded_messages(kafka, topic, partition, recorded):
    """Write messages at their recorded offsets. A gap between two of them is the end of a transaction."""
    if first_offset := recorded[0]["offset"]:  # the partition starts with the end of a deleted transaction
        produce(kafka, topic, [{"value": b"deleted", "partition": partition}] * (first_offset - 1), topic)
        delete_records(kafka, topic, partition, first_offset - 1)
    transactions = {}
    for index, message in enumerate(recorded):
        transactions.setdefault(message["offset"] - index, []).append(
            {
                "partition": partition,
                "key": message["key"] and message["key"].encode(),
                "value": base64.b64decode(message["value"]),
                "headers": [(name, value.encode()) for name, value in message["headers"].items()],
            }
        )
    for messages in transactions.values():
        produce(kafka, topic, messages, transactional_id=topic)
