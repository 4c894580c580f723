"""Tests for recovering the dataset into an empty store."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad
from support.deltas import EX, ModelDataset, examples, fresh_directory, histories, record, replacements

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.journal import recovery
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.segment import segment_path
from triplewire.broker.journal.snapshot_writer import take_snapshot
from triplewire.broker.model import QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

CONFIG = JournalConfig(segment_bytes=1000)


@given(histories(max_size=10), st.data())
@examples(60)
def test_recovery_restores_quads_empty_graphs_and_blank_node_labels(history, data):
    with fresh_directory() as directory:
        store = pyoxigraph.Store()
        journal = Journal.open(directory, CONFIG)
        snapshot_sequence = data.draw(st.none() | st.integers(0, len(history.deltas)))
        record(journal, history.deltas[: snapshot_sequence or 0], store)
        if snapshot_sequence is not None:
            take_snapshot(journal, store, CONFIG, 0)
        record(journal, history.deltas[snapshot_sequence or 0 :], store)
        journal.close()
        recovered_store = pyoxigraph.Store()
        result = recover(directory, recovered_store)
        assert ModelDataset.of(recovered_store) == ModelDataset.of(store) == history.worlds[-1]
        assert result.last_sequence_number == len(history.deltas)
        assert (result.base_snapshot.manifest.sequence if result.base_snapshot else None) == snapshot_sequence
        assert result.replayed_record_count == len(history.deltas) - (snapshot_sequence or 0)


def test_recovery_ignores_an_incomplete_last_record(journal, tmp_path):
    record(journal, replacements(3).deltas)
    with segment_path(tmp_path, 1).open("ab") as file:
        file.write(b"TWJr")
    store = pyoxigraph.Store()
    result = recover(tmp_path, store)
    assert (result.last_sequence_number, result.base_snapshot, result.replayed_record_count) == (3, None, 3)


def test_recovery_stops_at_the_requested_sequence_number(journal, tmp_path):
    record(journal, replacements(5).deltas)
    store = pyoxigraph.Store()
    assert recover(tmp_path, store, 3).last_sequence_number == 3
    assert ModelDataset.of(store) == replacements(3).worlds[-1]


@pytest.mark.slow
def test_recovery_restores_every_quad_of_a_very_large_record(journal, tmp_path):
    node = NamedNode(EX)
    quads = frozenset(Quad(node if n % 3 else BlankNode(), node, Literal(str(n)), node) for n in range(110_000))
    temporary_quad = Quad(node, node, node, NamedNode(f"{EX}empty"))
    record(
        journal,
        [
            QuadDelta(quads | {temporary_quad}, frozenset()),
            QuadDelta(frozenset(), frozenset([temporary_quad])),
        ],
    )
    store = pyoxigraph.Store()
    recover(tmp_path, store)
    assert ModelDataset.of(store) == ModelDataset(quads, frozenset([node, NamedNode(f"{EX}empty")]))


def test_store_failure_during_recovery_raises_store_error(journal, tmp_path):

    class FullStore:
        def load(self, *_, **__):
            raise OSError("No space left on device")

    record(journal, replacements(1).deltas)
    with pytest.raises(StoreError, match="could not be filled from the journal: No space left"):
        recover(tmp_path, FullStore())


def test_value_that_another_oxigraph_spelled_differently_stays_deleted(tmp_path, monkeypatch):
    def build_reading(text):
        return frozenset(pyoxigraph.parse(f"<urn:hall> <urn:t> {text} .", pyoxigraph.RdfFormat.TURTLE))

    def append(delta):
        journal = Journal.open(tmp_path, CONFIG)
        record(journal, [delta])
        journal.close()

    with monkeypatch.context() as patch:
        for module in ("segment", "segments"):
            patch.setattr(f"triplewire.broker.journal.{module}.WRITER_VERSION", "0.9.99")
        append(QuadDelta(build_reading("2.15E1"), frozenset()))
    store = pyoxigraph.Store()
    recover(tmp_path, store)
    append(QuadDelta(build_reading("18"), frozenset(store)))
    store = pyoxigraph.Store()
    recover(tmp_path, store)
    assert set(store) == build_reading("18")


@pytest.mark.parametrize("writer", [pyoxigraph.__version__, "0.4.11"])
def test_derived_datatypes_of_older_records_are_replayed_as_their_store_had_them(writer, tmp_path, monkeypatch):
    def build_readings(text):
        return frozenset(pyoxigraph.parse(f"<urn:hall> <urn:t> {text} .", pyoxigraph.RdfFormat.TURTLE))

    def append(delta):
        journal = Journal.open(tmp_path, CONFIG)
        record(journal, [delta])
        journal.close()

    five, six = (f'"{number}"^^<http://www.w3.org/2001/XMLSchema#int>' for number in (5, 6))
    with monkeypatch.context() as patch:
        for module in ("segment", "segments"):
            patch.setattr(f"triplewire.broker.journal.{module}.WRITER_VERSION", writer)
        append(QuadDelta(build_readings(five), frozenset()))
    append(QuadDelta(build_readings(six), frozenset()))
    store = OxigraphStore()
    recover(tmp_path, store)
    assert set(store) == build_readings(f"5, {six}")


@pytest.mark.parametrize("portion_bytes", [1, 2000, 10**9])
def test_bulk_loader_restores_the_same_store_in_portions_of_any_size(portion_bytes, tmp_path, monkeypatch):
    monkeypatch.setattr(recovery, "_BYTES_PER_CHUNK", 500)
    monkeypatch.setattr(recovery, "MIN_BULK_PORTION_BYTES", 0)
    monkeypatch.setattr(recovery, "measure_bulk_portion_bytes", lambda: portion_bytes)
    quads = [Quad(BlankNode(f"b{n % 3}"), NamedNode(EX), Literal(n), NamedNode(f"{EX}g{n % 2}")) for n in range(60)]
    store = pyoxigraph.Store()
    journal = Journal.open(tmp_path / "data", CONFIG)
    record(journal, [QuadDelta(frozenset(quads[:50]), frozenset(), frozenset({NamedNode(f"{EX}empty")}))], store)
    take_snapshot(journal, store, CONFIG, 0)
    record(journal, [QuadDelta(frozenset(quads[50:]), frozenset(quads[:5]))], store)
    journal.close()
    recovered_store = pyoxigraph.Store(str(tmp_path / "store"))
    recover(tmp_path / "data", recovered_store, is_on_disk=True)
    assert ModelDataset.of(recovered_store) == ModelDataset.of(store)
