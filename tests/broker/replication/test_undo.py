"""Finding and undoing a record through a follower, and through brokers on Kafka."""

from __future__ import annotations

import asyncio
import json

import httpx
import pytest
from support.following import dataset, rows, update
from support.kafka_topics import delete_records
from support.sharing import wait_for_same_dataset
from support.undoing import post_undo

from triplewire.broker.config import JournalConfig
from triplewire.broker.outbound.kafka import close_consumer
from triplewire.broker.replication import topic
from triplewire.clients import cli
from triplewire.clients.kafka.journal import KafkaJournalTopics, read_message_batches, read_partition_offset_range

pytestmark = pytest.mark.slow


def make_and_undo_mistake(broker, capsys):
    update(broker, "INSERT DATA { :room :name 'Cellar' ; :t 1 ; :shape [ :area 20 ] }")
    before = dataset(broker)
    form = {"update": "DELETE WHERE { <http://example.org/room> ?p ?o }"}
    httpx.post(f"{broker.http}/update", data=form).raise_for_status()
    update(broker, "INSERT DATA { :room :t 2 }")
    assert cli.run(["journal", "search", "--url", broker.http, "--since", "1h", "--format=json"]) == 0
    mistake = json.loads(capsys.readouterr().out.splitlines()[1])["sequence"]
    assert cli.run(["undo", str(mistake), "--url", broker.http, "--yes"]) == 0
    assert rows(broker, "SELECT ?v { :room :t|:name ?v }") == ["2", "Cellar"]
    assert cli.run(["undo", str(mistake), "--url", broker.http, "--yes", "--on-conflict", "overwrite"]) == 0
    assert dataset(broker) == before
    return mistake


def test_follower_forwards_the_search_and_the_undo(pair, capsys):
    follower = pair.follow()
    mistake = make_and_undo_mistake(follower, capsys)
    assert dataset(pair.leader) == dataset(follower)
    refusing = pair.follow("--set=follow.updates=refuse")
    assert post_undo(refusing, sequence=mistake).is_success
    assert post_undo(refusing, sequence=mistake, as_of=mistake).is_client_error


def test_replica_undoes_and_the_next_writer_recognizes_a_retry(sharing, kafka, capsys):
    sharing.start(2)
    writer = sharing.writer()
    (replica,) = [broker for broker in sharing.brokers if broker is not writer]
    mistake = make_and_undo_mistake(replica, capsys)
    wait_for_same_dataset(sharing.brokers)
    request = {"sequence": mistake + 3, "as_of": mistake + 3, "headers": {"Idempotency-Key": "once"}}
    first = post_undo(writer, **request).json()
    sharing.kill(writer)
    sharing.writer(but=writer)
    assert post_undo(replica, **request).json() == {"record": first["record"], "replayed": True}
    assert rows(replica, "SELECT ?v { :room :t ?v }") == ["2"]
    delete_records(kafka, sharing.topic)
    assert post_undo(replica, sequence=mistake).status_code == httpx.codes.GONE


def test_bisection_ends_shortly_before_each_record(sharing, monkeypatch):
    broker = sharing.start()
    for number in range(40):
        update(broker, f"INSERT DATA {{ :a :p {number} }}")
    monkeypatch.setattr(topic, "_MAX_SCANNED_OFFSETS", 4)
    topics = KafkaJournalTopics(JournalConfig(kafka=sharing.kafka.address, topic=sharing.topic))
    partition = topics.journal_records_partition

    async def check():
        consumer = await topics.open_consumer()
        try:
            start, end = await read_partition_offset_range(consumer, partition)
            batches = [batch async for batch in read_message_batches(consumer, partition, start, end)]
            offsets = [message.offset for batch in batches for message in batch if message.key is None]
            for sequence in (1, 2, 17, 39, 40):
                offset = await topic.find_offset_before_record(consumer, partition, sequence, start, end)
                assert 0 <= offsets[sequence - 1] - offset < 20
        finally:
            await close_consumer(consumer)

    asyncio.run(check())
