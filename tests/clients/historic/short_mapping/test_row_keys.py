"""Tests that a draft finds the columns that keep the rows distinct, and the right values of misleading files.

The values are invented.
"""

from __future__ import annotations

from datetime import date, time
from itertools import product

import pytest
from openpyxl import Workbook
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

T8, T9 = "2025-03-01T08:00:00Z", "2025-03-01T09:00:00Z"
RANGE = "2025-03-01T00:00:00Z,2025-03-02T00:00:00Z"
INFLUX_HEAD = (
    "#group,false,false,true,true,false,false,true,true,true\n"
    "#datatype,string,long,dateTime:RFC3339,dateTime:RFC3339,dateTime:RFC3339,double,string,string,string\n"
    "#default,_result,,,,,,,,\n,result,table,_start,_stop,_time,_value,_field,_measurement,unusual\n"
)
FILES = {
    "InfluxDB, the range of the query": (
        f"{INFLUX_HEAD},,0,{RANGE},{T8},20.5,t,air,hall\n,,0,{RANGE},{T9},21.25,t,air,hall\n",
        [("hall", "t", T8, 20.5, ""), ("hall", "t", T9, 21.25, "")],
    ),
    "InfluxDB, series that share no time, and two types": (
        f"{INFLUX_HEAD},,0,{RANGE},{T8},20.5,t,air,hall\n\n"
        f"{INFLUX_HEAD.replace('double', 'long')},,1,{RANGE},{T9},7,t,air,attic\n",
        [("attic", "t", T9, 7, ""), ("hall", "t", T8, 20.5, "")],
    ),
    "a constant time comes first": (
        f"exported,measured,v\n2025-04-01T00:00:01Z,{T8},1\n2025-04-01T00:00:01Z,{T9},2\n",
        [("data", "v", T8, 1, ""), ("data", "v", T9, 2, "")],
    ),
    "the sensor's column has an unknown name": (
        f"t,Zimmer,v\n{T8},a,1\n{T8},b,2\n{T9},a,5\n",
        [("a", "v", T8, 1, ""), ("a", "v", T9, 5, ""), ("b", "v", T8, 2, "")],
    ),
    "a site and a room name the sensor": (
        f"t,site,room,v\n{T8},x,a,1\n{T8},x,b,2\n{T8},y,a,5\n",
        [("x/a", "v", T8, 1, ""), ("x/b", "v", T8, 2, ""), ("y/a", "v", T8, 5, "")],
    ),
    "rooms that share no time": (f"t,room,v\n{T8},a,1\n{T9},b,2\n", [("a", "v", T8, 1, ""), ("b", "v", T9, 2, "")]),
    "mostly states": (
        "device,state,last_changed\n"
        + "".join(f"switch.a,{('on', 'off')[n % 2]},2025-02-01T00:00:00.{n:04}Z\n" for n in range(1200))
        + f"sensor.b,unavailable,{T8}\nsensor.b,4.5,{T9}\n",
        [("sensor.b", "state", T9, 4.5, "")],
    ),
    "a date at midnight and a time of day": (
        "Date,Time,v\n3/1/2025 12:00:00 AM,8:00:00 AM,1\n3/1/2025 12:00:00 AM,9:00:00 AM,2\n",
        [("data", "v", T8, 1, ""), ("data", "v", T9, 2, "")],
    ),
    "month first with dots": (
        '"#","Date Time, GMT+00:00",v\n1,03.09.22 23:45:00,1\n2,03.10.22 00:00:00,2\n',
        [("data", "v", "2022-03-09T23:45:00Z", 1, ""), ("data", "v", "2022-03-10T00:00:00Z", 2, "")],
    ),
    "one American day with dots": (
        "t,v (\u00b0F)\n04.08.2022 10:00,64\n",
        [("data", "v", "2022-04-08T10:00:00Z", 64, "DEG_F")],
    ),
    "monthly with dots": (
        "t;v\n01.02.2024;1\n01.03.2024;2\n",
        [("data", "v", "2024-02-01T00:00:00Z", 1, ""), ("data", "v", "2024-03-01T00:00:00Z", 2, "")],
    ),
    "a neighbor's unit": (
        f"t,a,Units,Interval,b,Units,c\n{T8},2.4,kWh,60min,0.6,W,5.5\n",
        [
            ("data", "Interval", T8, 60, "MIN"),
            ("data", "a", T8, 2.4, "KiloW-HR"),
            ("data", "b", T8, 0.6, "W"),
            ("data", "c", T8, 5.5, ""),
        ],
    ),
    "units before their values": (
        f"t,Unit,a,Unit,b\n{T8},kWh,2.4,W,0.6\n",
        [("data", "a", T8, 2.4, "KiloW-HR"), ("data", "b", T8, 0.6, "W")],
    ),
    "names above units": (
        ",Inverter 1,Inverter 1\n,Yield,GridFeed\n,Analog,Analog\nDD.MM.YYYY hh:mm:ss,[Wh],[Wh]\n"
        "01.03.2025 08:00:00,1200,700\n",
        [("data", "GridFeed", T8, 700, "W-HR"), ("data", "Yield", T8, 1200, "W-HR")],
    ),
    "a line break in a cell": (f't,v,note\n{T8},5,"two\nlines"\n', [("data", "v", T8, 5, "")]),
    "an error cell": (f"t,v\n{T8},#DIV/0!\n{T9},2\n", [("data", "v", T9, 2, "")]),
    "a space between thousands": (
        f"t;v\n{T8};998,5\n{T9};1 021,5\n",
        [("data", "v", T8, 998.5, ""), ("data", "v", T9, 1021.5, "")],
    ),
    "a zone in the header": (
        '"Date Time, GMT+02:00","Temp, \u00b0C"\n2025-03-01 10:00:00,21.5\n',
        [("data", "Temp", T8, 21.5, "DEG_C")],
    ),
}


