"""The alarms of past readings, and when a missing piece of a backlog can still change them."""

from __future__ import annotations

import random
from datetime import datetime, timedelta

import pytest
from support import packed_readings as packed

from triplewire.broker.automation.alarms.late.stretches import JudgedPoint, find_stretches


def judge(readings, delay=packed.DELAY):
    points = [
        JudgedPoint(datetime.fromisoformat(each["time"]), each["value"] > packed.LIMIT, each["value"] <= packed.NORMAL)
        for each in readings
    ]
    return list(find_stretches(points, delay))


def generate_series(seed):
    return [each for each in packed.generate_readings(random.Random(seed), 80, jitter=(0,)) if each["id"] == "a"]


@pytest.mark.parametrize("seed", range(5))
def test_whole_series_has_the_alarms_of_the_model(seed):
    readings = generate_series(seed)
    stretches = judge(readings)
    starts = [datetime.fromisoformat(since) for _, since in packed.compute_alarms(readings)]
    assert [stretch.start.time for stretch in stretches] == starts
    assert all(stretch.is_complete for stretch in stretches)


@pytest.mark.parametrize("delay", [timedelta(), packed.DELAY])
def test_complete_stretch_stays_the_same_when_a_missing_piece_arrives(delay):
    readings = generate_series(1)
    final = {(stretch.start, stretch.end) for stretch in judge(readings, delay)}
    for start in range(1, len(readings) - 1):
        for end in range(start + 1, len(readings), 3):
            stretches = judge(readings[:start] + readings[end:], delay)
            assert {(stretch.start, stretch.end) for stretch in stretches if stretch.is_complete} <= final


@pytest.mark.parametrize(
    ("values_by_minute", "has_lasted", "is_certain"),
    [
        ({20: 9, 25: 9}, False, False),
        ({20: 9, 25: 9, 30: 7}, True, True),
        ({20: 9, 60: 9}, True, False),
        ({50: 9, 55: 9, 60: 9}, True, True),
    ],
)
def test_running_stretch_is_certain_if_it_has_lasted_without_a_gap(values_by_minute, has_lasted, is_certain):
    values = dict.fromkeys(range(0, 20, 5), 4) | values_by_minute
    (stretch,) = judge([packed.build_reading("a", *item) for item in values.items()])
    assert (stretch.is_running, stretch.has_lasted, stretch.is_certain) == (True, has_lasted, is_certain)
