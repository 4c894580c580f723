"""Tests of drafting a short mapping for files from loggers, meters and services."""

from __future__ import annotations

import gzip
import re
import tomllib

import pytest
from support.mapping_files import form
from support.plain_mapping import draft_mapping_from_csv

from triplewire.broker.values.missing import build_missing_value_pattern
from triplewire.clients import cli
from triplewire.clients.historic.doubts import describe_unchecked_guesses
from triplewire.clients.historic.errors import MappingError, SourceError
from triplewire.clients.historic.mappings import read_mapping

LOGGER_FILE = (
    '"TOA5","Roof","CR1000X"\n"TIMESTAMP","RECORD","AirTC_Avg","RH"\n"TS","RN","Deg C","%"\n"","","Avg","Smp"\n'
    '"2024-03-31 00:10:00",0,4.21,88.1\n"2024-03-31 00:20:00",1,"NAN",-7999\n'
)
METER_FILE = "Lastgang;;\nDatum;Zeit;kWh\n31.12.2023;23:45;0,25\n31.12.2023;24:00;0,26\n"
HOBO_FILE = (
    '"Plot Title: HF"\n"#","Date Time, GMT-04:00","Temp, \u00b0F (LGR S/N: 1)"\n'
    "1,07/01/25 12:00:00 AM,68.0\n2,07/01/25 12:15:00 AM,67.9\n"
)
LONG_FILE = "t,v\n" + "2024-01-01 00:00,3\n" * 1000
INFLUX_FILE = "#group,false,true\n,result,_time,_value,_field,host\n,,2024-01-01T00:00:00Z,21.5,t,roof\n"


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        (
            LOGGER_FILE,
            [
                'column = "TIMESTAMP"',
                'value = "AirTC_Avg"',
                'unit = "Deg C"',
                'unit = "%"',
                "nulls = [-7999]",
            ],
        ),
        (
            METER_FILE,
            [
                'delimiter = ";"',
                'template = "{Datum} {Zeit}"',
                'formats = ["dd.MM.yyyy HH:mm"]',
                'decimal = ","',
            ],
        ),
        (
            HOBO_FILE,
            [
                'formats = ["MM/dd/yy hh:mm:ss a"]',
                'zone = "-04:00"',
                'property = "Temp"',
                'unit = "\u00b0F"',
            ],
        ),
        (
            INFLUX_FILE,
            ['sensor = { column = "host" }', 'property = { template = "{_field}" }', 'value = "_value"'],
        ),
        ("t,v\n1711852200000,1\n1711852800000,2\n", ['formats = ["epoch_ms"]']),
        ("t,v\n03/04/2024,1\n04/04/2024,2\n05/04/2024,2\n", ['formats = ["dd/MM/yyyy"]']),
        ("t,v\n03/04/2024,1\n03/05/2024,2\n03/06/2024,2\n", ['formats = ["MM/dd/yyyy"]']),
        ("t,v\n03/03/2024,1\n", ['formats = ["dd/MM/yyyy"]']),
        ("id;day; T\n 7;20230101;  12\n 7;20230102;-999\n", ['sensor = { column = "id" }', "nulls = [-999]"]),
        ("t,v\n13.01.2024 18.30,1\n", ['formats = ["dd.MM.yyyy HH.mm"]']),
        ("t;v\n13.01.24;1\nGoodbye;\n", ['formats = ["dd.MM.yy"]']),
        ("day,time,v\n2024-01-01,0930,1\n", ['formats = ["yyyy-MM-dd HHmm"]']),
        ("day,time,v\n2024-01-01,18.50,1\n", ['column = "day"']),
        ("2024-01-01,1013\n2024-01-02,1015\n2024-01-03,1009\n", ['column = "column 1"']),
        ("t,id,v\n2024-01-01,1,5\n2024-01-01,2,5\n2024-01-01,3,5\n", ['sensor = { column = "id" }']),
    ],
)
def test_mapping_drafted_from_csv_is_valid_and_has_the_detected_columns_and_formats(tmp_path, text, lines):
    (tmp_path / "data.csv").write_text(text, encoding="utf-8")
    result = draft_mapping_from_csv(tmp_path / "data.csv")
    assert [line for line in lines if line not in [each.partition("  # ")[0] for each in result.splitlines()]] == []
    (tmp_path / "m.toml").write_text(result, encoding="utf-8")
    assert read_mapping(tmp_path / "m.toml").rules


