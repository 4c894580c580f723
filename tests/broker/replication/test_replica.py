"""Tests that brokers which share a journal on a real Kafka apply each update once, whatever happens to the writer."""

from __future__ import annotations

import json
import os
import random
import signal
import threading
import time
from pathlib import Path

import httpx
import pytest
from aiokafka import AIOKafkaConsumer, TopicPartition
from pyoxigraph import Literal, NamedNode, Quad
from support.bundles import post_keyless_bundle, summarize
from support.following import PREFIX, dataset, following, rows, update
from support.idempotency import assert_replayed, send_keyed_requests
from support.kafka_topics import create_journal_topics, produce, replay_recorded_messages
from support.sharing import (
    BundlingClient,
    CountingClient,
    FailoverSubscription,
    SharedDatasetCluster,
    send_update,
    wait_for_same_dataset,
    wait_for_updates,
)
from support.subscriber import Subscriber, values
from support.waiting import wait_until

from triplewire.broker.journal.record import JournalRecord, encode_record
from triplewire.broker.model import QuadDelta

# On a busy machine, Kafka takes a minute to start.
pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
SEED = int(os.environ.get("TRIPLEWIRE_SEED", "1"))


def test_every_broker_of_a_cluster_accepts_updates_and_all_reach_the_same_dataset(sharing):
    sharing.start(3)
    update(sharing.brokers[0], "INSERT DATA { :a :p [ :q 1 ] . GRAPH :g { :b :p 'x'@en } } ; CREATE GRAPH :empty")
    for number in range(9):
        broker = sharing.brokers[number % 3]
        response = update(broker, f"DELETE WHERE {{ :c :p ?o }} ; INSERT DATA {{ :c :p {number} }}", quads="")
        assert rows(broker, "SELECT ?o { :c :p ?o }") == [str(number)]
        assert response.json()["quads"]["added"][0]["object"]["value"] == str(number)
    for number, broker in enumerate(sharing.brokers):
        graph = f"{broker.http}/rdf-graph-store?graph=urn:g{number}"
        turtle = {"Content-Type": "text/turtle"}
        assert httpx.put(graph, content="<urn:s> <urn:p> 1 .", headers=turtle).status_code == 201
        assert "urn:s" in httpx.get(graph).text
        invalid_response = httpx.post(f"{broker.http}/update", data={"update": "INSERT DATA { oops"})
        assert invalid_response.status_code == 400
    assert len(wait_for_same_dataset(sharing.brokers)) > 6


@pytest.mark.parametrize("disk_count", [0, 2, 3])
@pytest.mark.parametrize("takeovers", [2, pytest.param(30, marks=[pytest.mark.soak, pytest.mark.timeout(3600)])])
def test_updates_apply_exactly_once_while_writers_are_killed_or_paused(sharing, takeovers, disk_count, tmp_path):
    rng = random.Random(SEED)
    sharing.configure("store.flush_s=1")
    directories = [tmp_path / str(number) if number < disk_count else None for number in range(3)]
    directory_by_url = {sharing.start(data=directory).http: directory for directory in directories}
    names = [f"c{number}" for number in range(8)]
    update(sharing.brokers[0], f"INSERT DATA {{ {' '.join(f':{name} :n 0 .' for name in names)} }}")
    done = threading.Event()
    clients = [CountingClient(sharing, name, random.Random(rng.random()), done) for name in names[:5]]
    clients += [BundlingClient(sharing, name, random.Random(rng.random()), done) for name in names[5:]]
    for client in clients:
        client.start()
    first, second, third = sharing.brokers
    orders = (first, second, third), (second, third, first), (third, first, second)
    folded = [FailoverSubscription(brokers, "SELECT ?s ?n { ?s :n ?n }") for brokers in orders]
    for number in range(takeovers):
        wait_for_updates(clients, rng.randint(20, 100))
        writer = sharing.writer()
        if number % 2:
            sharing.kill(writer)
            sharing.writer(but=writer)
            wait_for_updates(clients, 1)
            sharing.start(port=int(writer.http.rpartition(":")[2]), data=directory_by_url[writer.http])
        else:
            writer.process.send_signal(signal.SIGSTOP)
            sharing.brokers.remove(writer)
            sharing.writer(but=writer)
            wait_for_updates(clients, 1)
            writer.process.send_signal(signal.SIGCONT)
            sharing.brokers.append(writer)
    wait_for_updates(clients, 5)
    done.set()
    for client in clients:
        client.join(60)
        assert not client.is_alive()
    wait_for_same_dataset(sharing.brokers)
    expected = sorted((f"http://example.org/{client.called}", str(client.made)) for client in clients)
    for broker in sharing.brokers:
        assert [tuple(row.split(",")) for row in rows(broker, "SELECT ?s ?n { ?s :n ?n }")] == expected
    deadline = time.monotonic() + 60
    for folded_results in folded:
        while sorted(folded_results.rows.elements()) != expected:
            assert time.monotonic() < deadline, (folded_results.rows, expected)
            time.sleep(0.05)
        folded_results.close()


