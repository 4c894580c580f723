"""Exactly-once delivery to and from a real Kafka."""

from __future__ import annotations

import asyncio
import random

import httpx
import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from support.applications import poll_until_equal, write_counter_profile
from support.running import RunningBroker
from support.waiting import until
from support.webhooks import accumulate_notifications

from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.model import Update
from triplewire.broker.wire.subscribe import decode_broker_message
from triplewire.gates.connectors.events import OutputEvent
from triplewire.gates.connectors.outputs.sink import EventDeliveryError
from triplewire.gates.connectors.transports.kafka import KafkaSink

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def events(*numbers):
    return [OutputEvent(n, f"run-{n}", "triplewire.added", "2026", f"k{n % 3}", str(n).encode()) for n in numbers]


def sink_to(kafka, topic, timeout_s=30.0):
    url = f"kafka://{kafka.address}/{topic}"
    config = OutputConfig(url=url, timeout_s=timeout_s)
    return KafkaSink("outputs.a", "/outputs/a", config, TopicAddress.parse(url), f"triplewire-{topic}")


async def send_with_retries(sink, sent, attempts=60):
    """Send events until they are delivered, as an output does. A newly started Kafka has no coordinators yet."""
    for _ in range(attempts):
        try:
            return await sink.send(sent)
        except EventDeliveryError:
            await asyncio.sleep(0.5)
    raise AssertionError("they can't be sent")


async def committed(kafka, topic, is_complete):
    """Read committed records until `is_complete(records)`, and add any surplus that follows them."""
    consumer = AIOKafkaConsumer(
        topic,
        bootstrap_servers=kafka.address,
        auto_offset_reset="earliest",
        isolation_level="read_committed",
    )
    await consumer.start()
    try:
        found = []
        while not is_complete(found):
            async with asyncio.timeout(60):
                found.append(await consumer.getone())
        rest = await consumer.getmany(timeout_ms=500)
        return found + [each for batch in rest.values() for each in batch]
    finally:
        await consumer.stop()


@pytest.mark.parametrize(("count", "size"), [(150, 10_000), (2, 500_000)], ids=["backlog", "large messages"])
async def test_sink_delivers_over_a_slow_uplink_what_takes_longer_than_its_timeout(kafka_relay, count, size):
    topic = f"slow-{count}"
    await send_with_retries(direct := sink_to(kafka_relay.kafka, topic), events(0))
    await direct.close()
    sent = [event._replace(body=random.Random(event.id).randbytes(size)) for event in events(*range(1, count + 1))]
    kafka_relay.upload_bytes_per_s = 200_000
    sink = sink_to(kafka_relay, topic, timeout_s=4.5)
    await send_with_retries(sink, sent, attempts=4)
    await sink.close()
    records = await committed(kafka_relay.kafka, topic, lambda found: len(found) > count)
    assert sorted(record.value for record in records) == sorted([b"0", *(event.body for event in sent)])


async def test_restarted_sink_does_not_resend_committed_events(kafka):
    sink = sink_to(kafka, "once")
    await send_with_retries(sink, events(0, 1, 2))
    await sink.send(events(3, 4))
    await sink.close()
    again = sink_to(kafka, "once")
    await again.send(events(3, 4, 5))
    await again.send(events(6))
    await again.close()
    found = await committed(kafka, "once", lambda records: len(records) == 7)
    assert [int(each.value) for each in found] == [*range(7)]
    assert (found[4].key, dict(found[4].headers)) == (
        b"k1",
        {
            "content-type": b"application/json",
            "ce_specversion": b"1.0",
            "ce_id": b"run-4",
            "ce_source": b"/outputs/a",
            "ce_type": b"triplewire.added",
            "ce_time": b"2026",
            "ce_partitionkey": b"k1",
        },
    )


async def create_topic(kafka, name, partitions=1, **settings):
    admin = AIOKafkaAdminClient(bootstrap_servers=kafka.address)
    await admin.start()
    try:
        await admin.create_topics([NewTopic(name, partitions, 1, topic_configs=settings)])
    finally:
        await admin.close()


async def test_input_accepts_gzip_lz4_snappy_and_zstd_compressed_records(kafka, connector, profile):
    codecs = ("gzip", "lz4", "snappy", "zstd")
    for codec in codecs:
        async with AIOKafkaProducer(bootstrap_servers=kafka.address, compression_type=codec) as producer:
            await producer.send_and_wait("compressed", codec.encode() * 500)
    update = profile("INSERT DATA { <urn:s> <urn:v> ?v }", v={})
    url = f"kafka://{kafka.address}/compressed"
    async with connector("inputs", url=url, bindings={"v": "$body"}, **update) as health:
        await until(lambda: health()["taken"] == len(codecs))
        assert (health()["refused"], health()["unchanged"]) == (0, 0)


