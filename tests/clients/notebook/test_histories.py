"""Tests of reading a history into a pandas DataFrame."""

from datetime import timedelta, timezone

import pandas as pd
import pytest
from support.recorded_readings import GROUPS_QUERY, HOURLY, MIXED_START, ODD_CODE
from support.value_histories import EX

from triplewire.clients import HistoryIncomplete
from triplewire.clients.notebook import points

pytestmark = pytest.mark.usefixtures("small_pages")

KEYS = [f"{EX}a", f"{EX}b"]
TYPES = {"key": "string", "time": "datetime64[us, UTC]", "value": "Float64", "text": "string"}


def list_cells(column):
    return [None if cell is pd.NA else cell for cell in column]


@pytest.mark.slow
def test_frame_has_the_points_of_all_pages_in_typed_columns(recording):
    frame = points(recording.leader, "observations", key=KEYS)

    assert frame.dtypes.map(str).to_dict() == TYPES
    assert list(frame[["key", "time", "value"]].itertuples(index=False, name=None)) == HOURLY
    assert frame.index.equals(pd.RangeIndex(len(HOURLY)))


def test_empty_frame_has_the_same_columns(recording):
    frame = points(recording.leader, "observations", key="urn:nothing")

    assert frame.empty
    assert frame.dtypes.map(str).to_dict() == TYPES


def test_values_that_are_no_doubles_are_in_the_text_column(recording):
    frame = points(recording.leader, "observations", key=f"{EX}mixed")

    assert list_cells(frame["value"]) == [1, 2.5, 1000, None, None, None, 12345678901234567891.0]
    assert list_cells(frame["text"]) == [None] * 3 + ['sun,\t"or"\n rain', f"{EX}open", "true", "12345678901234567891"]
    assert frame["time"].tolist() == [pd.Timestamp(f"{MIXED_START}{number}Z") for number in range(7)]


def test_removed_value_is_missing_in_both_columns(recording):
    frame = points(recording.leader, "values", key=f"{EX}removed")

    assert (list_cells(frame["value"]), list_cells(frame["text"])) == ([1, None], [None, None])


def test_key_of_several_variables_has_a_text_column_for_each(recording):
    frame = points(recording.leader, "pairs", key={"s": KEYS[0]})

    assert sorted(zip(frame["key_code"], frame["value"], strict=True)) == [("1", 10), (ODD_CODE, 20)]


def test_daily_aggregates_equal_those_of_pandas(recording):
    readings = points(recording.leader, "observations", key=KEYS[0], timezone="Europe/Rome")
    days = points(recording.leader, "observations", key=KEYS[0], every=timedelta(days=1), timezone="Europe/Rome")

    expected = readings.resample("D", on="time")["value"].agg(["count", "min", "max", "mean"]).reset_index()
    pd.testing.assert_frame_equal(days.drop(columns="key"), expected)


def test_timestamps_and_cells_of_a_frame_select_points(recording):
    frame = points(recording.leader, "observations", key=KEYS, timezone="Asia/Tokyo")
    selected = points(recording.leader, "observations", key=frame["key"].unique(), at=frame["time"][1])
    hours = points(recording.leader, "observations", key=KEYS[0], every=pd.Timedelta("36h"))

    assert selected["value"].tolist() == [1.5, 1.5]
    assert hours["count"].sum() == 72


def test_missing_period_raises(recording):
    with pytest.raises(HistoryIncomplete):
        points(recording.follower, "observations")


@pytest.mark.parametrize("zone", [timezone(timedelta(hours=5, minutes=30)), timezone(timedelta(hours=-4), "EDT")])
def test_days_start_at_midnight_of_a_fixed_offset(recording, zone):
    readings = points(recording.leader, "observations", key=KEYS[0], timezone=zone)
    days = points(recording.leader, "observations", key=KEYS[0], every="P1D", timezone=zone)

    expected = readings.resample("D", on="time")["value"].count()
    assert dict(zip(days["time"], days["count"], strict=True)) == expected.to_dict()


@pytest.mark.parametrize(("combination", "count_type"), [("max", "Int64"), ("mean", "Float64")])
def test_labels_are_text_and_combined_aggregates_are_numbers(recording, combination, count_type):
    frame = points(
        recording.leader, "observations", keys=GROUPS_QUERY, aggregates=["count", "last"], combine=combination
    )

    assert frame.dtypes.map(str).tolist() == ["string", TYPES["time"], "Int64", count_type, "Float64"]
    assert frame.drop(columns="time").to_dict("list") == {
        "group": ["1", "2"],
        "series": [1, 2],
        "count": [72, 72],
        "last": [71.5, 71.5],
    }
