"""Tests of reading a history into a Spark DataFrame."""

from datetime import UTC, datetime, timedelta

import pytest
from pyspark.sql import functions as F
from support.recorded_readings import GROUPS_QUERY, HOURLY
from support.value_histories import EX

from triplewire.clients import HistoryIncomplete, SparqlClient
from triplewire.clients.historic import read_points

pytestmark = pytest.mark.usefixtures("small_pages")

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
COLUMNS = [("key", "string"), ("time", "timestamp"), ("value", "double"), ("text", "string")]


@pytest.fixture
def distant_session(spark):
    """The session, in a time zone that is neither UTC nor that of the data."""
    previous_zone = spark.conf.get("spark.sql.session.timeZone")
    spark.conf.set("spark.sql.session.timeZone", "Pacific/Chatham")
    yield spark
    spark.conf.set("spark.sql.session.timeZone", previous_zone)


def test_frame_has_the_points_of_all_batches_at_their_instants(distant_session, recording, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.points._BYTES_PER_BATCH", 1)
    frame = read_points(distant_session, "observations", recording.leader, key=[f"{EX}a", f"{EX}b"])

    assert frame.dtypes == COLUMNS
    rows = frame.select("key", F.unix_micros("time"), "value").collect()
    assert [(key, EPOCH + timedelta(microseconds=time), value) for key, time, value in rows] == HOURLY


def test_texts_aggregates_and_empty_results_have_fixed_types(spark, recording):
    with SparqlClient(recording.leader) as client:
        mixed = read_points(spark, "observations", client, key=f"{EX}mixed")
        days = read_points(spark, "observations", client, key=f"{EX}a", every="P1D")
        empty = read_points(spark, "observations", client, key=[])

    assert [(row.value, row.text) for row in mixed.collect()][2:5:2] == [(1000, None), (None, f"{EX}open")]
    assert days.dtypes[2:] == [("count", "bigint"), ("min", "double"), ("max", "double"), ("mean", "double")]
    assert [row.mean for row in days.collect()] == [12, 36, 60]
    assert (empty.dtypes, empty.count()) == (COLUMNS, 0)


def test_missing_period_raises_during_the_call(spark, recording):
    with pytest.raises(HistoryIncomplete):
        read_points(spark, "observations", recording.follower)


def test_groups_have_labels_and_combined_aggregates(spark, recording):
    frame = read_points(
        spark, "observations", recording.leader, keys=GROUPS_QUERY, aggregates="increase", combine="sum"
    )

    assert frame.dtypes == [("group", "string"), ("time", "timestamp"), ("series", "bigint"), ("increase", "double")]
    assert [tuple(row) for row in frame.drop("time").collect()] == [("1", 1, 71), ("2", 2, 142)]
