"""Writes, compaction, snapshots and syncs of a dataset, with and without a journal."""

from __future__ import annotations

import threading

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, NamedNode, Quad
from support.deltas import EX, ModelDataset, examples, histories, replacement
from support.faults import fill_disk, small_disk

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset import current_store
from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.dataset.disk import store_files
from triplewire.broker.dataset.maintenance import compaction
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.dataset.writes.copying import copy_store
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers
from triplewire.broker.model import QuadDelta

BLANK_NODE_QUAD = Quad(BlankNode("kept"), NamedNode(f"{EX}p"), BlankNode("other"), BlankNode("graph"))


def open_persistent(directory, engine="memory", **journal):
    return open_dataset(StoreConfig(data=str(directory), engine=engine), JournalConfig(**journal))


def make_volatile_dataset():
    return Dataset(pyoxigraph.Store(), DeletedQuadTracker(0))


@pytest.fixture(params=["none", "memory", "disk"])
def dataset(request, tmp_path):
    opened_dataset = make_volatile_dataset() if request.param == "none" else open_persistent(tmp_path, request.param)
    yield opened_dataset
    opened_dataset.close()


@examples(60)
@given(histories(max_size=12), st.data())
def test_compaction_preserves_quads_blank_nodes_and_empty_graphs(history, data):
    dataset = make_volatile_dataset()
    compaction_points = data.draw(st.sets(st.integers(0, len(history.deltas) - 1), max_size=3))
    for number, delta in enumerate(history.deltas):
        if number in compaction_points:
            dataset.compact()
        dataset.write_delta(delta)
    dataset.compact()
    assert ModelDataset.of(dataset.store) == history.worlds[-1]
    assert dataset.maintenance_stats.compaction_count == len(compaction_points) + 1


@examples(60)
@given(histories(max_size=6), histories(max_size=6))
def test_store_copy_is_equal_and_independent(first, second):
    dataset = make_volatile_dataset()
    for delta in first.deltas:
        dataset.write_delta(delta)
    copy = copy_store(dataset.store, lambda _: None)
    assert ModelDataset.of(copy) == first.worlds[-1]
    assert len(copy) == len(first.worlds[-1].quads)
    for delta in second.deltas:
        dataset.write_delta(delta)
    assert ModelDataset.of(copy) == first.worlds[-1]


@pytest.mark.slow
def test_concurrent_compactions_lose_no_write_and_expose_no_partial_delta(dataset):
    write_count = 0
    partial_reads = []
    stop = threading.Event()

    def read_repeatedly():
        while not stop.is_set():
            values = list(dataset.store.quads_for_pattern(NamedNode(f"{EX}sensor"), None, None))
            if len(values) > 1:
                partial_reads.append(values)

    def compact_repeatedly():
        while not stop.is_set():
            dataset.compact()

    notified_deltas = []
    dataset.add_change_listener(notified_deltas.append)
    threads = [threading.Thread(target=target) for target in (read_repeatedly, compact_repeatedly)]
    for thread in threads:
        thread.start()
    dataset.write_delta(QuadDelta(frozenset({BLANK_NODE_QUAD}), frozenset()))
    while write_count < 3000 or dataset.maintenance_stats.compaction_count < 2:
        write_count += 1
        with dataset.store_lock:
            dataset.write_delta(replacement(write_count))
    stop.set()
    for thread in threads:
        thread.join()
    assert frozenset(dataset.store) == replacement(write_count).inserted | {BLANK_NODE_QUAD}
    assert notified_deltas[1:] == [replacement(number) for number in range(1, write_count + 1)]
    assert not partial_reads


def test_maintenance_compacts_the_store_after_many_quads_were_deleted(tmp_path):
    dataset = make_volatile_dataset()
    for number in range(1, 3000):
        dataset.write_delta(replacement(number))
    assert dataset.deleted_quad_tracker.deleted_quad_count == 2998
    assert dataset.deleted_quad_tracker.is_compaction_due
    assert dataset.is_maintenance_due()
    old_store = dataset.store
    dataset.run_maintenance()
    assert dataset.maintenance_stats.compaction_count == 1
    assert dataset.store is not old_store
    assert dataset.deleted_quad_tracker.deleted_quad_count == 0
    assert not dataset.deleted_quad_tracker.is_compaction_due
    assert frozenset(dataset.store) == replacement(2999).inserted


def test_store_replaced_by_compaction_is_freed_only_after_a_delay_while_writes_continue(monkeypatch):
    dataset = make_volatile_dataset()
    dataset.write_delta(replacement(1))
    dataset.compact()
    dataset.write_delta(replacement(2))
    dataset.run_maintenance()
    assert dataset._compactor.old_store is not None
    assert dataset.is_maintenance_due()
    monkeypatch.setattr(compaction, "_MAX_WAIT_TO_FREE_OLD_STORE_S", 0.0)
    dataset.run_maintenance()
    assert dataset._compactor.old_store is None
    assert not dataset.is_maintenance_due()


def test_failed_compaction_leaves_the_store_usable(monkeypatch):
    dataset = make_volatile_dataset()
    for number in range(1, 3000):
        dataset.write_delta(replacement(number))

    def fail(*_):
        raise StoreError("no")

    with monkeypatch.context() as broken:
        broken.setattr(current_store, "copy_store", fail)
        dataset.run_maintenance()
    assert dataset.maintenance_stats.failure_count == 1
    assert dataset.maintenance_stats.compaction_count == 0
    dataset.write_delta(replacement(3000))
    dataset.compact()
    assert frozenset(dataset.store) == replacement(3000).inserted