@pytest.mark.parametrize(
    ("data", "line"),
    [
        (
            HOBO_FILE.encode("windows-1252"),
            "encoding = \"windows-1252\"  # guess: the file is not UTF-8, and then has the word '\u00b0F'",
        ),
        (METER_FILE.encode("utf-16"), 'delimiter = ";"'),
        (gzip.compress(METER_FILE.encode()), 'delimiter = ";"'),
    ],
    ids=["windows-1252", "UTF-16", "gzip"],
)
def test_mapping_is_drafted_from_windows_1252_utf_16_and_gzipped_csv_files(tmp_path, data, line):
    (tmp_path / "data.csv").write_bytes(data)
    assert line in draft_mapping_from_csv(tmp_path / "data.csv").splitlines()


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "no file or sheet with content"),
        (b"Dear Ann,\nthe roof is warm.\n", "no table was found"),
        (b"t,b\n2024-01-01,x\n2024-01-02,y\n", "no table was found|no column has numbers"),
        (b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR", "not text"),
    ],
)
def test_drafting_a_mapping_fails_for_a_file_without_times_or_numbers(tmp_path, data, message):
    (tmp_path / "data.csv").write_bytes(data)
    with pytest.raises(SourceError, match=message):
        draft_mapping_from_csv(tmp_path / "data.csv")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "expected_note"),
    [
        ("t,v\n2024-01-01,3\n2024-01-02,-200\n", "# guess: -200 is a reading"),
        ("t,v\n03/04/2024 1:00 PM,1\n", "3 April 2024, day first"),
        ("TG = in 0.1 degrees\nt,TG\n2024-01-01,171\n", "the file says 'TG = in 0.1 degrees'"),
        ("t,tz,v\n2024-01-01 10:00,CST,3\n", "rows with 'CST' are rejected"),
        ("t,Peak W\n2024-01-01,3\n", '# unit = "W", if'),
        ("t,v,w\n2024-01-01,3,NaN\n", "left out: 'w'"),
        ("t,kind,depth,value\n2024-01-01,a,3,4\n", "left out: 'depth'"),
        ("t,v,sky\n2024-01-01,3,blue\n", "left out: 'sky'"),
        pytest.param(f"{LONG_FILE}2024-10-27 02:00,-999\n", "nulls = [-999]", id="a late code"),
        pytest.param(
            f"{LONG_FILE}2024-10-27 02:00,1\n2024-10-27 02:00,2\n",
            "# FAILED: 1 observation",
            id="a late autumn",
        ),
        ("timezone,Asia/Tokyo,\nt,v,w\n2024-01-01 10:00,3,4\n", "says 'Asia/Tokyo'"),
    ],
)
def test_drafted_mapping_mentions_uncertain_guesses_and_omitted_columns(tmp_path, text, expected_note):
    (tmp_path / "data.csv").write_text(text, encoding="utf-8")
    assert expected_note in draft_mapping_from_csv(tmp_path / "data.csv")


def test_drafted_mapping_treats_minus_999_as_null_except_in_columns_with_values_near_it(tmp_path):
    """Another column may have the code further down, but a meter that feeds in may really measure it."""
    text = "t,rain,air,power\n2024-01-01,-999,-5,-800\n2024-01-02,2,3,400\n"
    (tmp_path / "data.csv").write_text(text, encoding="utf-8")
    observations = draft_mapping_from_csv(tmp_path / "data.csv").split("[[observation]]")[1:]
    assert ["nulls = [-999]" in one for one in observations] == [True, True, False]


