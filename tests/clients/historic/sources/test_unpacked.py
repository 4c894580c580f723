"""Tests of unpacking workbooks, archives and compressed files."""

from __future__ import annotations

import bz2
import gzip
import io
import json
import lzma
import re
from pathlib import Path
from zipfile import ZipFile

import pytest
from support.plain_mapping import draft_mapping_from_csv
from support.spreadsheets import write_spreadsheet

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.parts.output import MappingRunSettings
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.plan import MappingSource, override_source_paths
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.sources.unpacked import unpack_source

MAPPING = """
base = "http://e/"
sensor = { column = "$file" }
source = { name = "s", path = "data", format = "csv", delimiter = ";", encoding = "windows-1252" }
time = { column = "time", zone = "UTC" }
observation = [{ property = "t", value = "t °C" }]
"""
ROWS = [["time", "t °C"], ["2024-01-01 00:00", "1.5"], ["2024-01-02 00:00", "wrong"], ["2024-01-03 00:00", "2.5"]]
TABLE = "".join(f"{';'.join(row)}\n" for row in ROWS).encode("windows-1252")
ENGINES = ["plain", pytest.param("spark", marks=pytest.mark.slow)]


def build_workbook():
    file = io.BytesIO()
    write_spreadsheet(file, ROWS)
    return file.getvalue()


def build_zip(members):
    file = io.BytesIO()
    with ZipFile(file, "w") as archive:
        for name, content in members.items():
            archive.writestr(name, content)
    return file.getvalue()


def write_source(folder, contents, mapping=MAPPING):
    """Write files into the subfolder `data`, and return a mapping that reads them."""
    for name, content in contents.items():
        (folder / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "data" / name).write_bytes(content)
    (folder / "m.toml").write_text(mapping, encoding="utf-8")
    return read_mapping(folder / "m.toml")


def read_unpacked_files(path):
    """Unpack a source for Spark, and return the texts of the copies by name and the source's delimiter."""
    with unpack_source(MappingSource("s", str(path), "csv", delimiter=";"), for_spark=True) as source:
        folder = Path(source.path)
        result = {
            str(file.relative_to(folder)): file.read_text("utf-8") for file in folder.rglob("*") if file.is_file()
        }
        return result, source.delimiter


@pytest.mark.parametrize("engine", ENGINES)
def test_mixed_folder_is_read_and_rejected_rows_name_the_originals(tmp_path, request, engine):
    workbook = build_workbook()
    contents = {
        "a.csv": TABLE,
        "a.xlsx": workbook,
        "~$a.xlsx": b"\x05owner",
        "b.csv.gz": gzip.compress(TABLE),
        "c.csv.bz2": bz2.compress(TABLE),
        "more/d ü+.csv.xz": lzma.compress(TABLE),
        "e.csv.gz": TABLE,
        "f.csv": gzip.compress(TABLE),
        "1.zip": build_zip({"in/g.xlsx": workbook, "inner.zip": build_zip({"h.csv": TABLE}), "empty.csv": b""}),
        "2.zip": build_zip({"g.csv": TABLE}),
    }
    settings = MappingRunSettings(str(tmp_path / "rejected"), RejectedRowLimit.parse("100"))
    arguments = (write_source(tmp_path, contents), {}, str(tmp_path / "out"), settings)
    if engine == "spark":
        from triplewire.clients.historic.mapping_run import run_mapping

        report = run_mapping(request.getfixturevalue("spark"), *arguments)
    else:
        report = run_mapping_without_spark(*arguments)

    quads = b"".join(gzip.decompress(part.read_bytes()) for part in (tmp_path / "out").rglob("part-*.gz")).decode()
    sensors = set(re.findall(r"madeBySensor> <http://e/sensor/(\w)", quads))
    assert (report.rows, report.observations, sensors) == (30, 16, set("abcdefgh"))
    lines = [line for part in (tmp_path / "rejected").glob("part-*") for line in part.read_text("utf-8").splitlines()]
    originals = ["1.zip/in/g.xlsx", "1.zip/inner.zip/h.csv", "2.zip/g.csv", "a.csv", "a.xlsx", "b.csv.gz", "c.csv.bz2"]
    originals += ["e.csv.gz", "f.csv", "more/d%20ü+.csv.xz"]
    places = sorted((row["file"], row["line"]) for row in map(json.loads, lines))
    assert places == [(f"file:{tmp_path}/data/{name}", 3) for name in originals]


@pytest.mark.parametrize("path", ["data", "data/*.xlsx", "{FOLDER/data/a.xlsx,FOLDER/data/b.xlsx}"])
def test_workbooks_give_the_same_readings_together_as_alone(tmp_path, path):
    mapping = write_source(tmp_path, {"a.xlsx": build_workbook(), "b.xlsx": build_workbook()})

    def preview(path):
        return preview_files(override_source_paths(mapping, {"s": str(path)}))

    together = preview(path.replace("FOLDER", str(tmp_path)) if "{" in path else tmp_path / path)
    first, second = preview(tmp_path / "data/a.xlsx"), preview(tmp_path / "data/b.xlsx")
    assert together.readings == first.readings + second.readings
    assert [rejection[:9] for rejection in together.rejections] == ["a.xlsx:3:", "b.xlsx:3:"]


