"""A seeded comparison of sums and means with those of `Decimal`, on each path of reading."""

from __future__ import annotations

from collections import defaultdict
from contextlib import closing
from decimal import Decimal
from fractions import Fraction
from random import Random
from types import SimpleNamespace

import pytest

from triplewire.broker.history.points import DAY_US, MAX_TIME_US, MIN_TIME_US, Position
from triplewire.broker.history.read.aggregation import Aggregation
from triplewire.broker.history.read.day_summaries import summarize_from_days
from triplewire.broker.history.read.exact_sums import compute_sum_and_mean
from triplewire.broker.history.read.groups import CombinedRows
from triplewire.broker.history.read.intervals import FixedIntervals, WholeRange
from triplewire.broker.history.read.reading import HistorySnapshot, Selection
from triplewire.broker.history.read.sql_summaries import summarize_in_sql
from triplewire.broker.history.read.summaries import KnownTime
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.storage.day_totals import BEFORE_ALL_DAYS
from triplewire.broker.history.storage.schema import connect_for_reading


def draw_readings(rng, count):
    """Return decimals of up to seven digits: steady ones, rain, or any of one or of both signs."""
    exponent = rng.choice([-1, -2, -3, -6, -9, -30, 0, 4, 25])
    bound = 10 ** rng.randint(1, 7)
    steady = rng.randrange(bound)
    draw = rng.choice(
        [
            lambda: steady,
            lambda: rng.choice([0, 0, 2, 4, 10]),
            lambda: rng.randrange(bound),
            lambda: rng.randrange(-bound, bound),
        ]
    )
    return [Decimal(draw()).scaleb(exponent) for _ in range(count)]


def compute_exactly(readings):
    return float(sum(readings)), float(Fraction(sum(readings)) / len(readings))


def compute(numbers):
    total = 0.0
    for number in numbers:
        total += number
    return compute_sum_and_mean(total, len(numbers), min(numbers), max(numbers), len(numbers))


@pytest.mark.parametrize("seed", range(3))
def test_sums_and_means_equal_those_of_decimals_on_all_paths(tmp_path, seed):
    rng = Random(seed)
    points = {
        f"<urn:s{number}>": dict(zip(sorted(rng.sample(range(20 * DAY_US), 400)), draw_readings(rng, 400), strict=True))
        for number in range(12)
    }
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        # The oldest days get totals, the next ones stay stale, and the newest points are not merged.
        for step, part in enumerate([slice(350), slice(350, None)], 1):
            rows = [(key, t, (4, float(v), None)) for key in points for t, v in list(points[key].items())[part]]
            file.append([Change(step, rows)], Position(step, step), may_defer=step == 2)
            position = BEFORE_ALL_DAYS
            while position is not None:
                position = file.refresh_day_totals(position, 12 * DAY_US)
        with closing(connect_for_reading(file.path)) as connection:
            snapshot = HistorySnapshot(SimpleNamespace(file=file), connection, lambda: None, is_complete=True)
            for series in snapshot.list_series():
                for intervals in (WholeRange(0), FixedIntervals(7 * DAY_US), FixedIntervals(DAY_US // 4)):
                    readings = defaultdict(list)
                    for time_us, reading in points[series.key].items():
                        readings[intervals.find_interval(time_us)[0]].append(reading)
                    expected = {time_us: compute_exactly(group) for time_us, group in readings.items()}
                    bounds = (series.id, MIN_TIME_US, MAX_TIME_US)
                    selection = Selection(key_terms=(), aggregates=("sum", "mean", "weighted_mean"))
                    for rows in (
                        Aggregation(snapshot, selection, intervals, KnownTime([], 0), 0).summarize(bounds),
                        summarize_in_sql(snapshot, bounds, intervals, None),
                        summarize_from_days(snapshot, bounds, intervals, None),
                    ):
                        assert {time_us: (row.sum, row.mean) for time_us, row in rows} == expected


def test_combined_sums_and_means_equal_those_of_decimals():
    rng = Random(1)
    for _ in range(500):
        readings = draw_readings(rng, rng.choice([2, 3, 10, 100]))
        results = []
        for combination in ("sum", "mean"):
            rows = CombinedRows(combination, ["sum"])
            for reading in readings:
                rows.add(0, [float(reading)])
            ((_, (_, value)),) = rows
            results.append(value)
        assert tuple(results) == compute_exactly(readings), readings


@pytest.mark.parametrize(
    "texts",
    [
        ["0.2"] * 10,
        ["0.2"] * 200_000,
        ["0.1", "0.2", "-0.3"],
        ["1e-300"] * 3,
        ["1.1e300", "2.2e300"],
        ["1000000000", "0.000001"],
        ["1000000000000000", "1000000000000001", "2000000000000000"],
        ["123456789012.345", "123456789012.346"],
        ["0.1234567890123456"] * 2,
        ["0", "0"],
    ],
    ids=lambda texts: f"{texts[0]}-{len(texts)}",
)
def test_small_and_large_values_keep_their_digits(texts):
    assert compute(list(map(float, texts))) == compute_exactly(list(map(Decimal, texts)))


@pytest.mark.parametrize(
    ("count", "extreme", "places"),
    [(1440, 2**31 - 1, 3), (10_000, 10**6, 2), (35_000, 5 * 10**6, 2), (86_400, 5000, 3)],
)
def test_round_extremes_of_both_signs_do_not_cost_the_other_readings_their_places(count, extreme, places):
    rng = Random(count)
    for _ in range(3):
        readings = [Decimal(rng.randint(-500, 500)).scaleb(-places) for _ in range(count)]
        position = rng.randrange(count)
        readings[position:position] = [Decimal(extreme), Decimal(-extreme)]
        assert compute(list(map(float, readings))) == compute_exactly(readings)


@pytest.mark.parametrize("count", [720, 5000])
def test_long_charge_and_discharge_cancel_out_exactly(count):
    rng = Random(count)
    for _ in range(20):
        readings = [Decimal(sign * rng.randint(40_000, 50_000)).scaleb(-1) for sign in (1, -1) for _ in range(count)]
        assert compute(list(map(float, readings))) == compute_exactly(readings)


def test_numbers_with_all_digits_lose_none_and_their_mean_is_between_the_extremes():
    rng = Random(1)
    for _ in range(1000):
        numbers = [rng.random() * 10 ** rng.randint(-3, 3)] * rng.randint(2, 30)
        assert compute(numbers)[1] == numbers[0]
        numbers = [rng.random() for _ in range(rng.randint(2, 300))]
        assert compute(numbers)[0] == pytest.approx(sum(numbers), rel=1e-14)
    assert compute([1e308, 1.5e308]) == (float("inf"), None)


@pytest.mark.parametrize("total", ["nan", "inf", "-inf"])
@pytest.mark.parametrize("maximum", [1.5, 1e9])
def test_total_that_is_not_finite_has_no_mean_among_readings_of_both_signs(total, maximum):
    result, mean = compute_sum_and_mean(float(total), 3, -2.0, maximum, 3)
    assert (str(result), mean) == (total, None)
