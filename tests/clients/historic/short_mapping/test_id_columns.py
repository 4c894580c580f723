"""Tests of drafts in which the cells decide what the headers leave open."""

from __future__ import annotations

import tomllib

import pytest

from triplewire.clients import cli
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.short_mapping.register_drafting import draft_register


def write_table(folder, header, format_row, count=48):
    file = folder / "table.csv"
    file.write_text("\n".join([header, *map(format_row, range(count))]) + "\n")
    return file


@pytest.mark.parametrize(
    ("header", "format_row", "id_columns"),
    [
        ("icao,name", lambda n: f"K{n:03},Field {n % 47}", ("icao",)),
        ("name,icao", lambda n: f"Field {n % 47},K{n:03}", ("icao",)),
        ("icao,name", lambda n: f"K{n:03},Field {n}", ("name",)),
        ("name,capacity", lambda n: f"Field {n % 47},{100 + n}", ("name",)),
        ("icao,station_id", lambda n: f"K{n:03},{n % 47}", ("station_id",)),
        ("USAF,WBAN,STATION NAME", lambda n: f"{7000 + n // 2},{90 + n % 2},Field {n % 40}", ("USAF", "WBAN")),
    ],
)
def test_unique_code_identifies_things_whose_names_repeat(tmp_path, header, format_row, id_columns):
    assert draft_register(write_table(tmp_path, header, format_row)).sensor_columns == id_columns


def test_dates_years_apart_are_a_lifetime_and_those_a_month_apart_a_reading(tmp_path):
    header = "station,height,BEGIN,END"
    register = draft_register(write_table(tmp_path, header, lambda n: f"S{n},{n}.5,{1950 + n}0101,20240131"))
    assert [column.role for column in register.columns[2:]] == ["date", "date"]
    assert draft_register(write_table(tmp_path, header, lambda n: f"S{n},{n}.5,20231231,20240131")) is None


@pytest.mark.parametrize(
    ("header", "format_cells", "sensor"),
    [
        ("id_stacji,rzeka", lambda n: f"{151140030 + 7 * n},River {n % 25 // 2 if n < 4 else n % 25}", "id_stacji"),
        ("name,stationCode", lambda n: f"Town {n % 40},{500 + 3 * n}", "stationCode"),
    ],
)
def test_sensor_is_the_column_that_tells_the_stations_apart_and_no_id_is_a_reading(
    tmp_path, header, format_cells, sensor
):
    file = write_table(tmp_path, f"{header},time,NO", lambda n: f"{format_cells(n)},2024-05-01 0{n // 12}:00,{30 + n}")
    mapping = tomllib.loads(draft_mapping(file).text)
    assert mapping["sensor"] == {"column": sensor}
    assert [observation["value"] for observation in mapping["observation"]] == ["NO"]


@pytest.mark.parametrize(
    ("header", "format_row", "time_columns"),
    [
        ("id_stacji,data_pomiaru,godzina_pomiaru,t", lambda n: f"{12100 + 5 * n},2024-05-01,13,{n}.5", (1, 2)),
        ("tarih,saat,t", lambda n: f"2024-05-0{1 + n // 24},{n % 24},{n}.5", (0, 1)),
        ("date,sensor,t", lambda n: f"2024-05-0{1 + n // 24},{n % 24},{n}.5", (0,)),
        ("obs_date,obs_count,t", lambda n: f"{1970 + n}-05-01,{n % 24},{n}.5", (0,)),
    ],
)
def test_numbers_beside_a_date_that_may_be_hours_are_a_doubt(tmp_path, header, format_row, time_columns):
    file = write_table(tmp_path, header, format_row)
    assert "roles" in [doubt.subject for doubt in draft_mapping(file).doubts]
    names = tuple(header.split(",")[index] for index in time_columns)
    assert not draft_mapping(file, DraftCorrections(time_columns=names)).key.times.has_unknown_format


@pytest.mark.parametrize(("code", "hint"), [("-99999.992", "nulls = [-99999.992]"), ("-8190.5", "# guess: -8190.5")])
def test_number_far_from_all_readings_gets_a_hint(tmp_path, code, hint):
    file = write_table(tmp_path, "time,height", lambda n: f"2024-05-01 00:{n:02},{n / 10 if n % 5 else code}")
    assert hint in draft_mapping(file).text


def test_draft_of_a_remote_file_asks_for_a_local_sample(capsys):
    assert cli.run(["import", "draft", "s3a://lake/a.csv"]) == 2
    assert "sample" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize(
    "column", ["dev_eui", "devEui", "DevEUI", "DEVEUI", "Device EUI", "station_id", "meta_device_id"]
)
@pytest.mark.parametrize("neighbor", ["name", "device_name", "comment"])
def test_readings_and_register_choose_the_same_id_although_no_times_coincide(tmp_path, column, neighbor):
    def format_device(number):
        return f"Probe {number},a84041000181{number:04x}"

    readings = write_table(
        tmp_path, f"{neighbor},{column},time,level", lambda n: f"{format_device(n % 3)},2024-05-01 08:{n:02},{n}.5"
    )
    assert tomllib.loads(draft_mapping(readings).text)["sensor"] == {"column": column}
    assert draft_register(write_table(tmp_path, f"{neighbor},{column}", format_device)).sensor_columns == (column,)
