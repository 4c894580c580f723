"""Tests that both engines notice each file whose stated offset contradicts the mapping."""

from datetime import datetime, timedelta

import pytest

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plain.run import run_mapping_without_spark

MAPPING = """
base = "http://example.org/"
sensor = {{ column = "$file" }}
source = {{ path = "data", format = "csv" }}
time = {{ column = "time", repeated_hour = "first", {time} }}
observation = [{{ property = "t", value = "t" }}]
"""
TABLE = "time,t\n2024-01-10T02:00,1\n"
PLACES = "place,utc_offset_seconds\n0,0\n1,7200\n\nplace,time,t\n0,2024-01-10T02:00,1\n1,2024-01-10T03:00,1\n"


def state(offset_s, table=TABLE):
    return f"latitude,longitude,utc_offset_seconds\n9.0,7.5,{offset_s}\n\n{table}"


def list_hours(first_day, day_count, step=1):
    hours = range(24 * day_count)[::step]
    return "time,t\n" + "".join(f"{datetime.fromisoformat(first_day) + timedelta(hours=hour)},1\n" for hour in hours)


def write_mapping(folder, time, texts_by_name):
    (folder / "data").mkdir()
    for name, text in texts_by_name.items():
        (folder / "data" / f"{name}.csv").write_text(text)
    (folder / "m.toml").write_text(MAPPING.format(time=time))
    return read_mapping(folder / "m.toml")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("time", "text", "contradicts"),
    [
        ('zone = "UTC"', state(3600), True),
        ('zone = "UTC"', state(0), False),
        ('zone = "+01:00"', state(3600), False),
        ('zone = "+01:00"', state(0), True),
        ('formats = ["iso"], zone = "UTC"', state(3600), True),
        ('zone = "Europe/Rome"', state(3600), False),
        ('zone = "Europe/Rome"', state(7200), True),
        ('zone = "Europe/Rome"', state(3600, "time,t\n2024-07-10T02:00,1\n"), True),
        ('zone = "Europe/Rome"', state(7200, "time,t\n2024-07-10T02:00,1\n"), False),
        ('zone = "Europe/Rome"', state(3600, "time,t\n2024-03-30T12:00,1\n2024-03-31T12:00,1\n"), True),
        ('zone = "Europe/Rome"', state(3600, "time,t\n2024-10-27T02:30,1\n"), False),
        ('zone = "Europe/Rome"', state(7200, "time,t\n2024-10-27T02:30,1\n"), False),
        ('zone = "Europe/Rome", formats = ["dd.MM.yyyy"]', state(3600, "time,t\n01.07.2024,1\n"), True),
        pytest.param('zone = "Europe/Rome"', state(3600, list_hours("2024-01-01", 366)), True, id="year"),
        pytest.param('zone = "Europe/Rome"', state(3600, list_hours("2024-01-01", 366, -1)), True, id="newest-first"),
        pytest.param('zone = "Europe/Rome"', state(3600, list_hours("2023-11-01", 140)), False, id="winter"),
        ('zone = "Europe/Rome"', state(3600, "time,t\n2023-01-10T02:00,1\n2024-01-10T02:00,1\n"), False),
        ('zone = "Europe/Rome"', state(32400), True),
        ('zone = "UTC"', TABLE, False),
        ('zone = "UTC"', "time,t\nUTC+1,K\n2024-01-10T02:00,1\n", True),
        ('zone = "UTC"', state(3600, "time,t\nUTC,K\n2024-01-10T02:00,1\n"), False),
        ('zone = "UTC"', state(3600, "time,t\n2024-01-10T02:00+01:00,1\n"), False),
        ('formats = ["epoch_s"]', state(3600, "time,t\n1715680800,1\n"), False),
        ('zone = { column = "$file", names = { a = "+01:00" } }', state(3600), False),
        ('zone = { column = "$file", names = { a = "+01:00" } }', state(7200), True),
        ('zone = { column = "place", names = { 0 = "UTC", 1 = "+02:00" } }', PLACES, False),
        ('zone = { column = "place", names = { 0 = "UTC", 1 = "+01:00" } }', PLACES, True),
        ('zone = "UTC"', PLACES, True),
    ],
)
def test_stated_offset_is_compared_with_the_zone(tmp_path, time, text, contradicts):
    report = run_mapping_without_spark(write_mapping(tmp_path, time, {"a": text}), {}, str(tmp_path / "out"))
    assert len(report.doubts) == contradicts


@pytest.mark.slow
def test_last_rows_of_a_file_in_utf16_are_checked(tmp_path):
    mapping = write_mapping(tmp_path, 'zone = "Europe/Rome"', {})
    (tmp_path / "data" / "a.csv").write_text(state(3600, list_hours("2024-01-01", 200)), encoding="utf-16")
    assert run_mapping_without_spark(mapping, {}, str(tmp_path / "out")).doubts


@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
def test_each_of_several_files_is_checked(tmp_path, request, engine):
    files = {"a": state(0), "b": state(3600), "c": state(0), "d": state(-7200), "e": TABLE}
    arguments = (write_mapping(tmp_path, 'zone = "UTC"', files), {}, str(tmp_path / "out"))
    if engine == "spark":
        from triplewire.clients.historic.mapping_run import run_mapping

        report = run_mapping(request.getfixturevalue("spark"), *arguments)
    else:
        report = run_mapping_without_spark(*arguments)

    first, second = report.doubts
    assert ("b.csv" in first, "+01:00" in first, "d.csv" in second, "-02:00" in second) == (True,) * 4
