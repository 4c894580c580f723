"""Bursts, a file that cannot be written, the deletion of old points, and the size of the write-ahead log."""

from __future__ import annotations

import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace

import pytest
from support.faults import fill_disk, small_disk
from support.following import PREFIX, following, wait_until_caught_up
from support.value_histories import (
    HTTP,
    OBSERVATIONS_QUERY,
    VALUES,
    get_history,
    history_arguments,
    observe,
    parse_rows,
    read_health,
    read_points,
    read_values,
    replace_value,
    set_value,
)
from support.waiting import wait_until

from triplewire.broker.history.points import Position
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.record.writer import HistoryWriter
from triplewire.broker.runtime.deletion_clock import DeletionClock

pytestmark = pytest.mark.slow

LARGE_TEXT = "x" * 3_000_000  # a dozen of these fill the queue


def try_to_set_value(broker, value):
    body = PREFIX + replace_value("a", value)
    return HTTP.post(f"{broker.http}/update", content=body, headers={"Content-Type": "application/sparql-update"})


def test_every_value_of_a_burst_within_one_request_has_its_own_point(start, tmp_path):
    count_down = f"{PREFIX} DELETE {{ ?s :value ?v }} INSERT {{ ?s :value ?w }} "
    count_down += "WHERE { ?s :value ?v FILTER(?v > 0) BIND(?v - 1 AS ?w) }"
    broker = start(
        "--data", tmp_path, *VALUES, f"--set=triggers.t.update={count_down}", "--set=triggers.t.max_depth=999"
    )
    set_value(broker, "a", 300)
    wait_until(lambda: read_values(broker, last=1) == [("a", "0")])
    assert [int(value) for _, value in read_values(broker)] == list(range(300, -1, -1))


def test_cursor_gives_a_reader_each_point_of_concurrent_writers_once(start, tmp_path):
    broker = start("--data", tmp_path, *VALUES)
    response = get_history(broker, "values")
    points = []
    with ThreadPoolExecutor(4) as threads:
        writes = [threads.submit(try_to_set_value, broker, value) for value in range(200)]
        is_done = False
        while not is_done:
            is_done = all(write.done() for write in writes)
            response = get_history(broker, "values", after=response.headers["Triplewire-Cursor"])
            points += parse_rows(response)
    assert points == read_points(broker)
    assert sorted(int(value) for _, _, value in points) == list(range(200))


def test_updates_are_refused_while_the_file_cannot_be_written_and_no_point_is_lost(start, tmp_path):
    broker = start("--data", tmp_path, *VALUES)
    with closing(sqlite3.connect(tmp_path / "history/values.sqlite", timeout=30)) as lock:
        lock.execute("BEGIN IMMEDIATE")
        count = 0
        while (response := try_to_set_value(broker, f'"{count} {LARGE_TEXT}"')).status_code == 200:
            count += 1
            assert count < 20
        assert response.status_code == 503
        health = read_health(broker)
        assert health["problems"]["history"]["reason"].startswith("values:")
        assert health["history"]["waiting"] == count
        assert not health["history"]["of"]["values"]["recovered"]
        assert get_history(broker, "values").headers["Triplewire-Missing"].endswith("/..")
    wait_until(lambda: read_health(broker)["status"] == "ok")
    set_value(broker, "a", count)
    lines = get_history(broker, "values").text.splitlines()[1:]
    assert [int(line.split(",")[2].split()[0]) for line in lines] == list(range(count + 1))


def test_follower_with_a_full_disk_falls_behind_and_then_has_every_point(start, tmp_path):
    leader = start("--data", tmp_path / "data", *VALUES)
    with small_disk(tmp_path / "disk", 128) as disk:
        follower = start("--follow", leader.http, f"--set=store.history_directory={disk}", *VALUES)
        filler = fill_disk(disk)
        for number in range(15):
            try_to_set_value(leader, f'"{number} {LARGE_TEXT}"').raise_for_status()
        wait_until(lambda: following(follower)["connections"] > 1)  # it has refused a record, and asks for it again
        health = read_health(follower)
        assert "history" in health["problems"]
        assert health["history"]["waiting"] == health["following"]["sequence"] < 15
        filler.unlink()
        wait_until_caught_up(leader, follower)
        wait_until(lambda: read_health(follower)["status"] == "ok")
        assert get_history(follower, "values").content == get_history(leader, "values").content


