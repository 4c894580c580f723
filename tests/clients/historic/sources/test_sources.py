"""Tests of opening a source as a table."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.sources import make_file_splits_deterministic, open_source_table

PINNED = "spark.sql.files.minPartitionNum"


def test_unknown_format_is_rejected_with_valid_choices(spark):
    with pytest.raises(SourceError, match="xls: the format is not one of csv, json, jsonl, parquet, orc, items"):
        open_source_table(spark, MappingSource("s", "x.xls", "xls"))


def test_spark_min_partition_number_is_set_to_default_parallelism_unless_configured(spark):
    before = spark.conf.get(PINNED, None)
    try:
        spark.conf.unset(PINNED)
        make_file_splits_deterministic(spark)
        assert spark.conf.get(PINNED) == str(spark.sparkContext.defaultParallelism)
        spark.conf.set(PINNED, "7")
        make_file_splits_deterministic(spark)
        assert spark.conf.get(PINNED) == "7"
    finally:
        spark.conf.unset(PINNED)
        if before is not None:
            spark.conf.set(PINNED, before)
