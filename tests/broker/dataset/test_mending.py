"""What a dataset does by itself after its disk has failed; real brokers live through the same in tests/end_to_end/test_faults.py."""

from __future__ import annotations

import errno
import os

import pytest
from support.deltas import replacement

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset import current_store, disk, maintenance
from triplewire.broker.dataset.delta_writer import write_delta
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError


@pytest.fixture
def opened(tmp_path, monkeypatch):
    """Opens the directory; it is looked at once more at once."""
    monkeypatch.setattr(maintenance, "_WRITE_RECOVERY_RETRY_S", 0.0)
    monkeypatch.setattr(maintenance, "_COOLDOWN_FACTOR", 0)
    found = []

    def again(engine="memory"):
        for one in found:
            one.close()
        found.append(
            open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig(fsync="always"))
        )
        return found[-1]

    yield again
    for one in found:
        one.close()


def failing(monkeypatch, name):
    """The system's function fails until the monkeypatch is undone."""

    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, name, fail)


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_a_sync_that_failed(opened, engine):
    """Nobody is told that later ones went well; a snapshot has what may be lost, and the journal goes on behind it."""
    dataset = opened(engine)
    for number in (1, 2):
        dataset.write(replacement(number))
    with pytest.MonkeyPatch.context() as failure:
        failing(failure, "fsync")
        with pytest.raises(StoreError, match="can't be made safe"):
            dataset.sync()
        assert "can't be made safe" in dataset.problems()["updates"]
        dataset.keep()
        assert "updates" in dataset.problems()
    with pytest.raises(StoreError, match="can't be made safe"):
        dataset.sync()
    with pytest.raises(StoreError, match="can't be made safe"):
        dataset.write(replacement(3))
    assert dataset.is_keep_due()
    dataset.keep()
    assert not dataset.problems()
    dataset.write(replacement(3))
    dataset.sync()
    assert frozenset(dataset.store) == replacement(3).inserted
    # Whatever the disk has lost of the segment before, it is not needed
    first = min((dataset.kept.directory / "journal").iterdir())
    first.write_bytes(first.read_bytes()[:60])
    dataset = opened(engine)
    assert frozenset(dataset.store) == replacement(3).inserted


def test_a_record_that_could_not_be_taken_back(opened):
    """The journal has a change that the store refused: it is cut off before anything else is written."""
    dataset = opened()
    dataset.write(replacement(1))

    def refuse(store, delta):
        raise StoreError("no")

    with pytest.MonkeyPatch.context() as failure:
        failure.setattr(current_store, "write_delta", refuse)
        failing(failure, "ftruncate")
        with pytest.raises(StoreError):
            dataset.write(replacement(2))
        dataset.keep()
        assert "updates" in dataset.problems()
    dataset.keep()
    assert not dataset.problems()
    dataset.write(replacement(2))
    assert [record.sequence for record in dataset.kept.journal.read()] == [1, 2]
    assert frozenset(opened().store) == replacement(2).inserted


def test_what_was_left_half_done_is_taken_away(opened, tmp_path):
    """By whoever was killed; and nothing else."""
    opened().write(replacement(1))
    opened().close()
    for name in ("snapshots/00000000000000000001.draft/part-00000.nq.gz", "store.json.draft", "loading/LOCK"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    assert frozenset(opened().store) == replacement(1).inserted
    assert not [*tmp_path.rglob("*.draft"), *tmp_path.glob("loading")]


def test_the_disk_engine_is_opened_again_behind_a_short_journal(tmp_path, monkeypatch):
    """What a snapshot lets the journal forget, its files have by then."""
    short = JournalConfig(segment_bytes=1000, keep_bytes=0, snapshots_kept=1)
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine="disk"), short)
    for number in range(1, 100):
        dataset.write(replacement(number))
        if number % 30 == 0:
            dataset.snapshot()
    assert dataset.kept.journal.first_sequence > 1

    def refuse(*_):
        raise StoreError("full")

    with monkeypatch.context() as failure:
        failure.setattr(current_store.CurrentStore, "apply_delta", refuse)
        dataset.write(replacement(100))
    assert frozenset(dataset.store) == replacement(100).inserted
    dataset.close()


def test_an_old_state_is_not_read(tmp_path, monkeypatch):
    """As when the disk is full again while the store is brought up to where the journal is."""
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine="disk"), JournalConfig())
    for number in range(1, 6):
        dataset.write(replacement(number))

    def refuse(*_):
        raise StoreError("full")

    def begun(store, records):
        write_delta(store, next(iter(records)).delta())
        raise StoreError("full")

    with monkeypatch.context() as failure:
        failure.setattr(current_store.CurrentStore, "apply_delta", refuse)
        failure.setattr(disk, "catch_up", begun)
        with pytest.raises(StoreError, match="full"):
            dataset.write(replacement(6))
        with pytest.raises(StoreError, match="not open"):
            _ = dataset.store
    dataset._persistence.disk_engine._next_reopen_at = 0.0  # it waits for a moment before it tries again
    dataset.recover()
    assert frozenset(dataset.store) == replacement(5).inserted
    dataset.close()
