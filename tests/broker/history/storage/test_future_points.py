"""Points that were stamped by a clock that was ahead."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest
from support.value_histories import OBSERVATIONS, observe, read_values

from triplewire.broker.errors import Gone
from triplewire.broker.history.points import Position
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile

NOW = 1_800_000_000
DAY, YEAR = 86_400, 365 * 86_400


@pytest.fixture
def file(tmp_path):
    with closing(HistoryFile(tmp_path / "values.sqlite", lambda: NOW)) as file:
        file.adopt_columns(1, has_time=False)
        yield file


def record(file, *times, key="<urn:a>"):
    """Record an update at each time, in one commit. Its value is that time."""
    file.append([Change(time * 1000, [(key, None, (2, time, None))]) for time in times], Position(1, 0))


def list_points(file):
    """Return the values of all points in the order of their times, with those times in seconds."""
    with closing(sqlite3.connect(file.path)) as connection:
        return connection.execute("SELECT number, round(time / 1e6) FROM points ORDER BY time").fetchall()


@pytest.mark.parametrize("is_one_commit", [False, True])
def test_points_move_before_the_correction_and_keep_their_distances(file, is_one_commit):
    times = [NOW - DAY, NOW + YEAR, NOW + YEAR + 60, NOW]
    for batch in [times] if is_one_commit else zip(times):
        record(file, *batch)
    assert list_points(file) == list(zip(times, [NOW - DAY, NOW - 60, NOW, NOW], strict=True))
    assert file.recorded_point_count == 4


def test_points_of_several_wrong_clocks_keep_their_order(file):
    times = [NOW - 60, NOW + YEAR, NOW + YEAR + 1, NOW + 10 * YEAR, NOW, NOW + 1]
    record(file, *times)
    assert [value for value, _ in list_points(file)] == times
    assert all(NOW - 60 <= time <= NOW + 1 for _, time in list_points(file))


def test_other_keys_move_too_and_cursors_expire(file):
    record(file, NOW + YEAR, key="<urn:b>")
    cursor = file.recent_points.format_cursor(1)
    record(file, NOW)
    assert list_points(file) == [(NOW + YEAR, NOW), (NOW, NOW)]
    with pytest.raises(Gone):
        file.recent_points.list_points(cursor, 2)
    record(file, NOW + 1)
    assert len(list(file.recent_points.list_points(file.recent_points.format_cursor(2), 3))) == 1


def test_clock_that_is_behind_moves_nothing(file):
    times = [NOW - 2 * DAY, NOW - DAY, NOW - 1, NOW - 3 * DAY]
    record(file, *times)
    assert list_points(file) == [(time, time) for time in sorted(times)]


def test_points_without_a_gap_before_them_stay(file):
    times = [*range(NOW - DAY + 1, NOW + 3 * DAY, 3600), NOW]
    record(file, *times)
    assert list_points(file) == [(time, time) for time in sorted(times)]


def test_point_from_the_far_future_does_not_hide_the_last_value(start, tmp_path):
    broker = start("--data", tmp_path, *OBSERVATIONS)
    past, future = "2020-01-01T00:00:00Z", "2999-01-01T00:00:00Z"
    observe(broker, ("a", future, 1), ("a", past, 2), ("b", future, 3))
    assert read_values(broker, "observations", last=1) == [("a", "2"), ("b", "3")]
    assert read_values(broker, "observations", last=1, to="3000-01-01") == [("a", "1"), ("b", "3")]
    assert read_values(broker, "observations") == [("a", "2"), ("a", "1"), ("b", "3")]
