"""Tests for rebuilding past states of the dataset from earlier and later snapshots."""

from __future__ import annotations

import logging
import shutil
from datetime import UTC, datetime

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.deltas import (
    ModelDataset,
    examples,
    fresh_directory,
    histories,
    record,
    replacement,
    replacements,
)

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.offline import OfflineRdfLoader
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.quad_lines import parse_graph_name, parse_quads
from triplewire.broker.journal.recovery import rebuild_dataset
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.journal.snapshot import list_snapshot_sequence_numbers
from triplewire.broker.journal.snapshot_writer import take_snapshot, write_snapshot_draft

CONFIG = JournalConfig(segment_bytes=1000, snapshots_kept=1000)


def to_world(state):
    text = b"".join(state.nquads_chunks())
    quads = list(parse_quads(text))
    assert len(quads) == len(set(quads)) == text.count(b"\n") - text.count(b"\n\n")
    return ModelDataset(frozenset(quads), frozenset(map(parse_graph_name, state.graphs)))


@given(histories(max_size=12), st.data())
@examples(60)
def test_every_past_state_is_rebuilt_from_arbitrary_snapshots(history, data):
    count = len(history.deltas)
    with fresh_directory() as directory:
        journal = Journal.open(directory, CONFIG)
        record(journal, history.deltas, now=1000)
        for _ in range(data.draw(st.integers(0, 3))):
            sequence = data.draw(st.integers(0, count))
            applied_count = data.draw(st.integers(sequence, count))
            until = data.draw(st.integers(applied_count, count))
            store = pyoxigraph.Store()
            for delta in history.deltas[:applied_count]:
                write_delta(store, delta)
            write_snapshot_draft(directory, store, sequence).publish(until, 0)
        journal.close()
        assert to_world(rebuild_dataset(directory)) == history.worlds[-1]
        for target, expected in enumerate(history.worlds):
            state = rebuild_dataset(directory, target)
            assert state.last_sequence_number == target
            assert to_world(state).quads == expected.quads
            assert to_world(state).graphs >= expected.graphs
            if target:
                assert (
                    rebuild_dataset(directory, datetime.fromtimestamp(999 + target, UTC)).last_sequence_number == target
                )


@pytest.fixture
def data_directory(journal):
    """A data directory with forty records, and snapshots after records 10, 20 and 30."""
    store = pyoxigraph.Store()
    for start in range(0, 40, 10):
        record(journal, replacements(start + 10).deltas[start:], store)
        if start < 30:
            take_snapshot(journal, store, CONFIG, 0)
    return journal.directory


def base_snapshot_sequence(state):
    return state.base_snapshot.manifest.sequence if state.base_snapshot else None


def test_rebuild_starts_from_the_nearest_earlier_snapshot(data_directory):
    for up_to, snapshot, records in (
        (None, 30, 10),
        (40, 30, 10),
        (30, 30, 0),
        (29, 20, 9),
        (10, 10, 0),
        (9, 10, 1),  # no earlier snapshot exists, so a later snapshot is rolled back
    ):
        state = rebuild_dataset(data_directory, up_to)
        assert (base_snapshot_sequence(state), state.replayed_record_count) == (snapshot, records)
        assert to_world(state) == replacements(40).worlds[up_to or 40]


def test_damaged_snapshot_is_skipped_with_a_warning(data_directory, caplog):
    caplog.set_level(logging.WARNING)
    for sequence, older in ((30, 20), (20, 10), (10, None)):
        (data_directory / "snapshots" / f"{sequence:020}" / "part-00000.nq.gz").write_bytes(b"x")
        state = rebuild_dataset(data_directory)
        assert base_snapshot_sequence(state) == older
        assert to_world(state) == replacements(40).worlds[-1]
        assert f"skipping snapshot {sequence}: " in caplog.text


def test_rebuilding_backward_from_a_later_snapshot_fails_beyond_the_oldest_retained_record(data_directory):
    segment_starts = list_segment_start_sequences(data_directory)
    first_retained = next(first for first in segment_starts if first > 11)
    for first in segment_starts[: segment_starts.index(first_retained)]:
        segment_path(data_directory, first).unlink()
    shutil.rmtree(data_directory / "snapshots" / f"{10:020}")
    assert first_retained < 19
    for target in range(first_retained - 1, 20):
        assert base_snapshot_sequence(rebuild_dataset(data_directory, target)) == 20
        assert to_world(rebuild_dataset(data_directory, target)) == replacements(40).worlds[target]
    with pytest.raises(
        StoreError,
        match=f"the journal begins with record {first_retained}; record {first_retained - 1} is no longer retained",
    ):
        rebuild_dataset(data_directory, first_retained - 2)


