"""Opening and pruning a dataset whose disk is full. `tests/data_paths` has whole brokers on such a disk."""

from __future__ import annotations

import contextlib
import secrets
import shutil

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.faults import fill_disk, small_disk

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.directory.epochs import read_epochs
from triplewire.broker.dataset.disk.read_only_store import open_instead_of_rebuilding
from triplewire.broker.dataset.disk.store_files import (
    read_journal_position,
    remove_journal_position_file,
    write_journal_position,
)
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers, snapshot_path
from triplewire.broker.model import QuadDelta

KEEP_LEAST = JournalConfig(keep_bytes=0, snapshots_kept=1)


@pytest.fixture
def disk(tmp_path):
    with small_disk(tmp_path / "disk", 32) as folder:
        yield folder


def open_on(disk, config=None, engine="memory"):
    store_config = StoreConfig(data=str(disk / "data"), engine=engine)
    config = config or JournalConfig(segment_bytes=1000)
    return contextlib.closing(open_dataset(store_config, config, allows_full_disk=True))


def create_delta():
    quad = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(secrets.token_hex(600)))
    return QuadDelta(frozenset({quad}), frozenset())


def write_two_snapshots(disk, engine="memory"):
    """Write nine records, each in a segment of its own, and snapshots of the third and the sixth."""
    with open_on(disk, engine=engine) as dataset:
        for sequence in range(1, 10):
            dataset.write_delta(create_delta())
            if sequence in {3, 6}:
                dataset.write_snapshot()


def list_retained(dataset):
    storage = dataset.persistent_storage
    return storage.journal.first_sequence_number, list_snapshot_sequence_numbers(storage.directory)


@pytest.mark.parametrize(
    ("config", "is_full", "expected"),
    [
        (JournalConfig(), True, (1, [3, 6])),
        (JournalConfig(keep_bytes=0), True, (4, [3, 6])),
        (KEEP_LEAST, True, (7, [6])),
        (KEEP_LEAST, False, (7, [6])),
    ],
)
def test_full_disk_is_pruned_to_the_settings_and_no_further(disk, config, is_full, expected):
    write_two_snapshots(disk)
    if is_full:
        fill_disk(disk)
    with open_on(disk, config) as dataset:
        dataset.run_maintenance()
        assert list_retained(dataset) == expected
    with open_on(disk) as dataset:
        assert len(dataset.store) == 9


def test_older_snapshot_stays_if_the_newest_is_damaged(disk):
    write_two_snapshots(disk)
    with open_on(disk, KEEP_LEAST) as dataset:
        next(snapshot_path(disk / "data", 6).glob("*.gz")).write_bytes(b"damage")
        fill_disk(disk)
        dataset.run_maintenance()
        assert list_retained(dataset) == (1, [3, 6])
        assert "disk" in dataset.health_problems()


def test_records_stay_that_the_disk_engine_needs_for_reopening(disk):
    write_two_snapshots(disk, "disk")
    write_journal_position(disk / "data", 2)
    fill_disk(disk)
    with open_on(disk, KEEP_LEAST, "disk") as dataset:
        dataset.run_maintenance()
        assert list_retained(dataset) == (3, [6])


def test_no_record_is_appended_before_the_new_epoch_is_stored(disk):
    with open_on(disk, JournalConfig()) as dataset:
        dataset.write_delta(create_delta())  # the segment's last block has room for another record
    filler = fill_disk(disk)
    with open_on(disk, JournalConfig()) as dataset:
        assert "updates" in dataset.health_problems()
        with pytest.raises(StoreError):
            dataset.write_delta(create_delta())
        filler.unlink()
        dataset.write_delta(create_delta())
        assert read_epochs(disk / "data")[-1] == (dataset.persistent_storage.journal_epochs.current_epoch_id, 1)


def test_disk_store_that_lacks_a_record_is_not_served(disk):
    write_two_snapshots(disk, "disk")
    with contextlib.closing(Journal.open(disk / "data", JournalConfig())) as journal:
        journal.append(create_delta(), "", 0)
    filler = fill_disk(disk)
    with pytest.raises(StoreError, match="No space left"):
        open_on(disk, engine="disk")
    filler.unlink()
    with open_on(disk, engine="disk") as dataset:
        assert len(dataset.store) == 10


@pytest.mark.slow
def test_disk_store_is_served_without_a_rebuild_after_its_own_write_has_filled_the_disk(disk, monkeypatch):
    monkeypatch.setattr("triplewire.broker.dataset.dataset.require_disk_space", lambda *_: None)
    filler = fill_disk(disk, left=3_000_000)
    with open_on(disk, JournalConfig(), "disk") as dataset:
        dataset.write_delta(create_delta())
        dataset.write_snapshot()
        dataset.write_delta(create_delta())
        # The record is compressed, so only the store's write fails.
        quads = (Quad(NamedNode(f"urn:s{n}"), NamedNode("urn:p"), Literal(f"{n:0>1000}")) for n in range(5000))
        with pytest.raises(StoreError):
            dataset.write_delta(QuadDelta(frozenset(quads), frozenset()))
    assert read_journal_position(disk / "data") is None
    (disk / "more").write_bytes(bytes(shutil.disk_usage(disk).free))
    with open_on(disk, engine="disk") as dataset:
        assert len(dataset.store) == 2
        assert dataset.disk_store_manager.needs_reopening
        filler.unlink()
        dataset.run_maintenance()
        dataset.write_delta(create_delta())
        assert not dataset.health_problems()
    with open_on(disk, engine="disk") as dataset:
        assert len(dataset.store) == 3


@pytest.mark.slow
@pytest.mark.parametrize("change", ["add", "replace", "create graph"])
def test_disk_store_with_a_trace_of_a_failed_write_is_not_served(disk, change):
    write_two_snapshots(disk, "disk")
    store = Store(str(disk / "data" / "store"))
    if change == "create graph":
        store.add_graph(NamedNode("urn:g"))
    else:
        if change == "replace":
            store.remove(next(iter(store)))
        store.extend(create_delta().inserted)
    del store
    remove_journal_position_file(disk / "data")
    fill_disk(disk)
    assert open_instead_of_rebuilding(disk / "data") is None


def test_disk_store_gets_a_snapshot_before_the_first_write_after_a_power_loss(disk, monkeypatch):
    write_two_snapshots(disk, "disk")
    with monkeypatch.context() as patch:
        patch.setattr("triplewire.broker.dataset.disk.store_files.read_boot_id", lambda: "an earlier boot")
        write_journal_position(disk / "data", 6)
    filler = fill_disk(disk)
    with open_on(disk, engine="disk") as dataset:
        assert len(dataset.store) == 9
    assert not read_journal_position(disk / "data").is_consistent_with_journal
    with open_on(disk, engine="disk") as dataset:
        filler.unlink()
        with pytest.raises(StoreError):
            dataset.write_delta(create_delta())
        dataset.run_maintenance()
        assert list_retained(dataset)[1][-1] == 9
        dataset.write_delta(create_delta())
        assert len(dataset.store) == 10
