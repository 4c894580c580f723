"""Tests of computing line numbers from split offsets and row indexes."""

from __future__ import annotations

from triplewire.clients.historic.parts.quarantine import add_line_numbers
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.table import SourceTable

LOCATION_SCHEMA = "file string, block bigint, place bigint"
SOURCE = MappingSource("s", "", "csv")


def collect_line_numbers(rows, table):
    return sorted((row.file, row.place, row.line) for row in add_line_numbers(rows, table).collect())


def test_line_number_counts_the_lines_in_earlier_spark_splits_of_the_same_file(spark):
    locations = [
        ("a", 100, 7),
        ("a", 100, 8),
        ("a", 0, 50),
        ("a", 0, 51),
        ("a", 0, 52),
        ("b", 0, 0),
        ("c", 0, 0),
    ]
    lines = spark.createDataFrame(locations, LOCATION_SCHEMA)
    rejected = [("a", 100, 8), ("a", 0, 50), ("b", 0, 0)]
    rows = spark.createDataFrame(rejected, LOCATION_SCHEMA)
    expected = [("a", 8, 5), ("a", 50, 1), ("b", 0, 1)]
    assert collect_line_numbers(rows, SourceTable(SOURCE, rows, lines)) == expected


def test_line_number_counts_every_line_of_preceding_multiline_rows(spark):
    lines = spark.createDataFrame(
        [("a", 0, 0, 1), ("a", 0, 1, 3), ("a", 0, 2, 1), ("b", 0, 0, 9)], f"{LOCATION_SCHEMA}, height int"
    )
    rows = spark.createDataFrame([("a", 0, 2), ("a", 0, 1), ("a", 0, 9)], LOCATION_SCHEMA)
    assert collect_line_numbers(rows, SourceTable(SOURCE, rows, lines)) == [
        ("a", 1, 2),
        ("a", 2, 5),
        ("a", 9, None),
    ]
