"""Tests of previews without Spark, and their comparison with Spark on whole files."""

from __future__ import annotations

import gzip
import json
import subprocess
import sys

import pytest
from support.mapping_files import form
from support.spreadsheets import write_spreadsheet

from triplewire.clients import cli
from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.errors import HistoryError, SourceError, SparkRequired
from triplewire.clients.historic.mapping_run import run_mapping
from triplewire.clients.historic.plain.evaluation import format_quad
from triplewire.clients.historic.plain.preview import preview_files

MERGING_FILE = "n,t,room,v\n1,2024-01-01,a,0\n2,2024-01-01,b,98\n3,2024-01-02,a,5\n"
MESSY_ROWS = (
    "Title\r\nt,s, V ,tz\r\n,,kW,\r\n2024-10-27 01:30, a ,1,B\r\n"
    "2024-10-27 02:30,a,2,B\r\n2024-10-27 02:30,a,3,B\r\n\r\n"
    '2024-03-31 02:30,a,4,B\r\n2024-01-01," K\u00fcche, ""x""",5,+05:30\r\n2024-01-02, "b",N/A,UTC\r\nt,s, V ,tz\r\n'
    '2024-01-03,"b,6,UTC\r\n2024-01-04,b,7\r\n2024-01-05,b,8,UTC,\r\n2024-01-06,b,x,UTC\r\n2024-01-07,,9,UTC\r\n'
    '2024-01-08,skip,10,UTC\r\n2024-01-09,b,11,Mars\r\n2024-01-10T00:00Z,b,12,\r\n2024-01-11, "b",13,UTC\r\n,,,\r\n'
)
MESSY_SETTINGS = {
    "sensor": '{ column = "s" }',
    "source": 'drop = { s = "skip" }',
    "time": 'zone = { column = "tz", names = { B = "Europe/Berlin" } }',
}


def write_mapping(folder, name="data.csv", sensor='"s"', source="", time='zone = "UTC"'):
    return form(
        folder,
        f'base = "http://e/"\nsensor = {sensor}\n[source]\npath = "{name}"\n{source}\n[time]\ncolumn = "t"\n{time}\n'
        '[[observation]]\nproperty = "p"\nvalue = "v"\nunit = "kW"\n',
    )


@pytest.mark.parametrize(
    ("name", "content", "settings"),
    [
        ("data.csv", MESSY_ROWS.encode("utf-8-sig") + b"2024-02-01,\xff,1,UTC", MESSY_SETTINGS),
        (
            "data.csv",
            't\ts\tv\n2024-01-01\t"two\nlines"\t1\n2024-01-02\t\u00e4\t2\n'.encode("utf-16"),
            {"sensor": '{ column = "s" }'},
        ),
        (
            "a b.csv.gz",
            gzip.compress("t v \u00b0\n 1.2.24   3.5 x\n30.2.24 4 x\n".encode("cp1252")),
            {
                "sensor": '{ column = "$file" }',
                "source": 'delimiter = "whitespace"\nencoding = "windows-1252"',
                "time": 'formats = ["dd.MM.yy"]\nzone = "UTC"',
            },
        ),
        (
            "data.csv",
            b"North\nt,v\n,kW\n2024-01-01,1\n2024-01-02,x\n\nSouth\nv,w,t\nkW,,\n2,3,2024-01-01\n4,2024-01-02\n",
            {"sensor": '{ column = "$title" }', "time": 'zone = "+05:30"'},
        ),
        ("data.jsonl", b'{"t": "2024-01-01", "v": 1.5}\n{"t": "2024-01-02", "v": NaN}\n{"t":\n', {}),
        (
            "data.geojson",
            b'{"n": 1, "n": 2, "features": [{"t": 1700000000000.0, "v": 0.12345678901234567891}, '
            b'{"t": 1.7e12, "v": NaN}, {"t": 1700000000002, "v": true}, {"t": 1700000000003, "v": 1E2}]}',
            {"time": 'formats = ["epoch_ms"]'},
        ),
        ("lines.json", b'{"t": "2024-01-01", "v": 1}\n{"t": "2024-01-02", "v": 1, "v": 2}\n', {}),
    ],
    ids=["messy", "UTF-16", "aligned", "stacked tables", "JSON Lines", "GeoJSON", "repeated name"],
)
def test_preview_has_the_same_quads_and_rejected_lines_as_spark(spark, tmp_path, name, content, settings):
    (tmp_path / name).write_bytes(content)
    mapping = write_mapping(tmp_path, name, **settings)
    preview = preview_files(mapping)
    report = run_mapping(spark, mapping, {}, str(tmp_path / "out"))
    parts = tmp_path.glob("out/*/kind=quads/part-*")
    lines = {line for part in parts for line in gzip.decompress(part.read_bytes()).decode().splitlines()}
    rejected = [
        json.loads(row) for part in tmp_path.glob("out/quarantine/part-*") for row in part.read_text().splitlines()
    ]
    assert set(map(format_quad, preview.quads)) == lines
    assert preview.total_readings == report.observations > 0
    assert [int(rejection.split(":")[1]) for rejection in preview.rejections] == [row["line"] for row in rejected]


def test_spark_needs_a_zone_and_stops_at_a_doubt(spark, tmp_path):
    (tmp_path / "data.csv").write_text("t,v\n2024-10-27 02:30,1\n2024-01-01T00:00+01:00,2\n")
    with map_to_quads(spark, write_mapping(tmp_path, time="")) as mapped:
        assert [row["line"] for row in mapped.rejected.collect()] == [2]
    with pytest.raises(HistoryError, match="repeated_hour"):
        map_to_quads(spark, write_mapping(tmp_path, time='zone = "Europe/Oslo"'))
    with map_to_quads(spark, write_mapping(tmp_path, time='zone = "Europe/Oslo"\nrepeated_hour = "second"')) as mapped:
        assert any("2024-10-27T01:30:00Z" in row["object"] for row in mapped.quads.collect())


