"""Tests that the draft, the dry run and Spark find the same schema in Parquet files that differ."""

from __future__ import annotations

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plan import override_source_paths
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.spark.internals import get_hadoop_configuration

READINGS = [("t", 20.0), ("t", 20.1), ("t", 20.2), ("rh", 55.5)]
FILES_BY_DRIFT = {
    "new column": [{"t": [20.0]}, {"t": [20.1]}, {"t": [20.2], "rh": [55.5]}],
    "new types": [{"t": [20], "rh": [None]}, {"t": pa.array([20.1], pa.float32())}, {"t": [20.2], "rh": [55.5]}],
}


def draft_lake(folder, files, time_unit="us"):
    """Write one file for each year, and return the drafted mapping."""
    for year, columns in enumerate(files, start=2022):
        partition = folder / "lake" / f"year={year}"
        partition.mkdir(parents=True)
        times = pa.array([f"{year}-01-01T00:00:00Z"]).cast(pa.timestamp(time_unit, "UTC"))
        pq.write_table(pa.table({"time": times, "sensor": ["s"], **columns}), partition / "part.parquet")
    (folder / "m.toml").write_text(draft_mapping(folder / "lake").text)
    return read_mapping(folder / "m.toml")


@pytest.mark.parametrize("drift", FILES_BY_DRIFT)
def test_column_that_starts_after_the_drafts_sample_is_drafted_and_read(tmp_path, monkeypatch, drift):
    monkeypatch.setattr("triplewire.clients.historic.short_mapping.record_sample._MAX_SAMPLED_VALUES", 1)
    readings = preview_files(draft_lake(tmp_path, FILES_BY_DRIFT[drift])).readings
    assert [(reading.property.rpartition("/")[2], float(reading.value)) for reading in readings] == READINGS


def test_column_with_numbers_and_texts_is_refused_with_its_file(tmp_path):
    with pytest.raises(SourceError, match=r"year=2023.*'t'"):
        draft_lake(tmp_path, [{"t": [1.5]}, {"t": ["warm"]}])


@pytest.mark.parametrize(
    ("drift", "time_unit", "is_remote"),
    [("new column", "us", False), ("new types", "us", False), ("new column", "ns", True), ("new types", "us", True)],
)
def test_spark_gives_the_quads_of_the_dry_run(spark, tmp_path, drift, time_unit, is_remote):
    mapping = draft_lake(tmp_path, FILES_BY_DRIFT[drift], time_unit)
    expected = {quad[:3] for quad in preview_files(mapping).quads}
    if is_remote:
        get_hadoop_configuration(spark).set(f"fs.viewfs.mounttable.{time_unit}.link./in", tmp_path.as_uri())
        mapping = override_source_paths(mapping, {mapping.sources[0].name: f"viewfs://{time_unit}/in/lake"})
    with map_to_quads(spark, mapping, force=True) as result:  # The draft asks whether the year may be left out.
        assert {row[:3] for row in result.quads.collect()} == expected
