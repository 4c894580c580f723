"""A process of its own that opens the files."""

from __future__ import annotations

import shutil

import pyoxigraph
import pytest
from support.readers import World, quad

from triplewire.broker.readers import disk_reader
from triplewire.broker.readers.sources import OpenedStore


def test_the_store_as_it_is(tmp_path):
    """With what was written before, while the writer has it open."""
    path = tmp_path / "s"
    store = pyoxigraph.Store(str(path))
    store.add(quad("a", "1"))
    first = disk_reader.open_store(path)
    store.add(quad("a", "2"))
    assert len(first) == 1
    assert len(disk_reader.open_store(path)) == 2


def test_tables_that_change_meanwhile(tmp_path, monkeypatch):
    """What is read then may lack something: it is opened again, but not for ever."""
    path = tmp_path / "s"
    store = pyoxigraph.Store(str(path))
    openings = []

    class Writing:
        times = 2

        @classmethod
        def read_only(cls, name):
            openings.append(name)
            if len(openings) <= cls.times:
                store.add(quad("a", str(len(openings))))
                store.flush()
            return "the store"

    monkeypatch.setattr(disk_reader.pyoxigraph, "Store", Writing)
    assert disk_reader.open_store(path) == "the store"
    assert len(openings) == 3
    Writing.times = 100
    with pytest.raises(OSError, match="change too often"):
        disk_reader.open_store(path)
    assert len(openings) == 3 + disk_reader._ATTEMPTS


def test_a_table_that_goes_meanwhile(tmp_path):
    """The writer moves everything to other files, again and again: each answer has all that was written."""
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


def test_files_of_its_own(tmp_path):
    """A process is told of changes, as one in memory is; its files go with it, and where there is no room it reads the store's."""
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
    without = World(tmp_path / "t", [quad("a", "0")])
    assert without.values("SELECT ?o { ?s ?p ?o }") == ["0"]
    without.write([quad("a", "1")])
    assert without.values("SELECT ?o { ?s ?p ?o }") == ["0", "1"]
    without.pool.close()


def test_files_of_its_own_that_can_not_be_opened(tmp_path, monkeypatch):
    """It reads the store's; after a change, which it can't write into those, the next process answers."""

    def broken(_, folder):
        (folder / "LOCK").mkdir(parents=True)
        return True

    monkeypatch.setattr(OpenedStore, "_back_up", broken)
    world = World(tmp_path / "s", [quad("a", "0")])
    for number in range(1, 4):
        assert world.values("SELECT ?o { ?s ?p ?o }") == [str(each) for each in range(number)]
        world.write([quad("a", str(number))])
    world.pool.close()