@pytest.mark.parametrize("path", ["data", "data/*.zip", "data/a.zip", "data/c.csv.xz"])
def test_packed_files_are_drafted(tmp_path, path):
    archive = build_zip({"1.xlsx": build_workbook(), "2.xlsx": build_workbook()})
    write_source(
        tmp_path, {"a.zip": archive, "b.zip": archive, "c.csv.xz": lzma.compress(TABLE.replace(b"wrong", b""))}
    )
    assert draft_mapping(tmp_path / path).column_names == ("time", "t °C")


def test_folder_of_archives_with_json_is_drafted_as_json(tmp_path):
    records = json.dumps([{"time": "2024-01-01T00:00Z", "t": 1.5}, {"time": "2024-01-02T00:00Z", "t": 2.5}])
    write_source(tmp_path, {"a.zip": build_zip({"a.json": records}), "b.json.bz2": bz2.compress(records.encode())})
    assert 'format = "json"' in draft_mapping(tmp_path / "data").text


@pytest.mark.parametrize(
    ("name", "content", "original"),
    [
        ("b.zip", build_zip({"in/b.csv": "x;y\n1;2\n"}), "b.zip/in/b.csv"),
        ("b.zip", build_zip({"b.xlsx": b"PK\x03\x04"}), "b.zip/b.xlsx"),
        ("b.zip", build_zip({"b.xlsx": build_zip({"xl/workbook.xml": "<"})}), "b.zip/b.xlsx"),
        ("b.csv.xz", lzma.compress(TABLE)[:-20], "b.csv.xz"),
        ("b.xls", b"\xd0\xcf\x11\xe0" + bytes(range(256)), "b.xls"),
    ],
    ids=["other columns", "damaged member", "damaged workbook", "cut off", "binary"],
)
def test_error_names_the_original_in_printable_text(tmp_path, name, content, original):
    with pytest.raises(SourceError) as raised:
        preview_files(write_source(tmp_path, {"a.xlsx": build_workbook(), name: content}))
    assert str(raised.value).startswith(f"{tmp_path}/data/{original}")
    assert "\N{REPLACEMENT CHARACTER}" not in str(raised.value)
    assert str(raised.value).isprintable()


def test_binary_file_is_refused_if_the_mapping_names_the_columns(tmp_path):
    mapping = MAPPING.replace("delimiter", 'header = false, columns = ["time", "t °C"], delimiter')
    with pytest.raises(SourceError, match=r"a\.csv"):
        preview_files(write_source(tmp_path, {"a.csv": bytes(range(256))}, mapping))


@pytest.mark.parametrize("engine", ENGINES)
def test_binary_row_is_rejected_without_being_shown(tmp_path, request, engine):
    mapping = write_source(
        tmp_path,
        {"a.jsonl": b"\xff\x01secret\n"},
        MAPPING.replace('"csv"', '"jsonl"').replace(', encoding = "windows-1252"', ""),
    )
    if engine == "spark":
        from triplewire.clients.historic.mapping_run import preview_mapping

        (description,) = preview_mapping(request.getfixturevalue("spark"), mapping, {}).describe_rejections()
    else:
        (description,) = preview_files(mapping).rejections
    assert "secret" not in description


def test_files_that_spark_decompresses_are_read_in_place(tmp_path):
    contents = {"a.csv": TABLE, "b.csv.gz": gzip.compress(TABLE), "c.csv.bz2": bz2.compress(TABLE)}
    (source,) = write_source(tmp_path, contents).sources
    with unpack_source(source, for_spark=True) as unpacked:
        assert unpacked.path == source.path


def test_spreadsheet_becomes_csv_with_iso_dates_and_padded_rows(tmp_path):
    rows = [
        ["Messwerte"],
        ["Zeit", "T (\u00b0C)", "rF"],
        [(45382.104166666664, 1), 21.300000000000001, None],
        [(45383, 2), None, 48],
    ]
    write_spreadsheet(tmp_path / "a.xlsx", rows)
    files, delimiter = read_unpacked_files(tmp_path / "a.xlsx")
    assert files == {"a.csv": "Messwerte,,\nZeit,T (\u00b0C),rF\n2024-03-31 02:30:00,21.3,\n2024-04-01 00:00:00,,48\n"}
    assert delimiter == ","
    assert 'unit = "\u00b0C"' in draft_mapping_from_csv(tmp_path / "a.xlsx")


def test_zip_members_and_uppercase_gzip_are_unpacked_without_mac_metadata(tmp_path):
    with ZipFile(tmp_path / "a.zip", "w") as archive:
        for name in ("2023/a.csv", "2024/a.csv", "__MACOSX/._a.csv"):
            archive.writestr(name, name)
    assert sorted(read_unpacked_files(tmp_path / "a.zip")[0].values()) == ["2023/a.csv", "2024/a.csv"]
    for name in ("A.CSV.GZ", "b.csv.gz"):
        (tmp_path / name).write_bytes(gzip.compress(b"x"))
    assert read_unpacked_files(tmp_path / "A.CSV.GZ")[0] == {"A.CSV": "x"}
    assert read_unpacked_files(tmp_path / "b.csv.gz")[0] == {}


def test_corrupt_zip_raises_source_error_with_its_name(tmp_path):
    (tmp_path / "a.zip").write_bytes(b"PK\x03\x04")
    with pytest.raises(SourceError, match=r"a\.zip can't be unpacked: "):
        read_unpacked_files(tmp_path / "a.zip")
