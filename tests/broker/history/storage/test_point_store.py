"""Points that are merged, unmerged or only in memory, as the broker and other programs see them."""

from __future__ import annotations

import random
import shutil
import sqlite3
from contextlib import closing

import pytest
from support.value_histories import VALUES, get_history, read_health, set_value

from triplewire.broker.history.points import NO_VALUE, Position
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.storage.backup import copy_history
from triplewire.broker.history.storage.point_reader import PointReader
from triplewire.broker.history.storage.schema import connect_for_reading


def query_file(path, sql):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(sql).fetchall()


def read_file(path):
    rows = query_file(path, "SELECT key, time, number FROM points JOIN series ON id = series")
    return sorted(rows)


def check_lookups(file, model, rng):
    with closing(connect_for_reading(file.path)) as connection:
        reader = PointReader(connection, file.start_reading(connection).buffer.by_series)
        for series, key in connection.execute("SELECT id, key FROM series").fetchall():
            points = sorted((time, 3, number, None) for (other, time), number in model.items() if other == key)
            start, end = sorted(rng.choice(points[-rng.choice([5, 9999]) :])[0] + rng.randint(0, 1) for _ in "ab")
            selected = [point for point in points if start <= point[0] < end]
            count = rng.randint(1, len(selected) + 1)
            assert list(reader.read(series, start, end)) == selected
            assert reader.find_first_time(series, start, end) == (selected[0][0] if selected else None)
            expected_time = selected[-count][0] if count <= len(selected) else None
            assert reader.find_nth_last_time(series, start, end, count) == expected_time
            assert reader.find_last(series, end) == max((point for point in points if point[0] < end), default=None)
            assert reader.find_time_span(series) == (points[0][0], points[-1][0])


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_late_and_repeated_points_are_read_like_a_dictionary_and_survive_a_kill(tmp_path, seed):
    rng, model, saved_rows = random.Random(seed), {}, []
    (tmp_path / "live").mkdir()
    with closing(HistoryFile(tmp_path / "live/a.sqlite")) as file:
        for step in range(1, 60):
            times = [step * 100 - rng.randrange(rng.choice([100, 100, 300, 5000])) for _ in range(100)]
            points = [(f"<urn:{rng.randrange(4)}>", time, (3, rng.random(), None)) for time in times]
            file.append([Change(step, [point]) for point in points], Position(step, 0), may_defer=rng.random() < 0.7)
            model |= {(key, time): value[1] for key, time, value in points}
            check_lookups(file, model, rng)
            if file.position.sequence == step:
                saved_rows = sorted((*slot, number) for slot, number in model.items())
        assert read_file(file.path) == saved_rows
        copy_history(file.path, tmp_path / "backup.sqlite")
        shutil.copytree(tmp_path / "live", tmp_path / "killed")
    HistoryFile(tmp_path / "killed/a.sqlite").close()
    for path in (file.path, tmp_path / "backup.sqlite", tmp_path / "killed/a.sqlite"):
        assert read_file(path) == saved_rows
        assert query_file(path, "PRAGMA user_version") == [(1,)]


def test_deferred_points_are_not_written(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        file.append([Change(1, [("<urn:a>", 1, (3, 1.0, None))])], Position(1, 1))
        size = file.size_bytes
        for number in range(2, 100):
            file.append([Change(1, [("<urn:a>", number, (3, 1.0, None))])], Position(number, 1), may_defer=True)
        assert (file.size_bytes, file.position.sequence) == (size, 1)


@pytest.mark.slow
def test_many_series_gather_points_before_a_merge(tmp_path):
    with closing(HistoryFile(tmp_path / "a.sqlite")) as file:
        for time in range(1, 61):
            assert query_file(file.path, "SELECT count(*) FROM merged_points") == [(0,)]
            points = [(f"<urn:{key}>", time, (3, 1.5, None)) for key in range(2000)]
            file.append([Change(time, points)], Position(time, 1))
        assert query_file(file.path, "SELECT count(*) FROM merged_points") == [(120_000,)]


def test_deletion_by_age_keeps_the_value_that_still_held(tmp_path):
    values = {"<urn:constant>": [1, 2], "<urn:changed>": [1, 2, None, 4], "<urn:removed>": [1, NO_VALUE]}
    with closing(HistoryFile(tmp_path / "a.sqlite", lambda: 10)) as file:
        file.adopt_columns(1, has_time=False)
        for key, numbers in values.items():
            points = [(key, time, n if n is NO_VALUE else (2, n, None)) for time, n in enumerate(numbers) if n]
            file.append([Change(1, points)], Position(1, 1))
        assert file.delete_old_points(2, 0, 100) == (4, None)
    assert read_file(file.path) == [("<urn:changed>", 1, 2), ("<urn:changed>", 3, 4), ("<urn:constant>", 1, 2)]


@pytest.mark.slow
def test_damaged_page_is_reported_when_a_read_finds_it(start, tmp_path):
    broker = start("--data", tmp_path, *VALUES)
    set_value(broker, "a", 1)
    broker.stop()
    path = tmp_path / "history/values.sqlite"
    ((page,),) = query_file(path, "SELECT rootpage FROM sqlite_master WHERE name = 'key_terms'")
    with path.open("r+b") as file:
        file.seek((page - 1) * 4096)
        file.write(bytes(4096))
    broker = start("--data", tmp_path, *VALUES)
    assert get_history(broker, "values", key="a").status_code == 500
    assert "history" in read_health(broker)["problems"]
