"""Tests of files with several tables below each other, through drafts and mappings."""

from __future__ import annotations

import gzip
import random

import pytest
from support.drafts import list_readings, preview_draft
from support.examples import slow_after
from support.mapping_files import form
from support.spreadsheets import write_spreadsheet

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.preview import preview_files

NORTH_ROWS = "2024-01-01,1.5\n2024-01-02,2.5\n"
SOUTH_ROWS = "2024-01-01,3.5\n2024-01-02,4.5\n"
TWO_STATIONS = f"North\ntime,v\n{NORTH_ROWS}South\ntime,v\n{SOUTH_ROWS}"
TWO_STATIONS_VALUES = [("North", 1.5), ("North", 2.5), ("South", 3.5), ("South", 4.5)]


def list_values(preview):
    return [(sensor, value) for sensor, _, _, value, _ in list_readings(preview)]


def preview_mapping(folder, content, source='path = "data.csv"'):
    (folder / "data.csv").write_bytes(content)
    text = (
        f'base = "http://e/"\nsensor = {{ column = "$title" }}\n[source]\n{source}\n[time]\ncolumn = "time"\n'
        'zone = "UTC"\n'
        '[[observation]]\nproperty = "p"\nvalue = "v"\n'
    )
    return preview_files(form(folder, text))


@pytest.mark.parametrize(
    "content",
    [
        TWO_STATIONS.encode(),
        TWO_STATIONS.replace(",", ";").replace("\n", "\r\n").encode("utf-16"),
        TWO_STATIONS.replace(",", "   ").encode(),
        TWO_STATIONS.replace(",v", ",v \u00b0C").encode("cp1252"),
        f"Report\n\nNorth\n\ntime,v\n,kW\n{NORTH_ROWS}\nSouth\n-----\ntime,v\n,kW\n{SOUTH_ROWS}".encode(),
        f"Station: North\nHeight: 5\ntime,v\n{NORTH_ROWS}Station,South\nHourly\ntime,v\n{SOUTH_ROWS}".encode(),
        f"time,v\nNorth,\n{NORTH_ROWS}South,\n{SOUTH_ROWS}".encode(),
        f"Site: North\ntime,v\n{NORTH_ROWS}Site: South\ntime,v\n{SOUTH_ROWS.replace('2024', '2025')}".encode(),
    ],
    ids=["plain", "UTF-16", "aligned", "Windows", "units", "labels", "one header", "other times"],
)
def test_draft_names_each_sensor_after_its_table(tmp_path, content):
    (tmp_path / "data.csv").write_bytes(content)
    preview = preview_draft(tmp_path / "data.csv")
    assert list_values(preview) == TWO_STATIONS_VALUES
    assert not preview.rejections


def test_draft_reads_the_tables_of_a_workbook(tmp_path):
    rows = [["Station", "North, South"], ["Start", "2024-01-01"], ["End", "2024-01-02"], [None], ["North, South"]]
    for title, values in (("North", (1.5, 2.5)), ("South", (3.5, 4.5))):
        rows += [[" ", f"{title} "], ["From", "v"], *([f"2024-01-0{day}", v] for day, v in enumerate(values, 1))]
    write_spreadsheet(tmp_path / "data.xlsx", rows)
    assert list_values(preview_draft(tmp_path / "data.xlsx")) == TWO_STATIONS_VALUES


def test_tables_for_periods_stay_one_sensor(tmp_path):
    text = f"January\ntime,v\n{NORTH_ROWS}February\ntime,v\n{SOUTH_ROWS.replace('-01-', '-02-')}"
    (tmp_path / "data.csv").write_text(text, encoding="utf-8")
    assert list_values(preview_draft(tmp_path / "data.csv")) == [("data", value) for value in (1.5, 2.5, 3.5, 4.5)]


def test_single_table_is_named_after_a_labeled_line_above_it(tmp_path):
    (tmp_path / "data.csv").write_text(f"Site Name,,North\nSite Type,,Urban\ntime,v\n{NORTH_ROWS}", encoding="utf-8")
    assert list_values(preview_draft(tmp_path / "data.csv")) == TWO_STATIONS_VALUES[:2]


@pytest.mark.parametrize("seed", slow_after(2, range(10)))
def test_tables_with_other_columns_in_any_order_give_all_their_values(tmp_path, seed):
    generator = random.Random(seed)
    lines = []
    expected = []
    for title in generator.sample(["North", "7005", "B12", "K\u00fcche", "West"], 4):
        columns = ["time", "a", *generator.sample("bcd", generator.randrange(4))]
        generator.shuffle(columns)
        lines += [*[""] * generator.randrange(2), title, ",".join(columns)]
        for day in range(1, generator.randrange(4, 8)):
            cells = {name: generator.randrange(800) + 0.5 for name in columns if name != "time"}
            expected += [(title, name, f"2024-01-0{day}T00:00:00Z", value, "") for name, value in cells.items()]
            lines.append(",".join(str(cells.get(name, f"2024-01-0{day}")) for name in columns))
    (tmp_path / "data.csv.gz").write_bytes(gzip.compress("\n".join(lines).encode()))
    preview = preview_draft(tmp_path / "data.csv.gz")
    assert list_readings(preview) == sorted(expected)
    assert not preview.rejections


def test_bad_rows_are_rejected_with_their_original_line_numbers(tmp_path):
    lines = [
        *(b"time,v,w", b"2024-01-01,9,9"),  # no title
        *(b"North", b"time,v,w", b"2024-01-01,1.5,0", b'2024-01-02,"1,0', b"2024-01-03,1", b"2024-01-04,1,2,3"),
        *(b"2024-01-05,\xff,1", b"note", b"2024-01-06,2.5,0", b"noon,1,2"),
        *(b"", b"South", b"time,v,x,y", b"2024-01-01,3.5,0,0", b"2024-01-02,4.5,0,0", b"End"),
    ]
    preview = preview_mapping(tmp_path, b"\n".join(lines))
    assert list_values(preview) == TWO_STATIONS_VALUES
    assert [int(rejection.split(":")[1]) for rejection in preview.rejections] == [2, 6, 7, 8, 9, 10, 12, 18]


def test_keep_selects_tables_in_all_files_of_a_glob(tmp_path):
    (tmp_path / "data2.csv").write_text("South\ntime,v\n2024-01-03,5.5\n", encoding="utf-8")
    preview = preview_mapping(tmp_path, TWO_STATIONS.encode(), 'path = "data*.csv"\nkeep = { "$title" = "South" }')
    assert list_values(preview) == [("South", 3.5), ("South", 4.5), ("South", 5.5)]


@pytest.mark.parametrize(
    ("text", "source", "cause"),
    [
        (f"North\ntime,v\n,kW\n{NORTH_ROWS}South\ntime,v\n,MW\n{SOUTH_ROWS}", 'path = "data.csv"', "'MW'"),
        (TWO_STATIONS, 'path = "data.csv"\nheader = false\ncolumns = ["time", "v"]', "header"),
        (TWO_STATIONS, 'path = "data.csv"\noptions = { sep = "," }', "options"),
        (TWO_STATIONS, 'path = "other.csv"', "other.csv"),
        ("North\na,b\n1,2\n", 'path = "data.csv"', "time, v"),
    ],
)
def test_tables_that_cannot_be_joined_are_refused(tmp_path, text, source, cause):
    with pytest.raises(SourceError, match=cause):
        preview_mapping(tmp_path, text.encode(), source)