@pytest.fixture
def write_csv(tmp_path):
    def write(text):
        (tmp_path / "data.csv").write_text(text, encoding="utf-8")
        return tmp_path / "data.csv"

    return write


def write_workbook(path, *sheets):
    """Write sheets, each given as its state and its rows. Numbers in the column B are formatted as times of day."""
    workbook = Workbook()
    workbook.remove(workbook.active)
    for state, rows in sheets:
        sheet = workbook.create_sheet()
        sheet.sheet_state = state
        for row in rows:
            sheet.append(row)
        for cell in sheet["B"] if rows[0][1] == "Time" else ():
            cell.number_format = "hh:mm"
    workbook.save(path)
    return path


@pytest.mark.slow
@pytest.mark.parametrize("name", FILES)
def test_draft_gives_the_right_readings(write_csv, name):
    text, expected = FILES[name]
    preview = preview_draft(write_csv(text))
    assert (list_readings(preview), preview.rejections, preview.conflicts) == (expected, [], None)


def test_constant_time_of_day_beside_the_fields_of_a_date_is_a_part_of_the_time(write_csv):
    path = write_csv("Year,Month,Day,Time,snow\n2000,1,1,02:00,37\n2000,1,2,02:00,38\n")
    readings = list_readings(preview_draft(path, DraftCorrections(zone="UTC")))
    assert [reading[2] for reading in readings] == ["2000-01-01T02:00:00Z", "2000-01-02T02:00:00Z"]


def test_time_of_day_apart_from_the_fields_of_a_date_is_a_doubt(write_csv):
    path = write_csv("Year,Month,Day,peak,at\n2000,1,1,37.5,14:10\n2000,1,2,38.5,15:20\n")
    assert [doubt.subject for doubt in draft_mapping(path, DraftCorrections(zone="UTC")).doubts] == ["roles"]


@pytest.mark.parametrize(("name", "unit"), [("Temperatura", ""), ("Direction", "DEG")])
def test_degree_sign_makes_no_temperature_an_angle(write_csv, name, unit):
    preview = preview_draft(write_csv(f"time,{name}\n{T8},34\u00b0\n"))
    assert [reading[3:] for reading in list_readings(preview)] == [(34, unit)]


def test_error_cell_is_no_doubt(write_csv):
    assert not draft_mapping(write_csv(FILES["an error cell"][0])).doubts


def test_export_of_influxdb_states_the_roles_of_its_columns(write_csv):
    assert not draft_mapping(write_csv(FILES["InfluxDB, series that share no time, and two types"][0])).doubts