async def test_bad_kafka_records_are_refused_while_the_valid_ones_are_stored(kafka, connector, profile, engine):
    await create_topic(kafka, "odd", **{"message.timestamp.after.max.ms": str(2**63 - 1)})
    async with AIOKafkaProducer(bootstrap_servers=kafka.address) as producer:
        for number in range(10):
            in_microseconds = 1_798_300_000_000_000 if number == 3 else None
            value = "1e9999999999999999999999" if number == 6 else number
            await producer.send_and_wait("odd", f'{{"v": {value}}}'.encode(), timestamp_ms=in_microseconds)
    update = profile("INSERT DATA { <urn:s> <urn:v> ?v ; <urn:at> ?at }", v={}, at={})
    url = f"kafka://{kafka.address}/odd"
    async with connector("inputs", url=url, bindings={"at": "$time"}, **update) as health:
        await until(lambda: health()["taken"] == 10)
        assert health()["refused"] == 2
    rows = await engine.whole("SELECT ?v { ?s <urn:v> ?v }")
    assert sorted(int(row[0].value) for row in rows) == [0, 1, 2, 4, 5, 7, 8, 9]


async def test_events_without_a_key_stay_in_order(kafka):
    await create_topic(kafka, "ordered", partitions=3)
    sink = sink_to(kafka, "ordered")
    await send_with_retries(sink, [event._replace(partition_key=None) for event in events(*range(41))])
    await sink.close()
    records = await committed(kafka, "ordered", lambda records: len(records) == 41)
    assert len({record.partition for record in records}) == 1
    assert [int(record.value) for record in records] == [*range(41)]


async def test_events_too_large_for_kafka_are_split_or_skipped_as_undeliverable(kafka, connector, engine):
    """The topic's limit is lower than `message_bytes`, and one row is beyond the producer's limit as well."""
    await create_topic(kafka, "small", **{"max.message.bytes": "50000"})
    rows = " ".join(f"<urn:s> <urn:v> {number} ." for number in range(1000))
    settings = {"url": f"kafka://{kafka.address}/small", "query": "SELECT ?v { ?s <urn:v> ?v }"}
    async with connector("outputs", **settings) as health:
        await until(lambda: health()["sent"] == 1)
        for data in (rows, f'<urn:s> <urn:v> "{"x" * 1_200_000}"', '<urn:s> <urn:v> "last"'):
            await engine.scheduler.submit(Update(f"INSERT DATA {{ {data} }}"))
        records = await committed(kafka, "small", lambda records: records and b"last" in records[-1].value)
        assert health()["set_aside"] == 1
    received = accumulate_notifications(decode_broker_message(record.value) for record in records)
    assert sorted(row[0].value for row in received.elements()) == sorted([*map(str, range(1000)), "last"])


async def test_sink_reports_a_kafka_outage_and_recovers(kafka):
    sink = sink_to(kafka, "away", 6.0)
    await send_with_retries(sink, events(0))
    kafka.stop()
    with pytest.raises(EventDeliveryError, match="kafka://127"):
        await sink.send(events(1))
    kafka.go_on()
    await send_with_retries(sink, events(1))
    await sink.close()
    records = await committed(kafka, "away", lambda records: len(records) == 2)
    assert [int(record.value) for record in records] == [0, 1]


@pytest.mark.parametrize("kills", [2, pytest.param(8, marks=pytest.mark.soak)])
async def test_killed_broker_neither_loses_nor_duplicates_kafka_messages(kafka, tmp_path, kills):
    place = f"kafka://{kafka.address}"
    settings = (
        *(
            f"--set=inputs.seen.{name}"
            for name in (f"url={place}/rooms{kills}", f"jsap={write_counter_profile(tmp_path)}", "id=SEEN")
        ),
        *(
            f"--set=outputs.all.{name}"
            for name in (f"url={place}/all{kills}", "query=SELECT ?n { <urn:a> <urn:seen> ?n }")
        ),
    )
    producer = AIOKafkaProducer(bootstrap_servers=kafka.address)
    await producer.start()
    rng, total = random.Random(5), str(250 * kills)

    def begun():
        return RunningBroker.start("--data", str(tmp_path / "data"), *settings, memory=False)

    broker = await asyncio.to_thread(begun)
    try:
        for _ in range(kills):
            for _ in range(250):
                await producer.send(f"rooms{kills}", b'{"room": "urn:a", "by": 1}')
            await producer.flush()
            await asyncio.sleep(3 * rng.random())
            broker.kill()
            broker = await asyncio.to_thread(begun)

        async def fetch_progress():
            async with httpx.AsyncClient(base_url=broker.http) as http:
                health = (await http.get("/health")).json()
                found = await http.post("/query", data={"query": "SELECT ?n { <urn:a> <urn:seen> ?n }"})
            rows = found.json()["results"]["bindings"]
            return [row["n"]["value"] for row in rows], health["outputs"]["waiting"]

        await poll_until_equal(fetch_progress, ([total], 0), 120)
    finally:
        await producer.stop()
        broker.stop()

    def has_final_count(records):
        rows = accumulate_notifications(decode_broker_message(record.value) for record in records)
        return [row[0].value for row in rows] == [total]

    records = await committed(kafka, f"all{kills}", has_final_count)
    assert [decode_broker_message(record.value).sequence for record in records] == [*range(len(records))]
    assert has_final_count(records)
