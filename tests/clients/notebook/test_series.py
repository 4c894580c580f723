"""Tests of how series are extracted from a DataFrame."""

import numpy as np
import pandas as pd
import pytest

from triplewire.clients.notebook.plotting import ChartDataSelection

DATA = pd.DataFrame(
    {
        "room": pd.array(["hall", "attic", "hall", None], dtype="string"),
        "at": pd.to_datetime(["2026-05-04T12:02Z", "2026-05-04T12:01Z", "2026-05-04T12:00Z", "2026-05-04T12:03Z"]),
        "t": pd.array([3, None, 1, 4], dtype="Int64"),
        "u": pd.array([0.5, 1.5, 2.5, 3.5], dtype="Float64"),
    }
)


def test_points_are_sorted_by_x_without_missing_values():
    (series,) = ChartDataSelection("at", ("t",)).build_series(DATA)

    assert series.name == "t"
    assert series.y.tolist() == [1, 3, 4]
    assert series.x.astype("datetime64[m]").astype(str).tolist() == [f"2026-05-04T12:0{n}" for n in (0, 2, 3)]


def test_grouping_by_a_variable_gives_one_sorted_series_for_each_of_its_values():
    all_series = ChartDataSelection("at", ("u",), group_by_variable="room").build_series(DATA)

    assert [(series.name, series.y.tolist()) for series in all_series] == [
        ("attic", [1.5]),
        ("hall", [2.5, 0.5]),
    ]
    names = [
        series.name for series in ChartDataSelection("at", ("t", "u"), group_by_variable="room").build_series(DATA)
    ]
    assert names == ["attic t", "attic u", "hall t", "hall u"]


def test_series_longer_than_the_point_limit_keeps_only_its_last_points():
    (series,) = ChartDataSelection("at", ("u",), max_points_per_series=2).build_series(DATA)

    assert series.y.tolist() == [0.5, 3.5]


def test_text_x_values_keep_their_order():
    (series,) = ChartDataSelection("room", ("u",)).build_series(DATA)

    assert series.x.tolist() == ["hall", "attic", "hall"]
    assert series.x.dtype == object


def test_huge_integers_are_plotted_as_doubles():
    data = pd.DataFrame({"x": np.array([2**70, 1], dtype=object), "y": np.array([pd.NA, 2**64], dtype=object)})
    (series,) = ChartDataSelection("x", ("y",)).build_series(data)

    assert (series.x.tolist(), series.y.tolist()) == ([1.0], [2.0**64])


@pytest.mark.parametrize(
    "choice",
    [
        ChartDataSelection("at", ("w",)),
        ChartDataSelection("w", ("t",)),
        ChartDataSelection("at", ("t",), group_by_variable="w"),
    ],
)
def test_unknown_variable_raises_and_lists_available_ones(choice):
    with pytest.raises(ValueError, match="w: not a variable of the query; available: room, at, t, u"):
        choice.validate_variables(DATA)


def test_text_y_variable_raises_with_offending_value():
    with pytest.raises(ValueError, match="room has a value that is not a number: 'hall'"):
        ChartDataSelection("at", ("room",)).validate_variables(DATA)