def test_delta_that_the_store_rejects_is_removed_from_the_journal(tmp_path, monkeypatch):
    dataset = open_persistent(tmp_path)
    dataset.write_delta(replacement(1))

    def fail(*_):
        raise StoreError("full")

    with monkeypatch.context() as broken:
        broken.setattr(current_store, "write_delta", fail)
        with pytest.raises(StoreError, match="full"):
            dataset.write_delta(replacement(2))
    assert frozenset(dataset.store) == replacement(1).inserted
    dataset.write_delta(replacement(2))
    dataset.close()
    assert [record.to_quad_delta() for record in iter_journal_records(tmp_path)] == [
        replacement(1),
        replacement(2),
    ]


@pytest.mark.slow
@pytest.mark.parametrize("is_ended", [False, True])
def test_write_that_rocksdb_stored_despite_reporting_an_error_is_undone(tmp_path, monkeypatch, is_ended):
    """RocksDB may have a delta in its log although it reported a full disk."""

    def write_then_fail(current, delta):
        write_delta(current.store, delta)
        raise StoreError("No space left on device")

    def fail_space_check(_):
        raise StoreError("full")

    dataset = open_persistent(tmp_path, engine="disk")
    dataset.write_delta(replacement(1))
    dataset.flush()
    with monkeypatch.context() as broken:
        broken.setattr(current_store.OxigraphStoreHolder, "apply_delta", write_then_fail)
        broken.setattr(store_files, "check_free_space", fail_space_check)
        with pytest.raises(StoreError, match="full"):
            dataset.write_delta(replacement(2))
        with pytest.raises(StoreError, match="not open"):  # the rejected delta must not be readable
            _ = dataset.store
        if is_ended:
            dataset.close()
    if is_ended:
        dataset = open_persistent(tmp_path, engine="disk")
    else:
        dataset.run_maintenance()
    assert frozenset(dataset.store) == replacement(1).inserted
    dataset.write_delta(replacement(2))
    dataset.close()
    assert [record.to_quad_delta() for record in iter_journal_records(tmp_path)] == [
        replacement(1),
        replacement(2),
    ]
    reopened = open_persistent(tmp_path, engine="disk")
    assert frozenset(reopened.store) == replacement(2).inserted
    reopened.close()


def test_maintenance_writes_due_snapshots_and_prunes_the_journal(tmp_path):
    dataset = open_persistent(tmp_path, snapshot_bytes=2000, segment_bytes=1000, keep_bytes=0)
    for number in range(1, 200):
        dataset.write_delta(replacement(number))
        if number % 20 == 0 and dataset.is_maintenance_due():  # as the maintenance thread does
            dataset.run_maintenance()
    assert dataset.maintenance_stats.snapshot_count > 3
    assert len(list_snapshot_sequence_numbers(tmp_path)) == 2
    assert dataset.persistent_storage.journal.first_sequence_number > 1
    dataset.close()
    reopened = open_persistent(tmp_path)
    assert frozenset(reopened.store) == replacement(199).inserted
    reopened.close()


def test_snapshot_without_a_data_directory_raises():
    with pytest.raises(StoreError, match=r"store\.data"):
        make_volatile_dataset().write_snapshot()


def test_maintenance_sync_and_close_on_a_closed_dataset_raise_no_error(dataset):
    dataset.write_delta(replacement(1))
    dataset.close()
    dataset.run_maintenance()
    dataset.sync()
    dataset.close()


@pytest.mark.parametrize("fsync", ["always", "interval", "never"])
def test_sync_flushes_the_journal_to_disk_unless_fsync_is_set_to_never(tmp_path, fsync):
    dataset = open_persistent(tmp_path, fsync=fsync)
    assert dataset.requires_sync_before_response is (fsync == "always")
    dataset.write_delta(replacement(1))
    dataset.sync()
    unsynced = dataset.persistent_storage.journal.statistics().unsynced_bytes
    assert (unsynced > 0) is (fsync == "never")
    dataset.close()


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_full_disk_rejects_writes_keeps_data_readable_and_recovers(tmp_path, engine):
    with small_disk(tmp_path / "small", megabytes=8 if engine == "memory" else 16) as mount:
        dataset = open_persistent(mount / "data", engine, fsync="never")
        dataset.write_delta(replacement(1))
        filler = fill_disk(mount, 16384)
        number = 2
        with pytest.raises(StoreError, match="No space left"):  # noqa: PT012 - one of the writes fails eventually
            while True:
                dataset.write_delta(replacement(number))
                number += 1
        assert frozenset(dataset.store) == replacement(number - 1).inserted
        with pytest.raises(StoreError):
            dataset.write_delta(replacement(number))
        filler.unlink()
        for _ in range(5):
            dataset.write_delta(replacement(number))
            number += 1
        assert frozenset(dataset.store) == replacement(number - 1).inserted
        dataset.close()
        reopened = open_persistent(mount / "data", engine)
        assert frozenset(reopened.store) == replacement(number - 1).inserted
        reopened.close()
