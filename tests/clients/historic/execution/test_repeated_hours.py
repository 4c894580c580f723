"""Tests of resolving the hour that repeats when daylight saving time ends."""

from __future__ import annotations

from random import Random

import pandas as pd
import pytest

from triplewire.clients.historic import map_to_quads
from triplewire.clients.historic.execution.hour_order import (
    DaylightSavingTransitionRow,
    can_be_dst_ambiguous,
    find_rows_in_second_occurrence,
)
from triplewire.clients.historic.execution.repeated_hours import group_rows_into_index_ranges
from triplewire.clients.historic.plan import TimeFormat


def rows_at_times(*clocks, file="a", series="", first=0):
    """Return rows at these wall-clock times, written as h.mm. The hour from 2 to 3 o'clock repeats."""
    return [
        DaylightSavingTransitionRow(
            file,
            0,
            first + index,
            (int(clock) * 60 + round(clock % 1 * 100)) * 60_000_000,
            2 <= clock < 3,
            series,
        )
        for index, clock in enumerate(clocks)
    ]


@pytest.mark.parametrize(
    ("clocks", "second", "unclear"),
    [
        ((1.30, 2.00, 2.30, 2.00, 2.30, 3.00), {3, 4}, 0),
        ((1, 2, 2, 3), {2}, 0),
        ((3.00, 2.30, 2.00, 2.30, 2.00, 1.30), {1, 2}, 0),
        ((2.13, 2.41, 2.05, 2.33), {2, 3}, 0),
        ((1.30, 2.00, 2.30, 3.00), set(), 2),
        ((1.30, 3.00), set(), 0),
        ((1.30, 2.00, 2.00, 2.30, 2.30, 3.00), {2, 4}, 0),
        ((3.00, 2.30, 2.30, 2.00, 2.00, 1.30), {1, 3}, 0),
        ((2.00, 2.00, 2.15, 2.30, 2.30), {1, 4}, 1),
    ],
)
def test_row_order_identifies_rows_in_second_pass_of_repeated_daylight_saving_hour(clocks, second, unclear):
    """Rows may be oldest first, newest first or sorted by time. A single pass through the hour is ambiguous."""
    result, left = find_rows_in_second_occurrence(rows_at_times(*clocks))
    assert {row.row_index for row in result} == second
    assert len(left) == unclear


def test_repeated_daylight_saving_hour_is_resolved_separately_per_series_and_file():
    one, other = rows_at_times(1, 2, 2, 3, series="one"), rows_at_times(1, 2, 2, 3, series="other", first=4)
    result, _ = find_rows_in_second_occurrence([*one, *other, *rows_at_times(1, 2, 2, 3, file="b")])
    assert {(row.file_uri, row.row_index) for row in result} == {("a", 2), ("a", 6), ("b", 2)}
    turns = [
        DaylightSavingTransitionRow(
            "a",
            0,
            2 * row.row_index + (row.series == "other"),
            row.wall_time_us,
            row.wall_time_occurs_twice,
            row.series,
        )
        for row in one
    ]
    turns += [
        DaylightSavingTransitionRow(
            "a", 0, 2 * (row.row_index - 4) + 1, row.wall_time_us, row.wall_time_occurs_twice, row.series
        )
        for row in other
    ]
    result, _ = find_rows_in_second_occurrence(turns)
    assert group_rows_into_index_ranges(turns, result) == {"a": [(0, 4, 5)]}


@pytest.mark.parametrize(
    ("formats", "zone", "expected"),
    [
        ((), "Europe/Berlin", True),
        (("dd.MM.yyyy HH:mm",), "Europe/Berlin", True),
        (("dd.MM.yyyy",), "Europe/Berlin", False),
        (("dd.MM.yyyy",), "America/Havana", True),
        (("epoch_s",), "Europe/Berlin", False),
        ((), "UTC", False),
        ((), "", False),
    ],
)
def test_only_local_time_formats_in_daylight_saving_zones_count_as_ambiguous(formats, zone, expected):
    """A date means midnight, which repeats in only a few zones."""
    assert can_be_dst_ambiguous(TimeFormat(formats, zone)) is expected


def test_local_times_of_many_sensors_equal_pandas_in_both_orders(spark, tmp_path):
    rng = Random(1)
    rows = []
    for sensor in range(30):
        for night in ("2023-10-28 23:00Z", "2024-10-26 23:00Z"):
            times = pd.date_range(night, periods=rng.randrange(37, 48), freq="5min")
            rows += [(sensor, f"{time.tz_convert('Europe/Rome'):%F %T}", f"{time:%FT%TZ}") for time in times]
    readings = pd.DataFrame(rows, columns=["sensor", "local", "utc"])
    readings.to_csv(tmp_path / "by_sensor.csv", index=False)
    readings.assign(sensor=readings.sensor + 30).sort_values("utc").to_csv(tmp_path / "by_time.csv", index=False)
    (tmp_path / "m.toml").write_text("""
        base = "http://e/"
        sensor = { column = "sensor" }
        source = { path = "*.csv" }
        time = { column = "local", zone = "Europe/Rome" }
        observation = [{ property = "t", value = "sensor" }]
    """)
    quads = map_to_quads(spark, tmp_path / "m.toml").quads.where("predicate LIKE '%resultTime>'")
    assert sorted(row.object[1:21] for row in quads.collect()) == sorted(2 * list(readings.utc))
