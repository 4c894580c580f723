"""Tests of reading a journal from a real Kafka."""

from __future__ import annotations

import time

import pytest
from support.following import update
from support.sharing import SharedDatasetCluster

from triplewire.clients.cli import run
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.journal.options import JournalSourceOptions
from triplewire.clients.historic.journal.origin import JournalGap, JournalPosition, JournalReadError

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
UNLIMITED_BYTES = 1 << 40
SOSA = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "


@pytest.fixture
def sharing(kafka):
    brokers = SharedDatasetCluster(kafka, "journal.snapshot_bytes=3000", "journal.keep_s=0")
    yield brokers
    brokers.stop()


def create_origin(sharing):
    return JournalSourceOptions(url=f"kafka://{sharing.kafka.address}/{sharing.topic}").create_journal_source()


def expire_all_records(sharing):
    """Write a record that triggers a snapshot, and wait until the topic has no records left."""
    update(sharing.brokers[0], f"INSERT DATA {{ :long :p '{'x' * 3000}' }}")
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            create_origin(sharing).find_batch_end(JournalPosition(0, ""), UNLIMITED_BYTES)
        except JournalGap:
            return
        time.sleep(0.1)
    pytest.fail(sharing.brokers[0].log)


def test_kafka_journal_source_resumes_at_saved_position_and_raises_on_missing_records(sharing):
    origin = create_origin(sharing)
    with pytest.raises(JournalReadError, match="a topic of the journal does not exist"):
        origin.find_oldest_state()
    broker = sharing.start()
    for number in range(3):
        update(broker, f"INSERT DATA {{ :a :p {number} }}")
    first = origin.find_batch_end(origin.find_oldest_state().position, 1)
    last = origin.find_batch_end(first, UNLIMITED_BYTES)
    assert (first.sequence, last.sequence, origin.find_batch_end(last, UNLIMITED_BYTES)) == (1, 3, last)
    for place in (first, last._replace(sequence=1)):
        assert [record.sequence_number for record in origin.read_records(place, 3)] == [2, 3]
    for epoch in (f"{first.epoch}0", f"{UNLIMITED_BYTES}:1:0", "a-directory"):
        with pytest.raises(JournalGap, match="begin a new archive"):
            origin.find_batch_end(JournalPosition(1, epoch), UNLIMITED_BYTES)
    expire_all_records(sharing)
    for _ in range(2):  # First with an empty topic, then with a later record.
        with pytest.raises(JournalGap, match="no longer has record 4"):
            origin.find_batch_end(last, UNLIMITED_BYTES)
        update(broker, "INSERT DATA { :a :p 4 }")


def test_archive_from_kafka_includes_both_snapshot_data_and_later_topic_records(sharing, spark, tmp_path):
    broker, archive = sharing.start(), str(tmp_path / "archive")

    def observe(value):
        update(
            broker,
            f"{SOSA} INSERT DATA {{ :o{value} sosa:madeBySensor :s ; sosa:observedProperty :heat ;"
            f' sosa:resultTime "2020-05-04T10:{value}:00Z"^^xsd:dateTime ; sosa:hasSimpleResult {value} }}',
        )

    observe(10)
    expire_all_records(sharing)
    for value in (20, 45):
        observe(value)
        topic = f"{sharing.kafka.address}/{sharing.topic}"
        assert run(["archive", "write", "--kafka", topic, "--out", archive, "--once"]) == 0
    changes = Archive(spark, archive).read_changes().collect()
    assert len(changes) == 3 * 4 + 1
    assert {row.object.split('"')[1] for row in changes if "hasSimpleResult" in row.predicate} == {
        "10",
        "20",
        "45",
    }
