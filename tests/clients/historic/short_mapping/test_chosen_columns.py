"""Tests that a user can choose any column as the value, the time or the sensor of a draft."""

from __future__ import annotations

import json

import pytest
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.upload import preview_upload

T1, T2 = "2024-05-14T10:00:00Z", "2024-05-14T11:00:00Z"
COUNTERS = f"time,entries\n{T1},0031690\n{T2},0031715\n"


def write_table(folder, text):
    (folder / "data.csv").write_text(text)
    return folder / "data.csv"


def write_gauges(folder, parent="latest"):
    rows = [
        {"station": "g1", "parameter": "level", "period": period, parent: {"dateTime": time, "value": value}}
        for period, time, value in ((900, T1, 0.25), (300, T2, 0.5))
    ]
    (folder / "data.json").write_text(json.dumps(rows))
    return folder / "data.json"


def read_values(path, **corrections):
    preview = preview_draft(path, DraftCorrections(**corrections))
    assert (preview.rejections, preview.conflicts) == ([], None)
    return [reading[:4] for reading in list_readings(preview)]


@pytest.mark.parametrize("parent", ["latest", "result"])
def test_member_called_value_is_preferred_to_an_earlier_number(tmp_path, parent):
    assert read_values(write_gauges(tmp_path, parent)) == [("g1", "level", T1, 0.25), ("g1", "level", T2, 0.5)]


def test_chosen_column_replaces_the_member_called_value(tmp_path):
    readings = read_values(write_gauges(tmp_path), value_columns=("period",))
    assert readings == [("g1", "level", T1, 900), ("g1", "level", T2, 300)]


def test_several_values_of_a_row_that_names_its_property_stay_apart(tmp_path):
    path = write_table(tmp_path, f"time,type,low,high\n{T1},air,1.5,2.5\n{T1},soil,3.5,4.5\n")
    assert read_values(path, value_columns=("low", "high")) == [
        ("air", "high", T1, 2.5),
        ("air", "low", T1, 1.5),
        ("soil", "high", T1, 4.5),
        ("soil", "low", T1, 3.5),
    ]


@pytest.mark.parametrize(
    ("name", "cells"),
    [
        ("entries", ("0031690", "0031715")),
        ("station", ("7", "9")),
        ("type", ("01", "02")),
        ("elevation", ("10.5", "11.5")),
        ("pulses", ("1715680800", "1715680900")),
    ],
    ids=["code", "sensor", "property", "place", "time"],
)
def test_column_with_another_guessed_role_can_be_the_value(tmp_path, name, cells):
    path = write_table(tmp_path, f"{name},time,other\n{cells[0]},{T1},1.5\n{cells[1]},{T2},2.5\n")
    assert read_values(path, value_columns=(name,)) == [
        ("data", name, T1, float(cells[0])),
        ("data", name, T2, float(cells[1])),
    ]


@pytest.mark.parametrize(("values", "expected"), [(["open", "shut"], '"shut"'), ([True, False], "#boolean>")])
def test_column_without_numbers_can_be_the_value(tmp_path, values, expected):
    (tmp_path / "data.json").write_text(json.dumps([{"time": T1, "door": values[0]}, {"time": T2, "door": values[1]}]))
    preview = preview_draft(tmp_path / "data.json", DraftCorrections(value_columns=("door",)))
    results = [quad[2] for quad in preview.quads if quad[1].endswith("hasSimpleResult>")]
    assert (len(results), preview.rejections) == (2, [])
    assert results[1].endswith(expected)


def test_column_of_times_can_be_the_sensor(tmp_path):
    path = write_table(tmp_path, f"batch,time,v\n1715680801,{T1},1.5\n1715680802,{T2},2.5\n")
    assert read_values(path, sensor_columns=("batch",)) == [("1715680801", "v", T1, 1.5), ("1715680802", "v", T2, 2.5)]


def test_time_in_an_unknown_format_can_be_chosen_beside_a_single_value(tmp_path):
    path = write_table(tmp_path, "when;v\nMay 14 2024 10h;1.5\nMay 14 2024 11h;2.5\n")
    readings = read_values(path, time_columns=("when",), time_format="MMM dd yyyy HH'h'")
    assert readings == [("data", "v", T1, 1.5), ("data", "v", T2, 2.5)]


def test_choosing_among_the_guessed_values_equals_ignoring_the_others(tmp_path):
    path = write_table(tmp_path, f"time,t (K),unit,t (\u00b0C),rh\n{T1},280.5,K,7.35,40\n{T2},281.5,K,8.35,41\n")
    chosen = draft_mapping(path, DraftCorrections(value_columns=("t (\u00b0C)",)))
    assert chosen.text == draft_mapping(path, DraftCorrections(ignored_columns=("t (K)", "rh"))).text


@pytest.mark.parametrize("name", ["nothing", "tags", "latest"])
def test_field_without_single_values_is_refused_by_name(tmp_path, name):
    (tmp_path / "data.json").write_text(json.dumps([{"time": T1, "tags": [1], "latest": {"value": 1.5}}]))
    with pytest.raises(SourceError, match=repr(name)):
        draft_mapping(tmp_path / "data.json", DraftCorrections(value_columns=(name,)))


def test_upload_without_guessed_values_offers_its_columns(tmp_path):
    path = write_table(tmp_path, COUNTERS)
    response = preview_upload(path, DraftCorrections())
    assert response["problem"]
    assert "entries" in response["settings"]["columns"]
    assert preview_upload(path, DraftCorrections(value_columns=("entries",)))["readings"] == 2


@pytest.mark.parametrize(("text_count", "is_column"), [(1, False), (9, True)])
def test_majority_decides_whether_a_member_is_an_object(tmp_path, text_count, is_column):
    scales = ["linear"] * text_count + [{"high": 1.5}] * (10 - text_count)
    rows = [{"id": f"g{number}", "scale": scale} for number, scale in enumerate(scales)]
    rows += [{"id": f"h{number}"} for number in range(20)]  # Records without the member have no vote.
    (tmp_path / "data.json").write_text(json.dumps(rows))
    response = preview_upload(tmp_path / "data.json", DraftCorrections(kind="register"))
    assert ("scale" in response["settings"]["columns"]) == is_column
    assert (len(response["things"]), response["rejected"]) == (30, 1 if is_column else 0)
