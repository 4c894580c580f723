"""Tests for taking snapshots of a changing store, and for deleting the files that they make obsolete."""

from __future__ import annotations

import os
import shutil
import threading
import time
from unittest.mock import Mock, patch

import pyoxigraph
import pytest
from support.deltas import ModelDataset, record, replacement, replacements
from support.processes import find_open_path

from triplewire.broker.config import JournalConfig
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import StoreError
from triplewire.broker.journal import snapshot_writer
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.segment import list_segment_start_sequences
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers
from triplewire.broker.journal.snapshot_writer import take_snapshot

CONFIG = JournalConfig(segment_bytes=1000, keep_bytes=0, snapshots_kept=2)


def recover_world(directory):
    store = pyoxigraph.Store()
    return recover(directory, store), ModelDataset.of(store)


def test_only_the_newest_snapshots_and_the_journal_files_they_need_are_retained(journal, tmp_path):
    store = pyoxigraph.Store()
    for start in range(0, 40, 10):
        record(journal, replacements(start + 10).deltas[start:], store)
        take_snapshot(journal, store, CONFIG, 2000)
    assert list_snapshot_sequence_numbers(tmp_path) == [30, 40]
    assert list_segment_start_sequences(tmp_path)[0] <= 31
    shutil.rmtree(tmp_path / "snapshots" / f"{40:020}")
    assert recover_world(tmp_path)[1] == replacements(40).worlds[-1]


def test_one_snapshot_is_retained_even_if_the_limit_is_zero(journal, tmp_path):
    store = pyoxigraph.Store()
    for number in (1, 2):
        record(journal, [replacement(number)], store)
        take_snapshot(journal, store, JournalConfig(snapshots_kept=0), 0)
    assert list_snapshot_sequence_numbers(tmp_path) == [2]


def test_existing_snapshot_is_reused_unless_it_is_damaged(journal, tmp_path):
    store = pyoxigraph.Store()
    record(journal, [replacement(1)], store)
    first = take_snapshot(journal, store, CONFIG, 1)
    assert take_snapshot(journal, store, CONFIG, 2).manifest == first.manifest
    (first.path / "part-00000.nq.gz").write_bytes(b"")
    rewritten = take_snapshot(journal, store, CONFIG, 5000)
    assert rewritten.manifest.time_ms == 5_000_000
    rewritten.verify_parts()


def test_snapshot_time_is_never_before_its_last_record(journal):
    store = pyoxigraph.Store()
    record(journal, [replacement(1)], store, now=500)
    assert take_snapshot(journal, store, CONFIG, 20).manifest.time_ms == 500_000


def test_snapshot_waits_until_a_pending_journal_record_is_committed_or_undone(journal, monkeypatch):
    """The store may already have the change, which may still be committed or undone."""
    store = pyoxigraph.Store()
    record(journal, [replacement(1)], store)
    for end in (journal.commit_last_record, journal.undo_last_record):
        journal.append(replacement(2), "", 0)
        write_delta(store, replacement(2))
        sleep = Mock(side_effect=lambda _, end=end: end())
        with patch.object(snapshot_writer, "time", Mock(wraps=time, sleep=sleep)):
            manifest = take_snapshot(journal, store, CONFIG, 0).manifest
        sleep.assert_called_once()
        assert manifest.until == journal.last_sequence_number
    record(journal, [replacement(3)], store)
    monkeypatch.setattr(snapshot_writer, "_RECORD_COMMIT_TIMEOUT_S", 0.01)
    journal.append(replacement(4), "", 0)
    with pytest.raises(StoreError, match="not committed"):
        take_snapshot(journal, store, CONFIG, 0)
    assert not list(journal.directory.glob("snapshots/*.draft"))


def test_journal_is_synced_before_the_snapshot_is_published(journal, tmp_path, monkeypatch):
    """Otherwise a power loss could leave a snapshot with records that the journal has lost."""
    store = pyoxigraph.Store()
    record(journal, [replacement(1)], store)
    synced = []
    real_fsync = os.fsync

    def sync(fd):
        synced.append((str(find_open_path(fd)), list_snapshot_sequence_numbers(tmp_path)))
        real_fsync(fd)

    monkeypatch.setattr(os, "fsync", sync)
    take_snapshot(journal, store, CONFIG, 0)
    assert (str(tmp_path / "journal" / f"{1:020}.twj"), []) in synced


def test_failed_snapshot_leaves_existing_files_unchanged(journal, tmp_path):
    store = pyoxigraph.Store()
    record(journal, replacements(20).deltas, store)
    take_snapshot(journal, store, CONFIG, 0)
    record(journal, replacements(40).deltas[20:], store)
    before = list_snapshot_sequence_numbers(tmp_path), list_segment_start_sequences(tmp_path)

    def fail(*_):
        raise StoreError("the disk is full")

    with pytest.raises(StoreError):
        take_snapshot(journal, store, CONFIG, 0, fail)
    assert (list_snapshot_sequence_numbers(tmp_path), list_segment_start_sequences(tmp_path)) == before


@pytest.mark.slow
def test_recovery_from_a_snapshot_taken_during_updates_gives_the_final_dataset(journal, tmp_path):
    store = pyoxigraph.Store()
    done = threading.Event()
    manifests = []

    def snapshots():
        while not done.is_set():
            manifests.append(take_snapshot(journal, store, JournalConfig(snapshots_kept=1000), 0).manifest)

    writer = threading.Thread(target=snapshots)
    writer.start()
    for number in range(1, 401):
        journal.append(replacement(number), "", number)
        write_delta(store, replacement(number))
        journal.commit_last_record()
    done.set()
    writer.join()
    assert any(manifest.until > manifest.sequence for manifest in manifests)
    worlds = replacements(400).worlds
    for sequence in sorted(list_snapshot_sequence_numbers(tmp_path), reverse=True)[:25]:
        result, world = recover_world(tmp_path)
        assert (result.last_sequence_number, result.base_snapshot.manifest.sequence) == (400, sequence)
        assert world == worlds[400]
        shutil.rmtree(tmp_path / "snapshots" / f"{sequence:020}")
