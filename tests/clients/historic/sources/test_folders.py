"""Tests that a folder is read whole or refused, in every format and on both engines."""

from __future__ import annotations

import json
import shutil
from urllib.parse import unquote

import pyarrow as pa
import pytest
from pyarrow import csv, orc, parquet
from support.mapping_files import form

from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.preview import extract_readings, preview_files
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.sources.partitions import Partitions
from triplewire.clients.historic.spark.internals import get_hadoop_configuration

LOGS = {
    "delta": "_delta_log/00000000000000000000.json",
    "iceberg": "metadata/v1.metadata.json",
    "hudi": ".hoodie/hoodie.properties",
}
ON_SPARK = pytest.mark.parametrize("read", [pytest.param("spark", marks=pytest.mark.slow)], indirect=True)


@pytest.fixture(params=["plain", pytest.param("spark", marks=pytest.mark.slow)])
def read(request, tmp_path):
    """Return a function that maps a source, and returns the sensor of each reading, and the notes."""

    def read_source(path="in", format_="parquet", sensor="room", settings=""):
        mapping = form(
            tmp_path,
            f'base = "http://e/"\nsensor = {{ column = "{sensor}" }}\ntime = {{ column = "t", zone = "UTC" }}\n'
            f'observation = [{{ property = "p", value = "v" }}]\n'
            f'[source]\npath = "{path}"\nformat = "{format_}"\n{settings}',
        )
        if request.param == "plain":
            preview = preview_files(mapping)
            readings, notes = preview.readings, preview.notes
        else:
            with map_to_quads(request.getfixturevalue("spark"), mapping) as mapped:
                readings, notes = extract_readings(mapped.quads.collect()), mapped.compiled.notes
        return sorted(unquote(reading.sensor.removeprefix("http://e/sensor/")) for reading in readings), notes

    return read_source


def write_text(path, text="{}"):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def write_reading(path, **columns):
    """Write one reading in the format of the path's suffix."""
    table = pa.table({"t": ["2024-01-01T00:00:00Z"], "v": [1.5], **columns})
    write_text(path, json.dumps(table.to_pylist()[0]))
    if write := {".parquet": parquet.write_table, ".orc": orc.write_table, ".csv": csv.write_csv}.get(path.suffix):
        write(table, str(path))


def pack(folder):
    shutil.make_archive(str(folder), "zip", folder)


@pytest.mark.parametrize("format_", ["csv", "jsonl", "parquet"])
def test_subfolders_and_links_are_read_and_hidden_data_is_named(read, tmp_path, format_):
    folders = ["in", "in/_kind=x", "in/older/2022", "linked"]
    for folder in [*folders, "in/_temporary", "in/_spare"]:
        write_reading(tmp_path / folder / f"a.{format_}", room=[folder])
    (tmp_path / "in/link").symlink_to(tmp_path / "linked")
    write_text(tmp_path / f"in/empty.{format_}", "")
    sensors, notes = read(format_=format_)
    assert sensors == folders
    assert "_spare" in notes[0]
    assert "_temporary" not in notes[0]


@pytest.mark.parametrize("path", ["in", "in/*", "in.zip"])
def test_partitions_keep_their_spelling_and_files_beside_them_are_read(read, tmp_path, path):
    for folder in ("room=1.1", "room=1.10", "older/room=007", "room=a%2Fb ü+50%/late"):
        write_reading(tmp_path / "in" / folder / "a.parquet")
    write_reading(tmp_path / "in/a.parquet", room=[8])
    write_text(tmp_path / "in/_common_metadata")
    pack(tmp_path / "in")
    assert read(path)[0] == ["007", "1.1", "1.10", "8", "a/b ü+50%"]


def test_partition_that_only_resembles_a_date_keeps_its_spelling(read, tmp_path):
    write_reading(tmp_path / "in/room=2024-W05/a.parquet")
    assert read()[0] == ["2024-W05"]
    # Spark casts each partition column to this type.
    partitions = Partitions(f"{tmp_path}/in", tmp_path.rglob("*.parquet"))
    assert partitions.types == {"room": "string"}


