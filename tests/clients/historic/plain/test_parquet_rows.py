"""Tests of Parquet files without Spark, and their comparison with Spark."""

from __future__ import annotations

import gzip
import sys
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pytest
from support.drafts import list_readings
from support.mapping_files import form

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.evaluation import format_quad
from triplewire.clients.historic.plain.preview import preview_files

pa = pytest.importorskip("pyarrow")
pq = pytest.importorskip("pyarrow.parquet")

NOON_NS = 1_704_110_400 * 10**9  # 2024-01-01T12:00Z
TIMES = {
    "instant": (pa.array([NOON_NS + 250_000_999], pa.timestamp("ns", "-07:00")), "2024-01-01T12:00:00.25Z"),
    "clock": (pa.array([NOON_NS // 10**6], pa.timestamp("ms")), "2024-01-01T11:00:00Z"),
    "date": (pa.array([date(2024, 1, 1)]), "2023-12-31T23:00:00Z"),
}


def write_mapping(folder, name, values=("v",), sensor='"s"', extra=""):
    observations = "".join(
        f'[[observation]]\nproperty = "p{number}"\nvalue = "{value}"\n{extra}\n' for number, value in enumerate(values)
    )
    return form(
        folder,
        f'base = "http://e/"\nsensor = {sensor}\n[source]\npath = "{name}"\n'
        f'[time]\ncolumn = "t"\nzone = "Europe/Berlin"\n{observations}',
    )


@pytest.mark.parametrize("kind", TIMES)
def test_instants_keep_their_offset_and_other_times_get_the_zone(tmp_path, kind):
    times, expected = TIMES[kind]
    pq.write_table(pa.table({"t": times, "v": pa.array([0.1], pa.float32())}), tmp_path / "a.parquet")
    assert list_readings(preview_files(write_mapping(tmp_path, "a.parquet"))) == [("s", "p0", expected, 0.1, "")]


@pytest.mark.parametrize("is_whole_file_gzipped", [True, False])
def test_name_with_gz_is_read_whether_the_file_or_its_columns_are_compressed(tmp_path, is_whole_file_gzipped):
    path = tmp_path / "a.parquet.gz"
    pq.write_table(pa.table({"t": TIMES["date"][0], "v": [7]}), path, compression="gzip")
    if is_whole_file_gzipped:
        path.write_bytes(gzip.compress(path.read_bytes()))
    assert [reading.value for reading in preview_files(write_mapping(tmp_path, path.name)).readings] == ["7.0E0"]


def test_damaged_file_missing_column_and_missing_library_are_errors(tmp_path, monkeypatch):
    path = tmp_path / "a.parquet"
    pq.write_table(pa.table({"t": TIMES["date"][0], "v": [7]}), path)
    with pytest.raises(SourceError, match=r"no column '\$\.w\.x'"):
        preview_files(write_mapping(tmp_path, path.name, ["$.w.x"]))
    path.write_bytes(path.read_bytes()[:-20])
    with pytest.raises(SourceError, match=r"a\.parquet"):
        preview_files(write_mapping(tmp_path, path.name))
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(SourceError, match=r"triplewire\[parquet\]"):
        preview_files(write_mapping(tmp_path, path.name))


@pytest.mark.parametrize("time_kind", ["instant", "clock", "int96"])
def test_partitioned_folder_gives_the_same_quads_as_spark(spark, tmp_path, time_kind):
    from triplewire.clients.historic import map_to_quads

    columns = {
        "t": pa.concat_arrays([TIMES.get(time_kind, TIMES["instant"])[0]] * 2),
        "room": pa.array(["a b", "c"]).dictionary_encode(),
        "single": pa.array([0.1, float("nan")], pa.float32()),
        "exact": pa.array([Decimal("12345678901234567890.120"), None], pa.decimal128(30, 3)),
        "long": [2**62 + 1, -1],
        "a.b": [12345678901.5, 1e-7],
        "nested": [{"x": 1.5, "list": [1, 2], "at": datetime(2024, 1, 1, tzinfo=UTC)}, None],
        "unused": [time(1, 2), None],
    }
    for partition in ("site=007", "site=8"):
        (tmp_path / "in" / partition).mkdir(parents=True)
        if time_kind != "instant":
            columns.pop("unused", None)  # Spark then reads the files as they are.
        path = tmp_path / "in" / partition / "part.parquet"
        pq.write_table(pa.table(columns), path, use_deprecated_int96_timestamps=time_kind == "int96")
    values = ["single", "exact", "long", "a.b", "$.nested.x", "$.nested.list[1]"]
    mapping = write_mapping(tmp_path, "in", values, '{ template = "s/{site}/{room}" }', 'datatype = "decimal"')
    preview = preview_files(mapping)
    with map_to_quads(spark, mapping) as mapped:
        assert set(map(format_quad, preview.quads)) == {
            " ".join([*filter(None, row), "."]) for row in mapped.quads.collect()
        }
    assert len(preview.readings) == 16
    assert {"0.1", "12345678901234567890.12", str(2**62 + 1)} <= {reading.value for reading in preview.readings}
