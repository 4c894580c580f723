"""Tests that no result depends on how Spark splits the files, which changes with the size of the cluster."""

from __future__ import annotations

from contextlib import contextmanager

import pytest

from triplewire.clients.historic import map_to_quads

MAPPING = """
base = "http://e/"
sensor = {{ column = "$file" }}
source = {{ path = "in", format = "csv", multiline = {multiline} }}
time = {{ column = "at", zone = "Europe/Berlin" }}
observation = [{{ property = "t", value = "t" }}]
"""
# The rows of the two hours have the same text, so only their positions tell them apart.
NIGHT = "".join(f"2024-10-27 0{hour}:{minute}:00,7\n" for hour in (1, 2, 2, 3) for minute in ("00", "30"))


@contextmanager
def split_files_at(spark, byte_count):
    spark.conf.set("spark.sql.files.maxPartitionBytes", str(byte_count))
    try:
        yield
    finally:
        spark.conf.unset("spark.sql.files.maxPartitionBytes")


@pytest.mark.parametrize(("multiline", "has_jvm"), [("false", True), ("true", True), ("false", False)])
def test_repeated_hour_and_line_numbers_survive_a_change_of_the_splits(
    spark, tmp_path, monkeypatch, multiline, has_jvm
):
    monkeypatch.setattr("triplewire.clients.historic.sources.positions.has_jvm", lambda _: has_jvm)
    (tmp_path / "in").mkdir()
    for name in "abc":
        (tmp_path / "in" / f"{name}.csv").write_text(f"at,t\n{NIGHT}never,7\n")
    (tmp_path / "m.toml").write_text(MAPPING.format(multiline=multiline))
    with split_files_at(spark, 80):
        result = map_to_quads(spark, tmp_path / "m.toml")
    times = [row.object[12:17] for row in result.quads.where("predicate LIKE '%resultTime>'").collect()]
    assert sorted(times) == sorted(3 * [f"{hour:02}:{minute:02}" for hour in (23, 0, 1, 2) for minute in (0, 30)])
    with split_files_at(spark, 130):
        assert [row.line for row in result.rejected.collect()] == [10, 10, 10]
    assert result.notes == ()
