"""Tests that a draft uses the UTC offset that a file states."""

from __future__ import annotations

import pytest
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.sources.utc_offsets import normalize_stated_offset

# New York's clocks skip this time.
TABLE = "time,t\n2024-03-10T02:00,1\n"


def describe_place(offset_s):
    return f"latitude,utc_offset_seconds,timezone,timezone_abbreviation\n40.7,{offset_s},America/New_York,EDT\n\n"


def read_times(path, corrections=None):
    preview = preview_draft(path, corrections)
    assert not preview.rejections
    return [(sensor, time[11:16]) for sensor, _, time, *_ in list_readings(preview)]


@pytest.mark.parametrize(
    ("text", "time"),
    [
        (describe_place(-14400) + TABLE, "06:00"),
        (describe_place(20700) + TABLE, "20:15"),
        ("Source,Time Zone,Local Time Zone\nmodel,5.5,-7\n" + TABLE, "20:30"),
        ("Source,Time Zone,Local Time Zone\nmodel,0,-7\n" + TABLE, "02:00"),
        ("Timezone,Europe/Berlin\nUTC offset (min),60\n" + TABLE, "01:00"),
        ("# utc_offset: -0330\n" + TABLE, "05:30"),
        ("# Time zone: UTC+01:00\n" + TABLE, "01:00"),
        ("time GMT+05:30,t\n2024-03-10T02:00,1\n", "20:30"),
        ("time,t\nUTC+1,K\n2024-03-10T02:00,1\n", "01:00"),
        ("time,utc_offset_seconds,t\n2024-03-10T02:00,3600,1\n", "01:00"),
        (describe_place(-14400) + "time (UTC),t\n2024-03-10T02:00,1\n", "02:00"),
        (describe_place(-14400) + "time,t\n2024-03-10T02:00Z,1\n", "02:00"),
    ],
)
def test_times_get_the_stated_offset(tmp_path, text, time):
    (tmp_path / "data.csv").write_text(text, encoding="utf-8")
    assert read_times(tmp_path / "data.csv") == [("data", time)]


def test_chosen_zone_overrides_the_stated_offset(tmp_path):
    (tmp_path / "data.csv").write_text(describe_place(-14400) + TABLE, encoding="utf-8")
    assert read_times(tmp_path / "data.csv", DraftCorrections(zone="+02:00")) == [("data", "00:00")]


def test_each_place_of_a_file_gets_its_own_offset(tmp_path):
    (tmp_path / "data.csv").write_text(
        "location_id,latitude,elevation,utc_offset_seconds\n0,40.7,51,-14400\n1,52.5,38,7200\n\n"
        "location_id,time,t\n0,2024-03-10T02:00,1.5\n1,2024-03-10T02:00,2.5\n",
        encoding="utf-8",
    )
    assert read_times(tmp_path / "data.csv") == [("0", "06:00"), ("1", "00:00")]


def test_each_file_of_a_folder_gets_its_own_offset(tmp_path):
    (tmp_path / "data").mkdir()
    for name, offset_s in (("east", 7200), ("west", -14400)):
        (tmp_path / "data" / f"{name}.csv").write_text(describe_place(offset_s) + TABLE, encoding="utf-8")
    assert read_times(tmp_path / "data") == [("east", "00:00"), ("west", "06:00")]


@pytest.mark.parametrize("text", ["", "-300", "15", "UTC+1.1", "86400", "Europe/Berlin", "+25:00"])
def test_ambiguous_or_impossible_offset_is_not_used(text):
    assert normalize_stated_offset(text, "utc_offset") == ""