def test_old_points_are_deleted_with_their_keys(start, tmp_path):
    broker = start("--data", tmp_path, *history_arguments("recent", OBSERVATIONS_QUERY, time="t", max_age="PT10S"))
    future = ("kept", "2999-01-01T00:00:00Z", "3")
    observe(broker, ("gone", "2012-01-01T00:00:00Z", 1), ("kept", "2012-01-01T00:00:00Z", 2), future)
    wait_until(lambda: read_health(broker)["history"]["deleted"] == 2)
    assert read_points(broker, "recent") == [future]
    with closing(sqlite3.connect(tmp_path / "history/recent.sqlite")) as connection:
        assert connection.execute("SELECT text FROM key_terms").fetchall() == [("http://example.org/kept",)]
    observe(broker, ("gone", *future[1:]))
    assert read_values(broker, "recent", key="http://example.org/gone") == [("gone", "3")]


def test_deletion_takes_bounded_steps_and_the_file_stops_growing(tmp_path):
    """Each round adds a day of points for 20 lasting keys and for 600 new ones, and keeps three days."""
    path, sizes = tmp_path / "values.sqlite", []
    for day in range(16):
        with closing(HistoryFile(path)) as file:
            keys = [f"<urn:s{number}>" for number in range(20)]
            points = [(key, day * 500 + tick, (3, tick / 7, None)) for tick in range(500) for key in keys]
            points += [(f"<urn:s{day:02}-{number}>", day * 500, (2, 1.0, None)) for number in range(600)]
            file.append([Change(0, points)], Position(day, 0))
            series, total = 0, 0
            while series is not None:
                count, series = file.delete_old_points((day - 2) * 500, series, 777)
                assert count <= 777
                total += count
            assert total == (len(points) if day > 2 else 0)
        sizes.append(path.stat().st_size)
    assert sizes[-1] <= 1.05 * sizes[7]


class TruncationRecordingFile(HistoryFile):
    """A history's file that lists whether each attempt to limit its write-ahead log has succeeded."""

    def __init__(self, path):
        super().__init__(path)
        self.outcomes = []

    def limit_write_ahead_log(self):
        self.outcomes.append(super().limit_write_ahead_log())
        return self.outcomes[-1]


def test_writer_backs_off_while_a_long_read_prevents_the_truncation_of_the_log(tmp_path, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr("triplewire.broker.history.record.writer.time", clock)
    monkeypatch.setattr("triplewire.broker.history.record.file.MAX_WAL_BYTES", 0)
    path = tmp_path / "values.sqlite"

    def record_points(writer):
        for _ in range(5):
            sequence = writer.position.sequence + 1
            writer.add(Change(0, [("<urn:a>", sequence, (2, 1.0, None))]), Position(sequence, 0))
            assert writer.flush(60)

    with closing(TruncationRecordingFile(path)) as file, closing(sqlite3.connect(path)) as reader:
        file.append([], Position(0, 0))
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM state").fetchall()
        with closing(HistoryWriter("values", file, DeletionClock())) as writer:
            record_points(writer)
            assert file.outcomes == [False]
            clock.monotonic = lambda: 3600.0
            record_points(writer)
            assert file.outcomes == [False, False]
            reader.rollback()
            clock.monotonic = lambda: 7200.0
            record_points(writer)
            wait_until(lambda: (tmp_path / "values.sqlite-wal").stat().st_size == 0)
            assert file.outcomes[2:4] == [True, True]
            assert writer.failure_count == 0
        assert file.recorded_point_count == 15
