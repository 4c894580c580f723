"""A clean stop writes a snapshot if that saves the next start from replaying a long journal."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime

import pyoxigraph
import pytest
from pyoxigraph import Literal, NamedNode, Quad
from support.deltas import replacement
from support.waiting import wait_until

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.durability import persistence
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.journal import snapshot_writer
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.segment import list_segment_start_sequences
from triplewire.broker.journal.snapshot import SNAPSHOTS_FOLDER, list_snapshot_sequence_numbers
from triplewire.broker.model import QuadDelta


@pytest.fixture
def open_data(tmp_path, monkeypatch):
    """Provide a function that opens the dataset. Thirty replacements count as a long journal."""
    monkeypatch.setattr(persistence, "MIN_JOURNAL_BYTES_FOR_SNAPSHOT_AT_STOP", 3000)
    return lambda engine="memory", **settings: closing(
        open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig(fsync="never", **settings))
    )


def replace_values(dataset, count=30):
    for _ in range(count):
        dataset.write_delta(replacement(dataset.last_sequence_number + 1))


@pytest.mark.parametrize(("engine", "count", "snapshots"), [("memory", 30, [30]), ("memory", 3, []), ("disk", 30, [])])
def test_stop_writes_a_snapshot_only_if_the_start_would_replay_much(open_data, tmp_path, engine, count, snapshots):
    with open_data(engine) as dataset:
        replace_values(dataset, count)
    assert list_snapshot_sequence_numbers(tmp_path) == snapshots
    with open_data(engine) as dataset:
        assert frozenset(dataset.store) == replacement(count).inserted


def test_stop_does_not_wait_for_the_rest_of_a_snapshot_on_disk(open_data, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(snapshot_writer, "_COMPRESSION_BUFFER_BYTES", 1)
    monkeypatch.setattr(snapshot_writer, "_UNCOMPRESSED_BYTES_PER_PART_FILE", 1)
    quads = frozenset(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(number)) for number in range(2000))
    written_paths = []
    with open_data("disk", snapshot_bytes=1) as dataset, ThreadPoolExecutor() as pool:
        dataset.write_delta(QuadDelta(quads, frozenset()))

        def begin_to_stop(path, _):
            written_paths.append(path)
            pool.submit(dataset.close)
            wait_until(lambda: not dataset.is_maintenance_due())

        monkeypatch.setattr(snapshot_writer, "write_and_fsync", begin_to_stop)
        dataset.run_maintenance()
    assert (len(written_paths), list((tmp_path / SNAPSHOTS_FOLDER).iterdir())) == (1, [])
    assert "ERROR" not in [record.levelname for record in caplog.records]
    with open_data("disk") as dataset:
        assert frozenset(dataset.store) == quads


def test_stop_writes_no_snapshot_of_a_dataset_that_is_larger_than_its_changes(open_data, tmp_path):
    quads = frozenset(Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal(number)) for number in range(1000))
    with open_data() as dataset:
        dataset.write_delta(QuadDelta(quads, frozenset()))
        dataset.write_snapshot()
        replace_values(dataset)
    assert list_snapshot_sequence_numbers(tmp_path) == [1]


def test_past_states_and_the_records_for_followers_outlast_many_stops(open_data, tmp_path):
    positions = []
    for _ in range(4):
        with open_data(segment_bytes=1000) as dataset:
            replace_values(dataset)
            epoch = dataset.persistent_storage.journal_epochs.current_epoch_id
            positions.append((epoch, dataset.last_sequence_number, datetime.now(UTC)))
        time.sleep(0.002)  # records have times in milliseconds
    assert list_snapshot_sequence_numbers(tmp_path) == [90, 120]
    assert recover(tmp_path, pyoxigraph.Store()).replayed_record_count == 0
    with open_data() as dataset:
        for epoch, sequence, moment in positions:
            assert dataset.persistent_storage.journal_epochs.contains_record(epoch, sequence)
            with dataset.persistent_storage.journal.read(sequence) as records:
                assert [record.sequence_number for record in records] == list(range(sequence + 1, 121))
            for point, number in ((moment, sequence), (sequence - 7, sequence - 7)):
                store = pyoxigraph.Store()
                recover(tmp_path, store, point)
                assert frozenset(store) == replacement(number).inserted


def test_journal_of_a_broker_that_is_restarted_often_is_still_trimmed(open_data, tmp_path):
    for _ in range(3):
        with open_data(segment_bytes=1000, keep_bytes=0) as dataset:
            replace_values(dataset)
    assert list_segment_start_sequences(tmp_path)[0] > 30


def test_stop_succeeds_if_the_snapshot_cannot_be_written(open_data, tmp_path):
    with open_data() as dataset:
        replace_values(dataset)
        (tmp_path / SNAPSHOTS_FOLDER).symlink_to(tmp_path / "unmounted")
    (tmp_path / SNAPSHOTS_FOLDER).unlink()
    with open_data() as dataset:
        assert frozenset(dataset.store) == replacement(30).inserted