def test_partitions_give_times_and_ids_with_leading_zeros(read, tmp_path):
    for room in ("007", "7"):
        write_reading(tmp_path / f"in/t=2024-05-01/room={room}/a.parquet", t=["no time"])
    assert read()[0] == ["007", "7"]


@ON_SPARK
def test_orc_folder_is_read_whole(read, tmp_path):
    for folder in ("room=1.1", "older/room=1.10"):
        write_reading(tmp_path / "in" / folder / "a.orc")
    assert read(format_="orc")[0] == ["1.1", "1.10"]


@pytest.mark.skipif(int(pa.__version__.partition(".")[0]) < 21, reason="this PyArrow cannot write string views")
def test_string_types_can_be_mixed(read, tmp_path):
    for room, type_ in zip("abc", (pa.string(), pa.string_view(), pa.large_string()), strict=True):
        write_reading(tmp_path / f"in/{room}.parquet", room=pa.array([room], type_))
    assert read()[0] == ["a", "b", "c"]


def test_archived_files_with_one_name_keep_it(read, tmp_path):
    for year in (2023, 2024):
        write_reading(tmp_path / f"in/{year}/hall.csv", t=[f"{year}-01-01T00:00:00Z"])
    write_reading(tmp_path / "in/_spare.csv")
    pack(tmp_path / "in")
    sensors, (note,) = read("in.zip", "csv", "$file")
    assert sensors == ["hall", "hall"]
    assert "_spare.csv" in note


def test_files_out_of_reach_are_refused(read, tmp_path):
    write_reading(tmp_path / "in/a/near.csv")
    write_reading(tmp_path / "in/a/b/far.csv")
    with pytest.raises(SourceError, match=r"far\.csv"):
        read("in/**/*.csv", "csv", "$file")
    (tmp_path / "in/unmounted").symlink_to(tmp_path / "none")
    with pytest.raises(SourceError, match="unmounted"):
        read("in", "csv", "$file")


@pytest.mark.parametrize("kind", LOGS)
def test_table_with_a_log_is_refused_but_one_file_can_be_drafted(read, tmp_path, kind):
    write_reading(tmp_path / "in/table/data/a.parquet", room=["hall"])
    write_text(tmp_path / "in/table" / LOGS[kind])
    pack(tmp_path / "in")
    for path in ("in", "in/table", "in/table/data", "in/table/*/*.parquet", "in.zip"):
        with pytest.raises(SourceError, match=f'format = "{kind}"'):
            read(path)
        with pytest.raises(SourceError, match=f'format = "{kind}"'):
            draft_mapping(tmp_path / path)
    assert draft_mapping(tmp_path / "in/table/data/a.parquet").value_columns == ("v",)


@ON_SPARK
@pytest.mark.parametrize("has_jvm", [True, False])
@pytest.mark.parametrize("kind", LOGS)
def test_remote_table_with_a_log_is_refused(read, spark, tmp_path, monkeypatch, *, kind, has_jvm):
    monkeypatch.setattr("triplewire.clients.historic.sources.spark_folders.has_jvm", lambda _: has_jvm)
    write_reading(tmp_path / "a table/room=1/a.parquet")
    write_text(tmp_path / "a table" / LOGS[kind])
    mount = f"{kind}{has_jvm:d}"
    get_hadoop_configuration(spark).set(f"fs.viewfs.mounttable.{mount}.link./in", tmp_path.as_uri())
    with pytest.raises(SourceError, match=f'format = "{kind}"'):
        read(f"viewfs://{mount}/in/a table")


@ON_SPARK
def test_sparks_own_reader_keeps_spellings_and_skips_no_file(read, tmp_path):
    options = {"format_": "csv", "settings": "options = { header = true }"}
    for room in ("1.1", "1.10"):
        write_reading(tmp_path / f"in/room={room}/a.csv")
    assert read(**options)[0] == ["1.1", "1.10"]
    for name in ("in/skipped.csv", "nested/a.csv", "nested/older/skipped.csv"):
        write_reading(tmp_path / name, room=["hall"])
    for path in ("in", "nested"):
        with pytest.raises(SourceError, match=r"skipped\.csv.*recursiveFileLookup"):
            read(path, **options)
