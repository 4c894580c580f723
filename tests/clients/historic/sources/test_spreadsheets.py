"""Tests of choosing the sheets of workbooks, and of drafts for the layouts that workbooks often have."""

from __future__ import annotations

import re
from dataclasses import replace
from zipfile import ZipFile

import pytest
from support.drafts import list_readings, preview_draft
from support.spreadsheets import write_sheets

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.parts.output import hash_mapping_plan
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.register_drafting import draft_register
from triplewire.clients.historic.sources.spreadsheets import UNREADABLE_WORKBOOK_ADVICE

T1, T2, T3 = (f"2024-0{month}-01T00:00:00Z" for month in (1, 2, 3))
MONTHS = {
    "Jan": [["time", "v"], [T1, 1.5]],
    "Feb": [["A title"], ["v", "time"], [2.5, T2]],
    "Old": [["time", "v"], [T3, 3.5]],
    "Empty": [],
}


@pytest.fixture
def book(tmp_path):
    write_sheets(tmp_path / "hall.xlsx", MONTHS, hidden=["Old"])
    return tmp_path / "hall.xlsx"


def list_named_sheets(notes):
    return [title for title in MONTHS if repr(title) in "".join(notes)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sheets", "values", "unread"),
    [
        ((), [1.5], ["Feb", "Old"]),
        (("Feb",), [2.5], ["Jan", "Old"]),
        (("*",), [1.5, 2.5], ["Old"]),
        (("*", "Old"), [1.5, 2.5, 3.5], []),
    ],
)
def test_each_sheet_is_read_or_named(book, sheets, values, unread):
    preview = preview_draft(book, DraftCorrections(sheets=sheets))
    assert [(reading[0], reading[3]) for reading in list_readings(preview)] == [("hall", value) for value in values]
    assert list_named_sheets(preview.notes) == unread


@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
def test_report_names_unread_sheets_of_archived_workbooks(book, tmp_path, request, engine):
    with ZipFile(tmp_path / "all.zip", "w") as archive:
        archive.write(book, "hall.xlsx")
        archive.write(book, "roof.xlsx")
    preview = preview_draft(tmp_path / "all.zip", DraftCorrections(sheets=("*",)))
    assert [reading[0] for reading in list_readings(preview)] == ["hall", "hall", "roof", "roof"]
    arguments = (read_mapping(tmp_path / "all.toml"), {}, str(tmp_path / "out"))
    if engine == "spark":
        from triplewire.clients.historic.mapping_run import run_mapping

        report = run_mapping(request.getfixturevalue("spark"), *arguments)
    else:
        report = run_mapping_without_spark(*arguments)
    assert (report.observations, list_named_sheets(report.notes)) == (4, ["Old"])


@pytest.mark.parametrize(
    ("titles", "sheets", "named"),
    [(["About", "Jan"], (), "'Jan'"), (["Jan"], ("May",), "'May'.*'Jan'"), (["Jan", "About"], ("*",), "xlsx/About")],
)
def test_error_names_the_sheets(book, titles, sheets, named):
    write_sheets(book, {title: MONTHS.get(title, [["A remark"]]) for title in titles})
    with pytest.raises(SourceError, match=named):
        preview_draft(book, DraftCorrections(sheets=sheets))


def test_register_is_drafted_from_the_chosen_sheet_and_header(book):
    write_sheets(book, MONTHS | {"Sites": [["Key", "Text"], ["id", "name"], ["a", "Hall"], ["b", "Roof"]]})
    draft = draft_register(book, DraftCorrections(kind="register", sheets=("Sites",), sensor_columns=("id",)))
    assert [column.name for column in draft.columns] == ["id", "name"]


def test_only_chosen_sheets_change_the_stored_hash_of_a_source():
    source = MappingSource("s", "a.xlsx", "csv")
    assert hash_mapping_plan(source).startswith("08065948d2fbfeeb")  # as in version 0.7.0
    assert hash_mapping_plan(replace(source, sheets=("Feb",))) != hash_mapping_plan(source)


def test_unreadable_workbook_gets_advice(book, tmp_path):
    with ZipFile(book) as original, ZipFile(tmp_path / "fill.xlsx", "w") as copy:
        for name in original.namelist():
            copy.writestr(name, re.sub(rb"<fill>.*?</fill>", b"<fill/>", original.read(name)))
    (tmp_path / "locked.xlsx").write_bytes(b"\xd0\xcf\x11\xe0" + bytes(100))
    for name in ("fill.xlsx", "locked.xlsx"):
        with pytest.raises(SourceError, match=f"{name}.*{UNREADABLE_WORKBOOK_ADVICE}") as raised:
            preview_draft(tmp_path / name)
        assert "<class" not in str(raised.value)


@pytest.mark.parametrize("named", [{"time_columns": ("Timestamp",)}, {"value_columns": ("water", "heat")}])
def test_named_column_chooses_the_header_line(book, named):
    headers = [["logger", "Port 1", "Port 2"], ["# Records: 2", "probe", "probe"], ["Timestamp", "water", "heat"]]
    write_sheets(book, {"Data": [*headers, [T1, 0.5, 7.5], [T2, 0.6, 8.5]]})
    preview = preview_draft(book, DraftCorrections(**named))
    assert [reading[1] for reading in list_readings(preview)] == ["heat", "heat", "water", "water"]
    assert not preview.rejections


@pytest.mark.parametrize(
    ("headers", "sensors"),
    [
        (["Bonn, North", "Bonn (South)"], ["Bonn%2C%20North", "Bonn%20%28South%29"]),
        (["hall (°C)", "Room A"], ["hall", "Room%20A"]),
        (["station_1", "Sensor 2"], ["station_1", "Sensor%202"]),
        (["1.1", "1.10"], ["1.1", "1.10"]),
    ],
)
def test_each_column_is_drafted_as_a_sensor(book, headers, sensors):
    write_sheets(book, {"Data": [["time", *headers], [T1, 15, 27], [T2, 11, 22]]})
    readings = list_readings(preview_draft(book, DraftCorrections(sensor_per_column="Air Temp")))
    assert {reading[:2] for reading in readings} == {(sensor, "Air%20Temp") for sensor in sensors}


def test_column_of_quantities_applies_to_all_sensors(book):
    write_sheets(book, {"Data": [["time", "quantity", "x", "y"], [T1, "NO2", 1.5, 2.5], [T1, "O3", 3.5, 4.5]]})
    readings = list_readings(preview_draft(book, DraftCorrections(sensor_per_column="air")))
    assert [reading[:2] for reading in readings] == [("x", "NO2"), ("x", "O3"), ("y", "NO2"), ("y", "O3")]