def test_total_row_of_a_short_file_is_rejected_and_does_not_hide_the_times(write_csv):
    preview = preview_draft(write_csv("t,v\n2025-03-01,5\n2025-03-02,6\n2025-03-03,4\nTotal,15\n"))
    assert ([reading[3] for reading in list_readings(preview)], len(preview.rejections)) == ([5, 6, 4], 1)


def test_draft_fails_if_no_column_separates_the_rows(write_csv):
    draft = draft_mapping(write_csv(f"t,v\n{T8},1\n{T8},2\n"))
    assert draft.failure
    assert draft.text.startswith("# FAILED: ")


def test_repeated_hour_is_a_failure_until_the_zone_is_named_and_never_splits_the_sensor(write_csv):
    hours = [*range(3), *range(2, 24)]
    rows = "".join(f"2024-10-27 {hour:02}:00,{('rain', 'sun')[n % 2]},{n}.5\n" for n, hour in enumerate(hours))
    path = write_csv(f"t,sky,v\n{rows}")
    assert draft_mapping(path).failure
    assert draft_mapping(path).key.roles.sensor_columns == ()
    berlin = DraftCorrections(zone="Europe/Berlin")
    assert not draft_mapping(path, berlin).failure
    assert len({reading.time for reading in preview_draft(path, berlin).readings}) == 25


def test_tables_of_influxdb_with_different_tags_are_refused(write_csv):
    row = f",,0,{RANGE},{T8},20.5,t,air,hall\n"
    with pytest.raises(SourceError, match="host, unusual"):
        draft_mapping(write_csv(f"{INFLUX_HEAD}{row}\n{INFLUX_HEAD.replace('unusual', 'host')}{row}"))


def test_corrections_replace_the_guesses(write_csv):
    path = write_csv("t,other,place,v (W),w\n03/01/2025 09:00,2020-01-01 00:00,x,1,2\n")
    corrections = DraftCorrections(
        time_columns=("t",),
        date_order="mdy",
        zone="Europe/Paris",
        sensor_columns=(),
        sensor_name="roof 1",
        units={"v (W)": "kW"},
        ignored_columns=("w",),
    )
    assert list_readings(preview_draft(path, corrections)) == [("roof%201", "v", T8, 1, "KiloW")]
    assert "# guess" not in draft_mapping(path, corrections).text


def test_properties_that_share_a_column_get_their_own_units(write_csv):
    path = write_csv(f"t,kind,value\n{T8},air,20.5\n{T8},rain,4\n")
    assert draft_mapping(path).series_names == ("air", "rain")
    readings = list_readings(preview_draft(path, DraftCorrections(series_units={"air": "\u00b0C"})))
    assert readings == [("data", "air", T8, 20.5, "DEG_C"), ("data", "rain", T8, 4, "UNKNOWN")]


def test_date_and_time_cells_are_combined_and_24_00_is_the_next_midnight(tmp_path):
    day = date(2025, 3, 1)
    rows = [["Date", "Time", "v"], [day, time(8), 17.5], [day, time(9), 18.25], [day, 1, 19.75]]
    assert list_readings(preview_draft(write_workbook(tmp_path / "data.xlsx", ("visible", rows)))) == [
        ("data", "v", T8, 17.5, ""),
        ("data", "v", T9, 18.25, ""),
        ("data", "v", "2025-03-02T00:00:00Z", 19.75, ""),
    ]


def test_choice_among_several_sheets_is_a_doubt(tmp_path):
    sheets = [(state, [["t", "v"], [T8, value]]) for value, state in enumerate(("hidden", "visible", "visible"))]
    path = write_workbook(tmp_path / "data.xlsx", *sheets)
    assert list_readings(preview_draft(path)) == [("data", "v", T8, 1, "")]
    (doubt,) = draft_mapping(path).doubts
    assert [answer.corrections["sheets"] for answer in doubt.answers] == [("Sheet1",), ("Sheet",), ("Sheet2",), ("*",)]
    assert draft_mapping(tmp_path / "*.xlsx").doubts == (doubt,)
    corrections = DraftCorrections(**doubt.answers[2].corrections)
    assert not draft_mapping(path, corrections).doubts
    assert list_readings(preview_draft(path, corrections)) == [("data", "v", T8, 2, "")]