def test_new_broker_restores_the_data_and_idempotency_keys_from_a_snapshot(kafka):
    sharing = SharedDatasetCluster(kafka, "journal.snapshot_bytes=20000", "journal.keep_s=0")
    try:
        broker = sharing.start()
        headers = {"Content-Type": "application/sparql-update", "Idempotency-Key": "me:1"}
        first = {
            "content": f"{PREFIX} INSERT {{ :a :made ?now }} WHERE {{ BIND(NOW() AS ?now) }}",
            "headers": headers,
        }
        assert httpx.post(f"{broker.http}/update", **first).status_code == 200
        in_snapshot = send_keyed_requests(broker, "early")
        for number in range(20):
            update(broker, f"INSERT DATA {{ GRAPH :g{number % 3} {{ :n{number} :p '{'x' * 2000}', [] }} }}")
        deadline = time.monotonic() + 60
        while following(broker)["snapshots"] < 1 or not first_retained_offset(kafka, sharing.topic):
            assert time.monotonic() < deadline, broker.log
            time.sleep(0.1)
        update(broker, "DELETE WHERE { GRAPH :g1 { ?s ?p ?o } }")
        newcomer = sharing.start()
        assert following(newcomer)["snapshots"] == 1
        forwarded = send_keyed_requests(newcomer, "late")
        assert_replayed(newcomer, "late", forwarded)
        wait_for_same_dataset(sharing.brokers)
        sharing.kill(broker)
        assert_replayed(newcomer, "early", in_snapshot)
        assert_replayed(newcomer, "late", forwarded)
        assert httpx.post(f"{newcomer.http}/update", **first).status_code == 200
        assert len(rows(newcomer, "SELECT ?t { :a :made ?t }")) == 1
    finally:
        sharing.stop()


def test_paused_broker_catches_up_from_a_snapshot_without_sending_subscribers_duplicate_rows(kafka):
    """The topic has deleted the missed records, and the snapshot was taken during updates."""
    sharing = SharedDatasetCluster(kafka, "journal.snapshot_bytes=20000", "journal.keep_s=0")
    try:
        writer, names = sharing.start(), [f"c{number}" for number in range(4)]
        update(writer, f"INSERT DATA {{ {' '.join(f':{name} :n 0 .' for name in names)} }}")
        sleeper = sharing.start()
        with Subscriber(sleeper.ws) as subscriber:
            notified = subscriber.subscribe(PREFIX + "SELECT ?s ?n { ?s :n ?n }")
            sleeper.process.send_signal(signal.SIGSTOP)
            sharing.brokers.remove(sleeper)
            done = threading.Event()
            clients = [CountingClient(sharing, name, random.Random(SEED), done) for name in names]
            try:
                for client in clients:
                    client.start()
                while following(writer)["snapshots"] < 2:
                    wait_for_updates(clients, 1)
                done.set()
                for client in clients:
                    client.join(60)
            finally:
                sharing.brokers.append(sleeper)
                sleeper.process.send_signal(signal.SIGCONT)
            wait_for_same_dataset(sharing.brokers)
            assert following(sleeper)["snapshots"] >= 1
            update(writer, "INSERT DATA { :last :n -1 }")
            current_rows = values(notified["addedResults"])
            while "-1" not in [row["n"] for row in current_rows]:
                notified = subscriber.notification()
                for row in values(notified["removedResults"]):
                    current_rows.remove(row)
                current_rows += values(notified["addedResults"])
        assert sorted(int(row["n"]) for row in current_rows) == sorted([-1, *(client.made for client in clients)])
    finally:
        sharing.stop()


