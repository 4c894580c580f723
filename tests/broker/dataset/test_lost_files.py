"""A dataset writes its files again after they were deleted or replaced under it."""

from __future__ import annotations

import contextlib
import random
import shutil

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.examples import slow_after

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import DirectoryInUse, StoreError
from triplewire.broker.journal.inspection import verify_data_directory
from triplewire.broker.journal.recovery import recover
from triplewire.broker.model import QuadDelta

ENGINES = ["memory", "disk"]


def open_directory(directory, engine="memory"):
    journal = JournalConfig(fsync="never", segment_bytes=4096)
    return contextlib.closing(open_dataset(StoreConfig(data=str(directory), engine=engine), journal))


def insert(dataset, expected, count=1):
    for _ in range(count):
        quad = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(f"{len(expected):0500}"))
        dataset.write_delta(QuadDelta(frozenset({quad}), frozenset()))
        expected.add(quad)


def read_as_after_a_kill(directory):
    store = Store()
    recover(directory, store)
    return set(store)


def delete(*paths):
    for path in paths:
        while path.is_dir():  # the disk engine's own threads may add and remove files meanwhile
            shutil.rmtree(path, ignore_errors=True)
        path.unlink(missing_ok=True)


def list_segments(directory):
    return sorted(directory.glob("journal/*.twj"))


def replace_with_copy(path, copy):
    delete(path)
    shutil.copytree(copy, path)


# Each gets the data directory and an older copy of it.
MISTAKES = {
    "all segments": lambda data, _: delete(*list_segments(data)),
    "the journal's folder": lambda data, _: delete(data / "journal"),
    "the newest segment": lambda data, _: delete(*list_segments(data)[-1:]),
    "the second newest segment": lambda data, _: delete(*list_segments(data)[-2:-1]),
    "the oldest segment": lambda data, _: delete(*list_segments(data)[:1]),
    "a truncated segment": lambda data, _: [path.write_bytes(b"") for path in list_segments(data)[-1:]],
    "all snapshots": lambda data, _: delete(data / "snapshots"),
    "the snapshots' parts": lambda data, _: delete(*data.glob("snapshots/*[0-9]/part-*")),
    "the lock": lambda data, _: delete(data / "lock"),
    "the content": lambda data, _: delete(*data.iterdir()),
    "the directory": lambda data, _: delete(data),
    "an older journal": lambda data, copy: replace_with_copy(data / "journal", copy / "journal"),
    "an older directory": replace_with_copy,
}


@pytest.mark.slow
@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("mistake", MISTAKES)
def test_every_update_survives_a_mistake(tmp_path, engine, mistake):
    data, expected = tmp_path / "data", set()
    with open_directory(data, engine) as dataset:
        insert(dataset, expected, 10)
    shutil.copytree(data, tmp_path / "copy")
    with open_directory(data, engine) as dataset:
        insert(dataset, expected, 10)
        dataset.write_snapshot()
        insert(dataset, expected, 18)
        assert not dataset.restore_if_lost()
        MISTAKES[mistake](data, tmp_path / "copy")
        with contextlib.suppress(StoreError):  # an update before the next check is either refused or saved
            insert(dataset, expected)
        assert str(data) in dataset.restore_if_lost()
        assert read_as_after_a_kill(data) == expected
        insert(dataset, expected, 10)
        assert not dataset.restore_if_lost()
        assert not dataset.health_problems()
        assert set(dataset.store) == read_as_after_a_kill(data) == expected
    assert not verify_data_directory(data).problems
    with open_directory(data, engine) as dataset:
        assert set(dataset.store) == expected


@pytest.mark.parametrize("seed", slow_after(1, range(10)))
def test_random_mistakes_between_updates_snapshots_and_restarts_lose_nothing(tmp_path, seed):
    rng = random.Random(seed)
    data, expected = tmp_path / "data", set()
    with open_directory(data) as dataset:
        insert(dataset, expected, 3)
    shutil.copytree(data, tmp_path / "copy")
    for _ in range(3):
        with open_directory(data) as dataset:
            assert set(dataset.store) == expected
            for _ in range(6):
                insert(dataset, expected, rng.choice([0, 1, 12]))
                if rng.random() < 0.4:
                    dataset.write_snapshot()
                for mistake in rng.sample(sorted(MISTAKES), rng.randint(0, 2)):
                    with contextlib.suppress(FileNotFoundError):
                        MISTAKES[mistake](data, tmp_path / "copy")
                dataset.restore_if_lost()
                assert read_as_after_a_kill(data) == expected


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("pattern", ["store", "store/*"])
def test_deleted_disk_store_is_rebuilt_from_the_journal(tmp_path, pattern):
    expected = set()
    with open_directory(tmp_path, "disk") as dataset:
        insert(dataset, expected, 5)
        dataset.flush()
        delete(*tmp_path.glob(pattern))
        assert "store" in dataset.restore_if_lost()
        insert(dataset, expected)
        assert set(dataset.store) == expected
    delete(*tmp_path.glob(pattern))
    with open_directory(tmp_path, "disk") as dataset:
        assert set(dataset.store) == expected


def test_deleting_segments_that_a_snapshot_covers_needs_no_new_snapshot(tmp_path):
    expected = set()
    with open_directory(tmp_path) as dataset:
        insert(dataset, expected, 30)
        dataset.write_snapshot()
        insert(dataset, expected)
        snapshots = set(tmp_path.glob("snapshots/*"))
        delete(*list_segments(tmp_path)[:2])
        assert dataset.restore_if_lost()
        assert set(tmp_path.glob("snapshots/*")) == snapshots
        assert not list(tmp_path.glob("*/*.aside"))


def test_directory_that_another_broker_has_taken_is_left_alone_until_that_broker_stops(tmp_path):
    data, expected, others = tmp_path / "data", set(), set()
    with open_directory(data) as dataset:
        insert(dataset, expected, 3)
        delete(data)
        with open_directory(data) as other:
            insert(other, others, 9)
            with pytest.raises(DirectoryInUse):
                dataset.restore_if_lost()
            with pytest.raises(StoreError):
                insert(dataset, expected)
            dataset.run_maintenance()
            assert "updates" in dataset.health_problems()
            assert read_as_after_a_kill(data) == others
        assert dataset.restore_if_lost()
        insert(dataset, expected)
        assert read_as_after_a_kill(data) == expected
        assert list(data.glob("journal/*.aside"))
