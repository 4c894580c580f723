"""The journal of brokers on a real Kafka as the origin of an archive."""

from __future__ import annotations

import time

import pytest
from support.following import rows, update
from support.sharing import Sharing

from triplewire.clients.cli import run
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.journal.options import JournalOptions
from triplewire.clients.historic.journal.place import JournalGap, OriginError, Place

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
ALL = 1 << 40
SOSA = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "


@pytest.fixture
def sharing(kafka):
    one = Sharing(kafka, "journal.snapshot_bytes=3000", "journal.keep_s=0")
    yield one
    one.stop()


def origin_of(sharing):
    return JournalOptions(url=f"kafka://{sharing.kafka.address}/{sharing.topic}").origin()


def forget(sharing):
    """One more record, by which a snapshot is due; then the topic has none."""
    update(sharing.brokers[0], f"INSERT DATA {{ :long :p '{'x' * 3000}' }}")
    until = time.monotonic() + 60
    while time.monotonic() < until:
        try:
            origin_of(sharing).end(Place(0, ""), ALL)
        except JournalGap:
            return
        time.sleep(0.1)
    pytest.fail(sharing.brokers[0].log)


def test_reading_goes_on_where_it_was_or_says_why_not(sharing):
    """Records that are forgotten, or are others by now, are never passed over."""
    origin = origin_of(sharing)
    with pytest.raises(OriginError, match="no broker has its journal there"):
        origin.beginning()
    broker = sharing.start()
    for number in range(3):
        update(broker, f"INSERT DATA {{ :a :p {number} }}")
    first = origin.end(origin.beginning().place, 1)
    last = origin.end(first, ALL)
    assert (first.sequence, last.sequence, origin.end(last, ALL)) == (1, 3, last)
    for place in (first, last._replace(sequence=1)):
        assert [record.sequence for record in origin.records(place, 3)] == [2, 3]
    for epoch in (f"{first.epoch}0", f"{ALL}:1:0", "a-directory"):
        with pytest.raises(JournalGap, match="begin a new archive"):
            origin.end(Place(1, epoch), ALL)
    forget(sharing)
    for _ in range(2):  # without any record, and with a later one
        with pytest.raises(JournalGap, match="forgotten record 4"):
            origin.end(last, ALL)
        update(broker, "INSERT DATA { :a :p 4 }")


def test_an_archive_and_its_rollups(sharing, spark, tmp_path):
    """One observation is in a snapshot only, one in the topic, and one comes after the first run."""
    broker, archive = sharing.start(), str(tmp_path / "archive")

    def observe(value):
        update(
            broker,
            f"{SOSA} INSERT DATA {{ :o{value} sosa:madeBySensor :s ; sosa:observedProperty :heat ;"
            f' sosa:resultTime "2020-05-04T10:{value}:00Z"^^xsd:dateTime ; sosa:hasSimpleResult {value} }}',
        )

    observe(10)
    forget(sharing)
    for value in (20, 45):
        observe(value)
        topic = f"{sharing.kafka.address}/{sharing.topic}"
        assert run(["history", "archive", "--kafka", topic, "--out", archive, "--once"]) == 0
    assert Archive(spark, archive).changes().count() == 3 * 4 + 1
    asked = ["--archive", archive, "--url", broker.http, "--from", "2020-05-04", "--statistic", "mean"]
    assert run(["history", "rollup", *asked]) == 0
    means = f"{SOSA} SELECT ?v {{ ?o sosa:hasSimpleResult ?v FILTER NOT EXISTS {{ ?o sosa:resultTime ?t }} }}"
    assert rows(broker, means) == ["25"]