def test_drafted_mapping_says_how_many_rows_of_a_long_file_were_sampled(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.short_mapping.table_search._MAX_SAMPLE_BYTES", 50)
    (tmp_path / "data.csv").write_text(LONG_FILE, encoding="utf-8")
    assert "the first 2 rows" in draft_mapping_from_csv(tmp_path / "data.csv")


def test_suffix_of_duplicate_column_name_is_not_taken_as_unit(tmp_path):
    """`1` is also the symbol for "unitless"."""
    (tmp_path / "data.csv").write_text("t,v,v\n2024-01-01,3,4\n", encoding="utf-8")
    assert "unit" not in draft_mapping_from_csv(tmp_path / "data.csv")


def test_draft_command_prints_the_mapping_drafted_from_a_csv_file(tmp_path, capsys):
    (tmp_path / "data.csv").write_text(METER_FILE, encoding="utf-8")
    assert cli.run(["import", "draft", str(tmp_path / "data.csv")]) == 0
    assert capsys.readouterr().out == draft_mapping_from_csv(tmp_path / "data.csv")


def test_date_order_and_zones_are_settled_by_rows_beyond_the_sample(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.short_mapping.table_search._MAX_SAMPLE_BYTES", 100)
    (tmp_path / "data.csv").write_text("t,tz,v\n" + "03/04/2024 10:00,EST,5\n" * 20 + "03/14/2024 10:00,EDT,5\n")
    draft = draft_mapping_from_csv(tmp_path / "data.csv")
    assert 'formats = ["MM/dd/yyyy HH:mm"]' in draft.splitlines()
    assert set(tomllib.loads(draft)["time"]["zone"]["names"]) == {"EST", "EDT"}


def test_draft_without_times_has_the_observations_and_cannot_be_used_as_it_is(tmp_path):
    (tmp_path / "data.csv").write_text("a,b\n1,2\n3,4\n")
    draft = draft_mapping_from_csv(tmp_path / "data.csv")
    assert len(tomllib.loads(draft)["observation"]) == 2
    with pytest.raises(MappingError, match=r"time\.column"):
        form(tmp_path, draft)


def test_draft_of_a_folder_takes_the_sensor_from_the_file_name(tmp_path):
    for name in ("cellar.csv", "kitchen.csv"):
        (tmp_path / name).write_text(METER_FILE)
    assert tomllib.loads(draft_mapping_from_csv(tmp_path))["sensor"] == {"column": "$file"}


def test_missing_value_code_is_recognized_with_a_unit_and_a_typographic_minus(tmp_path):
    (tmp_path / "data.csv").write_text("t,v\n2024-01-01,5 kW\n2024-01-02,\u2212999 kW\n", encoding="utf-8")
    (value,) = form(tmp_path, draft_mapping_from_csv(tmp_path / "data.csv")).rules[0].skip_if_null_fields
    pattern = build_missing_value_pattern(value.missing_value_markers)
    assert [bool(re.match(pattern, cell)) for cell in ("\u2212999 kW", "-999.0kW", "999 kW")] == [
        True,
        True,
        False,
    ]


def test_guesses_are_reported_until_their_marks_are_removed(tmp_path):
    (tmp_path / "a.csv").write_text("Harbor,AK,-9.0\nt,v\n2024-01-01 00:00,3.5\n")
    draft, mapping = draft_mapping_from_csv(tmp_path / "a.csv"), tmp_path / "m.toml"
    assert "above the table" in draft
    mapping.write_text(draft)
    assert describe_unchecked_guesses(mapping)
    mapping.write_text(re.sub("# guess:.*", "", draft))
    assert describe_unchecked_guesses(mapping) == ()


@pytest.mark.parametrize(("header", "is_constant"), [("remark", True), ("sensor_id", False)])
def test_draft_has_a_comment_above_a_constant_sensor(tmp_path, header, is_constant):
    (tmp_path / "data.csv").write_text(f"t,{header},v\n2024-01-01,{'' if is_constant else 'a'},1.5\n")
    line_above = draft_mapping_from_csv(tmp_path / "data.csv").partition("\nsensor = ")[0].splitlines()[-1]
    assert ("`sensor`" in line_above) == is_constant
