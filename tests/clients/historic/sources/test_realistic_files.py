"""Mapping tests with files as loggers, spreadsheets and services save them."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

import pytest

from triplewire.clients.historic.mapping_run import preview_mapping, run_mapping
from triplewire.clients.historic.mappings import read_mapping

KEYS = ("resultTime", "hasSimpleResult")
BERLIN = 'zone = "Europe/Berlin"\n'


def short_mapping_text(time, *values, sensor='"s"', source=""):
    """Return a short mapping. Each of `values` is a column name or complete lines of TOML."""
    observations = "".join(
        f'[[observation]]\nproperty = "p{number}"\n' + (value if "=" in value else f'value = "{value}"\n')
        for number, value in enumerate(values)
    )
    time_section = time if "=" in time else f'column = "{time}"\n'
    if "zone" not in time_section:
        time_section += 'zone = "UTC"\n'
    return (
        f'base = "http://e/"\nsensor = {sensor}\n[source]\npath = "data.csv"\n{source}[time]\n'
        f"{time_section}{observations}"
    )


def write_files(folder, text, **files):
    """Write a mapping and its files. Return the plan, and the path of its source."""
    (folder / "m.toml").write_text(text, encoding="utf-8")
    data = folder / "data"
    data.mkdir()
    for name, content in files.items():
        file_bytes = content if isinstance(content, bytes) else content.encode()
        (data / name.replace("__", ".")).write_bytes(file_bytes)
    plan = read_mapping(folder / "m.toml")
    return plan, {plan.sources[0].name: str(data)}


def map_files(spark, folder, text, **files):
    """Map the files without writing parts. Return the sorted (property, time, value) tuples and the preview."""
    preview = preview_mapping(spark, *write_files(folder, text, **files), subjects=100)
    result: dict[str, dict[str, str]] = {}
    for line in preview.quads:
        subject, predicate, value = line.split(" ", 2)
        if (key := predicate.rpartition("/")[2].rstrip(">")) in KEYS:
            result.setdefault(subject, {})[key] = value.split('"')[1]
    rows = [(subject.split("/")[-2], *[properties[key] for key in KEYS]) for subject, properties in result.items()]
    return [(name, time, float(value)) for name, time, value in sorted(rows)], preview


FILES = {
    "the hour that comes twice": (
        short_mapping_text('column = "when"\nformats = ["yyyy-MM-dd HH:mm"]\n' + BERLIN, "v"),
        "when,v\n2024-10-27 01:30,10\n2024-10-27 02:00,11\n2024-10-27 02:30,12\n2024-10-27 02:00,13\n"
        "2024-10-27 02:30,14\n2024-10-27 03:00,15\n"
        "2025-10-26 02:00,16\n2025-10-26 02:00,18\n2025-10-26 02:30,17\n2025-10-26 02:30,19\n",
        [
            ("p0", "2024-10-26T23:30:00Z", 10),
            ("p0", "2024-10-27T00:00:00Z", 11),
            ("p0", "2024-10-27T00:30:00Z", 12),
            ("p0", "2024-10-27T01:00:00Z", 13),
            ("p0", "2024-10-27T01:30:00Z", 14),
            ("p0", "2024-10-27T02:00:00Z", 15),
            ("p0", "2025-10-26T00:00:00Z", 16),
            ("p0", "2025-10-26T00:30:00Z", 17),
            ("p0", "2025-10-26T01:00:00Z", 18),
            ("p0", "2025-10-26T01:30:00Z", 19),
        ],
    ),
    "24:00 of a meter, decimal commas, a title, semicolons": (
        short_mapping_text(
            'template = "{Datum} {Zeit}"\nformats = ["dd.MM.yyyy HH:mm"]\n' + BERLIN,
            'value = "kWh"\ndecimal = ","\n',
        ),
        "sep=;\r\nLastgang 2023;;\r\nDatum;Zeit; KWH \r\n31.12.2023;9:45;0,25\r\n31.12.2023;24:00;0,26\r\n",
        [("p0", "2023-12-31T08:45:00Z", 0.25), ("p0", "2023-12-31T23:00:00Z", 0.26)],
    ),
    "units below the header, codes, one bad cell": (
        short_mapping_text("TIMESTAMP", "T", 'value = "RH"\nnulls = [-7999]\n', 'value = "P"\n'),
        '"TOA5","Roof","CR1000X"\n"TIMESTAMP","T","RH","P"\n"TS","Deg C","%","hPa"\n"","Avg","Smp","Smp"\n'
        '"2024-03-31 00:10:00",4.21,-7999,1013\n"2024-03-31 00:20:00","NAN", -7999.0,"1,013"\n',
        [("p0", "2024-03-31T00:10:00Z", 4.21), ("p2", "2024-03-31T00:10:00Z", 1013)],
    ),
    "annotations and padded names": (
        short_mapping_text("_time", "_value", sensor='{ column = "host" }', source="nulls = [-999]\n"),
        "#group,false,false,true\n#datatype,string,dateTime:RFC3339,double\n,_time,_value,host\n"
        ",2024-01-01T00:00:00Z,21.5,  roof\n,2024/01/01 1:00,  -999,roof\n",
        [("p0", "2024-01-01T00:00:00Z", 21.5)],
    ),
}


@pytest.mark.parametrize("name", FILES)
def test_messy_logger_and_meter_csv_files_are_mapped_to_exactly_their_readings(spark, tmp_path, name):
    text, data, expected = FILES[name]
    result, preview = map_files(spark, tmp_path, text, data__csv=data)
    assert result == expected
    assert len(preview.rejected_rows) == (name.startswith("units"))


def test_files_of_one_source_may_differ_in_columns_delimiter_and_encoding(spark, tmp_path):
    result, preview = map_files(
        spark,
        tmp_path,
        short_mapping_text("when", "t", "rh"),
        **{
            "2022 [a]__csv": "when,t\n2022-01-01T00:00:00Z,1\n",
            "2023__csv": "rh;when;t\n50;2023-01-01T00:00:00Z;2\n",
            "2024__csv": "when\tt\trh\r\n2024-01-01T00:00:00Z\t3\t60\r\n".encode("utf-16"),
        },
    )
    assert [(name, time[:4], value) for name, time, value in result] == [
        ("p0", "2022", 1),
        ("p0", "2023", 2),
        ("p0", "2024", 3),
        ("p1", "2023", 50),
        ("p1", "2024", 60),
    ]
    assert [note.rpartition("/")[2] for note in preview.warnings] == ["2022 [a].csv: no column rh"]


def test_gzipped_json_lines_are_mapped_skipping_nan_and_configured_null_values(spark, tmp_path):
    rows = [
        ("1711852200000000000", 12.5),
        ("1711852200500000000", float("nan")),
        ("1711852201000000000", -999.0),
    ]
    data = "\n".join(json.dumps({"ts": int(time), "t": value}) for time, value in rows)
    text = short_mapping_text(
        'column = "ts"\nformats = ["epoch_ms"]\n', "t", source='format = "jsonl"\nnulls = [-999]\n'
    )
    result, preview = map_files(spark, tmp_path, text, data__jsonl__gz=gzip.compress(data.encode()))
    assert result == [("p0", "2024-03-31T02:30:00Z", 12.5)]
    assert not preview.rejected_rows


def test_report_names_the_file_and_column_of_rejections_and_notes(spark, tmp_path):
    plan, paths = write_files(
        tmp_path,
        short_mapping_text("when", "t"),
        data__csv='when,t\n2024-01-01T00:00:00Z,"12,5"\n1.2.2024,3\n',
        other__csv="when\n2024-01-02T00:00:00Z\n",
    )
    report = run_mapping(spark, plan, paths, str(tmp_path / "out"))
    assert (report.rows, report.rejected) == (3, 2)
    assert [note.rpartition("/")[2] for note in report.notes] == ["other.csv: no column t"]
    file = Path(tmp_path, "data", "data.csv")
    assert report.examples == {
        "bad number": f"{file}:2: t: '12,5' is not a number with a decimal point",
        "impossible time": f"{file}:3: when: '1.2.2024' is not a time of the form ISO 8601, "
        "such as 2024-03-31T06:30:00, "
        "or does not exist in UTC",
    }


def test_preview_shows_first_quads_and_rejections_without_writing(spark, tmp_path):
    (tmp_path / "m.toml").write_text(short_mapping_text("when", "t"), encoding="utf-8")
    lines = [f"2024-01-01T00:{minute:02}:00Z,{minute}" for minute in range(30)]
    (tmp_path / "data.csv").write_text("\n".join(["when,t", *lines, "yesterday,3"]), encoding="utf-8")
    result = preview_mapping(spark, read_mapping(tmp_path / "m.toml"), {}, subjects=2)
    assert sum("hasSimpleResult" in quad for quad in result.quads) == 2
    (row,) = result.describe_rejections()
    assert "when: 'yesterday' is not a time of the form ISO 8601" in row
    assert sorted(path.name for path in tmp_path.iterdir()) == ["data.csv", "m.toml"]


def test_preview_doubts_repeated_daylight_saving_hour_as_ambiguous_but_not_skipped_hour(spark, tmp_path):
    """A logger that ignores daylight saving time also writes the skipped spring hour."""
    text = short_mapping_text('column = "when"\nformats = ["yyyy-MM-dd HH:mm"]\n' + BERLIN, "v")
    rows, preview = map_files(spark, tmp_path, text, a__csv="when,v\n2024-03-31 02:30,1\n2024-10-27 02:30,2\n")
    assert rows == [("p0", "2024-10-27T00:30:00Z", 2)]
    (doubt,) = preview.doubts
    assert "2024-10-27 02:30" in doubt
