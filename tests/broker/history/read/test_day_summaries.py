"""A seeded comparison of the totals of days, and of the lookups of `first` and `last`, with a scan of all points."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from random import Random
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from support.value_histories import OBSERVATIONS, backfill, read_points
from support.waiting import wait_until

from triplewire.broker.history.edit.edits import Edit, EditKind, encode_arguments, encode_backfill_chunks
from triplewire.broker.history.points import DAY_US, MAX_TIME_US, MIN_TIME_US, NO_VALUE, Position
from triplewire.broker.history.read.aggregation import Aggregation
from triplewire.broker.history.read.intervals import FixedIntervals, Months, WholeRange
from triplewire.broker.history.read.reading import HistorySnapshot, Selection
from triplewire.broker.history.read.summaries import KnownTime, SeriesScan
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.storage.day_totals import BEFORE_ALL_DAYS
from triplewire.broker.history.storage.schema import connect_for_reading

OTHER_VALUES = {
    "<urn:numbers>": [],
    "<urn:words>": [NO_VALUE, (1, None, '"off"')],
    "<urn:quoted>": [(1, None, '"2.5"')],
}
KEYS = list(OTHER_VALUES)
TOTALS = ("count", "min", "max", "mean", "sum")
INTERVALS = [
    WholeRange(MIN_TIME_US),
    Months(1, ZoneInfo("Asia/Kolkata")),
    FixedIntervals(7 * DAY_US),
    FixedIntervals(5 * DAY_US),
]


def execute(path, sql):
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        return connection.execute(sql).fetchall()


def remove_totals(path):
    """Turn a closed file into one from before the totals."""
    for (name,) in execute(path, "SELECT name FROM sqlite_master WHERE type = 'trigger'"):
        execute(path, f"DROP TRIGGER {name}")
    for name in ("day_totals", "stale_days", "unlisted_series"):
        execute(path, f"DROP TABLE {name}")


def refresh(file, end_us=MAX_TIME_US):
    position = BEFORE_ALL_DAYS
    while position is not None:
        position = file.refresh_day_totals(position, end_us)


def draw_time(rng, first_day=-20, end_day=40):
    """Return a time around 1970, often at the edge of a day."""
    return rng.randrange(first_day, end_day) * DAY_US + rng.choice([0, -1, *[rng.randrange(DAY_US)] * 8])


def draw_values(rng, key, count, *days):
    values = [(4, rng.uniform(-10, 30), None) for _ in range(count)] + OTHER_VALUES[key]
    return {draw_time(rng, *days): value for value in values}


def draw_change(rng, step):
    """Return live readings, late readings or an edit."""
    key = rng.choice(KEYS)
    kind = rng.choice([*EditKind, "live", "live", "late"]) if step > 3 else EditKind.BACKFILL
    match kind:
        case "live" | "late":
            values = draw_values(rng, key, 30, step if kind == "live" else -20, step + 2)
            return Change(step, [(key, *point) for point in values.items()])
        case EditKind.BACKFILL:
            (arguments,) = encode_backfill_chunks({key: draw_values(rng, key, rng.choice([100, 900]), -20, step)})
        case EditKind.DELETE:
            start_us = draw_time(rng)
            period = {"from": start_us, "to": start_us + 4 * DAY_US}
            arguments = encode_arguments({"keys": None, "above": rng.choice([None, 20]), "below": None, **period})
        case EditKind.RENAME:
            arguments = encode_arguments([rng.sample(KEYS, 2)])
        case _:
            arguments = encode_arguments({"edit": str(step - rng.randint(1, 3)), "removes_added": True})
    return build_edit(step, kind, arguments)


def build_edit(step, kind, arguments):
    edit = Edit(
        history="a", id=str(step), kind=kind, graphs=None, key_column_count=1, has_time=True, arguments=arguments
    )
    return Change(step, edit=edit)


def list_cells(rows, names):
    return [cell for time_us, summary in rows for cell in (str(time_us), *(getattr(summary, name) for name in names))]


def compare_with_scan(file, seed):
    """Check random reads, and return their cells."""
    rng = Random(seed)
    known_time = KnownTime([], MAX_TIME_US)
    all_cells = []
    with closing(connect_for_reading(file.path)) as connection:
        snapshot = HistorySnapshot(SimpleNamespace(file=file), connection, lambda: None, is_complete=True)
        for series in snapshot.list_series():
            for intervals in INTERVALS:
                names = rng.choice([TOTALS, ("first", "last"), (*TOTALS, "first", "last")])
                bounds = (series.id, *rng.choice([(MIN_TIME_US, MAX_TIME_US), sorted(draw_time(rng) for _ in "ab")]))
                selection = Selection(key_terms=(), aggregates=names)
                aggregation = Aggregation(snapshot, selection, intervals, known_time, MAX_TIME_US)
                scan = SeriesScan(snapshot.points, known_time, bounds, fill=False, max_hold_us=None)
                cells = list_cells(aggregation.summarize(bounds), names)
                assert cells == pytest.approx(list_cells(scan.summarize(intervals), names), abs=1e-9)
                all_cells += cells
    return all_cells


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_totals_equal_the_scan_after_edits_expiry_and_kills(tmp_path, seed):
    rng = Random(seed)
    path = tmp_path / "0/a.sqlite"
    path.parent.mkdir()
    for first_step in (1, 13, 25):
        with closing(HistoryFile(path)) as file:
            for step in range(first_step, first_step + 12):
                file.append([draw_change(rng, step)], Position(step, step), may_defer=rng.random() < 0.5)
                if rng.random() < 0.2:
                    file.delete_old_points(draw_time(rng, -20, -10), 0, 30)
                cells = compare_with_scan(file, step)
                refresh(file, rng.choice([MAX_TIME_US, draw_time(rng)]))
                assert compare_with_scan(file, step) == cells  # to the last digit
            path = shutil.copytree(path.parent, tmp_path / str(first_step)) / path.name  # as a kill leaves the file


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_undo_of_a_large_backfill_keeps_other_points_and_the_triggers(tmp_path, seed):
    rng = Random(seed)
    path = tmp_path / "a.sqlite"
    values_by_key = {key: draw_values(rng, key, 400, -200, 200) for key in KEYS}  # many days have only one point
    # The first key gets a correction, the second a late reading, and the third nothing.
    live_points = [(KEYS[0], rng.choice(list(values_by_key[KEYS[0]])), (4, 99.0, None)), (KEYS[1], 77, (4, 98.0, None))]
    (arguments,) = encode_backfill_chunks(values_by_key)
    undo = encode_arguments({"edit": "1", "removes_added": True})
    changes = [build_edit(1, EditKind.BACKFILL, arguments), Change(2, live_points), build_edit(3, EditKind.UNDO, undo)]
    with closing(HistoryFile(path)) as file:
        for step, change in enumerate(changes, 1):
            file.append([change], Position(step, step))
            compare_with_scan(file, step)
            refresh(file)
    assert execute(path, "SELECT time, number FROM points ORDER BY number DESC") == [
        (t, v[1]) for _, t, v in live_points
    ]
    assert execute(path, "SELECT count(*) FROM sqlite_master WHERE type = 'trigger'") == [(4,)]
    assert execute(path, "SELECT total(total) FROM day_totals") == [(99 + 98,)]


def test_large_backfill_with_one_point_a_day_gets_a_total_for_each_day(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        (arguments,) = encode_backfill_chunks({KEYS[0]: {day * DAY_US: (4, 1.0, None) for day in range(600)}})
        file.append([build_edit(1, EditKind.BACKFILL, arguments)], Position(1, 1))
        refresh(file)
        assert execute(file.path, "SELECT count(*), total(total) FROM day_totals") == [(600, 600)]


def test_range_can_start_within_a_day_that_has_merged_and_unmerged_points(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        hours = [hour * DAY_US // 24 for hour in range(24 * 10)]
        (arguments,) = encode_backfill_chunks({KEYS[0]: dict.fromkeys(hours[:14], (4, 1.0, None))})
        file.append([build_edit(1, EditKind.BACKFILL, arguments)], Position(1, 1))
        live_points = [(KEYS[0], time_us, (4, 1.0, None)) for time_us in hours[14:]]
        file.append([Change(2, live_points)], Position(2, 2), may_defer=True)
        with closing(connect_for_reading(file.path)) as connection:
            snapshot = HistorySnapshot(SimpleNamespace(file=file), connection, lambda: None, is_complete=True)
            (series,) = snapshot.list_series()
            selection = Selection(key_terms=(), aggregates=TOTALS)
            aggregation = Aggregation(snapshot, selection, INTERVALS[0], KnownTime([], MAX_TIME_US), MAX_TIME_US)
            ((_, summary),) = aggregation.summarize((series.id, hours[12], MAX_TIME_US))
    assert summary.count == len(hours[12:])


def test_totals_follow_an_older_file_and_the_changes_of_other_programs(tmp_path):
    path = tmp_path / "a.sqlite"
    with closing(HistoryFile(path)) as file:
        file.append([draw_change(Random(step), step) for step in range(4)], Position(4, 4))
    remove_totals(path)
    moving_sql = f"UPDATE points SET time = time + {100 * DAY_US} WHERE number > 20"
    for sql in ("DELETE FROM points WHERE number < 0", moving_sql, "DELETE FROM points"):
        execute(path, sql)
        with closing(HistoryFile(path)) as file:
            compare_with_scan(file, 1)
            refresh(file)
            compare_with_scan(file, 1)
        assert execute(path, "SELECT total(value_count) FROM day_totals") == execute(
            path, "SELECT count(*) FROM points WHERE type"
        )
    assert execute(path, "SELECT day FROM day_totals UNION SELECT day FROM stale_days") == []


@pytest.mark.slow
def test_broker_computes_the_totals_of_an_older_file_and_reads_them(start, tmp_path):
    path = tmp_path / "history/observations.sqlite"
    broker = start("--data", tmp_path, *OBSERVATIONS)
    backfill(
        broker,
        "observations",
        [("a", f"2020-01-{day}T12:{minute}:00Z", 2) for day in range(10, 20) for minute in range(10, 30)],
    )
    broker.stop()
    remove_totals(path)
    broker = start("--data", tmp_path, *OBSERVATIONS)
    wait_until(lambda: execute(path, "SELECT sum(total) FROM day_totals") == [(400,)])
    execute(path, "UPDATE day_totals SET total = 1")  # shows where the result comes from
    assert read_points(broker, "observations", every="P1M", aggregates="sum")[0][-1] == "10"