def test_rebuilding_up_to_a_sequence_number_beyond_the_last_record_is_rejected(data_directory):
    with pytest.raises(StoreError, match=r"record 40.*record 41"):
        rebuild_dataset(data_directory, 41)


def test_empty_directory_rebuilds_the_empty_dataset(tmp_path):
    assert to_world(rebuild_dataset(tmp_path)) == ModelDataset()
    assert rebuild_dataset(tmp_path).last_sequence_number == rebuild_dataset(tmp_path, 0).last_sequence_number == 0


def test_rebuild_fails_if_no_snapshot_is_intact_and_the_first_records_are_missing(data_directory):
    segment_path(data_directory, 1).unlink()
    for sequence in (10, 20, 30):
        (data_directory / "snapshots" / f"{sequence:020}" / "manifest.json").write_bytes(b"x")
    with pytest.raises(JournalDamaged, match="intact snapshot: the journal begins with record"):
        rebuild_dataset(data_directory)
    shutil.rmtree(data_directory / "journal")
    with pytest.raises(JournalDamaged, match="intact snapshot: there is no journal"):
        rebuild_dataset(data_directory)
    shutil.rmtree(data_directory / "snapshots")
    assert to_world(rebuild_dataset(data_directory)) == ModelDataset()


def test_journal_started_on_existing_data_cannot_be_rebuilt_without_its_initial_snapshot(tmp_path):
    store = pyoxigraph.Store()
    write_delta(store, replacement(1))
    journal = Journal.open(tmp_path, CONFIG)
    base = take_snapshot(journal, store, CONFIG, 0)
    record(journal, [replacement(2)], store)
    journal.close()
    assert to_world(rebuild_dataset(tmp_path)) == replacements(2).worlds[-1]
    assert to_world(rebuild_dataset(tmp_path, 0)) == replacements(1).worlds[-1]
    (base.path / "manifest.json").write_bytes(b"x")
    with pytest.raises(JournalDamaged, match="intact snapshot"):
        rebuild_dataset(tmp_path)


def test_rebuild_fails_if_records_written_during_a_snapshot_are_missing(tmp_path):
    """Applying only some of them would give a dataset that never existed."""
    store = pyoxigraph.Store()
    journal = Journal.open(tmp_path, JournalConfig())
    record(journal, replacements(5).deltas, store)
    write_snapshot_draft(tmp_path, store, 2).publish(5, 0)
    journal.close()
    path = segment_path(tmp_path, 1)
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(JournalDamaged, match="the records up to 5, which the snapshot depends on"):
        rebuild_dataset(tmp_path)
    path.unlink()
    with pytest.raises(StoreError, match="record 2 cannot be restored"):
        rebuild_dataset(tmp_path, 2)


def test_bulk_loaded_data_is_in_every_rebuilt_state_even_after_the_first_snapshot_is_deleted(tmp_path):
    (tmp_path / "data.nt").write_text("<urn:loaded> <urn:p> <urn:o> .\n")
    with OfflineRdfLoader(tmp_path / "data", "memory") as loader, (tmp_path / "data.nt").open("rb") as source:
        loader.load(source, pyoxigraph.RdfFormat.N_TRIPLES, "http://localhost/", None)
    config = JournalConfig(segment_bytes=100_000, snapshot_bytes=2000)
    dataset = open_dataset(StoreConfig(data=str(tmp_path / "data")), config)
    for number in range(1, 200):
        dataset.write_delta(replacement(number))
        if number % 20 == 0:
            dataset.run_maintenance()
    dataset.close()
    assert 0 not in list_snapshot_sequence_numbers(tmp_path / "data")
    assert list_segment_start_sequences(tmp_path / "data")[0] == 1
    loaded = next(parse_quads(b"<urn:loaded> <urn:p> <urn:o> .\n"))
    for target in (0, 1, 150, 199):
        assert loaded in to_world(rebuild_dataset(tmp_path / "data", target)).quads
