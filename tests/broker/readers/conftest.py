"""Fixtures for stores with reader processes. Each checks that no process is left behind."""

from __future__ import annotations

import pytest
from support.readers import DATA, World, children

from triplewire.broker.readers import forking, pool


@pytest.fixture(autouse=True)
def _wait_for_killed_processes(monkeypatch):
    """Wait until a killed process is gone, which can take long on a busy machine."""
    monkeypatch.setattr(forking, "_EXIT_WAIT_AFTER_KILL_S", 30.0)
    monkeypatch.setattr(pool, "_PROCESS_REAP_TIMEOUT_S", 30.0)
    monkeypatch.setattr(pool, "_CLOSE_TIMEOUT_S", 30.0)


@pytest.fixture(params=["memory", pytest.param("disk", marks=pytest.mark.slow)])
def kind(request):
    """Run the test with each engine. A reader of a store on disk starts an interpreter, which is slow."""
    return request.param


@pytest.fixture
def make(kind, tmp_path):
    """Provide a factory of stores with reader pools, and check afterward that no process is left."""
    worlds = []

    def make_world(quads=DATA, **options):
        worlds.append(World(tmp_path / f"store{len(worlds)}" if kind == "disk" else None, quads, **options))
        return worlds[-1]

    before = children()
    yield make_world
    for created in worlds:
        created.pool.close()
    assert children() == before


@pytest.fixture
def world(make):
    """Provide a store of the current engine, with a few quads and a reader pool."""
    return make()


@pytest.fixture
def memory():
    """Provide a factory of in-memory stores with reader pools."""
    worlds = []

    def make_world(quads=DATA, **options):
        worlds.append(World(None, quads, **options))
        return worlds[-1]

    before = children()
    yield make_world
    for created in worlds:
        created.pool.close()
    assert children() == before
