"""The steps of any range, with their margins and shortcuts, against the rule applied to the whole series."""

from __future__ import annotations

import sqlite3
from contextlib import closing, contextmanager
from functools import reduce
from itertools import accumulate
from random import Random

import pytest
from support.examples import examples
from support.naive_meter import HOUR_US, NaiveMeter

from triplewire.broker.history.read import meter_spans
from triplewire.broker.history.read.number_reader import NumberReader
from triplewire.broker.history.storage.packed_points import NO_POINTS, PackedPoints
from triplewire.broker.history.storage.point_reader import PointReader

SERIES = 1


@contextmanager
def open_reader(readings, merged_count, *, has_strings=False):
    """Provide a reader of readings, of which the later ones are unmerged. A string comes after a word."""
    points = []
    for index, (time_us, number) in enumerate(readings):
        if index % 7 or not has_strings:
            points.append((time_us, 1, float(number), None))
        else:
            points += [(time_us - 1, 1, None, '"unavailable"'), (time_us, 1, None, f'"{number}"')]
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute(
            "CREATE TABLE merged_points (series, time, type, number, text, PRIMARY KEY (series, time)) WITHOUT ROWID"
        )
        connection.executemany("INSERT INTO merged_points VALUES (1, ?, ?, ?, ?)", points[:merged_count])
        unmerged = reduce(PackedPoints.with_point, points[merged_count:], NO_POINTS)
        yield NumberReader(connection, PointReader(connection, {SERIES: unmerged}))


def list_steps(reader, start_us, end_us, **options):
    rows = []
    for steps in meter_spans.read_judged_spans(reader, (SERIES, start_us, end_us), **options):
        resets, ignored = set(steps.resets), set(steps.ignored)
        for index, time_us in enumerate(steps.times[1:], 1):
            rows.append((time_us, steps.increases[index], index in resets, index in ignored))
    return rows


