"""Tests for writing snapshot drafts and publishing them."""

from __future__ import annotations

import errno
import os

import pyoxigraph
import pytest
from hypothesis import given
from pyoxigraph import BlankNode, Literal, NamedNode, Quad
from support.deltas import EX, ModelDataset, examples, fresh_directory, histories

from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import StoreError
from triplewire.broker.journal import snapshot_writer
from triplewire.broker.journal.quad_lines import parse_graph_name, parse_quads
from triplewire.broker.journal.snapshot import Snapshot, list_snapshot_sequence_numbers
from triplewire.broker.journal.snapshot_writer import write_snapshot_draft

NODE = NamedNode(EX)


def to_world(snapshot):
    return ModelDataset(
        frozenset(parse_quads(b"".join(snapshot.nquads_chunks()))),
        frozenset(map(parse_graph_name, snapshot.manifest.graphs)),
    )


@given(histories())
@examples(50)
def test_snapshot_contains_the_entire_dataset(history):
    store = pyoxigraph.Store()
    for delta in history.deltas:
        write_delta(store, delta)
    with fresh_directory() as directory:
        snapshot = write_snapshot_draft(directory, store, 1).publish(1, 0)
        assert to_world(snapshot) == history.worlds[-1]
        assert snapshot.manifest.quads == len(store)


def test_snapshot_of_an_empty_dataset_has_no_data_files(tmp_path):
    snapshot = write_snapshot_draft(tmp_path, pyoxigraph.Store(), 0).publish(0, 0)
    assert to_world(snapshot) == ModelDataset()
    assert snapshot.manifest.parts == ()


@pytest.mark.parametrize("block", [1, 100, 1000, 100_000])
def test_large_snapshot_is_split_into_files_only_at_line_boundaries(tmp_path, monkeypatch, block):
    monkeypatch.setattr(snapshot_writer, "_UNCOMPRESSED_BYTES_PER_PART_FILE", 20_000)
    monkeypatch.setattr(snapshot_writer, "_COMPRESSION_BUFFER_BYTES", block)
    store = pyoxigraph.Store()
    quads = {Quad(BlankNode(), NODE, Literal(str(n))) for n in range(2000)}
    quads |= {Quad(NODE, NODE, Literal(letter * 50_000)) for letter in "xyz"}
    store.extend(quads)
    snapshot = write_snapshot_draft(tmp_path, store, 1).publish(1, 0)
    assert len(snapshot.manifest.parts) > 3
    assert all(text.endswith(b"\n") for text in snapshot.nquads_chunks())
    assert [text.count(b"\n") for text in snapshot.nquads_chunks()] == [part.quads for part in snapshot.manifest.parts]
    assert to_world(snapshot).quads == quads


def test_unfinished_snapshot_is_not_listed_and_is_removed_when_the_next_one_starts(tmp_path):
    first = write_snapshot_draft(tmp_path, pyoxigraph.Store(), 1)
    assert list_snapshot_sequence_numbers(tmp_path) == []
    second = write_snapshot_draft(tmp_path, pyoxigraph.Store(), 2)
    assert not first.path.exists()
    second.discard()
    assert not second.path.exists()
    with pytest.raises(StoreError, match="can't be written"):
        second.publish(2, 0)


def test_new_snapshot_replaces_an_existing_one_with_the_same_sequence_number(tmp_path):
    store = pyoxigraph.Store()
    write_snapshot_draft(tmp_path, store, 1).publish(1, 0)
    store.add(Quad(NODE, NODE, NODE))
    write_snapshot_draft(tmp_path, store, 1).publish(1, 0)
    assert Snapshot.open(tmp_path, 1).manifest.quads == 1


def test_snapshot_that_fails_on_a_full_disk_leaves_no_files(tmp_path, monkeypatch):

    def full(fd):
        raise OSError(errno.ENOSPC, "No space left on device")

    store = pyoxigraph.Store()
    store.add(Quad(NODE, NODE, NODE))
    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(StoreError, match=r"a snapshot can't be written: .*No space left on device"):
        write_snapshot_draft(tmp_path, store, 1)
    assert list((tmp_path / "snapshots").iterdir()) == []


def test_disk_error_while_writing_a_snapshot_raises_store_error(tmp_path, monkeypatch):

    def full(path, data):
        raise OSError(errno.ENOSPC, "No space left on device")

    store = pyoxigraph.Store()
    store.extend(Quad(NODE, NODE, Literal(f"{n} {'x' * 100}")) for n in range(1000))
    monkeypatch.setattr(snapshot_writer, "_UNCOMPRESSED_BYTES_PER_PART_FILE", 10_000)
    monkeypatch.setattr(snapshot_writer, "_COMPRESSION_BUFFER_BYTES", 1000)
    monkeypatch.setattr(snapshot_writer, "write_and_fsync", full)
    with pytest.raises(StoreError, match="No space left on device"):
        write_snapshot_draft(tmp_path, store, 1)
    assert list((tmp_path / "snapshots").iterdir()) == []