def first_retained_offset(kafka, topic):
    """Return the first offset that the topic retains."""
    import asyncio

    async def fetch_offset():
        async with AIOKafkaConsumer(bootstrap_servers=kafka.address) as reader:
            partition = TopicPartition(topic, 0)
            return (await reader.beginning_offsets([partition]))[partition]

    return asyncio.run(fetch_offset())


def update_with_retry(broker, text):
    """Send an idempotent update until it succeeds, as a short `follow.timeout_s` may refuse any attempt."""
    deadline = time.monotonic() + 120
    while not httpx.post(f"{broker.http}/update", data={"update": PREFIX + text}).is_success:
        assert time.monotonic() < deadline, broker.log


def test_unconfirmed_update_is_rolled_back_unseen_and_reported_as_unknown(sharing, kafka):
    sharing.configure("follow.timeout_s=2")
    writer = sharing.start()
    update_with_retry(writer, "INSERT DATA { :a :p 1 }")
    replica = sharing.start()
    with Subscriber(writer.ws) as subscriber:
        subscriber.subscribe(PREFIX + "SELECT ?o { :a :p ?o }")
        kafka.kill()
        try:
            for broker, code in (writer, "outcome_unknown"), (replica, "not_the_writer"):
                refused = send_update(broker, "INSERT DATA { :a :p 99 }")
                assert rows(broker, "SELECT ?o { :a :p ?o }") == ["1"]
                assert (refused.status_code, refused.json()["error"]) == (503, code)
                assert refused.headers["Retry-After"]
        finally:
            kafka.go_on()
        update_with_retry(writer, "INSERT DATA { :a :p 2 }")
        while not (added := values(subscriber.notification()["addedResults"])):
            pass
        assert added == [{"o": "2"}]
    wait_for_same_dataset(sharing.brokers)
    assert rows(replica, "SELECT ?o { :a :p ?o }") == ["1", "2"]


@pytest.mark.parametrize("text", ["INSERT DATA { :door :is 'closed' }", "DROP GRAPH :new"])
@pytest.mark.parametrize("is_bundle", [False, True])
def test_replaced_writer_does_not_answer_from_its_outdated_copy(sharing, kafka, text, is_bundle):
    """In the outdated copy, the first update changes nothing, and the second fails."""
    writer = sharing.start()
    update(writer, "INSERT DATA { :door :is 'closed' }")
    wait_until(lambda: following(writer)["snapshots"])
    door, is_, new = (NamedNode(f"http://example.org/{name}") for name in ("door", "is", "new"))
    change = QuadDelta(frozenset([Quad(door, is_, door, new)]), frozenset([Quad(door, is_, Literal("closed"))]))
    record = encode_record(JournalRecord.from_delta(change, 2, int(time.time() * 1000), ""))
    produce(kafka, sharing.topic, [{"value": record}], transactional_id=sharing.topic)  # as a new writer would
    if is_bundle:
        texts = [PREFIX + text, "INSERT DATA { [] <urn:p> 1 }", "wrong", "CLEAR ALL"]
        outcomes = []
        while len(outcomes) < 3:  # a slow broker ends a bundle early
            outcomes += post_keyless_bundle(f"{writer.http}/update", texts[len(outcomes) :])
        assert summarize(outcomes) == [int(text.startswith("INSERT")), 1, 400]
        assert len(rows(writer, "SELECT ?s { ?s <urn:p> 1 }")) == 1
    else:
        quads = update(writer, text, quads="").json()["quads"]
        assert len(quads["added"] + quads["removed"]) == 1


def test_topics_of_release_7e43873_are_read_whole(sharing, kafka):
    """The recording has a snapshot, later records, and the dataset as that release reported it."""
    recording = json.loads(Path(__file__).with_name("topics_7e43873.json").read_text())
    create_journal_topics(kafka, sharing.topic)
    for suffix, partition, messages in recording["partitions"]:
        replay_recorded_messages(kafka, sharing.topic + suffix, partition, messages)
    broker = sharing.start()
    assert dataset(broker) == recording["dataset"]
    for key, text in recording["keyed_updates"].items():
        assert send_update(broker, text, {"Idempotency-Key": key}).headers["Idempotent-Replayed"] == "true"
    update(broker, "INSERT DATA { :after :the :upgrade }")
    assert len(dataset(sharing.start())) == len(recording["dataset"]) + 1
