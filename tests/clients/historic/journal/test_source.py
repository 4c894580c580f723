"""Tests of the journal and snapshot data sources in Spark."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from pyoxigraph import Store
from pyspark.errors import PySparkException
from support.archives import read_archive_rows, read_journal_rows
from support.spark import describe_plans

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
