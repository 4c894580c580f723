"""A dataset recovers by itself after a disk failure; tests/end_to_end/test_faults.py does this with real brokers."""

from __future__ import annotations

import errno
import itertools
import os
from pathlib import Path

import pytest
from support.deltas import replacement

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset import current_store
from triplewire.broker.dataset.directory.own_files import remove_store
from triplewire.broker.dataset.disk import store_files
from triplewire.broker.dataset.maintenance import schedule
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError


@pytest.fixture
def reopen(tmp_path, monkeypatch):
    """Provide a function that closes and reopens the dataset. Recovery is retried without a delay."""
    monkeypatch.setattr(schedule, "_WRITE_RECOVERY_RETRY_S", 0.0)
    monkeypatch.setattr(schedule, "_TASK_PAUSE_TO_DURATION_RATIO", 0)
    datasets = []

    def close_and_open(engine="memory"):
        for dataset in datasets:
            dataset.close()
        datasets.append(open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig(fsync="always")))
        return datasets[-1]

    yield close_and_open
    for dataset in datasets:
        dataset.close()


def break_system_call(monkeypatch, name):
    """Make a function of `os` fail with an I/O error until the monkeypatch is undone."""

    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, name, fail)


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_failed_sync_blocks_writes_until_a_snapshot_restarts_the_journal(reopen, engine):
    dataset = reopen(engine)
    for number in (1, 2):
        dataset.write_delta(replacement(number))
    with pytest.MonkeyPatch.context() as failure:
        break_system_call(failure, "fsync")
        with pytest.raises(StoreError, match="Input/output error"):
            dataset.sync()
        assert "Input/output error" in dataset.health_problems()["updates"]
        dataset.run_maintenance()
        assert "updates" in dataset.health_problems()
    with pytest.raises(StoreError, match="Input/output error"):
        dataset.sync()
    with pytest.raises(StoreError, match="Input/output error"):
        dataset.write_delta(replacement(3))
    assert dataset.is_maintenance_due()
    dataset.run_maintenance()
    assert not dataset.health_problems()
    dataset.write_delta(replacement(3))
    dataset.sync()
    assert frozenset(dataset.store) == replacement(3).inserted
    # The old segment is no longer needed, whatever the disk has lost of it.
    first = min((dataset.persistent_storage.directory / "journal").iterdir())
    first.write_bytes(first.read_bytes()[:60])
    dataset = reopen(engine)
    assert frozenset(dataset.store) == replacement(3).inserted


def test_journal_record_of_a_failed_write_is_removed_later_if_truncation_fails_at_first(reopen):
    dataset = reopen()
    dataset.write_delta(replacement(1))

    def refuse(store, delta):
        raise StoreError("no")

    with pytest.MonkeyPatch.context() as failure:
        failure.setattr(current_store, "write_delta", refuse)
        break_system_call(failure, "ftruncate")
        with pytest.raises(StoreError):
            dataset.write_delta(replacement(2))
        dataset.run_maintenance()
        assert "updates" in dataset.health_problems()
    dataset.run_maintenance()
    assert not dataset.health_problems()
    dataset.write_delta(replacement(2))
    assert [record.sequence_number for record in dataset.persistent_storage.journal.read()] == [1, 2]
    assert frozenset(reopen().store) == replacement(2).inserted


def test_opening_deletes_the_temporary_files_of_a_killed_process(reopen, tmp_path):
    reopen().write_delta(replacement(1))
    reopen().close()
    for name in ("snapshots/00000000000000000001.draft/part-00000.nq.gz", "store.json.draft", "loading/LOCK"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    assert frozenset(reopen().store) == replacement(1).inserted
    assert not [*tmp_path.rglob("*.draft"), *tmp_path.glob("loading")]


def test_disk_store_reopens_although_the_journal_was_pruned(tmp_path, monkeypatch):
    """A snapshot flushes the store before the journal deletes records."""
    short_journal = JournalConfig(segment_bytes=1000, keep_bytes=0, snapshots_kept=1)
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine="disk"), short_journal)
    for number in range(1, 100):
        dataset.write_delta(replacement(number))
        if number % 30 == 0:
            dataset.write_snapshot()
    assert dataset.persistent_storage.journal.first_sequence_number > 1

    def refuse_once(*_):
        monkeypatch.undo()
        raise StoreError("full")

    monkeypatch.setattr(current_store.OxigraphStoreHolder, "apply_delta", refuse_once)
    dataset.write_delta(replacement(100))
    assert frozenset(dataset.store) == replacement(100).inserted
    dataset.close()


def test_disk_store_is_readable_and_current_while_it_cannot_be_reopened(tmp_path, monkeypatch):
    dataset = open_dataset(StoreConfig(data=str(tmp_path), engine="disk"), JournalConfig())
    for number in range(1, 6):
        dataset.write_delta(replacement(number))

    def refuse(*_):
        raise StoreError("full")

    with monkeypatch.context() as failure:
        failure.setattr(current_store.OxigraphStoreHolder, "apply_delta", refuse)
        failure.setattr(store_files, "open_store", refuse)
        with pytest.raises(StoreError, match="full"):
            dataset.write_delta(replacement(6))
        assert frozenset(dataset.store) == replacement(5).inserted
    # Skips the delay before the next attempt.
    dataset._durable_writer.disk_store_manager._next_reopen_at = 0.0
    dataset.ensure_writable()
    assert frozenset(dataset.store) == replacement(5).inserted
    dataset.close()


@pytest.mark.parametrize("deleted_count", [1, 2, 4])
def test_start_rebuilds_a_store_whose_removal_was_interrupted(tmp_path, monkeypatch, deleted_count):
    """A migration removes the old files while the position file still vouches for them."""
    settings = StoreConfig(data=str(tmp_path), engine="disk")
    dataset = open_dataset(settings, JournalConfig())
    dataset.write_delta(replacement(1))
    dataset.close()
    unlink, glob, calls = Path.unlink, Path.glob, itertools.count()

    def unlink_until_killed(path):
        if next(calls) == deleted_count:
            raise SystemExit
        unlink(path)

    with monkeypatch.context() as kill, pytest.raises(SystemExit):  # noqa: PT012 - only the last statement raises
        kill.setattr(Path, "glob", lambda *arguments: sorted(glob(*arguments), key=lambda path: path.suffix != ".sst"))
        kill.setattr(Path, "unlink", unlink_until_killed)
        remove_store(tmp_path / "store")
    dataset = open_dataset(settings, JournalConfig())
    assert frozenset(dataset.store) == replacement(1).inserted
    dataset.close()