def test_document_whose_row_repeats_a_name_is_rejected_with_and_without_spark(spark, tmp_path):
    (tmp_path / "a.json").write_text('{"r": [{"t": "2024-01-01", "v": 1}, {"t": "2024-01-02", "v": 1, "v": 2}]}')
    mapping = write_mapping(tmp_path, "a.json", source='iterator = "$.r[*]"')
    assert len(preview_files(mapping).rejections) == 1
    with map_to_quads(spark, mapping) as mapped:
        assert mapped.rejected.count() == 1


def test_json_decimal_keeps_its_digits_and_file_without_rows_gets_a_note(tmp_path):
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a").write_text('{"r": [["2024-01-01", 12345678901.123456789]]}')
    (tmp_path / "in/b").write_text('{"error": "too many requests"}')
    mapping = form(
        tmp_path,
        'base = "http://e/"\nsensor = "s"\n[source]\npath = "in"\niterator = "$.r[*]"\n[time]\ncolumn = "$[0]"\n'
        'zone = "UTC"\n'
        '[[observation]]\nproperty = "p"\nvalue = "$[1]"\ndatatype = "decimal"\n',
    )
    preview = preview_files(mapping)
    assert [reading.value for reading in preview.readings] == ["12345678901.123456789"]
    assert [note.partition(":")[0] for note in preview.notes] == [str(tmp_path / "in/b")]


def test_import_names_the_column_that_separates_conflicting_rows_and_ranges_cover_the_last_rows(spark, tmp_path):
    (tmp_path / "data.csv").write_text(MERGING_FILE)
    report = run_mapping(spark, write_mapping(tmp_path), {}, str(tmp_path / "out"))
    assert (report.conflicts.observations, report.conflicts.separating_columns) == (1, ("room",))
    assert (report.properties[0].minimum, report.properties[0].maximum) == (5, 98)
    assert len(report.doubts) == 1
    assert (tmp_path / "out/manifest.json").exists()


@pytest.mark.usefixtures("commands_share_session")
def test_dry_run_counts_the_readings_and_conflicts_of_a_source_that_needs_spark(spark, tmp_path, capsys):
    rows = [("2024-01-01", 2.0), ("2024-01-01", 646.57), ("2024-01-02", 3.0)]
    spark.createDataFrame(rows, "t string, v double").write.orc(str(tmp_path / "data.orc"))
    write_mapping(tmp_path, "data.orc")
    assert cli.run(["import", "--mapping", str(tmp_path / "form.toml"), "--dry-run"]) == 0
    output = capsys.readouterr().err
    assert ["s", "p", "2024-01-01T00:00:00Z", "646.57", "kW"] in [line.split() for line in output.splitlines()]
    assert "2 readings" in output
    assert "WARNING: 1 observation" in output


@pytest.mark.slow
def test_dry_run_shows_readings_and_warns_of_conflicts_without_spark(tmp_path):
    (tmp_path / "data.csv").write_text(MERGING_FILE)
    write_mapping(tmp_path)
    program = "import sys; sys.modules['pyspark'] = None; from triplewire.clients.cli import main; main()"
    command = [sys.executable, "-c", program, "import", "--mapping", "form.toml", "--dry-run"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert [line.split() for line in result.stderr.splitlines()[:2]] == [
        ["sensor", "property", "time", "value", "unit"],
        ["s", "p", "2024-01-01T00:00:00Z", "98", "kW"],
    ]
    assert "2 readings" in result.stderr
    assert "'room'" in result.stderr.partition("doubt:")[2]
    assert "hasSimpleResult" in result.stdout


def test_equal_rows_are_one_reading_and_no_conflict(tmp_path):
    (tmp_path / "data.csv").write_text("t,v\n2024-01-01,1\n2024-01-01T00:00Z,1.0\n")
    preview = preview_files(write_mapping(tmp_path))
    assert (preview.total_readings, preview.conflicts) == (1, None)


@pytest.mark.slow
def test_readings_beyond_the_limit_are_estimated_from_the_size(tmp_path):
    (tmp_path / "data.csv").write_text("t,v\n" + "".join(f"{1700000000 + n},1\n" for n in range(100_000)))
    preview = preview_files(write_mapping(tmp_path, time='formats = ["epoch_s"]'), max_values=10_000)
    assert (preview.checked_rows, preview.is_estimate) == (10_000, True)
    assert preview.total_readings == pytest.approx(100_000, rel=0.1)


def test_formula_without_a_result_rejects_its_row(tmp_path):
    write_spreadsheet(tmp_path / "data.xlsx", [["t", "v"], ["2024-01-01", 1], ["2024-01-02", "=B2*2"]])
    (rejection,) = preview_files(write_mapping(tmp_path, "data.xlsx")).rejections
    assert "formula" in rejection


def test_missing_column_is_an_error_and_a_rare_time_format_needs_spark(tmp_path):
    (tmp_path / "data.csv").write_text("t,v\nMon 2024,1\n")
    with pytest.raises(SourceError, match="no column 'station'"):
        preview_files(write_mapping(tmp_path, sensor='{ column = "station" }'))
    with pytest.raises(SparkRequired):
        preview_files(write_mapping(tmp_path, time='formats = ["EEE yyyy"]'))
