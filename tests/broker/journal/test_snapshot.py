"""Tests for snapshot manifests and the detection of damaged snapshots."""

from __future__ import annotations

import json

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode, Quad
from support.deltas import EX, examples

from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal import snapshot as snapshot_module
from triplewire.broker.journal.quad_lines import parse_quads
from triplewire.broker.journal.snapshot import (
    Snapshot,
    SnapshotManifest,
    SnapshotPartFile,
    list_snapshot_sequence_numbers,
    remove_snapshot,
    snapshot_path,
)
from triplewire.broker.journal.snapshot_writer import write_snapshot_draft

NODE = NamedNode(EX)
QUADS = frozenset(Quad(NODE, NODE, Literal(str(n)), NODE) for n in range(5))
parts = st.builds(SnapshotPartFile, st.text(), st.integers(0), st.text(), st.integers(0))
manifests = st.builds(
    SnapshotManifest,
    sequence=st.integers(0),
    until=st.integers(0),
    time_ms=st.integers(0),
    quads=st.integers(0),
    graphs=st.lists(st.text()).map(tuple),
    parts=st.lists(parts).map(tuple),
    writer=st.text(),
)


@pytest.fixture
def snapshot(tmp_path):
    """A snapshot with five quads."""
    store = pyoxigraph.Store()
    store.extend(QUADS)
    return write_snapshot_draft(tmp_path, store, 7).publish(9, 1000)


@given(manifests)
@examples()
def test_manifest_round_trips_as_json(manifest):
    assert SnapshotManifest.decode(manifest.encode()) == manifest
    assert json.loads(manifest.encode())["content"]["format"] == 2  # releases before 2.0 refuse any number but 1


def test_reopened_snapshot_has_its_quads_and_metadata(snapshot, tmp_path):
    reopened = Snapshot.open(tmp_path, 7)
    assert reopened == snapshot
    reopened.verify_parts()
    assert frozenset(parse_quads(b"".join(reopened.nquads_chunks()))) == QUADS
    assert (reopened.manifest.sequence, reopened.manifest.until, reopened.manifest.quads) == (7, 9, 5)
    assert reopened.manifest.graphs == (EX,)
    assert reopened.size == sum(path.stat().st_size for path in reopened.path.glob("part-*"))


def test_snapshot_parts_are_plain_gzip_files(snapshot):
    import gzip

    assert gzip.decompress((snapshot.path / "part-00000.nq.gz").read_bytes()).count(b"\n") == 5


def inspect_snapshot(directory):
    """Return the path of the damaged file and None, or None and the manifest."""
    try:
        snapshot = Snapshot.open(directory, 7)
        snapshot.verify_parts()
    except JournalDamaged as error:
        return error.path, None
    return None, snapshot.manifest


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("name", ["manifest.json", "part-00000.nq.gz"])
def test_flipped_bit_in_a_snapshot_is_detected_unless_it_leaves_the_content_unchanged(snapshot, tmp_path, name):
    """A change to the JSON's whitespace is harmless."""
    path = snapshot.path / name
    original = bytearray(path.read_bytes())
    for index in range(len(original)):
        original[index] ^= 1 << index % 8
        path.write_bytes(original)
        damaged, manifest = inspect_snapshot(tmp_path)
        assert damaged == str(path) or (name == "manifest.json" and manifest == snapshot.manifest)
        original[index] ^= 1 << index % 8


@pytest.mark.parametrize("name", ["manifest.json", "part-00000.nq.gz"])
def test_truncated_or_missing_snapshot_file_is_detected(snapshot, tmp_path, name):
    path = snapshot.path / name
    original = path.read_bytes()
    for size in range(len(original)):
        path.write_bytes(original[:size])
        with pytest.raises(JournalDamaged):
            Snapshot.open(tmp_path, 7).verify_parts()
    path.unlink()
    with pytest.raises(JournalDamaged, match="No such file"):
        Snapshot.open(tmp_path, 7).verify_parts()


def test_renamed_snapshot_is_rejected(snapshot, tmp_path):
    snapshot.path.rename(snapshot_path(tmp_path, 8))
    with pytest.raises(JournalDamaged, match="the folder name, 8"):
        Snapshot.open(tmp_path, 8)


@pytest.mark.parametrize("content", ["{}", "[]", "1", '{"content": {}, "sha256": ""}', "\x00"])
def test_json_that_is_not_a_manifest_is_rejected(content):
    with pytest.raises(ValueError, match=r"."):
        SnapshotManifest.decode(content.encode())


def test_unknown_manifest_format_is_rejected():
    content = json.loads(SnapshotManifest(1, 1, 1, 0, (), ()).encode())["content"] | {"format": 3}
    document = {"content": content, "sha256": snapshot_module._compute_manifest_checksum(content)}
    with pytest.raises(StoreError, match="format 3"):
        SnapshotManifest.decode(json.dumps(document).encode())


def test_nquads_of_a_snapshot_from_another_writer_version_are_normalized_when_read(snapshot, monkeypatch):
    monkeypatch.setattr(snapshot_module, "WRITER_VERSION", "9.9.9")
    monkeypatch.setattr(snapshot_module, "convert_nquads", lambda text, _: text.upper())
    assert b"HTTP://EXAMPLE.ORG/" in b"".join(snapshot.nquads_chunks())


def test_snapshot_listing_ignores_unfinished_snapshots_and_unrelated_folders(snapshot, tmp_path):
    (tmp_path / "snapshots" / f"{8:020}.draft").mkdir()
    (tmp_path / "snapshots" / "notes").mkdir()
    assert list_snapshot_sequence_numbers(tmp_path) == [7]
    remove_snapshot(tmp_path, 7)
    assert list_snapshot_sequence_numbers(tmp_path) == []
    remove_snapshot(tmp_path, 7)
    assert list_snapshot_sequence_numbers(tmp_path / "absent") == []