def test_formula_without_a_result_is_refused_by_the_draft(tmp_path):
    path = write_workbook(tmp_path / "data.xlsx", ("visible", [["t", "v"], [T8, 1], [T9, "=B2*2"]]))
    with pytest.raises(SourceError, match=r"data\.xlsx: row 3 has a formula"):
        draft_mapping(path)


DAILY_TABLES = {
    "a logger's times of extremes": (
        ["TIMESTAMP", "AirT_Max", *(f"{name}_TMx" for name in ("AirT", "RH", "Wind", "Batt", "Soil")), "AirT_TMn"],
        lambda day: [f"2025-03-0{day} 00:00:00", f"{day}.5", *[f"2025-03-0{day - 1} 15:2{day}:00"] * 6],
    ),
    "the time of the last edit": (
        ["Date", "rain_mm", "updated_at"],
        lambda day: [f"2025-03-0{day}", f"{day}.5", f"2025-04-0{day}T09:1{day}:00Z"],
    ),
    "a time of day for the maximum": (
        ["day", "gust", "time_of_max"],
        lambda day: [f"2025-03-0{day}", f"{day}.5", f"14:3{day}"],
    ),
}


@pytest.mark.parametrize("kind", DAILY_TABLES)
def test_daily_table_asks_which_column_has_its_own_date(tmp_path, kind):
    header, build_row = DAILY_TABLES[kind]
    path = tmp_path / "data.csv"
    path.write_text("".join(f"{','.join(row)}\n" for row in [header, *map(build_row, (2, 3, 4))]))
    readings = list_readings(preview_draft(path, DraftCorrections(time_columns=(header[0],))))

    assert [reading[2:4] for reading in readings] == [(f"2025-03-0{day}T00:00:00Z", day + 0.5) for day in (2, 3, 4)]
    assert "roles" in [doubt.subject for doubt in draft_mapping(path).doubts]


def test_time_of_an_update_is_proposed_if_the_date_does_not_identify_the_reading(tmp_path):
    (tmp_path / "data.csv").write_text(f"date,updated_at,v\n2025-03-01,{T8},1.5\n2025-03-01,{T9},2.5\n")
    assert [reading[2] for reading in list_readings(preview_draft(tmp_path / "data.csv"))] == [T8, T9]


@pytest.mark.parametrize("stations", [["SN1"], ["SN1", "SN2"]])
@pytest.mark.parametrize("header", ["elementId", "parameter_code", "Variable Name"])
def test_long_table_has_its_stations_as_sensors_and_its_elements_as_properties(tmp_path, header, stations):
    elements = ("air_temperature", "wind_speed")
    expected = [
        (station, element, time_, number + 0.5, "")
        for number, (station, element, time_) in enumerate(product(stations, elements, (T8, T9)))
    ]
    rows = "".join(f"{element},{value},0,2,{station},{time_}\n" for station, element, time_, value, _ in expected)
    (tmp_path / "data.csv").write_text(f"{header},value,timeSeriesId,exposureCategory,sourceId,referenceTime\n{rows}")
    assert draft_mapping(tmp_path / "data.csv").doubts
    corrections = DraftCorrections(sensor_columns=("sourceId",))
    assert list_readings(preview_draft(tmp_path / "data.csv", corrections)) == expected


@pytest.mark.parametrize(
    ("labels", "names"), [([", LBL: 5", ", LBL: north (2)"], ["5", "north%20%282%29"]), (["", ""], ["70", "71"])]
)
def test_each_probe_of_a_logger_is_named_by_its_label(tmp_path, labels, names):
    probes = [f'"Temp, \u00b0C (LGR S/N: 9, SEN S/N: {70 + number}{label})"' for number, label in enumerate(labels)]
    header = ",".join(["time", *probes, '"RH, % (LGR S/N: 9, SEN S/N: 80, LBL: air)"'])
    (tmp_path / "data.csv").write_text(f"{header}\n{T8},1.5,2.5,40.5\n", encoding="utf-8")
    assert [
        (reading[1], reading[3], reading[4]) for reading in list_readings(preview_draft(tmp_path / "data.csv"))
    ] == [
        ("RH", 40.5, "PERCENT"),
        (f"Temp%20{names[0]}", 1.5, "DEG_C"),
        (f"Temp%20{names[1]}", 2.5, "DEG_C"),
    ]
