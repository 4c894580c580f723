"""Reader processes for an on-disk store, which open its files."""

from __future__ import annotations

import shlex
import shutil
import sys

import pyoxigraph
import pytest
from support.readers import World, deadline, quad

from triplewire.broker.errors import DeadlineExceeded
from triplewire.broker.readers import disk_reader, process
from triplewire.broker.readers.store_copies import StoreCopier


def test_store_opened_read_only_sees_only_the_writes_committed_before_opening(tmp_path):
    path = tmp_path / "s"
    store = pyoxigraph.Store(str(path))
    store.add(quad("a", "1"))
    first = disk_reader.open_broker_store_read_only(path)
    store.add(quad("a", "2"))
    assert len(first) == 1
    assert len(disk_reader.open_broker_store_read_only(path)) == 2


def test_read_only_open_is_retried_a_limited_number_of_times_if_store_files_change(tmp_path, monkeypatch):
    path = tmp_path / "s"
    store = pyoxigraph.Store(str(path))
    openings = []

    class ChangingStore:
        times = 2

        @classmethod
        def read_only(cls, name):
            openings.append(name)
            if len(openings) <= cls.times:
                store.add(quad("a", str(len(openings))))
                store.flush()
            return "the store"

    monkeypatch.setattr(disk_reader, "OxigraphStore", ChangingStore)
    assert disk_reader.open_broker_store_read_only(path) == "the store"
    assert len(openings) == 3
    ChangingStore.times = 100
    with pytest.raises(OSError, match="change too often"):
        disk_reader.open_broker_store_read_only(path)
    assert len(openings) == 3 + disk_reader._MAX_OPEN_ATTEMPTS


@pytest.mark.slow
def test_reader_sees_every_write_despite_flushes_and_compactions(tmp_path):
    world = World(tmp_path / "s", [])
    for number in range(60):
        world.write([quad("a", str(number))])
        if number % 3 == 0:
            world.store.flush()
        if number % 10 == 0:
            world.store.optimize()
        assert len(world.values("SELECT ?o { ?s ?p ?o }")) == number + 1
    world.pool.close()
    assert world.pool.statistics().forks == 1


@pytest.mark.slow
def test_reader_process_sees_new_writes_with_or_without_its_own_copy_of_the_store(tmp_path):
    world = World(tmp_path / "s", [quad("a", "0")])
    for number in range(1, 20):
        world.write([quad("a", str(number))], [quad("a", str(number - 1))])
        assert world.values("SELECT ?o { ?s ?p ?o }") == [str(number)]
    assert world.pool.statistics().forks == 1
    (folder,) = (tmp_path / "readers").iterdir()
    world.pool.close()
    assert not folder.exists()
    shutil.rmtree(tmp_path / "readers")
    (tmp_path / "readers").touch()
    world_without_backup = World(tmp_path / "t", [quad("a", "0")])
    assert world_without_backup.values("SELECT ?o { ?s ?p ?o }") == ["0"]
    world_without_backup.write([quad("a", "1")])
    assert world_without_backup.values("SELECT ?o { ?s ?p ?o }") == ["0", "1"]
    world_without_backup.pool.close()


@pytest.mark.slow
def test_reader_process_sees_new_writes_even_if_its_copy_of_the_store_is_unusable(tmp_path, monkeypatch):

    def create_unusable_backup(_, folder):
        (folder / "LOCK").mkdir(parents=True)
        return True

    monkeypatch.setattr(StoreCopier, "_try_back_up", create_unusable_backup)
    world = World(tmp_path / "s", [quad("a", "0")])
    for number in range(1, 4):
        assert world.values("SELECT ?o { ?s ?p ?o }") == [str(value) for value in range(number)]
        world.write([quad("a", str(number))])
    world.pool.close()


@pytest.fixture
def allow_start(tmp_path, monkeypatch):
    """Make new reader processes wait before they start Python, until the returned function is called."""
    signal_file, wrapper = tmp_path / "start", tmp_path / "python"
    wrapper.write_text(
        f"#!/bin/sh\nuntil [ -e {shlex.quote(str(signal_file))} ]; do sleep 0.05; done\n"
        f'exec {shlex.quote(sys.executable)} "$@"\n'
    )
    wrapper.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(wrapper))
    yield signal_file.touch
    signal_file.touch()


@pytest.mark.slow
def test_starting_reader_process_survives_timeouts_of_its_queries_and_misses_no_write(tmp_path, allow_start):
    world = World(tmp_path / "s", [quad("a", "0")])
    for number in range(1, 4):
        with pytest.raises(DeadlineExceeded):
            world.answer("ASK {}", check=deadline(0.2))
        world.write([quad("a", str(number))])
    allow_start()
    assert world.values("SELECT ?o { ?s ?p ?o }") == ["0", "1", "2", "3"]
    statistics = world.pool.statistics()
    assert (statistics.forks, statistics.killed) == (1, 0)
    world.pool.close()


@pytest.mark.slow
def test_reader_process_that_hangs_while_starting_is_replaced(tmp_path, monkeypatch, allow_start):
    monkeypatch.setattr(process, "_MAX_START_DURATION_S", 0.0)
    world = World(tmp_path / "s", [quad("a", "0")])
    with pytest.raises(DeadlineExceeded):
        world.answer("ASK {}", check=deadline(0.2))
    allow_start()
    assert world.values("SELECT ?o { ?s ?p ?o }") == ["0"]
    statistics = world.pool.statistics()
    assert (statistics.forks, statistics.killed) == (2, 1)
    world.pool.close()