def generate_readings(rng, count):
    """Return readings with all kinds of falls, whose lengths are often near a limit of the rule."""
    numbers = [rng.choice([0, 1000, 10**6])]
    while len(numbers) < count:
        level = numbers[-1]
        length = rng.choice([1, 1, 1, 2, 2, 5, 12, 13, 30, 30, 168, 169, 200, 201, rng.choice([999, 1000, 1001, 1500])])
        low = rng.choice([0, 0, -1, level // 2, level - 1, level - 2 * length, 9 * level + 1])
        back = [level + rng.randrange(2)]
        rises = rng.choices(rng.choice([range(9), [1], [0] * 20 + [3]]), k=length)
        numbers += rng.choice(
            [
                [low] * length + back,
                [low] * length + [level // 3] + back,
                [low + index % 2 for index in range(length)] + back,
                accumulate(rises, initial=rng.choice([level, level, level // 2, 0])),
                accumulate(rises, initial=level),
                [level + index + rng.randrange(-3, 3) for index in range(min(length, 30))],
                rng.choices(range(abs(level) + 1), k=min(length, 8)),
            ]
        )
    step_us = rng.choice([24 * HOUR_US, HOUR_US, HOUR_US // 6, HOUR_US // 120])
    steps_us = rng.choices([step_us, 3 * HOUR_US, 240 * HOUR_US], [1000, rng.randrange(9), rng.randrange(2)], k=count)
    return list(zip(accumulate(steps_us), numbers, strict=False))


def check_ranges(seed, monkeypatch):
    rng = Random(seed)
    readings = generate_readings(rng, rng.choice([60, 2500, 5000]))
    options = {"restarts": rng.choice([None, None, True, False]), "fill": rng.random() < 0.3}
    expected = NaiveMeter(readings, options["restarts"]).list_steps(fill=options["fill"])
    monkeypatch.setattr(meter_spans, "READINGS_PER_BATCH", rng.choice([300, 20_000]))
    # Most short ranges are beside a change, where they depend on the readings around them.
    changes = [index for index in range(1, len(readings)) if abs(readings[index][1] - readings[index - 1][1]) > 8]
    starts = rng.choices(range(len(expected)), k=10) + [index - rng.randrange(4) for index in changes[:: 1 + seed % 5]]
    ranges = [(start, rng.choice([1, 2, 24, 300])) for start in starts if 0 <= start < len(expected)]
    merged_count = rng.choice([2 * len(readings), rng.randrange(len(readings))])
    with open_reader(readings, merged_count, has_strings=seed % 3 == 0) as reader:
        for start, length in [(0, len(expected)), *rng.sample(ranges, min(len(ranges), 25))]:
            part = expected[start : start + length]
            steps = list_steps(reader, readings[start][0], part[-1][0], **options)
            assert [(row[0], *row[2:]) for row in steps] == [(row[0], *row[2:]) for row in part], (seed, start)
            for step, expected_step in zip(steps, part, strict=True):
                assert step[1] == expected_step[1] or step[1] == pytest.approx(expected_step[1]), (seed, start)
            quick_steps = list_steps(reader, readings[start][0], part[-1][0], **options, counts_ignored=False)
            assert [row[:3] for row in quick_steps] == [row[:3] for row in steps], (seed, start)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_range_has_the_steps_of_the_whole_series(seed, monkeypatch):
    check_ranges(seed, monkeypatch)


@pytest.mark.hypothesis
@pytest.mark.slow
def test_many_ranges_have_the_steps_of_the_whole_series(monkeypatch):
    for seed in range(100, 100 + examples(60)):
        check_ranges(seed, monkeypatch)


# A reading each minute. The last step of each has the use 1 only if the dropout is recognized.
LIMITS = {
    "1,000 changing readings": ([5000, *range(1, 1001), 5001], None, 1),
    "1,001 changing readings": ([5000, *range(1, 1002), 5001], None, 4000),
    "more readings of a declared total": ([5000, *range(1, 3001), 5001], False, 1),
    "zeros do not count": ([5000, *[0] * 3000, 7, 5001], None, 1),
    "a week": ([5000, *[0] * 9780, *range(1, 301), 5001], None, 1),
    "over a week": ([5000, *[0] * 9781, *range(1, 301), 5001], None, 4701),
    "200 readings in over a week": ([4999, 5000, *[0] * 11_000, *range(1, 201), 5001], None, 1),
    "201 readings in over a week": ([4999, 5000, *[0] * 11_000, *range(1, 202), 5001], None, 4800),
    "standing still": ([5000, *[7] * 11_000, 5001], None, 1),
}


@pytest.mark.slow
@pytest.mark.parametrize(("numbers", "restarts", "use"), LIMITS.values(), ids=LIMITS)
@pytest.mark.parametrize("has_strings", [False, True])
def test_range_without_a_fall_sees_a_dropout_within_reach(numbers, restarts, use, has_strings):
    readings = [(index * HOUR_US // 60, number) for index, number in enumerate(numbers)]
    with open_reader(readings, 2 * len(readings), has_strings=has_strings) as reader:
        [step] = list_steps(reader, readings[-2][0], readings[-1][0], restarts=restarts, fill=False)
    assert step[1] == use


@pytest.mark.parametrize("fill", [False, True])
def test_meter_that_returns_after_standing_still_for_batches_counts_only_its_use(fill, monkeypatch):
    monkeypatch.setattr(meter_spans, "READINGS_PER_BATCH", 300)
    readings = [(index * HOUR_US // 60, number) for index, number in enumerate([5000, *[7] * 3000, 5001])]
    with open_reader(readings, 2 * len(readings)) as reader:
        options = {"restarts": None, "fill": fill, "counts_ignored": False}
        steps = list_steps(reader, readings[2000][0], readings[-1][0], **options)
    assert [step[1] for step in steps] == [0] * 1000 + [1]


@pytest.mark.parametrize(("gap_minutes", "use"), [(1, 0), (180, 100)])
def test_reading_after_a_reset_is_use_only_if_the_meter_had_time_to_count_it(gap_minutes, use):
    minute_us = HOUR_US // 60
    before = [(index * minute_us, 10_000 + index) for index in range(300)]
    after = [(before[-1][0] + (gap_minutes + index) * minute_us, 100 + index) for index in range(300)]
    with open_reader(before + after, 600) as reader:
        [step] = list_steps(reader, before[-1][0], after[0][0], restarts=None, fill=False)
    assert step == (after[0][0], use, True, False)
