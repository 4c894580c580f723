"""Tests of the journal and snapshot data sources in Spark."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from pyoxigraph import Store
from pyspark.errors import PySparkException
from support.archives import read_archive_rows, read_journal_rows, start_persistent_broker
from support.spark import describe_plans
from support.value_histories import EX, VALUES, backfill, edit, set_value

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.snapshot_writer import take_snapshot
from triplewire.clients.historic.journal.source import (
    JOURNAL_SPARK_FORMAT_NAME,
    SNAPSHOT_SPARK_FORMAT_NAME,
    register_spark_data_sources,
)

from ..histories import append_records

PAST = datetime.now(UTC) - timedelta(hours=1)
SMALL_JOURNAL = JournalConfig(segment_bytes=1_000)


def test_batch_sources_read_record_ranges_and_snapshots(spark, tmp_path):
    register_spark_data_sources(spark)
    append_records(tmp_path, PAST, 30, SMALL_JOURNAL)
    read = spark.read.format(JOURNAL_SPARK_FORMAT_NAME).option("data", str(tmp_path))
    everything = read.load()
    assert everything.rdd.getNumPartitions() > 3
    assert read_archive_rows(everything) == read_journal_rows(tmp_path)
    some = read.option("after", "10").option("upto", "12").load()
    assert read_archive_rows(some) == [row for row in read_journal_rows(tmp_path) if 10 < row[0] <= 12]
    journal = Journal.open(tmp_path, SMALL_JOURNAL)
    store = Store()
    store.update("INSERT DATA { <a:a> <a:b> 'x' }")
    take_snapshot(journal, store, SMALL_JOURNAL, PAST.timestamp())
    journal.close()
    read = spark.read.format(SNAPSHOT_SPARK_FORMAT_NAME).option("data", str(tmp_path))
    (row,) = read.option("snapshot", "30").load().collect()
    assert (row.sequence, row.added, row.graph, row.subject, row.object) == (30, True, None, "<a:a>", '"x"')
    with pytest.raises(PySparkException, match="snapshot 4 no longer exists"):
        read.option("snapshot", "4").load().collect()


def test_token_does_not_appear_in_query_plan(spark, tmp_path):
    """Spark shows and logs query plans."""
    register_spark_data_sources(spark)
    append_records(tmp_path, PAST, 1)
    frame = (
        spark.read.format(JOURNAL_SPARK_FORMAT_NAME).option("data", str(tmp_path)).option("token", "very-secret").load()
    )
    assert frame.count() == 2
    assert "very-secret" not in describe_plans(frame)
    assert JOURNAL_SPARK_FORMAT_NAME in describe_plans(frame)


@pytest.mark.slow
def test_stream_reader_passes_over_edits_of_histories(tmp_path):
    from triplewire.clients.historic.journal.limited_stream import LimitedStreamReader  # needs a recent PySpark

    with start_persistent_broker(tmp_path, *VALUES) as broker:
        set_value(broker, "a", 1)
        backfill(broker, "values", [("b", "2020-01-01T00:00:00Z", 5)])
        edit(broker, "rename", "values", key=f"{EX}b", new_key=f"{EX}c")
        edit_id = edit(broker, "delete", "values", key=f"{EX}c")["edit"]
        set_value(broker, "a", 2)
        edit(broker, "undo", "values", edit=edit_id)
        for options in {"url": broker.http}, {"data": str(tmp_path)}:
            reader = LimitedStreamReader(options)
            reader.prepareForTriggerAvailableNow()
            start = reader.initialOffset()
            end = reader.latestOffset(start, reader.getDefaultReadLimit())
            assert end["sequence"] == 6
            assert read_changes(reader, start, end) == [(1, True), (5, False), (5, True)]
            assert read_changes(reader, end | {"sequence": 1}, end | {"sequence": 4}) == []


def read_changes(reader, start, end):
    """Read a batch as Spark would, and return each row's sequence number and whether the row is an addition."""
    batches = [batch for partition in reader.partitions(start, end) for batch in reader.read(partition)]
    return [(row["sequence"], row["added"]) for batch in batches for row in batch.to_pylist()]
